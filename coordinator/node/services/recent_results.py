"""Keeps the results of a chain's latest blocks in memory, so that followers can check them instead of executing."""

from __future__ import annotations

from collections.abc import Sequence

from cachetools import FIFOCache

from coordinator.ledger.formats.sizes import SMALL
from coordinator.ledger.storage.store import Finalized
from coordinator.node.services.queries import block_reply
from protos.gridaccord.v1 import service_pb2 as pb

_KEPT_BYTES = 16 * 2**20
_BLOCK_BYTES, _ENTRY_BYTES = 16 * 2**10, 2**10
"""Estimates of the memory for a block without its payload, and for an entry that it has changed."""
_REPLY_BYTES = 7 * 2**20
"""A follower executes a block whose results are longer."""


def reply_with_results(final: Finalized) -> pb.BlockReply:
    """Return a final block with its receipts and its changes of the state. Results that are too long are left out."""
    reply = block_reply(final.block, final.certificate, final.applied.receipts)
    tree = final.applied.state.tree
    reply.results.receipts.extend(receipt.encode() for receipt in final.applied.receipts)
    for key in final.applied.touched:
        if (value := tree.get(key)) is None:
            reply.results.deleted_keys.append(key)
        else:
            reply.results.keys.append(key)
            reply.results.values.append(value)
    if reply.ByteSize() > _REPLY_BYTES:
        reply.ClearField("results")
    return reply


class RecentResults:
    """Up to about a thousand final blocks. None is kept until a follower has asked for one."""

    def __init__(self) -> None:
        self._blocks: FIFOCache[int, Finalized] = FIFOCache(_KEPT_BYTES, _size_bytes)
        self._replies: FIFOCache[int, pb.BlockReply] = FIFOCache(_REPLY_BYTES, lambda reply: reply.ByteSize())
        self._is_wanted = False

    def add(self, finalized: Sequence[Finalized]) -> None:
        """Keep these blocks, and forget the oldest ones."""
        for final in finalized if self._is_wanted else ():
            self._blocks[final.block.header.height] = final

    def reply(self, height: int) -> pb.BlockReply | None:
        """Return a block with its results, or None if it is too long or not kept."""
        self._is_wanted = True
        if height not in self._blocks or len(self._blocks[height].block.payload) > SMALL.block_bytes:
            return None
        if height not in self._replies:
            self._replies[height] = reply_with_results(self._blocks[height])
        return self._replies[height]


def _size_bytes(final: Finalized) -> int:
    tree = final.applied.state.tree
    entries = sum(_ENTRY_BYTES + len(tree.get(key) or b"") for key in final.applied.touched)
    return min(_KEPT_BYTES, _BLOCK_BYTES + len(final.block.payload) + entries)
