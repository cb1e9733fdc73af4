"""Describes which outages of each line a search must find."""

from __future__ import annotations

from typing import NamedTuple

import numpy as np

from topology.arrays import BoolArray, FloatArray, IntArray

ALLOWANCE_W = 4.0
"""Comparisons with a bound leave this much room for rounding."""


class Wanted(NamedTuple):
    """The outages to find: those that change a line's flow by more than `rise_w`, or by less than `fall_w`.

    A change beyond `most_w` or `least_w` is an overload. Only the `worst` outages of each line are needed, those within
    `tie_w` of them, and all overloads of a line that `needs_all`.
    """

    fall_w: FloatArray
    rise_w: FloatArray
    least_w: FloatArray
    most_w: FloatArray
    needs_all: BoolArray
    worst: int
    tie_w: float

    def excess_w(self, lines: IntArray, moved_w: FloatArray) -> FloatArray:
        """Return the overload by each change, or -inf if it is not wanted. `moved_w` has a row for each line."""
        is_wanted = (moved_w > self.rise_w[lines, None]) | (moved_w < self.fall_w[lines, None])
        excess_w = np.maximum(moved_w - self.most_w[lines, None], self.least_w[lines, None] - moved_w)
        return np.where(is_wanted, excess_w, -np.inf)

    def needed_above_w(self, lines: IntArray, excess_w: FloatArray) -> FloatArray:
        """Return a column with the excess above which each line needs an outage, given some of its outages."""
        place = max(0, excess_w.shape[1] - self.worst)
        last_w = np.partition(excess_w, place, axis=1)[:, place] - self.tie_w
        return np.where(self.needs_all[lines], np.minimum(last_w, 0), last_w)[:, None] - ALLOWANCE_W
