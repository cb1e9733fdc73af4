"""Reads NEM12, the format of the Australian Energy Market Operator (AEMO) for interval data.

A record 200 names a channel, a record 300 holds one day of it, and records 400 give the quality of parts of that day.
Times are always ten hours ahead of UTC. The suffix E is energy that leaves the grid, and B is energy that enters it.
"""

from __future__ import annotations

import csv
import io
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime

import numpy as np
from numpy.typing import NDArray

from gridaccord.meter_files.series import WH_PER_UNIT, Channel, Direction, MeterFile, MeterSeries, Values, series_of
from topology.arrays import FloatArray
from topology.errors import GridError
from topology.tables.numbers import CellError
from topology.validation import counted

_DIRECTIONS: dict[str, Direction] = {"E": "withdrawn", "B": "injected"}
_ACTUAL, _NULL, _VARIABLE = "A", "N", "V"
_QUALITY = re.compile(r"[AEFNSV]\d*")
_SECONDS_PER_DAY = 86_400
_ASK = "ask the sender for a complete NEM12 file"
_START = re.compile(r'^ *"?(?:100"?([,;\t]) ?"?NEM1[23]|200(,).*\s+300,\d{8},)', re.IGNORECASE | re.MULTILINE)


@dataclass
class _Day:
    line: int
    start_s: int
    energy_wh: FloatArray
    qualities: NDArray[np.str_]
    updated: int


def is_nem(text: str) -> bool:
    """Return whether a text has the first records of NEM12 or NEM13. Some portals leave out the record 100."""
    return bool(_START.search(text))


def read_nem12(text: str, source: str, suffix: str | None) -> MeterFile:
    """Return the channels E and B, or only the channel with this suffix. Raises GridError."""
    days: dict[tuple[str, str], list[_Day]] = {}
    skipped: dict[str, None] = {}
    for meter, name, day in _days(text, source):
        is_wanted = name == suffix.upper() if suffix else name[:1] in _DIRECTIONS
        if is_wanted and not np.isnan(day.energy_wh).all():
            days.setdefault((meter, name), []).append(day)
        elif not suffix:
            skipped[f"{meter} {name}"] = None
    warnings = [counted("ignored channels, which are not energy E or B", list(skipped))] if skipped else []
    if lines := [str(day.line) for some in days.values() for day in some if _NULL in day.qualities]:
        warnings.append(counted("lines with missing values, which stay gaps", lines))
    channels = {Channel(*key, _DIRECTIONS.get(key[1][0]), "interval"): some for key, some in days.items()}
    series = (_series(channel, some, source) for channel, some in channels.items())
    return MeterFile(tuple(filter(None, series)), tuple(warnings))


def _days(text: str, source: str) -> Iterator[tuple[str, str, _Day]]:
    """Yield the meter, the suffix and each day. A day's qualities are complete only when the iteration has ended."""
    start = _START.search(text)
    assert start
    reader = csv.reader(io.StringIO(text, newline=None), delimiter=start[1] or start[2], skipinitialspace=True)
    details: list[str] = []
    record, day = "", None
    try:
        for cells in filter(any, ([cell.strip() for cell in row] for row in reader)):
            record = cells[0]
            if record == "100" and cells[1].upper() != "NEM12":
                raise CellError(f"{cells[1]} is not supported", "give NEM12, or a table of times and registers")
            if record == "400" and day:
                _mark(day, cells)
            elif record == "300" and details:
                day = _day(cells, details, reader.line_num)
                yield details[1], details[4].upper(), day
            elif record in ("100", "200", "900"):
                details, day = cells if record == "200" else [], None
            elif record != "500":
                raise CellError(f"a record {record[:20]!r} cannot stand here", _ASK)
    except CellError as error:
        raise GridError(source, f"line {reader.line_num}", error.problem, error.remedy) from None
    except (ValueError, IndexError, csv.Error) as error:
        raise GridError(source, f"line {reader.line_num}", f"the record is damaged ({error})", _ASK) from None
    if record != "900":
        raise GridError(source, f"line {reader.line_num}", "the file ends without the record 900", _ASK)


def _day(cells: Sequence[str], details: Sequence[str], line: int) -> _Day:
    unit, minutes = details[7].lower(), int(details[8])
    count = next((place for place, cell in enumerate(cells[2:]) if _QUALITY.fullmatch(cell)), None)
    if count is None:
        raise CellError("the day has no quality flag", _ASK)
    if count * minutes * 60 != _SECONDS_PER_DAY:
        raise CellError(f"{count} values of {minutes} minutes do not make a day", _ASK)
    quality, _, _, updated, *_ = (*cells[2 + count :], "", "", "")
    given = cells[2 : 2 + count]
    values = np.array([float(cell or 0) for cell in given])
    if not np.isfinite(values).all():
        raise CellError("a value is not a finite number", _ASK)
    start_s = int(datetime.fromisoformat(f"{cells[1]}T00+10").timestamp())
    qualities = np.array([quality[0] if cell else _NULL for cell in given])
    version = int(updated.ljust(14, "0")) if re.fullmatch(r"\d{8,14}", updated) else 0
    return _Day(line, start_s, values * WH_PER_UNIT.get(unit, np.nan), qualities, version)


def _mark(day: _Day, cells: Sequence[str]) -> None:
    first, last = int(cells[1]), int(cells[2])
    if not 1 <= first <= last <= len(day.qualities) or not _QUALITY.fullmatch(cells[3]):
        raise CellError(f"intervals {first} to {last} of this day cannot have the quality {cells[3]!r}", _ASK)
    part = day.qualities[first - 1 : last]
    part[part != _NULL] = cells[3][0]


def _series(channel: Channel, days: Sequence[_Day], source: str) -> MeterSeries | None:
    def error(line: int, problem: str, remedy: str) -> GridError:
        return GridError(source, f"line {line}", problem, remedy)

    parts = []
    for day in days:
        if _VARIABLE in day.qualities:
            raise error(day.line, "the records 400 do not give the quality of every interval", _ASK)
        count = len(day.qualities)
        bounds_s = day.start_s + np.arange(count + 1) * (_SECONDS_PER_DAY // count)
        whole = Values(bounds_s[:-1], bounds_s[1:], day.energy_wh, day.qualities != _ACTUAL, np.full(count, day.line))
        parts.append(whole.only(day.qualities != _NULL))
    values = Values._make(map(np.concatenate, zip(*parts, strict=True)))
    # Of several versions of an interval, the one with the latest update counts.
    updated = np.repeat([day.updated for day in days], [len(part.places) for part in parts])
    interval = np.unique(values.start_s, return_inverse=True)[1]
    latest = np.zeros_like(updated)
    np.maximum.at(latest, interval, updated)
    return series_of(channel, values.only(updated == latest[interval]), error) if len(updated) else None
