"""The program with which one feeder answers the prices at its head. It knows its own grid, and nothing above it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from coordinator.market.linear_program import Solution
from coordinator.market.offers import MICRO, MarketRules
from coordinator.scheduling.model import Worth
from coordinator.scheduling.programs.look_ahead import LookAhead, Plan
from coordinator.scheduling.programs.periods import Period, PlacedStore, StoreLimits
from topology.arrays import FloatArray, to_whole
from topology.units import W_PER_MW

_SAME_PER_MWH = 1e-4


class Answer(NamedTuple):
    """A feeder's export in each period, the cost of that schedule, and the power by period and store."""

    export_mw: FloatArray
    cost: float
    power_w: FloatArray


class AnsweringProgram(LookAhead):
    """The look-ahead of a feeder. Only its costs change from one answer to the next, so it keeps its rows and basis.

    In each period, the widest step is the parent's. It stands at the head, and the export is 0 in its middle.
    All methods raise SolverError.
    """

    def __init__(
        self,
        periods: Sequence[Period],
        sites: Sequence[PlacedStore],
        limits: StoreLimits,
        initial_wh: FloatArray,
        terminal: Sequence[Worth],
        rules: MarketRules,
    ) -> None:
        super().__init__(periods, sites, limits, initial_wh, terminal, rules, repetitions=1.0)
        steps = zip(self._steps, periods, strict=True)
        self._parent = np.array([columns[period.steps.width_w.argmax()] for columns, period in steps])
        self._fixed_cost = sum(period.steps.offset_micro_per_h / MICRO * period.weight_h for period in periods)
        self._price_per_mwh = np.full(len(periods), np.nan)
        self._has_answered = False
        self._powers = np.append(self._stores.charge, self._stores.discharge)
        self._most_power_mw = self._program.variables.high[self._powers]

    def most_export_mw(self) -> FloatArray:
        """Return the most that the grid lets out in each period, if the stores always have the energy for it."""
        free = np.append(self._stores.missing, self._stores.overflow)
        cost, _, high = self._program.variables
        usual = cost[free], high[free]
        cost[free] = 0
        high[free] = np.inf
        self._update(free)
        self._set_prices(np.full(len(self._parent), self._rules.price_cap_micro_per_mwh / MICRO))
        export_mw = self._export_mw(self._solve(is_estimate=False))
        cost, _, high = self._program.variables
        cost[free], high[free] = usual
        self._update(free)
        return export_mw

    def answer(self, price_per_mwh: FloatArray) -> Answer:
        """Return the schedule that earns most at these prices."""
        is_first = not self._has_answered
        self._has_answered = True
        self._set_prices(price_per_mwh)
        if is_first:
            self.plan()
        solution = self._solution if is_first else self._solve(is_estimate=False)
        values = solution.columns * self._unit_mw
        cost = self._program.variables.cost
        own_cost = values @ np.concatenate([cost, *self._later_costs]) - cost[self._parent] @ values[self._parent]
        power_mw = np.sum([values[columns] * sign for columns, sign in self._stores.power_terms], axis=0)
        total_cost = float(own_cost) * self._mean_weight_h + self._fixed_cost
        return Answer(self._export_mw(solution), total_cost, power_mw * W_PER_MW)

    def _export_mw(self, solution: Solution) -> FloatArray:
        middle_mw = self._program.variables.high[self._parent] / 2
        return np.asarray(middle_mw - solution.columns[self._parent] * self._unit_mw - self._missed_loss_mw(solution))

    def _missed_loss_mw(self, solution: Solution) -> FloatArray:
        """Return the true losses of each period, less those of the tangents at which the passes have ended.

        A tangent lies below the losses. So a mix would prefer the least exact answers, and promise too much export.
        """
        if (passes := self._grid.passes) is None:
            return np.zeros(len(self._parent))
        values_w = solution.columns[: self._feeds.shape[1]] * self._unit_mw * W_PER_MW
        periods = zip(passes.losses, self._grid.flows_w(self._injection_w(values_w)), strict=True)
        true_w = np.array([losses.true_at_buses_w(to_whole(flow_w)).sum() for losses, flow_w in periods])
        return np.asarray((true_w - self._loss_w(values_w).sum(axis=1)) / W_PER_MW)

    def plan_at(self, price_per_mwh: FloatArray) -> Plan:
        """Return an optimum at these prices, with the LMPs and the water values that follow from them."""
        self._set_prices(price_per_mwh)
        return self.plan(prices_last_mw=True)

    def _set_prices(self, price_per_mwh: FloatArray) -> None:
        self._program.variables.cost[self._parent] = price_per_mwh * self._weight[:, 0]
        self._update(self._parent)
        # The set points that have settled for the last answer also serve the same prices.
        if not np.allclose(price_per_mwh, self._price_per_mwh, rtol=0, atol=_SAME_PER_MWH):
            self._grid.renew_feeders()
            self._open_both_directions()
        self._price_per_mwh = price_per_mwh

    def _open_both_directions(self) -> None:
        """A store that would have wasted energy at earlier prices has got one direction. It need not keep that."""
        high = self._program.variables.high
        if (closed := self._powers[high[self._powers] < self._most_power_mw]).size:
            high[self._powers] = self._most_power_mw
            self._update(closed)
