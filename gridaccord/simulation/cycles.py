"""Chooses the energy with which cyclic stores begin and end. Studies, runs and `adequacy` do this first."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from itertools import pairwise
from typing import NamedTuple

import numpy as np

from actors.fleet.plan import MILLION
from gridaccord.scenario.cases import MarketInterval
from gridaccord.scenario.look_ahead.outlook import SeamState, cycle_state, state_of_cycle
from gridaccord.scenario.market import market_of
from gridaccord.scenario.market_model import ScenarioMarket
from gridaccord.scenario.scenario import Scenario
from gridaccord.scenario.store_sites import followers
from gridaccord.simulation.budget_horizon import searched_program
from gridaccord.simulation.offers import OfferTables
from topology.grid import Case


class Cycles(NamedTuple):
    """The first and last energy of each cyclic store by its id, and its water value per MWh by its resource."""

    levels_mwh: Mapping[str, float]
    values_per_mwh: Mapping[str, float]


NO_CYCLES = Cycles({}, {})


def with_closed_cycles(
    scenario: Scenario, case: Case, intervals: Sequence[MarketInterval] = (), *, for_chains: bool = False
) -> Case:
    """Return the case in which each cyclic store has the cheapest first energy, and must end with it.

    The cycle is the studied period, or these `intervals`. Raises the errors of `market_of`, and SolverError.
    """
    return with_cycles(case, cheapest_cycles(scenario, case, intervals, for_chains=for_chains))


def cheapest_cycles(
    scenario: Scenario,
    case: Case,
    intervals: Sequence[MarketInterval] = (),
    is_exact: Callable[[ScenarioMarket], bool] = lambda _: False,
    *,
    for_chains: bool = False,
) -> Cycles:
    """Return the best cycles. `is_exact` says whether a market gets an exact plan. Raises as `with_closed_cycles`."""
    cyclic = {row.resource for row in case.stores if row.cyclic}
    if not cyclic:
        return NO_CYCLES
    market = market_of(scenario, case, on_chains=False, with_plans=False, intervals=intervals, for_chains=for_chains)
    market = market.ahead or market
    names = [site.store.name for site in followers(market.parameters.stores)]
    is_cyclic = np.array([name in cyclic for name in names])
    if not is_cyclic.any():
        return NO_CYCLES
    # A store that begins full enough may save a start.
    if searched := searched_program(replace(market, case=replace(market.case, budgets=())), cyclic):
        horizon, program, _ = searched
        return cycles_of(market, state_of_cycle(horizon.sites, *program.cycle(is_cyclic, leaves_room=True)))
    outlook = OfferTables(market, ()).outlook
    numbers = range(len(market.intervals))
    state = cycle_state(
        numbers,
        outlook.period,
        outlook.followers,
        outlook.rules,
        is_cyclic,
        is_exact=is_exact(market),
        is_as_planned=market.is_as_planned,
    )
    return cycles_of(market, state)


def cycles_of(market: ScenarioMarket, state: SeamState) -> Cycles:
    """Return the cycles, given the state of all stores that follow the look-ahead."""
    cyclic = {row.resource: row for row in market.case.stores if row.cyclic}
    names = [site.store.name for site in followers(market.parameters.stores)]
    levels_mwh = {
        cyclic[name].id: min(level_wh / MILLION, cyclic[name].max_mwh)
        for name, level_wh in zip(names, state.levels_wh, strict=True)
        if name in cyclic
    }
    # Stores return to their first energy at each gap, so the two ends then share no water value.
    if any(earlier.end_s != later.start_s for earlier, later in pairwise(market.intervals)):
        return Cycles(levels_mwh, {})
    values = {name: value for name, value in zip(names, state.values_per_mwh, strict=True) if name in cyclic}
    return Cycles(levels_mwh, values)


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
