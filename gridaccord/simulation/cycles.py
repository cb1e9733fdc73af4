"""Chooses the energy with which cyclic stores begin and end. Studies, runs and `adequacy` do this first."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

import numpy as np

from actors.fleet.plan import MILLION
from actors.look_ahead.outlook import cyclic_levels_wh
from actors.look_ahead.periods import followers
from gridaccord.scenario.cases import MarketInterval
from gridaccord.scenario.market import market_of
from gridaccord.scenario.scenario import Scenario
from gridaccord.simulation.offers import OfferTables
from topology.grid import Case


def with_closed_cycles(scenario: Scenario, case: Case, intervals: Sequence[MarketInterval] = ()) -> Case:
    """Return the case in which each cyclic store has the cheapest first energy, and must end with it.

    The cycle is the studied period, or these `intervals`. Raises the errors of `market_of`, and SolverError.
    """
    return with_cycles_at(case, cyclic_levels_mwh(scenario, case, intervals))


def cyclic_levels_mwh(scenario: Scenario, case: Case, intervals: Sequence[MarketInterval] = ()) -> dict[str, float]:
    """Return the cheapest first energy of each cyclic store, by its id. Raises as `with_closed_cycles` does."""
    cyclic = {row.resource: row for row in case.stores if row.cyclic}
    if not cyclic:
        return {}
    market = market_of(scenario, case, on_chains=False, with_plans=False, intervals=intervals)
    market = market.ahead or market
    names = [site.store.name for site in followers(market.parameters.stores)]
    is_cyclic = np.array([name in cyclic for name in names])
    if not is_cyclic.any():
        return {}
    outlook = OfferTables(market, ()).outlook
    numbers = range(len(market.intervals))
    levels_wh = cyclic_levels_wh(numbers, outlook.period, outlook.followers, outlook.rules, is_cyclic)
    return {
        cyclic[name].id: min(round(level_wh) / MILLION, cyclic[name].max_mwh)
        for name, level_wh in zip(names, levels_wh.tolist(), strict=True)
        if name in cyclic
    }


def with_cycles_at(case: Case, levels_mwh: Mapping[str, float]) -> Case:
    """Return the case in which these stores begin and end with these energies."""
    if not levels_mwh:
        return case
    stores = tuple(
        row._replace(cyclic=False, initial_mwh=levels_mwh[row.id]) if row.id in levels_mwh else row
        for row in case.stores
    )
    return replace(case, stores=stores, refilled=case.refilled.union(levels_mwh))
