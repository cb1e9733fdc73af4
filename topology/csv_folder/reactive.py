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
_COLUMNS = {
    "buses.csv": BusData._fields,
    "units.csv": UnitData._fields,
    "branches.csv": ("charging_pu", "conductance_pu"),
}
_LIMITS = frozenset({"min_voltage_pu", "max_voltage_pu"})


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
    charging_pu, conductance_pu = (
        {one.id: given[one.id] for one in case.grid.branches if one.id in given}
        for given in (data.charging_pu, data.conductance_pu)
    )
    usable = replace(data, buses=buses, units=units, charging_pu=charging_pu, conductance_pu=conductance_pu)
    return replace(case, reactive=usable).with_account(account.entries)


def overlaid(given: ReactiveData, grid: Grid, path: Path) -> ReactiveData:
    """Return the data with the rows in the subfolder of `path`. Each replaces that of its element. Raises GridError."""
    folder = Folder(path / FOLDER, Notation())
    if unknown := folder.files.keys() - _COLUMNS.keys():
        raise GridError(str(folder.files[min(unknown)]), "", "this file is unknown", f"use {', '.join(_COLUMNS)}")
    buses, units, without_limits = dict(given.buses), dict(given.units), set(given.without_limits)
    charging_pu, conductance_pu = dict(given.charging_pu), dict(given.conductance_pu)
    for name, row in _rows(folder, "buses.csv", grid.bus_position):
        buses[name] = BusData(**(numbers := _numbers(row)))
        (without_limits.discard if numbers.keys() >= _LIMITS else without_limits.add)(name)
        if problem := buses[name].problem():
            raise row.error(*problem)
    for name, row in _rows(folder, "units.csv", grid.resource_names):
        units[name] = UnitData(**_numbers(row))
        if problem := units[name].problem():
            raise row.error(*problem)
    for name, row in _rows(folder, "branches.csv", {branch.id for branch in grid.branches}):
        charging_pu[name] = row.number("charging_pu")
        conductance_pu[name] = row.number("conductance_pu", 0.0)
    warnings, conductance_pu = (
        [*given.warnings, *folder.warnings],
        {name: pu for name, pu in conductance_pu.items() if pu},
    )
    return ReactiveData(buses, units, charging_pu, warnings, given.error, conductance_pu, without_limits=without_limits)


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
    usual = BusData()

    def of_bus(name: str, one: BusData) -> Sequence[float | None]:
        """Leave the limits blank that the file lacks."""
        pairs = zip(one[2:], usual[2:], strict=True)
        return *one[:2], *(None if name in data.without_limits and pu == default else pu for pu, default in pairs)

    rows: dict[str, Iterable[Sequence[str | float | None]]] = {
        "buses.csv": [(name, *of_bus(name, one)) for name, one in data.buses.items()],
        "units.csv": [(name, *(None if math.isinf(v) else v for v in one)) for name, one in data.units.items()],
        "branches.csv": [(name, pu, data.conductance_pu.get(name)) for name, pu in data.charging_pu.items()],
    }
    return {name: (("id", *columns), rows[name]) for name, columns in _COLUMNS.items()}
