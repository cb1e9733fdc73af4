"""Converts the cost curves of units, polynomial or piecewise linear as in MATPOWER files, into offers with step curves.

A linear cost converts exactly. A quadratic cost is divided into equal segments. Each segment is priced at its average
marginal cost, so the offer matches the published cost at both ends of each segment. Prices are rounded to micro-units
and powers to watts, half to even. `direct.refinement` replaces equal segments by better ones.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from math import isfinite
from typing import NamedTuple

from coordinator.market.errors import OfferError
from coordinator.market.offers import MICRO, Offer, Step
from coordinator.market.quadratic import QuadraticCost
from topology.grid import CostRow, Resource
from topology.plausibility import Point, lower_convex_envelope, slope
from topology.units import watts

DEFAULT_SEGMENTS = 10


def offer_from_cost(
    resource: Resource,
    cost: CostRow | None,
    *,
    segments: int = DEFAULT_SEGMENTS,
    relax_minimum: bool = False,
    available_mw: float | None = None,
) -> Offer:
    """Return the offer of a unit at its published cost, from its minimum to its available power.

    With `relax_minimum`, the offer starts at zero, as if the unit could run below its minimum and start for free. The
    point (0 MW, no cost) is added to the published cost curve. The offer then follows the lower convex envelope: the
    shape of a string pulled tight under the curve.

    If `cost` is None, the price is zero. Raises OfferError, which names the unit, if the available power is
    below the minimum or the cost cannot be expressed as an offer.
    """
    low, high = resource.min_mw, resource.max_mw if available_mw is None else min(resource.max_mw, available_mw)
    if relax_minimum and low > 0:
        low = 0.0
    if high < low:
        raise OfferError(
            f"unit {resource.id} at bus {resource.bus}: it has {high} MW available, below its minimum of {low} MW; "
            "lower the minimum or declare the unit out of service"
        )
    start, pieces = _pieces(resource, cost, low, high, segments, relax_minimum)
    steps = [
        Step(watts(piece.right_mw) - watts(piece.left_mw), round(piece.slope * MICRO))
        for piece in pieces
        if watts(piece.right_mw) > watts(piece.left_mw)
    ]
    true_cost = None
    if cost is not None and any(cost.polynomial[2:]) and steps:
        true_cost = QuadraticCost(*_coefficients(resource, cost.polynomial), low, high)
        if relax_minimum:
            true_cost = true_cost.relaxed(resource.min_mw, resource.max_mw)
    return Offer(resource.id, resource.bus, watts(low), tuple(steps), round(start * MICRO), true_cost=true_cost)


class _Piece(NamedTuple):
    """A linear part of a cost curve; `slope` is the cost per MWh."""

    left_mw: float
    right_mw: float
    slope: float


def _pieces(
    resource: Resource, cost: CostRow | None, low: float, high: float, segments: int, relax_minimum: bool
) -> tuple[float, list[_Piece]]:
    """Return the cost per hour at the power `low`, and the linear pieces of the cost curve from `low` to `high`.

    Slopes come directly from the published coefficients or points. Subtracting the costs at the two ends of a narrow
    piece would lose precision.
    """
    if segments < 1:
        raise OfferError(f"a quadratic cost cannot be cut into {segments} segments; use one or more")
    if cost is None:
        return 0.0, [_Piece(low, high, 0.0)]
    if not all(isfinite(number) for number in (*cost.polynomial, *(n for point in cost.points for n in point))):
        raise OfferError(f"{_name(resource)}: a number in its cost is not finite; correct it")
    if cost.points:
        return _piecewise(resource, cost.points, low, high, relax_minimum)
    constant, linear, quadratic = _coefficients(resource, cost.polynomial)
    # A convex cost that starts at (0, 0) is its own lower convex envelope. Any other cost needs a new curve.
    if relax_minimum and (constant or resource.min_mw > 0):
        powers = _cuts(resource.min_mw, resource.max_mw, segments if quadratic else 1)
        points = [(power, constant + power * (linear + quadratic * power)) for power in powers]
        return _piecewise(resource, points, low, high, relax_minimum)
    powers = _cuts(low, high, segments if quadratic else 1)
    pieces = [_Piece(left, right, linear + quadratic * (left + right)) for left, right in pairwise(powers)]
    return constant + linear * low + quadratic * low * low, pieces


def _piecewise(
    resource: Resource, points: Sequence[Point], low: float, high: float, relax_minimum: bool
) -> tuple[float, list[_Piece]]:
    """Return the result of `_pieces` for a piecewise linear cost.

    If `low` or `high` lies outside the published curve, its first or last piece is extended.
    With `relax_minimum`, an idle unit costs nothing, whatever its published cost at 0 MW is.
    """
    curve = list(points)
    if relax_minimum:
        if low == high == 0:
            return 0.0, []
        curve = lower_convex_envelope([(0.0, 0.0), *(point for point in points if point[0])])
    if len(curve) < 2:
        raise OfferError(f"{_name(resource)}: a piecewise cost needs at least two points; give both ends")
    ends = [float("-inf"), *(power for power, _ in curve[1:-1]), float("inf")]
    slopes = [slope(left, right) for left, right in pairwise(curve)]
    pieces = [
        _Piece(max(left, low), min(right, high), slope)
        for (left, right), slope in zip(pairwise(ends), slopes, strict=True)
        if min(right, high) > max(left, low)
    ]
    below = max(sum(power <= low for power, _ in curve) - 1, 0)
    below = min(below, len(slopes) - 1)
    return curve[below][1] + slopes[below] * (low - curve[below][0]), pieces


def _coefficients(resource: Resource, polynomial: Sequence[float]) -> tuple[float, float, float]:
    """Return the constant, linear and quadratic coefficient. Raises OfferError unless the cost is convex."""
    if any(polynomial[3:]):
        raise OfferError(
            f"{_name(resource)}: a polynomial cost of degree 3 or more cannot be offered; give a piecewise linear cost"
        )
    constant, linear, quadratic = (*polynomial, 0.0, 0.0, 0.0)[:3]
    if quadratic < 0:
        raise OfferError(
            f"{_name(resource)}: the quadratic cost {quadratic} is negative, so the offer is not convex; "
            "give a convex cost"
        )
    return constant, linear, quadratic


def _cuts(low: float, high: float, count: int) -> list[float]:
    """Return the ends of `count` equal segments, or of a single segment if `low` equals `high`."""
    count = count if high > low else 1
    return [low + (high - low) * k / count for k in range(count)] + [high]


def _name(resource: Resource) -> str:
    return f"unit {resource.id} at bus {resource.bus}"
