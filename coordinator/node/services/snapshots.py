"""Sends a snapshot to a peer that cannot catch up with blocks."""

from __future__ import annotations

import asyncio
import tempfile
from collections.abc import AsyncGenerator, Sequence
from pathlib import Path

from coordinator.escrow.chain.registration import region_section
from coordinator.ledger.formats.records import DEVICE
from coordinator.ledger.storage.snapshot import SCRATCH, first_height_from, write_snapshot
from coordinator.node.cross_chain.retention import Chain, needed_heights
from coordinator.node.hosting.host import ChainHost
from coordinator.node.network.frames import CHUNK_BYTES
from protos.gridaccord.v1 import service_pb2 as pb


def may_have_snapshot(host: ChainHost, peer: bytes) -> bool:
    """Return whether a peer may get a ledger. It has more than the blocks: a region's secret, and meter readings."""
    is_private = region_section(host.genesis) is not None or any(host.durable_state.tree.items(DEVICE))
    return not is_private or host.serves(peer)


async def snapshot_parts(host: ChainHost, chains: Sequence[Chain], from_ms: int) -> AsyncGenerator[pb.SnapshotPart]:
    """Yield the bytes of a new snapshot. `chains` are all chains of the node. Raises StoreError."""
    store = host.writer.store
    wanted_height = await asyncio.wrap_future(host.writer.submit(first_height_from, store, from_ms))
    # One earlier block shows the peer that no wanted block is missing.
    needed_height = min([wanted_height - 1, *needed_heights(host, chains)])
    with tempfile.TemporaryDirectory(prefix=SCRATCH, dir=store.path.parent, ignore_cleanup_errors=True) as folder:
        file = Path(folder) / store.path.name
        # One thread makes all copies, so that repeated calls cannot fill the disk or occupy the node.
        await asyncio.wrap_future(host.writer.copying.submit(write_snapshot, store.path, file, needed_height))
        with file.open("rb") as stream:
            while data := stream.read(CHUNK_BYTES):
                yield pb.SnapshotPart(data=data)
