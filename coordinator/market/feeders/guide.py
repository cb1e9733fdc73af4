"""Chooses the few points of a curve with losses or voltages, each of which takes several passes.

The first points lie at the prices that the feeder's stores expect. Each point begins with the rows of its neighbour,
and `chords` fills the gaps. No result is kept from an earlier interval, because a validator that has restarted
must find the same curve.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cached_property
from itertools import pairwise

import numpy as np

from coordinator.market.feeders.chords import Chord, Point, chord_price, convex_hull
from coordinator.market.feeders.program import FeederProgram
from coordinator.market.offers import MICRO, StepTable
from topology.arrays import IntArray, to_whole

_MOST_FURTHER_POINTS = 16
_MOST_ANCHORS = 3
_USUAL_MICRO_PER_MWH = 100 * MICRO
"""A feeder without stores expects this price."""
_LEAST_GAIN_SHARE = 3e-4
"""A further point must gain this share of the worth of the curve's power at the usual price."""
_LEAST_GAIN_SHARE_WITH_ANCHORS = 1e-3
"""The parent mostly clears near an expected price, where the curve is exact. So further points matter less."""
_LEAST_CONVEX_MICRO_PER_MWH = MICRO // 2
_SAME_PRICE_SHARE = 5e-3
_NOTABLE_EXPORT_SHARE = 0.02
_NOISE_W = 0.01
_HOLDING_SHARE = 0.25
"""No loss factor bridges a difference of this share of a price."""


def anchor_prices(steps: StepTable) -> list[int]:
    """Return a few prices of anchors, the median first. The median has the least sum of distances to all anchors."""
    prices = sorted(steps.price_micro_per_mwh[steps.anchors].tolist())
    middle_first = sorted(range(len(prices)), key=lambda place: abs(place - (len(prices) - 1) // 2))
    return [*dict.fromkeys(prices[place] for place in middle_first)][:_MOST_ANCHORS]


class GuidedCurve:
    """The points that a feeder has solved for its curve, by their prices. Its methods raise SolverError."""

    def __init__(self, program: FeederProgram) -> None:
        self._program = program
        self._problem = program.problem
        self._solved: dict[int, Point] = {}
        self._near_limits: dict[int, bool] = {}

    def _point(self, price_micro_per_mwh: int, added_micro_per_mwh: IntArray | None = None) -> Point:
        nearest = min(self._solved, key=lambda solved: abs(solved - price_micro_per_mwh), default=None)
        near = None if nearest is None else self._solved[nearest]
        return self._program.at_price(price_micro_per_mwh, near, added_micro_per_mwh)

    def solve_at(self, price_micro_per_mwh: int) -> Point:
        if price_micro_per_mwh not in self._solved:
            known = (point for point in self._solved.values() if self._is_optimal_at(point, price_micro_per_mwh))
            self._solved[price_micro_per_mwh] = next(known, None) or self._point(price_micro_per_mwh)
        return self._solved[price_micro_per_mwh]

    def _is_optimal_at(self, point: Point, price_micro_per_mwh: int) -> bool:
        """Return whether no step of a point would gain by moving at another price. False can also mean a doubt.

        If no limit has a price, each LMP is the price at the head times the loss factor. At a positive price, the cost
        of losses is convex, so a point is optimal if it has all steps below their LMPs, and none above.
        """
        network = self._problem.network
        if price_micro_per_mwh < _LEAST_CONVEX_MICRO_PER_MWH or network.conversions.ids or network.link_ids:
            return False
        if point.violation_w or is_limited(point) or any(feeder.has_controls for feeder in network.feeders):
            return False
        steps = self._problem.steps
        accepted_w = point.solution.accepted_w
        lmp = price_micro_per_mwh * point.loss_factor[steps.bus]
        gain_share = 1 - steps.price_micro_per_mwh / lmp
        could_rise = (accepted_w < steps.width_w - _NOISE_W) & (gain_share > -_SAME_PRICE_SHARE)
        could_fall = (accepted_w > _NOISE_W) & (gain_share < _SAME_PRICE_SHARE)
        return not (could_rise | could_fall).any()

    @cached_property
    def expected(self) -> dict[int, int]:
        """The price at the head that meets an anchor, by the anchor's price. The curve has a point at each."""
        steps = self._problem.steps
        prices = anchor_prices(steps)
        if not prices:
            return {}
        factor = np.ones(len(steps.withdrawal_w))
        if self._problem.network.resistance is not None:
            self._solved[prices[0]] = planned = self._as_planned(prices[0])
            factor[: len(planned.loss_factor)] = planned.loss_factor
        site_of = dict(zip(steps.price_micro_per_mwh[steps.anchors].tolist(), steps.bus[steps.anchors], strict=True))
        expected: dict[int, int] = {}
        for price in prices:
            at_head = self._problem.rules.capped(round(price / factor.item(site_of[price])))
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
        held = to_whole(side * _HOLDING_SHARE * abs(price_micro_per_mwh))
        return self._program.at_price(price_micro_per_mwh, None, held, refines_prices=False)

    def points(self, ends: tuple[int, int]) -> list[Point]:
        """Return the points at the expected prices and at the ends, and where a chord could lose much."""
        expected = [*self.expected.values()] or [_USUAL_MICRO_PER_MWH]
        lowest, highest = (self._end(side, price) for side, price in zip((-1, 1), ends, strict=True))
        width_w = max(highest.export_w - lowest.export_w, self._problem.rules.tolerance_w)
        gain_share = _LEAST_GAIN_SHARE_WITH_ANCHORS if self.expected else _LEAST_GAIN_SHARE
        least_gain = gain_share * width_w * _USUAL_MICRO_PER_MWH
        for _ in range(_MOST_FURTHER_POINTS):
            chords = self.chords(convex_hull([*self._solved.values()], ends))
            probes = (probe for chord in chords for probe in _probes(chord, expected))
            gain, price = max((probe for probe in probes if probe[1] not in self._solved), default=(0, 0))
            if gain <= least_gain:
                break
            self.solve_at(price)
        return convex_hull([*self._solved.values()], ends)

    def _end(self, side: int, extreme: int) -> Point:
        """Return the point with the least export for the `side` -1, or with the most for 1.

        At an `extreme` price, a feeder would move its stores far from their plans to squeeze a few more watts through
        a full limit, and the parent would take that point at a usual price. So a milder price comes first.
        """
        outermost = max(self.expected.values(), key=lambda price: side * price, default=None)
        if outermost is not None and self.is_near_limits(outermost):
            price = outermost + side * likely_error(outermost)
            point = self._with_costly_losses(self._problem.rules.capped(price))
            if is_limited(point) and not self._could_go_further(point, side, extreme):
                return point
        if side > 0:
            return self.solve_at(extreme)
        prices = self._problem.steps.price_micro_per_mwh
        least = int(prices[self._problem.rules.are_offers(prices)].min(initial=_USUAL_MICRO_PER_MWH))
        point = self._with_costly_losses(max(round(least - _HOLDING_SHARE * max(abs(least), MICRO)), extreme))
        return self.solve_at(extreme) if is_limited(point) and self._could_go_further(point, side, extreme) else point

    def _could_go_further(self, point: Point, side: int, price_micro_per_mwh: int) -> bool:
        """Return whether other steps could use a full limit much better, as far as the point's own rows can tell."""
        export_w = self._program.export_under_rows_w(point, price_micro_per_mwh)
        return bool(side * (export_w - point.export_w) > _NOTABLE_EXPORT_SHARE * abs(point.export_w))

    def _with_costly_losses(self, price_micro_per_mwh: int) -> Point:
        """Return a point at a price, but with losses that cost money.

        At a negative price, a search for the most losses takes many passes. So the head then gets a positive price,
        and all offers are raised by as much.
        """
        raised = _LEAST_CONVEX_MICRO_PER_MWH - price_micro_per_mwh
        if raised <= 0 or self._problem.network.resistance is None or price_micro_per_mwh in self._solved:
            return self.solve_at(price_micro_per_mwh)
        rules = self._problem.rules
        prices = self._problem.steps.price_micro_per_mwh
        added = np.where(rules.are_offers(prices), np.minimum(raised, rules.price_cap_micro_per_mwh - prices), 0)
        self._solved[price_micro_per_mwh] = self._point(_LEAST_CONVEX_MICRO_PER_MWH, added)
        return self._solved[price_micro_per_mwh]

    def chords(self, points: list[Point]) -> Iterator[Chord]:
        """Yield the chords of the points. Each lies between the prices that have led to its two exports."""
        exports_w = {price: round(point.export_w) for price, point in self._solved.items()}
        for low, high in pairwise(points):
            least = max(price for price, export_w in exports_w.items() if export_w <= round(low.export_w))
            most = min(price for price, export_w in exports_w.items() if export_w >= round(high.export_w))
            yield Chord(self._problem.steps, low, high, min(least, most), max(least, most))

    def is_near_limits(self, price_micro_per_mwh: int) -> bool:
        """Return whether a limit or a converter may part a price in the feeder from this price of a solved point."""
        if price_micro_per_mwh not in self._near_limits:
            network = self._problem.network
            solution = self._program.with_nearby_rows(self._solved[price_micro_per_mwh]).solution
            room_w = np.minimum(network.flow_max_w - solution.flow_w, solution.flow_w - network.flow_min_w)
            has_rows = any(map(len, (solution.outages, *solution.others))) or bool(network.conversions.ids)
            self._near_limits[price_micro_per_mwh] = has_rows or bool((room_w <= self._problem.rules.tolerance_w).any())
        return self._near_limits[price_micro_per_mwh]


def likely_error(expected_micro_per_mwh: int) -> int:
    """Return how far the parent's price may well lie from an expected one. The curve is most exact in this range."""
    return max(abs(expected_micro_per_mwh), _USUAL_MICRO_PER_MWH) // 2


def is_limited(point: Point) -> bool:
    solution = point.solution
    return bool(solution.shadow_price.any()) or any(
        kind.shadow_price.any() for kind in (solution.outages, *solution.others)
    )


def _probes(chord: Chord, expected: Sequence[int]) -> Iterator[tuple[float, int]]:
    """Yield the prices at which a further point of a chord matters most, each after what it could gain there."""
    price = min(max(chord_price(chord.low, chord.high), chord.least), chord.most)
    nearest = _nearest(expected, price)
    scale = likely_error(nearest)
    if chord.least < (likely := min(max(price, nearest - scale), nearest + scale)) < chord.most:
        price = likely
    yield chord.most_gain_at(price) * _likelihood(price, nearest), round(price)
    if corner := chord.corner():
        # If the parent clears at a shifted corner, a step of the wrong side must give the difference.
        below, above, error_w = corner
        middle = (below + above) / 2
        nearest = _nearest(expected, middle)
        yield error_w * (above - below) * _likelihood(min(max(nearest, below), above), nearest), round(middle)


def _nearest(expected: Sequence[int], price_micro_per_mwh: float) -> int:
    return min(expected, key=lambda known: abs(known - price_micro_per_mwh))


def _likelihood(price_micro_per_mwh: float, expected_micro_per_mwh: int) -> float:
    """Return a weight of at most 1. Prices have spikes, so it falls only with the cube of the expectation's error."""
    return 1 / max(abs(price_micro_per_mwh - expected_micro_per_mwh) / likely_error(expected_micro_per_mwh), 1) ** 3
