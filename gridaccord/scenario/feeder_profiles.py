"""Brings the profiles of a feeder's file to the days and intervals of a case."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import date, datetime, timedelta

import numpy as np
import scipy.sparse as sp

from gridaccord_base.errors import ConfigurationError
from topology.arrays import FloatArray
from topology.series import Key, Series
from topology.varying import QUANTITIES

_DAY_S = 86_400
_DECIMALS = 12
"""The mean of equal values must not differ from them by a rounding error."""


class Profiles:
    """The series of a feeder, for the intervals of a case. Errors name the `place`. Raises ConfigurationError."""

    def __init__(self, own: Series, of_case: Series, day: date | None, place: str) -> None:
        self._own = own
        self._of_case = of_case
        self._place = place
        self._keys = [key for key in own.columns if QUANTITIES[key[0]].owner != "interval"]
        self._values = np.array([own.columns[key] for key in self._keys]).reshape(-1, len(own.times)).T.copy()
        self._edges_s = np.append(own.starts_s, own.starts_s[-1] + own.durations_s[-1])
        self._from_s = np.array(of_case.starts_s)
        self._until_s = self._from_s + of_case.durations_s
        self._offset_s = 0 if day is None and self._covers(0) else self._offset_of_day_s(day)
        self._usual = self._means(self._offset_s)

    def columns(self, delay_s: int = 0) -> dict[Key, FloatArray]:
        """Return the mean of each series in each interval of the case. Demand comes later by `delay_s`."""
        if not delay_s:
            return self._usual
        if not (self._whole_days_s or self._covers(self._offset_s - delay_s)):
            problem = "the file's profiles are too short to be moved by `shift_h`"
            raise ConfigurationError(f"{self._place}: {problem}; give at least a whole day, or leave out `shift_h`")
        delayed = self._means(self._offset_s - delay_s)
        return self._usual | {key: values for key, values in delayed.items() if QUANTITIES[key[0]].owner == "bus"}

    def assumptions(self) -> Iterator[str]:
        """Yield what was done to the profiles."""
        if self._offset_s:
            zone = datetime.fromisoformat(self._own.times[0]).tzinfo
            first = datetime.fromtimestamp(self._from_s[0] + self._offset_s, zone).isoformat()
            yield f"its profiles are moved from {first} to {self._of_case.times[0]}, at the same time of day"
        if not self._covers(self._offset_s):
            yield f"its profiles repeat every {self._whole_days_s // 3600} hours"
        own_s = min(self._own.durations_s)
        case_s = max(self._of_case.durations_s)
        if own_s < case_s:
            yield f"its values of {own_s / 60:g} minutes are averaged over intervals of {case_s / 60:g} minutes"

    @property
    def _whole_days_s(self) -> int:
        return int(np.ptp(self._edges_s)) // _DAY_S * _DAY_S

    def _covers(self, offset_s: int) -> bool:
        return bool(
            self._edges_s[0] <= self._from_s[0] + offset_s and self._until_s[-1] + offset_s <= self._edges_s[-1]
        )

    def _offset_of_day_s(self, day: date | None) -> int:
        """Return the time from the case's first midnight to that of the file's day. Each has its own clock."""
        start = datetime.fromisoformat(self._of_case.times[0])
        times = {time.date(): time for time in map(datetime.fromisoformat, reversed(self._own.times))}
        days = sorted(times)
        if day is not None and day not in times:
            raise ConfigurationError(f"{self._place}.day: the file lacks {day}; give {days[0]} to {days[-1]}")
        day = day or next((one for one in days if (one.month, one.day) == (start.month, start.day)), days[0])
        return (datetime.combine(day, start.time(), times[day].tzinfo) - start) // timedelta(seconds=1)

    def _means(self, offset_s: int) -> dict[Key, FloatArray]:
        means = (self._weights(offset_s) @ self._values).round(_DECIMALS).T
        # An element that is off for a part of an interval is off for all of it.
        pairs = zip(self._keys, means, strict=True)
        return {key: np.floor(values) if QUANTITIES[key[0]].is_switch else values for key, values in pairs}

    def _weights(self, offset_s: int) -> sp.csr_array:
        """Return the share that each step of the file has in each interval of the case."""
        period_s = int(np.ptp(self._edges_s)) if self._covers(offset_s) else self._whole_days_s
        span = f"the file has profiles from {self._own.times[0]} to {self._own.times[-1]}"
        if not period_s:
            raise ConfigurationError(f"{self._place}: {span}, which do not cover the case; give at least a whole day")
        edges_s = self._edges_s - self._edges_s[0]
        from_s = self._from_s + offset_s - self._edges_s[0]
        until_s = self._until_s + offset_s - self._edges_s[0]
        turns_s = np.arange(from_s[0] // period_s * period_s, until_s[-1], period_s)
        repeated_s = np.add.outer(turns_s, edges_s[edges_s < period_s])
        cuts_s = np.unique(np.concatenate([from_s, until_s, repeated_s.ravel().clip(from_s[0], until_s[-1])]))
        intervals = np.searchsorted(from_s, cuts_s[:-1], "right") - 1
        is_used = cuts_s[:-1] < until_s[intervals]
        intervals = intervals[is_used]
        in_file_s = cuts_s[:-1][is_used] % period_s
        lengths_s = np.diff(cuts_s)[is_used]
        steps = np.searchsorted(edges_s, in_file_s, "right") - 1
        if (in_file_s + lengths_s > (edges_s[:-1] + self._own.durations_s)[steps]).any():
            raise ConfigurationError(f"{self._place}: {span}, with a gap that the case needs; fill it, or set `day`")
        shares = lengths_s / (until_s - from_s)[intervals]
        return sp.csr_array((shares, (intervals, steps)), shape=(len(from_s), len(self._values)))
