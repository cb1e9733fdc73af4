"""Passes final blocks to the disk in order. A block that refers to readings waits until this node has those readings.

The ledger therefore stores each block with its readings. The only exception is an old block whose readings the other
validators have already deleted. While a block waits, later blocks wait too. After a restart, consensus delivers all
waiting blocks again.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from typing import Any

from coordinator.consensus.effects import Deliver
from coordinator.ledger.formats.block import Block
from coordinator.ledger.machine.state import Applied, LedgerState
from coordinator.ledger.storage.store import Finalized
from coordinator.node.hosting.commits import Commits
from coordinator.node.readings.batches import Batches, committed_roots

_WAITING_MAX = 256


@dataclass(frozen=True, slots=True)
class _Delivery:
    effect: Deliver
    before: LedgerState
    block: Block
    applied: Applied


class Deliveries:
    """The final blocks of one chain that wait for the disk."""

    def __init__(self, commits: Commits, batches: Batches, spawn: Callable[[Coroutine[Any, Any, None]], None]) -> None:
        self._commits = commits
        self._batches = batches
        self._spawn = spawn
        self._waiting: deque[_Delivery] = deque()

    @property
    def is_full(self) -> bool:
        """True if so many blocks are waiting that no more may be delivered for now."""
        return len(self._waiting) >= _WAITING_MAX

    def add(self, effect: Deliver, before: LedgerState, block: Block, applied: Applied) -> None:
        """Add the next final block. A block without readings goes to the disk at once if no other block waits."""
        self._batches.note_delivered(block.header, applied.receipts)
        if not self._waiting and not committed_roots(applied.receipts):
            self._commits.deliver(effect, Finalized(block, applied, effect.certificate))
            return
        self._waiting.append(_Delivery(effect, before, block, applied))
        self._commits.is_expecting = True
        if len(self._waiting) == 1:
            self._spawn(self._work_off())

    async def _work_off(self) -> None:
        while self._waiting:
            one = self._waiting[0]
            batches = await self._batches.fetch_final(one.before, one.block, one.applied)
            self._commits.deliver(one.effect, Finalized(one.block, one.applied, one.effect.certificate, batches))
            self._waiting.popleft()
            self._commits.is_expecting = bool(self._waiting)
            self._commits.flush()
