"""Decides when waiting transactions need a block, with the aim of using few blocks per market interval.

Most transactions get a block at once. While a market is clearing, three kinds wait briefly (linger) so that they
can share a block:

- Proofs of settlements, and the first version of each bill. The next step of the interval does not depend on them.
- Small batches of readings, but only if a statement is certain to follow.
- Statements that regions send to the hub. The hub must wait for the last region's statement anyway.

After the last interval of a run, no later step brings a block to share, so its driver shortens the wait with `hurry`.

Lingering changes only the timing of a leader's block, so validators need not agree on which transactions linger. A
leader that proposes a block for another reason includes the lingering transactions too.
"""

from __future__ import annotations

import math
from collections.abc import Iterable
from typing import NamedTuple

from coordinator.consensus.errors import DecodeError
from coordinator.escrow.protocol.types import Closed, Decided
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.signed import STATEMENT, Statement
from coordinator.interval.statements.topics import REGION_STEPS, SETTLEMENT_STEPS, Step, Topic
from coordinator.ledger.formats.meter_batch import commitment_of
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.formats.transaction import SignedTransaction, Transaction
from coordinator.ledger.machine.handlers import READINGS
from coordinator.ledger.machine.registry import CURRENT, committee
from coordinator.ledger.machine.view import View
from coordinator.ledger.proofs.proofs import decode_event_proof
from coordinator.settings.chains import Pace

LINGER_S = 0.5
"""The longest time for which a transaction waits for others, unless a statement is certain to follow."""
HURRIED_S = 0.05
"""The same time after `hurry`. It is just enough for the transactions that one block causes on other nodes."""
PATIENT_DELAYS = 12
"""If a statement is certain to follow, a transaction waits for the heartbeat, but at most this many network delays.

That is half of the time that the shortest window of a settlement allows for a region's vote.
"""
_UNHURRIED_DELAYS = 25
"""The limit for a region's readings and first bills, and the hub's decisions on settlements. No vote needs them."""
CLEARING_S = 3.0
"""After each statement, the market is assumed to be clearing for this many seconds. Transactions linger only then."""
FEW_READINGS = 1_024
"""A larger batch does not linger. Checking it costs more than a block, and its sender may have the next one ready."""
_MARGIN_S = 3.0
"""Statements stop lingering this many seconds before the deadline of their protocol step."""
_LINGERING_MAX = 128
_HUB_EVENT = "escrow_event"
_PROOFS = (_HUB_EVENT, "escrow_receipt")


class _Seen(NamedTuple):
    """A waiting transaction. `can_linger` is about its kind alone, and `is_pressing` limits its patience."""

    since_s: float
    step: Step | None
    can_linger: bool
    is_pressing: bool


class Lingering:
    """Decides how long one chain's transactions linger. `is_hub` is true for a market's hub. Times are UTC seconds."""

    def __init__(self, *, is_hub: bool, pace: Pace | None = None) -> None:
        self._is_hub = is_hub
        self._pace = pace
        self._statement_s = -math.inf
        self._seen: dict[Transaction, _Seen] = {}
        self._linger_s = LINGER_S

    def hurry(self) -> None:
        """Wait only a moment from now on, because no further interval will bring blocks to share."""
        self._linger_s = HURRIED_S

    def wait_s(self, view: View, waiting: Iterable[SignedTransaction], now_s: float) -> float | None:
        """Return the seconds until the next call: 0 if the transactions need a block now, or None if there are none."""
        lingering = self._lingering(view, waiting, now_s)
        if lingering is None:
            return 0.0
        if not lingering:
            return None
        regions = sum(one.step in REGION_STEPS for one in lingering)
        if regions and regions >= _expected(HubIntervals.of(view), now_s):
            return 0.0
        patient_until_s = min(one.since_s + self._patient_s(one) for one in lingering)
        if now_s < patient_until_s and (regions or self._awaits_statement(view)):
            return min(LINGER_S, patient_until_s - now_s)
        since_s = min(one.since_s for one in lingering)
        return 0.0 if now_s - self._statement_s > CLEARING_S else max(0.0, since_s + self._linger_s - now_s)

    def _lingering(self, view: View, waiting: Iterable[SignedTransaction], now_s: float) -> list[_Seen] | None:
        """Return the waiting transactions, or None if one of them cannot linger."""
        found: dict[Transaction, _Seen] = {}
        for transaction in (signed.transaction for signed in waiting):
            seen = self._seen.get(transaction) or self._examined(view, transaction, now_s)
            if seen.step is not None:
                self._statement_s = now_s
            is_early = transaction.kind == READINGS and not self._awaits_statement(view)
            if len(found) == _LINGERING_MAX or not seen.can_linger or is_early:
                return None
            found[transaction] = seen
        self._seen = found
        return [*found.values()]

    def _examined(self, view: View, transaction: Transaction, now_s: float) -> _Seen:
        # Only transactions from this chain's validators may linger. Other signers submit one transaction at a time, so
        # their delays would add up.
        if transaction.signer not in committee(view, CURRENT).names:
            return _Seen(now_s, None, False, True)
        topic = _topic_of(transaction)
        step = None if topic is None else topic.step
        can_wait_long = step is Step.METERED or transaction.kind == READINGS or _is_decision(transaction)
        return _Seen(now_s, step, self._can_linger(transaction, topic), self._is_hub or not can_wait_long)

    def _patient_s(self, seen: _Seen) -> float:
        delays, pace = PATIENT_DELAYS if seen.is_pressing else _UNHURRIED_DELAYS, self._pace
        return 0.0 if pace is None else min(pace.heartbeat_ms, delays * pace.delay_ms) / 1000

    def _awaits_statement(self, view: View) -> bool:
        """Return True if the chain is in the middle of an interval, so that a statement will need a block."""
        if self._is_hub:
            return HubIntervals.of(view).running is not None
        return awaits_schedule(RegionIntervals.of(view))

    def _can_linger(self, transaction: Transaction, topic: Topic | None) -> bool:
        if transaction.kind == READINGS:
            return commitment_of(transaction).size <= FEW_READINGS
        if topic is None:
            return transaction.kind in _PROOFS
        if topic.step is Step.METERED:
            # Corrected bills never linger: there can be hundreds, and each must be final before the next is made.
            return topic.round == 1
        return topic.step in SETTLEMENT_STEPS or (self._is_hub and topic.step in REGION_STEPS)


def awaits_schedule(region: RegionIntervals) -> bool:
    """Return whether a region has a closed gate without a schedule, or its stepper wants to close one."""
    scheduled = region.scheduled_topic
    return max(filter(None, (region.gate, region.target)), default=None) != (scheduled and scheduled.interval)


def _is_decision(transaction: Transaction) -> bool:
    """Return whether a transaction claims to prove that the hub has decided or closed a settlement."""
    if transaction.kind != _HUB_EVENT:
        return False
    try:
        proof = decode_event_proof(transaction.content)
        return Receipt.decode(proof.receipt).events[proof.event].payload.startswith((Decided.MAGIC, Closed.MAGIC))
    except DecodeError, IndexError:
        return False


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
        return len(hub.members(hub.first_open_s)) - len(hub.ready())
    if now_s + _MARGIN_S > running.since.time_ms / 1000 + hub.parameters.step_s:
        return 0
    return len(hub.taking_part(running)) - len(hub.received_from())
