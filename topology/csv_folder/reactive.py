"""The subfolder `ac` of a case: reactive power, set points and limits of voltages."""

from __future__ import annotations

import math
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from gridaccord_base.diagnostics import Diagnostic
from topology import codes
from topology.account import Account, Use, beside_model, unmodelled
from topology.csv_folder.equipment import EQUIPMENT_LAYOUTS, Cells, by_id, equipment_rows, with_equipment
from topology.csv_folder.layout import Layout
from topology.csv_folder.rows import Folder, Row, csv_files
from topology.errors import GridError
from topology.grid import BusData, Case, Grid, ReactiveData, StoreRow, UnitData
from topology.tables.text import Notation

FOLDER = "ac"
_COLUMNS = {
    "buses.csv": BusData._fields,
    "units.csv": UnitData._fields,
    "branches.csv": ("charging_pu", "conductance_pu", "ratio"),
}
REACTIVE_LAYOUTS = {
    **{file: Layout(("id", *columns), frozenset({"id"}), ("ratio",)) for file, columns in _COLUMNS.items()},
    **EQUIPMENT_LAYOUTS,
}
_LIMITS = frozenset({"min_voltage_pu", "max_voltage_pu"})


def with_reactive(case: Case, path: Path) -> Case:
    """Return the case with the data in the subfolder of `path`. The market needs none, so a fault is a warning."""
    try:
        return replace(case, reactive=overlaid(case.reactive, case.grid, path, case.stores))
    except GridError as error:
        return without_reactive(case, error)


def without_reactive(case: Case, error: GridError) -> Case:
    """Return the case with the reason why its AC check is refused."""
    problem = f"reactive data is left out, so the AC check is refused: {error}"
    warning = codes.REACTIVE_DATA_UNREADABLE(problem, [Path(error.source).name])
    return replace(case, reactive=ReactiveData(error=str(error)), warnings=(*case.warnings, warning))


def with_usable_reactive(case: Case) -> Case:
    """Return the case without impossible reactive data, and with the list of what its model lacks.

    Files for DC studies often hold placeholders.
    """
    data, account = case.reactive, Account()
    buses = {name: one for name, one in data.buses.items() if name in case.grid.bus_position}
    stores = {store.id: store for store in case.stores if store.id not in case.grid.resource_names}
    units = {name: one for name, one in data.units.items() if name in case.grid.resource_names or name in stores}
    for name in [name for name, one in buses.items() if one.problem()]:
        account.add(Use.AC_ONLY, "impossible limits of voltage", "", [name])
        buses[name] = BusData(*buses[name][:2])
    for name in [name for name, one in units.items() if one.problem()]:
        account.add(Use.AC_ONLY, "impossible set point or limits of reactive power", "", [name])
        del units[name]
    stations = {name: station for name, station in data.stations.items() if not station.problem()}
    account.add(Use.AC_ONLY, "impossible data of converter stations", "", sorted(data.stations.keys() - stations))
    charging_pu, conductance_pu = (
        {one.id: given[one.id] for one in case.grid.branches if one.id in given}
        for given in (data.charging_pu, data.conductance_pu)
    )
    lost_curves = sorted(data.without_curves - data.curves.keys() - data.ranges.keys())
    account.add(Use.AC_ONLY, "curves that pandapower does not save (give them in ac/curves.csv)", "", lost_curves)
    usable = replace(
        data,
        buses=buses,
        units=units,
        charging_pu=charging_pu,
        conductance_pu=conductance_pu,
        stations=stations,
        taps={branch.id: data.taps[branch.id] for branch in case.grid.branches if branch.id in data.taps},
        stores={name: store for name, store in stores.items() if name in units},
        unmodelled=tuple(dict.fromkeys([*data.unmodelled, *unmodelled([*case.account, *account.entries])])),
        beside_model=tuple(dict.fromkeys([*data.beside_model, *beside_model(case.account)])),
    )
    return replace(case, reactive=usable).with_account(account.entries)


def overlaid(given: ReactiveData, grid: Grid, path: Path, stores: Sequence[StoreRow] = ()) -> ReactiveData:
    """Return the data with the rows in the subfolder of `path`. Each replaces that of its element. Raises GridError."""
    folder = Folder(path / FOLDER, Notation())
    files = [*REACTIVE_LAYOUTS]
    if unknown := folder.files.keys() - files:
        raise GridError(str(folder.files[min(unknown)]), "", "this file is unknown", f"use {', '.join(files)}")
    buses, units, without_limits = dict(given.buses), dict(given.units), set(given.without_limits)
    with_minimum = set(given.with_minimum)
    with_maximum = set(given.with_maximum)
    charging_pu, conductance_pu = dict(given.charging_pu), dict(given.conductance_pu)
    for name, row in _rows(folder, "buses.csv", grid.bus_position):
        buses[name] = row.checked(BusData(**(numbers := _numbers(row))))
        (without_limits.discard if numbers.keys() >= _LIMITS else without_limits.add)(name)
        (with_minimum.add if "min_voltage_pu" in numbers else with_minimum.discard)(name)
        (with_maximum.add if "max_voltage_pu" in numbers else with_maximum.discard)(name)
    ratios = dict(given.ratios)
    ranges = dict(given.ranges)
    curves = dict(given.curves)
    for name, row in _rows(folder, "units.csv", {*grid.resource_names, *(store.id for store in stores)}):
        ranges.pop(name, None)
        curves.pop(name, None)
        units[name] = row.checked(UnitData(**_numbers(row)))
        if units[name].regulates and name not in grid.resource_names:
            raise row.error(f"store {name} cannot hold a voltage", "give it equal min_mvar and max_mvar")
    for name, row in _rows(folder, "branches.csv", {branch.id for branch in grid.branches}):
        charging_pu[name] = row.number("charging_pu")
        conductance_pu[name] = row.number("conductance_pu", 0.0)
        if (ratio := row.optional("ratio")) is not None:
            if ratio <= 0:
                raise row.error(f"ratio {ratio:g} is not positive", "give the turns ratio, 1 if nominal")
            ratios[name] = ratio
    data = replace(
        given,
        buses=buses,
        units=units,
        charging_pu=charging_pu,
        conductance_pu={name: pu for name, pu in conductance_pu.items() if pu},
        without_limits=without_limits,
        with_minimum=with_minimum,
        with_maximum=with_maximum,
        ratios=ratios,
        ranges=ranges,
        curves=curves,
    )
    data = with_equipment(data, grid, stores, folder)
    return replace(data, warnings=[*given.warnings, *folder.warnings, *_misplaced(path, files)])


def _misplaced(path: Path, files: Iterable[str]) -> Iterator[Diagnostic]:
    """Yield a warning about tables that are meant for the subfolder, but lie beside it or have another format."""
    lacking = {Path(file).stem for file in files if file not in csv_files(path / FOLDER)}
    names = [f"{FOLDER}/{file.name}" for file in sorted((path / FOLDER).glob("*")) if file.stem.lower() in lacking]
    names += [file.name for name, file in csv_files(path).items() if name in EQUIPMENT_LAYOUTS]
    if names:
        problem = "[file is|files are] ignored"
        yield codes.REACTIVE_FILE_MISPLACED.counted(problem, names, f"save each as a CSV file in the folder `{FOLDER}`")


def _rows(folder: Folder, file: str, known: Container[str]) -> Iterator[tuple[str, Row]]:
    return by_id(folder.optional_rows(file, REACTIVE_LAYOUTS[file]), known)


def _numbers(row: Row) -> dict[str, float]:
    return {column: row.number(column) for column, cell in row.cells.items() if cell and column != "id"}


def reactive_tables(data: ReactiveData) -> Mapping[str, tuple[Sequence[str], Iterable[Sequence[str | float | None]]]]:
    """Return the columns and rows of each file."""

    def of_bus(name: str, one: BusData) -> Sequence[float | None]:
        """Leave the limits blank that the file lacks."""
        limits = zip(one[2:], data.states_limits(name), strict=True)
        return *one[:2], *(limit_pu if is_stated else None for limit_pu, is_stated in limits)

    rows: dict[str, Sequence[Cells]] = {
        "buses.csv": [(name, *of_bus(name, one)) for name, one in data.buses.items()],
        "units.csv": [(name, *(None if math.isinf(v) else v for v in one)) for name, one in data.units.items()],
        "branches.csv": [
            (name, pu, data.conductance_pu.get(name), data.ratios.get(name)) for name, pu in data.charging_pu.items()
        ],
    }
    tables = {name: (("id", *columns), rows[name]) for name, columns in _COLUMNS.items()}
    if not data.ratios:
        tables["branches.csv"] = ("id", *_COLUMNS["branches.csv"][:-1]), [row[:-1] for row in rows["branches.csv"]]
    return {
        **tables,
        **{name: (EQUIPMENT_LAYOUTS[name].columns, cells) for name, cells in equipment_rows(data).items()},
    }
