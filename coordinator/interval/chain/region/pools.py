"""A region's side of the hub's pools: it ships its sums, and books the transfers that come back.

Key               entry
pooled            the sum of all transfers that the region has booked
pooled_day/<end>  a day whose uplift the region has declared, under the second after it; kept like the schedule

Event: `pooled`, with a `Pooled`
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace

from coordinator.escrow.chain.money import money, set_sum
from coordinator.interval.chain.region.books import EXCHANGED_EVENT, Paid, RegionIntervals
from coordinator.interval.chain.region.charges import Charge, Reason, charges, note, pay, share, withdrawals_wh
from coordinator.interval.chain.region.sheet_books import declared, is_on_sheet, last_borders, own_line, put_own_line
from coordinator.interval.chain.region_records import Position
from coordinator.interval.statements.pools import Contribution, Pool, PoolPart
from coordinator.interval.statements.shipments import Cargo, Shipment, within_int64
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Int128, Record
from coordinator.ledger.machine.versions import Rule

POOLED_EVENT = "pooled"
POOLED_DAY_KEY = b"pooled_day/"
_TOTAL = b"pooled"


@dataclass(frozen=True, slots=True)
class Pooled(Record):
    """A transfer from the other regions for an interval or a day, and the part that owners have got of it."""

    pool: Pool
    subject: str
    interval: Interval
    received_micro: Int128
    passed_on_micro: Int128 = 0


def contribute(books: RegionIntervals, interval: Interval, given: Contribution) -> None:
    """Ship the region's sums for an interval or a day, unless it has nobody to share them with."""
    if not is_on_sheet(books, interval):
        _contribute_before_v10(books, interval, given)
        return
    line = own_line(books, interval)
    borders = line.borders or last_borders(books)
    if len(given.regions) <= 1 and not (borders and borders.carriers) and not line.declaration.costs:
        return
    costs = {one.pool: one for one in (*line.declaration.costs, given)}
    # The hub takes a silent region for one that has billed its schedule. Declaring a cost must not undo that.
    is_billed = line.declaration.is_billed or (line.is_billed and not line.was_alone)
    declaration = replace(line.declaration, is_billed=is_billed, costs=tuple(costs[pool] for pool in sorted(costs)))
    put_own_line(books, interval, declared(books, interval, line, declaration))
    if given.pool is Pool.UPLIFT:
        books.records.put(POOLED_DAY_KEY + Interval(interval.end_s, 1).encode(), interval.encode())


def _contribute_before_v10(books: RegionIntervals, interval: Interval, given: Contribution) -> None:
    if len(given.regions) > 1:
        books.shipments.send(Shipment(Cargo.CONTRIBUTION, books.escrow.region, "pool", 0, interval, contribution=given))


def contributed(books: RegionIntervals, interval: Interval, pool: Pool) -> Contribution | None:
    """Return the sums that the region has last declared on a sheet."""
    return next((given for given in own_line(books, interval).declaration.costs if given.pool is pool), None)


def add_demand_of_day(books: RegionIntervals, corrected: Interval, carrier: str, more_wh: int) -> None:
    """Declare the demand for uplift again, if the day of a corrected interval has been paid."""
    later = books.records.items(POOLED_DAY_KEY, POOLED_DAY_KEY + corrected.encode())
    day = next((Interval.decode(value) for _, value in later), None)
    if more_wh and day is not None and day.start_s <= corrected.start_s:
        add_to_day(books, day, carrier, more_wh=more_wh)


def add_to_day(books: RegionIntervals, day: Interval, carrier: str, *, more_micro: int = 0, more_wh: int = 0) -> None:
    """Change the amount or the demand that the region has declared for a day's uplift."""
    if (given := contributed(books, day, Pool.UPLIFT)) and given.parts:
        parts = {part.subject: part for part in given.parts}
        part = parts.get(carrier, PoolPart(carrier, 0, 0, given.parts[0].cost_limit_micro))
        parts[carrier] = replace(part, amount_micro=part.amount_micro + more_micro, demand=part.demand + more_wh)
        contribute(books, day, replace(given, parts=tuple(parts[subject] for subject in sorted(parts))))


def transfers_in(shipments: Iterable[Shipment], pool: Pool) -> Iterator[Pooled]:
    """Yield the transfers for one kind of pool among the hub's shipments."""
    for shipment in shipments:
        if shipment.result is not None and shipment.result.pool is pool:
            yield Pooled(pool, shipment.result.subject, shipment.interval, shipment.amount)


def billed_in(books: RegionIntervals, day: Interval) -> dict[Interval, Mapping[str, Position]]:
    """Return the positions of a day that has ended, for the intervals that had a schedule."""
    length_s = books.parameters.duration_s
    spanned = (Interval(start_s, length_s) for start_s in range(day.start_s, day.end_s, length_s))
    return {interval: positions for interval in spanned if (positions := books.positions(interval))}


def pass_on_uplift(books: RegionIntervals, day: Interval, carrier: str, amount: int) -> int:
    """Add an amount to the consumers' shares of a day's uplift. Return what they have got."""
    reason = Reason.SHARE_OF_SIDE_PAYMENTS
    if not (billed := billed_in(books, day)):
        return 0
    last = max(billed)
    # The lines of the region's own uplift follow corrections, and outlast the day's first bills.
    lines = charges(books, reason, last, carrier)
    demand_wh = Counter({owner: line.energy_wh for owner, line in lines.items()})
    for interval, positions in () if lines else billed.items():
        demand_wh.update(withdrawals_wh(books, interval, positions, carrier))
    is_cost = amount < 0 and Rule.GROSS_DEMAND.applies(books.context.view)
    if (lines or is_cost) and not demand_wh.total():
        # The operator pays, because the region has no consumers.
        pay(books, books.parameters.operator, amount)
        note(books, reason, last, books.parameters.operator, Charge(amount, day.start_s), carrier)
        return amount
    return share(books, reason, last, demand_wh, amount, carrier, from_s=day.start_s)


def book_transfer(books: RegionIntervals, transfer: Pooled) -> None:
    """Report a transfer. The neutral account bears the part that has not been passed on."""
    books.context.emit(POOLED_EVENT, transfer.encode())
    count_as_income(books, transfer.interval, transfer.received_micro - transfer.passed_on_micro)


def book_lost_transfers(books: RegionIntervals, shipments: Iterable[Shipment]) -> None:
    """Let the neutral account bear the transfers in blocks that the region has dropped in a recovery."""
    for shipment in shipments:
        if shipment.result is not None:
            count_as_income(books, shipment.interval, shipment.result.earlier_micro - money(books.records, _TOTAL))
            set_sum(books.records, _TOTAL, shipment.result.earlier_micro + shipment.amount)


def count_as_income(books: RegionIntervals, interval: Interval, amount_micro: int) -> None:
    if amount_micro:
        books.context.emit(EXCHANGED_EVENT, Paid(interval, within_int64(amount_micro)).encode())
