"""The textbook DC optimal power flow in bus angles (B-theta), with given rows for all further limits."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

import numpy as np
import scipy.sparse as sp

from coordinator.market.central_solution import CentralSolution
from coordinator.market.clearing import Problem, by_field
from coordinator.market.component_balance import balance_of, column_bounds_w
from coordinator.market.couplers import angle_basis
from coordinator.market.curved_losses import PER_MWH, CurvedLosses
from coordinator.market.errors import InfeasibleError
from coordinator.market.fixed_point import PRICE_BITS, to_fixed
from coordinator.market.flowgate_program import POWER_UNIT_W
from coordinator.market.last_mw import SolvedMarket, Supply, is_penalty
from coordinator.market.leftovers import least_leftover_w
from coordinator.market.limits import FlowWeights, Limits
from coordinator.market.linear_program import Algorithm, LinearProgram, ProgramArrays, Solution
from coordinator.market.losses import Losses
from coordinator.market.offers import MICRO
from coordinator.market.outages import public_name
from coordinator.market.prices_before_v7 import duals_alone_v6
from coordinator.market.quadratic_program import LEAST_SIZE_W, exact_optimum, quadratic_optimum, with_deviations
from coordinator.market.sites import (
    injection_at_buses,
    site_entries,
)
from topology.arrays import BoolArray, FloatArray, IntArray, sums_by, to_whole
from topology.dc import DcNetwork
from topology.units import UNLIMITED_W


def solve_angles(
    problem: Problem,
    limits: Sequence[Limits],
    algorithm: Algorithm,
    leftover_w: FloatArray | float = 0.0,
    *,
    marginal_step: int | None = None,
) -> tuple[AngleProgram, Solution]:
    """Return the program with these limits, and its optimum."""
    hard = AngleProgram(problem, limits, elastic=False, algorithm=algorithm, leftover_w=leftover_w)
    if marginal_step is not None:
        hard.start_at(marginal_step)
    try:
        solution = hard.program.solve()
        if hard.largest_shadow_price(solution) <= problem.rules.line_violation_micro_per_mwh:
            return hard, solution
    except InfeasibleError:
        if not np.any(leftover_w) and (least_w := _leftover_w(problem)).any():
            return solve_angles(problem, limits, algorithm, least_w)
    elastic = AngleProgram(problem, limits, elastic=True, algorithm=algorithm, leftover_w=leftover_w)
    return elastic, elastic.program.solve()


def _leftover_w(problem: Problem) -> FloatArray:
    balance = balance_of(problem)
    base_w = sums_by(problem.network.components, fixed_injection_w(problem), balance.components)
    return least_leftover_w(problem.rules, balance, base_w, *column_bounds_w(problem))


def angle_program(
    problem: Problem, limits: Sequence[Limits], elastic: bool, leftover_w: FloatArray | float = 0.0
) -> ProgramArrays:
    """Return the B-theta program of an interval: a balance row for each bus, then a row for each limited branch.

    Columns are bus angles, offer steps and links. With `elastic`, each limited branch gets two more columns for its
    overload, one per direction. Power is in `POWER_UNIT_W`. The rows of `limits` count as further branches. A row
    with a withdrawal comes at the end, with three columns: its power, and its violation in each direction.
    """
    network = problem.network
    steps = problem.steps
    buses = network.bus_count
    limited = np.flatnonzero(_is_limited(network))
    limits = sorted(limits, key=lambda kind: kind.withdrawal is not None)
    weights = FlowWeights.of(limited, limits)
    line_bounds = network.flow_min_w[limited], network.flow_max_w[limited]
    bounds_w = np.hstack([line_bounds, *(kind.bounds_w(network) for kind in limits)])
    low, high = _unbounded((bounds_w - weights.values(network.shift_flow_w)) / POWER_UNIT_W)
    demand = (-fixed_injection_w(problem) - network.shift_injection_w) / POWER_UNIT_W
    demand[network.references] += leftover_w / POWER_UNIT_W
    penalty = problem.rules.line_violation_micro_per_mwh / MICRO
    columns = _Columns()

    angle_bound = np.full(buses, np.inf)
    angle_bound[network.references] = 0.0
    tolled = [kind for kind in limits if isinstance(kind, Losses) and kind.toll is not None]
    columns.add(sum((_cost_of_angles(network, kind) for kind in tolled), np.zeros(buses)), -angle_bound, angle_bound)
    laplacian = network.laplacian
    columns.enter(
        laplacian.indices.astype(np.int64),
        np.repeat(np.arange(buses), np.diff(laplacian.indptr)),
        -laplacian.data / POWER_UNIT_W,
    )
    per_angle = weights.weight * (network.susceptance_w_per_rad / POWER_UNIT_W)[weights.line]
    columns.enter(buses + weights.row, network.from_bus[weights.line], per_angle)
    columns.enter(buses + weights.row, network.to_bus[weights.line], -per_angle)

    columns.add(steps.price_micro_per_mwh / MICRO, 0.0, steps.width_w / POWER_UNIT_W)
    columns.enter(*site_entries(network, steps.bus))
    links = np.arange(len(network.link_ids))
    columns.add(np.zeros(len(links)), network.link_min_w / POWER_UNIT_W, network.link_max_w / POWER_UNIT_W)
    columns.enter(network.link_to, links, 1.0)
    columns.enter(network.link_from, links, -1.0)

    def add_violations(rows: IntArray, *signs: float) -> None:
        for sign in signs:
            columns.add(np.full(len(rows), penalty), 0.0, np.inf)
            columns.enter(rows, np.arange(len(rows)), sign)

    withdrawals = [withdrawal for kind in limits if (withdrawal := kind.withdrawal) is not None]
    first = buses + weights.rows - sum(len(withdrawal.range_w) for withdrawal in withdrawals)
    if elastic:
        add_violations(np.arange(buses, first), 1.0, -1.0)
    for shares, range_w in withdrawals:
        zones = np.arange(len(range_w))
        columns.add(np.zeros(len(zones)), -range_w / POWER_UNIT_W, range_w / POWER_UNIT_W)
        bus, zone = shares.nonzero()
        columns.enter(bus, zone, -shares[bus, zone])
        columns.enter(first + zones, zones, -1.0)
        add_violations(first + zones, -1.0, 1.0)
        first += len(zones)
    return columns.program(np.append(demand, low), np.append(demand, high))


class _Columns:
    """Collects groups of columns for one matrix. Stacking a small matrix for each would take longer than solving."""

    def __init__(self) -> None:
        self._groups: list[FloatArray] = []
        self._entries: list[tuple[IntArray, IntArray, FloatArray]] = []
        self._first = 0
        self._count = 0

    def add(self, cost: FloatArray, lower: FloatArray | float, upper: FloatArray | float) -> None:
        group = np.empty((3, len(cost)))
        group[0] = cost
        group[1] = lower
        group[2] = upper
        self._groups.append(group)
        self._first = self._count
        self._count += len(cost)

    def enter(self, row: IntArray, column: IntArray, value: FloatArray | float) -> None:
        """Add entries of the last group, whose first column counts as 0."""
        self._entries.append((row, self._first + column, np.full(len(row), value)))

    def program(self, row_lower: FloatArray, row_upper: FloatArray) -> ProgramArrays:
        row, column, value = map(np.concatenate, zip(*self._entries, strict=True))
        matrix = sp.coo_matrix((value, (row, column)), (len(row_lower), self._count)).tocsc()
        matrix.eliminate_zeros()
        cost, lower, upper = np.hstack(self._groups)
        return ProgramArrays(cost, matrix, row_lower, row_upper, lower, upper)


def _flow_per_angle(network: DcNetwork, lines: IntArray) -> sp.coo_matrix:
    per_angle = network.susceptance_w_per_rad[lines] / POWER_UNIT_W
    places = np.tile(np.arange(len(lines)), 2), np.append(network.from_bus[lines], network.to_bus[lines])
    return sp.coo_matrix((np.append(per_angle, -per_angle), places), (len(lines), network.bus_count))


def _cost_of_angles(network: DcNetwork, losses: Losses) -> FloatArray:
    """Return the cost of each angle in `angle_program`. A toll is a shadow price, so a positive one pays for flow."""
    per_angle = network.susceptance_w_per_rad / POWER_UNIT_W * (losses.line_toll(network.branch_count) / PER_MWH)
    at_start, at_end = (np.bincount(bus, per_angle, network.bus_count) for bus in (network.from_bus, network.to_bus))
    return np.asarray(at_end - at_start, dtype=np.float64)


def _is_limited(network: DcNetwork) -> BoolArray:
    return np.asarray((network.flow_min_w > -UNLIMITED_W) | (network.flow_max_w < UNLIMITED_W))


def fixed_injection_w(problem: Problem) -> IntArray:
    """Return the injection at each bus if no offer step is accepted."""
    return injection_at_buses(problem.network, -problem.steps.withdrawal_w)


class AngleProgram:
    """The linear program of `angle_program`, loaded into the solver."""

    def __init__(
        self,
        problem: Problem,
        limits: Sequence[Limits],
        *,
        elastic: bool,
        algorithm: Algorithm,
        leftover_w: FloatArray | float = 0.0,
    ) -> None:
        self._problem, self._limits, self._elastic = problem, limits, elastic
        self._limited = np.flatnonzero(_is_limited(problem.network))
        buses, rows = problem.network.bus_count, sum(len(one) for one in limits if one.withdrawal is None)
        self._limit_rows = slice(buses, buses + len(self._limited) + rows)
        self._leftover_w = leftover_w
        self._arrays = angle_program(problem, limits, elastic, leftover_w)
        self.program = LinearProgram(*self._arrays, algorithm=algorithm)

    def start_at(self, marginal_step: int) -> None:
        """Begin with the basis of an optimum in which no limit binds, and in which this step sets the price."""
        network = self._problem.network
        columns = len(self._arrays.cost)
        is_basic = np.zeros(columns + len(self._arrays.row_lower), dtype=np.bool_)
        is_basic[: network.bus_count] = True
        is_basic[network.references] = False
        is_basic[network.bus_count + marginal_step] = True
        is_basic[columns:][self._limit_rows] = True
        first = network.bus_count + self._problem.steps.count + len(network.link_ids)
        for zones in (len(kind) for kind in self._limits if kind.withdrawal is not None):
            # The power of each zone is followed by two columns for its violation.
            is_basic[first : first + zones] = True
            first += 3 * zones
        self.program.start_with(is_basic)

    def curved_optimum(
        self, series: CurvedLosses | None, step_curvature: FloatArray | None, *, is_hasty: bool = False
    ) -> Solution:
        """Return the optimum with the curvature of losses and steps. The program keeps the marginal costs there."""
        network = self._problem.network
        arrays = self._arrays
        buses = network.bus_count
        curvature = np.zeros(len(arrays.cost))
        if step_curvature is not None:
            curvature[buses : buses + len(step_curvature)] = step_curvature * POWER_UNIT_W / MICRO
        of_lines, centre_w = series.of_lines(network.branch_count) if series else np.zeros((2, network.branch_count))
        lines = np.flatnonzero(of_lines)
        centre = (centre_w - network.shift_flow_w)[lines] / POWER_UNIT_W
        curved = with_deviations(arrays, _flow_per_angle(network, lines), centre)
        size_w = max(
            np.abs(centre_w).max(initial=0), self._problem.steps.withdrawal_w.max(initial=0) / 16, LEAST_SIZE_W
        )
        of_moves = of_lines[lines] * POWER_UNIT_W / PER_MWH
        hessian = sp.csc_matrix(sp.diags(np.append(curvature, of_moves)))
        basis = sp.block_diag([angle_basis(network, POWER_UNIT_W), sp.identity(len(curved.cost) - buses)], format="csc")
        curved = curved._replace(cost=curved.cost @ basis, matrix=curved.matrix @ basis)
        guide, _ = quadratic_optimum(curved, hessian, size_w, is_hasty=is_hasty)
        guide, moves = np.split(basis @ guide, [len(arrays.cost)])
        cost = arrays.cost + curvature * guide
        if series is not None:
            move_w = np.zeros(network.branch_count)
            move_w[lines] = moves * POWER_UNIT_W
            losses = series.after_move(move_w)
            self._limits = [losses if isinstance(kind, Losses) else kind for kind in self._limits]
            cost[:buses] = _cost_of_angles(network, losses)
        self._arrays = arrays._replace(cost=cost)
        self.program.set_costs(np.arange(len(cost)), cost)
        return exact_optimum(self.program, self._arrays, guide, np.arange(len(cost)))

    def with_chosen_prices(self, optimum: Solution) -> Solution:
        """Return the optimum with the duals of the price rule. A component is eased at its reference bus."""
        network = self._problem.network
        rules = self._problem.rules
        balance = balance_of(self._problem)
        is_offer = rules.are_offers(self._problem.steps.price_micro_per_mwh)
        is_offer = np.pad(is_offer, (network.bus_count, len(network.link_ids)), constant_values=True)
        rows: list[tuple[Limits | None, int]] = [(None, line) for line in self._limited.tolist()]
        rows += [(kind, row) for kind in self._limits for row in range(len(kind))]
        unscaled = np.ones(network.bus_count + len(self._limited))
        market = SolvedMarket(
            balances=network.references,
            limits=np.r_[self._limit_rows],
            name_of_limit=lambda row: public_name(network, *rows[row - network.bus_count]),
            supply=Supply(network.references[balance.row], network.bus_count + balance.column, balance.coefficient),
            is_offer=is_offer,
            accepted_w=optimum.columns[: len(is_offer)] * POWER_UNIT_W,
            most_grain_w=rules.most_grain_w,
            at_cap=network.bus_count + rules.at_cap(self._problem.steps.price_micro_per_mwh),
            anchors=network.bus_count + self._problem.steps.anchors,
            most_miss_w=rules.most_miss_w,
            step_count=self._problem.steps.count,
            limits_w=np.array([self._arrays.row_lower, self._arrays.row_upper]) * POWER_UNIT_W,
            row_weights=np.concatenate([unscaled, *(kind.row_weights for kind in self._limits)]),
        )
        if not rules.has_grain:
            return replace(optimum, duals=duals_alone_v6(self.program, market, balance, self._arrays))
        return replace(optimum, duals=self.program.chosen_duals(market, POWER_UNIT_W, optimum=optimum))

    def largest_shadow_price(self, solution: Solution) -> float:
        """Return the largest magnitude of a shadow price, in micro-units per MWh."""
        return float(np.abs(solution.duals[self._limit_rows]).max(initial=0.0)) * MICRO

    def result(self, solution: Solution) -> CentralSolution:
        network, steps = self._problem.network, self._problem.steps
        buses, links, limited = network.bus_count, len(network.link_ids), self._limited
        ceiling, power_w = self._problem.rules.line_violation_micro_per_mwh, solution.columns * POWER_UNIT_W
        mu, rows = np.clip(solution.duals[buses:] * MICRO, -ceiling, ceiling), self._limit_rows.stop - buses
        # The solver's noise can point to a side without a limit, where a certificate allows no shadow price.
        mu[np.isinf(np.where(mu > 0, self._arrays.row_lower[buses:], self._arrays.row_upper[buses:]))] = 0
        stretch_w, rest_w = np.split(power_w[buses + steps.count + links :], [2 * rows * self._elastic])
        excess_w = stretch_w.reshape(2, -1).sum(axis=0) if self._elastic else np.zeros(rows)
        excess_w *= is_penalty(mu[:rows], ceiling)
        shadow, violation = np.zeros(network.branch_count), np.zeros(network.branch_count)
        shadow[limited], violation[limited] = mu[: len(limited)], excess_w[: len(limited)]
        solved, first = [], len(limited)
        for one in self._limits:
            own, first = slice(first, first + len(one)), first + len(one)
            if one.withdrawal is None:
                solved.append(one.solved(to_fixed(mu[own], PRICE_BITS), to_whole(excess_w[own])))
                continue
            withdrawn_w, short_w, over_w = to_whole(rest_w[: 3 * len(one)]).reshape(3, -1)
            solved.append(one.solved(to_fixed(mu[own], PRICE_BITS), short_w + over_w, withdrawn_w))
            rest_w = rest_w[3 * len(one) :]
        outages, losses, others = by_field(solved)
        if losses is not None:
            # A zone that can lose nothing has an empty row. The solver may give it any price, even the penalty.
            has_slopes = np.isin(np.arange(len(losses)), losses.zone_of_end[losses.slope != 0])
            is_empty = ~has_slopes & (losses.range_w == 0) & (losses.violation_w == 0)
            losses = losses.solved(losses.shadow_price * ~is_empty, losses.violation_w)
        # Tolls only steer the flows, so the cost leaves them out.
        objective = solution.objective - float(self._arrays.cost[:buses] @ solution.columns[:buses])
        return CentralSolution(
            accepted_w=power_w[buses : buses + steps.count],
            link_w=power_w[buses + steps.count : buses + steps.count + links],
            energy_price=solution.duals[network.references] * MICRO,
            shadow_price=shadow,
            violation_w=violation,
            objective_micro_per_h=objective * POWER_UNIT_W + steps.offset_micro_per_h,
            seconds=0.0,
            outages=outages,
            losses=losses,
            others=others,
            leftover_w=self._leftover_w,
        )


def _unbounded(limits: FloatArray) -> FloatArray:
    """Replace limits at the `UNLIMITED_W` sentinel by infinity for the solver."""
    return np.where(np.abs(limits) * POWER_UNIT_W >= 0.5 * UNLIMITED_W, np.copysign(np.inf, limits), limits)
