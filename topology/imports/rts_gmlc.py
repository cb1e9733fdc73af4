"""Reads the source tables of RTS-GMLC, the test system of the Grid Modernization Laboratory Consortium.

`timeseries_pointers.csv` names the files of the series. Those of the day-ahead simulation are read. Their values are
in MW already, so the pointers' scaling factors do not apply.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import count, takewhile
from pathlib import Path

from topology.arrays import FloatArray
from topology.csv_folder.rows import Folder, Row, csv_files, rows_of
from topology.errors import GridError
from topology.grid import Branch, Bus, Case, ControllableLink, CostRow, Ratings, Resource, StoreRow
from topology.imports.draft import Draft
from topology.series import Key, Series
from topology.tables.table import Table, header_with, read_table
from topology.tables.text import Notation, keyword
from topology.validation import store_remedy

_POINTERS = "timeseries_pointers.csv"
_REQUIRED_COLUMNS = {
    "bus.csv": ("Bus ID", "MW Load"),
    "branch.csv": ("UID", "From Bus", "To Bus", "X"),
    "gen.csv": ("GEN UID", "Bus ID", "PMax MW"),
    "dc_branch.csv": ("UID", "From Bus", "To Bus", "MW Load"),
    "storage.csv": ("GEN UID", "Storage", "Max Volume GWh"),
    _POINTERS: ("Simulation", "Category", "Object", "Parameter", "Data File"),
}
_TIME_COLUMNS = ("Year", "Month", "Day", "Period")
_QUANTITIES = {"pmax_mw": "available", "pmin_mw": "must_take", "natural_inflow": "available"}


def source_folder(path: Path) -> Path | None:
    """Return the folder with the tables, if `path` is that folder, `RTS_Data`, or the whole repository."""
    places = (path, path / "SourceData", path / "RTS_Data" / "SourceData")
    return next((place for place in places if {"bus.csv", "gen.csv"} <= csv_files(place).keys()), None)


def rts_gmlc_files(path: Path) -> tuple[Path, ...]:
    """Return the files that `read_rts_gmlc` reads."""
    folder = Folder(source_folder(path) or path, Notation())
    series = {_data_file(folder, row) for row in _pointers(folder) if _is_read(row)}
    return (*(file for name, file in folder.files.items() if name in _REQUIRED_COLUMNS), *sorted(series))


def read_rts_gmlc(path: Path) -> Case:
    """Read the grid, the costs and the day-ahead series. Raises GridError."""
    folder, draft = Folder(source_folder(path) or path, Notation()), Draft(path)
    for row in _rows(folder, "bus.csv"):
        draft.add_bus(_bus(row))
    draft.branches += map(_branch, _rows(folder, "branch.csv"))
    for row in _rows(folder, "dc_branch.csv", is_optional=True):
        ends, most_mw = (row.text("from_bus"), row.text("to_bus")), row.number("mw_load")
        draft.add_link(ControllableLink(row.text("uid"), *ends, -most_mw, most_mw))
    reservoirs = [row for row in _rows(folder, "storage.csv", is_optional=True) if row.text("position", "") != "tail"]
    stores = _add_units(draft, _rows(folder, "gen.csv"), {row.text("gen_uid"): row for row in reservoirs})
    series = _series(folder, draft, {row.text("storage"): row.text("gen_uid") for row in reservoirs})
    draft.warnings += folder.warnings
    case = draft.case()
    for store in stores:
        if remedy := store_remedy(store, case.grid):
            raise GridError(str(path), f"store {store.id}", "is not valid", remedy)
    return replace(case, series=series, stores=tuple(stores))


def _rows(folder: Folder, name: str, *, is_optional: bool = False) -> list[Row]:
    if is_optional and name not in folder.files:
        return []
    table = folder.table(name, _REQUIRED_COLUMNS[name])
    for column in _REQUIRED_COLUMNS[name]:
        table.position(column)
    rows = rows_of(table, {key: table.position(key) for key in table.keys if key})
    return [replace(row, cells={key: cell for key, cell in row.cells.items() if cell != "NA"}) for row in rows]


def _bus(row: Row) -> Bus:
    return Bus(
        id=row.text("bus_id"),
        demand_mw=row.number("mw_load"),
        shunt_mw=row.number("mw_shunt_g", 0.0),
        area=row.text("area", "1"),
        base_kv=row.optional("basekv") or row.number("base_kv", 0.0),
        name=row.text("bus_name", ""),
        latitude_deg=row.optional("lat"),
        longitude_deg=row.optional("lng"),
    )


def _branch(row: Row) -> Branch:
    return Branch(
        id=row.text("uid"),
        from_bus=row.text("from_bus"),
        to_bus=row.text("to_bus"),
        resistance_pu=row.number("r", 0.0),
        reactance_pu=row.number("x"),
        tap=row.optional("tr_ratio") or 1.0,
        ratings=Ratings(*(row.optional(f"{kind}_rating") for kind in ("cont", "lte", "ste"))),
        transformer=bool(row.optional("tr_ratio")),
    )


def _add_units(draft: Draft, rows: Sequence[Row], reservoirs: Mapping[str, Row]) -> list[StoreRow]:
    """Add the units and their costs. Return those that can charge as stores."""
    stores = []
    for row in rows:
        name, bus, max_mw = row.text("gen_uid"), row.known("bus_id", draft.buses), row.number("pmax_mw")
        if charge_mw := row.optional("pump_load_mw"):
            reservoir = reservoirs[row.known("gen_uid", reservoirs)]
            max_mwh, initial_mwh = (1000 * reservoir.number(f"{one}_volume_gwh", 0.0) for one in ("max", "initial"))
            each_way = math.sqrt(max(row.number("storage_roundtrip_efficiency", 100.0), 0) / 100)
            stores.append(StoreRow(name, bus, max_mwh, charge_mw, max_mw, each_way, each_way, initial_mwh=initial_mwh))
            continue
        kind, ramp = row.text("unit_type", "generator").lower(), 60 * row.number("ramp_rate_mw_min", 0.0) or None
        draft.add_unit(Resource(name, bus, row.number("pmin_mw", 0.0), max_mw, kind=kind, ramp_mw_per_h=ramp))
        if row.cells.get("fuel_price_mmbtu"):
            draft.costs.append(_cost(row, name, max_mw))
    return stores


def _cost(row: Row, name: str, max_mw: float) -> CostRow:
    """Return the cost of fuel and operation. Heat rates are in BTU/kWh: an average first, then increments."""
    fuel_price, other_per_mwh = row.number("fuel_price_mmbtu"), row.number("vom", 0.0)
    if not fuel_price:
        return CostRow(name, (0.0, other_per_mwh))
    points = [(0.0, 0.0)]
    for place in takewhile(lambda place: not place or row.cells.get(f"output_pct_{place}"), count()):
        power_mw = round(row.number(f"output_pct_{place}") * max_mw, 6)
        per_mwh = row.number(f"hr_incr_{place}" if place else "hr_avg_0") * fuel_price / 1000 + other_per_mwh
        if power_mw > points[-1][0]:
            points.append((power_mw, points[-1][1] + (power_mw - points[-1][0]) * per_mwh))
    if len(points) == 1:
        return CostRow(name, (0.0, per_mwh))
    return CostRow(name, points=tuple(points[1:] if len(points) > 2 and row.number("output_pct_0") else points))


def _pointers(folder: Folder) -> list[Row]:
    return [row for row in _rows(folder, _POINTERS, is_optional=True) if keyword(row.text("simulation")) == "day_ahead"]


def _is_read(pointer: Row) -> bool:
    return keyword(pointer.text("parameter")) in ("mw_load", *_QUANTITIES)


def _data_file(folder: Folder, pointer: Row) -> Path:
    """Return the file of a series. The published pointers differ from the folders in letter case."""
    file = folder.path
    for part in pointer.text("data_file").replace("\\", "/").split("/"):
        alike = (one for one in file.glob("*") if one.name.lower() == part.lower())
        file = file / part if (file / part).exists() else next(alike, file / part)
    if not file.is_file() or not file.resolve().is_relative_to(folder.path.resolve().parent):
        remedy = f"put timeseries_data_files beside this folder, or remove {_POINTERS}"
        raise pointer.error(f"{pointer.text('data_file')} is not a file of this case", remedy)
    return file


def _series(folder: Folder, draft: Draft, unit_of_reservoir: Mapping[str, str]) -> Series:
    by_file: dict[Path, list[Row]] = {}
    for pointer in _pointers(folder):
        if _is_read(pointer):
            by_file.setdefault(_data_file(folder, pointer), []).append(pointer)
        else:
            draft.note("series that are not read, such as reserves", pointer.text("object"))
    times: list[datetime] = []
    columns: dict[Key, FloatArray] = {}
    for file, pointers in by_file.items():
        table = read_table(file, header_with(_TIME_COLUMNS))
        own_times = _times(table)
        times = times or sorted(set(own_times))
        if not times or sorted(own_times) != times:
            raise table.error(None, "periods are missing or repeated", "give all series the same periods, each once")
        order = sorted(range(len(times)), key=own_times.__getitem__)
        names = [unit_of_reservoir.get(pointer.text("object"), pointer.text("object")) for pointer in pointers]
        values = table.numbers(*map(table.position, names))[order].T.copy()
        for pointer, name, values_mw in zip(pointers, names, values, strict=True):
            columns.update(_columns(draft, pointer, name, values_mw))
    return Series(tuple(time.isoformat() for time in times), columns)


def _times(table: Table) -> list[datetime]:
    """Return the start of each period. The files name no zone, so their clock counts as UTC."""
    rows = table.numbers(*map(table.position, _TIME_COLUMNS))
    step, times = timedelta(days=1) / rows[:, -1].max(initial=24), []
    for row, (year, month, day, period) in enumerate(rows.tolist()):
        try:
            times.append(datetime(int(year), int(month), int(day), tzinfo=UTC) + (period - 1) * step)
        except (ValueError, OverflowError):
            raise table.error(row, "the date does not exist", "correct Year, Month and Day") from None
    return times


def _columns(draft: Draft, pointer: Row, name: str, values_mw: FloatArray) -> Iterator[tuple[Key, FloatArray]]:
    parameter = keyword(pointer.text("parameter"))
    if parameter == "mw_load":
        pointer.choice("category", ("area", "region"))
        loads_mw = {bus.id: bus.demand_mw for bus in draft.buses.values() if bus.area == name and bus.demand_mw}
        if not (total_mw := math.fsum(loads_mw.values())):
            raise pointer.error(f"area {name} has no load in bus.csv", "give its buses their shares as MW Load")
        yield from ((("demand", bus), values_mw * (load_mw / total_mw)) for bus, load_mw in loads_mw.items())
        return
    if name not in draft.units:
        raise pointer.error(f"unit {name} is not in gen.csv", "add it, or remove this row")
    if parameter == "natural_inflow":
        draft.note("units that use their inflow at once, without their reservoir", name)
    yield (_QUANTITIES[parameter], name), values_mw
