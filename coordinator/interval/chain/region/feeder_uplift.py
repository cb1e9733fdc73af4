"""Lets all demand share the uplift of the units in a bidding feeder.

A feeder first charges its own consumers, as a region does, and then states the sum for electricity in a letter. Its
parent refunds that sum, and charges it to all its demand, in which the feeder counts too. The parent then states the
sum as its own: on the hub's sheet, or to its own parent. Other carriers do not cross a feeder's tie-line.

The parent cannot check a feeder's sum. So it takes one only from the feeders that its plan names, up to a limit.

Key                        entry
uplift_claim/<day><name>   Claim of a feeder's resource; kept like the schedule
stated_uplift/<day>        the sum that a feeder has shipped to its parent; kept as long

Event on the parent's chain
feeder_uplift  `RefundedUplift`
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from itertools import batched

from coordinator.escrow.chain.money import money, set_sum
from coordinator.interval.chain.region.books import RegionIntervals
from coordinator.interval.chain.region.charges import Charge, Reason, note, pay
from coordinator.interval.chain.region.feeder_books import Mail, parent_mail, parent_of
from coordinator.interval.chain.region.pools import Pooled, add_to_day, billed_in, book_transfer, pass_on_uplift
from coordinator.interval.statements.pools import AMOUNT_MAX_MICRO, UNPLANNED_MICRO_PER_WH, Pool
from coordinator.interval.statements.shipments import Cargo, Shipment, within_int64
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Height, Record
from topology.grid import ELECTRICITY, feeder_resource

CLAIM_KEY = b"uplift_claim/"
STATED_UPLIFT_KEY = b"stated_uplift/"
REFUNDED_EVENT = "feeder_uplift"
_FEEDERS_PER_EVENT = 200


@dataclass(frozen=True, slots=True)
class Claim(Record):
    """A feeder's uplift for one day. The limit is 0 until the parent has paid its own uplift."""

    stated_micro: Height = 0
    limit_micro: Height = 0
    refunded_micro: Height = 0


@dataclass(frozen=True, slots=True)
class RefundedUplift(Record):
    """What a parent has just added to its refunds for a day, by the resource of each feeder."""

    day: Interval
    amounts_micro: tuple[tuple[str, Height], ...]


def _claim_key(day: Interval, resource: str) -> bytes:
    return CLAIM_KEY + day.encode() + resource.encode()


def expect_uplift(books: RegionIntervals, day: Interval, feeder: str) -> None:
    """Let a feeder state its uplift for a day. Its letter may come before the region's own last bill."""
    books.records.put(_claim_key(day, feeder_resource(feeder)), Claim().encode())


def open_claims(books: RegionIntervals, day: Interval, planned_micro: Mapping[str, int], own_demand_wh: int) -> None:
    """Set the limits of the feeders whose uplift the plan explains up to `planned_micro`, and refund what they state.

    As between regions, the demand bears at most `UNPLANNED_MICRO_PER_WH` beyond the plan. The feeders divide this
    allowance equally. It goes by the region's `own_demand_wh`, which no feeder can raise by a false statement.
    """
    claims = {}
    for feeder, explained_micro in planned_micro.items():
        resource = feeder_resource(feeder)
        limit_micro = explained_micro + own_demand_wh * UNPLANNED_MICRO_PER_WH // len(planned_micro)
        claim = books.records.find(_claim_key(day, resource), Claim) or Claim()
        claims[resource] = replace(claim, limit_micro=min(limit_micro, AMOUNT_MAX_MICRO))
    _refund(books, day, claims)


def take_uplift(mail: Mail, shipment: Shipment) -> None:
    """Take a feeder's sum for a day. A lower one than before changes nothing, because units keep their uplift."""
    claim = mail.books.records.find(_claim_key(shipment.interval, mail.account), Claim)
    if claim is not None and shipment.amount > claim.stated_micro:
        _refund(mail.books, shipment.interval, {mail.account: replace(claim, stated_micro=shipment.amount)})


def _refund(books: RegionIntervals, day: Interval, claims: Mapping[str, Claim]) -> None:
    """Store these claims, and pay the part of each that has become due."""
    last = max(billed_in(books, day), default=None)
    due_micro = {}
    for resource, claim in claims.items():
        more_micro = min(claim.stated_micro, claim.limit_micro) - claim.refunded_micro if last else 0
        after = replace(claim, refunded_micro=claim.refunded_micro + more_micro)
        books.records.put(_claim_key(day, resource), after.encode())
        if more_micro:
            due_micro[resource] = more_micro
    if last is None or not due_micro:
        return
    # Consumers come first, so that the neutral account has the money for the feeders.
    pass_on_uplift(books, day, ELECTRICITY, -sum(due_micro.values()))
    for resource, amount_micro in due_micro.items():
        pay(books, resource, amount_micro, Reason.SIDE_PAYMENT, day)
        note(books, Reason.SIDE_PAYMENT, last, resource, Charge(amount_micro, day.start_s))
    for amounts in batched(due_micro.items(), _FEEDERS_PER_EVENT):
        books.context.emit(REFUNDED_EVENT, RefundedUplift(day, amounts).encode())
    if parent_of(books) is None:
        add_to_day(books, day, ELECTRICITY, more_micro=-sum(due_micro.values()))
    else:
        state_uplift(books, day, sum(due_micro.values()))


def stated_uplift_micro(books: RegionIntervals, day: Interval) -> int:
    """Return the sum that a feeder has stated for a day."""
    return money(books.records, STATED_UPLIFT_KEY + day.encode())


def state_uplift(books: RegionIntervals, day: Interval, more_micro: int) -> None:
    """Tell a feeder's parent that its consumers have paid more uplift. The new sum replaces the one stated before."""
    mail = parent_mail(books)
    if more_micro and mail.reads_demand:
        total_micro = within_int64(stated_uplift_micro(books, day) + more_micro)
        set_sum(books.records, STATED_UPLIFT_KEY + day.encode(), total_micro)
        mail.ship(Shipment(Cargo.UPLIFT, mail.blank.feeder, "uplift", total_micro, day))


def take_refund(books: RegionIntervals, day: Interval, amount_micro: int) -> None:
    """Give the parent's refund to those who have paid, as a region does with a transfer from the hub."""
    passed_on_micro = pass_on_uplift(books, day, ELECTRICITY, amount_micro)
    book_transfer(books, Pooled(Pool.UPLIFT, ELECTRICITY, day, amount_micro, passed_on_micro))
