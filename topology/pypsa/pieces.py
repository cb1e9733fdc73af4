"""The offers of a unit in all intervals, as generators with one cost each. The export to PyPSA needs this form."""

from __future__ import annotations

from functools import cache
from itertools import pairwise
from math import inf, isnan, nan, sqrt
from typing import NamedTuple

import numpy as np

from topology.arrays import FloatArray
from topology.grid import CostRow, Resource
from topology.plausibility import lower_convex_envelope, slope
from topology.pypsa.elements import compact
from topology.pypsa.operation import Operation
from topology.series import Series
from topology.varying import COSTS


class _Piece(NamedTuple):
    """A part of a cost curve. Its coefficients apply to the power beyond its point that is nearest to zero."""

    left_mw: float
    right_mw: float
    linear: float = 0.0
    quadratic: float = 0.0

    def share_mw(self, power_mw: float) -> float:
        """Return the part of a unit's power that falls into this piece."""
        return min(max(power_mw, self.left_mw), self.right_mw) - min(max(0.0, self.left_mw), self.right_mw)


def pieces_of(unit: Resource, cost: CostRow | None, series: Series) -> tuple[FloatArray, list[Operation]]:
    """Return a unit's fixed cost per hour, and the pieces whose powers add up to its power.

    If the case has time series, units may run below their minimum, as in `gridaccord couple`.
    """
    cost = cost or CostRow(unit.id)
    usual = {"unit_in_service": 1.0, "committed": nan, "must_take": nan, "available": inf}
    usual |= dict(zip(COSTS, (*cost.polynomial, 0.0, 0.0, 0.0), strict=False))
    columns = [compact(series.columns.get((name, unit.id), np.array([value]))) for name, value in usual.items()]
    curve, fixed, rows = cache(_curve), [], []
    for works, committed, must_take, available, *polynomial in np.transpose(np.broadcast_arrays(*columns)).tolist():
        low = unit.min_mw if isnan(must_take) else must_take or max(unit.min_mw, 0.0)
        is_relaxed = bool(series) and isnan(committed) and (isnan(must_take) or not must_take)
        constant, pieces = curve(tuple(polynomial), cost.points, (low, unit.max_mw) if is_relaxed else None)
        limits = min(low, 0.0) if is_relaxed else low, min(available, unit.max_mw)
        runs = bool(works and committed)
        fixed.append(runs * constant)
        rows.append([(*(runs * one.share_mw(limit) for limit in limits), one.linear, one.quadratic) for one in pieces])
    count = max(map(len, rows))
    table = np.array([row + [(0.0,) * 4] * (count - len(row)) for row in rows]).transpose(1, 2, 0)
    return np.array(fixed), [
        Operation(low, high, linear=linear, quadratic=square) for low, high, linear, square in table
    ]


def _curve(
    polynomial: tuple[float, ...], points: tuple[tuple[float, float], ...], relaxed_mw: tuple[float, float] | None
) -> tuple[float, list[_Piece]]:
    """Return the cost per hour at 0 MW, and the pieces. `relaxed_mw` is the range of a unit that may run below it."""
    if not points:
        return (0.0, _relaxed(polynomial, *relaxed_mw)) if relaxed_mw else (polynomial[0], _whole(polynomial))
    corners = lower_convex_envelope([(0.0, 0.0), *(one for one in points if one[0])]) if relaxed_mw else list(points)
    ends = [-inf, *(power_mw for power_mw, _ in corners[1:-1]), inf]
    pieces = [_Piece(*span, slope(*pair)) for span, pair in zip(pairwise(ends), pairwise(corners), strict=True)]
    power_mw, cost = corners[0]
    return round(cost - sum(one.linear * one.share_mw(power_mw) for one in pieces), 6), pieces


def _whole(polynomial: tuple[float, ...]) -> list[_Piece]:
    return [_Piece(-inf, inf, *polynomial[1:])]


def _relaxed(polynomial: tuple[float, ...], min_mw: float, max_mw: float) -> list[_Piece]:
    """Return the lower convex envelope with the origin: straight up to the power with the lowest average cost."""
    constant, linear, quadratic = polynomial
    if not constant and (min_mw <= 0 or not quadratic):
        return _whole(polynomial)
    best_mw = sqrt(max(constant, 0.0) / quadratic) if quadratic else inf if constant > 0 else 0.0
    pieces = []
    for side, nearest_mw, farthest_mw in ((1, min_mw, max_mw), (-1, -max_mw, -min_mw)):
        if farthest_mw > 0:
            touch_mw = side * (min(max(best_mw, nearest_mw), farthest_mw) or farthest_mw)
            pieces.append(
                _Piece(min(0.0, touch_mw), max(0.0, touch_mw), constant / touch_mw + linear + quadratic * touch_mw)
            )
            if abs(touch_mw) < farthest_mw:
                left_mw, right_mw = sorted((touch_mw, side * inf))
                pieces.append(_Piece(left_mw, right_mw, linear + 2 * quadratic * touch_mw, quadratic))
    return pieces or _whole(polynomial)
