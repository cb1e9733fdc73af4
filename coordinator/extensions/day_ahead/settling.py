"""Pays the positions and the reserves of the day-ahead market, together with the first bill of each interval.

The positions of an interval count if the hub has settled the same result between the regions, or if the region has
planned alone and expected no trade. Otherwise they lapse, and only the real-time bill is paid.

Other regions have paid for the region's reserve too. The coupling refunds them the part that the offers cannot deliver.

A bidding feeder can have positions of its own. Its parent then takes the place of the hub.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import cache, lru_cache, partial

from coordinator.extensions.day_ahead.books import (
    DUE_KEY,
    PLAN_KEY,
    SETTLED_EVENT,
    DayAhead,
    DayPlan,
    Settled,
    SettledLine,
)
from coordinator.extensions.day_ahead.reserve import declared_w, offered_ranges
from coordinator.extensions.day_ahead.reserve_charges import ReserveCharges
from coordinator.extensions.day_ahead.shares import awarded_shares
from coordinator.interval.chain.region import RegionIntervals, pay
from coordinator.interval.chain.region.books import REFUNDS_KEY, SOLD_POWER_KEY
from coordinator.interval.chain.region.charges import Charge, Reason, note
from coordinator.interval.chain.region.demand import feeder_demands, is_demand
from coordinator.interval.chain.region.feeder_books import feeder_mail, feeder_with_account, parent_mail, parent_of
from coordinator.interval.chain.region.loss_surplus import SOLD_LOSSES_KEY, SoldInterval
from coordinator.interval.chain.region.pools import contribute, count_as_income
from coordinator.interval.chain.region.recovery import expect_payment
from coordinator.interval.chain.region.sheet_books import is_on_sheet
from coordinator.interval.chain.region.sites import electric_demand_w, has_carriers
from coordinator.interval.statements.pools import Contribution, Pool, PoolPart, StatedReserve
from coordinator.interval.statements.positions import REFUND_MAX_MICRO, ForPositions, Refunds, SoldPositions
from coordinator.interval.statements.schedules import Dispatch
from coordinator.interval.statements.shipments import Cargo, Shipment, within_int64
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context, View
from coordinator.scheduling.costs import shares_micro
from coordinator.scheduling.model import SECONDS_PER_HOUR
from coordinator.scheduling.pricing.availability import missing_reserve_in_v5_w, missing_reserve_w
from coordinator.scheduling.pricing.result import Position
from coordinator.scheduling.pricing.settlement import Payment, payments, reserve_bill_micro, reserve_refunds_micro
from coordinator.scheduling.pricing.sold_power import SoldPower
from topology.grid import ELECTRICITY

_LINES_PER_EVENT = 100
_DUE = b"\x01"
"""The start of an interval's entry. Its net refund from other regions follows, if it has one."""
_Missing = dict[str, tuple[int, int]]
"""The upward and the downward reserve in W that each holder cannot deliver."""


def _missing_w(region: RegionIntervals, planned: DayPlan, interval: Interval, highest_w: Mapping[str, int]) -> _Missing:
    """Return the upward and downward reserve that is not paid. `highest_w` has the highest power of each offer."""
    assert planned.priced is not None
    books = DayAhead.of(region.context.view)
    if not books.rules(planned.day).has(Rule.FREE_RESERVE):
        return _missing_before_v6_w(region, planned, interval, highest_w)
    ranges = offered_ranges(books, planned, interval.start_s)
    # The highest power of a schedule is never negative, but that of a load's steps is.
    high_w = {
        name: min(power_w, ranges[name].high_w) if name in ranges else power_w for name, power_w in highest_w.items()
    }
    low_w = {name: offered.low_w for name, offered in ranges.items() if name in high_w}
    return missing_reserve_w(
        planned.assets,
        planned.priced,
        interval.start_s - planned.day.start_s,
        interval.duration_s,
        lambda name: high_w.get(name, 0),
        _schedule_before(region, interval),
        lambda name: low_w.get(name, 0),
        declared_w(books, planned, interval.start_s),
    )


def _schedule_before(region: RegionIntervals, interval: Interval) -> Callable[[str], int]:
    """Return the look-up of a resource's power in the interval before. Few intervals need it, so it reads late."""
    before = cache(partial(region.positions, Interval(interval.start_s - interval.duration_s, interval.duration_s)))
    return lambda name: before()[name].power_w if name in before() else 0


def note_refunds(region: RegionIntervals, planned: DayPlan, gate: Interval) -> None:
    """Store the refunds that follow from the final offers, so that the region states them in the coupling."""
    if planned.priced is None or not planned.priced.terms.borders:
        return
    highest_w = {name: offer.highest_w for name, offer in region.own_offers(gate).items()}
    missing_w = _missing_w(region, planned, gate, highest_w)
    if amounts := reserve_refunds_micro(planned.priced, gate.start_s - planned.day.start_s, gate.duration_s, missing_w):
        possible = tuple(max(0, min(amount, REFUND_MAX_MICRO)) for amount in amounts)
        region.records.put(REFUNDS_KEY, Refunds(gate, possible).encode())


def _is_charged_by_parent(region: RegionIntervals) -> bool:
    """Return True for a feeder. It has no bill for reserve of its own, but passes on its parent's charges."""
    return parent_of(region) is not None and Rule.GROSS_DEMAND.applies(region.context.view)


def state_reserve(region: RegionIntervals, planned: DayPlan, interval: Interval) -> None:
    """Tell a feeder's parent who pays for each reserve, and what the final offers of the holders cannot deliver."""
    if planned.priced is None or not _is_charged_by_parent(region):
        return
    mail = parent_mail(region)
    # At its first gate, a feeder has had no letter that could tell the version of its parent.
    if mail.read.number and not mail.reads_demand:
        return
    highest_w = {name: offer.highest_w for name, offer in region.own_offers(interval).items()}
    payers = reserve_charges(region, planned, interval, scheduled_in_feeders_wh(region, interval))
    if parts := payers.parts_of_feeder(_missing_w(region, planned, interval, highest_w)):
        sums = Contribution(Pool.RESERVE, (), parts)
        mail.ship(Shipment(Cargo.RESERVE, mail.blank.feeder, "reserve", 0, interval, contribution=sums))


def note_sold_power(region: RegionIntervals, planned: DayPlan, gate: Interval) -> None:
    """Store the power and the losses of an interval's positions. Its schedule needs them for room and surplus."""
    if planned.priced is None or planned.expects_trade:
        return
    terms = planned.priced.terms
    number = (gate.start_s - planned.day.start_s) // terms.duration_s
    digest = terms.digest if len(terms.regions) > 1 else None
    if planned.sharing and planned.sharing.losses:
        region.records.put(SOLD_LOSSES_KEY, SoldInterval(gate, planned.sharing.losses.only(number), digest).encode())
    if Rule.PICKUP.applies(region.context.view):
        shares = awarded_shares(planned, number)
        power = SoldPower.of(planned.assets, planned.plan, planned.priced, planned.sharing, shares, number)
        region.records.put(SOLD_POWER_KEY, SoldPositions(gate, power, digest).encode())


def scheduled_in_feeders_wh(region: RegionIntervals, interval: Interval) -> dict[str, int]:
    """Return the demand by which bidding feeders pay for reserve, as far as they have stated it in time."""
    stated = feeder_demands(region, interval).items()
    return {name: one.scheduled_wh for name, one in stated if one.scheduled_wh is not None}


def reserve_charges(
    region: RegionIntervals,
    planned: DayPlan,
    interval: Interval,
    feeders_wh: Mapping[str, int],
    of_feeders: Mapping[str, StatedReserve] | None = None,
) -> ReserveCharges:
    """Return the payers of an interval's reserves. A feeder's position nets its demand, so `feeders_wh` replaces it.

    `of_feeders` has the sums of the feeders with positions of their own. By default, they are those in the state.
    """
    assert planned.priced is not None
    if of_feeders is None:
        of_feeders = DayAhead.of(region.context.view).reserves_of_feeders(planned.day, interval)

    def demand_w(position: Position, power_w: int) -> int:
        if position.name in feeders_wh:
            return feeders_wh[position.name] * SECONDS_PER_HOUR // interval.duration_s
        withdrawn_w = electric_demand_w(region, position.site, power_w, interval)
        return withdrawn_w if withdrawn_w and is_demand(region, position.name) else 0

    after_s = interval.start_s - planned.day.start_s
    return ReserveCharges(planned.priced, planned.sharing, after_s, interval.duration_s, demand_w, of_feeders)


def _charges(
    region: RegionIntervals,
    planned: DayPlan,
    interval: Interval,
    missing_w: _Missing,
    refund_micro: int,
    feeders_wh: Mapping[str, int],
) -> tuple[list[int], tuple[PoolPart, ...]]:
    """Return each position's charge for reserve, as a negative amount, and the sums for each reserve."""
    if not DayAhead.of(region.context.view).rules(planned.day).has(Rule.SHARED_BY_DEMAND):
        return _charges_before_v6(region, planned, interval, missing_w, refund_micro), ()
    if _is_charged_by_parent(region):
        return [], ()
    payers = reserve_charges(region, planned, interval, feeders_wh)
    parts = (payers.parts if is_on_sheet(region, interval) else payers.parts_before_v10)(missing_w, refund_micro)
    return payers.shares_micro({part.subject: part.amount_micro for part in parts}), parts


def _payments(
    region: RegionIntervals, planned: DayPlan, interval: Interval, refund_micro: int, feeders_wh: Mapping[str, int]
) -> tuple[dict[str, Payment], tuple[PoolPart, ...]]:
    """Return the payment of each resource that has a position and a real-time price, and the sums for each reserve."""
    assert planned.priced is not None
    scheduled, after_s = region.positions(interval), interval.start_s - planned.day.start_s
    price_of = {name: one.price for name, one in scheduled.items()}
    missing_w = _missing_w(region, planned, interval, {name: one.available_w for name, one in scheduled.items()})
    charges_micro, parts = _charges(region, planned, interval, missing_w, refund_micro, feeders_wh)
    found = payments(
        planned.priced,
        after_s,
        interval.duration_s,
        lambda one: price_of.get(one.name, 0),
        missing_w,
        charges_micro,
        stopped={name for name, one in scheduled.items() if not (one.available_w or one.power_w)},
    )
    if sales := planned.priced.book.feeders:
        payers = reserve_charges(region, planned, interval, feeders_wh)
        found |= {sale.name: found[sale.name]._replace(reserve=payers.earned_micro(sale)) for sale in sales}
    return {name: payment for name, payment in found.items() if name in scheduled}, parts


def have_lapsed(view: View, interval: Interval) -> bool:
    """Return whether the interval that was scheduled last lacks the transfer for a result with other regions."""
    books = DayAhead.of(view)
    day = next((day for day in books.days() if day.start_s <= interval.start_s < day.end_s), None)
    stored = None if day is None else books.records.get(PLAN_KEY + day.encode())
    digest = None if stored is None else _shared_digest(stored)
    transferred = RegionIntervals.of(view).for_positions
    return digest is not None and (transferred is None or transferred.digest != digest)


@lru_cache(maxsize=16)
def _shared_digest(stored_plan: bytes) -> bytes | None:
    """Return the digest of a plan's result, if other regions share it. Nodes ask each second, and plans are long."""
    priced = DayPlan.decode(stored_plan).priced
    return priced.terms.digest if priced is not None and len(priced.terms.regions) > 1 else None


def due_micro(context: Context, interval: Interval) -> int | None:
    """Return what the positions of the interval that was scheduled last cost the region, or None if none count."""
    due = _due(context, interval)
    return None if due is None else sum(payment.total for payment in due.values())


def _due(context: Context, interval: Interval) -> dict[str, Payment] | None:
    region, planned = RegionIntervals(context), DayAhead.of(context.view).plan_at(interval.start_s)
    if planned is None or planned.priced is None or planned.expects_trade:
        return None
    if have_lapsed(context.view, interval):
        return None
    return _payments(region, planned, interval, _last_refund_micro(region), {})[0]


def _last_refund_micro(region: RegionIntervals) -> int:
    transferred = region.for_positions
    return 0 if transferred is None else transferred.refund


def on_dispatch(context: Context, payload: bytes) -> None:
    """Note that the positions of a new schedule count, so that the neutral account knows what it will pay."""
    interval = Dispatch.decode(payload).interval
    if (due := _due(context, interval)) is not None:
        refund_micro = _last_refund_micro(RegionIntervals(context))
        entry = _DUE + (refund_micro.to_bytes(8, signed=True) if refund_micro else b"")
        context.records.put(DUE_KEY + interval.encode(), entry)
        expect_payment(context, interval, sum(payment.total for payment in due.values()))
        _tell_feeders(RegionIntervals(context), interval, due)


def _tell_feeders(region: RegionIntervals, interval: Interval, due: Mapping[str, Payment]) -> None:
    """Add to the instruction of each feeder with positions of its own that these count, and what it will get."""
    planned = DayAhead.of(region.context.view).plan_at(interval.start_s)
    for sale in planned.priced.book.feeders if planned and planned.priced else ():
        mail = feeder_mail(region, feeder_with_account(region, sale.name))
        if sale.name in due and (instruction := mail.sent.instruction):
            for_positions = ForPositions(sale.digest, within_int64(due[sale.name].revenue))
            mail.send(instruction=replace(instruction, for_positions=for_positions))


def pay_for_reserve(
    region: RegionIntervals, owner: str, amount: int, interval: Interval, subject: str = ELECTRICITY
) -> None:
    pay(region, owner, amount, Reason.RESERVE, interval, subject=subject)
    note(region, Reason.RESERVE, interval, owner, Charge(amount, interval.start_s))


def settle(context: Context, planned: DayPlan, interval: Interval) -> dict[str, Payment]:
    """Pay the positions of an interval if they are due, and return the payment of each resource."""
    entry = context.records.get(DUE_KEY + interval.encode())
    if entry is None:
        return {}
    context.records.delete(DUE_KEY + interval.encode())
    region, sums = RegionIntervals(context), Counter[tuple[str, Reason]]()
    refund_micro = int.from_bytes(entry.removeprefix(_DUE), signed=True)
    feeders_wh = scheduled_in_feeders_wh(region, interval)
    found, parts = _payments(region, planned, interval, refund_micro, feeders_wh)
    if feeders_wh and parts:
        # The schedule has counted on the positions alone. That differs if only feeders have demand.
        expected, _ = _payments(region, planned, interval, refund_micro, {})
        count_as_income(region, interval, sum(expected[name].total - found[name].total for name in found))
    scheduled = region.positions(interval)
    assert planned.priced is not None, "positions are due"
    book = planned.priced.book
    for name, payment in found.items():
        if book.is_sale_of_feeder(name):
            sums[scheduled[name].owner, Reason.POSITIONS] += payment.revenue
            continue
        sums[scheduled[name].owner, Reason.POSITIONS] += payment.day_ahead + payment.bought_back
        sums[scheduled[name].owner, Reason.RESERVE] += payment.reserve + payment.reserve_charge
        sums[scheduled[name].owner, Reason.ROOM] += payment.room
    for part in parts if book.feeders else ():
        payers = reserve_charges(region, planned, interval, feeders_wh)
        shares_micro = zip(
            planned.priced.positions, payers.shares_micro({part.subject: part.amount_micro}), strict=True
        )
        for position, share_micro in shares_micro:
            if share_micro and book.is_sale_of_feeder(position.name) and position.name in found:
                pay_for_reserve(region, position.name, share_micro, interval, part.subject)
    # Payers come first, so that the neutral account has the money for the others.
    for (owner, reason), amount in sorted(sums.items(), key=lambda item: (item[1], item[0])):
        if amount:
            pay(region, owner, amount, reason, interval)
            note(region, reason, interval, owner, Charge(amount, interval.start_s))
    if parts and planned.sharing:
        contribute(region, interval, Contribution(Pool.RESERVE, planned.sharing.regions, parts))
    lines = [SettledLine(name, *payment) for name, payment in found.items() if any(payment)]
    for first in range(0, len(lines) or 1, _LINES_PER_EVENT):
        context.emit(SETTLED_EVENT, Settled(interval, tuple(lines[first : first + _LINES_PER_EVENT])).encode())
    return found


def _missing_before_v6_w(
    region: RegionIntervals, planned: DayPlan, interval: Interval, highest_w: Mapping[str, int]
) -> _Missing:
    """Version 5 judges a holder by its highest power alone. Earlier versions pay every award."""
    assert planned.priced is not None
    if not DayAhead.of(region.context.view).rules(planned.day).has(Rule.DELIVERABLE_RESERVE):
        return {}
    after_s = interval.start_s - planned.day.start_s
    last_w = _schedule_before(region, interval)
    return missing_reserve_in_v5_w(
        planned.assets, planned.priced, after_s, interval.duration_s, lambda name: highest_w.get(name, 0), last_w
    )


def _charges_before_v6(
    region: RegionIntervals, planned: DayPlan, interval: Interval, missing_w: _Missing, refund_micro: int
) -> list[int]:
    """All that a region's positions withdraw shares its whole bill. In version 5, only electricity counts."""
    priced = planned.priced
    assert priced is not None
    number = (interval.start_s - planned.day.start_s) // priced.duration_s
    if DayAhead.of(region.context.view).rules(planned.day).has(Rule.CHARGES_BY_CARRIER) and has_carriers(region):
        demands_w = [electric_demand_w(region, sold.site, sold.power_w[number]) for sold in priced.positions]
    else:
        demands_w = [max(0, -sold.power_w[number]) for sold in priced.positions]
    bill_micro = reserve_bill_micro(priced, number, interval.duration_s, missing_w, refund_micro)
    return [-share for share in shares_micro(bill_micro, demands_w)]
