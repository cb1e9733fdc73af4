"""Time series, held as one array for each quantity that varies. `topology.varying` says what the quantities mean."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from functools import cached_property, lru_cache
from itertools import pairwise
from typing import NamedTuple, overload

import numpy as np

from gridaccord_base.diagnostics import Diagnostic
from topology.arrays import FloatArray
from topology.errors import GridError

SECONDS_PER_HOUR = 3600
_SECONDS_PER_DAY = 24 * SECONDS_PER_HOUR

Key = tuple[str, str]
"""A quantity and the id of its owner, such as ("demand", "101")."""
WHOLE_CASE = "all"
"""The id of quantities that belong to the interval itself."""
DURATION, WEIGHT = ("duration", WHOLE_CASE), ("weight", WHOLE_CASE)
STORE_HOURS = ("store_hours", WHOLE_CASE)
"""The hours for which stores fill or empty in an interval, if these differ from its duration."""
DISCOUNT = ("discount_factor", WHOLE_CASE)
"""A factor that is part of an interval's weight, and that applies only to money."""


class SeriesRow(NamedTuple):
    """One value of a time series. `element` is the quantity, and `value_mw` is in the unit of that quantity."""

    time: str
    element: str
    id: str
    value_mw: float


@dataclass(frozen=True, eq=False)
class Series(Sequence[SeriesRow]):
    """All time series of a case. It also serves as a sequence of rows, in order of time.

    `times` are distinct and ascending, in ISO 8601 with an offset. Each column has an entry for each time, which is NaN
    if the input has no value.
    """

    times: tuple[str, ...] = ()
    columns: Mapping[Key, FloatArray] = field(default_factory=dict)

    @staticmethod
    def of(rows: Sequence[SeriesRow]) -> Series:
        """Return the series with these rows, which may be in any order."""
        if isinstance(rows, Series):
            return rows
        start_of = {time: _start_s(time) for time in dict.fromkeys(row.time for row in rows)}
        time_of = {start: time for time, start in reversed(start_of.items())}
        place = {start: number for number, start in enumerate(sorted(time_of))}
        keys = dict.fromkeys((row.element, row.id) for row in rows)
        columns = {key: np.full(len(place), np.nan) for key in keys}
        for time, element, name, value in rows:
            columns[element, name][place[start_of[time]]] = value
        return Series(tuple(time_of[start] for start in place), columns)

    @staticmethod
    def in_steps(start: datetime, step: timedelta, count: int) -> Series:
        """Return series that have only their times, for intervals of one length."""
        times = tuple((start + number * step).isoformat() for number in range(count))
        return Series(times, {DURATION: np.full(count, step.total_seconds() / SECONDS_PER_HOUR)})

    def of_element(self, element: str) -> dict[str, FloatArray]:
        """Return the columns of one quantity, by id."""
        return {name: values for (kind, name), values in self.columns.items() if kind == element}

    @cached_property
    def starts_s(self) -> tuple[int, ...]:
        return _starts_s(tuple(self.times))

    @cached_property
    def offsets_s(self) -> tuple[int, ...]:
        """The offset from UTC with which each time is written."""
        return _offsets_s(tuple(self.times))

    @cached_property
    def steps_s(self) -> tuple[int, ...]:
        """The distances between consecutive times."""
        return tuple(later - start for start, later in pairwise(self.starts_s))

    @cached_property
    def durations_s(self) -> tuple[int, ...]:
        """The length of the interval that starts at each time. The series `duration` overrides the usual rule."""
        usual = _usual_durations_s(self.steps_s)[: len(self.times)]
        if DURATION not in self.columns:
            return tuple(usual)
        pairs = zip(self.columns[DURATION].tolist(), usual, strict=False)
        return tuple(usual_s if math.isnan(hours) else round(hours * SECONDS_PER_HOUR) for hours, usual_s in pairs)

    @cached_property
    def weights_h(self) -> FloatArray:
        """The hours that each interval stands for in totals."""
        return self.columns.get(WEIGHT, np.array(self.durations_s) / SECONDS_PER_HOUR)

    def completed(self, source: str, file: str = "series.csv") -> Series:
        """Return the series with a value at every time. Raises GridError, which names `source`, if one is missing.

        A series may be coarser than the others, such as hourly among quarter-hours. Each value then holds for its step.
        """
        columns = dict(self.columns)
        for key, values in self.columns.items():
            is_given = ~np.isnan(values)
            if key == DURATION or is_given.all():
                continue
            if not (is_given[0] and self._has_equal_steps(np.flatnonzero(is_given).tolist())):
                problem = f"{key[0]} of {key[1]} has no value at {self.times[int(is_given.argmin())]}"
                raise GridError(source, file, problem, "add the row; a series needs a value at every time")
            columns[key] = values[is_given][np.cumsum(is_given) - 1]
        return Series(self.times, columns)

    def _has_equal_steps(self, places: Sequence[int]) -> bool:
        """Return whether the times at these places divide the whole period evenly. A single time lasts an hour."""
        bounds_s = [*(self.starts_s[place] for place in places), self.starts_s[-1] + self.durations_s[-1]]
        steps_s = {later - start for start, later in pairwise(bounds_s)}
        return len(steps_s) == 1 and (len(places) > 1 or steps_s == {SECONDS_PER_HOUR})

    def __iter__(self) -> Iterator[SeriesRow]:
        for place, time in enumerate(self.times):
            for key, values in self.columns.items():
                if not math.isnan(value := float(values[place])):
                    yield SeriesRow(time, *key, value)

    def __len__(self) -> int:
        return sum(int(np.count_nonzero(~np.isnan(values))) for values in self.columns.values())

    def __bool__(self) -> bool:
        return bool(self.times and self.columns)

    @overload
    def __getitem__(self, place: int) -> SeriesRow: ...
    @overload
    def __getitem__(self, place: slice) -> Sequence[SeriesRow]: ...
    def __getitem__(self, place: int | slice) -> SeriesRow | Sequence[SeriesRow]:
        return self._rows[place]

    def __add__(self, rows: Iterable[SeriesRow]) -> tuple[SeriesRow, ...]:
        return (*self, *rows)

    def __radd__(self, rows: Iterable[SeriesRow]) -> tuple[SeriesRow, ...]:
        return (*rows, *self)

    def __eq__(self, rows: object) -> bool:
        if not isinstance(rows, Series | tuple):
            return NotImplemented
        other = Series.of(rows)
        return (self.starts_s, self.columns.keys()) == (other.starts_s, other.columns.keys()) and all(
            np.array_equal(values, other.columns[key], equal_nan=True) for key, values in self.columns.items()
        )

    def __hash__(self) -> int:
        return hash(self.starts_s)

    @cached_property
    def _rows(self) -> tuple[SeriesRow, ...]:
        return tuple(self)


@dataclass(frozen=True, eq=False)
class Actual:
    """The values that occur in real time, where the series of a case are forecasts. They are read when first needed."""

    name: str
    """What messages call them, such as `actual.csv`."""
    read: Callable[[], tuple[Series, Sequence[Diagnostic]]]
    """Returns the series and the warnings about them. Raises GridError."""

    @cached_property
    def content(self) -> tuple[Series, Sequence[Diagnostic]]:
        return self.read()

    @property
    def series(self) -> Series:
        return self.content[0]


def _start_s(time: str) -> int:
    return int(datetime.fromisoformat(time).timestamp())


@lru_cache(4)
def _starts_s(times: tuple[str, ...]) -> tuple[int, ...]:
    """Each change of a case makes new series with the same times, and a year of them is slow to parse."""
    return tuple(map(_start_s, times))


@lru_cache(4)
def _offsets_s(times: tuple[str, ...]) -> tuple[int, ...]:
    offsets = map(datetime.utcoffset, map(datetime.fromisoformat, times))
    return tuple(int(offset.total_seconds()) if offset else 0 for offset in offsets)


def _usual_durations_s(steps_s: Sequence[int]) -> list[int]:
    """Return the lengths of intervals. Each lasts until the next one starts, unless a gap lies between them.

    A step is a gap if it is longer than the steps on both sides, or longer than both a day and the shortest step.
    Before a gap, and at the end, an interval is as long as the previous one.
    """
    if len(set(steps_s)) <= 1:
        return [*steps_s, steps_s[0] if steps_s else SECONDS_PER_HOUR]
    found, longest_s = [min(steps_s)], max(_SECONDS_PER_DAY, min(steps_s))
    for before, step, after in zip([SECONDS_PER_HOUR, *steps_s], steps_s, [*steps_s[1:], 0], strict=False):
        is_gap = step > min(max(before, after), longest_s)
        found.append(found[-1] if is_gap else step)
    return [*found[1:], found[-1]]
