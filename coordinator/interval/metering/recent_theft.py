"""Uses a feeder's recent intervals to estimate how much energy slow meters are hiding there now.

In a single interval, a small theft is hard to tell apart from line losses.
Over several intervals, however, the stolen energy rises and falls with the readings of one household. Stepwise
regression looks for such households, and for the intervals in which their thefts began or ended. This is the
generalized likelihood ratio test of Willsky and Jones (1976).
"""

from __future__ import annotations

import numpy as np

from coordinator.interval.metering.state_estimate import Difference, Residual
from topology.arrays import FloatArray

_INTERVALS, _CHANGES = 48, 8
_LIMIT = 4.0
"""A theft is reported if it reaches this many standard deviations.

The standard deviation is computed from the tolerances in genesis. Honest meters usually stay well within these
tolerances.
"""
_TINY, _LEAST_VARIANCE = 1e-9, 1e-3
_ENDED = 8.0
"""The search assumes that a theft has ended only if this assumption fits the data clearly better.

The sum of squared residuals must drop by at least this amount.
"""


class RecentTheft:
    """The last intervals of one feeder."""

    def __init__(self) -> None:
        self._rows: dict[int, FloatArray] = {}

    def residual(self, found: Difference, start_s: int) -> Residual | None:
        """Add an interval, and return the energy that slow meters failed to count. None means no sign of theft."""
        chance_wh = float(np.hypot(found.chance_wh, found.rounding_wh))
        self._rows[start_s] = np.concatenate([[found.missing_wh], found.lasting_wh, found.groups_wh]) / chance_wh
        rows = np.array([self._rows[at_s] for at_s in sorted(self._rows) if at_s <= start_s])
        if len(self._rows) >= _INTERVALS:
            del self._rows[min(self._rows)]
        missing, lasting, shown = rows[:, 0], *np.hsplit(rows[:, 1:], [len(found.lasting_wh)])
        common = lasting @ lasting.T
        weights = np.linalg.inv(common + np.diag(1 + _TINY * np.diag(common)))
        changes = _changes(missing, shown, weights)
        if not changes.size:
            return None
        now = changes[:, -1] * chance_wh
        gain = now @ np.linalg.pinv(changes @ weights @ changes.T, hermitian=True)
        variance = abs(float(gain @ now)) + found.rounding_wh**2
        theft = Residual(float(gain @ changes @ weights @ missing), variance, _LIMIT)
        return theft if theft.energy_wh > 0 and theft.is_significant else None


def _changes(missing: FloatArray, shown: FloatArray, weights: FloatArray) -> FloatArray:
    """Find the changes in meter accuracy that explain the missing energy, and return one row for each.

    A row keeps a meter's readings either before or after the change. For example, a meter reads [5, 6, 2, 3] and turns
    slow in the third interval. Its row is [0, 0, 2, 3].

    `weights` is the inverse covariance of the errors of honest meters. The first change found for a meter must show
    that it counts too little. Further changes for that meter may go in either direction.
    """
    found: list[FloatArray] = []
    is_slow, until = np.zeros(shown.shape[1], dtype=np.bool_), np.tri(len(shown))
    periods, pairs = np.vstack([until, until.T]), 2 * until - np.eye(len(shown))
    while len(found) < _CHANGES and missing @ weights @ missing >= _LIMIT**2:
        explained = (periods * (weights @ missing)) @ shown
        earlier = weights * pairs
        variance = np.vstack([until @ (shown * (earlier @ shown)), until.T @ (shown * (earlier.T @ shown))])
        levels = np.where(is_slow, np.abs(explained), explained) / np.sqrt(np.maximum(variance, _LEAST_VARIANCE))
        gains = levels * np.abs(levels) - _ENDED * (1 - periods[:, -1:])
        period, group = divmod(int(gains.argmax()), shown.shape[1])
        if levels[period, group] < _LIMIT or variance[period, group] <= 0:
            break
        found.append(shown[:, group] * periods[period])
        is_slow[group], weighted = True, weights @ found[-1]
        weights = weights - np.outer(weighted, weighted / variance[period, group])
    return np.array(found)
