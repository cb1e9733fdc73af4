"""Finds the optimal cost of a market, also if it did not have to survive an outage. Reports need both."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

import numpy as np

from coordinator.market.central import solve_central
from coordinator.market.clearing import Problem
from coordinator.market.direct.clearing import DirectClearing
from coordinator.market.offers import MICRO
from coordinator.market.outages import OutageLimits

_FEW_BUSES = 1000


def central_objective(problem: Problem) -> float:
    """Return the optimal cost in micro-units per hour. Raises SolverError.

    The program in angles has the least in common with the coupling, but takes a minute on 10,000 buses.
    """
    if problem.network.bus_count > _FEW_BUSES:
        micro_per_h = _objective(DirectClearing(problem.network, problem.rules, problem.losses), problem)
        if micro_per_h is not None:
            return micro_per_h
    return solve_central(problem).objective_micro_per_h


def objectives_without(problem: Problem, outages: Sequence[str], known: OutageLimits) -> Iterator[float]:
    """Yield the optimal cost in micro-units per hour without each of these outages. Raises SolverError.

    Each solve continues from the last. Only a market with feeders is solved anew, beginning with the `known` limits.
    """
    if not outages:
        return
    direct = DirectClearing(problem.network, problem.rules, problem.losses)
    for outage in outages:
        direct.ignored_outage = outage
        micro_per_h = _objective(direct, problem)
        yield _solved_anew(problem, outage, known) if micro_per_h is None else micro_per_h


def _objective(direct: DirectClearing, problem: Problem) -> float | None:
    steps = problem.steps
    solved = direct.dispatch(
        steps.bus,
        steps.width_w.astype(np.float64),
        steps.price_micro_per_mwh / MICRO,
        -steps.withdrawal_w.astype(np.float64),
        np.zeros(steps.count, dtype=np.bool_),
        problem.losses,
    )
    if solved is None:
        return None
    optimum, _ = solved
    penalty = optimum.overload_w.sum() * problem.rules.line_violation_micro_per_mwh
    return float(optimum.accepted_w @ steps.price_micro_per_mwh + penalty) / MICRO + steps.offset_micro_per_h


def _solved_anew(problem: Problem, outage: str, known: OutageLimits) -> float:
    network = problem.network
    assert network.security is not None, "only a secure network has outages"
    relaxed = replace(
        network,
        security=network.security.without_outages(np.array(network.branch_ids) == outage),
        joint_outages=tuple(joint for joint in network.joint_outages if joint.name != outage),
    )
    stays = np.array([known.outage_name(row, network) != outage for row in range(len(known))], dtype=np.bool_)
    return solve_central(replace(problem, network=relaxed), outages=known[stays]).objective_micro_per_h
