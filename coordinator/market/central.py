"""Central clearing by one solver that knows the whole problem: the reference for the coupling.

`solve_central` solves the textbook DC optimal power flow in bus angles (B-theta). `solve_central_flowgates` uses the
method of the coupling, but without regions and messages: it adds a limit only when a flow exceeds that limit. Compare
its speed with the coupling's to see how much time regions and messages add. Both functions return floats.
`rounded_clearing` turns these floats into integers, which `certificate.verify` can check.
"""

from __future__ import annotations

import time
from dataclasses import dataclass

import numpy as np
import scipy.sparse as sp

from coordinator.market.clearing import Clearing, Problem, rounded_balanced
from coordinator.market.component_balance import ComponentBalance
from coordinator.market.errors import InfeasibleError, SolverError
from coordinator.market.fixed_point import ANGLE_BITS, PRICE_BITS, to_fixed
from coordinator.market.flowgate_program import POWER_UNIT_W, FlowgateProgram, Optimum, solve_flowgates
from coordinator.market.linear_program import Algorithm, LinearProgram, ProgramArrays, Solution
from coordinator.market.offers import MICRO
from coordinator.market.sites import (
    component_at_sites,
    converted_steps,
    injection_at_buses,
    rounding_w,
    site_matrix,
    values_at_sites,
)
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.dc import UNLIMITED_W, DcNetwork, PowerTransferFactors

MAXIMUM_ROUNDS = 60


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


def solve_central(problem: Problem, algorithm: Algorithm = "simplex") -> CentralSolution:
    """Solve the B-theta linear program.

    The first attempt enforces all line limits. It fails if there is no feasible dispatch, or if a shadow price exceeds
    the line violation price of the market rules. A second attempt then makes the limits elastic: a flow may exceed its
    limit, and the excess costs the line violation price. Raises SolverError if no optimum is proven.
    """
    started = time.perf_counter()
    hard = _AngleProgram(problem, elastic=False, algorithm=algorithm)
    try:
        solution = hard.program.solve()
        if hard.largest_shadow_price(solution) <= problem.rules.line_violation_micro_per_mwh:
            return hard.result(solution, time.perf_counter() - started)
    except InfeasibleError:
        pass
    elastic = _AngleProgram(problem, elastic=True, algorithm=algorithm)
    return elastic.result(elastic.program.solve(), time.perf_counter() - started)


def angle_program(problem: Problem, *, elastic: bool) -> ProgramArrays:
    """Return the B-theta program of an interval: a balance row for each bus, then a row for each limited branch.

    Columns are bus angles, offer steps and links. With `elastic`, each limited branch gets two more columns for its
    overload, one per direction. Power is in `POWER_UNIT_W`.
    """
    network, steps = problem.network, problem.steps
    limited = np.flatnonzero(_is_limited(network))
    buses, links, stretched = network.bus_count, len(network.link_ids), len(limited) if elastic else 0
    injection = site_matrix(network, steps.bus)
    ends = sp.csr_matrix(
        (
            np.repeat([-1.0, 1.0], links),
            (np.concatenate([network.link_from, network.link_to]), np.tile(np.arange(links), 2)),
        ),
        (buses, links),
    )
    flows = sp.diags(network.susceptance_w_per_rad[limited] / POWER_UNIT_W) @ network.incidence[limited]
    stretch = sp.identity(stretched, format="csr")
    balance = [-network.laplacian / POWER_UNIT_W, injection, ends, sp.csr_matrix((buses, 2 * stretched))]
    bounds = [flows, sp.csr_matrix((len(limited), steps.count + links))]
    bounds.append(sp.hstack([stretch, -stretch]) if elastic else sp.csr_matrix((len(limited), 0)))
    demand = (-_fixed_w(problem) - network.shift_injection_w) / POWER_UNIT_W
    shift = network.shift_flow_w[limited]
    low = _unbounded((network.flow_min_w[limited] - shift) / POWER_UNIT_W)
    high = _unbounded((network.flow_max_w[limited] - shift) / POWER_UNIT_W)
    angle_bound = np.full(buses, np.inf)
    _, references = np.unique(network.components, return_index=True)
    angle_bound[references] = 0.0
    penalty = np.full(2 * stretched, problem.rules.line_violation_micro_per_mwh / MICRO)
    width, slack, free = steps.width_w / POWER_UNIT_W, np.zeros(2 * stretched), np.full(2 * stretched, np.inf)
    return ProgramArrays(
        cost=np.concatenate([np.zeros(buses), steps.price_micro_per_mwh / MICRO, np.zeros(links), penalty]),
        matrix=sp.vstack([sp.hstack(balance), sp.hstack(bounds)], format="csc"),
        row_lower=np.concatenate([demand, low]),
        row_upper=np.concatenate([demand, high]),
        column_lower=np.concatenate([-angle_bound, np.zeros(steps.count), network.link_min_w / POWER_UNIT_W, slack]),
        column_upper=np.concatenate([angle_bound, width, network.link_max_w / POWER_UNIT_W, free]),
    )


def _is_limited(network: DcNetwork) -> BoolArray:
    return np.asarray((network.flow_min_w > -UNLIMITED_W) | (network.flow_max_w < UNLIMITED_W))


def _fixed_w(problem: Problem) -> IntArray:
    """Return the injection at each bus if no offer step is accepted."""
    return injection_at_buses(problem.network, -problem.steps.withdrawal_w)


class _AngleProgram:
    """The linear program of `angle_program`, loaded into the solver."""

    def __init__(self, problem: Problem, *, elastic: bool, algorithm: Algorithm) -> None:
        self._problem = problem
        self._limited = _is_limited(problem.network)
        self._elastic = elastic
        self.program = LinearProgram(*angle_program(problem, elastic=elastic), algorithm=algorithm)

    def largest_shadow_price(self, solution: Solution) -> float:
        """Return the largest magnitude of a shadow price, in micro-units per MWh."""
        return float(np.abs(solution.duals[self._problem.network.bus_count :]).max(initial=0.0)) * MICRO

    def result(self, solution: Solution, seconds: float) -> CentralSolution:
        network, steps = self._problem.network, self._problem.steps
        buses, links = network.bus_count, len(network.link_ids)
        limited = np.flatnonzero(self._limited)
        shadow, violation = np.zeros(network.branch_count), np.zeros(network.branch_count)
        ceiling = self._problem.rules.line_violation_micro_per_mwh
        shadow[limited] = np.clip(solution.duals[buses:] * MICRO, -ceiling, ceiling)
        if self._elastic:
            stretch = solution.columns[buses + steps.count + links :].reshape(2, -1) * POWER_UNIT_W
            violation[limited] = stretch[0] + stretch[1]
        _, references = np.unique(network.components, return_index=True)
        return CentralSolution(
            accepted_w=solution.columns[buses : buses + steps.count] * POWER_UNIT_W,
            link_w=solution.columns[buses + steps.count : buses + steps.count + links] * POWER_UNIT_W,
            energy_price=solution.duals[references] * MICRO,
            shadow_price=shadow,
            violation_w=violation,
            objective_micro_per_h=solution.objective * POWER_UNIT_W + steps.offset_micro_per_h,
            seconds=seconds,
        )


def _unbounded(limits: FloatArray) -> FloatArray:
    """Replace limits at the `UNLIMITED_W` sentinel by infinity for the solver."""
    return np.where(np.abs(limits) * POWER_UNIT_W >= 0.5 * UNLIMITED_W, np.copysign(np.inf, limits), limits)


def solve_central_flowgates(problem: Problem, seed: bytes = b"") -> CentralSolution:
    """Solve the flowgate program of the whole network, adding the limits of overloaded lines until all limits hold.

    Every round adds at least one line, so the loop terminates. Raises SolverError after `MAXIMUM_ROUNDS`.
    """
    started = time.perf_counter()
    network, steps = problem.network, problem.steps
    transfer = PowerTransferFactors(network)
    step_count, link_count = steps.count, len(network.link_ids)
    balance = _component_balance(problem)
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
            row_names=[str(c) for c in range(balance.components)] + [network.branch_ids[g] for g in gates],
            line_violation_micro_per_mwh=problem.rules.line_violation_micro_per_mwh,
            unpublished_more_w=nothing,
            unpublished_less_w=nothing,
        )
        optimum = solve_flowgates(program, seed, likely)
        accepted, link = optimum.quantity_w[:step_count], optimum.quantity_w[step_count:]
        flows = _flows(problem, transfer, accepted, link)
        excess = np.maximum(flows - network.flow_max_w, network.flow_min_w - flows)
        excess[gates] = 0.0
        violated = np.flatnonzero(excess > problem.rules.tolerance_w)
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


def _component_balance(problem: Problem) -> ComponentBalance:
    network, site = problem.network, problem.steps.bus
    component, components = network.components, int(network.components.max()) + 1
    return ComponentBalance.of(
        components,
        component_at_sites(component, components, network)[site],
        component[network.link_from],
        component[network.link_to],
        converted_steps(network, site, component),
    )


def _flows(problem: Problem, transfer: PowerTransferFactors, accepted: FloatArray, link: FloatArray) -> FloatArray:
    network = problem.network
    injection = _fixed_w(problem) + site_matrix(network, problem.steps.bus) @ accepted
    np.add.at(injection, network.link_to, link)
    np.subtract.at(injection, network.link_from, link)
    angles = transfer.angles_rad(injection)
    drop = angles[network.from_bus] - angles[network.to_bus]
    return np.asarray(network.susceptance_w_per_rad * drop + network.shift_flow_w)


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
    target = np.zeros(components, dtype=np.int64)
    np.subtract.at(target, component, injection_at_buses(network, steps.injection_w(drawn_w)))
    np.add.at(target, component[network.link_from], link_w)
    np.subtract.at(target, component[network.link_to], link_w)
    slack = rounding_w(components, converted_steps(network, steps.bus, component))
    accepted = rounded_balanced(solution.accepted_w, np.zeros_like(steps.width_w), steps.width_w, group, target, slack)
    transfer = PowerTransferFactors(network)
    partial = Clearing(accepted, target, target, target, link_w, _whole(solution.violation_w))
    angles = transfer.angles_rad(partial.injection_w(problem).astype(np.float64))
    return Clearing(
        accepted_w=accepted,
        angle=to_fixed(angles, ANGLE_BITS),
        price=to_fixed(_consistent_prices(problem, transfer, solution), PRICE_BITS),
        shadow_price=to_fixed(solution.shadow_price, PRICE_BITS),
        link_w=link_w,
        violation_w=partial.violation_w,
    )


def _whole(violation_w: FloatArray) -> IntArray:
    return np.rint(violation_w).astype(np.int64)


def _consistent_prices(problem: Problem, transfer: PowerTransferFactors, solution: CentralSolution) -> FloatArray:
    """Return the LMPs that follow from energy and shadow prices.

    The LMPs solve laplacian @ price = incidence^T (susceptance * shadow price) in each component.
    """
    network = problem.network
    pull = np.asarray(network.incidence.T @ (network.susceptance_w_per_rad * solution.shadow_price))
    return transfer.solve(pull) + solution.energy_price[network.components]
