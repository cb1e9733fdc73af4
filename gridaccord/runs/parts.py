"""Gives each part of a run its share of the plans and its first state, and prepares its chains.

The days are planned as in an undivided run, so a part has just the offers that such a run would have. Only the offers
of stores also depend on their real levels. A study in memory finds these: it clears the offers of the run's own fleets.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

import numpy as np

from actors.fleet.plan import Handover, PlannedStore
from actors.fleet.resources import Resources
from gridaccord.planning.market import ScenarioMarket
from gridaccord.planning.market_model import Expectation
from gridaccord.planning.schedules.planning import PlannedDay
from gridaccord.planning.storage_plans.inventory import Inventory
from gridaccord.runs.driver import Run
from gridaccord.runs.prepare import PlannedRun, set_up, store_inputs
from gridaccord.runs.run_folder import RunFolder
from gridaccord.runs.stored_diagnostics import Origin, store_diagnostics
from gridaccord.simulation.setting import Setting
from gridaccord.simulation.simulation import Simulation

Levels = Mapping[str, int]
"""The energy in each store, in thousandths of a watt-second."""


@dataclass(frozen=True, slots=True)
class RunPart:
    """The numbers of a part's intervals in the whole run, the plans of its days, and the first levels of its stores."""

    numbers: range
    days: Sequence[PlannedDay]
    levels: Levels


def without_planners(market: ScenarioMarket) -> ScenarioMarket:
    """Return the market without the plans of days and any solver, so that it can go to other machines."""
    return replace(market, parameters=replace(market.parameters, planned={}), unplanned=None, expectation=Expectation())


def studied_parts(planned: PlannedRun, parts: Sequence[range]) -> Iterator[RunPart]:
    """Yield each part with the levels that the study in memory has as it begins. Raises the errors of a simulation."""
    market = planned.market
    study = _Study(planned) if market.parameters.stores else None
    for numbers in parts:
        starts_s = {timed.start_s for timed in market.intervals[numbers.start : numbers.stop]}
        days = [day for day in planned.days if day.intervals[0].start_s in starts_s]
        yield RunPart(numbers, days, study.levels_before(numbers.start) if study else {})


class _Study:
    """Clears the offers of a run's fleets in memory, as its chains will."""

    def __init__(self, planned: PlannedRun) -> None:
        market = without_planners(planned.market)
        # The fleets bring the offers, so this simulation must not plan the days again.
        scenario = planned.scenario.model_copy(update={"commitment": False, "groups": None})
        self._simulation = Simulation(Setting(scenario, market.case, market=market))
        self._fleets = [Resources(plan) for plan in market.plans.values()]
        self._intervals = next(iter(market.plans.values())).intervals
        self._done = 0

    def levels_before(self, stop: int) -> Levels:
        """Go on up to an interval, and return the levels with which it begins."""
        for number in range(self._done, stop):
            offers = {name: fleet.curve(name) for fleet in self._fleets for name in fleet.names}
            power_w = self._simulation.power_for(number, offers)
            for fleet in self._fleets:
                own_w = np.array([power_w[name] for name in fleet.names], dtype=np.int64)
                # Only strategies heed the price.
                fleet.operate(self._intervals[number], own_w, price=np.zeros_like(own_w))
        self._done = stop
        return {name: level for fleet in self._fleets for name, level in fleet.levels.items()}


def prepare_part(whole: PlannedRun, part: RunPart, folder: RunFolder) -> Run:
    """Create the folder of a part, which is that of an ordinary run. Raises the errors of `prepare`."""
    assert whole.case is not None, "the parts of a run never continue on old chains"
    market = _handed_over(whole.market, part.levels).during(part.numbers)
    start_s = market.intervals[0].start_s
    end_s = market.intervals[-1].end_s
    changes = tuple(
        (region, replace(change, from_s=max(change.from_s, start_s)))
        for region, change in whole.changes
        if change.from_s < end_s and start_s < change.until_s
    )
    folder.begin(whole.scenario)
    store_diagnostics(folder.path, Origin.INPUT, whole.about_input)
    scenario = folder.with_kept_series(whole.scenario)
    store_inputs(folder, scenario, whole.case, market, part.numbers)
    return set_up(replace(whole, scenario=scenario, market=market, days=part.days, changes=changes), folder)


def _handed_over(market: ScenarioMarket, levels: Levels) -> ScenarioMarket:
    """Return the whole market, whose stores begin at these levels. All parts value their energy as the whole does."""
    stores: dict[str, PlannedStore] = {}
    for store in (site.store for site in market.parameters.stores):
        inventory = Inventory.of(store, (), store.targets, market.intervals[0].duration_s)
        stores[store.name] = replace(store, handover=Handover(levels[store.name], inventory.micro_per_mwh))
    sites = tuple(replace(site, store=stores[site.store.name]) for site in market.parameters.stores)
    plans = {
        region: replace(plan, stores=tuple(stores[store.name] for store in plan.stores))
        for region, plan in market.plans.items()
    }
    return replace(market, parameters=replace(market.parameters, stores=sites), plans=plans)
