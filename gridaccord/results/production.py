"""Computes the production cost of each interval from the schedules and offers on the regions' chains.

Some inputs are not on the chains, and come from the run's folder. The limits of stores in `stores.json` and the
forecast in `market.json` value stored energy. `scenario.yaml` names the case that has the true costs of the units,
their emissions, and the forecasts.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import pyarrow.parquet as pq

from actors.fleet.plan import PER_MILLE, STORES, PlannedStore
from actors.fleet.production import honest_offers, operation
from actors.fleet.storage import UNITS_PER_WH, stored_and_spilled
from actors.look_ahead.inventory import Inventory
from coordinator.commitment.disclosure import RegionDay
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.topics import Interval
from coordinator.market.offers import MICRO
from gridaccord.results.economy_rows import switching
from gridaccord.results.region_history import RegionHistory
from gridaccord.results.tables import FOLDER, PRODUCTION, Row
from gridaccord.runner.day_ahead import as_planned
from gridaccord.runner.run_folder import RunFolder
from gridaccord.runner.run_market import stored_case, stored_choices, stored_market
from gridaccord.scenario.cases import SECONDS_PER_HOUR
from gridaccord.scenario.forecast import expected_prices
from gridaccord.scenario.market import ScenarioMarket, market_of
from gridaccord.scenario.market_stages import as_sold, forecast_and_actual
from gridaccord.scenario.scenario import Scenario, read_scenario
from gridaccord.simulation.incidents.shortfall import Shortfall
from topology.dc import DcNetwork
from topology.grid import load_name
from topology.units import W_PER_MW
from topology.varying import Emissions, of_network, varied_grid

STORE_TOTALS = ("missing_mwh", "spilled_mwh")
Costs = Mapping[tuple[Interval, str], Curve]
"""True costs by interval and resource, for units whose offers may differ from their costs."""


def true_costs(run: Path) -> Costs | None:
    """Return the true costs of the units with a bidding strategy or a position. All other units offer at cost.

    Return None if the files of the scenario or of its case are missing, or have changed since the run.
    """
    path = run / "scenario.yaml"
    if not path.is_file():
        return None
    scenario = read_scenario(path)
    if not (scenario.strategies or scenario.chp_plants or scenario.day_ahead):
        return {}
    if (trusted := _trusted(run, scenario)) is None:
        return None
    market = stored_market(RunFolder(run), trusted)
    market = as_planned(RunFolder(run), market) if scenario.commitment else market
    return honest_offers(market.plans.values())


def _trusted(run: Path, scenario: Scenario) -> Scenario | None:
    """Return the scenario of a run, or None if its files have changed.

    It lacks the user-defined stores, which have no costs, and would run code from a folder that may be untrusted.
    """
    if scenario.config_hash != RunFolder(run).manifest().get("config_hash"):
        return None
    own = {store.resource for store in scenario.own_stores}
    others = [one.model_copy(update={"units": tuple({*one.units} - own)}) for one in scenario.strategies]
    return scenario.model_copy(update={"own_stores": (), "strategies": tuple(others)})


def trusted_market(run: Path) -> ScenarioMarket | None:
    """Return the market of a run without its fleets, or None if its files are missing or have changed."""
    folder = RunFolder(run)
    path = run / "scenario.yaml"
    scenario = _trusted(run, read_scenario(path)) if path.is_file() else None
    if scenario is None or (choices := stored_choices(folder)) is None:
        return None
    return market_of(scenario, stored_case(folder, scenario), choices=choices, with_plans=False)


class RunCase:
    """The forecasts and emissions of a run, which only its case has. They are unknown without its unchanged files."""

    def __init__(self, run: Path) -> None:
        self._market: ScenarioMarket | None = None
        folder, path = RunFolder(run), run / "scenario.yaml"
        scenario = _trusted(run, read_scenario(path)) if path.is_file() else None
        self._strategic = {unit for one in scenario.strategies for unit in one.units} if scenario else set()
        if scenario and (choices := stored_choices(folder)):
            case = stored_case(folder, scenario)
            if scenario.day_ahead or Emissions(case).usual_t_per_mwh:
                self._market = market_of(scenario, case, choices=choices, with_plans=False)
        self._ahead = as_sold(self._market) if self._market else None
        self._changes = {one.start_s: one.changes for one in self._ahead.intervals} if self._ahead else {}
        self.has_forecast, self.is_lost = self._ahead is not None, path.is_file() and scenario is None

    def forecast_network(self, start_s: int) -> DcNetwork | None:
        """Return the network that was expected a day ahead for an interval, if series of the case change it."""
        if self._ahead is None or not (values := of_network(self._changes.get(start_s, {}))):
            return None
        return self._ahead.network_of(varied_grid(self._ahead.case.grid, values))

    def true_days(self, day: Interval) -> Mapping[str, RegionDay]:
        """Return what the units with strategies would have offered for a day without them, by their regions."""
        if not (self._strategic and (ahead := self._ahead)):
            return {}
        numbers = [at for at, one in enumerate(ahead.intervals) if day.start_s <= one.start_s < day.end_s]
        names = {name for unit, name in ahead.case.grid.resource_names.items() if unit in self._strategic}
        return {
            region: replace(
                own,
                assets=replace(own.assets, units=tuple(one for one in own.assets.units if one.name in names)),
                offers=[[one for one in given if one.id in names] for given in own.offers],
            )
            for region, own in ahead.region_days(numbers[0], len(numbers)).items()
        }

    def forecast_rows(self, regions: Sequence[RegionHistory]) -> Iterator[Row]:
        """Yield a row for each interval and series of demand or available power."""
        if (market := self._market) is None or market.ahead is None:
            return
        forecasts, actuals = forecast_and_actual(market)
        for key, forecast_mw in forecasts.items():
            quantity, _, owner = key.partition(":")
            name = load_name(owner) if quantity == "demand" else market.case.grid.resource_names[owner]
            for region in (one for one in regions if name in one.resources):
                for timed, *powers_mw in zip(
                    market.intervals, forecast_mw.tolist(), actuals[key].tolist(), strict=True
                ):
                    yield (timed.start_s * 1000, region.name, name, region.resources[name].kind, *powers_mw)

    def emission_rows(self, regions: Sequence[RegionHistory]) -> Iterator[Row]:
        """Yield a row for each schedule of a unit that emits."""
        if (market := self._market) is None:
            return
        emissions, names = Emissions(market.case), market.case.grid.resource_names
        for timed in market.intervals:
            rates = {names[unit]: rate for unit, rate in emissions.t_per_mwh(timed.changes).items()}
            for region in regions:
                found = region.schedules.get(Interval(timed.start_s, timed.duration_s))
                for row in (row for row in found.schedule.rows if row.resource in rates) if found else ():
                    co2_t = rates[row.resource] * row.power_w / W_PER_MW * timed.hours
                    yield (timed.start_s * 1000, region.name, row.resource, co2_t)


class StoreStep(NamedTuple):
    """A store in the interval with this `number`. Its levels and its spill are in `UNITS_PER_WH`."""

    store: PlannedStore
    region: RegionHistory
    number: int
    interval: Interval
    power_w: int
    before: int
    after: int
    spilled: int


def known_stores(run: Path, regions: Sequence[RegionHistory]) -> list[PlannedStore]:
    """Return the stores whose levels follow from their schedules.

    Before 0.5.0, the stores of a day-ahead plan could have finer efficiencies than the run's folder has kept.
    """
    models = (
        model for region in regions for day in region.day_ahead.days.values() for model in day.planned.assets.stores
    )
    finer = {model.name for model in models if model.charge_ppm % PER_MILLE or model.discharge_ppm % PER_MILLE}
    sites = sites_of(regions)
    return [
        store for store in RunFolder(run).stores() if store.name in sites and (store.physics or store.name not in finer)
    ]


def store_steps(
    stores: Iterable[PlannedStore], regions: Sequence[RegionHistory], intervals: Sequence[Interval]
) -> Iterator[StoreStep]:
    """Yield each schedule of these stores, in order of time. `intervals` are all those of the run so far."""
    store_of = {store.name: store for store in stores}
    level = {name: store.stored_wh * UNITS_PER_WH for name, store in store_of.items()}
    for number, interval in enumerate(intervals if store_of else ()):
        for region in (region for region in regions if interval in region.schedules):
            for row in region.schedules[interval].schedule.rows:
                if store := store_of.get(row.resource):
                    before = level[store.name]
                    after, spilled = stored_and_spilled(store, number, before, row.power_w, interval.duration_s)
                    level[store.name] = after
                    yield StoreStep(store, region, number, interval, row.power_w, before, after, spilled)


def store_rows(run: Path, regions: Sequence[RegionHistory], intervals: Sequence[Interval]) -> Iterator[Row]:
    """Yield the rows of the table `stores`."""
    stores = known_stores(run, regions)
    shortfalls = {store.name: Shortfall() for store in stores}
    for store, region, number, interval, _, _, after, spilled in store_steps(stores, regions, intervals):
        level_wh = after / UNITS_PER_WH
        spilled_wh = spilled / UNITS_PER_WH
        missing_wh = shortfalls[store.name].added_wh(store, number, level_wh, interval.duration_s)
        value = store.targets[number].value_micro_per_mwh / MICRO if store.targets else None
        who = (interval.start_s * 1000, region.name, store.name, region.resources[store.name].kind)
        yield (*who, level_wh / W_PER_MW, spilled_wh / W_PER_MW, missing_wh / W_PER_MW, value)


def production_rows(
    run: Path,
    network: DcNetwork,
    costs: Costs,
    regions: Sequence[RegionHistory],
    intervals: Sequence[Interval],
    members: Callable[[Interval], Sequence[RegionHistory]] | None = None,
) -> dict[Interval, Row]:
    """Return the columns `PRODUCTION` of each interval for which every region has a schedule.

    If regions join or leave, `members` returns those that trade in an interval.
    """
    trading = {interval: regions if members is None else members(interval) for interval in intervals}
    known = [interval for interval in intervals if all(interval in region.schedules for region in trading[interval])]
    choices, site_of = stored_choices(RunFolder(run)), sites_of(regions)
    if choices is None or choices.forecast is None:
        prices = expected_prices(network, site_of, (offers_at_cost(trading[one], one, costs) for one in known))
    else:
        prices = {name: choices.forecast.get(site, ()) for name, site in site_of.items()}
    stores = {store.name: store for store in RunFolder(run).stores()}
    inventories = {
        name: Inventory.of(store, prices.get(name, ()), store.targets, known[0].duration_s)
        for name, store in stores.items()
        if known
    }
    gained = defaultdict[Interval, float](float)
    for step in store_steps(stores.values(), regions, intervals if known else ()):
        value_at = inventories[step.store.name].gained
        gained[step.interval] += value_at(step.after / UNITS_PER_WH) - value_at(step.before / UNITS_PER_WH)
    rows: dict[Interval, Row] = {}
    switching_micro = _switching_micro(regions)
    for interval in known:
        dispatched = list(_dispatched(trading[interval], interval, costs))
        done, worth = operation(dispatched, stores), None
        if all(name in stores for name, _, _ in dispatched if name.startswith(STORES)):
            worth = gained[interval] * SECONDS_PER_HOUR / interval.duration_s
        cost = done.production_cost + switching_micro[interval] / MICRO * SECONDS_PER_HOUR / interval.duration_s
        rows[interval] = (cost, done.flexed_cost, worth, done.shed_mw, done.curtailed_mw)
    return rows


def _switching_micro(regions: Sequence[RegionHistory]) -> Counter[Interval]:
    """Return the cost of the starts and stops of planned units in each interval."""
    found = Counter[Interval]()
    for region in regions:
        for day in region.day_ahead.days.values():
            for name, interval, _, cost in switching(region, day):
                found[interval] += cost * day.binds(name, interval)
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
    """Return the run's total for each column in `PRODUCTION`, its CO2 in t if units emit, and `STORE_TOTALS`.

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
    if (emitted := run / FOLDER / "emissions.parquet").is_file():
        totals["co2_t"] = None if is_partial else sum(pq.read_table(emitted)["co2_t"].to_pylist())
    return totals | (dict.fromkeys(STORE_TOTALS) if is_partial else _store_totals(run))


def _store_totals(run: Path) -> dict[str, float | None]:
    """Return the `STORE_TOTALS`. They are unknown if the table `stores` lacks a store that has a schedule."""
    scheduled = pq.read_table(run / FOLDER / "dispatch.parquet", columns=["resource"])["resource"].unique().to_pylist()
    file = run / FOLDER / "stores.parquet"
    columns = pq.read_table(file, columns=["resource", *STORE_TOTALS]).to_pydict() if file.is_file() else {}
    is_known = {name for name in scheduled if name.startswith(STORES)} <= set(columns.get("resource", ()))
    return {name: sum(columns.get(name, ()), 0.0) if is_known else None for name in STORE_TOTALS}
