"""Keeps running sums of interval values apart from real registers. Energy is never the difference between the two.

A sum that continues a real register is that register. Any other sum begins at `SUM_ORIGIN_WH`, far above all registers.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from coordinator.ledger.machine.meter_log import Happened, Mark, MeterEvent, is_sum

_NO_MARK = Mark(0, None, None)


class Place(NamedTuple):
    """A time, and a meter's marks before it, at it and after it. A missing neighbour has no registers."""

    at_s: int
    left: Mark
    here: Mark | None
    right: Mark

    @staticmethod
    def of(at_s: int, times_s: Sequence[int], marks: Mapping[int, Mark]) -> Place:
        """`times_s` has the keys of `marks` in order."""
        low, high = bisect_left(times_s, at_s), bisect_right(times_s, at_s)
        left = marks[times_s[low - 1]] if low else _NO_MARK
        return Place(at_s, left, marks.get(at_s), marks[times_s[high]] if high < len(times_s) else _NO_MARK)

    @property
    def touches_sum(self) -> bool:
        return any(map(is_sum, (self.left.after_wh, self.right.before_wh, *(self.here or _NO_MARK)[1:])))

    @property
    def sums_wh(self) -> tuple[int | None, int | None]:
        """The sum that runs up to this time, and the one that runs on from it. Between two marks, it is a share."""
        at_s, (from_s, _, from_wh), here, (until_s, until_wh, _) = self
        if here is not None:
            return here.before_wh if is_sum(from_wh) else None, here.after_wh if is_sum(until_wh) else None
        if from_wh is None or until_wh is None or not is_sum(from_wh):
            return None, None
        sum_wh = from_wh + (until_wh - from_wh) * (at_s - from_s) // (until_s - from_s)
        return sum_wh, sum_wh

    def fitted(self, event: MeterEvent) -> list[MeterEvent]:
        """Return the events that record real registers at this time, and leave the energy of all sums as it is."""
        before_wh, after_wh = self.sums_wh
        if event.kind is not Happened.INSTALLED and is_sum(self.left.after_wh):
            event = replace(event, before_wh=before_wh)
        if event.kind is Happened.REMOVED:
            return [event]
        if after_wh is not None:
            return [replace(event, after_wh=after_wh)]
        opening = MeterEvent(Happened.JOINED, self.right.at_s, None, self.right.after_wh)
        return [event, opening] if is_sum(self.right.before_wh) else [event]
