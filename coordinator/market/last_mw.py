"""The price rule of every market: among optimal prices, take the cost of the last MW.

Suppose that demand just uses up an offer at 20, and the next offer costs 30. Every price from 20 to 30 is then optimal.
For pricing only, the market therefore eases each row: the row may miss its bounds by a tiny amount, at no cost. The
duals of this eased problem are those optimal prices that minimize

    the sum over all rows of   easing * |dual|

So the price is 20. A limit has a shadow price only if a wider limit would save money. The price cap needs a real
shortage, and a negative price needs a real surplus. If the price 0 is optimal, as without any demand, the price is 0.
"""

from __future__ import annotations

import zlib
from collections.abc import Sequence

import numpy as np

from topology.arrays import FloatArray, IntArray

BALANCE_EASING = 16
"""Easings are in magnified watts: 256 of them are 1 W."""
_LIMIT_EASING = 4 * BALANCE_EASING
"""A limit must have room for the flows of eased balances. Otherwise the reference bus would decide the prices."""
_STEP = 0.5
"""The solver tells two easings apart if they differ by this much."""
_SPREAD = 0.75
"""Easings of the same kind differ by less than this share, which keeps them all below half a watt."""


def easings(balances: int, range_w: FloatArray | IntArray, names: Sequence[str] = ()) -> FloatArray:
    """Return the easing of each balance, and then of each limit. `range_w` is the distance between a limit's bounds.

    Two full lines in a row could share a shadow price in any way. The wider line is eased more, so the narrower line
    gets the shadow price, and the congestion rent is the least. Between equal lines, their `names` decide.
    """
    checksums = [zlib.crc32(name.encode()) for name in names] or [0] * len(range_w)
    of_limits = np.empty(len(range_w))
    of_limits[np.lexsort((np.array(checksums), range_w))] = _rising(_LIMIT_EASING, len(range_w))
    return np.append(_rising(BALANCE_EASING, balances), of_limits)


def _rising(least: int, count: int) -> FloatArray:
    step = min(_STEP, _SPREAD * least / max(count, 1))
    return least + step * np.arange(count, dtype=np.float64)
