"""Linear rows on the injections of a feeder, which keep its voltages and currents within their bounds.

A row is the tangent of one bound at a dispatch: sum over buses of slope * injection <= limit. It is scaled so that its
largest slope is 1. A watt of the row is then a watt at the bus that helps most, and costs as much as an overload.

A market first clears without rows. `next_rows` then adds rows for the broken bounds and moves the others to the new
dispatch, until no bound is broken and every row that binds is true there. A linear market can jump between extremes
forever. After `_FREE_PASSES`, a row therefore keeps its slopes while they are within a tolerance, which then grows.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from topology.ac.feeder_flow import FeederFlow
from topology.ac.newton import NoSolutionError, Solution
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.dc import CURRENT, Feeder
from topology.units import RATIO_BITS

SLOPE_BITS = 20
MARGIN_BITS = 14
"""A proof lets a voltage or a current miss its bound by 2**-14 of its nominal value. The passes allow a quarter."""
ROUNDING_W = 4
"""What rounding to whole watts can add to a row or a current, at most. The passes allow half of it."""
REACTIVE_SHARE = 16
"""A slope for reactive power is at most this large. A row would otherwise magnify noise on a lossless line."""
PLAUSIBLE_PU = 0.375
"""A dispatch that moves a voltage farther than this from 1 pu counts as having no power flow."""
_FREE_PASSES, _SLOPE_TOLERANCE, _MOST_DOUBLINGS = 6, 1 << (SLOPE_BITS - 7), 5
_NEAR_W, _VIOLATED_W = 64, 8
_NEW_WEIGHT, _MOST_CANDIDATES = 8, 128
"""The slopes of a pass's new rows add up to this at most, at each bus. If all are violated, prices stay in range."""
_MOST_HALVINGS = 40


class BusPower(NamedTuple):
    """The net injection of each bus of a feeder, and what its loads take.

    `load_share` says, in 2**-24, which part of the next watt comes from loads: row 0 for less injection, 1 for more.
    A load keeps its power factor, so its slope differs from that of a generator.
    """

    injection_w: IntArray
    demand_w: IntArray
    load_share: IntArray


class Row(NamedTuple):
    """A row for the feeder's bound number `bound`. `scale` is its watts per pu or per VA. Both ratios are in 2**-20."""

    bound: int
    scale: int
    slopes: IntArray
    limit_w: int


def largest_scale(feeder: Feeder, bound: int) -> int:
    """Return the scale of a bound that no injection affects much."""
    return 1 << (SLOPE_BITS + (4 if feeder.kinds[bound] == CURRENT else 34))


def slope_tolerance(passes: int) -> int:
    """Return how far a proof lets a slope be from the true one, in 2**-20. The passes allow half of it."""
    return _SLOPE_TOLERANCE << min(max(passes - _FREE_PASSES, 0), _MOST_DOUBLINGS)


def slope_miss(stated: NDArray[Any], less: NDArray[Any], more: NDArray[Any], passes: int) -> NDArray[Any]:
    """Return how far slopes are from the true ones for less and for more injection. It works for integers too.

    The direction that relieves the bound counts. If that is unclear, or after the free passes, any slope between does.
    """
    relieving = np.where(less > 0, less, more)
    is_open = (np.abs(less) <= _SLOPE_TOLERANCE) | (passes > _FREE_PASSES)
    low, high = (np.where(is_open, end(less, more), relieving) for end in (np.minimum, np.maximum))
    return np.asarray(np.maximum(low - stated, stated - high))


class Tracker:
    """The power flow of a feeder during the passes. Each solution is the first guess for the next one."""

    def __init__(self, feeder: Feeder) -> None:
        self.flow = FeederFlow(feeder)
        self._last: tuple[FloatArray, Solution] | None = None

    def solution(self, power: BusPower, share: float = 1.0) -> Solution:
        """Return the solution at a share of this power. Raises NoSolutionError."""
        power_w, start = share * np.array(power[:2]), None
        if self._last is not None:
            if np.array_equal(self._last[0], power_w):
                return self._last[1]
            # From a point near collapse, Newton's method could find the second solution, with very low voltages.
            start = self._last[1] if np.abs(np.abs(self._last[1].voltage_pu) - 1).max() < 0.15 else None
        self._last = None
        self._last = power_w, self.flow.solve(power_w[0], power_w[1], start)
        return self._last[1]

    def nearest(self, power: BusPower) -> tuple[Solution, float]:
        """Return the solution and 1, or else a useful solution at a share of the power. Raises NoSolutionError."""
        for share in (0.5**halvings for halvings in range(_MOST_HALVINGS)):
            with suppress(NoSolutionError):
                found = self.solution(power, share)
                if np.abs(np.abs(found.voltage_pu) - 1).max() < PLAUSIBLE_PU and not self._is_past_peak(found, power):
                    return found, share
        raise NoSolutionError("even without power, its voltages are far from 1 pu")

    def _is_past_peak(self, solution: Solution, power: BusPower) -> bool:
        """A voltage rises with the export, and then falls again. From there, slopes point away from the idle feeder."""
        margin = self.flow.margins(solution)[: len(power.injection_w)]
        worst = np.array([margin.argmin()])
        if margin[worst] >= 0:
            return False
        power_va = self.flow.varying_va(power.injection_w, power.demand_w)
        if (self.flow.slopes(solution, worst) @ power_va.conj()).real >= 0:
            return False
        return bool(self.flow.margins(self.flow.solve(0 * power_va.real, 0 * power_va.real))[worst] >= 0)


class _Point:
    """A solved dispatch. `net_w` is what the DC model sees: the injection, less losses and fixed exports."""

    def __init__(self, tracker: Tracker, power: BusPower, net_w: FloatArray) -> None:
        self._flow, self._power, self.feeder = tracker.flow, power, tracker.flow.feeder
        self._solution, share = tracker.nearest(power)
        self.has_collapsed, self._net_w = share < 1, net_w - (1 - share) * power.injection_w
        self.margin, is_current = self._flow.margins(self._solution), self.feeder.kinds == CURRENT
        nominal = np.append(np.ones(2 * len(net_w)), np.tile(self.feeder.rating_va, 2))
        self.excess = np.round(-self.margin / nominal, 9)
        """The share of its nominal value by which each bound is broken. Rounding lets all machines sort it alike."""
        self.allowed = nominal / (4 << MARGIN_BITS) + is_current * ROUNDING_W / 2
        self.tolerance = self.allowed / nominal

    def slopes(self, bounds: IntArray) -> tuple[FloatArray, FloatArray, FloatArray]:
        """Return the slopes for less and for more injection, and the largest slope for reactive power."""
        slopes, per_w = self._flow.slopes(self._solution, bounds), self.feeder.var_per_w / (1 << RATIO_BITS)
        less, more = (slopes.real + slopes.imag * per_w * share / (1 << RATIO_BITS) for share in self._power.load_share)
        return less, more, np.abs(slopes.imag).max(axis=1)

    def rows(self, bounds: IntArray) -> list[Row]:
        """Return the tangents here. Each bus gets the slope of the direction in which it relieves the bound."""
        less, more, reactive = self.slopes(bounds)
        slopes, found = np.where(less > 0, less, more), []
        largest = np.maximum(np.abs(slopes).max(axis=1), reactive / REACTIVE_SHARE)
        for bound, own, size in zip(bounds.tolist(), slopes, largest.tolist(), strict=True):
            most = largest_scale(self.feeder, bound)
            scale = most if size * most <= 1 << SLOPE_BITS else int((1 << SLOPE_BITS) / size)
            scale -= scale % (1 << max(0, scale.bit_length() - SLOPE_BITS))
            found.append(self.moved(Row(bound, scale, np.rint(own * scale).astype(np.int64), 0)))
        return found

    def moved(self, row: Row) -> Row:
        """Return the row with the limit that makes it exact here."""
        limit = float(row.slopes @ self._net_w) + row.scale * float(self.margin[row.bound])
        return row._replace(limit_w=round(limit / (1 << SLOPE_BITS)))

    def is_exact(self, row: Row) -> bool:
        allowed_w = row.scale * self.allowed[row.bound] / (1 << SLOPE_BITS) + ROUNDING_W / 2
        return bool(abs(row.limit_w - self.moved(row).limit_w) <= allowed_w)

    def have_true_slopes(self, rows: Sequence[Row], passes: int) -> BoolArray:
        less, more, _ = self.slopes(_bounds(rows))
        scale, stated = np.array([row.scale for row in rows])[:, None], np.array([row.slopes for row in rows])
        miss = slope_miss(stated.reshape(less.shape), less * scale, more * scale, passes)
        return np.asarray(miss.max(axis=1) <= slope_tolerance(passes) / 2)

    def worst_rows(self, is_wanted: BoolArray) -> list[Row]:
        """Return rows for some of these bounds. The peaks of voltage and the currents come first, then the worst."""
        ends, buses = self.feeder.ends, len(self.feeder.bus_ids)
        around, at_ends = self.excess[: 2 * buses].reshape(2, -1).copy(), self.excess[2 * buses :].reshape(2, -1)
        for side in around:
            np.maximum.at(side, ends, side[ends[::-1]])
        is_peak = self.excess >= np.append(around, at_ends)
        is_larger_end = np.append(np.ones(2 * buses, np.bool_), np.arange(2)[:, None] == at_ends.argmax(axis=0))
        wanted = np.flatnonzero(is_wanted & is_larger_end if (is_wanted & is_larger_end).any() else is_wanted)
        rows = self.rows(wanted[np.lexsort((-self.excess[wanted], ~is_peak[wanted]))][:_MOST_CANDIDATES])
        weight = np.cumsum(np.abs(np.array([row.slopes for row in rows]).reshape(-1, buses)), axis=0).max(axis=1)
        return rows[: np.count_nonzero(weight <= _NEW_WEIGHT << SLOPE_BITS)]


def next_rows(
    tracker: Tracker, rows: Sequence[Row], passes: int, power: BusPower, net_w: FloatArray
) -> tuple[Row, ...] | None:
    """Return the rows of the next pass, or None if this dispatch is final. Raises NoSolutionError.

    If the market violates rows, only the worst one of each kind stays. The other bounds may then be broken as far.
    """
    point, bounds, is_late = _Point(tracker, power, net_w), _bounds(rows), passes >= _FREE_PASSES
    kinds, excess = point.feeder.kinds, point.excess
    slack_w = np.array([row.limit_w - row.slopes @ net_w / (1 << SLOPE_BITS) for row in rows])
    is_near, is_kept, excused = slack_w <= _NEAR_W, slack_w >= -_VIOLATED_W, np.zeros(CURRENT + 1)
    for kind in np.unique(kinds[bounds[~is_kept]]):
        violated = np.flatnonzero(~is_kept & (kinds[bounds] == kind))
        worst = violated[excess[bounds[violated]].argmax()]
        is_kept[violated if is_late else worst], excused[kind] = True, max(0.0, excess[bounds[worst]])
    is_broken = excess > excused[kinds] + point.tolerance
    is_broken[bounds[is_near]] = False
    has_slopes = point.have_true_slopes(rows, passes)
    is_true = has_slopes & np.array([*map(point.is_exact, rows)], dtype=np.bool_)
    if is_true[is_near].all() and is_kept.all() and not is_broken.any() and not point.has_collapsed:
        return None
    # A current's tangent holds everywhere, and is the only one that guards its direction.
    moves = is_kept & (is_near & ~is_true if is_late else is_near | (kinds[bounds] != CURRENT))
    found = list(rows)
    for place, row in zip(np.flatnonzero(moves).tolist(), point.rows(bounds[moves]), strict=True):
        found[place] = point.moved(rows[place]) if is_late and has_slopes[place] else row
    is_wanted = point.feeder.is_limited.copy() if point.has_collapsed else is_broken
    is_wanted[bounds[moves]] = False
    return (*(row for row, stays in zip(found, is_kept, strict=True) if stays), *point.worst_rows(is_wanted))


def _bounds(rows: Sequence[Row]) -> IntArray:
    return np.array([row.bound for row in rows], dtype=np.int64)
