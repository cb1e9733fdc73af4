"""Finds the times of a table's rows, and the period for which each value holds."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

import numpy as np

from gridaccord.inputs.meter_files.columns import TimeColumns, end_cells, is_time_of_day
from gridaccord.inputs.meter_files.units import unit_in
from gridaccord.inputs.meter_files.words import END, START, TIME, ZONE, words_of
from gridaccord.inputs.series_files import codes
from gridaccord.inputs.series_files.keys import ColumnFormat
from gridaccord.inputs.series_files.layout import RANGE, Download, is_date
from gridaccord_base.diagnostics import Diagnostic
from topology.arrays import BoolArray
from topology.errors import GridError
from topology.series import SECONDS_PER_HOUR
from topology.tables.clock import Instants, Seconds, read_instants, zone_of
from topology.tables.table import Cells, Table, is_notes
from topology.tables.times import END_OF_DAY, TimeReader, is_time

_PVGIS_TIME = re.compile(r"(\d{8}):(\d\d)\d\d")
"""An hour in UTC. Its minutes only say when the satellite took its image."""
_HAS_CLOCK = re.compile(r"(?i)\d[:T]\d|\d ?[ap]\.?m\b|\d{9}")
_UTC = re.compile(r"(?:UTC|GMT|(?<![a-z])(?:[Uu]tc|[Gg]mt))(?![A-Za-z/])(?: ?([-+]\d\d?(?::?\d\d)?))?")
_ZONE_NAME = re.compile(r"\b(?:Africa|America|Asia|Atlantic|Australia|Europe|Indian|Pacific|Etc)/[-+\w/]+")
_EUROPEAN_ZONES = {"WET/WEST": "Europe/Lisbon", "CET/CEST": "Europe/Brussels", "EET/EEST": "Europe/Athens"}
_ZONE_OF_PERIOD = re.compile(r"^([^(]+ - [^(]+ \d\d:\d\d)( \((?:UTC|([WCE])ET(?:/\3EST)?)\))$")
"""ENTSO-E's earlier exports state the zone after each period."""
_LONGEST_STEP_S = 12 * SECONDS_PER_HOUR
_AROUND_CHANGE_S = 3 * SECONDS_PER_HOUR


class Periods(NamedTuple):
    """The period of each row, and the offset from UTC of the file's clock at that time."""

    from_s: Seconds
    until_s: Seconds
    offsets_s: Seconds
    are_certain: bool
    """Whether the lengths are beyond doubt, as an energy needs them."""
    warnings: tuple[Diagnostic, ...] = ()
    are_stated: bool = False
    """Whether each row has both its start and its end."""
    is_ambiguous: BoolArray | None = None
    """Marks the rows that may belong to either of two hours, if there are any. They have the earlier one."""


def time_columns(download: Download, form: ColumnFormat) -> TimeColumns:
    """Return the columns with the times of the values. Raises GridError."""
    table = download.table
    first = table.row(0)
    words = [words_of(name) for name in table.names]
    places = [place for place, name in enumerate(table.names) if not (name and is_notes(name))]
    named = [place for place in places if not unit_in(table.names[place]) and (not place or words[place] & TIME)]
    dates = [place for place in places if is_date(first[place])] or [place for place in named if is_time(first[place])]
    dates = [place for place in dates if _HAS_CLOCK.search(first[place])] or dates
    dates = [place for place in dates if _UTC.search(download.labels[place])] or dates
    if form.time_column:
        dates = [table.position(form.time_column)]
    if not dates:
        remedy = "give each row a time such as 2030-01-31 06:00, or for a month its first day, such as 2030-01-01"
        raise table.error(0, "has no date", remedy)

    def start_and_end(columns: Sequence[int]) -> tuple[list[int], list[int]]:
        ends = [place for place in columns if words[place] & END]
        starts = [place for place in columns if place not in ends]
        starts = [place for place in starts if words[place] & START] or starts
        if len(rivals := starts or ends) > 1:
            names = ", ".join(repr(table.names[place]) for place in rivals)
            raise table.error(None, f"has times in {names}", table.notation.setting("time_column", "NAME"))
        return (starts, ends[:1]) if starts else (ends, [])

    date, end_date = start_and_end(dates)
    if _HAS_CLOCK.search(first[date[0]]):
        return TimeColumns((*date,), (*end_date,))
    clock, end_clock = start_and_end([place for place in places if is_time_of_day(first[place])])
    if end_clock:
        return TimeColumns((*date, *clock), (*(end_date or date), *end_clock))
    return TimeColumns((*date, *clock), () if clock else (*end_date,))


def stated_zone(download: Download, columns: TimeColumns) -> str | None:
    """Return the zone of times without an offset, if the file shows it."""
    table = download.table
    first = table.row(0)[columns.time[0]]
    label = " ".join(download.labels[place] for place in columns.time)
    if suffix := _ZONE_OF_PERIOD.search(first):
        label += suffix[2]
    for place, key in enumerate(table.keys):
        if key in ZONE and len(zones := table.labels(place).texts) == 1:
            label += f" {zones[0]}"
    if name := _ZONE_NAME.search(label):
        return name[0]
    if utc := _UTC.search(label):
        return utc[1] or "UTC"
    for pair, zone in _EUROPEAN_ZONES.items():
        # Older exports of ENTSO-E write `(CET)`, but follow daylight saving too.
        if pair in label.upper() or (f"({pair[:3]})" in label and RANGE.search(first)):
            return zone
    return "UTC" if _PVGIS_TIME.fullmatch(first) else download.portal.time_zone


def time_cells(table: Table, columns: TimeColumns) -> tuple[Cells, Cells | None]:
    """Return the time of each row, and its end if the row has both."""
    cells = table.labels(*columns.time)
    parts = [RANGE.split(_ZONE_OF_PERIOD.sub(r"\1", text), 1) for text in cells.texts]
    times = cells._replace(texts=[_PVGIS_TIME.sub(r"\1T\2", part[0]) for part in parts])
    if all(len(part) == 2 and not is_time_of_day(part[1]) for part in parts):
        return times, cells._replace(texts=[part[1] for part in parts])
    return times, end_cells(table, columns) if columns.end else None


def periods_of(table: Table, columns: TimeColumns, form: ColumnFormat, *, allow_ambiguous: bool = False) -> Periods:
    """Return the period of each row. Raises GridError."""
    times, ends = time_cells(table, columns)
    if ends is not None and form.stamp == "end":
        raise table.error(None, "states the start and the end of each period", "leave out `stamp`")
    stamp = "start" if ends is not None else form.stamp or _stated_stamp(table, columns, times)
    instants = read_instants(table, times, closing=stamp == "end")
    is_ambiguous = None
    try:
        times_s = instants.of(np.arange(len(table)))
    except GridError:
        if not allow_ambiguous:
            raise
        times_s, is_ambiguous = _by_each_change(instants)
    distinct_s, rows, of_row = np.unique(times_s, return_index=True, return_inverse=True)
    zone = zone_of(table)
    read = TimeReader(times.texts, table.notation)
    moments = [
        datetime.fromtimestamp(time_s, zone or read(times.texts[code]).tzinfo)
        for time_s, code in zip(distinct_s.tolist(), times.codes[rows, 0].tolist(), strict=True)
    ]
    offsets_s = np.array([(moment.utcoffset() or timedelta()) // timedelta(seconds=1) for moment in moments])[of_row]
    if ends is not None:
        until_s = _stated_ends_s(table, ends, times_s)
        return Periods(times_s, until_s, offsets_s, are_certain=True, are_stated=True, is_ambiguous=is_ambiguous)
    direction = -1 if stamp == "end" else 1
    lengths_s, are_certain = _lengths_s(moments[::direction], direction)
    others_s = times_s + direction * lengths_s[::direction][of_row]
    warnings = () if stamp else tuple(_stamp_warnings(table, moments))
    edges_s = np.minimum(times_s, others_s), np.maximum(times_s, others_s)
    return Periods(*edges_s, offsets_s, are_certain, warnings, is_ambiguous=is_ambiguous)


def _by_each_change(instants: Instants) -> tuple[Seconds, BoolArray]:
    """Decide each change of the clocks by the rows around it. Return the times, and the rows that stay ambiguous."""
    times_s = instants.earliest_s.copy()
    is_ambiguous = instants.earliest_s != instants.latest_s
    is_left = is_ambiguous.copy()
    while is_left.any():
        rows = np.flatnonzero(np.abs(instants.earliest_s - instants.earliest_s[is_left].min()) <= _AROUND_CHANGE_S)
        is_left[rows] = False
        with suppress(GridError):
            times_s[rows] = instants.of(rows)
            is_ambiguous[rows] = False
    return times_s, is_ambiguous


def _stated_stamp(table: Table, columns: TimeColumns, times: Cells) -> str | None:
    words = words_of(table.names[columns.time[-1]])
    if RANGE.search(table.row(0)[columns.time[-1]]):
        return "start"
    if words & END:
        return "end"
    if not any(map(END_OF_DAY.search, times.texts)):
        return "start" if words & START else None
    if words & START or any(re.search(r"[ T]0?0:00", text) for text in times.texts):
        problem = "has the time 24:00, which ends a period, but also starts of periods"
        raise table.error(None, problem, table.notation.setting("stamp", "start or end"))
    return "end"


def _stamp_warnings(table: Table, moments: Sequence[datetime]) -> Iterator[Diagnostic]:
    if len(moments) < 3 or _is_midnight(moments[0]):
        return
    if _is_midnight(moments[0] - (moments[1] - moments[0])) and _is_midnight(moments[-1]):
        problem = "its times were read as starts, but run from one step after midnight to midnight"
        yield codes.SERIES_STAMPS_LIKE_ENDS(problem, remedy=table.notation.setting("stamp", "start or end"))


def _is_midnight(moment: datetime) -> bool:
    return (moment.hour, moment.minute, moment.second) == (0, 0, 0)


def _stated_ends_s(table: Table, ends: Cells, from_s: Seconds) -> Seconds:
    closing = read_instants(table, ends, closing=True)
    until_s = np.where(closing.earliest_s > from_s, closing.earliest_s, closing.latest_s)
    zone = zone_of(table) or UTC
    for row in np.flatnonzero(until_s <= from_s).tolist():
        # SMARD gives the wrong day to the end of the last period before the clocks go forward.
        next_hour_s = (from_s[row] // SECONDS_PER_HOUR + 1) * SECONDS_PER_HOUR
        if len({datetime.fromtimestamp(int(time_s), zone).utcoffset() for time_s in (from_s[row], next_hour_s)}) == 1:
            raise table.error(row, "the end is not after the start", "give the first moment without this value")
        until_s[row] = next_hour_s
    return until_s


def _lengths_s(moments: Sequence[datetime], direction: int) -> tuple[Seconds, bool]:
    """Return the length of each time's period, and whether all are certain. Ends come latest first, with direction -1.

    A period is a month, a day, or the shortest step of its day. Longer steps are gaps.
    """
    times_s = np.array([int(moment.timestamp()) for moment in moments])
    steps_s = np.abs(np.diff(times_s))
    if all(map(_is_midnight, moments)):
        if all(moment.day == 1 for moment in moments):
            others = [(moment + timedelta(15 + 30 * direction)).replace(day=1) for moment in moments]
        else:
            others = [moment + timedelta(direction) for moment in moments]
        lengths_s = np.abs([int(moment.timestamp()) for moment in others] - times_s)
        # Times with offsets have no zone that knows a day of 23 or 25 hours.
        is_next = np.abs(steps_s - lengths_s[:-1]) <= SECONDS_PER_HOUR
        lengths_s[:-1][is_next] = steps_s[is_next]
        return lengths_s, bool(is_next.any())
    if len(steps_s) > 1 and steps_s.min() == steps_s.max() <= _LONGEST_STEP_S:
        return np.full_like(times_s, steps_s[0]), True
    inside = timedelta(seconds=min(direction, 0))
    _, days = np.unique([(moment + inside).toordinal() for moment in moments], return_inverse=True)
    of_day_s = np.full(days.max() + 1, SECONDS_PER_HOUR)
    if not len(steps_s):
        return of_day_s, False
    np.minimum.at(of_day_s, days, np.append(steps_s, steps_s[-1]))
    is_gap = steps_s > of_day_s[days[:-1]]
    return of_day_s[days], not (is_gap.all() or (is_gap[1:] & is_gap[:-1]).any())


def with_seconds_as_times(table: Table) -> Table:
    """Return a table of two columns in which each whole number among the times counts seconds since 1970."""
    places = [place for place, name in enumerate(table.names) if len(table.names) == 2 or not is_notes(name)]
    if len(places) != 2 or any(is_date(table.row(0)[place]) for place in places):
        return table
    place = places[1] if unit_in(table.names[places[0]]) else places[0]
    cells = table.cells(place)
    texts = [
        datetime.fromtimestamp(int(text), UTC).isoformat() if text.isdecimal() and len(text) <= 10 else text
        for text in cells.texts
    ]
    codes = table.codes.copy()
    codes[:, place] = len(table.texts) + cells.codes[:, 0]
    return replace(table, texts=[*table.texts, *texts], codes=codes)
