"""Decides when waiting transactions need a block, with the aim of using few blocks per market interval.

Most transactions get a block at once. While a market is clearing, two kinds wait briefly (linger) so that they can
share a block:

- Proofs of settlements, and the first version of each bill. The next step of the interval does not depend on them.
- Statements that regions send to the hub. The hub must wait for the last region's statement anyway.

Lingering changes only the timing of a leader's block, so validators need not agree on which transactions linger. A
leader that proposes a block for another reason includes the lingering transactions too.
"""

from __future__ import annotations

import math
from collections.abc import Iterable

from coordinator.consensus.errors import DecodeError
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.signed import STATEMENT, Statement
from coordinator.interval.statements.topics import REGION_STEPS, SETTLEMENT_STEPS, Step, Topic
from coordinator.ledger.formats.transaction import SignedTransaction, Transaction
from coordinator.ledger.machine.registry import CURRENT, committee
from coordinator.ledger.machine.view import View
from coordinator.node.setup.home import Pace

LINGER_S = 0.5
"""The longest time for which a transaction waits for others, unless a statement is certain to follow."""
PATIENT_DELAYS = 12
"""If a statement is certain to follow, a transaction waits for the heartbeat, but at most this many network delays.

That is half of the time that the shortest window of a settlement allows for a region's vote.
"""
CLEARING_S = 3.0
"""After each statement, the market is assumed to be clearing for this many seconds. Transactions linger only then."""
_MARGIN_S = 3.0
"""Statements stop lingering this many seconds before the deadline of their protocol step."""
_LINGERING_MAX = 128
_PROOFS = ("escrow_event", "escrow_receipt")


class Lingering:
    """Decides how long one chain's transactions linger. `is_hub` is true for a market's hub. Times are UTC seconds."""

    def __init__(self, *, is_hub: bool, pace: Pace | None = None) -> None:
        self._is_hub = is_hub
        self._patient_s = 0.0 if pace is None else min(pace.heartbeat_ms, PATIENT_DELAYS * pace.delay_ms) / 1000
        self._statement_s = -math.inf
        self._since_s = math.inf

    def wait_s(self, view: View, waiting: Iterable[SignedTransaction], now_s: float) -> float | None:
        """Return the seconds until the next call: 0 if the transactions need a block now, or None if there are none."""
        steps: list[Step | None] = []
        for signed in waiting:
            self._since_s = min(self._since_s, now_s)
            # Only transactions from this chain's validators may linger. Other signers submit one transaction at a
            # time, so their delays would add up.
            if len(steps) == _LINGERING_MAX or signed.transaction.signer not in committee(view, CURRENT).names:
                return 0.0
            topic = _topic_of(signed.transaction)
            if topic is not None:
                self._statement_s = now_s
            if not self._can_linger(signed.transaction.kind, topic):
                return 0.0
            steps.append(None if topic is None else topic.step)
        if not steps:
            self._since_s = math.inf
            return None
        regions = sum(step in REGION_STEPS for step in steps)
        if regions and regions >= _expected(HubIntervals.of(view), now_s):
            return 0.0
        if now_s < self._since_s + self._patient_s and (regions or self._awaits_statement(view)):
            return min(LINGER_S, self._since_s + self._patient_s - now_s)
        return 0.0 if now_s - self._statement_s > CLEARING_S else max(0.0, self._since_s + LINGER_S - now_s)

    def _awaits_statement(self, view: View) -> bool:
        """Return True if the chain is in the middle of an interval, so that a statement will need a block."""
        if self._is_hub:
            return HubIntervals.of(view).running is not None
        region = RegionIntervals.of(view)
        scheduled = region.scheduled_topic
        return max(filter(None, (region.gate, region.target)), default=None) != (scheduled and scheduled.interval)

    def _can_linger(self, kind: str, topic: Topic | None) -> bool:
        if topic is None:
            return kind in _PROOFS
        if topic.step is Step.METERED:
            # Corrected bills never linger: there can be hundreds, and each must be final before the next is made.
            return topic.round == 1
        return topic.step in SETTLEMENT_STEPS or (self._is_hub and topic.step in REGION_STEPS)


def _topic_of(transaction: Transaction) -> Topic | None:
    """Return the topic of a statement, or None for any other transaction."""
    try:
        return Statement.decode(transaction.content).topic if transaction.kind == STATEMENT else None
    except DecodeError:
        return None


def _expected(hub: HubIntervals, now_s: float) -> int:
    """Return how many regions have yet to send a statement in the hub's current step.

    Return 0 if the next block should not wait for them, for example because the step's deadline is near.
    """
    running = hub.running
    if hub.absent and (running is None or running.waiting_for is Step.COMMIT):
        return 0
    if running is None:
        return len(hub.parameters.regions) - len(hub.ready())
    if now_s + _MARGIN_S > running.since.time_ms / 1000 + hub.parameters.step_s:
        return 0
    return len(hub.taking_part(running)) - len(hub.received_from())
