"""Makes the side payments of a day, once all its intervals have their first bill.

`uplift` has the amounts. The consumers' shares follow later versions of bills
(`region/charges.py`). What the units receive stays the same.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from hashlib import sha256
from itertools import compress

from coordinator.escrow.chain.money import money, set_sum
from coordinator.extensions.day_ahead.books import (
    BILLED_KEY,
    OTHER_WITHDRAWN_KEY,
    PAID_EVENT,
    PAID_KEY,
    WITHDRAWN_KEY,
    DayAhead,
    DayPlan,
    Deliveries,
    Delivery,
    SidePayment,
    SidePayments,
)
from coordinator.extensions.day_ahead.calls import standby_prices
from coordinator.extensions.day_ahead.pooling import shares_uplift
from coordinator.extensions.day_ahead.settling import settle
from coordinator.extensions.day_ahead.uplift import (
    carrier_prices,
    day_lines,
    day_lines_before_v4,
    product_values,
    uplift_parts,
)
from coordinator.interval.chain.region import Billed, RegionIntervals, pay
from coordinator.interval.chain.region.books import SCHEDULE_KEY
from coordinator.interval.chain.region.charges import Charge, Reason, note, share, withdrawals_wh
from coordinator.interval.chain.region.feeder_books import feeder_with_account, parent_mail, parent_of
from coordinator.interval.chain.region.feeder_uplift import open_claims, state_uplift
from coordinator.interval.chain.region.pools import contribute
from coordinator.interval.chain.region.sheet_books import is_on_sheet
from coordinator.interval.chain.region.sites import has_carriers, region_carriers, site_of_resource
from coordinator.interval.statements.pools import Contribution, Pool, PoolPart
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context
from coordinator.market.offers import MOST_MISS_W
from topology.grid import ELECTRICITY

_LINES_PER_EVENT = 200


def on_billed(context: Context, payload: bytes) -> None:
    """Note the first bill of an interval, and pay for the days that are complete."""
    books, billed = DayAhead(context.records), Billed.decode(payload)
    if billed.version != 1:
        return
    if (planned := books.plan_at(billed.interval.start_s)) and not _is_paid(context, planned.day):
        _note(context, planned, billed.interval)
    for day in books.days():
        if not _is_paid(context, day) and (planned := books.plan(day)) and _is_complete(context, planned):
            _pay(context, planned)


def _is_paid(context: Context, day: Interval) -> bool:
    return context.records.get(PAID_KEY + day.encode()) is not None


def _note(context: Context, planned: DayPlan, interval: Interval) -> None:
    """Keep what the side payments need of an interval, because the region may forget it before the day ends."""
    if context.records.get(BILLED_KEY + interval.encode()) is not None:
        return
    region = RegionIntervals(context)
    positions = region.positions(interval)
    paid = settle(context, planned, interval)
    earned = {name: (payment.revenue - payment.reserve_cost, payment.forgone_margin) for name, payment in paid.items()}
    rules = DayAhead(context.records).rules(planned.day)
    is_instructed = rules.has(Rule.SUSPENSION_INSTRUCTS) and region.is_suspended(interval)
    by_value = rules.has(Rule.UPLIFT_BY_VALUE) and has_carriers(region)
    sites = {name: site_of_resource(region, name, interval) for name in positions if by_value}
    prices = carrier_prices((site, positions[name].power_w, positions[name].price) for name, site in sites.items())
    standby = standby_prices(DayAhead(context.records), planned.day, interval)

    def delivery(name: str) -> Delivery | None:
        if (position := positions.get(name)) is None:
            return None
        plain = Delivery(position.owner, position.power_w, position.price, position.metered_wh, *earned.get(name, ()))
        plain = replace(plain, earned=plain.earned + position.room_micro)
        values = product_values(sites[name], position.power_w, prices) if by_value else ()
        return replace(plain, is_instructed=is_instructed, product_values=values, standby_price=standby.get(name))

    units = tuple(delivery(unit.name) for unit in planned.assets.units)
    context.records.put(BILLED_KEY + interval.encode(), Deliveries(units).encode())
    for carrier in (ELECTRICITY, *_counted_carriers(context, planned)):
        for owner, energy_wh in withdrawals_wh(region, interval, positions, carrier).items():
            key = _withdrawn_prefix(planned.day, carrier) + owner.encode()
            set_sum(context.records, key, money(context.records, key) + energy_wh)


def _counted_carriers(context: Context, planned: DayPlan) -> list[str]:
    """Return the carriers besides electricity whose demand may pay uplift, also for the units of other regions."""
    by_value = DayAhead(context.records).rules(planned.day).has(Rule.UPLIFT_BY_VALUE)
    shared = region_carriers(RegionIntervals(context))[1:] if planned.sharing or by_value else ()
    return sorted({*_other_carriers(context, planned).values(), *shared})


def _other_carriers(context: Context, planned: DayPlan) -> dict[str, str]:
    """Return the carrier of each planned unit that supplies no electricity."""
    region = RegionIntervals(context)
    if not (DayAhead(context.records).rules(planned.day).has(Rule.CHARGES_BY_CARRIER) and has_carriers(region)):
        return {}
    # New terms may add a converter during the day.
    last_second = Interval(planned.day.end_s - 1, 1)
    products = {unit.name: site_of_resource(region, unit.name, last_second).product for unit in planned.assets.units}
    return {name: carrier for name, carrier in products.items() if carrier != ELECTRICITY}


def _withdrawn_prefix(day: Interval, carrier: str) -> bytes:
    if carrier == ELECTRICITY:
        return WITHDRAWN_KEY + day.encode()
    return OTHER_WITHDRAWN_KEY + day.encode() + sha256(carrier.encode()).digest()[:8]


def _take_withdrawn_wh(context: Context, day: Interval, carrier: str) -> dict[str, int]:
    """Return what each owner has withdrawn from a carrier in a day, and forget it."""
    prefix = _withdrawn_prefix(day, carrier)
    keys = [key for key, _ in context.records.items(prefix)]
    withdrawn_wh = {key[len(prefix) :].decode(): money(context.records, key) for key in keys}
    for key in keys:
        context.records.delete(key)
    return withdrawn_wh


def _is_complete(context: Context, planned: DayPlan) -> bool:
    """Return whether no interval of the day can still get a schedule or waits for its first bill."""
    region = RegionIntervals(context)
    last = region.scheduled_topic
    if last is None or last.interval.end_s < planned.day.end_s:
        return False
    intervals = planned.intervals_of(region.parameters.duration_s)
    unbilled = (one for one in intervals if context.records.get(BILLED_KEY + one.encode()) is None)
    return not any(any(region.records.items(SCHEDULE_KEY + one.encode())) for one in unbilled)


def _pay(context: Context, planned: DayPlan) -> None:
    records, day, length_s = context.records, planned.day, RegionIntervals(context).parameters.duration_s
    intervals = planned.intervals_of(length_s)
    billed = [records.find(BILLED_KEY + one.encode(), Deliveries) for one in intervals]
    lines = _take_lines(context, planned, billed)
    last_billed = max(compress(intervals, billed), default=None)
    # Consumers come first, so that the neutral account has the money for the units.
    for line in lines:
        if line.amount:
            reason = Reason.SIDE_PAYMENT if line.resource else Reason.SHARE_OF_SIDE_PAYMENTS
            pay(RegionIntervals(context), line.owner, line.amount, reason, last_billed, day.start_s)
    if any(line.amount < 0 for line in lines):
        _keep_lines(RegionIntervals(context), day, lines, list(compress(intervals, billed)))
    _share(context, planned, lines, list(compress(intervals, billed)))
    for first in range(0, len(lines) or 1, _LINES_PER_EVENT):
        context.emit(PAID_EVENT, SidePayments(day, tuple(lines[first : first + _LINES_PER_EVENT])).encode())
    for interval in intervals:
        records.delete(BILLED_KEY + interval.encode())
    records.put(PAID_KEY + day.encode(), b"\x01")


def _share(context: Context, planned: DayPlan, lines: Sequence[SidePayment], billed: Sequence[Interval]) -> None:
    """State the uplift to the hub or to the region's parent, and take on that of the region's feeders."""
    region = RegionIntervals(context)
    if (sharing := planned.sharing) is None:
        return
    if parent_of(region) is not None and parent_mail(region).reads_demand:
        parts = uplift_parts(planned, lines, _instructed(context, planned.day))
        state_uplift(region, planned.day, -sum(part.amount_micro for part in parts if part.subject == ELECTRICITY))
    elif shares_uplift(region, planned):
        parts = _parts(context, planned, lines, billed)
        contribute(region, planned.day, Contribution(Pool.UPLIFT, sharing.regions, parts))
    if sharing.feeders_micro:
        electric = (line for line in lines if line.carrier == ELECTRICITY)
        own_wh = sum(line.withdrawn_wh for line in electric if not feeder_with_account(region, line.owner))
        open_claims(region, planned.day, dict(sharing.feeders_micro), own_wh)


def _instructed(context: Context, day: Interval) -> set[str]:
    """Return the units that the operator has instructed for its own grid."""
    return {one.resource for one in DayAhead(context.records).instructions(day) if not one.for_market}


def _parts(
    context: Context, planned: DayPlan, lines: Sequence[SidePayment], billed: Sequence[Interval]
) -> tuple[PoolPart, ...]:
    """Return the region's uplift to share, and its demand by the latest bills."""
    region = RegionIntervals(context)
    if not is_on_sheet(region, planned.day):
        return _parts_before_v10(planned, lines)
    carriers = region_carriers(region) if billed and region.positions(billed[0]) else ()
    corrected_wh = {carrier: _corrected_wh(region, billed, carrier).total() for carrier in carriers}
    return uplift_parts(planned, lines, _instructed(context, planned.day), corrected_wh)


def _parts_before_v10(planned: DayPlan, lines: Sequence[SidePayment]) -> tuple[PoolPart, ...]:
    """Share no uplift beyond the plan."""
    return uplift_parts(planned, lines, instructed=planned.names)


def _corrected_wh(region: RegionIntervals, intervals: Sequence[Interval], carrier: str) -> Counter[str]:
    """Return each payer's demand by the latest bills."""
    corrected_wh = Counter[str]()
    for interval in intervals:
        corrected_wh.update(withdrawals_wh(region, interval, region.positions(interval), carrier))
    return corrected_wh


def _take_lines(context: Context, planned: DayPlan, billed: Sequence[Deliveries | None]) -> list[SidePayment]:
    """Return the side payments of a day, and forget the energy by which they are shared."""
    day = planned.day
    books = DayAhead(context.records)
    released = {name for name in planned.names if books.released(day, name) is not None}
    withdrawn_wh = _take_withdrawn_wh(context, day, ELECTRICITY)
    if not books.rules(day).has(Rule.UPLIFT_FOR_FOLLOWING):
        return day_lines_before_v4(planned, billed, withdrawn_wh, released)
    others_wh = {carrier: _take_withdrawn_wh(context, day, carrier) for carrier in _counted_carriers(context, planned)}
    return day_lines(
        planned,
        billed,
        withdrawn_wh,
        books.instructions(day),
        released,
        operator=RegionIntervals(context).parameters.operator,
        carrier_of=_other_carriers(context, planned),
        other_withdrawn_wh=others_wh,
        most_miss_w=MOST_MISS_W if books.rules(day).has(Rule.PRICING_RUN) else 0,
    )


def _keep_lines(
    region: RegionIntervals, day: Interval, lines: Sequence[SidePayment], intervals: Sequence[Interval]
) -> None:
    """Note the payments with the day's last bill, and let the shares follow the corrections that came before."""
    if not Rule.SHARES_FOLLOW_CORRECTIONS.applies(region.context.view):
        return
    for line in lines:
        charge = Charge(line.amount, day.start_s, line.withdrawn_wh)
        if line.resource:
            note(region, Reason.SIDE_PAYMENT, intervals[-1], line.owner, charge)
        else:
            note(region, Reason.SHARE_OF_SIDE_PAYMENTS, intervals[-1], line.owner, charge, line.carrier)
    for carrier in sorted({line.carrier for line in lines}) if region.positions(intervals[0]) else ():
        corrected_wh = _corrected_wh(region, intervals, carrier)
        if corrected_wh.total() or any(line.withdrawn_wh for line in lines if line.carrier == carrier):
            share(region, Reason.SHARE_OF_SIDE_PAYMENTS, intervals[-1], corrected_wh, carrier=carrier)
