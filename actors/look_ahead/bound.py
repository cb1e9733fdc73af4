"""A cost that no plan of the stores is below. It shows how far windows and seams can be from the optimum.

The horizon is cut into stages. Each stage may buy any energy at its start, and sell what is left at its end. If both
sides of a cut use the same price, the stages add up to a lower bound (Lagrangian duality). With the true water values
as prices, that bound is the optimum.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from actors.look_ahead.periods import Period, Spreads, StoreLimits, StoreSite
from actors.look_ahead.program import LookAhead
from coordinator.commitment.model import Worth
from coordinator.market.offers import MICRO, MarketRules
from topology.arrays import FloatArray
from topology.units import W_PER_MW


def selling_at(values_per_mwh: FloatArray, sites: Sequence[StoreSite], stop: int) -> list[Worth]:
    """Return terminal values with one price for all the energy of a store, before the interval `stop`."""
    return [
        Worth(0, ((site.store.physics_in(stop - 1).capacity_wh, round(value * MICRO)),))
        for site, value in zip(sites, values_per_mwh.tolist(), strict=True)
    ]


def buy_first_energy(program: LookAhead, values_per_mwh: FloatArray, sites: Sequence[StoreSite], first: int) -> None:
    """Let a program begin the interval `first` at any level that the stores allow."""
    before = StoreLimits.of([site.store for site in sites], [max(first - 1, 0)])
    program.trade_initial_energy(np.minimum(before.least_wh, before.most_wh)[0], before.most_wh[0], values_per_mwh)


def stage_cost(
    numbers: range,
    periods: Sequence[Period],
    sites: Sequence[StoreSite],
    first_values: FloatArray | None,
    last_values: FloatArray | list[Worth],
    rules: MarketRules,
    repetitions: float,
    spreads: Spreads | None,
) -> float:
    """Return the lowest cost of a stage, plus its first energy, less its last energy. Raises SolverError.

    Without `first_values`, the stores begin with their own energy. Terminal values only constrain the last energy.
    """
    stores = [site.store for site in sites]
    initial_wh = np.array([store.stored_wh for store in stores], dtype=np.float64)
    terminal = last_values if isinstance(last_values, list) else selling_at(last_values, sites, numbers.stop)
    program = LookAhead(periods, sites, StoreLimits.of(stores, numbers), initial_wh, terminal, rules, repetitions)
    if first_values is not None:
        buy_first_energy(program, first_values, sites, numbers.start)
    if spreads:
        program.settle_with(spreads)
    plan = program.plan()
    bought = 0.0 if first_values is None else plan.initial_wh @ first_values
    sold = 0.0 if isinstance(last_values, list) else plan.level_wh[-1] @ last_values
    return float(plan.cost.sum() + (bought - sold) * repetitions / W_PER_MW)
