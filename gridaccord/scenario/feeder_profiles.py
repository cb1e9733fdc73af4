"""Brings the profiles of a feeder's file to the days and intervals of a case.

One rule holds in every year: an interval takes the values of the same time of day, on a day of the file. That is the
local time if both the case and the file state one. UTC states none, so then both are read in UTC.

A clock time is a number of seconds since the midnight that begins 1970 on that clock. An instant is a Unix time.
"""

from __future__ import annotations

from collections.abc import Iterator
from datetime import date, datetime
from zoneinfo import ZoneInfo

import numpy as np

from gridaccord.inputs.series_files.curves import Curve
from gridaccord.scenario.feeder_keys import AttachedFeeder
from gridaccord_base.errors import ConfigurationError
from topology.arrays import BoolArray, FloatArray
from topology.series import DURATION, SECONDS_PER_HOUR, Key, Series
from topology.tables.clock import Seconds
from topology.varying import QUANTITIES

_DAY_S = 24 * SECONDS_PER_HOUR
_EPOCH = date(1970, 1, 1)
_DECIMALS = 12
"""The mean of equal values must not differ from them by a rounding error."""


def _has_local_times(series: Series, zone: str) -> bool:
    """Return whether the times are those of a local clock. Without an offset, only the zone of a place shows that."""
    if any(series.offsets_s):
        return True
    is_place = "/" in zone and not zone.startswith("Etc/")
    return is_place and not any(
        datetime.fromtimestamp(start_s, ZoneInfo(zone)).utcoffset() for start_s in series.starts_s
    )


class Calendar:
    """The time in a feeder's file for each interval of a case. Errors name the `place`. Raises ConfigurationError."""

    def __init__(
        self, of_file: Series, of_case: Series, entry: AttachedFeeder, place: str, zones: tuple[str, str] = ("", "")
    ) -> None:
        """`zones` has the time zones that the file and the case state, if any."""
        self._file = of_file
        self._case = of_case
        self._place = place
        self._longest_delay_s = 60 * round(60 * entry.shift_h)
        self._curve = Curve.of_series(of_file, [])
        self._starts_s = np.array(of_file.starts_s)
        self._ends_s = self._starts_s + of_file.durations_s
        file_is_local, case_is_local = map(_has_local_times, (of_file, of_case), zones)
        self._is_local = file_is_local and case_is_local
        self._alone_in_utc = "" if file_is_local == case_is_local else "the case" if file_is_local else "its file"
        self._file_offsets_s = np.array(of_file.offsets_s) * self._is_local
        self._case_offsets_s = np.array(of_case.offsets_s) * self._is_local
        self._first_clock_s = int(self._starts_s[0] + self._file_offsets_s[0])
        self._last_clock_s = int(self._ends_s[-1] + self._file_offsets_s[-1])
        self._whole_days_s = (self._last_clock_s - self._first_clock_s) // _DAY_S * _DAY_S
        clock_s = self._on_days_of_file(np.array(of_case.starts_s) + self._case_offsets_s, entry.day)
        repeated_s = self._repeated(clock_s, self._first_clock_s, self._last_clock_s, self._whole_days_s)
        self._from_s = self._instants(repeated_s, self._case_offsets_s)
        self._lengths_s = np.array(of_case.durations_s)
        self._repeats = bool((repeated_s != clock_s).any() or (self._from_s + self._lengths_s).max() > self._ends_s[-1])

    def cut(self, series: Series) -> Series:
        """Return only those steps of the file's series that a copy can need."""
        delay_s = self._longest_delay_s
        needs = np.zeros(len(series.times) + 1, dtype=np.int64)
        for _, from_s, until_s in self._pieces(self._from_s - delay_s, self._lengths_s + 2 * delay_s):
            np.add.at(needs, np.searchsorted(self._ends_s, from_s, "right"), 1)
            np.add.at(needs, np.searchsorted(self._starts_s, until_s), -1)
        steps = np.flatnonzero(needs.cumsum() > 0)
        if not len(steps):
            raise self._gap_error()
        columns = {key: values[steps] for key, values in series.columns.items()}
        columns[DURATION] = (self._ends_s - self._starts_s)[steps] / SECONDS_PER_HOUR
        return Series(tuple(series.times[step] for step in steps.tolist()), columns)

    def means(self, curve: Curve, delay_s: int) -> FloatArray:
        """Return a row of means for each interval of the case, if the values come later by `delay_s`."""
        means = np.zeros((len(self._from_s), curve.values.shape[1]))
        for intervals, from_s, until_s in self._pieces(self._from_s - delay_s, self._lengths_s):
            if from_s.min() < curve.edges_s[0] or until_s.max() > curve.edges_s[-1]:
                raise self._gap_error()
            shares = (until_s - from_s) / self._lengths_s[intervals]
            means[intervals] += shares[:, np.newaxis] * curve.means(from_s, until_s)
        if np.isnan(means).any():
            raise self._gap_error()
        return means.round(_DECIMALS)

    def assumptions(self) -> Iterator[str]:
        """Yield what was done to the profiles."""
        if (self._from_s != self._case.starts_s).any():
            [first] = self._curve.times(self._from_s[:1])
            clock = "local time of day" if self._is_local else "time of day in UTC"
            yield f"its profiles are moved from {first} to {self._case.times[0]}, at the same {clock}"
        if self._alone_in_utc:
            remedy = "if these are local times, such as of a British winter, state `time_zone` in system.csv"
            yield f"its profiles keep their time in UTC, because {self._alone_in_utc} has times in UTC; {remedy}"
        if self._repeats:
            yield f"its profiles repeat every {self._whole_days_s // SECONDS_PER_HOUR} hours"
        own_s = min(self._file.durations_s)
        case_s = max(self._case.durations_s)
        if own_s < case_s:
            yield f"its values of {own_s / 60:g} minutes are averaged over intervals of {case_s / 60:g} minutes"

    def _on_days_of_file(self, clock_s: Seconds, day: date | None) -> Seconds:
        """Return the case's clock times, each moved by whole days."""
        file_days = (self._starts_s + self._file.offsets_s) // _DAY_S
        case_day = (self._case.starts_s[0] + self._case.offsets_s[0]) // _DAY_S
        if day is not None:
            if (day - _EPOCH).days not in file_days:
                first, last = file_days[[0, -1]].astype("datetime64[D]")
                raise ConfigurationError(f"{self._place}.day: the file lacks {day}; give {first} to {last}")
            return np.asarray(clock_s + ((day - _EPOCH).days - case_day) * _DAY_S)
        same_date_s, is_found = self._on_same_dates(clock_s)
        if is_found.all():
            return same_date_s
        # The file lacks some dates, so its days follow each other from the first day of the case on.
        of_first_day = is_found & (clock_s // _DAY_S == clock_s[0] // _DAY_S)
        shifts_s = (same_date_s - clock_s)[of_first_day]
        return np.asarray(clock_s + (shifts_s[0] if len(shifts_s) else (file_days[0] - case_day) * _DAY_S))

    def _on_same_dates(self, clock_s: Seconds) -> tuple[Seconds, BoolArray]:
        """Return each clock time in the nearest year in which the file has it, and whether there is such a year."""
        same_date_s = clock_s.copy()
        # In the case's own year, a missing day is a gap. Another year must not fill it silently.
        is_found = self._spans(clock_s)
        distances = np.where(is_found, 0, np.inf)
        case_years = _years(clock_s)
        first_year, last_year = _years(np.array([self._first_clock_s, self._last_clock_s - 1]))
        for year in range(first_year, last_year + 1):
            moved_s = _years_later(clock_s, year - case_years)
            is_nearer = self._spans(moved_s) & self._has_day(moved_s) & (abs(year - case_years) < distances)
            same_date_s[is_nearer] = moved_s[is_nearer]
            distances[is_nearer] = abs(year - case_years)[is_nearer]
            is_found |= is_nearer
        return same_date_s, is_found

    def _spans(self, clock_s: Seconds) -> BoolArray:
        return (self._first_clock_s <= clock_s) & (clock_s < self._last_clock_s)

    def _has_day(self, clock_s: Seconds) -> BoolArray:
        """Return whether the file has any value on the day of each clock time."""
        midnight_s = clock_s // _DAY_S * _DAY_S
        steps_before = np.searchsorted(self._ends_s, self._instants(midnight_s), "right")
        return np.asarray(steps_before < np.searchsorted(self._starts_s, self._instants(midnight_s + _DAY_S)))

    def _instants(self, clock_s: Seconds, preferred_offsets_s: Seconds | None = None) -> Seconds:
        """Return the instants at which the file's clock shows these times.

        A time that the clock skips means the next hour. One that it repeats means the first of the two hours, unless
        the second has the preferred offset. A file on the case's own clock thus keeps both.
        """
        changes = np.flatnonzero(np.diff(self._file_offsets_s)) + 1
        offsets_s = self._file_offsets_s[np.append(0, changes)]
        before_s = self._starts_s[changes] + offsets_s[:-1]
        after_s = self._starts_s[changes] + offsets_s[1:]
        old_s = offsets_s[np.searchsorted(np.maximum(before_s, after_s), clock_s, "right")]
        new_s = offsets_s[np.searchsorted(np.minimum(before_s, after_s), clock_s, "right")]
        return np.asarray(clock_s - np.where((new_s < old_s) & (new_s == preferred_offsets_s), new_s, old_s))

    def _repeated(self, times_s: Seconds, first_s: int, last_s: int, period_s: int) -> Seconds:
        """Return times in which whole periods have moved those outside the file into it."""
        is_inside = (first_s <= times_s) & (times_s < last_s)
        if is_inside.all():
            return times_s
        if not period_s:
            raise self._shortness_error()
        return np.where(is_inside, times_s, first_s + (times_s - first_s) % period_s)

    def _pieces(self, from_s: Seconds, lengths_s: Seconds) -> Iterator[tuple[Seconds, Seconds, Seconds]]:
        """Yield the numbers, starts and ends of periods in the file. One that outlasts the file has further pieces."""
        first_s = int(self._starts_s[0])
        last_s = int(self._ends_s[-1])
        period_s = int(self._instants(np.array([self._first_clock_s + self._whole_days_s]))[0]) - first_s
        numbers = np.arange(len(from_s))
        while len(numbers):
            inside_s = self._repeated(from_s, first_s, last_s, period_s)
            pieces_s = np.minimum(lengths_s, np.where(inside_s == from_s, last_s, first_s + period_s) - inside_s)
            yield numbers, inside_s, inside_s + pieces_s
            goes_on = pieces_s < lengths_s
            numbers = numbers[goes_on]
            from_s = (from_s + pieces_s)[goes_on]
            lengths_s = (lengths_s - pieces_s)[goes_on]

    def _shortness_error(self) -> ConfigurationError:
        problem = f"the file has profiles from {self._curve.span}, which do not cover the case"
        if self._longest_delay_s:
            problem += ", or are too short to be moved by `shift_h`"
        return ConfigurationError(f"{self._place}: {problem}; give at least a whole day")

    def _gap_error(self) -> ConfigurationError:
        problem = f"the file has profiles from {self._curve.span}, with a gap that the case needs"
        return ConfigurationError(f"{self._place}: {problem}; fill it, or set `day`")


class Profiles:
    """The series of a feeder, which the `calendar` has cut, in the intervals of its case. Raises ConfigurationError."""

    def __init__(self, series: Series, calendar: Calendar) -> None:
        self._calendar = calendar
        self._keys = [key for key in series.columns if QUANTITIES[key[0]].owner != "interval"]
        self._curve = Curve.of_series(series, self._keys)
        self._usual = self._means(0)

    def columns(self, delay_s: int = 0) -> dict[Key, FloatArray]:
        """Return the mean of each series in each interval of the case. Demand comes later by `delay_s`."""
        if not delay_s:
            return self._usual
        delayed = self._means(delay_s)
        return self._usual | {key: values for key, values in delayed.items() if QUANTITIES[key[0]].owner == "bus"}

    def _means(self, delay_s: int) -> dict[Key, FloatArray]:
        pairs = zip(self._keys, self._calendar.means(self._curve, delay_s).T, strict=True)
        # An element that is off for a part of an interval is off for all of it.
        return {key: np.floor(values) if QUANTITIES[key[0]].is_switch else values for key, values in pairs}


def _years(clock_s: Seconds) -> Seconds:
    """Return the number of whole years since 1970."""
    return clock_s.astype("datetime64[s]").astype("datetime64[Y]").astype(np.int64)


def _years_later(clock_s: Seconds, years: Seconds) -> Seconds:
    """Return the same dates and times in other years. In a year without 29 February, that day becomes the 28th."""
    days = (clock_s // _DAY_S).astype("datetime64[D]")
    months = days.astype("datetime64[M]")
    later_months = months + (12 * years).astype("timedelta64[M]")
    last_days = (later_months + np.timedelta64(1, "M")) - np.timedelta64(1, "D")
    later_days = np.minimum(later_months + (days - months), last_days)
    return np.asarray(clock_s + (later_days - days).astype(np.int64) * _DAY_S)
