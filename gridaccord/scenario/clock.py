"""The clock of a case, which all devices follow: the local time of each interval, and its place in the case.

Local time is that of the offsets with which the case writes its times. A scenario may simulate only a part of the case,
or shorter steps. A device's list of values still describes the same moments, and its length tells which these are.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from itertools import accumulate
from math import gcd
from typing import overload

from coordinator.interval.statements.topics import Interval
from gridaccord.scenario import codes
from gridaccord_base.diagnostics import Diagnostic
from topology.series import SECONDS_PER_HOUR, Series

_HOURS_OF_DAY = 24
_SECONDS_PER_DAY = _HOURS_OF_DAY * SECONDS_PER_HOUR
_Readings = dict[str, list[int]]
"""The meanings that a list can have, each with the list's entry in every interval. The first meaning counts."""


@dataclass(frozen=True)
class Clock(Sequence[Interval]):
    """The intervals that a scenario simulates, which have one length. All times are in seconds."""

    intervals: tuple[Interval, ...]
    local_s: Sequence[int]
    """The start of each interval as a local clock shows it, counted from the midnight that begins 1970."""
    elapsed_s: Sequence[int]
    """The length of the case before each interval, without its gaps."""
    case_step_s: int
    case_length_s: int
    case_local_s: int
    """The local time at which the case begins."""
    has_gaps: bool = False

    @staticmethod
    def of_case(series: Series, intervals: Sequence[Interval], times: Sequence[str]) -> Clock:
        """Return the clock of some intervals that lie within a case's series. `times` has their starts as text."""
        if not (series.times and times[0]):
            return Clock.of(intervals)
        starts_s = series.starts_s
        before_s = [0, *accumulate(series.durations_s)]
        rows = (bisect_right(starts_s, one.start_s) - 1 for one in intervals)
        return Clock(
            tuple(intervals),
            local_s=[one.start_s + _offset_s(time) for one, time in zip(intervals, times, strict=True)],
            elapsed_s=[before_s[row] + one.start_s - starts_s[row] for row, one in zip(rows, intervals, strict=True)],
            case_step_s=gcd(*series.durations_s),
            case_length_s=before_s[-1],
            case_local_s=starts_s[0] + _offset_s(series.times[0]),
            has_gaps=starts_s[-1] - starts_s[0] != before_s[-2],
        )

    @staticmethod
    def of(intervals: Sequence[Interval]) -> Clock:
        """Return the clock of some intervals. If they have none, it is a plain one."""
        if isinstance(intervals, Clock):
            return intervals
        step_s = intervals[0].duration_s
        length_s = len(intervals) * step_s
        starts_s = [one.start_s for one in intervals]
        elapsed_s = range(0, length_s, step_s)
        return Clock(tuple(intervals), starts_s, elapsed_s, step_s, length_s, starts_s[0])

    def values(self, listed: Sequence[float]) -> list[float]:
        """Return the value of a device's list in each interval."""
        entries, *_ = (self._fitting_readings(len(listed)) or self._guessed_readings(len(listed))).values()
        return [listed[entry] for entry in entries]

    def list_warnings(self, device: str, key: str, count: int) -> list[Diagnostic]:
        """Return what happens to a list of so many values, if its author may have meant something else."""
        values = f"the {count} values of `{key}`"
        fitting = self._fitting_readings(count)
        if not fitting and count == _HOURS_OF_DAY < len(self) and self.case_step_s != SECONDS_PER_HOUR:
            remedy = f"for a daily pattern, give one for each interval of {self.case_step_s / 60:g} minutes"
            hours = count * self._guessed_steps_s(count)[0] / SECONDS_PER_HOUR
            return [codes.AMBIGUOUS_DEVICE_LIST(f"{values} repeat every {hours:g} hours", [device], remedy)]
        (meaning, entries), *others = (fitting or self._guessed_readings(count)).items()
        for other in (other for other, its_entries in others if its_entries != entries):
            remedy = "to be sure, give one for each interval of the whole case"
            return [codes.AMBIGUOUS_DEVICE_LIST(f"{values} are read as {meaning}, not as {other}", [device], remedy)]
        return []

    def _fitting_readings(self, count: int) -> _Readings:
        if count == 1:
            return self._in_turn(count)
        spans = {_SECONDS_PER_DAY: "a day", 7 * _SECONDS_PER_DAY: "a week", self.case_length_s: "the whole case"}
        readings = {}
        for step_s in (self.case_step_s, self._step_s):
            span_s = count * step_s
            steps = f"in steps of {step_s / 60:g} minutes"
            if span_s in spans and span_s <= self.case_length_s:
                readings[f"{spans[span_s]} {steps}"] = self._repeated(count, step_s)
            if span_s == len(self) * self._step_s:
                readings[f"the simulated time {steps}"] = [at_s // step_s for at_s in range(0, span_s, self._step_s)]
        return readings

    def _guessed_readings(self, count: int) -> _Readings:
        return {
            f"steps of {step_s / 60:g} minutes from the start of the case": self._repeated(count, step_s)
            for step_s in self._guessed_steps_s(count)
        } | self._in_turn(count)

    def _guessed_steps_s(self, count: int) -> tuple[int, ...]:
        """A list that would outlast the case and its first day probably has the steps of real time."""
        is_long = count * self.case_step_s > max(self.case_length_s, _SECONDS_PER_DAY)
        return (self._step_s, self.case_step_s) if is_long else (self.case_step_s,)

    def _in_turn(self, count: int) -> _Readings:
        return {"one for each simulated interval": [number % count for number in range(len(self))]}

    def _repeated(self, count: int, step_s: int) -> list[int]:
        """Return the entries of a list that begins with the case. A pattern of whole days follows clock changes."""
        days, rest_s = divmod(count * step_s, _SECONDS_PER_DAY)
        is_pattern = not rest_s and count * step_s < self.case_length_s and (days == 1 or not self.has_gaps)
        times_s = [local_s - self.case_local_s for local_s in self.local_s] if is_pattern else self.elapsed_s
        return [time_s // step_s % count for time_s in times_s]

    @property
    def _step_s(self) -> int:
        return self.intervals[0].duration_s

    def __len__(self) -> int:
        return len(self.intervals)

    @overload
    def __getitem__(self, number: int) -> Interval: ...
    @overload
    def __getitem__(self, number: slice) -> Sequence[Interval]: ...
    def __getitem__(self, number: int | slice) -> Interval | Sequence[Interval]:
        return self.intervals[number]


def _offset_s(time: str) -> int:
    offset = datetime.fromisoformat(time).utcoffset()
    return round(offset.total_seconds()) if offset else 0
