"""Decides when a chain is idle, so that it can rest between empty blocks (rule R14 of `coordinator.consensus`).

Many waits are measured in blocks. A chain therefore keeps its heartbeat while one of them runs:

- a change of the validators or of the protocol version waits for its epoch, or the chain must be lifted;
- an interval, a metered exchange, a day-ahead round or a settlement is under way on a hub;
- finished settlements take up places that new ones may need;
- a region has closed a gate, and has no schedule for it yet;
- the last block changed the state, so a module may have more to do at the end of the next one;
- a participant's allowance of bytes is not full.

Other events go by the clock, and need one block at the right time: a gate closes, or a region looks for theft.
Validators need not agree on any of this. The chain makes a block as soon as one of them needs it.
"""

from __future__ import annotations

import math
from collections.abc import Callable

from coordinator.escrow.chain.finalized import hub_books
from coordinator.escrow.chain.registration import is_hub
from coordinator.escrow.protocol.books import HubBooks
from coordinator.escrow.protocol.types import Kind
from coordinator.extensions.day_ahead.board import Board
from coordinator.interval.chain.exchange_before_v10 import Exchanges
from coordinator.interval.chain.hub_books import NAME as HUB
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import NAME as REGION
from coordinator.interval.chain.region import RegionIntervals
from coordinator.ledger.machine.genesis import Genesis
from coordinator.ledger.machine.registry import BYTES_PER_BLOCK, CURRENT, NEXT, PENDING, committee, protocol
from coordinator.ledger.machine.state import LedgerState
from coordinator.ledger.machine.versions import is_too_old
from coordinator.node.transactions.lingering import awaits_schedule
from coordinator.settings.chains import Pace

STIRRED_BLOCKS = 3
"""After a start or a new connection, the chain makes this many blocks, so that all nodes see who votes."""
_AT_ONCE_MS = 0


class Idleness:
    """Knows from which time a chain needs its next block. Call `follow` for every final block."""

    def __init__(self, genesis: Genesis, pace: Pace, state: LedgerState) -> None:
        self.needs_ms: list[Callable[[], float]] = []
        """Each function returns the UTC time from which a service of this node needs a block."""
        self._genesis = genesis
        self._pace = pace
        self._state = state
        self._due_ms: float | None = None
        self._busy_blocks = STIRRED_BLOCKS
        self._used_bytes = 0

    @property
    def rest_s(self) -> float:
        """The time for which the chain may rest."""
        return self._pace.rest_ms / 1000

    def stir(self) -> None:
        """Keep the heartbeat for the next few blocks."""
        self._busy_blocks = STIRRED_BLOCKS

    def follow(self, state: LedgerState, payload_bytes: int) -> None:
        """Take the state after the next final block, and the size of that block's transactions."""
        has_changed = state.header.state_root != self._state.header.state_root
        self._busy_blocks = max(self._busy_blocks - 1, int(has_changed))
        # No participant has used more of its allowance than all together.
        used_bytes = max(0, self._used_bytes - BYTES_PER_BLOCK) + payload_bytes
        self._used_bytes = min(used_bytes, state.view.sizes.allowance_bytes) if used_bytes else 0
        self._state = state
        self._due_ms = None

    def idle_for_s(self, now_s: float) -> float:
        """Return for how long the chain needs no block, or 0 if it needs one now. `now_s` is the time in UTC."""
        if self._busy_blocks or self._used_bytes or not self._pace.rest_ms:
            return 0.0
        if self._due_ms is None:
            self._due_ms = _due_ms(self._genesis, self._state)
        due_ms = min([self._due_ms, *(need_ms() for need_ms in self.needs_ms)])
        return max(0.0, due_ms / 1000 - now_s)


def _due_ms(genesis: Genesis, state: LedgerState) -> float:
    """Return the UTC time from which a chain in this state needs a block."""
    view = state.view
    versions = protocol(view)
    committees = {committee(view, slot).members for slot in (CURRENT, NEXT, PENDING)}
    if len(committees) > 1 or versions.version != versions.pending_version or is_too_old(view):
        return _AT_ONCE_MS
    if Board.of(view).days() or (is_hub(genesis) and _settlements_need_blocks(hub_books(state))):
        return _AT_ONCE_MS
    if genesis.has_module(HUB) and (HubIntervals.of(view).running or Exchanges.of(view).in_progress()):
        return _AT_ONCE_MS
    if genesis.has_module(REGION):
        return _region_due_ms(RegionIntervals.of(view), state.header.time_ms)
    return math.inf


def _settlements_need_blocks(books: HubBooks) -> bool:
    """Return whether anybody waits for the deadline of a settlement.

    The hub keeps each record until its deadline, and limits their number. The record of a finished netting can wait for
    the blocks that come anyway. That of a payment cannot, because its submitter may need all its places at once.
    """
    unclosed = books.unclosed()
    # Half of the places stay free, so that the hub refuses no netting because it has rested.
    if 2 * len(unclosed) >= books.parameters.nettings_max:
        return True
    return any(
        record.outcome is None or not all(record.applied) or record.opening.open.kind is Kind.PAYMENT
        for record in map(books.record, reversed(unclosed))
        if record is not None
    )


def _region_due_ms(region: RegionIntervals, time_ms: int) -> float:
    """Return the time from which a region needs a block. `time_ms` is the time of its last block."""
    due = region.due(time_ms)
    if awaits_schedule(region) or (due is not None and (region.gate is None or region.gate < due)):
        return _AT_ONCE_MS
    rules = region.parameters
    if rules.stepper:
        return math.inf
    first_times_s = (rules.opens_s - rules.gate_closure_s, rules.opens_s + rules.billing_delay_s)
    return 1000 * min(_next_s(first_s, rules.duration_s, time_ms // 1000) for first_s in first_times_s)


def _next_s(first_s: int, period_s: int, after_s: int) -> int:
    """Return the first time of a periodic event that is later than `after_s`."""
    return first_s + max(0, (after_s - first_s) // period_s + 1) * period_s
