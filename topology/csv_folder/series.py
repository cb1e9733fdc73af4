"""Reads `series.csv` and `actual.csv`. A long table has a row for each value, a wide one a column for each element."""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.text import suggestion
from topology import codes
from topology.arrays import FloatArray
from topology.csv_folder.layout import (
    ACTUAL,
    LAYOUTS,
    SERIES,
)
from topology.csv_folder.rows import FLAGS, Folder, csv_files, quantity
from topology.grid import (
    Case,
    Grid,
    Measure,
    StoreRow,
)
from topology.series import SECONDS_PER_HOUR, WHOLE_CASE, Actual, Key, Series
from topology.tables.clock import Instants, Seconds, read_instants, rows_by_group, zone_of
from topology.tables.numbers import CellError, NumberReader
from topology.tables.table import Table, is_notes
from topology.tables.text import Notation, keyword
from topology.tables.times import END_OF_DAY, TimeReader
from topology.varying import QUANTITIES, series_ids

_TIME_NAMES = ("time", "timestamp", "datetime", "date_time", "snapshot", "date")
_NAMED_ALONE = ("demand", "available")
"""The quantities of a bus and of a unit whose id is the whole name of a column."""
_UNIT_LIKE = {"marginal_cost": "c1"} | dict.fromkeys(
    ("demand", "available", "must_take", "rating", "reverse_rating", "link_min", "link_max", "reserve", "minimum"),
    "value_mw",
)
"""For each quantity whose name does not show its unit, a column with the same unit."""
_AS_DOWNLOAD = "give the file another name, and list it under the key `series` of a scenario"

_Ids = Mapping[str, frozenset[str]]
_Columns = dict[Key, tuple[Seconds, FloatArray]]


def is_power(element: str) -> bool:
    """Return whether a quantity is in MW."""
    return _UNIT_LIKE.get(element, element).endswith("_mw")


def with_series(case: Case, path: Path) -> Case:
    """Return a case of another format with the `series.csv` of this folder."""
    folder = Folder(path, Notation())
    series = series_in(folder, case.grid, case.stores)
    return folder.entered(replace(case, series=series if SERIES in folder.files else case.table))


def with_actual(case: Case, path: Path, notation: Notation | None = None) -> Case:
    """Return the case with the `actual.csv` of this folder, if there is one."""
    if ACTUAL not in csv_files(path):
        return case
    read = partial(_actual, path.absolute(), notation or Notation(), case.grid, case.stores)
    return replace(case, actual=Actual(ACTUAL, read))


def _actual(path: Path, notation: Notation, grid: Grid, stores: Iterable[StoreRow]) -> tuple[Series, list[Diagnostic]]:
    folder = Folder(path, notation)
    return series_in(folder, grid, stores, ACTUAL), folder.warnings


def series_in(folder: Folder, grid: Grid, stores: Iterable[StoreRow], file: str = SERIES) -> Series:
    """Return the time series of a case, and add their warnings to those of the folder."""
    ids = series_ids(grid, stores)
    ids |= {name: ids[name] | grid.left_out for name, kind in QUANTITIES.items() if kind.owner in ("unit", "store")}
    series = series_of(folder, ids, grid.measures, file)
    if unused := sorted({name for _, name in series.columns} & grid.left_out):
        problem = "[unit is|units are] out of service, so [its|their] series are ignored"
        folder.warnings.append(codes.UNUSED_RECORD.counted(problem, unused).at(file))
        return Series(series.times, {key: values for key, values in series.columns.items() if key[1] not in unused})
    return series


def series_of(folder: Folder, ids: _Ids, measures: Sequence[Measure], file: str = SERIES) -> Series:
    """Return the time series of a folder. `ids` has the valid quantities, each with the ids of its elements."""
    if file not in folder.files:
        return Series()
    table = _with_usual_names(folder.table(file, (*LAYOUTS[SERIES].columns, *_TIME_NAMES)))
    if "time" not in table.keys:
        raise table.error(None, "column 'time' is missing", f"add it. If this is a download, {_AS_DOWNLOAD}")
    times = [place for place in (table.find("date"), table.position("time")) if place is not None]
    instants = _instants(folder, table, times, file)
    if {"element", "id", "value_mw"} & set(table.keys):
        layout = LAYOUTS[SERIES]
        folder.columns(table, layout._replace(columns=(*layout.columns, *(table.keys[place] for place in times))))
        return _aligned(instants, _long(instants, ids, measures))
    columns = _wide(instants, times, ids, measures)
    if any(is_power(element) for element, _ in columns) and _has_ends_as_notes(instants):
        problem = f"{file} has the end of each period, like a download in MWh, but its values were read as MW"
        remedy = f"convert them{f', or {_AS_DOWNLOAD}' if file == SERIES else ''}"
        remedy = f"if they are energies, {remedy}. Otherwise remove the column of ends"
        folder.warnings.append(codes.CASE_SERIES_LIKE_ENERGY(problem, [file], remedy))
    return _aligned(instants, columns)


def _has_ends_as_notes(instants: Instants) -> bool:
    """Return whether the notes of the first row have the time of the second, in periods other than an hour."""
    table = instants.table
    if len(table) < 2 or abs(instants.earliest_s[1] - instants.earliest_s[0]) == SECONDS_PER_HOUR:
        return False
    first, second = instants.text(0), instants.text(1)
    notes = (place for place, name in enumerate(table.names) if is_notes(name))
    return any(table.row(0)[place] == second or table.row(1)[place] == first for place in notes)


def _with_usual_names(table: Table) -> Table:
    names = ["value_mw" if key == "value" else name for name, key in zip(table.names, table.keys, strict=True)]
    # pandas writes the times as a first column without a name.
    for key in (*_TIME_NAMES, ""):
        if key in table.keys:
            names[table.keys.index(key)] = "time"
            break
    return replace(table, names=tuple(names))


def _instants(folder: Folder, table: Table, columns: Sequence[int], file: str) -> Instants:
    cells = table.labels(*columns)
    moments = table.converted(cells, TimeReader(cells.texts, table.notation))
    if moments and not table.notation.time_zone and not any(moment.tzinfo for moment in moments):
        remedy = table.notation.remedy("add the offset to each time", "time_zone", "Europe/Berlin (for example)")
        problem = f"the times in {file} have no offset and were read as UTC"
        folder.warnings.append(codes.CASE_TIMES_WITHOUT_OFFSET(problem, [file], f"to change this, {remedy}"))
        table = replace(table, notation=table.notation._replace(time_zone="UTC"))
    if any(map(END_OF_DAY.search, cells.texts)):
        problem = f"the times in {file} were read as starts, although 24:00 usually ends a period"
        remedy = f"give starts{f', or {_AS_DOWNLOAD}' if file == SERIES else ''}"
        folder.warnings.append(codes.CASE_TIMES_LIKE_ENDS(problem, [file], remedy))
    if any(row and keyword(row[0]).startswith("units_time_in_") for row in table.preamble):
        problem = f"the zone and the units above the header of {file} were ignored"
        remedy = f"convert the rows{f', or {_AS_DOWNLOAD}' if file == SERIES else ''}"
        folder.warnings.append(codes.CASE_SERIES_PREAMBLE(problem, [file], remedy))
    return read_instants(table, cells)


def _long(instants: Instants, ids: _Ids, measures: Sequence[Measure]) -> _Columns:
    table = instants.table
    elements, names = (table.labels(table.position(column)) for column in ("element", "id"))
    quantities, value = list(ids), table.position("value_mw")

    def number_of(element: str) -> int:
        if keyword(element) not in ids:
            raise CellError("does not exist", suggestion(element, ids).removeprefix("; "))
        return quantities.index(keyword(element))

    element_of = np.array(table.converted(elements, number_of), dtype=np.int32)[elements.codes[:, 0]]
    read, values = table.number_reader(table.cells(value)), np.empty(len(table))
    for number in np.flatnonzero(np.bincount(element_of)):
        part = table.only(element_of == number)
        cells = part.cells(value)
        numbers = part.converted(cells, _converter(read, measures, quantities[number]))
        values[element_of == number] = np.array(numbers)[cells.codes[:, 0]]
    columns = {}
    for rows in rows_by_group(element_of * len(names.texts) + names.codes[:, 0]):
        element, name = quantities[element_of[rows[0]]], names.texts[names.codes[rows[0], 0]]
        if not name and ids[element] == {WHOLE_CASE} and WHOLE_CASE not in names.texts:
            name = WHOLE_CASE
        if name not in ids[element]:
            raise table.error(rows[0], f"id {name!r} does not exist", "correct it, or add the element that it names")
        columns[element, name] = _distinct(instants, rows, f"{element} of {name}"), values[rows]
    return columns


def _wide(instants: Instants, times: Container[int], ids: _Ids, measures: Sequence[Measure]) -> _Columns:
    table = instants.table
    places: dict[Key, int] = {}
    for place, name in enumerate(table.names):
        if place not in times and (key := _key(table, name, ids)) and places.setdefault(key, place) != place:
            raise table.error(None, f"{key[0]} of {key[1]} is given twice", "keep one of the two columns")
    if not places:
        raise table.error(None, "there is no column of values", "add element,id,value_mw or columns like demand:ID")
    starts_s = _distinct(instants, np.arange(len(table)), "the row")
    read = table.number_reader(table.cells(*places.values()))
    columns: dict[Key, FloatArray] = {}
    for element in dict.fromkeys(element for element, _ in places):
        keys = [key for key in places if key[0] == element]
        cells = table.cells(*(places[key] for key in keys))
        numbers = table.converted(cells, partial(_optional, _converter(read, measures, element)))
        columns |= dict(zip(keys, np.array(numbers)[cells.codes.T], strict=True))
    for key, values in columns.items():
        if len(values) and np.isnan(values).all():
            raise table.error(None, f"column {table.names[places[key]]!r} is empty", "fill it, or remove it")
    return {key: (starts_s, columns[key]) for key in places}


def _key(table: Table, column: str, ids: _Ids) -> Key | None:
    """Return the series in a column of a wide table, or None for notes."""
    name = re.sub(r" *[(\[]+MW[)\]]+$", "", column)
    named = [(keyword(name[: cut.start()]), name[cut.end() :]) for cut in re.finditer(r": *|[ ._]", name)]
    meanings = [*named, *((element, name) for element in _NAMED_ALONE), (keyword(name), WHOLE_CASE)]
    found = [(element, owner) for element, owner in meanings if owner in ids.get(element, ())]
    if len(found) > 1:
        raise table.error(None, f"column {column!r} is ambiguous", f"call it {' or '.join(map(':'.join, found))}")
    if not found and not is_notes(column):
        remedy = "give a quantity and an exact id, such as demand:101, with powers in MW; or call the column notes"
        raise table.error(None, f"column {column!r} names no element of the case", remedy)
    return found[0] if found else None


def _converter(read: NumberReader, measures: Sequence[Measure], element: str) -> Callable[[str], float]:
    convert = partial(quantity, read, measures, _UNIT_LIKE.get(element, element))
    is_switch = element in QUANTITIES and QUANTITIES[element].is_switch
    return partial(_switch, convert) if is_switch else convert


def _switch(convert: Callable[[str], float], cell: str) -> float:
    flag = FLAGS.get(cell.lower())
    return convert(cell) if flag is None else float(flag)


def _optional(convert: Callable[[str], float], cell: str) -> float:
    return convert(cell) if cell else math.nan


def _distinct(instants: Instants, rows: NDArray[np.intp], subject: str) -> Seconds:
    """Return the times of one series. Raises GridError if one is repeated."""
    starts_s = instants.of(rows)
    order = np.argsort(starts_s, kind="stable")
    for row in rows[order[1:][np.diff(starts_s[order]) == 0]]:
        zone = instants.table.notation.remedy("add the offsets", "time_zone", "ZONE")
        remedy = f"keep one of the two. If the clocks go back at this time, {zone}"
        raise instants.table.error(row, f"{subject} at {instants.text(row)} is given twice", remedy)
    return starts_s


def _aligned(instants: Instants, columns: _Columns) -> Series:
    """Put all columns on one axis of time."""
    if not len(instants.table):
        return Series()
    distinct = {starts_s.tobytes(): starts_s for starts_s, _ in columns.values()}
    axis_s = np.unique(np.concatenate(list(distinct.values())))
    aligned = {key: np.full(len(axis_s), np.nan) for key in columns}
    for key, (starts_s, values) in columns.items():
        aligned[key][np.searchsorted(axis_s, starts_s)] = values
    return Series(_spelled(instants, axis_s.tolist()), aligned)


def _spelled(instants: Instants, starts_s: Iterable[int]) -> tuple[str, ...]:
    """Return times in ISO 8601 with an offset. Those that the file already has in this form keep their spelling."""
    given: dict[int, str] = {}
    for text in instants.cells.texts:
        with suppress(ValueError):
            if (moment := datetime.fromisoformat(text)).tzinfo:
                given.setdefault(int(moment.timestamp()), text)
    zone = zone_of(instants.table) or UTC
    return tuple(given.get(start_s) or datetime.fromtimestamp(start_s, zone).isoformat() for start_s in starts_s)
