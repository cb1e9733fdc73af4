"""Executes the blocks of protocol versions under which nodes no longer trade.

Today's code does not know why such a version refused a transaction, so it takes each refusal from the block's receipts.
A node that catches up gets those from its peers. It need not trust them, because the block's header binds its receipts.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from coordinator.consensus.effects import Effect
from coordinator.ledger.formats.block import Block
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.machine.state import Applied, LedgerState, Machine
from coordinator.ledger.machine.versions import OLDEST_TRADING_VERSION
from coordinator.node.setup.errors import ServiceError


class RefusalsMissing(ServiceError):
    """An old block does not follow from the state and the known refusals. With the right ones, it may."""

    def __init__(self, height: int) -> None:
        super().__init__(f"block {height:,} of an earlier release cannot be executed without its receipts")
        self.height = height


def apply_block(machine: Machine, state: LedgerState, block: Block, refusals: Sequence[Receipt] = ()) -> Applied:
    """Execute a block. Raises InvalidBlock, or RefusalsMissing if the block is old."""
    if block.header.version >= OLDEST_TRADING_VERSION:
        return machine.apply(state, block)
    try:
        return machine.apply(state, block, refusals)
    except Exception as error:  # A handler that gets what its version has refused can fail in any way.
        raise RefusalsMissing(block.header.height) from error


class EffectQueue:
    """Carries out the effects of consensus in their order. It pauses at a final block whose refusals are missing."""

    def __init__(self, handlers: Mapping[type, Callable[[Any], None]]) -> None:
        self._handlers = handlers
        self._waiting: deque[Effect] = deque()
        self.missing: RefusalsMissing | None = None
        """The reason for the pause, or None."""
        self.paused = asyncio.Event()

    def add(self, effects: Iterable[Effect]) -> None:
        """Carry out these effects after all earlier ones."""
        self._waiting.extend(effects)
        if self.missing is None:
            self._work_off()

    def resume(self) -> None:
        """Try the block again that has caused the pause."""
        self.missing = None
        self.paused.clear()
        self._work_off()

    def _work_off(self) -> None:
        while self._waiting:
            effect = self._waiting.popleft()
            try:
                self._handlers[type(effect)](effect)
            except RefusalsMissing as missing:
                self._waiting.appendleft(effect)
                self.missing = missing
                self.paused.set()
                return
