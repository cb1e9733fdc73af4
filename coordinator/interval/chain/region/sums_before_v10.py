"""A region's side of settling the energy beyond what a coupling paid for, in the intervals without a sheet.

If not all regions were coupled, bills pay for exports, or collect for imports, that no transfer covers. The chain
ships this sum to the hub (`chain/before_v10`). It stays open until the hub has awarded it, and is meanwhile neither a
deficit nor a surplus. The rest becomes one when the interval's bills can no longer change. The hub also sends
adjustments, so that both sides pay and get the same. These go on to the owners.

The prices of a suspended region's loads cover the compensation of its plants only if all follow their schedules. So an
importer states the worth of its net energy at the suspension prices, and adjusts its own bills by the difference.

A gap in the readings shifts energy between intervals. So a fully coupled interval takes part too, once the validators
have marked one of its bills as `FILLS_GAP`.

Any other interval is ordinary. Once a bill is marked as `DEVIATES`, the chain ships the deviation. That may also come
from losses or wrong meters, for which no other region pays. So it never stays open, and an award is plain income.

Key                       entry
unsettled/<interval>      Unsettled; kept like the schedule
exchanged/<interval>      the amount for metered exchange, in case a gap is filled later; kept like the schedule
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import ClassVar

from coordinator.escrow.chain.money import money, set_sum
from coordinator.escrow.protocol.netting import WATT_SECONDS_PER_MWH, WATT_SECONDS_PER_WH
from coordinator.interval.chain.region.books import EXCHANGED_EVENT, SUSPENDED_KEY, Paid, RegionIntervals
from coordinator.interval.chain.region.charges import Reason, charges, share
from coordinator.interval.chain.region.deviation_before_v10 import deviation_of
from coordinator.interval.chain.region.sites import site_of_resource
from coordinator.interval.chain.region.suspension import ADJUSTED_EVENT, UNSETTLED_EVENT, WITHOUT_PRICES, add_open
from coordinator.interval.chain.region_records import Position
from coordinator.interval.statements.schedules import Schedule
from coordinator.interval.statements.shipments import Cargo, Shipment, within_int64
from coordinator.interval.statements.suspension import Suspension
from coordinator.interval.statements.topics import DEVIATES, FILLS_GAP, Interval, Topic
from coordinator.ledger.formats.codec import Int64, Int128, Record
from coordinator.ledger.machine.versions import Rule
from coordinator.market.fixed_point import PRICE_BITS, divide_half_even

EXCHANGED_KEY = b"exchanged/"
UNSETTLED_KEY = b"unsettled/"
_RULE_OF_MARK = {FILLS_GAP: Rule.SUSPENSION, DEVIATES: Rule.DEVIATIONS}


@dataclass(frozen=True, slots=True)
class Unsettled(Record):
    """The schedule's transfer, the sum that the region should receive by its bills, and the hub's award of it.

    With `was_fully_coupled`, the sum leaves out the transfer and the metered exchange.
    """

    ADDED: ClassVar[int] = 2
    transfer: Int64
    stated: Int128 | None = None
    awarded: Int128 = 0
    adjustment: Int128 = 0
    exported_wh: Int128 = 0
    was_fully_coupled: bool = False
    has_gap: bool = False
    deviation_wh: Int128 = 0
    for_compensation: Int128 = 0
    """The sum that the owners get back, because their bills have paid more for compensation than it has cost."""

    @property
    def is_ordinary(self) -> bool:
        return self.was_fully_coupled and not self.has_gap

    @property
    def counted_micro(self) -> int:
        """The income that the neutral account has counted on so far."""
        if self.is_ordinary:
            return self.awarded
        return self.transfer if self.stated is None else self.stated - self.for_compensation

    @property
    def open_micro(self) -> int:
        return 0 if self.is_ordinary else (self.stated or 0) - self.awarded


def unsettled(books: RegionIntervals, interval: Interval) -> Unsettled | None:
    """Return the state of an interval's settlement, or None if it needs none."""
    return books.records.find(UNSETTLED_KEY + interval.encode(), Unsettled)


def open_sum(books: RegionIntervals, topic: Topic, schedule: Schedule) -> None:
    """Begin the sum of an interval in which not all regions are coupled."""
    if schedule.suspension is None:
        return
    if books.ties.owners() and (schedule.rows or schedule.unoffered) and not unsettled(books, topic.interval):
        books.records.put(UNSETTLED_KEY + topic.interval.encode(), Unsettled(schedule.transfer).encode())


def ship_bill(books: RegionIntervals, topic: Topic, by_resource: Mapping[str, Position]) -> None:
    """Tell the hub how a bill has changed the sum that the region should receive."""
    interval = topic.interval
    before = unsettled(books, interval)
    fills_gap = topic.attempt == FILLS_GAP
    if before is None and _is_marked(books, topic):
        before = Unsettled(0, was_fully_coupled=True)
    if before is None:
        return
    if before.is_ordinary and not fills_gap:
        energy_wh, worth = deviation_of(books, interval, by_resource)
        _state(books, interval, before, replace(before, stated=worth, deviation_wh=energy_wh))
        return
    positions = by_resource.values()
    is_suspended = books.is_suspended(interval)
    is_blank = all(position.substituted and not position.metered_wh for position in positions)
    if is_suspended and is_blank and before.stated is None:
        return  # The hub would take this for zero exchange, and let other regions bear the difference.
    # A coupled region's transfer covers its schedule.
    covered_s = 0 if is_suspended else interval.duration_s
    exact = sum(
        (position.metered_wh * WATT_SECONDS_PER_WH - position.power_w * covered_s) * position.price
        for position in positions
        if position.version
    )
    worth = divide_half_even(exact, WATT_SECONDS_PER_MWH << PRICE_BITS)
    imports = _imports_micro(books, interval, by_resource)
    for_compensation = -imports - worth if imports else 0
    stated = before.transfer + worth + for_compensation - money(books.records, EXCHANGED_KEY + interval.encode())
    exported_wh = 0 if before.was_fully_coupled else sum(position.metered_wh for position in positions)
    after = replace(before, stated=stated, exported_wh=exported_wh, has_gap=before.has_gap or fills_gap)
    after = replace(after, for_compensation=for_compensation)
    _state(books, interval, before, after)
    if after.adjustment or for_compensation or before.for_compensation:
        _adjust_bills(books, interval, after, for_compensation - before.for_compensation)
    if uncovered := stated - for_compensation - before.counted_micro:
        books.context.emit(UNSETTLED_EVENT, Paid(interval, within_int64(uncovered)).encode())


def _is_marked(books: RegionIntervals, topic: Topic) -> bool:
    """Return whether a bill has a mark that the chain knows: `FILLS_GAP` or `DEVIATES`."""
    rule = _RULE_OF_MARK.get(topic.attempt)
    return rule is not None and rule.applies(books.context.view)


def stored_prices(books: RegionIntervals, interval: Interval) -> Mapping[str, int]:
    """Return an interval's suspension prices in micro-units per MWh, as far as the chain has stored any."""
    stored = books.records.get(SUSPENDED_KEY + interval.encode())
    return {} if stored is None or stored == WITHOUT_PRICES else Suspension.decode(stored).prices_micro_per_mwh


def _imports_micro(books: RegionIntervals, interval: Interval, positions: Mapping[str, Position]) -> int:
    """Return the worth of the net imports at the suspension prices, or 0 if the bills give the region's sum."""
    prices = stored_prices(books, interval)
    if not prices:
        return 0
    exact = sum(
        energy_wh * WATT_SECONDS_PER_WH * prices.get(carrier, 0)
        for name, position in positions.items()
        for carrier, energy_wh in site_of_resource(books, name, interval).by_carrier(position.metered_wh).items()
    )
    return max(0, -divide_half_even(exact, WATT_SECONDS_PER_MWH))


def book_exchange(books: RegionIntervals, interval: Interval, amount: int) -> None:
    """Book the amount that the region receives for metered exchange."""
    before = unsettled(books, interval)
    if before is not None and not before.was_fully_coupled:
        return  # The hub's award includes this amount.
    _keep_exchanged(books, interval, amount)
    if before is None or before.is_ordinary:
        books.context.emit(EXCHANGED_EVENT, Paid(interval, amount).encode())
    else:
        _state(books, interval, before, replace(before, stated=(before.stated or 0) - amount))


def _keep_exchanged(books: RegionIntervals, interval: Interval, amount: int) -> None:
    """Store the amount for metered exchange, in case a later bill fills a gap."""
    if books.parameters.stepper or not Rule.SUSPENSION.applies(books.context.view):
        return
    set_sum(books.records, EXCHANGED_KEY + interval.encode(), amount)


def _state(books: RegionIntervals, interval: Interval, before: Unsettled, after: Unsettled) -> None:
    """Store a new sum, and ship the changes."""
    _replace(books, interval, before, after)
    changes = {Cargo.SHIFTED: 0} if after.has_gap != before.has_gap else {}
    if after.stated != before.stated:
        when_coupled = Cargo.DEVIATED if after.is_ordinary else Cargo.SHIFTED
        changes[when_coupled if after.was_fully_coupled else Cargo.BILLED] = (after.stated or 0) - (before.stated or 0)
    if after.deviation_wh != before.deviation_wh:
        changes[Cargo.DEVIATED_WH] = after.deviation_wh - before.deviation_wh
    if after.exported_wh != before.exported_wh:
        changes[Cargo.EXPORTED] = after.exported_wh - before.exported_wh
    for cargo, amount in changes.items():
        books.shipments.send(Shipment.of_suspension(cargo, books.escrow.region, amount, interval))


def take_results(books: RegionIntervals, shipments: Iterable[Shipment]) -> None:
    """Book the awards and adjustments among the hub's shipments."""
    for shipment in shipments:
        if shipment.cargo not in (Cargo.AWARD, Cargo.ADJUSTMENT):
            continue
        interval = shipment.interval
        before = unsettled(books, interval)
        if before is None:
            _count_as_income(books, interval, shipment.amount)
        elif shipment.cargo is Cargo.AWARD:
            _replace(books, interval, before, replace(before, awarded=before.awarded + shipment.amount))
            if before.is_ordinary:
                _count_as_income(books, interval, shipment.amount)
        else:
            after = replace(before, adjustment=before.adjustment + shipment.amount)
            _replace(books, interval, before, after)
            _adjust_bills(books, interval, after, shipment.amount)


def _adjust_bills(books: RegionIntervals, interval: Interval, state: Unsettled, income: int) -> None:
    """Share an adjustment by energy: among the producers of an exporter, the consumers of an importer, or else all."""
    energies_wh = Counter[str]()
    for position in books.positions(interval).values():
        if position.metered_wh * state.exported_wh >= 0:
            energies_wh[position.payer] += abs(position.metered_wh)
    paid = sum(line.amount for line in charges(books, Reason.ADJUSTMENT, interval).values())
    due = state.adjustment + state.for_compensation - paid
    shared = share(books, Reason.ADJUSTMENT, interval, energies_wh, within_int64(due))
    if shared:
        books.context.emit(ADJUSTED_EVENT, Paid(interval, -shared).encode())
    if shared != income:
        _count_as_income(books, interval, income - shared)


def withdraw_sum(books: RegionIntervals, interval: Interval) -> int:
    """Delete an interval's sum. Return what the neutral account has counted on beyond the transfer, or passed on."""
    state = unsettled(books, interval)
    if state is None:
        return 0
    books.records.delete(UNSETTLED_KEY + interval.encode())
    add_open(books, -state.open_micro)
    passed_on = sum(line.amount for line in charges(books, Reason.ADJUSTMENT, interval).values())
    return state.counted_micro - state.transfer + passed_on


def write_off(books: RegionIntervals, now: Interval) -> None:
    """Give up the open amounts of the intervals whose bills can no longer change."""
    lost = 0
    for key, value in books.records.items(UNSETTLED_KEY):
        if not books.is_settled(Interval.of_key(key[len(UNSETTLED_KEY) :])):
            break
        lost += Unsettled.decode(value).open_micro
        books.records.delete(key)
    if lost:
        add_open(books, -lost)
        _count_as_income(books, now, -lost)


def _replace(books: RegionIntervals, interval: Interval, before: Unsettled, after: Unsettled) -> None:
    books.records.put(UNSETTLED_KEY + interval.encode(), after.encode())
    add_open(books, after.open_micro - before.open_micro)


def _count_as_income(books: RegionIntervals, interval: Interval, amount: int) -> None:
    books.context.emit(EXCHANGED_EVENT, Paid(interval, within_int64(amount)).encode())
