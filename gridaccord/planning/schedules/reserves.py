"""The reserves of a case in integers: each region's part of a requirement, and who may hold it."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from coordinator.market.offers import Offer
from coordinator.scheduling.costs import shares_micro
from coordinator.scheduling.disclosure import RegionDay
from coordinator.scheduling.model import MILLION, NO_LIMIT_W, Unit
from coordinator.scheduling.pricing.blocks import TOLERANCE_W
from coordinator.scheduling.reserves import Holder, Requirement, Reserves
from coordinator.scheduling.stage import Planned
from gridaccord.scenario import codes
from gridaccord.scenario.cases import MarketInterval
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.text import some_of
from topology.grid import ELECTRICITY, RESERVE, Case, ReserveOffer, ReserveRow, Resource, load_name
from topology.units import watts

_Offers = Mapping[str, Sequence[Sequence[Offer]]]
"""The offers of each region in each interval, without those of planned units and stores."""


def reserve_rows(case: Case) -> list[ReserveRow]:
    """Return all reserves of a case. The upward reserve of the whole grid needs only its series."""
    rows = case.commitment.reserves
    is_implied = RESERVE in case.commitment.series and all(one.id != RESERVE[1] for one in rows)
    return [ReserveRow(RESERVE[1]), *rows] if is_implied else list(rows)


def reserve_of_all(case: Case) -> ReserveRow:
    """Return the upward reserve of the whole grid, or else a reserve that requires nothing."""
    return next((row for row in reserve_rows(case) if row.id == RESERVE[1]), ReserveRow(""))


def named_holders(case: Case) -> set[str]:
    """Return the ids of the resources that the case names for reserve. They may hold it without being planned."""
    offering = (offer.id for offer in case.commitment.reserve_offers)
    return {*offering, *(unit for row in case.commitment.reserves for unit in row.units)}


def stand_in_holders(case: Case, planned: Collection[str]) -> set[str]:
    """Return the generators that hold a reserve for which no planned unit or named resource counts.

    Such a reserve would be short or tie up a store, despite headroom. `planned` has the ids of the planned units.
    """
    named = named_holders(case)
    unplanned = case.commitment.unplanned_sites
    electric = (unit for unit in case.grid.resources if case.grid.carrier_of.get(unit.bus) == ELECTRICITY)
    units = [unit for unit in electric if unit.bus not in unplanned]
    holders = [(unit.id, unit.bus) for unit in units if unit.id in planned or unit.id in named]
    holders += ((store.id, store.bus) for store in case.stores if store.id in named)
    holders += ((load_name(bus.id), bus.id) for bus in case.grid.buses if load_name(bus.id) in named)
    holders = [(name, bus) for name, bus in holders if bus not in unplanned]
    unheld = {row.id for row in reserve_rows(case)}.difference(*(counted_for(case, *holder) for holder in holders))
    return {
        unit.id for unit in units if unheld and unit.max_mw > 0 and unheld & {*counted_for(case, unit.id, unit.bus)}
    }


def without_reserve(case: Case, holding: Collection[str], *, is_bought: bool) -> Iterator[tuple[Resource, str]]:
    """Yield each unit that supplies electricity but is not among the ids that are `holding` reserve, and the reason."""
    grid = case.grid
    plants = {one.id for one in grid.converters if any(grid.carrier_of[bus] == ELECTRICITY for bus, _ in one.outputs)}
    file = "reserve_offers.csv" if is_bought else "units.csv"
    for unit in grid.resources if reserve_rows(case) else ():
        if unit.in_service and unit.bus in plants:
            yield unit, "converters cannot hold it"
        elif (
            unit.in_service
            and unit.max_mw > 0
            and grid.carrier_of.get(unit.bus) == ELECTRICITY
            and unit.id not in holding
        ):
            yield unit, f"such a unit needs a row in commitment/{file}"


def shortfall(planned: Planned, days: Iterable[RegionDay]) -> str:
    """Return what a plan misses. If reserve may be short, name the units that hold none."""
    problem = f"the plan misses demand, a limit or the reserve by up to {planned.turn.missing_w / MILLION:,.3f} MW"
    may_be_short = planned.priced.terms.missing_reserve_w > TOLERANCE_W if planned.priced else any(planned.reserve_w)
    reasons = {unit: why for day in days for unit, why in day.without_reserve.items() if may_be_short}
    for reason in dict.fromkeys(reasons.values()):
        units = [unit for unit in reasons if reasons[unit] == reason]
        problem += f"; no reserve comes from {some_of(units)}, because {reason}"
    return problem


def unbought_warnings(case: Case, *, is_planned: bool) -> Iterator[Diagnostic]:
    """Yield what a market without day-ahead prices leaves out. A plan still holds the upward reserve of all."""
    if names := [one.id for one in case.commitment.reserves if not (is_planned and one.id == RESERVE[1])]:
        yield codes.UNBOUGHT_RESERVES.counted("required [reserve is|reserves are] not held in this market", names)
    if not is_planned and RESERVE[1] not in names and any(case.commitment.series.get(RESERVE, ())):
        yield codes.UNUSED_RESERVE_SERIES("the case's reserve is not held", [RESERVE[1]], "set `commitment` to hold it")


def required_parts_w(
    case: Case,
    row: ReserveRow,
    intervals: Sequence[MarketInterval],
    offers: _Offers,
    region_of_site: Mapping[str, str],
    *,
    is_paid: bool = False,
) -> dict[str, tuple[int, ...]]:
    """Return each region's part of a reserve in each interval. Regions share it by their electric demand in its areas.

    If it `is_paid` for, a region without demand gets no part while another has some.
    """
    in_areas = {bus.id for bus in case.grid.buses if bus.area in row.areas and bus.id in region_of_site}
    buses = in_areas if row.areas else region_of_site.keys()
    buses = {bus for bus in buses if case.grid.carrier_of.get(bus, ELECTRICITY) == ELECTRICITY} or buses
    regions, parts_w = {region_of_site[bus] for bus in buses}, []
    for number, interval in enumerate(intervals):
        demand_w = [sum(max(-one.fixed_w, 0) for one in own[number] if one.bus in buses) for own in offers.values()]
        if not (is_paid and any(demand_w)):
            demand_w = [own_w + (region in regions) for own_w, region in zip(demand_w, offers, strict=True)]
        parts_w.append(shares_micro(watts(interval.day_ahead.get((RESERVE[0], row.id), row.required_mw)), demand_w))
    return dict(zip(offers, zip(*parts_w, strict=True), strict=True))


def region_reserves(
    case: Case,
    intervals: Sequence[MarketInterval],
    offers: _Offers,
    region_of_site: Mapping[str, str],
    planned: Sequence[Unit],
    bus_of_store: Mapping[str, str],
    unplanned: Collection[str],
) -> dict[str, Reserves]:
    """Return the reserves of each region. Planned units and stores hold them, and the `unplanned` holders."""
    rows, holders = reserve_rows(case), {region: list[Holder]() for region in offers}
    given = {one.id: one for one in case.commitment.reserve_offers}
    offering = {one.id for own in offers.values() for each in own for one in each}
    most_w = {one.name: one.max_reserve_w for one in planned}
    ids = {row.resource: row.id for row in case.stores}
    stores = [(ids.get(name, name), name, bus) for name, bus in bus_of_store.items()]
    most_w |= {name: NO_LIMIT_W for _, name, _ in stores}
    units = [(one.id, case.grid.resource_names[one.id], one.bus) for one in case.grid.resources]
    loads = [(load_name(one.id), load_name(one.id), one.id) for one in case.grid.buses]
    for own, name, bus in (*units, *stores, *loads):
        is_electric = bus in case.grid.bus_position and case.grid.carrier_of[bus] == ELECTRICITY
        may_hold = is_electric and bus not in case.commitment.unplanned_sites
        if may_hold and (name in most_w or (own in unplanned and name in offering)):
            offer = given.get(own, ReserveOffer(own))
            limits_w = (
                most_w.get(name, NO_LIMIT_W) if mw is None else min(watts(mw), NO_LIMIT_W)
                for mw in (offer.up_mw, offer.down_mw)
            )
            prices = (round(price * MILLION) for price in (offer.up_price, offer.down_price))
            holders[region_of_site[bus]].append(Holder(name, counted_for(case, own, bus), *limits_w, *prices))
    parts_w = [required_parts_w(case, row, intervals, offers, region_of_site, is_paid=True) for row in rows]
    return {
        region: Reserves(
            tuple(Requirement(row.id, row.is_down, part_w[region]) for row, part_w in zip(rows, parts_w, strict=True)),
            tuple(own),
        )
        for region, own in holders.items()
    }


def market_reserves(
    case: Case,
    intervals: Sequence[MarketInterval],
    offers: Sequence[Sequence[Offer]],
    planned: Sequence[Unit],
    bus_of_store: Mapping[str, str],
    unplanned: Collection[str] | None,
) -> Reserves:
    """Return the reserves of all regions together. `unplanned` is None if the market does not buy them.

    Its plans then hold only the upward reserve of all, in planned units, and at no price.
    """
    in_one_region = dict.fromkeys(case.grid.site_position, "")
    if unplanned is not None:
        return region_reserves(case, intervals, {"": offers}, in_one_region, planned, bus_of_store, unplanned)[""]
    required_w = required_parts_w(case, reserve_of_all(case), intervals, {"": offers}, in_one_region)[""]
    holders = {unit.name: Holder(unit.name, (RESERVE[1],), unit.max_reserve_w) for unit in planned}
    return Reserves((Requirement(RESERVE[1], False, required_w),), tuple(holders.values()))


def paying_sites(case: Case, region_of_site: Mapping[str, str], region: str) -> tuple[tuple[str, tuple[str, ...]], ...]:
    """Return a region's sites in the areas of each reserve that has some. A converter belongs to its input's area."""
    area_of = {bus.id: bus.area for bus in case.grid.buses}
    area_of |= {converter.id: area_of[converter.from_bus] for converter in case.grid.converters}
    own = [site for site in area_of if region_of_site.get(site) == region]
    rows = (row for row in reserve_rows(case) if row.areas)
    return tuple((row.id, tuple(site for site in own if area_of[site] in row.areas)) for row in rows)


def counted_for(case: Case, unit: str, bus: str) -> tuple[str, ...]:
    """Return the reserves for which a unit or store at a bus counts."""
    area = case.grid.buses[case.grid.bus_position[bus]].area if bus in case.grid.bus_position else None
    rows = reserve_rows(case)
    return tuple(one.id for one in rows if not (one.areas or one.units) or area in one.areas or unit in one.units)
