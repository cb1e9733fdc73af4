"""Solves a flowgate program in which some flowgates have a quadratic cost instead of limits, and checks their prices.

The result is that of a linear program, in which each such flowgate has a fixed price: its marginal cost at the optimum.
So the price rule and the certificates apply as usual, and a validator needs no quadratic solver.
"""

from __future__ import annotations

from dataclasses import replace

import numpy as np
import scipy.sparse as sp

from coordinator.market.fixed_point import PRICE_BITS, from_fixed, to_fixed_price
from coordinator.market.flowgate_program import (
    CURVATURE_BITS,
    POWER_UNIT_W,
    FlowgateProgram,
    LazyProgram,
    LazySolution,
    RowCosts,
)
from coordinator.market.offers import MICRO
from coordinator.market.quadratic_program import BOXES_W, quadratic_optimum, with_deviations
from topology.arrays import BoolArray, FloatArray, IntArray, to_whole

_LEAST_TOLERANCE = (MICRO << PRICE_BITS) >> 11
_RELATIVE_BITS = 22
_ROUNDED_W = 128
"""A row's price may miss its marginal cost by 0.0005 per MWh, a share of the largest price, and rounding."""
_GOAL = 1 / 16
"""The solver tries to use only this share of the tolerance."""


def cost_errors(costs: RowCosts, flow_w: IntArray, shadow_price: IntArray, largest_price: int) -> FloatArray:
    """Return how far each row's shadow price is from minus its marginal cost, as a multiple of the tolerance.

    The arithmetic is exact up to the last division, which all machines round alike.
    """
    errors = []
    columns = (flow_w, shadow_price, costs.centre_w, costs.price, costs.curvature)
    for row_w, stated, centre_w, price, curvature in zip(*(column.tolist() for column in columns), strict=True):
        due = price + (curvature * (row_w - centre_w) >> (CURVATURE_BITS - PRICE_BITS))
        rounding = curvature * _ROUNDED_W >> (CURVATURE_BITS - PRICE_BITS)
        errors.append(abs(stated + due) / (_LEAST_TOLERANCE + (largest_price >> _RELATIVE_BITS) + rounding))
    return np.array(errors)


class CurvedProgram(LazyProgram):
    """The lazy program of a round with `costs`. It has all columns."""

    def __init__(self, program: FlowgateProgram, likely: BoolArray | None) -> None:
        if likely is not None:
            likely = likely.copy()
            likely[program.costs.gate] = True
        super().__init__(program, likely, None)
        self._plain = program
        self._no_shift = np.zeros(len(program.row_names))

    def solve_with_costs(self) -> tuple[LazySolution, FloatArray]:
        """Return the optimum, and the shadow prices of the rows with a cost. These stay in the prices of the columns.

        If the published offers cannot balance, the rows get no price. Raises SolverError.
        """
        costs = self._plain.costs
        linear = self.solve_or_relax(self._no_shift)
        if np.rint(linear.imbalance_w).any():
            return linear, np.zeros(len(costs.gate))
        guide_w = self._guide_w()
        marginal = from_fixed(costs.price, PRICE_BITS)
        marginal = marginal + from_fixed(costs.curvature, CURVATURE_BITS) * (guide_w - costs.centre_w)
        self._charge(-marginal)
        attempts = []
        for half_width_w in BOXES_W:
            solved = self._solve_in_box(guide_w, half_width_w)
            # The duals of the box correct the last digits, so that partly accepted steps get exactly their prices.
            shadow_price = solved.shadow_price[costs.gate] - marginal
            attempts.append((self._error(solved, shadow_price), solved, shadow_price))
            if attempts[-1][0] < _GOAL or (len(attempts) > 1 and attempts[-2][0] < min(attempts[-1][0], 1 / 2)):
                break
        _, solved, shadow_price = min(attempts, key=lambda attempt: attempt[0])
        self._charge(shadow_price)
        solved.shadow_price[costs.gate] = 0
        return solved, shadow_price

    def _guide_w(self) -> FloatArray:
        """Return the flows of the rows with a cost at the optimum of the quadratic program."""
        program = self._plain
        costs = program.costs
        centre = (costs.centre_w - program.gate_base_w[costs.gate]) / POWER_UNIT_W
        size_w = max(np.abs(costs.centre_w).max(), np.abs(program.base_w).max() / 16, 1000)
        while True:
            arrays = self._model.arrays
            rows = self._model.solver_rows(program.component_count + np.flatnonzero(np.isin(self._rows, costs.gate)))
            arrays = with_deviations(
                arrays, sp.csr_matrix(arrays.matrix[rows, :]), centre, from_fixed(costs.price, PRICE_BITS) / MICRO
            )
            curvature = np.zeros(len(arrays.cost))
            curvature[-len(centre) :] = from_fixed(costs.curvature, CURVATURE_BITS) * POWER_UNIT_W / MICRO
            columns = quadratic_optimum(arrays, curvature, size_w)
            flow_w = program.factors @ (columns[self._places] * POWER_UNIT_W)
            if not (new := self._violated(flow_w, self._no_shift)).size:
                return np.asarray((program.gate_base_w + flow_w)[costs.gate])
            self._append(new, self._no_shift)
            self._rows = np.concatenate([self._rows, new])

    def _charge(self, shadow_price: FloatArray) -> None:
        """Put these shadow prices of the rows with a cost into the prices of the columns."""
        by_gate = np.zeros(len(self._plain.gate_base_w))
        by_gate[self._plain.costs.gate] = shadow_price
        price = self._plain.price_micro_per_mwh - by_gate @ self._plain.factors
        self._program = replace(self._program, price_micro_per_mwh=price)
        self._model.set_costs(self._places, price / MICRO)

    def _solve_in_box(self, guide_w: FloatArray, half_width_w: float) -> LazySolution:
        """Solve while each row with a curvature stays near its guide."""
        costs = self._plain.costs
        is_curved = costs.curvature > 0
        min_w = self._plain.gate_min_w.copy()
        max_w = self._plain.gate_max_w.copy()
        min_w[costs.gate[is_curved]] = guide_w[is_curved] - half_width_w
        max_w[costs.gate[is_curved]] = guide_w[is_curved] + half_width_w
        self._program = replace(self._program, gate_min_w=min_w, gate_max_w=max_w)
        return self.solve_or_relax(self._no_shift)

    def _error(self, solved: LazySolution, shadow_price: FloatArray) -> float:
        program = self._plain
        flow_w = to_whole((program.gate_base_w + program.factors @ solved.quantity_w)[program.costs.gate])
        largest_micro = np.abs(np.append(solved.energy_price, np.delete(solved.shadow_price, program.costs.gate))).max()
        largest_price = round(largest_micro * 2**PRICE_BITS)
        return float(cost_errors(program.costs, flow_w, to_fixed_price(shadow_price), largest_price).max())
