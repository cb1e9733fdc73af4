"""Computes the production cost of each interval from the schedules and offers on the regions' chains.

Some inputs are not on the chains, and come from the run's folder. The limits of stores in `stores.json` and the
forecast in `market.json` value stored energy. `scenario.yaml` names the case that has the true costs of the units.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import pyarrow.parquet as pq

from actors.fleet.plan import STORES
from actors.fleet.production import honest_offers, operation, stored_price
from actors.fleet.storage import UNITS_PER_WH, stored_after
from coordinator.commitment.bands import bands
from coordinator.commitment.costs import switches, switching_costs_micro
from coordinator.day_ahead.history import PlannedDay
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.topics import Interval
from coordinator.market.offers import MICRO
from gridaccord.results.region_history import RegionHistory
from gridaccord.results.tables import FOLDER, PRODUCTION, Row
from gridaccord.runner.day_ahead import stored_plans
from gridaccord.runner.run_folder import RunFolder
from gridaccord.runner.run_market import stored_choices, stored_market
from gridaccord.scenario.cases import SECONDS_PER_HOUR
from gridaccord.scenario.forecast import expected_prices
from gridaccord.scenario.scenario import read_scenario
from topology.dc import DcNetwork
from topology.units import W_PER_MW

Costs = Mapping[tuple[Interval, str], Curve]
"""True costs by interval and resource, for units whose offers may differ from their costs."""


def true_costs(run: Path) -> Costs | None:
    """Return the true costs of the units that follow a bidding strategy. All other units offer at cost.

    Return None if the files of the scenario or of its case are missing, or have changed since the run.
    """
    path = run / "scenario.yaml"
    if not path.is_file():
        return None
    scenario = read_scenario(path)
    if not scenario.strategies and not scenario.chp_plants:
        return {}
    if scenario.config_hash != RunFolder(run).manifest().get("config_hash"):
        return None
    # Leave out user-defined stores, because they would run code from a folder that may be untrusted.
    # These stores have no costs anyway.
    own = {store.resource for store in scenario.own_stores}
    others = [one.model_copy(update={"units": tuple({*one.units} - own)}) for one in scenario.strategies]
    scenario = scenario.model_copy(update={"own_stores": (), "strategies": tuple(others)})
    market = stored_market(RunFolder(run), scenario)
    market = market.with_plans(stored_plans(RunFolder(run), market)) if scenario.commitment else market
    return honest_offers(market.plans.values())


def production_rows(
    run: Path, network: DcNetwork, costs: Costs, regions: Sequence[RegionHistory], intervals: Sequence[Interval]
) -> dict[Interval, Row]:
    """Return the columns `PRODUCTION` of each interval for which every region has a schedule."""
    known = [interval for interval in intervals if all(interval in region.schedules for region in regions)]
    choices, site_of = stored_choices(RunFolder(run)), sites_of(regions)
    if choices is None or choices.forecast is None:
        prices = expected_prices(network, site_of, (offers_at_cost(regions, one, costs) for one in known))
    else:
        prices = {name: choices.forecast.get(site, ()) for name, site in site_of.items()}
    stores = {store.name: store for store in RunFolder(run).stores()}
    stored = {name: store.stored_wh * UNITS_PER_WH for name, store in stores.items()}
    rows: dict[Interval, Row] = {}
    switching_micro = _switching_micro(regions)
    for interval in known:
        dispatched = list(_dispatched(regions, interval, costs))
        done, worth = operation(dispatched), None
        powers_w = {name: power_w for name, _, power_w in dispatched if name.startswith(STORES)}
        if powers_w.keys() <= stores.keys():
            number, duration_s = intervals.index(interval), interval.duration_s
            after = {
                name: stored_after(stores[name], number, stored[name], power_w, duration_s)
                for name, power_w in powers_w.items()
            }
            gained = sum(
                (held - stored[name]) * stored_price(prices[name], stores[name]) for name, held in after.items()
            )
            worth = gained * SECONDS_PER_HOUR / (duration_s * UNITS_PER_WH * W_PER_MW * MICRO)
            stored |= after
        cost = done.production_cost + switching_micro[interval] / MICRO * SECONDS_PER_HOUR / interval.duration_s
        rows[interval] = (cost, done.flexed_cost, worth, done.shed_mw, done.curtailed_mw)
    return rows


def _switching_micro(regions: Sequence[RegionHistory]) -> Counter[Interval]:
    """Return the cost of the planned starts and stops in each interval."""
    found = Counter[Interval]()
    for day in (day for region in regions for day in region.day_ahead.days.values()):
        for unit, own in zip(day.planned.assets.units, day.planned.plan.units, strict=True):
            costs = zip(day.planned.intervals, switching_costs_micro(unit, own.on), strict=True)
            found.update({interval: cost for interval, cost in costs if day.binds(unit.name, interval)})
    return found


def sites_of(regions: Sequence[RegionHistory]) -> dict[str, str]:
    """Return the site (bus or converter) of each resource."""
    return {name: resource.bus for region in regions for name, resource in region.resources.items()}


def offers_at_cost(regions: Sequence[RegionHistory], interval: Interval, costs: Costs) -> dict[str, Curve]:
    """Return all offers of an interval. If a unit has a strategy, its true costs replace its offer."""
    return {name: curve for name, curve, _ in _dispatched(regions, interval, costs)}


def _dispatched(regions: Sequence[RegionHistory], interval: Interval, costs: Costs) -> Iterator[tuple[str, Curve, int]]:
    """Yield the name of each resource, its offer at true cost, and its scheduled injection in W."""
    for region in regions:
        curves = region.offers[interval]
        for row in region.schedules[interval].schedule.rows:
            yield row.resource, costs.get((interval, row.resource), curves[row.resource]), row.power_w


def production_totals(run: Path) -> dict[str, float | None]:
    """Return the run's total for each column in `PRODUCTION`, in EUR or MWh.

    A sum is None if an interval lacks the value, or if the verification has found the run incomplete.
    """
    names = [column.name for column in PRODUCTION]
    table = pq.read_table(run / FOLDER / "intervals.parquet", columns=["duration_s", *names])
    hours = [seconds / SECONDS_PER_HOUR for seconds in table["duration_s"].to_pylist()]
    failures = run / FOLDER / "failures.parquet"
    is_partial = failures.exists() and "complete" in pq.read_table(failures, columns=["check"])["check"].to_pylist()
    totals: dict[str, float | None] = {}
    for name in names:
        values = table[name].to_pylist()
        total = name.removesuffix("_per_h") if name.endswith("_per_h") else f"{name}h"
        totals[total] = None if is_partial or None in values else sum(v * h for v, h in zip(values, hours, strict=True))
    return totals


def commitment_rows(region: RegionHistory) -> Iterator[Row]:
    """Yield a row for each planned interval and unit or store."""
    for day in region.day_ahead.days.values():
        intervals = day.planned.intervals
        schedules = [region.schedules.get(interval) for interval in intervals]
        scheduled = [{row.resource: row.power_w for row in one.schedule.rows} if one else {} for one in schedules]
        for name, number, switched, powers_w, cost_micro in _planned(day):
            interval, power_w = intervals[number], scheduled[number].get(name)
            who = (interval.start_s * 1000, region.name, name, region.resources[name].kind)
            powers_mw = (None if one is None else one / W_PER_MW for one in (*powers_w, power_w))
            yield (*who, *switched, *powers_mw, cost_micro / MICRO, not day.binds(name, interval))


def _planned(day: PlannedDay) -> Iterator[tuple[str, int, tuple[bool | None, bool], tuple[int, ...], int]]:
    assets, plan = day.planned.assets, day.planned.plan
    for unit, own in zip(assets.units, plan.units, strict=True):
        switched, costs = dict(switches(unit, own.on)), switching_costs_micro(unit, own.on)
        for number, (is_on, band) in enumerate(zip(own.on, bands(unit, own), strict=True)):
            powers_w = (own.power_w[number], own.reserve_w[number], *band)
            yield unit.name, number, (is_on, is_on and number in switched), powers_w, costs[number]
    for store, planned_w in zip(assets.stores, plan.stores, strict=True):
        for number, power_w in enumerate(planned_w):
            yield store.name, number, (None, False), (power_w, 0, power_w, power_w), 0
