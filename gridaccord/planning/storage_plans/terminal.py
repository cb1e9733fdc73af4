"""Terminal values: what the energy in stores is worth to a plan that ends before the horizon does."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import pairwise

import numpy as np

from actors.fleet.store_offers import HELD_MICRO_PER_MWH, sloped_value
from coordinator.market.offers import MICRO, MarketRules
from coordinator.scheduling.model import Worth
from coordinator.scheduling.programs.look_ahead import LookAhead
from topology.arrays import FloatArray

_STEERING_SHARES = (1 / 64, 1 / 16, 1 / 8, 1 / 4, 1 / 2, 1)
_PROBED_SHARES = (0, 1 / 8, 1 / 2, 1)


def steering_value(
    level_wh: int, value_micro: int, least_wh: int, most_wh: int, scale_wh: int, rules: MarketRules
) -> Worth:
    """Return a value that steers a plan towards a level: `value_micro` there, more below it, and less above it."""
    distances_wh = (side * round(scale_wh * share) for share in _STEERING_SHARES for side in (-1, 1))
    cuts_wh = {least_wh, level_wh, most_wh, *(level_wh + distance_wh for distance_wh in distances_wh)}
    spans = pairwise(sorted(cut_wh for cut_wh in cuts_wh if least_wh <= cut_wh <= most_wh))
    steps = ((high, sloped_value(value_micro, (low + high) // 2 - level_wh, scale_wh)) for low, high in spans)
    return _worth(least_wh, level_wh, steps, rules)


def probed_values(
    later: LookAhead,
    level_wh: FloatArray,
    least_wh: FloatArray,
    most_wh: FloatArray,
    reach_wh: FloatArray,
    rules: MarketRules,
) -> list[Worth]:
    """Return the water values of a program that follows, if all stores begin it lower or higher than `level_wh`.

    The levels are tried up to `reach_wh` away. Raises SolverError.
    """
    shares = np.array(_PROBED_SHARES)[:, None]
    below_wh = level_wh - shares[:0:-1] * (level_wh - least_wh).clip(0, reach_wh)
    cuts_wh = np.vstack([below_wh, level_wh + shares * (most_wh - level_wh).clip(0, reach_wh)])
    values = np.array([later.initial_values((low_wh + high_wh) / 2) for low_wh, high_wh in pairwise(cuts_wh)])
    cuts_wh[-1] = most_wh
    worths = []
    for column, ends_wh in enumerate(cuts_wh[1:].T.tolist()):
        steps = zip(map(round, ends_wh), map(round, sorted(values[:, column] * MICRO, reverse=True)), strict=True)
        worths.append(_worth(round(least_wh[column]), round(level_wh[column]), steps, rules))
    return worths


def _worth(least_wh: int, level_wh: int, ends: Iterable[tuple[int, int]], rules: MarketRules) -> Worth:
    """Return a value from the upper end and the price of each step. Among equal levels, it prefers `level_wh`."""
    steps = []
    low_wh = least_wh
    for high_wh, value_micro in ends:
        price = max(value_micro, 0) + (HELD_MICRO_PER_MWH if high_wh <= level_wh else -HELD_MICRO_PER_MWH)
        if high_wh > low_wh and price > 0:
            steps.append((high_wh - low_wh, min(price, rules.price_cap_micro_per_mwh - 1)))
            low_wh = high_wh
    return Worth(least_wh, tuple(steps))
