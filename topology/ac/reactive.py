"""The data that only an AC power flow needs: reactive power, set points and limits of voltages.

It comes from a MATPOWER file, and from the folder `ac` of a case in any format. A row in that folder replaces the
element's data from the MATPOWER file.
"""

from __future__ import annotations

from collections.abc import Container, Iterator
from pathlib import Path

from topology.csv_folder.layout import Layout
from topology.csv_folder.rows import Folder, Row, rows_of
from topology.errors import GridError
from topology.grid import POWER_FACTOR as POWER_FACTOR
from topology.grid import BusData as BusData
from topology.grid import Grid
from topology.grid import ReactiveData as ReactiveData
from topology.grid import UnitData as UnitData
from topology.matpower.reading import read_tables
from topology.tables.text import Notation

VOLTAGE_RANGE_PU = (0.5, 1.5)
"""A voltage outside this range is no operating point of a grid."""
_REGULATED_BUS_TYPES = ("2", "3")


_COLUMNS = {"buses.csv": BusData._fields, "units.csv": UnitData._fields, "branches.csv": ("charging_pu",)}


def read_reactive(case: Path, grid: Grid) -> ReactiveData:
    """Read the data for the grid of the case at this path. Raises GridError."""
    data = _from_matpower(case) if case.is_file() and case.suffix.lower() == ".m" else ReactiveData()
    folder = Folder((case if case.is_dir() else case.parent) / "ac", Notation())
    if unknown := folder.files.keys() - _COLUMNS.keys():
        raise GridError(str(folder.files[min(unknown)]), "", "this file is unknown", f"use {', '.join(_COLUMNS)}")
    for name, row in _rows(folder, "buses.csv", grid.bus_position):
        bus = data.buses[name] = BusData(**_numbers(row))
        if not 0 <= bus.min_voltage_pu <= bus.max_voltage_pu <= VOLTAGE_RANGE_PU[1]:
            raise row.error("the limits of the voltage are not valid", "give per unit values, such as 0.9 and 1.1")
    for name, row in _rows(folder, "units.csv", grid.resource_names):
        unit = data.units[name] = UnitData(**_numbers(row))
        if not VOLTAGE_RANGE_PU[0] < unit.voltage_pu < VOLTAGE_RANGE_PU[1]:
            raise row.error(f"voltage_pu is {unit.voltage_pu:g}", "give a per unit value, such as 1.02")
        if unit.min_mvar > unit.max_mvar:
            raise row.error("min_mvar is above max_mvar", "correct one of them")
    for name, row in _rows(folder, "branches.csv", {branch.id for branch in grid.branches}):
        data.charging_pu[name] = row.number("charging_pu")
    data.warnings.extend(folder.warnings)
    return data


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


def _from_matpower(path: Path) -> ReactiveData:
    bus, gen, branch = read_tables(path, "bus", "gen", "branch")
    ids = bus.ids("BUS_I")
    regulated = {name for name, kind in zip(ids, bus.ids("BUS_TYPE"), strict=True) if kind in _REGULATED_BUS_TYPES}
    buses = map(BusData, bus.column("QD"), bus.column("BS"), bus.column("VMIN"), bus.column("VMAX"))
    given = map(UnitData, gen.column("VG"), gen.column("QMIN", infinite=True), gen.column("QMAX", infinite=True))
    units = {}
    for row, (at, unit, mvar) in enumerate(zip(gen.ids("GEN_BUS"), given, gen.column("QG"), strict=True), 1):
        if unit.min_mvar > unit.max_mvar:
            raise gen.error(row, "QMIN is above QMAX", "correct one of them")
        units[f"gen{row}"] = unit if at in regulated else UnitData(min_mvar=mvar, max_mvar=mvar)
    if not any(gen.column("QMIN", infinite=True) + gen.column("QMAX", infinite=True)):
        units.clear()  # Files for DC studies fill these columns with zeros.
    charging_pu = {str(row): value for row, value in enumerate(branch.column("BR_B"), 1)}
    return ReactiveData(dict(zip(ids, buses, strict=True)), units, charging_pu)
