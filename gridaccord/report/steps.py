"""Joins intervals into longer steps, so that the charts of a year stay readable and small."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable
from datetime import UTC, datetime
from math import isfinite

import pandas as pd

MOST_STEPS = 400
_HOURS_OF_STEP = {"hour": 1, "day": 24, "week": 168}


class Steps:
    """The steps of a chart. `name` is `interval`, `hour`, `day` or `week`. They count from the first interval.

    The UTC offset of each of `case_times` holds until the next one. Without any, times are in UTC.
    """

    def __init__(self, interval_starts: pd.Index, case_times: Iterable[str] = ()) -> None:
        self._case_times = sorted(dict.fromkeys(map(datetime.fromisoformat, case_times)))
        starts = pd.DatetimeIndex(interval_starts)
        self.name = "interval"
        self._step_of = starts
        for name, hours in _HOURS_OF_STEP.items():
            if self._step_of.nunique() <= MOST_STEPS:
                break
            self.name = name
            self._step_of = starts[0] + (starts - starts[0]).floor(f"{hours}h")

    @property
    def count(self) -> int:
        return int(self._step_of.nunique())

    @property
    def document(self) -> dict[str, object]:
        """The data for the time axis of a page."""
        starts = (self.local(start.to_pydatetime()) for start in self._step_of.unique())
        return {"step": self.name, "intervals": [{"interval": start.isoformat()} for start in starts]}

    def local(self, time: datetime) -> datetime:
        """Return a time with the offset that the case then has."""
        latest = max(0, bisect_right(self._case_times, time) - 1)
        return time.astimezone(self._case_times[latest].tzinfo if self._case_times else UTC)

    def period(self, start: datetime, end: datetime) -> str:
        """Return the text for a page's heading, with all offsets of the case."""
        offsets = ", ".join(dict.fromkeys(f"{time:%Z}" for time in self._case_times)) or "UTC"
        return f"{self.local(start):%Y-%m-%d %H:%M} to {self.local(end):%Y-%m-%d %H:%M} {offsets}"

    def values(self, of_intervals: pd.Series[float], statistic: str = "mean") -> list[float | None]:
        """Return the `mean`, `min` or `max` in each step."""
        if self.name == "interval":
            return shortened(of_intervals.astype(float))
        return shortened(of_intervals.astype(float).groupby(self._step_of).agg(statistic))


def shortened(values: Iterable[float]) -> list[float | None]:
    """Return numbers for a page's JSON, with None for an unknown one. Whole numbers have no decimals."""
    rounded = (round(value, 2 if abs(value) >= 100 else 5) for value in values)
    return [(int(value) if value.is_integer() else value) if isfinite(value) else None for value in map(float, rounded)]
