"""Executes blocks with the ledger's state machine, and caches signatures, payloads and results."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from cachetools import LRUCache

from coordinator.consensus.effects import Build
from coordinator.consensus.header import Header
from coordinator.ledger.errors import InvalidBlock
from coordinator.ledger.formats.block import Block
from coordinator.ledger.formats.receipt import END_OF_BLOCK, Receipt
from coordinator.ledger.formats.sizes import LARGE
from coordinator.ledger.machine.state import Applied, LedgerState, Machine
from coordinator.node.hosting.old_blocks import apply_block

_PAYLOADS_BYTES = LARGE.block_bytes


class Payloads:
    """The payloads of blocks: recently used ones in memory, the others from the disk.

    All empty blocks share one payload. So a payload may still be needed after its block is final: the next empty block
    uses it again.
    """

    def __init__(self, read: Callable[[bytes], bytes | None]) -> None:
        self._read = read
        self._kept: LRUCache[bytes, bytes] = LRUCache(_PAYLOADS_BYTES, getsizeof=len)

    def put(self, digest: bytes, payload: bytes) -> None:
        """Keep a payload that is on the disk, or will be soon."""
        self._kept[digest] = payload

    def get(self, digest: bytes) -> bytes:
        """Return a payload that was stored before."""
        found = self._kept.get(digest)
        if found is None:
            found = self._read(digest)
            assert found is not None, f"payload {digest.hex()} was stored and is gone"
            self.put(digest, found)
        return found

    def drop(self, digest: bytes) -> None:
        """Remove a payload from memory."""
        self._kept.pop(digest, None)


class Execution:
    """Keeps the state after the last final block, and the results of executing blocks that are not final yet."""

    def __init__(self, machine: Machine, state: LedgerState, payloads: Payloads) -> None:
        self.machine = machine
        self.delivered = state
        self.payloads = payloads
        self.refusals: dict[int, Sequence[Receipt]] = {}
        """Unverified refusals from a peer, by the height of their old block."""
        self._applied: dict[bytes, Applied] = {}

    def state_after(self, digest: bytes) -> LedgerState | None:
        """Return the state after the last final block or a later executed block. Return None for any other digest."""
        if digest == self.delivered.header.digest:
            return self.delivered
        applied = self._applied.get(digest)
        return None if applied is None else applied.state

    def parent_of(self, template: Build) -> LedgerState:
        """Return the state on which to build a block."""
        parent = self.state_after(template.parent.digest)
        assert parent is not None, "consensus builds only on certified or delivered blocks"
        return parent

    def candidate(self, header: Header) -> tuple[LedgerState, Block] | None:
        """Return the parent's state and the block to check, or None if a competing block has become final."""
        parent = self.state_after(header.parent_digest)
        return None if parent is None else (parent, Block(header, self.payloads.get(header.payload_digest)))

    def known(self, digest: bytes) -> Applied | None:
        """Return the result of a block that was executed, or None."""
        return self._applied.get(digest)

    def apply(self, parent: LedgerState, block: Block) -> Applied | None:
        """Execute a block. Return None if it is invalid. All nodes get the same result. Any thread may call this.

        Raises RefusalsMissing.
        """
        try:
            return apply_block(self.machine, parent, block)
        except InvalidBlock:
            return None

    def keep(self, applied: Applied) -> None:
        """Cache the result of a block, unless consensus has already delivered a block at that height."""
        header = applied.state.header
        if header.height > self.delivered.header.height:
            self._applied[header.digest] = applied

    def deliver(self, header: Header) -> tuple[Block, Applied]:
        """Execute the next final block. Raises InvalidBlock, but only if too many validators are faulty.

        Raises RefusalsMissing, and then changes nothing.
        """
        block = Block(header, self.payloads.get(header.payload_digest))
        refusals = self.refusals.pop(header.height, ())
        applied = self._applied.get(header.digest) or apply_block(self.machine, self.delivered, block, refusals)
        self.delivered = applied.state
        if transactions_of(applied):
            self.payloads.drop(header.payload_digest)  # No valid block can repeat it, and the disk still has it.
        height = header.height
        self._applied = {digest: one for digest, one in self._applied.items() if one.state.header.height > height}
        return block, applied


def transactions_of(applied: Applied) -> list[bytes]:
    """Return the digests of a block's transactions."""
    return [receipt.transaction for receipt in applied.receipts if receipt.transaction != END_OF_BLOCK]
