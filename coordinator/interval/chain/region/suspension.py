"""A region's side of settling the intervals in which not all regions were coupled.

The bills of such an interval pay for exports, or collect for imports, that no transfer covers. The chain ships this sum
to the hub (`chain/suspension`). It stays open until the hub has awarded it, and is meanwhile neither a deficit nor a
surplus. The rest becomes one when the interval's bills can no longer change.

Key                       entry
suspension                the Suspension of the last schedule at suspension prices
suspended/<interval>      present if the interval has suspension prices
unsettled/<interval>      Unsettled; kept like the schedule
unsettled_sum             the sum of all open amounts

Event: `unsettled`, just before `billed`, with the part of the bill's payments that other regions are to bear.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace

from coordinator.consensus.errors import DecodeError
from coordinator.escrow.ledger.money import money, set_sum
from coordinator.escrow.protocol.netting import WATT_SECONDS_PER_MWH, WATT_SECONDS_PER_WH
from coordinator.interval.chain.region.books import EXCHANGED_EVENT, SUSPENDED_KEY, Paid, RegionIntervals
from coordinator.interval.chain.region_records import Position
from coordinator.interval.statements.schedules import Schedule
from coordinator.interval.statements.shipments import Cargo, Shipment, within_int64
from coordinator.interval.statements.suspension import Suspension
from coordinator.interval.statements.topics import ALONE, Interval, Topic
from coordinator.ledger.formats.codec import Int64, Int128, Record
from coordinator.ledger.machine.versions import Rule
from coordinator.market.fixed_point import PRICE_BITS, divide_half_even

UNSETTLED_EVENT = "unsettled"
UNSETTLED_KEY = b"unsettled/"
_LAST = b"suspension"
_SUM = b"unsettled_sum"


@dataclass(frozen=True, slots=True)
class Unsettled(Record):
    """The schedule's transfer, the sum that the region should receive by its bills, and the hub's award of it."""

    transfer: Int64
    stated: Int128 | None = None
    awarded: Int128 = 0

    @property
    def open_micro(self) -> int:
        return (self.stated or 0) - self.awarded


def open_micro(books: RegionIntervals) -> int:
    """Return the sum that the region expects beyond the hub's awards. It is negative if the region holds money back."""
    return money(books.records, _SUM)


def last_suspension(books: RegionIntervals) -> Suspension:
    """Return the terms of the last schedule at suspension prices. They are empty if there was none."""
    return books.records.find(_LAST, Suspension) or Suspension()


def unsettled(books: RegionIntervals, interval: Interval) -> Unsettled | None:
    """Return the state of an interval's settlement, or None if it needs none."""
    return books.records.find(UNSETTLED_KEY + interval.encode(), Unsettled)


def note_suspension(books: RegionIntervals, topic: Topic, schedule: Schedule) -> None:
    """Store the terms of a new schedule, if it has any."""
    if schedule.suspension is None:
        return
    if not Rule.SUSPENSION.applies(books.context.view):
        raise DecodeError(f"a schedule with a suspension needs protocol version {Rule.SUSPENSION.since}")
    if topic.attempt == ALONE:
        books.records.put(_LAST, schedule.suspension.encode())
        books.records.put(SUSPENDED_KEY + topic.interval.encode(), b"\x01")
    if books.ties.owners() and (schedule.rows or schedule.unoffered):
        books.records.put(UNSETTLED_KEY + topic.interval.encode(), Unsettled(schedule.transfer).encode())


def ship_bill(books: RegionIntervals, interval: Interval, positions: Iterable[Position]) -> None:
    """Tell the hub how a bill has changed the sum that the region should receive."""
    before = unsettled(books, interval)
    if before is None:
        return
    # A coupled region's transfer covers its schedule.
    covered_s = 0 if books.is_suspended(interval) else interval.duration_s
    exact = sum(
        (position.metered_wh * WATT_SECONDS_PER_WH - position.power_w * covered_s) * position.price
        for position in positions
        if position.version
    )
    stated = before.transfer + divide_half_even(exact, WATT_SECONDS_PER_MWH << PRICE_BITS)
    if stated == before.stated:
        return
    change = stated - (before.stated or 0)
    _replace(books, interval, before, replace(before, stated=stated))
    books.shipments.send(Shipment.of_suspension(Cargo.BILLED, books.escrow.region, change, interval))
    uncovered = change - before.transfer if before.stated is None else change
    books.context.emit(UNSETTLED_EVENT, Paid(interval, within_int64(uncovered)).encode())


def take_results(books: RegionIntervals, shipments: Iterable[Shipment]) -> None:
    """Book the awards and surcharges among the hub's shipments."""
    for shipment in shipments:
        if shipment.cargo is Cargo.SURCHARGE:
            _count_as_income(books, shipment.interval, -shipment.amount)
        elif shipment.cargo is Cargo.AWARD:
            before = unsettled(books, shipment.interval)
            if before is None:
                _count_as_income(books, shipment.interval, shipment.amount)
            else:
                _replace(books, shipment.interval, before, replace(before, awarded=before.awarded + shipment.amount))


def write_off(books: RegionIntervals, now: Interval) -> None:
    """Give up the open amounts of the intervals whose bills can no longer change."""
    lost = 0
    for key, value in books.records.items(UNSETTLED_KEY):
        if not books.is_settled(Interval.of_key(key[len(UNSETTLED_KEY) :])):
            break
        lost += Unsettled.decode(value).open_micro
        books.records.delete(key)
    if lost:
        set_sum(books.records, _SUM, open_micro(books) - lost)
        _count_as_income(books, now, -lost)


def _replace(books: RegionIntervals, interval: Interval, before: Unsettled, after: Unsettled) -> None:
    books.records.put(UNSETTLED_KEY + interval.encode(), after.encode())
    set_sum(books.records, _SUM, open_micro(books) + after.open_micro - before.open_micro)


def _count_as_income(books: RegionIntervals, interval: Interval, amount: int) -> None:
    books.context.emit(EXCHANGED_EVENT, Paid(interval, within_int64(amount)).encode())
