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
    FactorsBySite,
    FlowgateProgram,
    LazyProgram,
    LazySolution,
    RowCosts,
)
from coordinator.market.linear_program import ProgramArrays
from coordinator.market.offers import MICRO
from coordinator.market.quadratic_program import BOXES_W, LEAST_SIZE_W, quadratic_optimum
from topology.arrays import BoolArray, FloatArray, IntArray, to_whole

_LEAST_TOLERANCE = (MICRO << PRICE_BITS) >> 11
_RELATIVE_BITS = 22
_ROUNDED_W = 128
"""A row's price may miss its marginal cost by 0.0005 per MWh, a share of the largest price, and rounding."""
_FEW_COLUMNS = 150
_NEAR_PRICE_SHARE = 0.03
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
        guide_w = self._guide_w(linear)
        marginal = _marginal_micro(costs, guide_w)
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

    def _guide_w(self, linear: LazySolution) -> FloatArray:
        """Return the flows of the rows with a cost at the optimum of the quadratic program.

        Only columns near the margin move from the `linear` optimum. Others join them once they would gain by moving.
        """
        program = self._plain
        costs = program.costs
        start_w = linear.quantity_w
        near = _NEAR_PRICE_SHARE * np.abs(linear.energy_price).max()
        is_moving = (np.abs(self.gain_micro(linear)) <= near + 1) & (program.lower_w < program.upper_w)
        is_moving |= len(start_w) <= _FEW_COLUMNS
        while True:
            solved = _solve_quadratic(program, start_w, np.flatnonzero(is_moving), np.setdiff1d(self._rows, costs.gate))
            flow_w = program.factors @ solved.quantity_w
            gain = self.gain_micro(solved)
            room_w = np.where(gain > 0, program.upper_w - start_w, start_w - program.lower_w)
            joins = ~is_moving & (np.abs(gain) > 1) & (room_w > 1)
            new = self._violated(flow_w, self._no_shift)
            if not (new.size or joins.any()):
                return np.asarray((program.gate_base_w + flow_w)[costs.gate])
            is_moving |= joins | ((np.abs(gain) <= near) & (program.lower_w < program.upper_w))
            if new.size:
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


def _solve_quadratic(program: FlowgateProgram, start_w: FloatArray, moving: IntArray, gates: IntArray) -> LazySolution:
    """Return the optimum if only these columns move from a balanced dispatch, and only these flowgates have limits.

    The variables are the move of each column, the move at each of their sites, and the overloads in both directions.
    """
    factors = program.factors
    costs = program.costs
    site, of_costs, of_limits = _by_site(program, moving, gates)
    steps, count, limits, balances = len(moving), of_costs.shape[1], len(gates), program.component_count
    flow_w = program.gate_base_w + factors @ start_w
    curvature = from_fixed(costs.curvature, CURVATURE_BITS)
    marginal = _marginal_micro(costs, flow_w[costs.gate])
    weighted = of_costs.T * curvature if isinstance(of_costs, np.ndarray) else of_costs.T @ sp.diags(curvature)
    hessian = sp.coo_matrix(sp.triu(sp.coo_array(weighted @ of_costs)), dtype=np.float64)
    hessian.data = hessian.data * POWER_UNIT_W / MICRO
    width = steps + count + 2 * limits
    of_steps = program.balance.matrix_with_slacks()[:, moving].tocoo()
    at_sites = np.arange(count)
    overloads = np.arange(2 * limits)
    entries = (
        (of_steps.row, of_steps.col, of_steps.data),
        (balances + of_limits.row, steps + of_limits.col, of_limits.data),
        (balances + np.tile(np.arange(limits), 2), steps + count + overloads, np.repeat([1.0, -1.0], limits)),
        (balances + limits + site, np.arange(steps), np.ones(steps)),
        (balances + limits + at_sites, steps + at_sites, -np.ones(count)),
    )
    row, column, value = map(np.concatenate, zip(*entries, strict=True))
    room_w = np.array([program.gate_min_w, program.gate_max_w])[:, gates] - flow_w[gates]
    row_bounds_w = np.hstack([np.zeros((2, balances)), room_w, np.zeros((2, count))])
    of_columns_w = np.array([program.lower_w, program.upper_w])[:, moving] - start_w[moving]
    bounds_w = np.hstack([of_columns_w, np.tile([[-np.inf], [np.inf]], count), np.tile([[0], [np.inf]], 2 * limits)])
    penalty = np.full(2 * limits, program.line_violation_micro_per_mwh)
    arrays = ProgramArrays(
        np.concatenate([program.price_micro_per_mwh[moving], marginal @ of_costs, penalty]) / MICRO,
        sp.csc_matrix((value, (row, column)), (balances + limits + count, width)),
        *row_bounds_w / POWER_UNIT_W,
        *bounds_w / POWER_UNIT_W,
    )
    size_w = max(float(np.abs(costs.centre_w).max()), float(np.abs(program.base_w).max()) / 16, LEAST_SIZE_W)
    placed = sp.csc_matrix((hessian.data, (steps + hessian.row, steps + hessian.col)), (width, width))
    columns, duals = quadratic_optimum(arrays, placed, size_w)
    quantity_w = start_w.copy()
    quantity_w[moving] += columns[:steps] * POWER_UNIT_W
    shadow_price = np.zeros(len(flow_w))
    shadow_price[gates] = duals[balances : balances + limits] * MICRO
    shadow_price[costs.gate] = -marginal - curvature * (of_costs @ columns[steps : steps + count] * POWER_UNIT_W)
    return LazySolution(quantity_w, duals[:balances] * MICRO, shadow_price, np.zeros(balances), np.zeros(len(flow_w)))


def _by_site(
    program: FlowgateProgram, moving: IntArray, gates: IntArray
) -> tuple[IntArray, FloatArray | sp.csr_matrix, sp.coo_matrix]:
    """Return the site of each moving column, and the factors of the sites on the rows with a cost and on `gates`.

    In the sparse program of a tree, each column counts as a site.
    """
    factors = program.factors
    if isinstance(factors, FactorsBySite):
        sites, site = np.unique(factors.site[moving], return_inverse=True)
        return site, factors.part(program.costs.gate, sites), sp.coo_matrix(factors.part(gates, sites))
    of_moving = sp.csr_matrix(sp.csc_matrix(factors)[:, moving])
    return np.arange(len(moving)), of_moving[program.costs.gate], of_moving[gates].tocoo()


def cost_of_rows(costs: RowCosts, flow_w: FloatArray) -> float:
    """Return the cost of these flows beyond that of the centres, in W * micro-units per MWh."""
    return float(_marginal_micro(costs, (flow_w + costs.centre_w) / 2) @ (flow_w - costs.centre_w))


def _marginal_micro(costs: RowCosts, flow_w: FloatArray) -> FloatArray:
    """Return the marginal cost of each row at these flows, in micro-units per MWh."""
    return from_fixed(costs.price, PRICE_BITS) + from_fixed(costs.curvature, CURVATURE_BITS) * (flow_w - costs.centre_w)
