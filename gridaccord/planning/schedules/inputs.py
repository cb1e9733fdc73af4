"""What each region brings to the day-ahead stage: its units and stores in integers, and all else that it expects."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace

from coordinator.interval.statements.schedules import Curve
from coordinator.market.costs import DEFAULT_SEGMENTS, offer_from_cost
from coordinator.market.offers import MarketRules, Offer
from coordinator.scheduling.disclosure import RegionDay
from coordinator.scheduling.model import (
    INTERVALS_MAX,
    MILLION,
    NO_LIMIT_W,
    USUAL_EFFORT,
    Assets,
    CommitmentError,
    Effort,
    Output,
    State,
    Store,
    Unit,
)
from gridaccord.planning.schedules.reserves import (
    named_holders,
    paying_sites,
    region_reserves,
    required_parts_w,
    reserve_of_all,
    stand_in_holders,
    without_reserve,
)
from gridaccord.planning.schedules.stores import record_of
from gridaccord.scenario.case_plan import StoreSite, case_intervals
from gridaccord.scenario.cases import SECONDS_PER_HOUR, MarketInterval, is_committable
from gridaccord.scenario.stores import CaseStore
from gridaccord.scenario.units import within_limits
from topology.grid import (
    ELECTRICITY,
    MINIMUM,
    Case,
    CostRow,
    ReserveRow,
    Resource,
    StoreRow,
    UnitRules,
    offering_site,
)
from topology.units import watts
from topology.varying import is_off, varied

SECONDS_PER_DAY = 24 * SECONDS_PER_HOUR
_LONG = 1 << 20
"""A number of intervals that is longer than any minimum time."""
_LONG_S = _LONG * SECONDS_PER_HOUR


def days(intervals: Sequence[MarketInterval]) -> list[range]:
    """Divide intervals into the days of their local time, or else into spans of 24 hours. A gap also begins a day.

    Raises CommitmentError for mixed lengths.
    """
    firsts = [0]
    for number, one in enumerate(intervals[1:], start=1):
        first = intervals[firsts[-1]]
        if one.duration_s != first.duration_s:
            problem = f"commitment needs intervals of one length, but the one at {one.time} differs"
            raise CommitmentError(f"{problem}; give the series equal steps")
        if first.time and one.time:
            is_over = one.local_start.date() > first.local_start.date()
        else:
            is_over = one.end_s - first.start_s > SECONDS_PER_DAY
        if is_over or number - firsts[-1] == INTERVALS_MAX or one.start_s != intervals[number - 1].end_s:
            firsts.append(number)
    return [*map(range, firsts, [*firsts[1:], len(intervals)])]


def default_rules(case: Case) -> dict[str, UnitRules]:
    """Return the rules of each unit that can be planned, if it had none. It is always on if that costs it nothing."""
    varying = {name for quantity, name in case.commitment.series if quantity == MINIMUM}
    costly = {one.resource for one in case.costs if (one.points[0][1] if one.points else one.polynomial[0]) > 0}
    gains_by_stop = varying | costly
    return {
        unit.id: UnitRules(unit.id, must_run=not unit.min_mw and unit.id not in gains_by_stop)
        for unit in case.grid.resources
        if unit.in_service and unit.min_mw >= 0 and unit.bus not in case.commitment.unplanned_sites
    }


def committed_units(case: Case) -> dict[str, UnitRules]:
    """Return the rules of the units that the stage plans: those with rules, a minimum power or a ramp."""
    stated = {rules.id: rules for rules in case.commitment.units}
    planned = {unit.id for unit in case.grid.resources if unit.min_mw or unit.ramp_mw_per_h is not None}
    planned.update(stated, (name for quantity, name in case.commitment.series if quantity == MINIMUM))
    return {unit: stated.get(unit, rules) for unit, rules in default_rules(case).items() if unit in planned}


def unplanned_holders(case: Case) -> set[str]:
    """Return the ids of the resources that may hold reserve without being planned."""
    return named_holders(case) | stand_in_holders(case, committed_units(case))


def store_name(store: StoreRow) -> str:
    """Return the name that a store of the case has in plans and in runs."""
    return store.resource


def stores_known_by_id(case: Case) -> dict[str, str]:
    """Return the `store_name` of each store that users call by its id, like a unit."""
    return {store.id: store.resource for store in case.unit_stores}


def sites_of_case(case: Case, intervals: Sequence[MarketInterval]) -> list[StoreSite]:
    """Return the stores of a case with their series in these intervals. Raises FleetError."""
    changes = [interval.changes for interval in intervals]
    stores = (CaseStore.of(row, changes, cost=case.store_costs.get(row.id)) for row in case.stores)
    sited = ((offering_site(store.resource, store.bus, case.grid.bus_position), store) for store in stores)
    return [StoreSite(site, store.planned(case_intervals(intervals))) for site, store in sited]


def region_days(
    case: Case,
    intervals: Sequence[MarketInterval],
    region_of_site: Mapping[str, str],
    offers: Sequence[Sequence[Offer]],
    rules: MarketRules,
    segments: int | None = None,
    *,
    day_ahead: bool = False,
    stores: Sequence[tuple[Store, str]] | None = None,
    effort: Effort = USUAL_EFFORT,
    is_whole_market: bool = True,
) -> dict[str, RegionDay]:
    """Return each region's inputs for the intervals of one day. Units begin in the state that the case gives.

    `offers` has the expected offers of all units and loads in each interval, under the names of their resources. Those
    of planned units are left out. Regions share the required reserve by their demand. The quadratic cost of a
    planned unit gets `segments` equal steps. Without `segments`, it gets ten, which may be refined. With `day_ahead`,
    the day gets prices, and buys all reserves of the case. `stores` and their buses replace those of the case.
    Unless the case `is_whole_market`, other regions may hold its reserve.

    Raises CommitmentError, OfferError.
    """
    running = _running_offers(case, intervals, rules, segments or DEFAULT_SEGMENTS)
    units = list(_units(case, intervals, running))
    if stores is None:
        sites = sites_of_case(case, intervals)
        stores = [(record_of(at.store, range(len(intervals)), intervals[0].duration_s), at.bus) for at in sites]
    site_of = {unit.name: site for unit, site in units} | {store.name: site for store, site in stores}
    regions = list(dict.fromkeys(region_of_site.values()))
    own = {
        region: [
            [one for one in given if one.id not in site_of and region_of_site[one.bus] == region] for given in offers
        ]
        for region in regions
    }
    curved = {region: _by_name(given) for region, given in own.items()}
    for unit, site in units:
        curved[region_of_site[site]][unit.name] = running[unit.name]
    of_all = ReserveRow("") if day_ahead else reserve_of_all(case)
    reserve_w = required_parts_w(case, of_all, intervals, own, region_of_site)
    holders = [unit for unit, _ in units], {store.name: site for store, site in stores}
    unplanned = (unplanned_holders(case) if is_whole_market else named_holders(case)) if day_ahead else set()
    bought = region_reserves(case, intervals, own, region_of_site, *holders, unplanned) if day_ahead else {}
    idle = [*without_reserve(case, unplanned.union(committed_units(case)), is_bought=day_ahead)]
    return {
        region: RegionDay(
            region,
            Assets(
                len(intervals),
                intervals[0].duration_s,
                tuple(unit for unit, site in units if region_of_site[site] == region),
                tuple(store for store, site in stores if region_of_site[site] == region),
            ),
            {name: site for name, site in site_of.items() if region_of_site[site] == region},
            own[region],
            list(reserve_w[region]),
            reserves=bought.get(region),
            reserve_sites=paying_sites(case, region_of_site, region) if day_ahead else (),
            effort=effort,
            without_reserve={unit.id: reason for unit, reason in idle if region_of_site.get(unit.bus) == region},
            curved={} if segments else {name: own for name, own in curved[region].items() if _is_curved(own, rules)},
        )
        for region in regions
    }


def units_at_sites(
    case: Case, intervals: Sequence[MarketInterval], rules: MarketRules, segments: int | None
) -> Iterator[tuple[Unit, str]]:
    """Yield the planned units in any intervals without a gap, each with its site."""
    return _units(case, intervals, _running_offers(case, intervals, rules, segments or DEFAULT_SEGMENTS))


def running_costs(
    case: Case, intervals: Sequence[MarketInterval], rules: MarketRules, segments: int | None, names: Collection[str]
) -> dict[str, tuple[Curve, ...]]:
    """Return the cost of those of these resources that are planned units, in each interval if they run."""
    planned = (case.grid.resource_names[unit] for unit in committed_units(case))
    if not (wanted := [name for name in planned if name in names]):
        return {}
    offers = _running_offers(case, intervals, rules, segments or DEFAULT_SEGMENTS)
    return {name: tuple(Curve.of(offer) if offer else Curve(0, ()) for offer in offers[name]) for name in wanted}


def unrefined_offers(
    case: Case, intervals: Sequence[MarketInterval], rules: MarketRules, marked_up: Collection[str]
) -> dict[str, list[Offer | None]]:
    """Return the offers of the planned units that keep equal steps: those with mark-ups, or beyond the price limits."""
    running = _running_offers(case, intervals, rules, DEFAULT_SEGMENTS)
    return {name: offers for name, offers in running.items() if name in marked_up or not _is_curved(offers, rules)}


def _by_name(offers: Sequence[Sequence[Offer]]) -> dict[str, list[Offer | None]]:
    found = defaultdict[str, list[Offer | None]](lambda: [None] * len(offers))
    for number, given in enumerate(offers):
        for one in given:
            found[one.id][number] = one
    return dict(found)


def _is_curved(offers: Sequence[Offer | None], rules: MarketRules) -> bool:
    """Return whether a cost is quadratic, and stays between the limits of prices."""
    costs = [one.true_cost for one in offers if one and one.true_cost]
    floor, cap = rules.price_floor_micro_per_mwh / MILLION, rules.price_cap_micro_per_mwh / MILLION
    return bool(costs) and all(one.within(floor, cap) == one for one in costs)


def _running_offers(
    case: Case, intervals: Sequence[MarketInterval], market: MarketRules, segments: int
) -> dict[str, list[Offer | None]]:
    """Return what each planned unit offers in each interval if it runs, by the name of its resource."""
    planned, ruled = committed_units(case), {rules.id for rules in case.commitment.units}
    offers: dict[str, list[Offer | None]] = {name: [] for name in planned}
    varying = {name for one in intervals for name in (*one.available_mw, *one.must_take_mw)}
    varying |= {name for one in intervals for _, name in (*one.changes, *one.day_ahead)}
    for interval in intervals:
        now = varied(case, interval.changes)
        cost_of = {cost.resource: cost for cost in now.costs}
        for unit in now.grid.resources:
            if unit.id in planned and (unit.id in varying or not offers[unit.id]):
                may_stop = not planned[unit.id].must_run and (unit.id in ruled or is_committable(unit))
                offer = _running(unit, cost_of.get(unit.id), interval, segments, may_stop=may_stop)
                offers[unit.id].append(offer and _standing_by(offer, planned[unit.id], market))
    names = case.grid.resource_names
    return {names[unit]: own if unit in varying else own * len(intervals) for unit, own in offers.items()}


def _units(
    case: Case, intervals: Sequence[MarketInterval], running: Mapping[str, Sequence[Offer | None]]
) -> Iterator[tuple[Unit, str]]:
    planned, hours = committed_units(case), intervals[0].duration_s / SECONDS_PER_HOUR
    for unit in case.grid.resources:
        if unit.id in planned:
            name, rules = case.grid.resource_names[unit.id], planned[unit.id]
            own = [Output.of(offer) if offer else None for offer in running[name]]
            if unit.bus not in case.grid.bus_position or case.grid.carrier_of[unit.bus] != ELECTRICITY:
                rules = rules._replace(max_reserve_mw=0.0)
            forced = tuple(number for number, one in enumerate(intervals) if _is_forced(unit.id, one))
            yield replace(unit_model(name, unit, rules, hours).with_outputs(own), must_run_in=forced), unit.bus


def _is_forced(unit: str, interval: MarketInterval) -> bool:
    return bool(interval.must_take_mw.get(unit) or interval.changes.get(("committed", unit)))


def _running(
    unit: Resource, cost: CostRow | None, interval: MarketInterval, segments: int, *, may_stop: bool
) -> Offer | None:
    """Return the offer of a unit while it runs, or None if it cannot run."""
    least_mw = interval.must_take_mw.get(unit.id) or interval.day_ahead.get((MINIMUM, unit.id), unit.min_mw)
    most_mw = min(unit.max_mw, interval.available_mw.get(unit.id, math.inf))
    is_short = most_mw < least_mw and not _is_forced(unit.id, interval)
    if is_off(unit.id, interval.changes) or (is_short and (may_stop or most_mw <= 0)):
        return None
    unit = replace(unit, min_mw=most_mw if is_short else least_mw)
    return offer_from_cost(unit, cost, segments=segments, available_mw=most_mw)


def _standing_by(offer: Offer, rules: UnitRules, market: MarketRules) -> Offer:
    """Return an offer that includes the cost of being on."""
    capped, cost = within_limits(offer, market, may_cap=True), offer.true_cost
    return replace(
        capped,
        fixed_cost_micro_per_h=offer.fixed_cost_micro_per_h + round(rules.standby_cost_per_h * MILLION),
        true_cost=replace(cost, constant=cost.constant + rules.standby_cost_per_h)
        if cost and capped is offer
        else None,
    )


def unit_model(name: str, unit: Resource, rules: UnitRules, hours: float) -> Unit:
    """Return a unit without its outputs. Minimum times are rounded up, and the time before the day down."""

    def count(time_h: float) -> int:
        return min(math.ceil(round(time_h / hours, 6)), _LONG)

    def limit_w(power_mw: float | None) -> int:
        return NO_LIMIT_W if power_mw is None else min(watts(power_mw), NO_LIMIT_W)

    def ramp_w(own_mw_per_h: float | None) -> int:
        per_h = unit.ramp_mw_per_h if own_mw_per_h is None else own_mw_per_h
        return limit_w(None if per_h is None else per_h * hours)

    up_w, down_w = ramp_w(rules.ramp_up_mw_per_h), ramp_w(rules.ramp_down_mw_per_h)
    lasted = _LONG if rules.hours_before is None else min(max(int(round(rules.hours_before / hours, 6)), 1), _LONG)
    power_w = None if rules.power_before_mw is None or not rules.on_before else watts(rules.power_before_mw)
    return Unit(
        name,
        (),
        State(rules.on_before, lasted, None if power_w is None else (power_w, power_w)),
        min_up=max(count(rules.min_up_h), 1),
        min_down=max(count(rules.min_down_h), 1),
        ramp_up_w=up_w,
        ramp_down_w=down_w,
        start_w=max(up_w, watts(unit.min_mw)) if rules.start_mw is None else limit_w(rules.start_mw),
        stop_w=max(down_w, watts(unit.min_mw)) if rules.stop_mw is None else limit_w(rules.stop_mw),
        start_costs=tuple({count(off_h): round(cost * MILLION) for off_h, cost in rules.start_costs}.items()),
        stop_cost_micro=round(rules.stop_cost * MILLION),
        must_run=rules.must_run,
        max_reserve_w=limit_w(rules.max_reserve_mw),
    )


def with_true_times(unit: Unit, rules: UnitRules) -> Unit:
    """Return a unit that also states its minimum times before rounding, for a market with shorter intervals."""
    up_s, down_s = (min(round(time_h * SECONDS_PER_HOUR), _LONG_S) for time_h in (rules.min_up_h, rules.min_down_h))
    return replace(unit, min_times_s=(up_s, down_s))


def idle_offers(case: Case) -> dict[str, Offer]:
    """Return an empty offer for each unit that a day-ahead stage plans."""
    planned, names = committed_units(case), case.grid.resource_names
    sites = {names[unit.id]: unit.bus for unit in case.grid.resources if unit.id in planned}
    return {name: Offer(name, site, 0, ()) for name, site in sites.items()}
