"""The curve and the dispatch of any bidding feeder, from its linear program. `feeder_bid` calls this module.

A point is the optimum at one price at the head. It has its own rows for losses and voltages, so it is feasible in AC.
The cost is convex, so the chord between two points is an offer step. Solving at the chord's price either finds a
further point, or shows that the step is exact (Aneja and Nair, Management Science 25(1), 1979).

With losses or voltages, each point takes several passes. The curve is then guided: its first points lie at the prices
that the feeder's stores expect, each point begins with the rows of its neighbour, and `feeder_chords` fills the gaps.
Nothing is kept from an earlier interval, because a validator that has restarted must find the same curve.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import cached_property
from itertools import pairwise
from operator import itemgetter
from typing import NamedTuple

import numpy as np

from coordinator.market.central import CentralSolution, Start, rounded_clearing, solve_central
from coordinator.market.clearing import Clearing, Problem
from coordinator.market.curved_losses import repriced
from coordinator.market.direct.fair_shares import shared_in_network
from coordinator.market.feeder_chords import Chord, Point, chord_price, loss_factors
from coordinator.market.fixed_point import PRICE_BITS, divide_half_even
from coordinator.market.limits import Limits
from coordinator.market.losses import Losses
from coordinator.market.offers import MICRO, PRICE_LIMIT_MICRO_PER_MWH, MarketRules, Step, StepKind, StepTable
from coordinator.market.outages import NO_OUTAGE_LIMITS, OutageLimits
from coordinator.market.sites import price_at_sites
from coordinator.market.voltages import Voltages
from topology.arrays import IntArray, to_whole
from topology.dc import DcNetwork

_MOST_SOLVES = 1024
_MOST_SOLVES_WITH_AC = 16
"""Each point with losses or voltages takes several passes. The feeder's gap states what further points would gain."""
_USUAL_MICRO_PER_MWH = 100 * MICRO
"""A guided curve is most exact within this distance of an expected price, or else of this price."""
_LEAST_GAIN_SHARE = 3e-4
"""A further point must gain this share of the worth of the curve's power at the usual price."""
_LEAST_CONVEX_MICRO_PER_MWH = MICRO // 2
_SAME_PRICE_SHARE = 5e-3
_NOTABLE_EXPORT_SHARE = 0.02
_HOLDING_SHARE = 0.25
"""No loss factor bridges a difference of this share of a price."""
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
    """Clears a feeder with any kinds of limits. Its methods raise SolverError.

    `is_guided` is False on chains without `Rule.GUIDED_CURVES`.
    """

    def __init__(
        self, network: DcNetwork, head: int, steps: StepTable, rules: MarketRules, *, is_guided: bool = True
    ) -> None:
        self._problem = Problem(network, steps, rules)
        self._head = head
        self.has_ac_rows = network.resistance is not None or bool(network.feeders)
        self._is_guided = is_guided and self.has_ac_rows
        self._solved: dict[int, Point] = {}
        """The points of the curve so far, by their prices."""
        self._near_limits: dict[int, bool] = {}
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

    def _point(self, price_micro_per_mwh: int, added_micro_per_mwh: IntArray | None = None) -> Point:
        """Return the optimum at a price. Each step may ask an added amount."""
        problem = self._trading(price_micro_per_mwh)
        if added_micro_per_mwh is not None:
            asked = problem.steps.price_micro_per_mwh + np.append(added_micro_per_mwh, 0)
            problem = replace(problem, steps=replace(problem.steps, price_micro_per_mwh=asked))
        nearest = min(self._solved, key=lambda solved: abs(solved - price_micro_per_mwh), default=None)
        start = None if nearest is None else self._start(self._solved[nearest], price_micro_per_mwh)
        return self._optimum(problem, start)

    def _start(self, point: Point, price_micro_per_mwh: int) -> Start | None:
        return Start(point.solution, point.loss_factor * price_micro_per_mwh) if self._is_guided else None

    def _optimum(self, problem: Problem, start: Start | None) -> Point:
        solution = solve_central(problem, choose=shared_in_network, start=start)
        steps = self._problem.steps
        assert problem.delivered_w is not None, "the problem is `exporting`"
        export_w = problem.delivered_w.item(self._head) - float(solution.accepted_w[steps.count :].sum())
        solution = replace(solution, accepted_w=solution.accepted_w[: steps.count])
        kinds = (solution, solution.outages, solution.losses, *solution.others)
        violation_w = sum(float(kind.violation_w.sum()) for kind in kinds if kind is not None)
        cost = float(solution.accepted_w @ steps.price_micro_per_mwh.astype(np.float64))
        cost += violation_w * self._problem.rules.line_violation_micro_per_mwh
        factors = loss_factors(problem.network, self._head, solution)
        return Point(solution, export_w, cost, violation_w, factors)

    def _solve_at(self, price_micro_per_mwh: int) -> Point:
        if price_micro_per_mwh not in self._solved:
            self._solved[price_micro_per_mwh] = self._point(price_micro_per_mwh)
        return self._solved[price_micro_per_mwh]

    @cached_property
    def _expected(self) -> dict[int, int]:
        """The price at the head that meets an anchor, by the anchor's price. A guided curve has a point at each."""
        steps = self._problem.steps
        prices = anchor_prices(steps)
        if not (prices and self._is_guided):
            return {price: price for price in prices}
        factor = np.ones(len(steps.withdrawal_w))
        if self._problem.network.resistance is not None:
            self._solved[prices[0]] = planned = self._as_planned(prices[0])
            factor[: len(planned.loss_factor)] = planned.loss_factor
        site_of = dict(zip(steps.price_micro_per_mwh[steps.anchors].tolist(), steps.bus[steps.anchors], strict=True))
        expected: dict[int, int] = {}
        for price in prices:
            at_head = self._problem.rules.capped(round(price / factor[site_of[price]]))
            same = _SAME_PRICE_SHARE * max(abs(at_head), _USUAL_MICRO_PER_MWH)
            expected[price] = next((known for known in expected.values() if abs(at_head - known) <= same), at_head)
        # The planned dispatch is no optimum, and serves only as a start.
        self._solved = {price: self._point(price) for price in dict.fromkeys(expected.values())}
        return expected

    def _as_planned(self, price_micro_per_mwh: int) -> Point:
        """Return the point at which each resource with an anchor keeps its planned power, if the price is near this."""
        steps = self._problem.steps
        anchor_at = np.full(len(steps.withdrawal_w), np.nan)
        anchor_at[steps.bus[steps.anchors]] = steps.price_micro_per_mwh[steps.anchors]
        side = np.sign(np.nan_to_num(steps.price_micro_per_mwh - anchor_at[steps.bus]))
        return self._point(price_micro_per_mwh, to_whole(side * _HOLDING_SHARE * abs(price_micro_per_mwh)))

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
        if self._is_guided:
            return self._guided_points(ends)
        solved = set(ends)
        points = _convex([*map(self._point, ends)], ends)
        for _ in range(_MOST_SOLVES_WITH_AC if self.has_ac_rows else _MOST_SOLVES):
            chords = (pair for pair in pairwise(points) if round(chord_price(*pair)) not in solved)
            doubt, chord = max(((self._doubt(*pair), pair) for pair in chords), key=itemgetter(0), default=(0, None))
            if not doubt or chord is None:
                break
            low, high = chord
            price = chord_price(low, high)
            solved.add(round(price))
            between = self._point(round(price))
            gain = price * (between.export_w - low.export_w) - (between.cost - low.cost)
            # A price is a whole number of micro-units, so a smaller gain cannot be offered.
            if gain > (high.export_w - low.export_w) / 2:
                points = _convex([*points, between], ends)
        return points

    def _guided_points(self, ends: tuple[int, int]) -> list[Point]:
        """Return the points at the expected prices and at the ends, and where a chord could lose much."""
        expected = [*self._expected.values()] or [_USUAL_MICRO_PER_MWH]
        lowest, highest = (self._end(side, price) for side, price in zip((-1, 1), ends, strict=True))
        width_w = max(highest.export_w - lowest.export_w, self._problem.rules.tolerance_w)
        least_gain = _LEAST_GAIN_SHARE * width_w * _USUAL_MICRO_PER_MWH
        for _ in range(_MOST_SOLVES_WITH_AC):
            probes = (_probe(chord, expected) for chord in self._chords(_convex([*self._solved.values()], ends)))
            gain, price = max((probe for probe in probes if probe[1] not in self._solved), default=(0, 0))
            if gain <= least_gain:
                break
            self._solve_at(price)
        return _convex([*self._solved.values()], ends)

    def _end(self, side: int, extreme: int) -> Point:
        """Return the point with the least export for the `side` -1, or with the most for 1.

        At an `extreme` price, a feeder would move its stores far from their plans to squeeze a few more watts through
        a full limit, and the parent would take that point at a usual price. So a milder price comes first.
        """
        outermost = max(self._expected.values(), key=lambda price: side * price, default=None)
        if outermost is not None and self._is_near_limits(outermost):
            price = outermost + side * max(abs(outermost) // 2, _USUAL_MICRO_PER_MWH // 2)
            point = self._with_costly_losses(self._problem.rules.capped(price))
            if _is_limited(point) and not self._could_go_further(point, side, extreme):
                return point
        if side > 0:
            return self._solve_at(extreme)
        prices = self._problem.steps.price_micro_per_mwh
        least = int(prices[self._problem.rules.are_offers(prices)].min(initial=_USUAL_MICRO_PER_MWH))
        point = self._with_costly_losses(max(round(least - _HOLDING_SHARE * max(abs(least), MICRO)), extreme))
        return self._solve_at(extreme) if _is_limited(point) and self._could_go_further(point, side, extreme) else point

    def _could_go_further(self, point: Point, side: int, price_micro_per_mwh: int) -> bool:
        """Return whether other steps could use a full limit much better, as far as the point's own rows can tell."""
        own = point.solution
        problem = replace(self._trading(price_micro_per_mwh), losses=own.losses, given=own.others)
        export_w = self._reach_w - solve_central(problem, outages=own.outages).accepted_w.item(-1)
        return bool(side * (export_w - point.export_w) > _NOTABLE_EXPORT_SHARE * abs(point.export_w))

    def _with_costly_losses(self, price_micro_per_mwh: int) -> Point:
        """Return a point at a price, but with losses that cost money.

        At a negative price, a search for the most losses takes many passes. So the head then gets a positive price,
        and all offers are raised by as much.
        """
        raised = _LEAST_CONVEX_MICRO_PER_MWH - price_micro_per_mwh
        if raised <= 0 or self._problem.network.resistance is None or price_micro_per_mwh in self._solved:
            return self._solve_at(price_micro_per_mwh)
        rules = self._problem.rules
        prices = self._problem.steps.price_micro_per_mwh
        added = rules.are_offers(prices) * np.minimum(raised, rules.price_cap_micro_per_mwh - prices)
        self._solved[price_micro_per_mwh] = self._point(_LEAST_CONVEX_MICRO_PER_MWH, added)
        return self._solved[price_micro_per_mwh]

    def _chords(self, points: list[Point]) -> Iterator[Chord]:
        """Yield the chords of the points. Each lies between the prices that have led to its two exports."""
        exports_w = {price: round(point.export_w) for price, point in self._solved.items()}
        for low, high in pairwise(points):
            least = max(price for price, export_w in exports_w.items() if export_w <= round(low.export_w))
            most = min(price for price, export_w in exports_w.items() if export_w >= round(high.export_w))
            yield Chord(self._problem.steps, low, high, min(least, most), max(least, most))

    def supply(self) -> Supply:
        """Return the curve."""
        rules = self._problem.rules
        if self._is_guided:
            steps = [step for chord in self._chords(self._points) for step in chord.steps()]
        else:
            pairs = pairwise(self._points)
            steps = [
                Step(round(high.export_w) - round(low.export_w), round(chord_price(low, high))) for low, high in pairs
            ]
        steps = [Step(width_w, rules.capped(price)) for width_w, price in steps]
        lowest = self._points[0]
        cost_micro_per_h = self._problem.steps.offset_micro_per_h + round(lowest.cost / MICRO)
        return Supply(round(lowest.export_w), steps, cost_micro_per_h, self._anchor())

    def _anchor(self) -> int | None:
        """Return the price at the head that meets the middle anchor, among those that no limit parts from the head."""
        steps = self._problem.steps
        for price, at_head in self._expected.items():
            if self._is_guided and not self._is_near_limits(at_head):
                return at_head
            point = self._solved.get(at_head) or self._point(at_head)
            sites = steps.bus[(steps.width_w == 0) & (steps.price_micro_per_mwh == price)]
            below, above = (
                price_at_sites(self._problem.network, self._priced(point, (at_head + change) << PRICE_BITS).price)[
                    sites
                ]
                for change in (-_ANCHOR_PROBE_MICRO, _ANCHOR_PROBE_MICRO)
            )
            # Behind a limit that is just reached, an anchor keeps its price on one side, which halves this ratio.
            ratio = (above - below) / (2 * _ANCHOR_PROBE_MICRO << PRICE_BITS)
            for site in np.flatnonzero(ratio > 0.75)[:1]:
                lmp = (int(above[site]) + int(below[site])) / (2 << PRICE_BITS)
                return round(at_head * price / lmp) if self._problem.network.resistance is not None and lmp else at_head
        return None

    def _is_near_limits(self, price_micro_per_mwh: int) -> bool:
        """Return whether a limit or a converter may part a price in the feeder from this price of a solved point."""
        if price_micro_per_mwh not in self._near_limits:
            network = self._problem.network
            solution = self._with_nearby_rows(self._solved[price_micro_per_mwh])
            room_w = np.minimum(network.flow_max_w - solution.flow_w, solution.flow_w - network.flow_min_w)
            has_rows = any(map(len, (solution.outages, *solution.others, network.conversions.ids)))
            self._near_limits[price_micro_per_mwh] = has_rows or bool((room_w <= self._problem.rules.tolerance_w).any())
        return self._near_limits[price_micro_per_mwh]

    def _with_nearby_rows(self, point: Point) -> CentralSolution:
        solution = point.solution
        operation = self._problem.operation(to_whole(solution.accepted_w), to_whole(solution.link_w))
        others = (
            kind.at(operation).with_nearby_rows(solution.flow_w, self._problem.rules)
            if isinstance(kind, Voltages)
            else kind
            for kind in solution.others
        )
        return replace(solution, others=tuple(others))

    def best_export_w(self, price: int) -> tuple[int, Clearing]:
        """Return the most profitable export at a price in fixed point, and its clearing."""
        # The result must not depend on whether this validator has computed the curve.
        price_micro_per_mwh = divide_half_even(price, 1 << PRICE_BITS)
        point = self._optimum(self._trading(price_micro_per_mwh), None)
        return round(point.export_w), self._priced(point, price)

    def clearing(self, export_w: int, price: int) -> Clearing:
        """Return the cheapest dispatch of this export, with the LMPs that follow from the price at the head."""
        start = None
        if self.has_ac_rows:
            nearest = min(self._points, key=lambda point: abs(point.export_w - export_w))
            # Another solve would find slightly other losses, and could shed demand for them at the end of the curve.
            if round(nearest.export_w) == export_w:
                return self._priced(nearest, price)
            start = self._start(nearest, divide_half_even(price, 1 << PRICE_BITS))
        return self._priced(self._optimum(exporting(self._problem, self._head, export_w), start), price)

    def best_response(
        self, price: int, losses: Losses | None, others: tuple[Limits, ...], outages: OutageLimits = NO_OUTAGE_LIMITS
    ) -> CentralSolution:
        """Return the optimum at a price in fixed point, under these rows for losses and voltages."""
        problem = replace(self._trading(divide_half_even(price, 1 << PRICE_BITS)), losses=losses, given=others)
        return solve_central(problem, outages=outages, prices_last_mw=problem.rules.prices_last_mw)

    def _priced(self, point: Point, price: int) -> Clearing:
        """Return a point's dispatch with the shadow prices of the optimum at this price, for the point's own rows."""
        if self._is_guided:
            point = point._replace(solution=self._with_nearby_rows(point))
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
        clearing = rounded_clearing(exporting(self._problem, self._head, round(point.export_w)), solution)
        components = self._problem.network.components
        rounding = (price - clearing.price[self._head]) * (components == components[self._head])
        return replace(clearing, price=clearing.price + rounding)


def _is_limited(point: Point) -> bool:
    solution = point.solution
    return any(kind.shadow_price.any() for kind in (solution, solution.outages, *solution.others))


def _probe(chord: Chord, expected: Sequence[int]) -> tuple[float, int]:
    """Return the price at which a further point of a chord matters most, after what it could gain there."""
    price = min(max(chord_price(chord.low, chord.high), chord.least), chord.most)
    nearest = min(expected, key=lambda known: abs(known - price))
    scale = max(abs(nearest), _USUAL_MICRO_PER_MWH)
    if chord.least < (likely := min(max(price, nearest - scale), nearest + scale)) < chord.most:
        price = likely
    # The parent's price is the less likely, the farther it lies from the expected one.
    return chord.most_gain_at(price) / max(abs(price - nearest) / scale, 1) ** 2, round(price)


def _convex(points: list[Point], prices: tuple[int, int]) -> list[Point]:
    """Return the lower convex hull between two prices. Each point has other rows, so it can lie above that hull."""
    hull: list[Point] = []
    for point in sorted(points, key=lambda point: (round(point.export_w), point.cost)):
        if hull and round(point.export_w) == round(hull[-1].export_w):
            continue
        while len(hull) > 1 and chord_price(hull[-2], hull[-1]) > chord_price(hull[-1], point):
            hull.pop()
        hull.append(point)
    chords = [round(chord_price(*pair)) for pair in pairwise(hull)]
    return hull[bisect_left(chords, prices[0]) : bisect_right(chords, prices[1]) + 1]
