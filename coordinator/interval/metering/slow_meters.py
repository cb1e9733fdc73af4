"""Finds household meters that show too little ("slow" meters), by comparing them with the feeder meter of their bus.

A feeder meter measures the total of all households at a bus. If a meter is slow, this total exceeds the sum of the
household readings. The difference rises and falls with the slow meter's readings. A regression (non-negative least
squares) finds that meter by fitting `difference = sum(ratio[i] * reading[i])`. An exact meter has ratio 0, and one that
shows half of the energy has ratio 1. Even honest meters are not exact, and lines have losses. The regression allows
for these normal errors (`Tolerances`), and accuses a meter only if its error is much larger.
"""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np

from topology.arrays import FloatArray

_LEAST_SIGNIFICANCE = 5.0
_LEAST_RATIO = 0.05
"""A meter is accused only if the missing energy is at least this share of its reading.

To accuse the households of a bus as a group, at least this share of the feeder meter's energy must be missing.
"""
_LEAST_INTERVALS, _LEAST_TO_NAME, _LEAST_PER_HOUSEHOLD = 4, 24, 0.75
"""The search needs readings from at least this many intervals before it reports anything.

Judging the households' total requires `_LEAST_INTERVALS`. Accusing a single meter requires `_LEAST_TO_NAME` intervals.
It also requires `_LEAST_PER_HOUSEHOLD` intervals for each household on the feeder, such as 75 for 100 households. With
fewer intervals, the wrong meter could be accused.
"""
_UNEVEN_LOSSES = 0.8
_DOUBTS = (0.03, 0.1, 0.25, 0.5, 0.75)
"""Possible relative errors of the estimates that replace missing readings. The search tries each value in turn."""
_ROUNDING_WH = 1.0
_ITERATIONS_PER_METER = 100


@dataclass(frozen=True, slots=True)
class Tolerances:
    """Expected errors of honest meters, as standard deviations relative to the energy.

    The defaults fit household meters of class 1 and feeder meters of class 0.5. The errors `household` and `feeder` are
    constant, whereas `chance` is an error of the feeder meter that changes with every interval. `losses` occur between
    the feeder meter and the households, and grow with the square of the load.
    """

    household: float = 0.006
    feeder: float = 0.003
    chance: float = 0.002
    losses: float = 0.0


@dataclass(frozen=True, slots=True)
class BusReadings:
    """The energy that the meters at a bus have shown, in Wh.

    `feeder_wh` has an entry for each interval. `households_wh` has a row for each interval and a column for each meter.
    An entry is NaN where a reading is missing.
    """

    feeder_wh: FloatArray
    households_wh: FloatArray


@dataclass(frozen=True, slots=True)
class SlowMeter:
    """A meter that shows too little.

    `number` is the meter's column in `BusReadings.households_wh`. It is None if the finding concerns all households
    together.

    `missing_share` is the share of the true energy that the meter does not show. `significance` is the ratio of the
    missing energy to its standard deviation.
    """

    number: int | None
    missing_share: float
    missing_wh: float
    significance: float


def find_slow_meters(readings: BusReadings, tolerances: Tolerances) -> list[SlowMeter]:
    """Return the slow meters at a bus.

    If the households' total is much too small, the list starts with an entry whose `number` is None. Individual meters
    are accused only if there are enough intervals. The mean of the other households replaces a missing reading. Each
    meter is judged only by the readings that it did send.
    """
    used = (readings.feeder_wh > 0) & ~np.isnan(readings.households_wh).all(axis=1)
    if np.count_nonzero(used) < _LEAST_INTERVALS:
        return []
    feeder_wh, given_wh = readings.feeder_wh[used], readings.households_wh[used]
    absent, mean_wh = np.isnan(given_wh), np.nanmean(given_wh, axis=1, keepdims=True)
    shown_wh, estimated_wh = np.where(absent, mean_wh, given_wh), np.where(absent, mean_wh, 0.0)
    read_wh, difference_wh = shown_wh - estimated_wh, (feeder_wh - shown_wh.sum(axis=1))[:, np.newaxis]
    errors = _Errors.of(feeder_wh, shown_wh, estimated_wh, tolerances, 1.0)
    found = _together(feeder_wh, errors, errors.whiten(difference_wh)[:, 0])
    judged = np.flatnonzero(((~absent).sum(axis=0) >= _LEAST_TO_NAME) & read_wh.any(axis=0))
    if not len(judged) or len(feeder_wh) < _LEAST_PER_HOUSEHOLD * shown_wh.shape[1]:
        return found
    gaps, judged_wh = absent.any(axis=1), read_wh[:, judged]
    # Missing readings widen the tolerance, so a thief could hide by adding idle meters that send no readings.
    # To prevent this, use the narrowest tolerance that still fits the data.
    for doubt in _DOUBTS if gaps.sum() > _LEAST_TO_NAME + len(judged) else ():
        smaller = _Errors.of(feeder_wh, shown_wh, estimated_wh, tolerances, doubt)
        if _scatter(smaller.whiten(judged_wh)[gaps], smaller.whiten(difference_wh)[gaps, 0]) <= 1:
            errors = smaller
            break
    shown, difference = errors.whiten(judged_wh), errors.whiten(difference_wh)[:, 0]
    slow = _significant(shown, difference)
    if slow and gaps.any():
        # If household A sends no readings and peaks together with B, then B may be blamed for A's energy.
        # So repeat the test without the interval that gives the strongest evidence against each suspect.
        peaks = [int((shown[:, place] * difference).argmax()) for place, _, _ in slow]
        again = {place for place, _, _ in _significant(np.delete(shown, peaks, 0), np.delete(difference, peaks))}
        slow = [one for one in slow if one[0] in again]
    for place, ratio, significance in slow:
        missing_wh = ratio * float(judged_wh[:, place].sum())
        found.append(SlowMeter(int(judged[place]), ratio / (1 + ratio), missing_wh, significance))
    return found


@dataclass(frozen=True)
class _Errors:
    """The expected errors of the difference between the feeder meter and the households.

    `chance_wh` is the standard deviation of the independent error in each interval. Other errors, such as a meter's
    calibration error, are common to all intervals. They produce patterns over time: a calibration error, for example,
    rises and falls with the load. `directions` has one column per pattern. `whiten` multiplies pattern i by `kept[i]`,
    so that normal errors count less as evidence.
    """

    chance_wh: FloatArray
    directions: FloatArray
    kept: FloatArray

    @staticmethod
    def of(
        feeder_wh: FloatArray, shown_wh: FloatArray, estimated_wh: FloatArray, tolerances: Tolerances, doubt: float
    ) -> _Errors:
        rounding = _ROUNDING_WH**2 * shown_wh.shape[1]
        variance = (tolerances.chance * feeder_wh) ** 2 + ((doubt * estimated_wh) ** 2).sum(axis=1) + rounding
        # A household at the end of a cable causes more losses than others, which looks like a slow meter.
        own = np.hypot(tolerances.household, _UNEVEN_LOSSES * tolerances.losses * feeder_wh / feeder_wh.mean())
        common_wh = np.column_stack(
            [
                own[:, np.newaxis] * shown_wh,
                tolerances.feeder * feeder_wh,
                tolerances.losses * feeder_wh**2 / feeder_wh.mean(),
                estimated_wh[:, estimated_wh.any(axis=0)],
            ]
        )
        chance_wh = np.sqrt(variance)
        directions, sizes, _ = np.linalg.svd(common_wh / chance_wh[:, np.newaxis], full_matrices=False)
        return _Errors(chance_wh, directions, 1 / np.sqrt(1 + sizes**2))

    def whiten(self, energy_wh: FloatArray) -> FloatArray:
        """Scale columns so that the expected errors in them are independent and have a standard deviation of 1."""
        scaled = energy_wh / self.chance_wh[:, np.newaxis]
        removed = (1 - self.kept)[:, np.newaxis] * (self.directions.T @ scaled)
        whitened: FloatArray = scaled - self.directions @ removed
        return whitened


def _scatter(shown: FloatArray, difference: FloatArray) -> float:
    """Return the variance of the part of the difference that no meter can explain."""
    rest = difference - shown @ np.linalg.lstsq(shown, difference)[0]
    return float(rest @ rest / (len(rest) - shown.shape[1]))


def _together(feeder_wh: FloatArray, errors: _Errors, difference: FloatArray) -> list[SlowMeter]:
    """Return a list with one finding if the households' total is much too small. Otherwise return an empty list."""
    total = errors.whiten(feeder_wh[:, np.newaxis])[:, 0]
    share = float(total @ difference) / float(total @ total)
    significance = share * float(np.linalg.norm(total))
    if share < _LEAST_RATIO or significance < _LEAST_SIGNIFICANCE:
        return []
    return [SlowMeter(None, share, share * float(feeder_wh.sum()), significance)]


def _significant(shown: FloatArray, difference: FloatArray) -> list[tuple[int, float, float]]:
    """Return the meters whose readings explain a part of the difference.

    Each entry has the meter's column in `shown`, its ratio of missing to shown energy, and its significance. The search
    drops the meter with the weakest evidence and fits again, until only significant meters remain.
    """
    # No meter's significance exceeds the part of the difference that all meters together can explain.
    if np.linalg.norm(shown @ np.linalg.lstsq(shown, difference)[0]) < _LEAST_SIGNIFICANCE:
        return []
    from scipy.optimize import nnls  # Importing this only when needed saves half a second and 7 MB.

    ratios, _ = nnls(shown, difference, maxiter=_ITERATIONS_PER_METER * shown.shape[1])
    chosen = np.flatnonzero(ratios > 0)
    while len(chosen):
        fitted = shown[:, chosen]
        inverse = np.linalg.pinv(fitted.T @ fitted)
        ratios = inverse @ (fitted.T @ difference)
        rest = difference - fitted @ ratios
        variance = max(1.0, float(rest @ rest) / max(1, len(rest) - len(chosen)))
        levels = ratios / np.sqrt(np.diag(inverse) * variance)
        convincing = np.minimum(levels / _LEAST_SIGNIFICANCE, ratios / _LEAST_RATIO)
        if convincing.min() >= 1:
            return list(zip(chosen.tolist(), ratios.tolist(), levels.tolist(), strict=True))
        chosen = np.delete(chosen, convincing.argmin())
    return []
