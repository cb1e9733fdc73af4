"""The curve and the dispatch of any bidding feeder, from its linear program. `bid` calls this module.

A point is the optimum at one price at the head. It has its own rows for losses and voltages, so it is feasible in AC.
The cost is convex, so the chord between two points is an offer step. Solving at the chord's price either finds a
further point, or shows that the step is exact (Aneja and Nair, Management Science 25(1), 1979).

With losses or voltages, `guide` chooses the points instead.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property
from itertools import pairwise
from operator import itemgetter
from typing import NamedTuple

import numpy as np

from coordinator.market.central_solution import CentralSolution
from coordinator.market.clearing import Clearing, Problem
from coordinator.market.feeders.chords import Point, chord_price, convex_hull
from coordinator.market.feeders.guide import GuidedCurve, anchor_prices, is_limited, likely_error
from coordinator.market.feeders.program import FeederProgram
from coordinator.market.fixed_point import PRICE_BITS, divide_half_even
from coordinator.market.limits import Limits
from coordinator.market.losses import Losses
from coordinator.market.offers import MICRO, PRICE_LIMIT_MICRO_PER_MWH, MarketRules, Step, StepTable
from coordinator.market.outages import NO_OUTAGE_LIMITS, OutageLimits
from coordinator.market.sites import price_at_sites
from topology.arrays import IntArray
from topology.dc import DcNetwork

_MOST_SOLVES = 1024
_MOST_FINE_CUTS = 128
"""Half of the steps that an offer may have."""
_NOISE_W = 0.01
_ANCHOR_PROBE_MICRO = 2


class Anchors(NamedTuple):
    """What the anchors of a feeder say about the price at its head, in micro-units per MWh.

    An anchor that no limit parts from the head gives that price. Without one, those behind full limits bound it: the
    price is at least that behind a limit of export, and at most that behind a limit of import.
    """

    price: int | None = None
    at_least: Sequence[int] = ()
    at_most: Sequence[int] = ()


class Supply(NamedTuple):
    """A feeder's curve between the price floor and the cap. `cost_micro_per_h` is that of the export `lowest_w`."""

    lowest_w: int
    steps: list[Step]
    cost_micro_per_h: int
    anchors: Anchors


def has_ac_rows(network: DcNetwork) -> bool:
    """Return whether a feeder has losses or voltages."""
    return network.resistance is not None or bool(network.feeders)


class PointsFeeder:
    """Clears a feeder with any kinds of limits. Its methods raise SolverError."""

    def __init__(
        self, network: DcNetwork, head: int, steps: StepTable, rules: MarketRules, *, is_coarse: bool = False
    ) -> None:
        # Fine steps come with the pricing run, in protocol version 10.
        self._most_fine_cuts = _MOST_FINE_CUTS if rules.most_miss_w and not is_coarse else 0
        self._problem = Problem(network, steps, rules)
        self.has_ac_rows = has_ac_rows(network)
        self._program = FeederProgram(self._problem, head, guesses_basis=self.has_ac_rows)
        self._guide = GuidedCurve(self._program) if self.has_ac_rows else None

    def _doubt(self, low: Point, high: Point) -> float:
        """Return roughly how much a point between these two might gain, or 0 if their chord is exact."""
        if self._follows_merit_order(low, high):
            return 0.0
        moved_w = np.abs(high.solution.accepted_w - low.solution.accepted_w)
        return float(moved_w @ np.abs(self._problem.steps.price_micro_per_mwh - chord_price(low, high))) + 1

    def _follows_merit_order(self, low: Point, high: Point) -> bool:
        """Return whether both points take all steps below one price and none above it, without any penalty."""
        steps = self._problem.steps
        price = steps.price_micro_per_mwh
        if self._problem.network.conversions.ids or low.violation_w or high.violation_w:
            return False
        dearest = price[high.solution.accepted_w > _NOISE_W].max(initial=-PRICE_LIMIT_MICRO_PER_MWH)
        return bool((price[low.solution.accepted_w < steps.width_w - _NOISE_W] >= dearest).all())

    @cached_property
    def _points(self) -> list[Point]:
        """The corners of the curve, by rising export."""
        rules = self._problem.rules
        ends = rules.price_floor_micro_per_mwh - 1, rules.price_cap_micro_per_mwh + 1
        if self._guide:
            return self._guide.points(ends)
        solved = set(ends)
        points = convex_hull([*map(self._program.at_price, ends)], ends)
        for _ in range(_MOST_SOLVES):
            chords = (pair for pair in pairwise(points) if round(chord_price(*pair)) not in solved)
            doubt, chord = max(((self._doubt(*pair), pair) for pair in chords), key=itemgetter(0), default=(0, None))
            if not doubt or chord is None:
                break
            low, high = chord
            price = chord_price(low, high)
            solved.add(round(price))
            between = self._program.at_price(round(price))
            gain = price * (between.export_w - low.export_w) - (between.cost - low.cost)
            # A price is a whole number of micro-units, so a smaller gain cannot be offered.
            if gain > (high.export_w - low.export_w) / 2:
                points = convex_hull([*points, between], ends)
        return points

    def supply(self) -> Supply:
        """Return the curve."""
        rules = self._problem.rules
        if self._guide:
            chords = [*self._guide.chords(self._points)]
            expected = [*self._guide.expected.values()]
            steps = [step for chord in chords for step in chord.steps(expected, self._most_fine_cuts // len(chords))]
        else:
            pairs = pairwise(self._points)
            steps = [
                Step(round(high.export_w) - round(low.export_w), round(chord_price(low, high))) for low, high in pairs
            ]
        steps = [Step(width_w, rules.capped(price)) for width_w, price in steps]
        lowest = self._points[0]
        cost_micro_per_h = self._problem.steps.offset_micro_per_h + round(lowest.cost / MICRO)
        return Supply(round(lowest.export_w), steps, cost_micro_per_h, self._anchors())

    def _anchors(self) -> Anchors:
        """Return the price at the head that meets the middle anchor, or else the bounds of that price."""
        at_least: list[int] = []
        at_most: list[int] = []
        steps = self._problem.steps
        guide = self._guide
        expected = guide.expected if guide else {price: price for price in anchor_prices(steps)}
        for price, at_head in expected.items():
            sites = steps.bus[(steps.width_w == 0) & (steps.price_micro_per_mwh == price)]
            is_lower_bound, is_upper_bound = (self._holds_at_end(side, price, at_head, sites) for side in (1, -1))
            if is_lower_bound or is_upper_bound:
                at_least += [at_head] * (not is_upper_bound)
                at_most += [at_head] * (not is_lower_bound)
                continue
            if guide and not guide.is_near_limits(at_head):
                return Anchors(at_head)
            point = guide.solve_at(at_head) if guide else self._program.at_price(at_head)
            probes = ((at_head + side * _ANCHOR_PROBE_MICRO) << PRICE_BITS for side in (-1, 1))
            below, above = (
                price_at_sites(self._problem.network, self._priced(point, at).price)[sites] for at in probes
            )
            # Behind a limit that is just reached, an anchor keeps its price on one side, which halves this ratio.
            ratio = (above - below) / (2 * _ANCHOR_PROBE_MICRO << PRICE_BITS)
            for site in np.flatnonzero(ratio > 0.75)[:1]:
                lmp = (int(above[site]) + int(below[site])) / (2 << PRICE_BITS)
                has_losses = self._problem.network.resistance is not None
                return Anchors(round(at_head * price / lmp) if has_losses and lmp else at_head)
            # Only the price behind a limit of export falls with that of the head, and only that behind import rises.
            moved = _ANCHOR_PROBE_MICRO << PRICE_BITS >> 1
            is_met = ratio > 0.25
            falls = below < (price << PRICE_BITS) - moved
            rises = above > (price << PRICE_BITS) + moved
            if (is_met & falls & ~rises).any():
                at_least.append(at_head)
            if (is_met & rises & ~falls).any():
                at_most.append(at_head)
        return Anchors(None, at_least, at_most)

    def _holds_at_end(self, side: int, price: int, at_head: int, sites: IntArray) -> bool:
        """Return whether sites keep their price far above `at_head` for the `side` 1, or far below it for -1.

        Losses spread a step over a range of prices at the head. So the point at an anchor's price need not reach the
        limit that the same step fills at a slightly higher price.
        """
        end = self._points[-1 if side > 0 else 0]
        network = self._problem.network
        if network.resistance is None or not is_limited(end):
            return False
        far = self._problem.rules.capped(at_head + side * likely_error(at_head))
        lmp = price_at_sites(network, self._priced(end, far << PRICE_BITS).price)[sites] >> PRICE_BITS
        return far != at_head and bool((np.abs(lmp - price) <= _ANCHOR_PROBE_MICRO + abs(price) // 1000).all())

    def best_export_w(self, price: int) -> tuple[int, Clearing]:
        """Return the most profitable export at a price in fixed point, and its clearing."""
        # The result must not depend on whether this validator has computed the curve.
        point = self._program.at_price(divide_half_even(price, 1 << PRICE_BITS))
        return round(point.export_w), self._priced(point, price)

    def clearing(self, export_w: int, price: int) -> Clearing:
        """Return the cheapest dispatch of this export, with the LMPs that follow from the price at the head."""
        nearest = min(self._points, key=lambda point: abs(point.export_w - export_w)) if self.has_ac_rows else None
        # Another solve would find slightly other losses, and could shed demand for them at the end of the curve.
        if nearest and round(nearest.export_w) == export_w:
            return self._priced(nearest, price)
        point = self._program.at_export(export_w, nearest, divide_half_even(price, 1 << PRICE_BITS))
        return self._priced(point, price)

    def best_response(
        self, price: int, losses: Losses | None, others: tuple[Limits, ...], outages: OutageLimits = NO_OUTAGE_LIMITS
    ) -> CentralSolution:
        """Return the optimum at a price in fixed point, under these rows for losses and voltages."""
        return self._program.best_response(price, losses, others, outages)

    def _priced(self, point: Point, price: int) -> Clearing:
        return self._program.priced(self._program.with_nearby_rows(point) if self._guide else point, price)
