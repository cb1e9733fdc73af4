"""The curve and the dispatch of any bidding feeder, from its linear program. `feeder_bid` calls this module.

A point is the optimum at one price at the head. It has its own rows for losses and voltages, so it is feasible in AC.
The cost is convex, so the chord between two points is an offer step. Solving at the chord's price either finds a
further point, or shows that the step is exact (Aneja and Nair, Management Science 25(1), 1979).
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from dataclasses import replace
from functools import cached_property
from itertools import pairwise
from operator import itemgetter
from typing import NamedTuple

import numpy as np

from coordinator.market.central import CentralSolution, rounded_clearing, solve_central
from coordinator.market.clearing import Clearing, Problem
from coordinator.market.curved_losses import repriced
from coordinator.market.direct.fair_shares import shared_in_network
from coordinator.market.fixed_point import PRICE_BITS, divide_half_even
from coordinator.market.limits import Limits
from coordinator.market.losses import Losses
from coordinator.market.offers import MICRO, PRICE_LIMIT_MICRO_PER_MWH, MarketRules, Step, StepKind, StepTable
from coordinator.market.outages import NO_OUTAGE_LIMITS, OutageLimits
from coordinator.market.sites import price_at_sites
from topology.dc import DcNetwork

_MOST_SOLVES = 1024
_MOST_SOLVES_WITH_AC = 16
"""Each point with losses or voltages takes several passes. The feeder's gap states what further points would gain."""
_NOISE_W = 0.01
_ANCHOR_PROBE_MICRO = 2
_MOST_ANCHOR_PROBES = 3
_MOST_REPRICINGS = 3


class Supply(NamedTuple):
    """A feeder's curve between the price floor and the cap. `cost_micro_per_h` is that of the export `lowest_w`."""

    lowest_w: int
    steps: list[Step]
    cost_micro_per_h: int
    anchor_micro_per_mwh: int | None


class _Point(NamedTuple):
    """An optimum without the step at the head. Its cost includes penalties, in W * micro-units per MWh."""

    solution: CentralSolution
    export_w: float
    cost: float
    violation_w: float = 0.0


def exporting(problem: Problem, head: int, export_w: int) -> Problem:
    """Return the problem in which this power leaves at the head."""
    delivered_w = np.zeros(problem.network.bus_count, dtype=np.int64)
    delivered_w[head] = export_w
    withdrawal_w = problem.steps.withdrawal_w.copy()
    withdrawal_w[head] += export_w
    steps = replace(problem.steps, withdrawal_w=withdrawal_w)
    return Problem(problem.network, steps, problem.rules, delivered_w=delivered_w)


def anchor_prices(steps: StepTable) -> list[int]:
    """Return a few prices of anchors, the median first. The median has the least sum of distances to all anchors."""
    prices = sorted(steps.price_micro_per_mwh[steps.anchors].tolist())
    middle_first = sorted(range(len(prices)), key=lambda place: abs(place - (len(prices) - 1) // 2))
    return [*dict.fromkeys(prices[place] for place in middle_first)][:_MOST_ANCHOR_PROBES]


class PointsFeeder:
    """Clears a feeder with any kinds of limits. Its methods raise SolverError."""

    def __init__(self, network: DcNetwork, head: int, steps: StepTable, rules: MarketRules) -> None:
        self._problem = Problem(network, steps, rules)
        self._head = head
        self.has_ac_rows = network.resistance is not None or bool(network.feeders)
        largest_ratio = np.abs(network.conversions.matrix(network.bus_count)).max(initial=1)
        idle_w = sum(int(circuit.series_va.shape[1]) for circuit in network.feeders) << 20
        self._reach_w = int(2 * largest_ratio * (steps.width_w.sum() + steps.withdrawal_w.sum())) + idle_w + 1024
        """More than the feeder can export or import, even with the losses of idle transformers."""

    def _trading(self, price_micro_per_mwh: int) -> Problem:
        """Return the problem with a last step at the head, which trades any power at this price."""
        problem = exporting(self._problem, self._head, self._reach_w)
        steps = problem.steps
        loads = steps.loads and steps.loads._replace(width_w=np.append(steps.loads.width_w, 0))
        steps = replace(
            steps,
            bus=np.append(steps.bus, self._head),
            width_w=np.append(steps.width_w, 2 * self._reach_w),
            price_micro_per_mwh=np.append(steps.price_micro_per_mwh, price_micro_per_mwh),
            kind=np.append(steps.kind, StepKind.OFFER),
            loads=loads,
        )
        return replace(problem, steps=steps)

    def _point(self, price_micro_per_mwh: int) -> _Point:
        solution = solve_central(self._trading(price_micro_per_mwh), choose=shared_in_network)
        export_w = self._reach_w - float(solution.accepted_w[-1])
        solution = replace(solution, accepted_w=solution.accepted_w[:-1])
        kinds = (solution, solution.outages, solution.losses, *solution.others)
        violation_w = sum(float(kind.violation_w.sum()) for kind in kinds if kind is not None)
        cost = float(solution.accepted_w @ self._problem.steps.price_micro_per_mwh.astype(np.float64))
        cost += violation_w * self._problem.rules.line_violation_micro_per_mwh
        return _Point(solution, export_w, cost, violation_w)

    def _doubt(self, low: _Point, high: _Point) -> float:
        """Return roughly how much a point between these two might gain, or 0 if their chord is exact."""
        if self._follows_merit_order(low, high):
            return 0.0
        moved_w = np.abs(high.solution.accepted_w - low.solution.accepted_w)
        return float(moved_w @ np.abs(self._problem.steps.price_micro_per_mwh - _chord_price(low, high))) + 1

    def _follows_merit_order(self, low: _Point, high: _Point) -> bool:
        """Return whether both points take all steps below one price and none above it, without any penalty."""
        steps = self._problem.steps
        price = steps.price_micro_per_mwh
        if self._problem.network.conversions.ids or low.violation_w or high.violation_w:
            return False
        dearest = price[high.solution.accepted_w > _NOISE_W].max(initial=-PRICE_LIMIT_MICRO_PER_MWH)
        return bool((price[low.solution.accepted_w < steps.width_w - _NOISE_W] >= dearest).all())

    @cached_property
    def _points(self) -> list[_Point]:
        """The corners of the curve, by rising export."""
        rules = self._problem.rules
        ends = rules.price_floor_micro_per_mwh - 1, rules.price_cap_micro_per_mwh + 1
        solved = set(ends)
        points = _convex([*map(self._point, ends)], ends)
        for _ in range(_MOST_SOLVES_WITH_AC if self.has_ac_rows else _MOST_SOLVES):
            chords = (pair for pair in pairwise(points) if round(_chord_price(*pair)) not in solved)
            doubt, chord = max(((self._doubt(*pair), pair) for pair in chords), key=itemgetter(0), default=(0, None))
            if not doubt or chord is None:
                break
            low, high = chord
            price = _chord_price(low, high)
            solved.add(round(price))
            between = self._point(round(price))
            gain = price * (between.export_w - low.export_w) - (between.cost - low.cost)
            # A price is a whole number of micro-units, so a smaller gain cannot be offered.
            if gain > (high.export_w - low.export_w) / 2:
                points = _convex([*points, between], ends)
        return points

    def supply(self) -> Supply:
        """Return the curve."""
        rules = self._problem.rules
        steps = [
            Step(round(high.export_w) - round(low.export_w), rules.capped(round(_chord_price(low, high))))
            for low, high in pairwise(self._points)
        ]
        lowest = self._points[0]
        cost_micro_per_h = self._problem.steps.offset_micro_per_h + round(lowest.cost / MICRO)
        return Supply(round(lowest.export_w), steps, cost_micro_per_h, self._anchor())

    def _anchor(self) -> int | None:
        """Return the price at the head that meets the middle anchor, among those that no limit parts from the head."""
        steps = self._problem.steps
        for price in anchor_prices(steps):
            point = self._point(price)
            sites = steps.bus[(steps.width_w == 0) & (steps.price_micro_per_mwh == price)]
            below, above = (
                price_at_sites(self._problem.network, self._priced(point, (price + change) << PRICE_BITS).price)[sites]
                for change in (-_ANCHOR_PROBE_MICRO, _ANCHOR_PROBE_MICRO)
            )
            # Behind a limit that is just reached, an anchor keeps its price on one side, which halves this ratio.
            ratio = (above - below) / (2 * _ANCHOR_PROBE_MICRO << PRICE_BITS)
            for site in np.flatnonzero(ratio > 0.75)[:1]:
                lmp = (int(above[site]) + int(below[site])) / (2 << PRICE_BITS)
                return round(price * price / lmp) if self._problem.network.resistance is not None and lmp else price
        return None

    def best_export_w(self, price: int) -> tuple[int, Clearing]:
        """Return the most profitable export at a price in fixed point, and its clearing."""
        point = self._point(divide_half_even(price, 1 << PRICE_BITS))
        return round(point.export_w), self._priced(point, price)

    def clearing(self, export_w: int, price: int) -> Clearing:
        """Return the cheapest dispatch of this export, with the LMPs that follow from the price at the head."""
        # Another solve would end with slightly other losses, and could shed demand for them at the end of the curve.
        for point in self._points if self.has_ac_rows else ():
            if round(point.export_w) == export_w:
                return self._priced(point, price)
        solution = solve_central(exporting(self._problem, self._head, export_w), choose=shared_in_network)
        return self._priced(_Point(solution, export_w, 0.0), price)

    def best_response(
        self, price: int, losses: Losses | None, others: tuple[Limits, ...], outages: OutageLimits = NO_OUTAGE_LIMITS
    ) -> CentralSolution:
        """Return the optimum at a price in fixed point, under these rows for losses and voltages."""
        problem = replace(self._trading(divide_half_even(price, 1 << PRICE_BITS)), losses=losses, given=others)
        return solve_central(problem, outages=outages, prices_last_mw=problem.rules.prices_last_mw)

    def _priced(self, point: _Point, price: int) -> Clearing:
        """Return a point's dispatch with the shadow prices of the optimum at this price, for the point's own rows."""
        own = point.solution
        # A schedule states no tolls.
        losses = own.losses and replace(own.losses, toll=None)
        clearing = self._priced_with(point, losses, price)
        rules = self._problem.rules
        # The slopes have the ratios of the point's LMPs, but the parent's price may give other ratios.
        for _ in range(_MOST_REPRICINGS if rules.curves_losses else 0):
            if clearing.losses is None:
                break
            stated = clearing.losses.beside(clearing.others)
            flow_w = clearing.flow_w(self._problem.network)
            if (losses := repriced(stated, flow_w, clearing.price.astype(np.float64), rules)) is None:
                break
            clearing = self._priced_with(point, losses, price)
        return clearing

    def _priced_with(self, point: _Point, losses: Losses | None, price: int) -> Clearing:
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
        clearing = rounded_clearing(exporting(self._problem, self._head, round(point.export_w)), solution)
        components = self._problem.network.components
        rounding = (price - clearing.price[self._head]) * (components == components[self._head])
        return replace(clearing, price=clearing.price + rounding)


def _chord_price(low: _Point, high: _Point) -> float:
    return (high.cost - low.cost) / (high.export_w - low.export_w)


def _convex(points: list[_Point], prices: tuple[int, int]) -> list[_Point]:
    """Return the lower convex hull between two prices. Each point has other rows, so it can lie above that hull."""
    hull: list[_Point] = []
    for point in sorted(points, key=lambda point: (round(point.export_w), point.cost)):
        if hull and round(point.export_w) == round(hull[-1].export_w):
            continue
        while len(hull) > 1 and _chord_price(hull[-2], hull[-1]) > _chord_price(hull[-1], point):
            hull.pop()
        hull.append(point)
    chords = [round(_chord_price(*pair)) for pair in pairwise(hull)]
    return hull[bisect_left(chords, prices[0]) : bisect_right(chords, prices[1]) + 1]
