"""Central clearing by one solver that knows the whole problem: the reference for the coupling.

`solve_central` solves the textbook DC optimal power flow in bus angles (B-theta). `solve_central_flowgates` uses the
method of the coupling, but without regions and messages: it adds a limit only when a flow exceeds that limit. Compare
its speed with the coupling's to see how much time regions and messages add. Both functions return floats.
`rounded_clearing` turns these floats into integers, which `certificate.verify` can check.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import numpy as np
import scipy.sparse as sp

from coordinator.market.clearing import Clearing, Problem, by_field, first_limits, rounded_balanced
from coordinator.market.component_balance import balance_of, column_bounds_w
from coordinator.market.couplers import angle_basis
from coordinator.market.curved_losses import MOST_PASSES, PER_MWH, CurvedLosses, Moves
from coordinator.market.errors import InfeasibleError, SolverError
from coordinator.market.fixed_point import ANGLE_BITS, PRICE_BITS, from_fixed, to_fixed
from coordinator.market.flowgate_prices import solve_flowgates
from coordinator.market.flowgate_program import POWER_UNIT_W, FlowgateProgram, Optimum
from coordinator.market.last_mw import SolvedMarket, Supply, is_penalty
from coordinator.market.leftovers import least_leftover_w
from coordinator.market.limits import FlowWeights, Limits
from coordinator.market.linear_program import Algorithm, LinearProgram, ProgramArrays, Solution
from coordinator.market.link_directions import Directions, opposite_links
from coordinator.market.losses import Losses
from coordinator.market.near_bounds import own_tolerance_w
from coordinator.market.offers import MICRO
from coordinator.market.outages import NO_OUTAGE_LIMITS, OutageLimits, public_name
from coordinator.market.prices_before_v7 import duals_alone_v6
from coordinator.market.quadratic_program import LEAST_SIZE_W, exact_optimum, quadratic_optimum, with_deviations
from coordinator.market.sites import (
    component_at_sites,
    converted_steps,
    injection_at_buses,
    rounding_w,
    site_entries,
    site_matrix,
    values_at_sites,
)
from coordinator.market.voltages import Voltages
from topology.arrays import BoolArray, FloatArray, IntArray, sums_by, to_whole
from topology.dc import DcNetwork, PowerTransferFactors
from topology.units import UNLIMITED_W

MAXIMUM_ROUNDS = 60
UNSETTLED = f"outages, losses and voltages have not settled after {MAXIMUM_ROUNDS} rounds; check the data of the lines"


@dataclass(frozen=True)
class CentralSolution:
    """The result of a central solve in floats: power in W, prices in micro-units per MWh.

    `energy_price` is the price at the reference bus (the first) of each component. `seconds` is wall time.
    """

    accepted_w: FloatArray
    link_w: FloatArray
    energy_price: FloatArray
    shadow_price: FloatArray
    violation_w: FloatArray
    objective_micro_per_h: float
    seconds: float
    rounds: int = 1
    outages: OutageLimits = NO_OUTAGE_LIMITS
    losses: Losses | None = None
    others: tuple[Limits, ...] = ()
    has_curvature: BoolArray | bool = False
    """True for each line whose losses cost money. Equal offers must not move its flow."""
    leftover_w: FloatArray | float = 0.0
    """The surplus that each component keeps (see `leftovers`)."""
    flow_w: IntArray = field(default_factory=lambda: np.zeros(0, dtype=np.int64))
    """The flow on each line, if `solve_central` has found the solution."""


class Start(NamedTuple):
    """The solution of a similar problem on the same network, and a guess of the new LMPs in micro-units per MWh."""

    solution: CentralSolution
    price: FloatArray


Choice = Callable[[Problem, CentralSolution, FloatArray], tuple[CentralSolution, FloatArray]]
"""A function that replaces an optimum and the columns of its `angle_program` by equally good ones."""


def solve_central(
    problem: Problem,
    algorithm: Algorithm = "simplex",
    outages: OutageLimits = NO_OUTAGE_LIMITS,
    choose: Choice | None = None,
    *,
    prices_last_mw: bool = False,
    step_curvature: FloatArray | None = None,
    start: Start | None = None,
    marginal_step: int | None = None,
    refines_prices: bool = True,
) -> CentralSolution:
    """Solve the B-theta linear program.

    The first attempt enforces all line limits. It fails if there is no feasible dispatch, or if a shadow price exceeds
    the line violation price of the market rules. A second attempt then makes the limits elastic: a flow may exceed its
    limit, and the excess costs the line violation price. Raises SolverError if no optimum is proven.

    The program is solved again until it has the rows of all kinds of limits that matter, produces its losses,
    and uses no link both ways.
    It begins with the limits in `outages`. Without `prices_last_mw`, the solver chooses among optimal prices.
    With `step_curvature`, the price of each step rises by so many micro-units per MWh with each accepted W.
    With a `start`, the passes begin at its losses and voltages, and each pass refines both.
    Without `refines_prices`, each pass refines both too, and they end once a certificate would accept the losses.
    `marginal_step` is a guess of the step that sets the price. If few limits bind, it saves most of the solver's work.
    """
    started, needed = time.perf_counter(), NeededRows(problem, outages, start, refines_prices=refines_prices)
    network = problem.network
    directions = Directions.of(problem.rules, network.link_ids)
    number = 0
    while needed.rounds < MAXIMUM_ROUNDS:
        number += 1
        program, optimum = _solve_angles(problem, needed.limits, algorithm, marginal_step=marginal_step)
        if needed.is_jumping(optimum.columns) or step_curvature is not None:
            optimum = program.curved_optimum(needed.series, step_curvature, is_hasty=start is not None)
        if prices_last_mw:
            optimum = program.with_chosen_prices(optimum)
        solution = program.result(optimum)
        columns = optimum.columns
        if needed.series is not None:
            solution = replace(solution, has_curvature=needed.series.of_lines(problem.network.branch_count)[0] > 0)
        if choose is not None:
            solution, columns = choose(problem, solution, columns)
        lmp = optimum.duals[: problem.network.bus_count] * PER_MWH
        if needed.extend(columns, solution.losses, lmp):
            continue
        if (following := directions.following(solution.link_w)) is not None:
            directions = following
            problem = replace(problem, network=directions.applied_to(network))
            needed = NeededRows(problem, outages, start, refines_prices=refines_prices)
            continue
        flow_w = _whole_flow_w(problem.network, columns)
        if needed.series is not None and solution.losses is not None:
            solution = replace(solution, losses=solution.losses.in_slopes(flow_w))
        return replace(solution, seconds=time.perf_counter() - started, rounds=number, flow_w=flow_w)
    raise SolverError(UNSETTLED)


class NeededRows:
    """The rows of each kind of limit that the solutions of a problem have needed so far."""

    def __init__(
        self,
        problem: Problem,
        outages: OutageLimits = NO_OUTAGE_LIMITS,
        start: Start | None = None,
        *,
        refines_prices: bool = True,
    ) -> None:
        self._problem, self.limits = problem, _given_limits(problem, outages)
        self._searches = {
            kind: one.search(problem.network, problem.rules)
            for kind, one in enumerate(self.limits)
            if not any(one is given for given in (problem.losses, *problem.given))
        }
        first = Losses.first(problem.network) if problem.losses is None and problem.rules.curves_losses else None
        self.series = None if first is None else CurvedLosses.none_yet(first)
        """The last pass of Newton's method, if that method finds the losses."""
        self._moves = Moves()
        self.rounds = 0
        self._refines_all = start is not None or not refines_prices
        self._refines_prices = refines_prices
        if start is not None:
            self._begin_at(start)

    def _begin_at(self, start: Start) -> None:
        earlier = start.solution
        for kind, limits in enumerate(self.limits):
            if isinstance(limits, Voltages):
                self.limits[kind] = next(known for known in earlier.others if isinstance(known, Voltages)).restarted()
            # A zone that has lacked the supply for its losses must try again from its first pass.
            elif isinstance(limits, Losses) and self.series and earlier.losses and not earlier.losses.violation_w.any():
                first = replace(limits, of_feeders=earlier.losses.of_feeders)
                self.series = CurvedLosses.at(first, earlier.flow_w, start.price[limits.ends.bus] * (PER_MWH / MICRO))
                self.limits[kind] = self.series.losses

    def is_jumping(self, columns: FloatArray) -> bool:
        """Return whether the passes need the curvature of losses, given the optimum without it."""
        if self.series is None:
            return False
        return self._moves.need_curvature(self.series.cost_of_move(_whole_flow_w(self._problem.network, columns)))

    def extend(self, columns: FloatArray, losses: Losses | None = None, lmp: FloatArray | None = None) -> bool:
        """Add what a solution of `angle_program` shows to be missing. Return False if the solution is final.

        `losses` are those of the solution, and `lmp` its prices in fixed point. Newton's method needs both.
        """
        self.rounds += 1
        network, steps = self._problem.network, self._problem.steps.count
        flow_w = network.flow_w(columns[: network.bus_count])
        has_changed = False
        for kind, search in self._searches.items():
            if self.limits[kind].follows_dispatch:
                power_w = to_whole(columns[network.bus_count :][: steps + len(network.link_ids)] * POWER_UNIT_W)
                operation = self._problem.operation(power_w[:steps], power_w[steps:])
                self.limits[kind] = self.limits[kind].at(operation)
            known = losses if losses is not None and isinstance(self.limits[kind], Losses) else self.limits[kind]
            known = known.beside(self.limits)
            if self.series is not None and isinstance(known, Losses) and lmp is not None:
                better: Limits | None = self._next_losses(self.series, known, to_whole(flow_w), lmp)
            else:
                better = search(known, flow_w)
            if better is not None:
                self.limits[kind] = better
                has_changed = True
                if not self._refines_all:
                    break
        return has_changed

    def _next_losses(self, series: CurvedLosses, solved: Losses, flow_w: IntArray, lmp: FloatArray) -> Losses | None:
        must_end = self._moves.count >= MOST_PASSES or self.rounds > MAXIMUM_ROUNDS * 3 // 4
        must_end |= not self._refines_prices
        if (better := series.following(solved, flow_w, lmp, self._problem.rules, must_end=must_end)) is None:
            return None
        self._moves.add(series.cost_of_move(flow_w))
        self.series = better
        return better.losses


def _whole_flow_w(network: DcNetwork, columns: FloatArray) -> IntArray:
    return to_whole(network.flow_w(columns[: network.bus_count]))


def _given_limits(problem: Problem, outages: OutageLimits) -> list[Limits]:
    """Return the first rows of each kind, except where rows are given. Kinds with a withdrawal come last."""
    given: dict[type[Limits], Limits | None] = {OutageLimits: outages, Losses: problem.losses}
    given |= {type(one): one for one in problem.given}
    limits = (given.get(type(one)) or one for one in first_limits(problem.network))
    return sorted(limits, key=lambda one: one.withdrawal is not None)


def _solve_angles(
    problem: Problem,
    limits: Sequence[Limits],
    algorithm: Algorithm,
    leftover_w: FloatArray | float = 0.0,
    *,
    marginal_step: int | None = None,
) -> tuple[_AngleProgram, Solution]:
    """Return the program with these limits, and its optimum."""
    hard = _AngleProgram(problem, limits, elastic=False, algorithm=algorithm, leftover_w=leftover_w)
    if marginal_step is not None:
        hard.start_at(marginal_step)
    try:
        solution = hard.program.solve()
        if hard.largest_shadow_price(solution) <= problem.rules.line_violation_micro_per_mwh:
            return hard, solution
    except InfeasibleError:
        if not np.any(leftover_w) and (least_w := _leftover_w(problem)).any():
            return _solve_angles(problem, limits, algorithm, least_w)
    elastic = _AngleProgram(problem, limits, elastic=True, algorithm=algorithm, leftover_w=leftover_w)
    return elastic, elastic.program.solve()


def _leftover_w(problem: Problem) -> FloatArray:
    balance = balance_of(problem)
    base_w = sums_by(problem.network.components, _fixed_w(problem), balance.components)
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
    demand = (-_fixed_w(problem) - network.shift_injection_w) / POWER_UNIT_W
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


def _fixed_w(problem: Problem) -> IntArray:
    """Return the injection at each bus if no offer step is accepted."""
    return injection_at_buses(problem.network, -problem.steps.withdrawal_w)


class _AngleProgram:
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
        # Tolls only steer the flows. Nobody bears them as a cost.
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


def solve_central_flowgates(problem: Problem) -> CentralSolution:
    """Solve the flowgate program of the whole network, adding the limits of overloaded lines until all limits hold.

    Every round adds at least one line, so the loop terminates. Raises SolverError after `MAXIMUM_ROUNDS`. A network
    with other kinds of limits, or with links that could run both ways at once, is passed on to `solve_central`.
    """
    started = time.perf_counter()
    network, steps = problem.network, problem.steps
    if first_limits(network) or opposite_links(network.link_ids).size:
        return solve_central(problem)
    transfer = PowerTransferFactors(network)
    step_count, link_count = steps.count, len(network.link_ids)
    balance = balance_of(problem)
    nothing = np.zeros(balance.components, dtype=np.int64)
    gates = np.zeros(0, dtype=np.int64)
    rows = np.zeros((0, network.bus_count))
    likely = np.zeros(0, dtype=np.bool_)
    fixed_w = _fixed_w(problem).astype(np.float64)
    for number in range(1, MAXIMUM_ROUNDS + 1):
        shift_w = network.shift_flow_w[gates] + rows @ network.shift_injection_w
        program = FlowgateProgram(
            price_micro_per_mwh=np.concatenate([steps.price_micro_per_mwh.astype(np.float64), np.zeros(link_count)]),
            lower_w=np.concatenate([np.zeros(step_count), network.link_min_w]),
            upper_w=np.concatenate([steps.width_w, network.link_max_w]).astype(np.float64),
            balance=balance,
            factors=np.hstack(
                [values_at_sites(network, rows)[:, steps.bus], rows[:, network.link_to] - rows[:, network.link_from]]
            ),
            base_w=np.asarray(np.bincount(network.components, weights=fixed_w), dtype=np.float64),
            gate_base_w=rows @ fixed_w + shift_w,
            gate_min_w=network.flow_min_w[gates].astype(np.float64),
            gate_max_w=network.flow_max_w[gates].astype(np.float64),
            row_names=[str(c) for c in range(balance.components)]
            + [public_name(network, None, g) for g in gates.tolist()],
            line_violation_micro_per_mwh=problem.rules.line_violation_micro_per_mwh,
            unpublished_more_w=nothing,
            unpublished_less_w=nothing,
            firm_micro_per_mwh=problem.rules.firm_micro_per_mwh,
            rules=problem.rules,
            anchors=steps.anchors,
        )
        optimum = solve_flowgates(program, likely)
        accepted, link = optimum.quantity_w[:step_count], optimum.quantity_w[step_count:]
        flows = _flows(problem, transfer, accepted, link)
        excess = np.maximum(flows - network.flow_max_w, network.flow_min_w - flows)
        excess[gates] = -np.inf
        near_w = own_tolerance_w(network.flow_min_w, network.flow_max_w, problem.rules.most_miss_w)
        violated = np.flatnonzero(excess > problem.rules.overload_w() - near_w)
        if not violated.size:
            _check_balanced(problem, optimum)
            shadow, violation = np.zeros(network.branch_count), np.zeros(network.branch_count)
            shadow[gates], violation[gates] = optimum.shadow_price, np.abs(optimum.violation_w)
            cost = float(accepted @ steps.price_micro_per_mwh.astype(np.float64))
            cost += problem.rules.line_violation_micro_per_mwh * float(violation.sum())
            return CentralSolution(
                accepted_w=accepted,
                link_w=link,
                energy_price=optimum.energy_price,
                shadow_price=shadow,
                violation_w=violation,
                objective_micro_per_h=cost / MICRO + steps.offset_micro_per_h,
                seconds=time.perf_counter() - started,
                rounds=number,
                leftover_w=optimum.leftover_w,
            )
        gates = np.concatenate([gates, violated])
        likely = np.concatenate([optimum.shadow_price != 0, np.zeros(len(violated), dtype=np.bool_)])
        rows = np.vstack([rows, transfer.rows(violated)])
    raise SolverError(f"lines are still violated after {MAXIMUM_ROUNDS} rounds; use solve_central")


def _check_balanced(problem: Problem, optimum: Optimum) -> None:
    for component in np.flatnonzero(np.abs(optimum.imbalance_w) > problem.rules.tolerance_w):
        network = problem.network
        first = network.bus_ids[int(np.flatnonzero(network.components == component)[0])]
        raise InfeasibleError(f"the AC component of bus {first} cannot balance; check its links' minimum flows")


def _flows(problem: Problem, transfer: PowerTransferFactors, accepted: FloatArray, link: FloatArray) -> FloatArray:
    network = problem.network
    injection = _fixed_w(problem) + site_matrix(network, problem.steps.bus) @ accepted
    np.add.at(injection, network.link_to, link)
    np.subtract.at(injection, network.link_from, link)
    return network.flow_w(transfer.angles_rad(injection))


def rounded_clearing(problem: Problem, solution: CentralSolution) -> Clearing:
    """Round a central solution to integers: a dispatch that balances to the watt, its angles, and consistent prices.

    The converters' power is rounded first. Offer steps that are only partly accepted then absorb the rounding error. A
    component without such a step may keep an imbalance of a few watts.
    """
    network, steps = problem.network, problem.steps
    component, components = network.components, int(network.components.max()) + 1
    group = component_at_sites(component, components, network)[steps.bus]
    link_w = np.clip(np.rint(solution.link_w).astype(np.int64), network.link_min_w, network.link_max_w)
    drawn_w = np.where(group == components, np.rint(solution.accepted_w).astype(np.int64), 0)
    loss_w = 0 if solution.losses is None else solution.losses.bus_w
    target = sums_by(component, loss_w - problem.injection_w(drawn_w, link_w), components)
    target += np.rint(solution.leftover_w).astype(np.int64)
    slack = rounding_w(components, converted_steps(network, steps.bus, component))
    accepted = rounded_balanced(solution.accepted_w, np.zeros_like(steps.width_w), steps.width_w, group, target, slack)
    transfer = network.transfer
    shadow_price, violation_w = to_fixed(solution.shadow_price, PRICE_BITS), to_whole(solution.violation_w)
    operation = problem.operation(accepted, link_w)
    limits = solution.outages, solution.losses, tuple(one.at(operation).stated() for one in solution.others)
    partial = Clearing(accepted, target, target, shadow_price, link_w, violation_w, *limits)
    angles = transfer.angles_rad(partial.injection_w(problem).astype(np.float64))
    line_price = solution.shadow_price + from_fixed(partial.added_price(), PRICE_BITS)
    prices = transfer.congestion_prices(line_price) + solution.energy_price[component]
    return replace(partial, angle=to_fixed(angles, ANGLE_BITS), price=to_fixed(prices, PRICE_BITS))
