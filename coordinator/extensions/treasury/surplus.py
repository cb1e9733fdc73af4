"""Pays out the surplus of a region's neutral account.

A quorum chooses the time and the amount, but not who gets it. The owners share a surplus as they share a deficit: by
the energy that their resources injected or withdrew. The bills of a whole month count, so a chosen hour gains little.

Change: `surplus`, with a `Payout`
Event: `surplus_paid`, with a `PaidOut`
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass

from coordinator.escrow.protocol.types import NEUTRAL
from coordinator.interval.chain.region import RegionIntervals, recovery
from coordinator.interval.chain.region.charges import Charge, Reason, note, pay
from coordinator.interval.chain.region.suspension import open_micro
from coordinator.interval.chain.region_records import Position
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import Height, Int64, Record
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.view import Context, View
from coordinator.scheduling.costs import shares_micro

SURPLUS = "surplus"
SURPLUS_EVENT = "surplus_paid"
_SHARED_BY_S = 31 * 86_400
_BILLS_MAX = 100_000
"""A large region shares by a shorter time, so that the payout does not delay its block."""


@dataclass(frozen=True, slots=True)
class Payout(Record):
    """The change `surplus`: the amount to pay out, in micro-units."""

    amount: Int64


@dataclass(frozen=True, slots=True)
class PaidOut(Record):
    """The event `surplus_paid`. The amount was shared by the bills from `from_s` to the interval `last`."""

    from_s: Height
    last: Interval
    amount: Int64


def surplus_micro(view: View) -> int:
    """Return how much can be paid out: money that the account has earned, really holds, and owes to nobody."""
    earned = recovery.earned_micro(view)
    if earned <= 0:
        return 0
    owed = accounts.open_bills(view).values()
    held = accounts.balance(view, NEUTRAL.decode(), RegionIntervals.of(view).parameters.asset)
    by_owners = -sum(amount for amount in owed if amount < 0)
    to_owners = sum(amount for amount in owed if amount > 0)
    expected = open_micro(RegionIntervals.of(view))
    return max(0, min(earned - by_owners - max(0, expected), held - to_owners + min(0, expected)))


def recent_bills(books: RegionIntervals, span_s: int, bills_max: int) -> dict[Interval, list[Position]]:
    """Return the bills of the last `span_s` seconds, newest first. Stop after the interval that reaches `bills_max`."""
    bills: dict[Interval, list[Position]] = {}
    topic = books.scheduled_topic
    first = books.first_scheduled
    if topic is None or first is None:
        return bills
    last = topic.interval
    count = 0
    for start_s in range(last.start_s, max(first.start_s - 1, last.start_s - span_s), -last.duration_s):
        interval = Interval(start_s, last.duration_s)
        if billed := [position for position in books.positions(interval).values() if position.version]:
            bills[interval] = billed
        count += max(1, len(billed))
        if count >= bills_max:
            break
    return bills


def pay_out(context: Context, content: bytes) -> None:
    """Carry out the change `surplus`. Raises Rejected."""
    amount = Payout.decode(content).amount
    surplus = surplus_micro(context.view)
    if not 0 < amount <= surplus:
        raise Rejected("bad_amount", f"the surplus is {surplus} micro-units; choose a positive amount up to that")
    books = RegionIntervals(context)
    bills = recent_bills(books, _SHARED_BY_S, _BILLS_MAX)
    energies_wh = Counter[str]()
    for positions in bills.values():
        for position in positions:
            energies_wh[position.payer] += abs(position.metered_wh)
    owners = sorted(+energies_wh)
    if not owners:
        raise Rejected("no_energy", "no recent bill has energy by which to share the surplus; wait for the next one")
    paid = PaidOut(min(bills).start_s, max(bills), amount)
    for owner, share in zip(owners, shares_micro(amount, [energies_wh[owner] for owner in owners]), strict=True):
        pay(books, owner, share, Reason.SURPLUS, paid.last, paid.from_s)
        note(books, Reason.SURPLUS, paid.last, owner, Charge(share, paid.from_s, energies_wh[owner]))
    recovery.spend(context, amount)
    context.emit(SURPLUS_EVENT, paid.encode())
