"""The limits and costs of anything that the market dispatches: generators, links, processes and stores."""

from __future__ import annotations

from typing import NamedTuple

import numpy as np

from topology.arrays import FloatArray
from topology.pypsa.elements import Element

_ZERO = np.zeros(1)
_TOLERANCE = 1e-4
"""A saved result may be this far beyond a limit, because solvers are not exact."""


class Operation(NamedTuple):
    """The range of a power p in each snapshot, and its cost per hour: fixed + linear * p + quadratic * p**2.

    If `points` are given, the cost is piecewise instead. A unit that `may_stop` can also be off, whatever `low` is.
    """

    low: FloatArray
    high: FloatArray
    fixed: FloatArray = _ZERO
    linear: FloatArray = _ZERO
    quadratic: FloatArray = _ZERO
    points: tuple[tuple[float, float], ...] = ()
    may_stop: bool = False

    @property
    def coefficients(self) -> tuple[FloatArray, ...]:
        return self.fixed, self.linear, self.quadratic

    @property
    def has_cost(self) -> bool:
        return bool(self.points) or any(one.any() for one in self.coefficients)

    def cost(self, power: FloatArray) -> FloatArray:
        piecewise = np.interp(power, [p for p, _ in self.points], [c for _, c in self.points]) if self.points else 0.0
        return self.fixed + power * (self.linear + self.quadratic * power) + piecewise

    @property
    def has_withdrawal_cost(self) -> bool:
        """True if the power nearest to zero has a cost, in a snapshot in which the power may be negative."""
        if self.points or self.low.min() >= 0:
            return False
        nearest = np.minimum(self.high, 0.0)
        cost = np.where(self.low < 0, self.cost(nearest), 0.0)
        # The leeway of a planned power is no cost.
        leeway = 10 * _TOLERANCE + _TOLERANCE * float(np.abs(nearest).max())
        return bool((np.abs(cost) > np.abs(self.linear) * leeway + _TOLERANCE).any())

    def scaled(self, factor: FloatArray) -> Operation:
        """Return the same operation in terms of the power `factor` * p."""
        if not factor.any():
            return Operation(_ZERO, _ZERO, np.minimum(self.cost(self.low), self.cost(self.high)))
        ends = self.low * factor, self.high * factor
        return self._replace(
            low=np.minimum(*ends),
            high=np.maximum(*ends),
            linear=self.linear / factor,
            quadratic=self.quadratic / factor**2,
            points=tuple(sorted((power * float(factor[0]), cost) for power, cost in self.points)),
        )


def operation_of(element: Element) -> Operation:
    """Return what an element may do if each snapshot stands alone. Raises GridError if its limits conflict."""
    if element.kind == "stores":
        low, high = (np.where(element.active > 0, limit, 0.0) for limit in (-np.inf, np.inf))
    else:
        low, high = element.limit("p_min_pu"), element.limit("p_max_pu")
    if points := _points(element):
        low, high = (np.clip(limit, points[0][0], points[-1][0]) * element.active for limit in (low, high))
    schedule, may_stop = element.optional("p_set") * element.active, bool(element.row.get("committable"))
    is_free = np.isnan(schedule)
    is_wrong = (np.fmax(low, schedule) > np.fmin(high, schedule) + _TOLERANCE) & ~(
        may_stop & (is_free | (schedule == 0))
    )
    if is_wrong.any():
        problem = f"p_min_pu, p_max_pu and p_set conflict in snapshot {int(is_wrong.argmax()) % element.snapshots + 1}"
        raise element.error(problem, "correct them, or remove p_set if it is meant for a power flow")
    return Operation(
        np.where(is_free, np.minimum(low, high), schedule),
        np.where(is_free, high, schedule),
        linear=_ZERO if points else element["marginal_cost"],
        quadratic=element["marginal_cost_quadratic"],
        points=points,
        may_stop=may_stop and bool(is_free.any()),
    )


def _points(element: Element) -> tuple[tuple[float, float], ...]:
    """Return a piecewise cost. In PyPSA, each breakpoint has the marginal cost of the piece that ends there."""
    if "marginal_cost" not in element.curves or not element.capacity.any():
        return ()
    if element["marginal_cost_quadratic"].any():
        raise element.error("its piecewise marginal_cost cannot be offered", "give one cost, or an element per piece")
    curve = element.curves["marginal_cost"].dropna()
    powers = curve["p_pu"].to_numpy() * element.capacity[0]
    costs = np.cumsum(np.diff(powers, prepend=powers[0]) * curve["marginal_cost"].to_numpy())
    return tuple(zip(powers.tolist(), costs.tolist(), strict=True))
