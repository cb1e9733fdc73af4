"""The part of a feeder's curve between two optima, with losses or voltages. It needs no solver.

If no offer step falls from the lower optimum to the higher one, the steps that rise can do so in their merit order.
Each injection then stays between its two optimal values, and in a radial feeder, so does each flow and voltage.
A step at a bus with the loss factor f delivers f times its power at the head, and there costs its price divided by f.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from itertools import pairwise
from typing import NamedTuple

import numpy as np

from coordinator.market.central_solution import CentralSolution
from coordinator.market.offers import Step, StepTable
from topology.arrays import FloatArray, to_whole
from topology.dc import RESISTANCE_BITS, DcNetwork

_NOISE_W = 1.0
_LOSS_FACTOR_PASSES = 3
_LOSS_FACTOR_PER_STEP = 0.002
"""Loss factors change along a chord, so a wide step is cut where they have changed by this much."""
_MOST_CUTS = 32
_FINEST_RISE_MICRO_PER_MWH = 2000
"""The parent's own prices with losses are about this exact."""
_RISE_PER_DISTANCE = 0.1
"""The parent rarely clears far from an expected price, so steps there may rise by this share of their distance."""
_LEAST_LOSS_FACTOR = 0.25
_NEAR_POINT_W = 128
"""Each optimum has its losses only within a tolerance. An export this near to the last optimum might be infeasible."""


class Point(NamedTuple):
    """An optimum without the step at the head. Its cost includes penalties, in W * micro-units per MWh.

    A watt more at a bus delivers its `loss_factor` at the head.
    """

    solution: CentralSolution
    export_w: float
    cost: float
    violation_w: float
    loss_factor: FloatArray


class Corner(NamedTuple):
    """The prices on the two sides of a corner of a chord, and roughly the error of its export."""

    below_micro_per_mwh: float
    above_micro_per_mwh: float
    error_w: float


def loss_factors(network: DcNetwork, head: int, solution: CentralSolution) -> FloatArray:
    """Return the ratio of each bus's LMP to the head's, if no limit binds."""
    factor = np.ones(network.bus_count)
    if (losses := solution.losses) is None:
        return factor
    marginal = np.ldexp(
        losses.ends.resistance * losses.marginal_flow_w(solution.flow_w).astype(float), -RESISTANCE_BITS
    )
    # Each end of a line buys its marginal losses at the price of its own bus.
    for _ in range(_LOSS_FACTOR_PASSES):
        by_line = np.bincount(losses.ends.line, marginal * factor[losses.ends.bus], network.branch_count)
        lost = network.transfer.congestion_prices(by_line.astype(np.float64))
        factor = np.maximum(1 - lost + lost[head], _LEAST_LOSS_FACTOR)
    return factor


def chord_price(low: Point, high: Point) -> float:
    return (high.cost - low.cost) / (high.export_w - low.export_w)


def convex_hull(points: list[Point], prices: tuple[int, int]) -> list[Point]:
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


class Chord:
    """The steps between two points. Since the cost is convex, their prices lie between `least` and `most`.

    `doubt` is roughly the most that a further point could gain, in W * micro-units per MWh.
    """

    def __init__(self, steps: StepTable, low: Point, high: Point, least: int, most: int) -> None:
        self.low = low
        self.high = high
        self.least = least
        self.most = most
        self._offers = steps
        self._moved_w = high.solution.accepted_w - low.solution.accepted_w
        self._rising = np.flatnonzero(self._moved_w > _NOISE_W)
        is_at_buses = steps.bus.max(initial=0) < len(low.loss_factor)
        is_monotone = self._rising.size and self._moved_w.min() > -_NOISE_W
        self._has_merit_order = bool(is_at_buses and is_monotone and not (low.violation_w or high.violation_w))
        self.doubt = self._left_out() if self._has_merit_order else np.inf

    def _left_out(self) -> float:
        """Return the gain of steps that are cheaper than the merit order but unused, or dearer but always used."""
        steps = self._offers
        at_low, at_high = (steps.price_micro_per_mwh / end.loss_factor[steps.bus] for end in (self.low, self.high))
        most_w = self.high.export_w - self.low.export_w
        unused_w = np.minimum(steps.width_w - self.high.solution.accepted_w, most_w)
        used_w = np.minimum(self.low.solution.accepted_w, most_w)
        cheaper = np.maximum(at_high[self._rising].max() - at_high, 0)
        dearer = np.maximum(at_low - at_low[self._rising].min(), 0)
        return float(unused_w @ cheaper + used_w @ dearer)

    def most_gain_at(self, price_micro_per_mwh: float) -> float:
        """Return the most that a point at this price could gain."""
        margin = min(price_micro_per_mwh - self.least, self.most - price_micro_per_mwh)
        return min(self.doubt, margin * (self.high.export_w - self.low.export_w))

    def corner(self) -> Corner | None:
        """Return the corner of the merit order with the largest rise of the price, at which a parent often clears.

        The chord spreads each change of a loss factor evenly. That is true only for the part that all buses share,
        so the rest shifts a corner, by up to an eighth of that change times the power.
        """
        if not self._has_merit_order or len(self._rising) < 2:
            return None
        bus = self._offers.bus[self._rising]
        change = np.abs(self.high.loss_factor - self.low.loss_factor)
        # The factor of the head never changes, so the second smallest change is the shared one.
        shared = np.partition(change, 1)[1]
        error_w = float(self._moved_w[self._rising] @ np.maximum(change[bus] - shared, 0)) / 8
        factor = (self.low.loss_factor[bus] + self.high.loss_factor[bus]) / 2
        prices = np.sort(np.clip(self._offers.price_micro_per_mwh[self._rising] / factor, self.least, self.most))
        place = int(np.diff(prices).argmax())
        return Corner(prices.item(place), prices.item(place + 1), error_w)

    def steps(self, expected: Sequence[int], most_fine_cuts: int) -> list[Step]:
        """Return the steps at the head, by rising price. They are finest near the `expected` prices."""
        width_w = round(self.high.export_w) - round(self.low.export_w)
        ends_w = np.array([0, width_w])
        prices = np.array([chord_price(self.low, self.high)])
        if self._has_merit_order:
            share, cost = self._merit_order(expected, most_fine_cuts)
            inner_w = to_whole(share * width_w)
            is_kept = (inner_w >= _NEAR_POINT_W) & (inner_w <= width_w - _NEAR_POINT_W)
            ends_w = np.unique(np.append(ends_w, inner_w[is_kept]))
            prices = np.diff(np.interp(ends_w / width_w, share, cost)) / np.diff(ends_w / width_w)
        prices = np.maximum.accumulate(np.clip(prices, self.least, self.most))
        return [*map(Step, np.diff(ends_w).tolist(), to_whole(prices).tolist())]

    def _merit_order(self, expected: Sequence[int], most_fine_cuts: int) -> tuple[FloatArray, FloatArray]:
        """Return the corners of the curve as shares of its export, and the integral of the price up to each."""
        bus = self._offers.bus[self._rising]
        price = self._offers.price_micro_per_mwh[self._rising]
        first = self.low.loss_factor[bus]
        change = self.high.loss_factor[bus] - first
        order = np.argsort(price / (first + change / 2), kind="stable")
        moved_w = self._moved_w[self._rising[order]]
        ends = np.cumsum(moved_w) / moved_w.sum()
        cuts = min(int(np.abs(change).max() / _LOSS_FACTOR_PER_STEP), _MOST_CUTS) + 1
        bounds = np.array([np.append(0, ends[:-1]), ends])
        fine = _fine_cuts(bounds, price[order] / (first[order] + change[order] * bounds), expected, most_fine_cuts)
        way = np.unique(np.concatenate([ends[:-1], np.linspace(0, 1, cuts + 1), *fine]))
        middle = (way[1:] + way[:-1]) / 2
        step = order[np.searchsorted(ends[:-1], middle)]
        factor = first[step] + change[step] * middle
        delivered = np.diff(way) * factor / (np.diff(way) @ factor)
        return np.append(0, np.cumsum(delivered)), np.append(0, np.cumsum(delivered * price[step] / factor))


def _fine_cuts(bounds: FloatArray, prices: FloatArray, expected: Sequence[int], most: int) -> list[FloatArray]:
    """Return further cuts of offer steps. Each has a column with its two ends, and one with their prices at the head.

    A marginal unit's power follows from the parent's price through its loss factor alone. A coarse step misses that
    power, and the difference moves a unit of the parent off its plan. A ramp can then make later hours much dearer.
    """
    least = prices.min(axis=0)
    highest = prices.max(axis=0)
    distances = [np.abs(np.clip(price, least, highest) - price) for price in expected]
    distance = np.min(distances, axis=0) if distances else 0
    wanted = (highest - least) / np.maximum(_RISE_PER_DISTANCE * distance, _FINEST_RISE_MICRO_PER_MWH)
    cuts = (wanted * min(most / max(wanted.sum(), 1), 1)).astype(np.int64)
    return [np.linspace(bounds[0, step], bounds[1, step], cuts[step] + 2)[1:-1] for step in np.flatnonzero(cuts)]
