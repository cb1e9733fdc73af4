"""The true costs, the emissions and the levels of stores that belong to the schedules on the regions' chains.

Some inputs are not on the chains, and come from the run's folder. The limits of stores in `stores.json` and the
forecast in `market.json` value stored energy. `scenario.yaml` names the case that has the true costs of the units,
their emissions, and the forecasts.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from contextvars import ContextVar
from dataclasses import replace
from functools import wraps
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

from actors.fleet.plan import PER_MILLE, PlannedStore
from actors.fleet.production import honest_offers
from actors.fleet.roles import Identity, registered_identities
from actors.fleet.storage import UNITS_PER_WH, stored_and_spilled
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.topics import Interval
from coordinator.market.offers import MICRO
from coordinator.scheduling.disclosure import RegionDay
from gridaccord.planning.market import Choices, ScenarioMarket, market_of
from gridaccord.planning.market_stages import as_sold, forecast_and_actual
from gridaccord.results.region_history import RegionHistory
from gridaccord.results.tables import Row
from gridaccord.runs.day_ahead import as_planned
from gridaccord.runs.grid_changes import with_faults
from gridaccord.runs.run_folder import RunFolder
from gridaccord.runs.run_market import stored_case, stored_choices, stored_market
from gridaccord.scenario.reading import read_scenario
from gridaccord.scenario.scenario import Scenario
from gridaccord.simulation.incidents.shortfall import Shortfall
from gridaccord_base.errors import GridAccordError
from topology.dc import DcNetwork
from topology.grid import Case, load_name
from topology.series import SECONDS_PER_HOUR
from topology.units import W_PER_MW
from topology.varying import Emissions, of_network, varied_grid

Costs = Mapping[tuple[Interval, str], Curve]
"""True costs by interval and resource, for units whose offers may differ from their costs."""
_READ = ContextVar[dict[tuple[object, Path], Any] | None]("inputs", default=None)


@contextmanager
def reading_inputs_once() -> Iterator[None]:
    """Keep the scenario, the case and the market of a run within a `with` block. Many parts of a report need them."""
    token = _READ.set({})
    try:
        yield
    finally:
        _READ.reset(token)


def _kept[Input](read: Callable[[Path], Input]) -> Callable[[Path], Input]:
    @wraps(read)
    def kept(run: Path) -> Input:
        known = _READ.get()
        if known is None:
            return read(run)
        if (read, run) not in known:
            known[read, run] = read(run)
        found: Input = known[read, run]
        return found

    return kept


@_kept
def _scenario(run: Path) -> Scenario | None:
    path = run / "scenario.yaml"
    return read_scenario(path) if path.is_file() else None


def true_costs(run: Path) -> Costs | None:
    """Return the true costs of the units with a bidding strategy or a position. All other units offer at cost.

    Return None if the scenario is missing or has changed. A run that has not stored its case needs its files too.
    """
    if (scenario := _scenario(run)) is None:
        return None
    if not (scenario.strategies or scenario.chp_plants or scenario.day_ahead):
        return {}
    with _unless_refused(run):
        if trusted := _trusted(run):
            market = stored_market(RunFolder(run), trusted)
            market = as_planned(RunFolder(run), market) if scenario.commitment else market
            return honest_offers(market.plans.values())
    return None


def _unless_refused(run: Path) -> AbstractContextManager[None]:
    """Today's rules may refuse the inputs that another release took. The report then does without them."""
    return suppress(GridAccordError) if RunFolder(run).is_of_other_release() else nullcontext()


def _trusted(run: Path) -> Scenario | None:
    """Return the scenario of a run, or None if its files are missing or have changed.

    It lacks the user-defined stores, which have no costs, and would run code from a folder that may be untrusted.
    """
    if (scenario := _scenario(run)) is None or not RunFolder(run).is_of(scenario):
        return None
    own = {store.resource for store in scenario.own_stores}
    others = [one.model_copy(update={"units": tuple({*one.units} - own)}) for one in scenario.strategies]
    return scenario.model_copy(update={"own_stores": (), "strategies": tuple(others)})


class _Inputs(NamedTuple):
    """All that the market of a run follows from."""

    scenario: Scenario
    case: Case
    choices: Choices


@_kept
def _inputs(run: Path) -> _Inputs | None:
    with _unless_refused(run):
        if (scenario := _trusted(run)) and (choices := stored_choices(RunFolder(run))):
            return _Inputs(scenario, stored_case(RunFolder(run), scenario), choices)
    return None


@_kept
def trusted_market(run: Path) -> ScenarioMarket | None:
    """Return the market of a run without its fleets, or None if its files are missing or have changed."""
    if inputs := _inputs(run):
        with _unless_refused(run):
            return market_of(inputs.scenario, inputs.case, choices=inputs.choices, with_plans=False)
    return None


def has_nameplates(run: Path) -> bool:
    """Return True if a branch in the stored case of a run has a nameplate, but no rating."""
    inputs = _inputs(run)
    return bool(inputs and inputs.case.grid.nameplates_mva)


class RunCase:
    """The forecasts and emissions of a run, which only its case has. They are unknown without that case."""

    def __init__(self, run: Path) -> None:
        self._run = run
        self._market: ScenarioMarket | None = None
        inputs = _inputs(run)
        self._strategic = {unit for one in inputs.scenario.strategies for unit in one.units} if inputs else set()
        self.is_known = inputs is not None
        if inputs:
            emissions = Emissions(inputs.case)
            if inputs.scenario.day_ahead or emissions.usual_t_per_mwh or emissions.stores:
                self._market = trusted_market(run)
                self.is_known = self._market is not None
        self._ahead = as_sold(self._market) if self._market else None
        self._changes = {one.start_s: one.changes for one in self._ahead.intervals} if self._ahead else {}
        faults = inputs.scenario.faults if inputs else ()
        knowing = as_sold(with_faults(self._market, faults)) if self._market and faults else None
        self._changes_after_faults = {one.start_s: one.changes for one in knowing.intervals} if knowing else {}
        self.has_forecast = self._ahead is not None
        self.is_lost = (run / "scenario.yaml").is_file() and not self.is_known

    def forecast_network(self, start_s: int) -> DcNetwork | None:
        """Return the network that was expected a day ahead for an interval, if series of the case change it."""
        if self._ahead is None or not (values := of_network(self._changes.get(start_s, {}))):
            return None
        return self._ahead.network_of(varied_grid(self._ahead.case.grid, values))

    def network_after_faults(self, start_s: int) -> DcNetwork | None:
        """Return the expected network without the lines that faults had taken before its day, if there were any."""
        changes = self._changes_after_faults.get(start_s)
        if self._ahead is None or changes is None or changes == self._changes[start_s]:
            return None
        return self._ahead.network_of(varied_grid(self._ahead.case.grid, of_network(changes)))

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
        """Yield a row for each schedule of a unit or store that emits."""
        if (market := self._market) is None:
            return
        emissions, names = Emissions(market.case), market.case.grid.resource_names
        units = [names[unit] for unit in emissions.usual_t_per_mwh]
        intervals = [Interval(timed.start_s, timed.duration_s) for timed in market.intervals]
        stores = known_stores(self._run, regions) if emissions.stores else []
        steps = {(step.number, step.store.name): step for step in store_steps(stores, regions, intervals)}
        for number, (timed, interval) in enumerate(zip(market.intervals, intervals, strict=True)):
            cleared = (region for region in regions if interval in region.schedules)
            rows = [(region, row) for region in cleared for row in region.schedules[interval].schedule.rows]
            power_w = {row.resource: row.power_w for _, row in rows}
            power_mw = np.array([power_w.get(name, 0) for name in units]) / W_PER_MW
            t_per_h = dict(zip(units, emissions.t_per_h(timed.changes, power_mw).tolist(), strict=True))
            for name, rate in emissions.of_stores(timed.changes).items():
                if step := steps.get((number, name)):
                    lost_mwh = (step.before - step.after) / UNITS_PER_WH / W_PER_MW
                    t_per_h[name] = rate * lost_mwh * SECONDS_PER_HOUR / timed.duration_s
            for region, row in rows:
                if row.resource in t_per_h:
                    yield (timed.start_s * 1000, region.name, row.resource, t_per_h[row.resource] * timed.hours)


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
    level = {name: store.first_level for name, store in store_of.items()}
    for number, interval in enumerate(intervals if store_of else ()):
        for region in (region for region in regions if interval in region.schedules):
            for row in region.schedules[interval].schedule.rows:
                if store := store_of.get(row.resource):
                    before = level[store.name]
                    target = store.targets[number] if number < len(store.targets) else None
                    after, spilled = stored_and_spilled(store, number, before, row.power_w, interval.duration_s, target)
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


def identities_of(region: RegionHistory, network: DcNetwork, stores: Iterable[PlannedStore]) -> dict[str, Identity]:
    """Return what each resource of a region is. Its bus may have been built after `network`, that of genesis."""
    buses = {resource.bus for resource in region.resources.values()} - {*network.conversions.ids}
    return registered_identities(region.resources, buses, stores)


def sites_of(regions: Sequence[RegionHistory]) -> dict[str, str]:
    """Return the site (bus or converter) of each resource."""
    return {name: resource.bus for region in regions for name, resource in region.resources.items()}


def offers_at_cost(regions: Sequence[RegionHistory], interval: Interval, costs: Costs) -> dict[str, Curve]:
    """Return all offers of an interval. If a unit has a strategy, its true costs replace its offer."""
    return {
        row.resource: costs.get((interval, row.resource), region.offers[interval][row.resource])
        for region in regions
        for row in region.schedules[interval].schedule.rows
    }
