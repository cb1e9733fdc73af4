"""The price rule of every market: among optimal prices, take the cost of the last MW.

Suppose that demand just uses up an offer at 20, and the next offer costs 30. Every price from 20 to 30 is then optimal.
For pricing only, the market therefore eases each row by a tiny amount, and takes the duals of this eased problem.

Each limit widens, so a limit has a shadow price only if a wider limit would save money. Each balance has a direction:

    LESS    An offer can go down. Demand falls, so the last MW sets the price: here 20.
    MORE    No offer can go down, but one can go up. Demand rises, so the next MW sets the price.
    EITHER  Otherwise, the balance may be missed either way at no cost. This gives the optimal price nearest to zero.

Shedding and curtailment are no offers. The price cap thus needs a real shortage, and the floor needs a real surplus.
"""

from __future__ import annotations

import zlib
from collections.abc import Sequence

import numpy as np

from topology.arrays import BoolArray, FloatArray, IntArray

LESS = -1
MORE = 1
EITHER = 0
LEAST_ROOM_W = 8
"""Offers that can move by less than this decide no direction, because rounding may use up their room."""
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


def directions(more_w: FloatArray, less_w: FloatArray, is_linked: BoolArray, least_w: int = LEAST_ROOM_W) -> IntArray:
    """Return the direction of each balance, given how far the offers at its own buses can go up and down.

    If a balance `is_linked` to others by links or converters, its last MW may come from their offers.
    """
    can_fall = less_w >= least_w
    has_supplier = is_linked & can_fall[is_linked].any()
    return np.where(can_fall, LESS, np.where((more_w >= least_w) & ~has_supplier, MORE, EITHER))


def bound_shifts(easing: FloatArray, direction: IntArray) -> FloatArray:
    """Return how far the lower and the upper bound of each row move. The first rows are balances with a `direction`."""
    sign = np.pad(direction, (0, len(easing) - len(direction)), constant_values=EITHER)
    return np.array([np.where(sign == MORE, easing, -easing), np.where(sign == LESS, -easing, easing)])


def _rising(least: int, count: int) -> FloatArray:
    step = min(_STEP, _SPREAD * least / max(count, 1))
    return least + step * np.arange(count, dtype=np.float64)
