"""Central clearing by one solver that knows the whole problem: the reference for the coupling.

It solves `angle_program` in passes, until that has the rows of all limits that matter.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import replace
from typing import NamedTuple

from coordinator.market.angle_program import solve_angles
from coordinator.market.central_solution import CentralSolution
from coordinator.market.clearing import Problem, first_limits
from coordinator.market.curved_losses import MOST_PASSES, PER_MWH, CurvedLosses, Moves
from coordinator.market.errors import SolverError
from coordinator.market.flowgate_program import POWER_UNIT_W
from coordinator.market.limits import Limits
from coordinator.market.linear_program import Algorithm
from coordinator.market.link_directions import Directions
from coordinator.market.losses import Losses
from coordinator.market.offers import MICRO
from coordinator.market.outages import NO_OUTAGE_LIMITS, OutageLimits
from coordinator.market.voltages import Voltages
from topology.arrays import FloatArray, IntArray, to_whole
from topology.dc import DcNetwork

MAXIMUM_ROUNDS = 60
UNSETTLED = f"outages, losses and voltages have not settled after {MAXIMUM_ROUNDS} rounds; check the data of the lines"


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
        program, optimum = solve_angles(problem, needed.limits, algorithm, marginal_step=marginal_step)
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
