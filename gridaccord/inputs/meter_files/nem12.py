"""Reads NEM12 and NEM13, the formats of the Australian Energy Market Operator (AEMO) for meter data.

A record 200 names a channel, a record 300 holds one day of it, and records 400 give the quality of parts of that day.
Times are always ten hours ahead of UTC. The suffix E is energy that leaves the grid, and B is energy that enters it.
In NEM13, a record 250 has the energy between two visits to a meter. Its direction E leaves the grid, and I enters it.
"""

from __future__ import annotations

import csv
import io
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime

import numpy as np
from numpy.typing import NDArray

from gridaccord.inputs.meter_files.codes import (
    BLANK_METER_VALUES,
)
from gridaccord.inputs.meter_files.series import (
    WH_PER_UNIT,
    Channel,
    Direction,
    MeterFile,
    MeterSeries,
    Values,
    series_of,
)
from gridaccord_base.grouping import grouped
from topology.arrays import FloatArray, IntArray
from topology.codes import UNUSED_RECORD
from topology.errors import GridError
from topology.tables.numbers import CellError

_DIRECTIONS: dict[str, Direction] = {"E": "withdrawn", "B": "injected"}
_VISITED_DIRECTIONS: dict[str, Direction] = {"E": "withdrawn", "I": "injected"}
_ACTUAL, _ESTIMATE, _NULL, _VARIABLE = "A", "E", "N", "V"
_QUALITY = re.compile(r"[AEFNSV]\d*")
_OTHER_UNIT = re.compile(r"[km]?(varh?|vah?|w|v|a)|pf")
_SECONDS_PER_DAY = 86_400
_VISIT_S, _RECENT_VISITS = 900, 500
_ASK = "ask the sender for a complete file"
_START = re.compile(r'^ *"?(?:100"?([,;\t]) ?"?NEM1[23]|200(,).*\s+300,\d{8},)', re.IGNORECASE | re.MULTILINE)


@dataclass
class _Day:
    """The values of a record 300, or the only value of a record 250."""

    line: int
    bounds_s: IntArray
    energy_wh: FloatArray
    qualities: NDArray[np.str_]
    updated: int
    direction: Direction | None
    suffixes: Sequence[str]
    """The channels that the connection had at that time."""


def is_nem(text: str) -> bool:
    """Return whether a text has the first records of NEM12 or NEM13. Some portals leave out the record 100."""
    return bool(_START.search(text))


def read_nem12(text: str, source: str, suffix: str | None) -> MeterFile:
    """Return the channels E and B, or only the channel with this suffix. Raises GridError."""
    days: dict[Channel, list[_Day]] = {}
    skipped: dict[str, None] = {}
    for meter, name, day in _days(text, source):
        is_wanted = name == suffix.upper() if suffix else day.direction is not None
        if is_wanted and not np.isnan(day.energy_wh).all():
            days.setdefault(Channel(meter, name, day.direction, "interval", ""), []).append(day)
        elif not suffix:
            skipped[f"{meter} {name}"] = None
    problem = "[channel is|channels are] ignored, because only the energy channels E and B count"
    warnings = [UNUSED_RECORD.counted(problem, list(skipped))] if skipped else []
    if lines := [str(day.line) for some in days.values() for day in some if _NULL in day.qualities]:
        warnings.append(BLANK_METER_VALUES.counted("[line has|lines have] missing values, which stay gaps", lines))
    of_meter = grouped(((channel.meter, channel.direction), day) for channel, some in days.items() for day in some)
    for channel, some in days.items():
        some += list(_before_or_after(channel.name, some, of_meter[channel.meter, channel.direction]))
    series = (_series(channel, some, source) for channel, some in days.items())
    return MeterFile(tuple(filter(None, series)), tuple(warnings))


def _before_or_after(suffix: str, own: Sequence[_Day], of_meter: Sequence[_Day]) -> Iterator[_Day]:
    """Yield days without energy for the time in which a connection had other channels, but not this one."""
    starts_s = np.concatenate([day.bounds_s[:-1][day.qualities != _NULL] for day in own])
    ends_s = np.concatenate([day.bounds_s[1:][day.qualities != _NULL] for day in own])
    from_s, until_s = starts_s.min(initial=2**62), ends_s.max(initial=0)
    for day in {day.bounds_s[0]: day for day in of_meter if suffix not in day.suffixes and until_s}.values():
        is_outside = (day.bounds_s[1:] <= from_s) | (day.bounds_s[:-1] >= until_s)
        qualities = np.where(is_outside & (day.qualities != _NULL), _ACTUAL, _NULL)
        yield replace(day, energy_wh=np.zeros_like(day.energy_wh), qualities=qualities)


def _days(text: str, source: str) -> Iterator[tuple[str, str, _Day]]:
    """Yield the meter, the suffix and each day. A day's qualities are complete only when the iteration has ended."""
    start = _START.search(text)
    assert start
    reader = csv.reader(io.StringIO(text, newline=None), delimiter=start[1] or start[2], skipinitialspace=True)
    details: list[str] = []
    visits_s: dict[str, list[int]] = {}
    record, day, is_nem13 = "", None, False
    try:
        for cells in filter(any, ([cell.strip() for cell in row] for row in reader)):
            record = cells[0]
            if record == "100":
                is_nem13 = cells[1].upper() == "NEM13"
            if record == "250" and is_nem13:
                yield cells[1], cells[4].upper(), _visit(cells, reader.line_num, visits_s.setdefault(cells[1], []))
            elif record == "400" and day:
                _mark(day, cells)
            elif record == "300" and details:
                day = _day(cells, details, reader.line_num)
                yield details[1], details[4].upper(), day
            elif record in ("100", "200", "900"):
                details, day = cells if record == "200" else [], None
            elif record not in ("500", "550"):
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
    bounds_s, direction = start_s + 60 * minutes * np.arange(count + 1), _DIRECTIONS.get(details[4][:1].upper())
    energy_wh = values * (_wh_per(unit) if direction else WH_PER_UNIT.get(unit, np.nan))
    return _Day(line, bounds_s, energy_wh, qualities, _version(updated), direction, _suffixes(details[2]))


def _visit(cells: Sequence[str], line: int, visits_s: list[int]) -> _Day:
    """Read the quantity of a record 250. Unlike its registers, it includes the meter's multiplier and any rollover."""
    direction, quantity = _VISITED_DIRECTIONS.get(cells[7].upper()), float(cells[18])
    bounds_s = np.array([_visit_s(cells[9], visits_s), _visit_s(cells[14], visits_s)])
    if direction is None or not np.isfinite(quantity) or bounds_s[0] >= bounds_s[1]:
        raise CellError("the record needs a direction E or I, a quantity, and two times in their order", _ASK)
    # Some senders give injected energy a minus sign. The quantity is measured only if both registers were read.
    energy_wh = (abs(quantity) if direction == "injected" else quantity) * _wh_per(cells[19].lower())
    qualities = np.array([_ACTUAL if cells[10][:1] == cells[15][:1] == _ACTUAL else _ESTIMATE])
    updated = _version("".join(cells[21:22]))
    return _Day(line, bounds_s, np.array([energy_wh]), qualities, updated, direction, _suffixes(cells[2]))


def _visit_s(text: str, visits_s: list[int]) -> int:
    """Return the time of a visit, and add it to those of its meter. Registers are read one after another."""
    read_s = int(datetime.fromisoformat(f"{text[:8]}T{text[8:] or '00'}+10").timestamp())
    visits_s.append(next((at_s for at_s in visits_s[-_RECENT_VISITS:] if abs(at_s - read_s) <= _VISIT_S), read_s))
    return visits_s[-1]


def _wh_per(unit: str) -> float:
    """Return the Wh of a unit, or NaN for AEMO's other units. An unknown unit might hide a part of the energy."""
    if unit not in WH_PER_UNIT and not _OTHER_UNIT.fullmatch(unit):
        raise CellError(f"{unit[:20]!r} is not a unit", _ASK)
    return WH_PER_UNIT.get(unit, np.nan)


def _version(updated: str) -> int:
    return int(updated.ljust(14, "0")) if re.fullmatch(r"\d{8,14}", updated) else 0


def _suffixes(configuration: str) -> list[str]:
    return re.findall("..", configuration.upper())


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
        lines = np.full(len(day.qualities), day.line)
        whole = Values(day.bounds_s[:-1], day.bounds_s[1:], day.energy_wh, day.qualities != _ACTUAL, lines)
        parts.append(whole.only(day.qualities != _NULL))
    values = Values._make(map(np.concatenate, zip(*parts, strict=True)))
    # Of several versions of an interval, the one with the latest update counts.
    updated = np.repeat([day.updated for day in days], [len(part.places) for part in parts])
    interval = np.unique(values.start_s, return_inverse=True)[1]
    latest = np.zeros_like(updated)
    np.maximum.at(latest, interval, updated)
    return series_of(channel, values.only(updated == latest[interval]), error) if len(updated) else None
