"""Sends batches of readings to peers. Each request gets the next `WINDOW_BYTES` of a batch."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

from coordinator.consensus.errors import DecodeError
from coordinator.ledger.formats.block import decode_payload
from coordinator.ledger.formats.meter_batch import commitment_of
from coordinator.ledger.machine.handlers import READINGS
from coordinator.ledger.storage.database import open_database, snapshot
from coordinator.ledger.storage.store import Store
from coordinator.node.network.frames import CHUNK_BYTES
from coordinator.node.readings.exchange import WINDOW_BYTES, PostFrame
from coordinator.node.readings.file import BatchFile
from coordinator.runtime import runtime
from protos.gridaccord.v1 import service_pb2 as pb

_REQUESTS_PER_PEER = 2


class Serving:
    """Answers peers' requests for batches. The batches are read from the disk in a separate thread."""

    def __init__(self, chain_id: bytes, post: PostFrame, spawn: Callable[[Coroutine[Any, Any, None]], None]) -> None:
        self._chain_id = chain_id
        self._post = post
        self._spawn = spawn
        self._thread = runtime().new_thread("serve-readings")
        self._open_requests: dict[bytes, int] = {}
        self._last: tuple[bytes, bytes] = b"", b""
        """The root and bytes of the batch sent last. They are cached because the next request probably needs them."""

    def open(self, store: Store, batches: Path) -> None:
        """Open the ledger and the file of batches. Raises StoreError."""
        self._thread.submit(self._open, store, batches).result()

    def _open(self, source: Store, batches: Path) -> None:
        self._connection = open_database(source.path, read_only=True)
        self._store = Store(source.path, self._connection, source.genesis, source.state)
        self._file = BatchFile(batches)

    def close(self) -> None:
        """Release the files."""
        self._thread.submit(self._close).result()
        self._thread.shutdown()

    def _close(self) -> None:
        if hasattr(self, "_file"):
            self._store.close()
            self._file.close()

    def requested(self, peer: bytes, request: pb.BatchRequest) -> None:
        """Answer a request, unless the peer has too many open requests."""
        open_requests = self._open_requests.get(peer, 0)
        if open_requests < _REQUESTS_PER_PEER:
            self._open_requests[peer] = open_requests + 1
            self._spawn(self._answer(peer, request))

    def forget(self) -> None:
        """Drop the batch in memory, because the ledger may have pruned its readings."""
        self._last = b"", b""

    async def _answer(self, peer: bytes, request: pb.BatchRequest) -> None:
        try:
            loop = asyncio.get_running_loop()
            for part in await loop.run_in_executor(self._thread, self._window, request):
                if not self._post(peer, pb.Frame(batch_part=part)):
                    return
        finally:
            self._open_requests[peer] -= 1

    def _window(self, request: pb.BatchRequest) -> list[pb.BatchPart]:
        encoded = self._read(request)
        if encoded is None:
            return [pb.BatchPart(chain_id=self._chain_id, root=request.root)]
        self._last = request.root, encoded
        size, first = len(encoded), request.offset
        return [
            pb.BatchPart(
                chain_id=self._chain_id,
                root=request.root,
                size=size,
                offset=offset,
                data=encoded[offset : offset + CHUNK_BYTES],
            )
            for offset in range(first, min(size, first + WINDOW_BYTES), CHUNK_BYTES)
        ]

    def _read(self, request: pb.BatchRequest) -> bytes | None:
        if self._last[0] == request.root:
            return self._last[1]
        waiting = self._file.get(request.root)
        return self._committed(request) if waiting is None else waiting

    def _committed(self, request: pb.BatchRequest) -> bytes | None:
        """Read a batch from the ledger. Return None unless the requested transaction contains the requested root."""
        if not 0 < request.height < 2**62:
            return None
        with snapshot(self._connection):
            block = self._store.block(request.height)
            if block is None or _root_at(block.payload, request.place) != request.root:
                return None
            batch = self._store.readings.batch_arrays(request.height, request.place)
        return None if batch is None else batch.encode()


def _root_at(payload: bytes, place: int) -> bytes | None:
    """Return the batch root of the transaction at index `place` in the block, or None if there is none."""
    transactions = decode_payload(payload)
    if place >= len(transactions) or transactions[place].transaction.kind != READINGS:
        return None
    try:
        return commitment_of(transactions[place].transaction).root
    except DecodeError:
        return None
