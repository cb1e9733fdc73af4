"""Central clearing by the method of the coupling, but without regions and messages.

It adds a limit only when a flow exceeds that limit. Compare its speed with the coupling's to see how much time regions
and messages add.
"""

from __future__ import annotations

import time

import numpy as np

from coordinator.market.angle_program import fixed_injection_w
from coordinator.market.central import MAXIMUM_ROUNDS, solve_central
from coordinator.market.central_solution import CentralSolution
from coordinator.market.clearing import Problem, first_limits
from coordinator.market.component_balance import balance_of
from coordinator.market.errors import InfeasibleError, SolverError
from coordinator.market.flowgate_prices import solve_flowgates
from coordinator.market.flowgate_program import FlowgateProgram, Optimum
from coordinator.market.link_directions import opposite_links
from coordinator.market.near_bounds import own_tolerance_w
from coordinator.market.offers import MICRO
from coordinator.market.outages import public_name
from coordinator.market.sites import (
    site_matrix,
    values_at_sites,
)
from topology.arrays import FloatArray
from topology.dc import PowerTransferFactors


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
    fixed_w = fixed_injection_w(problem).astype(np.float64)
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
    injection = fixed_injection_w(problem) + site_matrix(network, problem.steps.bus) @ accepted
    np.add.at(injection, network.link_to, link)
    np.subtract.at(injection, network.link_from, link)
    return network.flow_w(transfer.angles_rad(injection))
