"""Finds the columns with times, meters and values in a table, by their usual English and German names."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import pairwise
from typing import NamedTuple

from gridaccord.meter_files.series import W_PER_UNIT, WH_PER_UNIT, Direction, Kind, MeterFormat
from topology.tables.numbers import CellError, meanings
from topology.tables.table import Cells, Header, Table, is_notes, is_row_of_units
from topology.tables.text import keyword
from topology.tables.times import is_time, time_zone


def _set(names: str) -> frozenset[str]:
    return frozenset(names.split())


_START = _set("start starting begin beginning from von beginn starttime startdate")
_END = _set("end ending to until bis ende endtime enddate")
_TIME = _START | _END | _set("time timestamp ts date datetime zeit zeitstempel zeitpunkt uhrzeit datum")
_METER = re.compile(
    r"(meter|metering_?point|device|resource|serial|zähler|zaehler)_?(id|no|nr|number|nummer|name|serial)?"
    r"|(meter|device)_?serial_?(no|nr|number)|(entity|sensor)_?id|nmi|mpan|mprn|esiid|ean|cups|zählpunkt|messlokation"
)
_CHANNEL = _set("direction channel register obis obis_code type richtung")
_QUALITY = _set("quality status estimated qualität")
_BESIDE_QUALITY = _set("flag code method is actual data read reading")
_ESTIMATES = _set("estimated estimate substituted geschätzt ersatzwert")
_ZONE = _set("timezone time_zone tz zeitzone")
_NAMED_ZONE = re.compile(r"(?i)(?<![^\W_])(?:UTC|GMT)(?: ?([-+]\d\d?(?::?\d\d)?))?(?![^\W_])")
_MOST_LABELS = 16
"""A column with more different texts does not name directions or qualities."""
_UNIT = _set("unit units uom einheit")
_NO_ENERGY = _set("cost price duration voltage current temperature kvarh kvar kvah kva")
_KINDS: dict[Kind, frozenset[str]] = {
    "register": _set("register total reading cumulative counter stand zählerstand zaehlerstand"),
    "interval": _set("usage consumption interval delta verbrauch"),
}
_DIRECTIONS: dict[Direction, frozenset[str]] = {
    "withdrawn": _set("withdrawn import imported usage consumption bezug verbrauch"),
    "injected": _set("injected export exported generation einspeisung"),
}
_BESIDE_DIRECTION = _set("surplus electric electricity grid")
_OBIS = re.compile(r"(?<![\d.])([12])\.(8|29)\.\d")
_VALUE = _set("value energy power active meter wert").union(
    *_KINDS.values(), *_DIRECTIONS.values(), WH_PER_UNIT, W_PER_UNIT
)
_CLOCK = re.compile(r"(?i)\d\d?:\d\d(:\d\d)?( ?[AP]M)?")
_SAMPLE_ROWS = 5


def _words(name: str) -> set[str]:
    return set(keyword(re.sub(r"(?<=[a-z]{2})(?=[A-Z][a-z])", " ", name)).split("_"))


def _is_date(cell: str) -> bool:
    """Return whether a cell is a time that cannot be mistaken for a register or a serial number."""
    return len(cell) > 5 and not meanings(cell) and is_time(cell)


def find_header(rows: Sequence[Sequence[str]]) -> Header | None:
    """Return the line that names a column of times, or else the line above the first time, or else the first line."""
    filled = [(place, row) for place, row in enumerate(rows) if any(row) and not is_row_of_units(row)]
    for (place, row), (_, below) in pairwise(filled):
        if len(row) > 1 and not any(map(_is_date, row)):
            for name, cell in zip(row, below, strict=False):
                if _words(name) & _TIME and is_time(cell):
                    return Header(3, place)
    for place, row in filled:
        if len(row) > 1 and any(keyword(name) in _TIME for name in row) and not any(map(_is_date, row)):
            return Header(2, place)
    for (above_place, above), (place, row) in pairwise([(0, ()), *filled]):
        if any(map(_is_date, row)) and any(map(meanings, row)):
            return Header(1, above_place) if len(above) > 1 else Header(1, place, has_names=False)
    return Header(0, filled[0][0]) if filled else None


class Columns(NamedTuple):
    """Positions in a table. A time is in one column, or in two for the date and the time of day."""

    time: tuple[int, ...]
    end: tuple[int, ...]
    meter: int | None
    channels: tuple[int, ...]
    unit: int | None
    quality: int | None
    others: tuple[int, ...]
    rival_times: tuple[int, ...]
    """Further columns that may be the time of the values."""


def columns_of(table: Table, form: MeterFormat) -> Columns:
    """Return the role of each column. Raises GridError if a column that the user names is missing."""
    rows = {*range(len(table))[:_SAMPLE_ROWS], *range(len(table))[-_SAMPLE_ROWS:]}
    samples = list(zip(*map(table.row, rows), strict=True))
    chosen_time, meter, value = (
        table.position(name) if name else None for name in (form.time_column, form.meter_column, form.column)
    )
    free = [place for place in range(len(samples)) if place not in (meter, value)]
    words = [_words(name) for name in table.names]
    named = {place for place in free if words[place] & _TIME or place == chosen_time}
    dates = [place for place in free if any(map(is_time if place in named else _is_date, samples[place]))]
    clocks = [place for place in sorted(named) if any(map(_CLOCK.fullmatch, samples[place]))]
    free = [place for place in free if place not in (*dates, *clocks)]
    if chosen_time in dates:
        dates = [one for one in dates if one == chosen_time or (words[one] & _END and words[chosen_time] & _START)]
    end_dates, end_clocks = ([place for place in found if words[place] & _END] for found in (dates, clocks))
    dates, clocks = ([place for place in found if not words[place] & _END] for found in (dates, clocks))
    end = (*(end_dates or dates)[:1], *end_clocks[:1]) if end_dates or (dates and end_clocks) else ()
    time = (dates[0], *clocks[:1]) if dates and (clocks or end_dates or not end_clocks) else ()

    def called(names: Collection[str]) -> list[int]:
        return [place for place in free if table.keys[place] in names]

    def is_text(place: int) -> bool:
        return not any(map(meanings, samples[place]))

    def says(place: int, has_meaning: Callable[[str], object]) -> bool:
        labels = table.labels(place).texts if is_text(place) and not is_notes(table.names[place]) else ()
        return len(labels) <= _MOST_LABELS and any(map(has_meaning, labels))

    meters = [place for place in free if _METER.fullmatch(table.keys[place]) and len(free) + (value is not None) > 1]
    if meter is None:
        meter = next(iter(meters or filter(is_text, called({"id", "name"}))), None)
    # Further names of the meter, such as its serial number, are no values. But `meter` alone may be a register.
    free = [place for place in free if place != meter and (place not in meters or table.keys[place] in _VALUE)]
    unit = next(iter(called(_UNIT)), None)
    qualities = [place for place in free if words[place] & _QUALITY and words[place] <= _QUALITY | _BESIDE_QUALITY]
    quality = next(
        iter(qualities or (one for one in free if says(one, lambda cell: keyword(cell) in _ESTIMATES))), None
    )
    free = [place for place in free if place not in (unit, quality)]
    labelled = [place for place in called(_CHANNEL) if table.keys[place] != "register" or is_text(place)]
    channels = tuple(place for place in free if place in labelled or says(place, _is_direction))
    others = [place for place in free if place not in channels]
    others = [place for place in others if not is_notes(table.names[place]) and not words[place] & _NO_ENERGY]
    return Columns(time, end, meter, channels, unit, quality, tuple(others), (*dates[1:], *clocks[1:], *end_dates[1:]))


def _is_direction(label: str) -> bool:
    """Return whether a cell names a direction and nothing else, unlike the name of a site such as `Export Road`."""
    return direction_in(label) is not None and (is_quantity(label) or _words(label) <= _VALUE | _BESIDE_DIRECTION)


def in_stated_zone(table: Table, columns: Columns) -> Table:
    """Return the table with the zone that it states itself, in a column `timezone` or as in `time (UTC)`."""
    names = " ".join(table.names[place] for place in (*columns.time, *columns.end))
    zones = {offset or "UTC" for offset in _NAMED_ZONE.findall(names)}
    zones |= {text for place in columns.others if table.keys[place] in _ZONE for text in table.labels(place).texts}
    if len(zones) != 1:
        return table
    with suppress(CellError):
        time_zone(zone := zones.pop())
        return replace(table, notation=table.notation._replace(time_zone=zone))
    return table


def end_cells(table: Table, columns: Columns) -> Cells:
    """Return the ends of the intervals. Beside the date of its start, an end at midnight belongs to the next day."""
    cells = table.labels(*columns.end)
    if columns.time[:1] != columns.end[:1]:
        return cells
    midnight = re.compile(r"(?i) (0?0:00(:00)?|12:00(:00)? ?AM)$")
    return cells._replace(texts=[midnight.sub(" 24:00", text) for text in cells.texts])


def is_start(name: str) -> bool:
    return bool(_words(name) & _START)


def is_time_of_day(name: str) -> bool:
    return bool(_CLOCK.match(name))


def is_quantity(name: str) -> bool:
    """Return whether a column's name says what was measured, as opposed to which meter measured it."""
    return _words(name) <= _VALUE or bool(_OBIS.search(name))


def kind_in(name: str) -> Kind | None:
    if obis := _OBIS.search(name):
        return "register" if obis[2] == "8" else "interval"
    found = [kind for kind, words in _KINDS.items() if words & _words(name)]
    return found[0] if len(found) == 1 else None


def direction_in(name: str) -> Direction | None:
    if obis := _OBIS.search(name):
        return "withdrawn" if obis[1] == "1" else "injected"
    # Portals label the rows of both directions as usage.
    order: tuple[Direction, ...] = ("injected", "withdrawn")
    found = [direction for direction in order if _DIRECTIONS[direction] & _words(name)]
    return found[0] if found and (len(found) == 1 or "usage" in _words(name)) else None
