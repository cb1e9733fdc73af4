"""Finds meters that contradict the others, using weighted least squares and the largest normalized residual test.

The unknowns are the energies that enter the grid at each "place": a resource, feeder or tie-line. Lines inside a region
have no meters, so the only constraint is that these energies sum to zero. The estimate therefore has a closed form,
which takes linear time. See Abur and Gomez Exposito, Power System State Estimation, chapter 5.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from math import inf, sqrt

import numpy as np

from topology.arrays import FloatArray

_LIMIT, _LIMIT_AGAIN, _AGAIN_S = 4.5, 2.0, 86_400
"""The size at which a residual is significant, in standard deviations.

The normal threshold is `_LIMIT`. Once the residual at a place reaches `_LIMIT`, the threshold for that place drops to
`_LIMIT_AGAIN` for a day.
"""
_DECISIVE = 9.0
"""The evidence that is needed to blame one of two conflicting readings.

The check computes the sum of squared residuals twice, leaving out one reading each time. It blames a reading only if
the two sums differ by at least this much.
"""
_PRIOR_INTERVALS, _LEAST_SCATTER, _MEMORY = 4, 0.01, 0.99
_MARGINAL_LOSSES = 0.05
_REMOVED = 1e-12


@dataclass(frozen=True, slots=True)
class Difference:
    """The mismatch between meters that should agree in an interval, and the errors to expect from honest meters.

    The expected line losses are already subtracted from `missing_wh`. `lasting_wh` has a standard deviation for each
    persistent source of error, such as the error of a meter or the resistance of a cable. `chance_wh` is the standard
    deviation of the random errors in this interval. `groups_wh` has the readings of a feeder's households.
    """

    missing_wh: float
    lasting_wh: FloatArray
    chance_wh: float
    rounding_wh: float
    groups_wh: FloatArray = field(default_factory=lambda: np.zeros(0))


@dataclass(frozen=True, slots=True)
class Residual:
    """The unexplained part of a difference. It is significant at `limit` standard deviations or more."""

    energy_wh: float
    variance: float
    limit: float = _LIMIT

    @property
    def significance(self) -> float:
        """The size of the residual in standard deviations."""
        return abs(self.energy_wh) / sqrt(self.variance)

    @property
    def is_significant(self) -> bool:
        return self.significance >= self.limit


UNKNOWN = Residual(0.0, inf)
"""The balance of a grid in which some energy is not metered."""


class Calibration:
    """Learns the persistent meter errors, the losses and the random noise at one place, by recursive least squares.

    Even honest meters always read slightly high or low. These errors can add up to as much energy as one household
    could steal. Without calibration, these errors would hide such a theft.
    """

    def __init__(self, causes: int) -> None:
        self._mean, self._covariance = np.zeros(causes), np.eye(causes)
        self._squares = self._intervals = float(_PRIOR_INTERVALS)
        self._seen_s = self._watched_until_s = -1

    def residual(self, found: Difference, start_s: int) -> Residual:
        """Return the part of a difference that earlier intervals do not explain."""
        variance = max(0.0, float(found.lasting_wh @ self._covariance @ found.lasting_wh)) + self._chance_variance(
            found
        )
        limit = _LIMIT_AGAIN if start_s <= self._watched_until_s else _LIMIT
        return Residual(found.missing_wh - float(found.lasting_wh @ self._mean), variance, limit)

    def learn(self, found: Difference, residual: Residual, start_s: int) -> None:
        """Update the calibration with an interval, unless that interval has been seen before.

        Learn nothing for a day after a clear misfit, so that the check does not come to treat a theft as normal.
        """
        if start_s <= self._seen_s:
            return
        self._seen_s = start_s
        if residual.significance >= _LIMIT:
            self._watched_until_s = start_s + _AGAIN_S
        if start_s <= self._watched_until_s or found.chance_wh < found.rounding_wh:
            return
        spread = self._covariance @ found.lasting_wh
        self._mean += spread * (residual.energy_wh / residual.variance)
        self._covariance -= np.outer(spread, spread / residual.variance)
        share = self._chance_variance(found) / residual.variance
        self._squares = _MEMORY * self._squares + share * residual.significance**2 * self._scatter
        self._intervals = _MEMORY * self._intervals + share

    @property
    def _scatter(self) -> float:
        return max(_LEAST_SCATTER, self._squares / self._intervals)

    def _chance_variance(self, found: Difference) -> float:
        return self._scatter * found.chance_wh**2 + found.rounding_wh**2


def bad_readings(pairs: Sequence[Residual], balance: Residual) -> tuple[dict[int, int | None], Residual]:
    """Find the places whose two readings disagree, and decide which of the two is wrong.

    The energy at each place is measured twice, for example at both ends of a tie-line. These are readings 0 and 1.
    For each place, `pairs` holds the difference (reading 1 - reading 0). `balance` is the grid's energy balance,
    computed from reading 0 of every place.

    The first result maps each disagreeing place to its wrong reading: 0, 1, or None if that is unclear. The second
    result is the balance without the wrong readings.

    A place whose two readings agree is never blamed. Otherwise many thefts elsewhere could add up to an imbalance that
    points to an honest place.
    """
    waiting = np.array([one.is_significant for one in pairs], dtype=np.bool_)
    bad: list[int] = np.flatnonzero(waiting).tolist()
    if balance.variance == inf:
        return dict.fromkeys(bad), balance
    # The expected losses follow from the readings, so a wrong reading makes them wrong too.
    doubt = sum((_MARGINAL_LOSSES * pairs[place].energy_wh) ** 2 for place in bad)
    balance = Residual(balance.energy_wh, balance.variance + doubt)
    shown_wh = np.array([(0.0, one.energy_wh) for one in pairs]).reshape(-1, 2)
    weights = np.array([(2 / one.variance,) * 2 for one in pairs]).reshape(-1, 2)
    for _ in bad:
        normalized = _normalized_residuals(shown_wh, weights, balance)
        place, side = divmod(int(np.where(waiting[:, np.newaxis], normalized, -1).argmax()), 2)
        weights[place, side] *= _REMOVED
        waiting[place] = False
    mean_wh, _, rest = _combined(shown_wh, weights, balance)
    found: dict[int, int | None] = {}
    for place in bad:
        squares = (rest.energy_wh - mean_wh[place] + shown_wh[place]) ** 2 / rest.variance
        is_clear = abs(squares[0] - squares[1]) >= _DECISIVE and squares.min() < _LIMIT**2
        found[place] = int(squares.argmax()) if is_clear else None
    return found, rest


def _combined(shown_wh: FloatArray, weights: FloatArray, balance: Residual) -> tuple[FloatArray, FloatArray, Residual]:
    """Combine each place's two readings in a weighted mean. Return the means, their variances, and the new balance."""
    variance = 1 / weights.sum(axis=1)
    mean_wh = (shown_wh * weights).sum(axis=1) * variance
    rest = Residual(balance.energy_wh + float(mean_wh.sum()), balance.variance + float(variance.sum()))
    return mean_wh, variance, rest


def _normalized_residuals(shown_wh: FloatArray, weights: FloatArray, balance: Residual) -> FloatArray:
    """Return how far each reading is from the estimate, in standard deviations of its residual."""
    mean_wh, variance, rest = _combined(shown_wh, weights, balance)
    estimate_wh = mean_wh - variance * rest.energy_wh / rest.variance
    spread = variance[:, np.newaxis] * weights[:, ::-1] / weights + (variance**2 / rest.variance)[:, np.newaxis]
    normalized: FloatArray = np.abs(shown_wh - estimate_wh[:, np.newaxis]) / np.sqrt(spread)
    return normalized
