"""Reads the source tables of RTS-GMLC, the test system of the Grid Modernization Laboratory Consortium.

`timeseries_pointers.csv` names the files of the series. Those of the day-ahead simulation are the case's series, and
those of real time are its actual values. Without the former, the latter are the series. All values are in MW already,
so the pointers' scaling factors do not apply.
"""

from __future__ import annotations

import math
import re
from collections.abc import Container, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import count, takewhile
from pathlib import Path
from typing import Any

import numpy as np

from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.grouping import grouped
from topology import codes
from topology.account import OTHER_FILES, Account, Known, Use
from topology.arrays import FloatArray
from topology.csv_folder.commitment import checked_rules
from topology.csv_folder.rows import Folder, Row, csv_files, rows_of
from topology.errors import GridError
from topology.grid import (
    RESERVE,
    Branch,
    Bus,
    Case,
    Commitment,
    ControllableLink,
    CostRow,
    Ratings,
    ReserveOffer,
    ReserveRow,
    Resource,
    StoreRow,
    UnitData,
    UnitRules,
)
from topology.imports.draft import Draft
from topology.series import SECONDS_PER_HOUR, Actual, Key, Series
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
_RESERVES, _SETTINGS = "reserves.csv", "simulation_objects.csv"
_KNOWN = {
    "bus.csv": Known("bus_* base*kv m*_load m*_shunt_? area lat lng", "v_mag v_angle sub_area zone"),
    "branch.csv": Known("uid *_bus r x b cont_rating ?te_rating tr_ratio perm_outrate duration", "tran_outrate length"),
    "gen.csv": Known(
        "gen_uid bus_id unit_type category m*_inj v_setpoint* [pq]m??_m* min_*_time_hr ramp_rate_mw_min start_time_* "
        "start_heat_* non_fuel_* fuel_price_mmbtu output_pct_* hr_* vom emissions_co2_* pump_load_mw "
        "storage_roundtrip_efficiency for mttr_hr",
        "gen_id unit_group fuel mttf_hr scheduled_maint_weeks fuel_sulfur_* emissions_* damping_ratio inertia_* "
        "base_mva *_x_p_u",
    ),
    "dc_branch.csv": Known(
        "uid *_bus mw_load line_for_perm mttr_line_hours",
        "control_mode v_mag_kv r_compound margin metered_end line_* mttr_* from_* to_*",
        "",
        "r_line",
    ),
    "storage.csv": Known("gen_uid storage *_volume_gwh position", "start_energy inflow_limit_gwh rating_mva"),
    _POINTERS: Known("simulation category object parameter data_file", "scaling_factor"),
    _RESERVES: Known(
        "reserve_product timeframe_sec requirement_mw eligible_regions eligible_device_subcategories direction",
        "eligible_device_categories",
    ),
}
_DOWN = "down"
_SIMULATIONS = ("day_ahead", "real_time")
_T_PER_LB = 0.45359237e-3
_HOURS_PER_YEAR = 8760
_TIME_COLUMNS = ("Year", "Month", "Day", "Period")
_QUANTITIES = {"pmax_mw": "available", "pmin_mw": "must_take", "natural_inflow": "available"}


def source_folder(path: Path) -> Path | None:
    """Return the folder with the tables, if `path` is that folder, `RTS_Data`, or the whole repository."""
    places = (path, path / "SourceData", path / "RTS_Data" / "SourceData")
    return next((place for place in places if {"bus.csv", "gen.csv"} <= csv_files(place).keys()), None)


def rts_gmlc_files(path: Path) -> tuple[Path, ...]:
    """Return the files that `read_rts_gmlc` reads."""
    folder = Folder(source_folder(path) or path, Notation())
    series = {_data_file(folder, row) for row in _pointers(_rows(folder, _POINTERS)) if _is_read(row)}
    return (*(file for name, file in folder.files.items() if name in _REQUIRED_COLUMNS), *sorted(series))


def real_time_files(path: Path) -> list[Path]:
    """Return the files of the actual values, as far as they exist."""
    folder = Folder(source_folder(path) or path, Notation())
    return sorted({*_real_time(folder, _rows(folder, _POINTERS)).values()})


def read_rts_gmlc(path: Path) -> Case:
    """Read the grid, the costs, the series, the rules of commitment and the outage rates. Raises GridError."""
    folder, draft = Folder(source_folder(path) or path, Notation()), Draft(path)
    tables = {name: _rows(folder, name) for name in _KNOWN}
    _account_for(folder, tables, draft.account)
    for row in tables["bus.csv"]:
        draft.add_bus(bus := _bus(row))
        if row.cells.get("mvar_load"):
            draft.add_reactive(bus.id, row.number("mvar_load"), row.number("mvar_shunt_b", 0.0))
    for row in tables["branch.csv"]:
        draft.add_branch(_branch(row), row.number("b", 0.0))
    for row in tables["dc_branch.csv"]:
        ends, most_mw = (row.text("from_bus"), row.text("to_bus")), row.number("mw_load")
        draft.add_link(ControllableLink(row.text("uid"), *ends, -most_mw, most_mw))
    reservoirs = [row for row in tables["storage.csv"] if row.text("position", "") != "tail"]
    slacks = {row.text("bus_id") for row in tables["bus.csv"] if row.text("bus_type", "").lower() == "ref"}
    stores = _add_units(draft, tables["gen.csv"], {row.text("gen_uid"): row for row in reservoirs}, slacks)
    pointers = _pointers(tables[_POINTERS])
    by_name = {row.text("storage"): row for row in reservoirs}
    series = _series(folder, pointers, draft, by_name)
    commitment = _commitment(folder, tables, draft, series)
    draft.warnings += folder.warnings
    case = _with_outage_rates(draft.case(), tables)
    for store in stores:
        if remedy := store_remedy(store, case.grid):
            raise GridError(str(path), f"store {store.id}", "is not valid", remedy)
    if _real_time(folder, tables[_POINTERS]):
        case = replace(case, actual=Actual("REAL_TIME", partial(_actual, folder.path.absolute(), draft, by_name)))
    return replace(case, series=series, stores=tuple(stores), commitment=commitment)


def _rows(folder: Folder, name: str) -> list[Row]:
    if name not in folder.files and name not in ("bus.csv", "branch.csv", "gen.csv"):
        return []
    required = _REQUIRED_COLUMNS.get(name, ("Reserve Product", "Direction"))
    table = folder.table(name, required)
    for column in required:
        table.position(column)
    rows = rows_of(table, {key: table.position(key) for key in table.keys if key})
    return [replace(row, cells={key: cell for key, cell in row.cells.items() if cell != "NA"}) for row in rows]


def _account_for(folder: Folder, tables: Mapping[str, Sequence[Row]], account: Account) -> None:
    for name, rows in tables.items():
        cells = {f"line {row.line}": {key: cell.strip("0.") for key, cell in row.cells.items()} for row in rows}
        account.add_rows(name, cells, _KNOWN[name])
    account.add(Use.UNUSED, OTHER_FILES, "", sorted(folder.files.keys() - {*tables, _SETTINGS}))
    chosen = {row.line for row in _pointers(tables[_POINTERS])}
    for row in tables[_POINTERS]:
        if row.line not in chosen:
            account.add(Use.NO_EFFECT, "series of another simulation", "", [row.text("object")])
        elif not _is_read(row) and keyword(row.text("category")) != "reserve":
            account.add(Use.CHANGES_POWER, f"series of {row.text('parameter')}", "", [row.text("object")])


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


def _with_outage_rates(case: Case, tables: Mapping[str, Sequence[Row]]) -> Case:
    """Return the case with the forced outages of units, and the permanent faults of lines and links."""
    units: dict[str, dict[str, Any]] = {
        row.text("gen_uid"): {"outage_rate": row.lenient("for"), "repair_h": row.lenient("mttr_hr")}
        for row in tables["gen.csv"]
        if row.lenient("for")
    }
    lines = _faults(tables["branch.csv"], "perm_outrate", "duration")
    links = _faults(tables["dc_branch.csv"], "line_for_perm", "mttr_line_hours")
    grid = replace(
        case.grid,
        resources=tuple(replace(unit, **units.get(unit.id, {})) for unit in case.grid.resources),
        branches=tuple(replace(line, **lines.get(line.id, {})) for line in case.grid.branches),
        links=tuple(replace(link, **links.get(link.id, {})) for link in case.grid.links),
    )
    stores = [name for name in units if name not in grid.resource_names]
    warnings = [codes.UNUSED_RECORD.counted("[store has|stores have] an unused outage rate", stores)] if stores else []
    return replace(case, grid=grid, warnings=(*case.warnings, *warnings))


def _faults(rows: Sequence[Row], frequency: str, duration: str) -> dict[str, dict[str, Any]]:
    """Return the outage data by id, given the columns of the faults in a year of service, and of their hours."""
    data = {}
    for row in rows:
        repair_h = row.lenient(duration) or 0.0
        if out_h := (row.lenient(frequency) or 0.0) * repair_h:
            data[row.text("uid")] = {"outage_rate": out_h / (_HOURS_PER_YEAR + abs(out_h)), "repair_h": repair_h}
    return data


def _add_units(
    draft: Draft, rows: Sequence[Row], reservoirs: Mapping[str, Row], slacks: Container[str]
) -> list[StoreRow]:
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
        unit = Resource(name, bus, row.number("pmin_mw", 0.0), max_mw, kind=kind, ramp_mw_per_h=ramp)
        emitted = row.optional("emissions_co2_lbs_mmbtu")
        co2_t_per_mwh = emitted and round(emitted * _T_PER_LB * _full_load_mmbtu_per_mwh(row, max_mw), 6)
        draft.add_unit(replace(unit, saved_mw=row.optional("mw_inj"), slack=bus in slacks, co2_t_per_mwh=co2_t_per_mwh))
        if row.cells.get("v_setpoint_p_u"):
            limits_mvar = row.number("qmin_mvar", -math.inf), row.number("qmax_mvar", math.inf)
            draft.reactive.units[name] = UnitData(row.number("v_setpoint_p_u"), *limits_mvar)
        if row.cells.get("fuel_price_mmbtu"):
            draft.costs.append(_cost(row, name, max_mw, row.number("fuel_price_mmbtu"), row.number("vom", 0.0)))
    return stores


def _full_load_mmbtu_per_mwh(row: Row, max_mw: float) -> float:
    heat = _cost(row, "", max_mw, 1.0, 0.0)
    return heat.points[-1][1] / heat.points[-1][0] if heat.points else heat.polynomial[1]


def _cost(row: Row, name: str, max_mw: float, fuel_price: float, other_per_mwh: float) -> CostRow:
    """Return the cost of fuel and operation. Heat rates are in BTU/kWh: an average first, then increments."""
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


def _commitment(folder: Folder, tables: Mapping[str, Sequence[Row]], draft: Draft, series: Series) -> Commitment:
    """The products of each direction add up to one reserve. A product of some areas is also required in these."""
    pointers = {row.text("object"): row for row in _pointers(tables[_POINTERS]) if not _is_read(row)}
    products = {row.text("reserve_product") for row in tables[_RESERVES]}
    draft.account.add(Use.UNUSED, f"series of reserves that {_RESERVES} lacks", "", sorted(pointers.keys() - products))
    areas, required_mw = {bus.area for bus in draft.buses.values()}, dict[ReserveRow, FloatArray]()
    for row in tables[_RESERVES]:
        name, is_down = row.text("reserve_product"), keyword(row.text("direction")) != "up"
        found = _requirement_mw(folder, pointers[name], series) if name in pointers else None
        if found is None:
            problem = "[reserve lacks|reserves lack] a complete series, and [is|are] taken as constant"
            draft.note(problem, name, codes.RESERVE_SERIES_INCOMPLETE)
            found = np.full(len(series.times), row.number("requirement_mw", 0.0))
        own = tuple(area for area in _listed(row, "eligible_regions") if area in areas)
        reserves = [ReserveRow(_DOWN if is_down else RESERVE[1], is_down)]
        for reserve in (*reserves, ReserveRow(name, is_down, 0.0, own)) if set() < {*own} < areas else reserves:
            required_mw[reserve] = required_mw.get(reserve, 0) + found
    upward = [row for row in tables[_RESERVES] if keyword(row.text("direction")) == "up"]
    downward = [row for row in tables[_RESERVES] if row not in upward]
    units = [(row, draft.units[name]) for row in tables["gen.csv"] if (name := row.text("gen_uid")) in draft.units]
    rules = [one for row, unit in units if (one := _rules(row, unit, upward)) != UnitRules(one.id)]
    offers = [ReserveOffer(unit.id, None, _reserve_mw(row, unit, downward)) for row, unit in units if downward]
    stores = (row for row in tables["gen.csv"] if row.text("gen_uid") not in draft.units)
    offers += [ReserveOffer(row.text("gen_uid"), 0.0, 0.0) for row in stores if products and not _times_s(row, upward)]
    wanted = {one: tuple(values.round(6).tolist()) for one, values in required_mw.items() if values.any()}
    return Commitment(
        tuple(rules),
        {(RESERVE[0], one.id): values for one, values in wanted.items()},
        tuple(one for one in wanted if one.id != RESERVE[1]),
        tuple(offers),
    )


def _listed(row: Row, column: str) -> list[str]:
    return re.split(r"\s*[(,)]\s*", row.text(column, ""))


def _times_s(row: Row, reserves: Sequence[Row]) -> list[float]:
    """Return the timeframes of the products for which a unit is eligible."""
    own = (one for one in reserves if row.text("category", "") in _listed(one, "eligible_device_subcategories"))
    return [one.number("timeframe_sec", math.inf) for one in own]


def _reserve_mw(row: Row, unit: Resource, reserves: Sequence[Row]) -> float:
    """Return what a unit can ramp within the longest timeframe of its products."""
    times_s = _times_s(row, reserves)
    reserve_mw = (unit.ramp_mw_per_h or math.inf) * max(times_s) / SECONDS_PER_HOUR if times_s else 0.0
    return round(min(reserve_mw, unit.max_mw), 6)


def _rules(row: Row, unit: Resource, reserves: Sequence[Row]) -> UnitRules:
    """A start is hot, unless the unit has been off for the time of a warm or a cold one."""
    starts: dict[float, float] = {}
    for state in ("hot", "warm", "cold"):
        heat_mmbtu = row.optional(f"start_heat_{state}_mbtu") or row.number(f"start_heat_{state}_mmbtu", 0.0)
        cost = heat_mmbtu * row.number("fuel_price_mmbtu", 0.0) + row.number("non_fuel_start_cost", 0.0)
        off_h = max(row.number(f"start_time_{state}_hr", 0.0), row.number("min_down_time_hr", 0.0), *starts)
        starts[off_h] = max([round(cost, 6), *starts.values()])
    reserve_mw = _reserve_mw(row, unit, reserves)
    rules = UnitRules(
        unit.id,
        row.number("min_up_time_hr", 0.0),
        row.number("min_down_time_hr", 0.0),
        stop_cost=row.number("non_fuel_shutdown_cost", 0.0),
        max_reserve_mw=reserve_mw if reserves and reserve_mw < unit.max_mw else None,
        start_costs=tuple(starts.items()) if any(starts.values()) else (),
    )
    return rules if rules == UnitRules(unit.id) else checked_rules(rules, unit, row)


def _requirement_mw(folder: Folder, pointer: Row, series: Series) -> FloatArray | None:
    """Return a reserve at the times of the series, if its file has them. It has a row for each period or each day."""
    try:
        file = _data_file(folder, pointer)
    except GridError:
        return None
    table = read_table(file, header_with(_TIME_COLUMNS))
    if table.find("Period") is None:
        periods = [key for key in table.keys if key.isdecimal()]
        days, step = _times(table, _TIME_COLUMNS[:-1]), timedelta(days=1) / max(len(periods), 1)
        times = [day + (int(period) - 1) * step for day in days for period in periods]
    else:
        periods, times = [pointer.text("object")], _times(table)
    at = dict(zip(map(datetime.isoformat, times), table.numbers(*map(table.position, periods)).flat, strict=True))
    return np.array([at[time] for time in series.times]) if at.keys() >= {*series.times} else None


def _pointers(rows: Sequence[Row]) -> list[Row]:
    day_ahead, real_time = ([row for row in rows if keyword(row.text("simulation")) == one] for one in _SIMULATIONS)
    return day_ahead or real_time


def _real_time(folder: Folder, rows: Sequence[Row]) -> dict[int, Path]:
    """Return the files of actual values that exist, by the line of their pointer."""
    found = {}
    for row in _later_pointers(rows):
        with suppress(GridError):
            found[row.line] = _data_file(folder, row)
    return found


def _later_pointers(rows: Sequence[Row]) -> list[Row]:
    forecasts = {row.line for row in _pointers(rows)}
    later = (row for row in rows if keyword(row.text("simulation")) == _SIMULATIONS[1] and row.line not in forecasts)
    return [*filter(_is_read, later)]


def _actual(path: Path, draft: Draft, reservoirs: Mapping[str, Row]) -> tuple[Series, list[Diagnostic]]:
    folder = Folder(path, Notation())
    pointers, files = _later_pointers(rows := _rows(folder, _POINTERS)), _real_time(folder, rows)
    missing = sorted({row.text("data_file").rpartition("/")[2] for row in pointers if row.line not in files})
    problem = "real-time [file is|files are] missing, so the forecasts are used instead"
    warnings = [codes.ACTUAL_FILE_MISSING.counted(problem, missing)] if missing else []
    return _series(folder, [row for row in pointers if row.line in files], draft, reservoirs), warnings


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


def _series(folder: Folder, chosen: Sequence[Row], draft: Draft, reservoirs: Mapping[str, Row]) -> Series:
    by_file = grouped((_data_file(folder, pointer), pointer) for pointer in filter(_is_read, chosen))
    times: list[datetime] = []
    columns: dict[Key, FloatArray] = {}
    for file, pointers in by_file.items():
        table = read_table(file, header_with(_TIME_COLUMNS))
        own_times = _times(table)
        times = times or sorted(set(own_times))
        if not times or sorted(own_times) != times:
            raise table.error(None, "periods are missing or repeated", "give all series the same periods, each once")
        order = sorted(range(len(times)), key=own_times.__getitem__)
        objects = [pointer.text("object") for pointer in pointers]
        names = [reservoirs[name].text("gen_uid") if name in reservoirs else name for name in objects]
        values = table.numbers(*map(table.position, names))[order].T.copy()
        for pointer, name, values_mw in zip(pointers, names, values, strict=True):
            columns.update(_columns(draft, pointer, name, values_mw))
            own = (row for row in reservoirs.values() if row.text("gen_uid") == name)
            if keyword(pointer.text("parameter")) == "natural_inflow" and (reservoir := next(own, None)):
                draft.note("[unit uses its|units use their] reservoir as early as possible", name, codes.RESERVOIR_RULE)
                columns["available", name] = _released_mw(values_mw, times, reservoir, draft.units[name].max_mw)
    return Series(tuple(time.isoformat() for time in times), columns)


def _released_mw(inflow_mw: FloatArray, times: Sequence[datetime], reservoir: Row, max_mw: float) -> FloatArray:
    """Return the power of a unit that runs at its maximum as long as it can, and stores the rest of its inflow.

    This is how a solar thermal plant runs without a price signal: its tank carries it into the evening.
    """
    step_h = (times[1] - times[0]).total_seconds() / SECONDS_PER_HOUR if len(times) > 1 else 1.0
    max_mwh, level_mwh = (1000 * reservoir.number(f"{one}_volume_gwh", 0.0) for one in ("max", "initial"))
    released_mw = []
    for arriving_mw in inflow_mw.tolist():
        released_mw.append(min(max_mw, arriving_mw + level_mwh / step_h))
        level_mwh = min(max_mwh, level_mwh + (arriving_mw - released_mw[-1]) * step_h)
    return np.array(released_mw).round(6).clip(0)


def _times(table: Table, columns: Sequence[str] = _TIME_COLUMNS) -> list[datetime]:
    """Return the start of each period, or of each day. The files name no zone, so their clock counts as UTC."""
    rows = table.numbers(*map(table.position, columns))
    rows = np.pad(rows, ((0, 0), (0, len(_TIME_COLUMNS) - len(columns))), constant_values=1)
    step, times = timedelta(days=1) / rows[:, -1].max(initial=24), []
    for row, (year, month, day, period) in enumerate(rows.tolist()):
        try:
            times.append(datetime(int(year), int(month), int(day), tzinfo=UTC) + (period - 1) * step)
        except ValueError, OverflowError:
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
    yield (_QUANTITIES[parameter], name), values_mw
