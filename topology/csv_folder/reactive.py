"""The subfolder `ac` of a case: reactive power, set points and limits of voltages."""

from __future__ import annotations

import math
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from topology.account import Account, Use
from topology.csv_folder.layout import Layout
from topology.csv_folder.rows import Folder, Row, rows_of
from topology.errors import GridError
from topology.grid import BusData, Case, Grid, ReactiveData, UnitData
from topology.tables.text import Notation

FOLDER = "ac"
_COLUMNS = {"buses.csv": BusData._fields, "units.csv": UnitData._fields, "branches.csv": ("charging_pu",)}


def with_reactive(case: Case, path: Path) -> Case:
    """Return the case with the data in the subfolder of `path`. The market needs none, so a fault is a warning."""
    try:
        return replace(case, reactive=overlaid(case.reactive, case.grid, path))
    except GridError as error:
        return without_reactive(case, error)


def without_reactive(case: Case, error: GridError) -> Case:
    """Return the case with the reason why its AC check is refused."""
    warning = f"reactive data is left out, so the AC check is refused: {error}"
    return replace(case, reactive=ReactiveData(error=str(error)), warnings=(*case.warnings, warning))


def with_usable_reactive(case: Case) -> Case:
    """Return the case without impossible reactive data. Files for DC studies often hold placeholders."""
    data, account = case.reactive, Account()
    buses = {name: one for name, one in data.buses.items() if name in case.grid.bus_position}
    units = {name: one for name, one in data.units.items() if name in case.grid.resource_names}
    for name in [name for name, one in buses.items() if one.problem()]:
        account.add(Use.AC_ONLY, "impossible limits of voltage", "", [name])
        buses[name] = BusData(*buses[name][:2])
    for name in [name for name, one in units.items() if one.problem()]:
        account.add(Use.AC_ONLY, "impossible set point or limits of reactive power", "", [name])
        del units[name]
    charging_pu = {one.id: data.charging_pu[one.id] for one in case.grid.branches if one.id in data.charging_pu}
    usable = replace(data, buses=buses, units=units, charging_pu=charging_pu)
    return replace(case, reactive=usable).with_account(account.entries)


def overlaid(given: ReactiveData, grid: Grid, path: Path) -> ReactiveData:
    """Return the data with the rows in the subfolder of `path`. Each replaces that of its element. Raises GridError."""
    folder = Folder(path / FOLDER, Notation())
    if unknown := folder.files.keys() - _COLUMNS.keys():
        raise GridError(str(folder.files[min(unknown)]), "", "this file is unknown", f"use {', '.join(_COLUMNS)}")
    buses, units, charging_pu = dict(given.buses), dict(given.units), dict(given.charging_pu)
    for name, row in _rows(folder, "buses.csv", grid.bus_position):
        buses[name] = BusData(**_numbers(row))
        if problem := buses[name].problem():
            raise row.error(*problem)
    for name, row in _rows(folder, "units.csv", grid.resource_names):
        units[name] = UnitData(**_numbers(row))
        if problem := units[name].problem():
            raise row.error(*problem)
    for name, row in _rows(folder, "branches.csv", {branch.id for branch in grid.branches}):
        charging_pu[name] = row.number("charging_pu")
    return ReactiveData(buses, units, charging_pu, [*given.warnings, *folder.warnings], given.error)


def _rows(folder: Folder, file: str, known: Container[str]) -> Iterator[tuple[str, Row]]:
    if file not in folder.files:
        return
    layout = Layout(("id", *_COLUMNS[file]), frozenset({"id"}))
    table = folder.table(file, layout.columns)
    seen: set[str] = set()
    for row in rows_of(table, folder.columns(table, layout)):
        if (name := row.known("id", known)) in seen:
            raise row.error(f"id {name!r} is given twice", "keep one of the two")
        seen.add(name)
        yield name, row


def _numbers(row: Row) -> dict[str, float]:
    return {column: row.number(column) for column, cell in row.cells.items() if cell and column != "id"}


def reactive_tables(data: ReactiveData) -> Mapping[str, tuple[Sequence[str], Iterable[Sequence[str | float | None]]]]:
    """Return the columns and rows of each file."""
    rows: dict[str, Iterable[Sequence[str | float | None]]] = {
        "buses.csv": [(name, *one) for name, one in data.buses.items()],
        "units.csv": [(name, *(None if math.isinf(v) else v for v in one)) for name, one in data.units.items()],
        "branches.csv": data.charging_pu.items(),
    }
    return {name: (("id", *columns), rows[name]) for name, columns in _COLUMNS.items()}
