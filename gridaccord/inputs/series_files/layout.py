"""Finds the table between a file's title and its legend, and what the file states about its columns."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace
from functools import lru_cache
from typing import NamedTuple

from gridaccord.inputs.meter_files.words import MISSING, TIME, words_of
from topology.tables.numbers import meanings
from topology.tables.table import Header, Table, header_with, parse_table
from topology.tables.text import DateOrder, DecimalMark, Notation, decoded
from topology.tables.times import is_time

NO_VALUE = MISSING | {"n/e"}
RANGE = re.compile(r" [-\u2013] ")
"""Stands between the start and the end in one cell."""
_LIKE_A_ROW = re.compile(r"^\W*\d|\d:\d\d|\d[-./]\w+[-./]\d|\d{8}")
_ZONE_WITHOUT_CELLS = re.compile(r'^(\W*MTU .*(?:Currency|MWh\])"?)[,;]"?BZN\|[^,;]*$')
"""ENTSO-E's earlier exports of prices name the bidding zone as a last heading."""
_NUMBER = re.compile(r"(?<![A-Za-z])\d")
"""A digit that is no part of a unit such as tCO2 or W/m2."""
_NAMED_SCORE = 10
"""A separator that gives times and values beats one that gives only usual names."""
_PADDING = ' \t\r\n,;|"'


class Portal(NamedTuple):
    """The conventions that a portal's exports do not state. `header` is a pattern that only their header has."""

    header: str = ""
    time_zone: str | None = None
    date_order: DateOrder | None = None
    decimal: DecimalMark | None = None


_PORTALS = {
    "SMARD": Portal(r"\] (Originalauflösungen|Berechnete Auflösungen)", "Europe/Berlin", decimal=","),
    "SMARD in English": Portal(r"\] (Original|Calculated) resolutions", "Europe/Berlin", decimal="."),
    "ENTSO-E": Portal(r"^MTU \(|^Area MTU ", date_order="dmy"),
    "EIA": Portal(r"Timestamp \(Hour Ending\)|UTC Time at End of Hour", date_order="mdy"),
}


class Download(NamedTuple):
    """A table. `labels` has the name of each column, with what the lines around the table say about it."""

    table: Table
    labels: tuple[str, ...]
    portal: Portal


@lru_cache(1)
def parse_download(content: bytes, source: str, notation: Notation) -> Download:
    """Read the content of a file. The entries for its many columns share the result. Raises GridError."""
    read = decoded(content, source, notation)
    lines = re.split(r"\r\n?|\n", read.text)
    lines[0] = _ZONE_WITHOUT_CELLS.sub(r"\1", lines[0])
    end = _end_of_table(lines)
    table = parse_table(read._replace(text="\n".join(lines[:end])), source, _find_header, notation)
    if len(table) and not _NUMBER.search(" ".join(units := table.row(0))):
        names = tuple(f"{name} {unit}".strip() for name, unit in zip(table.names, units, strict=True))
        table = replace(table.only(slice(1, None)), names=names)
    notes = "\n".join(line.strip(_PADDING) for line in (*lines[: len(table.preamble)], *lines[end:]))
    header = " ".join(table.names)
    portal = next((portal for portal in _PORTALS.values() if re.search(portal.header, header, re.I)), Portal())
    notation = notation._replace(date_order=notation.date_order or portal.date_order)
    table = replace(table, notation=notation)
    return Download(table, tuple(_label(name, notes) for name in table.names), portal)


def _end_of_table(lines: Sequence[str]) -> int:
    """Return the number of lines before the legend, which follows the last row after an empty line."""
    end = next((place + 1 for place in reversed(range(len(lines))) if _LIKE_A_ROW.search(lines[place])), len(lines))
    return end if end < len(lines) and not lines[end].strip(_PADDING) else len(lines)


def _label(name: str, notes: str) -> str:
    """Return a name with its note, which has the form `Units: time in UTC, ...` or `P: power (W)`."""
    escaped = re.escape(name)
    note = re.search(rf'(?im)\bunits:.*?\b{escaped} in ([^,;|"\t\n]+)|^{escaped}: (.+)', notes) if name else None
    return f"{name} ({note[1] or note[2]})" if note else name


def is_date(cell: str) -> bool:
    """Return whether a cell is a time or a period that cannot be mistaken for a number."""
    return not meanings(cell) and is_time(RANGE.split(cell)[0])


def _find_header(rows: Sequence[Sequence[str]]) -> Header | None:
    """Find the names above the first row that has a time and a value."""
    for place, row in enumerate(rows):
        times = [at for at, cell in enumerate(row) if is_date(cell) or is_time(cell) or (not at and cell.isdecimal())]
        values = [at for at, cell in enumerate(row) if cell and (meanings(cell) or cell.lower() in NO_VALUE)]
        if not times or not {*values} - {times[0]}:
            continue
        ranks = [
            (any(words_of(names[at]) & TIME for at in times), sum(map(bool, names)), above)
            for above, names in enumerate(rows[:place])
            if len(names) > times[-1] and any(names[1:]) and not any(map(is_date, names))
            if not (names[0].startswith("#") and any(names[len(row) :]))
        ]
        if ranks:
            return Header(_NAMED_SCORE, max(ranks)[-1])
        dated = (above for above, cells in enumerate(rows) if len(cells) == len(row) and is_date(cells[times[0]]))
        return Header(_NAMED_SCORE - 1, min(place, next(dated, place)), has_names=False)
    return header_with(["start", "time", "date"])(rows)
