"""Profiles of households: how they share the demand of their bus in each interval.

The demand is divided in proportion to weights. The weight of a household is its size, times the demand of a typical
household at this hour, times a random factor for the interval. Some households begin their day earlier than others.

These differences help to find a faulty meter. If a meter shows too little, some energy is missing from the readings at
its bus. The missing amount rises and falls with the demand of that one household, which gives the meter away.

All numbers are integers, so that the weights are the same on every machine.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

import numpy as np

from topology.arrays import IntArray

_SIZE_LEAST, _SIZE_RANGE = 500, 1001
_SHIFTS_H = 5
"""A household's day begins up to two hours earlier or later than the typical one."""
_DAY_PERCENT = np.array(
    [60, 45, 40, 38, 38, 45, 75, 105, 115, 115, 115, 125, 135, 120, 105, 100, 105, 130, 165, 180, 165, 140, 120, 90]
)
"""Demand of a typical household in each hour of the day, roughly as a percentage of its daily mean."""
_CHANCE_PERCENT = np.array([33, 45, 55, 63, 70, 79, 87, 95, 105, 115, 127, 142, 159, 183, 220, 306])
"""The values of the random factor, all equally likely. They approximate a lognormal distribution with sigma 0.6."""
_PERCENT_SQUARED = 10_000
_HOUR_S, _DAY_H = 3600, 24
Draw = Callable[[str, str, int], bytes]


@dataclass(frozen=True)
class Households:
    """The households that share a demand. `meters` has the names of their meters.

    `draw` returns random bytes, like `FleetPlan.draw`. The whole group uses the first meter's name as its seed.
    """

    draw: Draw
    meters: Sequence[str]
    size: IntArray
    shift_h: IntArray

    @staticmethod
    def of(draw: Draw, meters: Sequence[str]) -> Households:
        """Return households with random sizes and habits. The largest size is three times the smallest."""
        size = _SIZE_LEAST + _drawn(draw, "share", meters) % _SIZE_RANGE
        return Households(draw, meters, size, _drawn(draw, "shift", meters) % _SHIFTS_H - _SHIFTS_H // 2)

    def weights(self, start_s: int) -> IntArray:
        """Return the weight of each household at this time, in seconds on the households' clock."""
        hour = (start_s // _HOUR_S + self.shift_h) % _DAY_H
        chance = _CHANCE_PERCENT[_drawn(self.draw, f"demand/{start_s}", self.meters) % len(_CHANCE_PERCENT)]
        weights: IntArray = self.size * _DAY_PERCENT[hour] * chance // _PERCENT_SQUARED
        return weights

    @property
    def mean_weight(self) -> float:
        """The expected weight, over all households and all hours of a day."""
        return float(self.size.mean() * _DAY_PERCENT.mean() * _CHANCE_PERCENT.mean() / _PERCENT_SQUARED)


def _drawn(draw: Draw, purpose: str, meters: Sequence[str]) -> IntArray:
    """Return a random number below 2**16 for each household."""
    return np.frombuffer(draw(purpose, meters[0], 2 * len(meters)), dtype=">u2").astype(np.int64)
