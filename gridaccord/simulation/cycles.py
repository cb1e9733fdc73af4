"""Chooses the energy with which cyclic stores begin and end. Studies, runs and `adequacy` do this first."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from math import floor
from typing import NamedTuple

import numpy as np

from actors.fleet.plan import MILLION
from coordinator.scheduling.model import Worth
from coordinator.scheduling.programs.look_ahead import LookAhead
from gridaccord.planning.market import market_of
from gridaccord.planning.market_model import Reshape, ScenarioMarket
from gridaccord.planning.storage_plans.coarse import coarse_program, columns_of
from gridaccord.planning.storage_plans.outlook import Optimum, most_columns
from gridaccord.scenario.cases import MarketInterval
from gridaccord.scenario.horizon import gaps
from gridaccord.scenario.scenario import Scenario
from gridaccord.scenario.store_sites import first_energies_wh, followers, store_limits
from gridaccord.simulation.budget_horizon import BudgetHorizon, searched_program
from gridaccord.simulation.offers import OfferTables
from topology.arrays import FloatArray
from topology.grid import Case

_SHORT_CYCLE = 500
_NOISE_WH = 0.01


class Cycles(NamedTuple):
    """The first and last energy of each cyclic store by its id, and its water value per MWh by its resource."""

    levels_mwh: Mapping[str, float]
    values_per_mwh: Mapping[str, float]


NO_CYCLES = Cycles({}, {})


def with_closed_cycles(scenario: Scenario, case: Case, *, for_chains: bool = False) -> Case:
    """Return the case in which each cyclic store has the cheapest first energy, and must end with it.

    The cycle is the studied period. Raises the errors of `market_of`, and SolverError.
    """
    return with_cycles(case, cheapest_cycles(scenario, case, for_chains=for_chains)[0])


def cheapest_cycles(
    scenario: Scenario,
    case: Case,
    intervals: Sequence[MarketInterval] = (),
    reshapes: tuple[Reshape, ...] = (),
    *,
    for_chains: bool = False,
) -> tuple[Cycles, Optimum | None]:
    """Return the best cycles, and their plan if it is final. Raises as `with_closed_cycles`."""
    cyclic = {row.resource for row in case.stores if row.cyclic}
    if not cyclic:
        return NO_CYCLES, None
    market = market_of(scenario, case, on_chains=False, with_plans=False, intervals=intervals, for_chains=for_chains)
    market = (market.ahead or market).reshaped(reshapes)
    market = replace(market, case=replace(market.case, budgets=()))
    sites = followers(market.parameters.stores)
    is_cyclic = np.array([site.store.name in cyclic for site in sites])
    if not is_cyclic.any():
        return NO_CYCLES, None
    # A store that begins full enough may save a start.
    if searched := searched_program(market, cyclic):
        return cycles_of(market, *searched[1].cycle(is_cyclic)), None
    outlook = OfferTables(market, ()).outlook
    numbers = range(len(market.intervals))
    columns = len(numbers) * columns_of(outlook.period(0), sites)
    terminal = [Worth(site.store.limits_in(numbers[-1]).least_wh) for site in sites]
    is_long = len(numbers) > _SHORT_CYCLE or columns > most_columns(sites, is_exact=False)
    if columns > most_columns(sites, is_exact=market.has_exact_plan):
        program = coarse_program(numbers, outlook.period, sites, terminal, outlook.rules)[0]
    elif is_long and market.is_as_planned:
        # In a long cycle, room takes as long to find as the optimum. A market that clears as planned needs none.
        horizon = BudgetHorizon(market, cyclic)
        whole = horizon.program()
        plan = whole.within_budgets()
        return cycles_of(market, plan.stores.initial_wh, plan.closing_values_per_mwh), horizon.optimum(whole, plan)
    else:
        limits = store_limits([site.store for site in sites], numbers)
        periods = [*map(outlook.period, numbers)]
        program = LookAhead(periods, sites, limits, first_energies_wh(sites), terminal, outlook.rules)
    return cycles_of(market, *program.cycle(is_cyclic)), None


def cycles_of(market: ScenarioMarket, levels_wh: FloatArray, values_per_mwh: FloatArray) -> Cycles:
    """Return the cycles, given the first levels and the last water values of all stores that follow the look-ahead."""
    cyclic = {row.resource: row for row in market.case.stores if row.cyclic}
    levels_mwh = {}
    values = {}
    for site, level_wh, value in zip(followers(market.parameters.stores), levels_wh, values_per_mwh, strict=True):
        if row := cyclic.get(site.store.name):
            # The last level is a lower limit. Rounded up, it would bind, and the water value could not set prices.
            levels_mwh[row.id] = min(floor(level_wh + _NOISE_WH) / MILLION, row.max_mwh)
            # Only a sealed store would pay to get rid of energy.
            values[row.resource] = float(value if site.store.limits_in(0).is_sealed else np.maximum(value, 0.0))
    # Stores return to their first energy at each gap, so the two ends then share no water value.
    return Cycles(levels_mwh, {} if gaps(market.intervals) else values)


def with_cycles(case: Case, cycles: Cycles) -> Case:
    """Return the case in which these stores begin and end with these energies."""
    levels_mwh, values_per_mwh = cycles
    if not levels_mwh:
        return case
    stores = tuple(
        row._replace(cyclic=False, initial_mwh=levels_mwh[row.id]) if row.id in levels_mwh else row
        for row in case.stores
    )
    return replace(case, stores=stores, refilled=case.refilled.union(levels_mwh), cycle_values=values_per_mwh)
