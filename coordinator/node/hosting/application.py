"""Builds blocks for consensus to propose, and checks the blocks that others propose.

Small blocks are executed at once, and large blocks in a thread. A block may refer to batches of meter readings by their
hashes. This node approves such a block only after it has received and verified all those batches.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from typing import Any

from coordinator.consensus.effects import Build, Certify, TimerKind
from coordinator.consensus.header import Header
from coordinator.consensus.inputs import Built, Certified, Input
from coordinator.ledger.formats.block import Block
from coordinator.ledger.formats.transaction import SignedTransaction
from coordinator.ledger.machine.handlers import READINGS
from coordinator.ledger.machine.state import Applied, LedgerState
from coordinator.node.hosting.execution import Execution, transactions_of
from coordinator.node.hosting.old_blocks import RefusalsMissing
from coordinator.node.hosting.slow_blocks import SlowBlocks
from coordinator.node.readings.batches import Batches, committed_roots
from coordinator.node.setup.log import Log
from coordinator.node.transactions.mempool import Mempool
from coordinator.runtime import runtime

_INLINE_PAYLOAD_BYTES = 4096
_PROPOSED_MAX = 256


class Application:
    """Builds and checks the blocks of one chain.

    `answer` passes a result to the consensus core. `changed` is called whenever the mempool may have changed.
    """

    def __init__(
        self,
        execution: Execution,
        mempool: Mempool,
        batches: Batches,
        block_transactions: int,
        answer: Callable[[Input], None],
        changed: Callable[[], None],
        spawn: Callable[[Coroutine[Any, Any, None]], None],
        log: Log,
    ) -> None:
        self._execution = execution
        self._mempool = mempool
        self._batches = batches
        self._block_transactions = block_transactions
        self._answer = answer
        self._changed = changed
        self._spawn = spawn
        self._log = log
        self._proposed: dict[bytes, float] = {}
        self._thread = runtime().new_thread("execute")
        self._slow_blocks = SlowBlocks()

    def close(self) -> None:
        """Finish the work in progress, and stop the thread."""
        self._thread.shutdown()

    def take_build_start(self, digest: bytes) -> float | None:
        """Return when this node began to build a block, in seconds of `monotonic_s`, and forget that time."""
        return self._proposed.pop(digest, None)

    def grace_ns(self, kind: TimerKind) -> int:
        """Return how much later a timer of the current view should fire."""
        state = self._execution.delivered
        return self._slow_blocks.grace_ns(
            kind, lambda: _are_large(self._mempool.candidates(state, self._block_transactions))
        )

    # Proposing.

    def build(self, effect: Build) -> None:
        """Build a block, and answer with `Built`."""
        started = runtime().monotonic_s()
        parent = self._execution.parent_of(effect)
        candidates = self._mempool.candidates(parent, self._block_transactions)
        if not _batches_of(candidates) and not _are_large(candidates):
            self._built(effect, started, *self._execution.machine.build(parent, candidates, effect.time_ms))
        else:
            self._spawn(self._build_apart(effect, started, parent, candidates))

    async def _build_apart(
        self, effect: Build, started: float, parent: LedgerState, candidates: Sequence[SignedTransaction]
    ) -> None:
        if _batches_of(candidates):
            candidates = await self._batches.select(parent, candidates, effect.time_ms)
            self._changed()
        block, applied = await self._build_in_thread(parent, candidates, effect.time_ms)
        if len(committed_roots(applied.receipts)) != _batches_of(candidates):
            # A selected batch did not get into the block. Later batches were checked against the omitted readings,
            # so the later batches may now be invalid. Build the block again without any batches.
            without = [one for one in candidates if one.transaction.kind != READINGS]
            block, applied = await self._build_in_thread(parent, without, effect.time_ms)
        self._built(effect, started, block, applied)

    async def _build_in_thread(
        self, parent: LedgerState, candidates: Sequence[SignedTransaction], time_ms: int
    ) -> tuple[Block, Applied]:
        build = self._execution.machine.build
        with self._slow_blocks.measuring():
            return await asyncio.get_running_loop().run_in_executor(self._thread, build, parent, candidates, time_ms)

    def _built(self, effect: Build, started: float, block: Block, applied: Applied) -> None:
        self._executed(applied)
        if len(self._proposed) > _PROPOSED_MAX:
            self._proposed.clear()
        self._proposed[block.header.digest] = started
        self._answer(Built(effect.view, block.header, block.payload))

    # Checking.

    def certify(self, effect: Certify) -> None:
        """Check a proposed block, and answer with `Certified`.

        There is no answer if another block has become final instead, or if readings of this block are missing or wrong.
        Nor is there one for an old block that fails, because only its receipts could tell whether it is valid.
        """
        header = effect.header
        known = self._execution.known(header.digest)
        candidate = self._execution.candidate(header)
        if known is not None:
            self._answer(Certified(header.digest, True))
        elif candidate is not None and len(candidate[1].payload) <= _INLINE_PAYLOAD_BYTES:
            with suppress(RefusalsMissing):
                self._applied(*candidate, self._execution.apply(*candidate))
        elif candidate is not None:
            self._spawn(self._certify_apart(*candidate))

    async def _certify_apart(self, parent: LedgerState, block: Block) -> None:
        loop = asyncio.get_running_loop()
        with suppress(RefusalsMissing):
            with self._slow_blocks.measuring():
                applied = await loop.run_in_executor(self._thread, self._execution.apply, parent, block)
            self._applied(parent, block, applied)

    def _applied(self, parent: LedgerState, block: Block, applied: Applied | None) -> None:
        if applied is not None and committed_roots(applied.receipts):
            self._spawn(self._certify_readings(parent, block, applied))
        else:
            self._certified(block.header, applied)

    async def _certify_readings(self, parent: LedgerState, block: Block, applied: Applied) -> None:
        if await self._batches.are_valid_in(parent, block, applied):
            self._certified(block.header, applied)

    def _certified(self, header: Header, applied: Applied | None) -> None:
        if applied is not None:
            self._executed(applied)
        else:
            self._log.warning("invalid block", height=header.height, digest=header.digest.hex())
        self._answer(Certified(header.digest, applied is not None))

    def _executed(self, applied: Applied) -> None:
        self._execution.keep(applied)
        self._batches.note_executed(applied)
        self._mempool.in_block(transactions_of(applied), applied.state.header.height)
        self._changed()


def _are_large(candidates: Sequence[SignedTransaction]) -> bool:
    return sum(len(signed.encoded) for signed in candidates) > _INLINE_PAYLOAD_BYTES


def _batches_of(candidates: Sequence[SignedTransaction]) -> int:
    """Return how many of these transactions refer to a batch of readings."""
    return sum(one.transaction.kind == READINGS for one in candidates)
