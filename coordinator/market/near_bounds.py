"""How near to a bound a dispatch must be for the pricing run to count that bound as reached.

Market operators dispatch in one run, and price in a second one whose bounds have a small tolerance. Otherwise the last
watts of a dispatch would set the price for all. Three things leave such watts here:

* Each offer step and each load is rounded to whole watts, and each efficiency to 24 bits.
* A step that hardly affects a full limit moves by many watts to make up for the rounding of that limit.
* A market meets a plan only as exactly as it finds losses and voltages. Its anchors show that it follows a plan.

A bound counts as reached if the dispatch misses it by no more than both its own tolerance and the power that the whole
market can misplace. A region knows only the first of these, so its certificate allows that.
"""

from __future__ import annotations

import numpy as np

from topology.arrays import FloatArray, IntArray
from topology.units import RATIO_BITS, UNLIMITED_W

MOST_GRAIN_W = 48
"""The grain stays below `MarketRules.tolerance_w`, which the certificates allow."""
NARROW_SHARE = 1 / 32
"""A step of a few watts is meant to the watt. The grain takes at most this share of a step."""
MISS_SHARE = 1 / 512
"""A pass finds a voltage within 2**-15 pu, which is about this share of the usual drop along a feeder."""
_LEVERED_W = 256
"""A step that has the slope 1/256 in a full limit moves this far to make up for one watt of rounding in that limit."""
_LEVERED_SHARE = 1 / 4
"""Such a move excuses at most this share of a narrow step, so a step that is half accepted always sets the price."""
AMPLE_STEP_W = round(_LEVERED_W / _LEVERED_SHARE)
"""From this width on, a step has the whole tolerance for such a move."""
_RATIO_ERROR_BITS = RATIO_BITS - 2
"""An efficiency is off by up to 2**-25. This allows for efficiencies from 1/8 on, or for a chain of converters."""
_Watts = FloatArray | IntArray


def own_tolerance_w(low_w: _Watts | float, high_w: _Watts | float, most_w: int) -> IntArray:
    """Return the tolerance of each pair of bounds, from their range. A single bound has twice its size."""
    if not most_w:
        return np.zeros(np.broadcast(low_w, high_w).shape, dtype=np.int64)
    size_w = np.minimum(np.abs(low_w), np.abs(high_w))
    has_both = np.maximum(np.abs(low_w), np.abs(high_w)) < UNLIMITED_W / 2
    range_w = np.where(has_both, np.subtract(high_w, low_w), 2.0 * size_w)
    range_w = np.where(size_w < UNLIMITED_W / 2, range_w, 0)
    tolerance_w = np.maximum(range_w * MISS_SHARE, np.minimum(range_w * _LEVERED_SHARE, _LEVERED_W))
    return np.asarray(np.minimum(tolerance_w, most_w), dtype=np.int64)


def rounding_of_steps_w(steps: int) -> int:
    """Return the whole watts that so many steps can misplace. Each is off by less than half a watt."""
    return max(steps - 1, 0) // 2


def misplaced_w(traded_w: int, steps: int, balances: int, *, has_anchors: bool) -> int:
    """Return the power that a market can misplace. `traded_w` is the power of all its steps and links.

    That is the rounding of its steps, the error of the converters between balances, and what it misses of a plan.
    """
    of_converters_w = traded_w >> _RATIO_ERROR_BITS if balances > 1 else 0
    return rounding_of_steps_w(steps) + of_converters_w + (int(traded_w * MISS_SHARE) if has_anchors else 0)


def priced_bound_w(
    price: IntArray, value_w: IntArray, low_w: IntArray | int, high_w: IntArray, most_w: int
) -> IntArray:
    """Return the bound of each term of a gap: the lower one for a positive price, and else the upper one.

    Each bound moves towards its value by up to its own tolerance. The pricing run does the same.
    """
    tolerance_w = own_tolerance_w(low_w, high_w, most_w)
    at_low_w = np.clip(value_w, low_w, low_w + tolerance_w)
    return np.asarray(np.where(price > 0, at_low_w, np.clip(value_w, high_w - tolerance_w, high_w)))
