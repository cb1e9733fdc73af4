"""The linear program of a bidding feeder: its optimum at a price or for an export, and the LMPs of a dispatch."""

from __future__ import annotations

from dataclasses import replace
from functools import partial

import numpy as np

from coordinator.market.central import Start, solve_central
from coordinator.market.central_solution import CentralSolution, rounded_clearing
from coordinator.market.clearing import Clearing, Problem
from coordinator.market.curved_losses import repriced
from coordinator.market.direct.fair_shares import shared_in_network
from coordinator.market.feeders.chords import Point, loss_factors
from coordinator.market.fixed_point import PRICE_BITS, divide_half_even
from coordinator.market.limits import Limits
from coordinator.market.losses import Losses
from coordinator.market.offers import StepKind
from coordinator.market.outages import NO_OUTAGE_LIMITS, OutageLimits
from coordinator.market.voltages import Voltages
from topology.arrays import IntArray, to_whole

_MOST_REPRICINGS = 3


def exporting(problem: Problem, head: int, export_w: int) -> Problem:
    """Return the problem in which this power leaves at the head."""
    delivered_w = np.zeros(problem.network.bus_count, dtype=np.int64)
    delivered_w[head] = export_w
    withdrawal_w = problem.steps.withdrawal_w.copy()
    withdrawal_w[head] += export_w
    steps = replace(problem.steps, withdrawal_w=withdrawal_w)
    return Problem(problem.network, steps, problem.rules, delivered_w=delivered_w)


class FeederProgram:
    """A feeder's `problem`, whose bus `head` trades with the parent. Its methods raise SolverError.

    If it `guesses_basis`, the solver begins with the parent as the marginal party. That can change its choice
    among equal optima.
    """

    def __init__(self, problem: Problem, head: int, *, guesses_basis: bool = False) -> None:
        self.problem = problem
        self.head = head
        self._solve_trading = partial(solve_central, marginal_step=problem.steps.count if guesses_basis else None)
        network = problem.network
        steps = problem.steps
        largest_ratio = np.abs(network.conversions.matrix(network.bus_count)).max(initial=1)
        idle_w = sum(int(circuit.series_va.shape[1]) for circuit in network.feeders) << 20
        self._reach_w = int(2 * largest_ratio * (steps.width_w.sum() + steps.withdrawal_w.sum())) + idle_w + 1024
        """More than the feeder can export or import, even with the losses of idle transformers."""

    def _trading(self, price_micro_per_mwh: int) -> Problem:
        """Return the problem with a last step at the head, which trades any power at this price."""
        problem = exporting(self.problem, self.head, self._reach_w)
        steps = problem.steps
        loads = steps.loads and steps.loads._replace(width_w=np.append(steps.loads.width_w, 0))
        steps = replace(
            steps,
            bus=np.append(steps.bus, self.head),
            width_w=np.append(steps.width_w, 2 * self._reach_w),
            price_micro_per_mwh=np.append(steps.price_micro_per_mwh, price_micro_per_mwh),
            kind=np.append(steps.kind, StepKind.OFFER),
            loads=loads,
        )
        return replace(problem, steps=steps)

    def at_price(
        self,
        price_micro_per_mwh: int,
        near: Point | None = None,
        added_micro_per_mwh: IntArray | None = None,
        *,
        refines_prices: bool = True,
    ) -> Point:
        """Return the optimum at a price. The passes begin at a `near` point. Each step may ask an added amount."""
        problem = self._trading(price_micro_per_mwh)
        if added_micro_per_mwh is not None:
            asked = problem.steps.price_micro_per_mwh + np.append(added_micro_per_mwh, 0)
            problem = replace(problem, steps=replace(problem.steps, price_micro_per_mwh=asked))
        return self._optimum(problem, near, price_micro_per_mwh, refines_prices=refines_prices)

    def at_export(self, export_w: int, near: Point | None, price_micro_per_mwh: int) -> Point:
        """Return the cheapest dispatch of an export. The price is only a guess for the first pass."""
        return self._optimum(exporting(self.problem, self.head, export_w), near, price_micro_per_mwh)

    def export_under_rows_w(self, point: Point, price_micro_per_mwh: int) -> float:
        """Return the best export at a price, if the rows for losses and voltages stay those of a point."""
        own = point.solution
        problem = replace(self._trading(price_micro_per_mwh), losses=own.losses, given=own.others)
        return self._reach_w - float(self._solve_trading(problem, outages=own.outages).accepted_w[-1])

    def _optimum(
        self, problem: Problem, near: Point | None, price_micro_per_mwh: int, *, refines_prices: bool = True
    ) -> Point:
        start = near and Start(near.solution, near.loss_factor * price_micro_per_mwh)
        steps = self.problem.steps
        solve = self._solve_trading if problem.steps.count > steps.count else solve_central
        solution = solve(problem, choose=shared_in_network, start=start, refines_prices=refines_prices)
        assert problem.delivered_w is not None, "the problem is `exporting`"
        export_w = problem.delivered_w.item(self.head) - float(solution.accepted_w[steps.count :].sum())
        solution = replace(solution, accepted_w=solution.accepted_w[: steps.count])
        kinds = (solution, solution.outages, solution.losses, *solution.others)
        violation_w = sum(float(kind.violation_w.sum()) for kind in kinds if kind is not None)
        cost = float(solution.accepted_w @ steps.price_micro_per_mwh.astype(np.float64))
        cost += violation_w * self.problem.rules.line_violation_micro_per_mwh
        factors = loss_factors(problem.network, self.head, solution)
        return Point(solution, export_w, cost, violation_w, factors)

    def with_nearby_rows(self, point: Point) -> Point:
        """Return the point with true rows for all voltages and currents that are near their limits."""
        solution = point.solution
        operation = self.problem.operation(to_whole(solution.accepted_w), to_whole(solution.link_w))
        others = (
            kind.at(operation).with_nearby_rows(solution.flow_w, self.problem.rules)
            if isinstance(kind, Voltages)
            else kind
            for kind in solution.others
        )
        return point._replace(solution=replace(solution, others=tuple(others)))

    def best_response(
        self, price: int, losses: Losses | None, others: tuple[Limits, ...], outages: OutageLimits = NO_OUTAGE_LIMITS
    ) -> CentralSolution:
        """Return the optimum at a price in fixed point, under these rows for losses and voltages."""
        problem = replace(self._trading(divide_half_even(price, 1 << PRICE_BITS)), losses=losses, given=others)
        return self._solve_trading(problem, outages=outages, prices_last_mw=True)

    def priced(self, point: Point, price: int) -> Clearing:
        """Return a point's dispatch with the shadow prices of the optimum at this price, for the point's own rows."""
        own = point.solution
        # A schedule states no tolls.
        losses = own.losses and replace(own.losses, toll=None)
        clearing = self._priced_with(point, losses, price)
        rules = self.problem.rules
        # The slopes have the ratios of the point's LMPs, but the parent's price may give other ratios.
        for _ in range(_MOST_REPRICINGS):
            if clearing.losses is None:
                break
            stated = clearing.losses.beside(clearing.others)
            flow_w = clearing.flow_w(self.problem.network)
            if (losses := repriced(stated, flow_w, clearing.price.astype(np.float64), rules)) is None:
                break
            clearing = self._priced_with(point, losses, price)
        return clearing

    def _priced_with(self, point: Point, losses: Losses | None, price: int) -> Clearing:
        own = replace(point.solution, losses=losses)
        best = self.best_response(price, own.losses, own.others, own.outages)
        outage_violation_w = np.pad(own.outages.violation_w, (0, len(best.outages) - len(own.outages)))
        solution = replace(
            own,
            energy_price=best.energy_price,
            shadow_price=best.shadow_price,
            outages=best.outages.solved(best.outages.shadow_price, outage_violation_w),
            losses=own.losses and best.losses and own.losses.solved(best.losses.shadow_price, own.losses.violation_w),
            others=tuple(
                rows.solved(priced.shadow_price, rows.violation_w)
                for rows, priced in zip(own.others, best.others, strict=True)
            ),
        )
        clearing = rounded_clearing(exporting(self.problem, self.head, round(point.export_w)), solution)
        components = self.problem.network.components
        rounding = (price - clearing.price[self.head]) * (components == components[self.head])
        return replace(clearing, price=clearing.price + rounding)
