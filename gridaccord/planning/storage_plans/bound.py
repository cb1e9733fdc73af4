"""A cost that no plan of the stores is below. It shows how far windows and seams can be from the optimum.

The horizon is cut into stages. Each stage may buy any energy at its start, and sell what is left at its end. If both
sides of a cut use the same price, the stages add up to a lower bound (Lagrangian duality). With the true water values
as prices, that bound is the optimum. For a cyclic store, the end of the horizon and its start are such a cut too,
unless one stage has both ends.
A store whose price is NaN does not trade.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from coordinator.market.offers import MICRO, MarketRules
from coordinator.scheduling.model import Worth
from coordinator.scheduling.programs.look_ahead import LookAhead
from coordinator.scheduling.programs.periods import Period, Spreads
from gridaccord.scenario.store_sites import StoreSite, first_energies_wh, store_limits
from topology.arrays import FloatArray
from topology.units import W_PER_MW


def selling_at(
    values_per_mwh: FloatArray, sites: Sequence[StoreSite], stop: int, unsold: Sequence[Worth]
) -> list[Worth]:
    """Return terminal values with one price for all the energy of a store, before the interval `stop`."""
    return [
        worth if np.isnan(value) else Worth(0, ((site.store.physics_in(stop - 1).capacity_wh, round(value * MICRO)),))
        for site, value, worth in zip(sites, values_per_mwh.tolist(), unsold, strict=True)
    ]


def buy_first_energy(program: LookAhead, values_per_mwh: FloatArray, sites: Sequence[StoreSite], first: int) -> None:
    """Let a program begin the interval `first` at any level that the stores allow."""
    before = store_limits([site.store for site in sites], [max(first - 1, 0)])
    program.trade_initial_energy(np.minimum(before.least_wh, before.most_wh)[0], before.most_wh[0], values_per_mwh)


def stage_cost(
    numbers: range,
    periods: Sequence[Period],
    sites: Sequence[StoreSite],
    first_values: FloatArray,
    last_values: FloatArray,
    unsold: Sequence[Worth],
    rules: MarketRules,
    repetitions: float,
    spreads: Spreads | None,
    *,
    is_cycle: bool = False,
) -> float:
    """Return the lowest cost of a stage, plus its first energy, less its last energy. Raises SolverError.

    A store that does not trade begins with its own energy, and its entry of `unsold` constrains its last energy.
    If the stage `is_cycle`, the other stores end as they begin, at the best level, and the cost is exact.
    """
    if is_cycle:
        first_values = np.where(np.isnan(first_values), np.nan, 0.0)
        last_values = first_values
    stores = [site.store for site in sites]
    terminal = selling_at(last_values, sites, numbers.stop, unsold)
    limits = store_limits(stores, numbers)
    # The last limit of a cyclic store is the level that was chosen for it, and the optimum may have another one.
    is_sold = ~np.isnan(last_values)
    limits.least_wh[-1, is_sold] = limits.least_wh[-2:, is_sold].min(axis=0)
    program = LookAhead(periods, sites, limits, first_energies_wh(sites), terminal, rules, repetitions)
    if is_cycle:
        program.trade_initial_energy(*program.close_cycles(is_sold), first_values)
    else:
        buy_first_energy(program, first_values, sites, numbers.start)
    if spreads:
        program.settle_with(spreads)
    plan = program.plan()
    bought = np.nansum(plan.initial_wh * first_values)
    sold = np.nansum(plan.level_wh[-1] * last_values)
    return float(plan.cost.sum() + (bought - sold) * repetitions / W_PER_MW)
