"""Reads and writes a case as a folder of CSV files. The documentation of the input formats describes the columns.

Each value is checked as it is read, so that an error names the file, the line, and what to write instead. A blank cell
gets the default value of its column, as if the column were missing.
"""

from __future__ import annotations

import csv
import math
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from functools import lru_cache
from operator import attrgetter
from pathlib import Path
from typing import NamedTuple

from topology.composites import Mix, lossy_link, mix
from topology.errors import GridError
from topology.grid import (
    ELECTRICITY,
    INSIDE,
    Branch,
    Bus,
    Case,
    ControllableLink,
    CostRow,
    Grid,
    Measure,
    Output,
    Ratings,
    Resource,
    SeriesRow,
    StoreRow,
)
from topology.validation import Element, counted, label, store_remedy, validate, validate_source


class _Table(NamedTuple):
    """The columns of a file, in the order in which they are written, and the required ones among them."""

    columns: tuple[str, ...]
    required: frozenset[str]


def _layout(columns: str, required: str) -> _Table:
    return _Table(tuple(columns.split()), frozenset(required.split()))


_BRANCHES = _layout(
    "id from_bus to_bus resistance_pu reactance_pu tap shift_deg rating_a_mw rating_b_mw rating_c_mw"
    " reverse_rating_a_mw reverse_rating_b_mw reverse_rating_c_mw angle_min_deg angle_max_deg in_service transformer",
    "id from_bus to_bus resistance_pu reactance_pu",
)
_LAYOUTS: Mapping[str, _Table] = {
    "system.csv": _layout("key value", "key value"),
    "carriers.csv": _layout("carrier unit kwh_per_unit", "carrier unit kwh_per_unit"),
    "buses.csv": _layout("id area demand_mw shunt_mw base_kv name lat lon carrier", "id"),
    "branches.csv": _BRANCHES,
    "tie_lines.csv": _BRANCHES,
    "pipes.csv": _layout("id from_bus to_bus max_mw loss_mw_per_k inside_c outside_c", "id from_bus to_bus"),
    "links.csv": _layout(
        "id from_bus to_bus min_mw max_mw owner in_service efficiency", "id from_bus to_bus min_mw max_mw"
    ),
    "units.csv": _layout("id bus carrier kind min_mw max_mw ramp_mw_per_h in_service", "id bus min_mw max_mw"),
    "converters.csv": _layout(
        "id kind from_bus max_mw to_bus efficiency to_bus_2 efficiency_2 to_bus_3 efficiency_3 in_service",
        "id from_bus max_mw to_bus efficiency",
    ),
    "stores.csv": _layout(" ".join(StoreRow._fields), "id bus max_mwh charge_mw discharge_mw"),
    "costs.csv": _layout("unit power_mw cost_per_h", "unit power_mw cost_per_h"),
    "cost_polynomials.csv": _layout("unit c0 c1 c2", "unit c0"),
    "series.csv": _layout("time element id value_mw", "time element id value_mw"),
}
_BUS_CELLS = attrgetter(
    "id", "area", "demand_mw", "shunt_mw", "base_kv", "name", "latitude_deg", "longitude_deg", "carrier"
)
_LINK_CELLS = attrgetter(*_LAYOUTS["links.csv"].columns[:-1])
_PIPE_REACTANCE_PU = 0.1
"""Pipes form no loops, so the flows do not depend on this value."""
_WH_PER_KWH = 1000
_OUTPUT_COLUMNS = (("to_bus", "efficiency"), ("to_bus_2", "efficiency_2"), ("to_bus_3", "efficiency_3"))
SERIES = "series.csv"
_REQUIRED_FILES = frozenset({"system.csv", "buses.csv", "branches.csv", "units.csv"})
_FLAGS = {"true": True, "1": True, "false": False, "0": False}
_UNLIMITED = "unlimited"
_NOWHERE = Bus("")
"""A placeholder for an unknown bus. Validation reports the error later."""

_Cell = str | float | bool | None


def read_csv_folder(path: Path) -> Case:
    """Read the case in the folder at `path`.

    Tie-lines come after the other branches. Costs are in the order of the units.
    """
    if not path.is_dir():
        raise GridError(str(path), "", "is not a folder", "give the folder that holds system.csv and buses.csv")
    carrier_rows = _rows(path, "carriers.csv", ())
    measures = _measures(carrier_rows)
    tables = {name: _rows(path, name, measures) for name in _LAYOUTS}
    branch_rows, pipe_rows = tables["branches.csv"] + tables["tie_lines.csv"], tables["pipes.csv"]
    base_mva, name = _system(path, tables["system.csv"])
    buses = _with_heat_losses(map(_bus, tables["buses.csv"]), pipe_rows)
    bus_of = {bus.id: bus for bus in buses}
    for row in carrier_rows:
        _known(row, "carrier", {bus.carrier for bus in buses})
    units = [_unit(row, bus_of) for row in tables["units.csv"]]
    links = [(row, mixed) for row in tables["links.csv"] for mixed in _link_parts(row, bus_of)]
    mixes = [*_converters(tables["converters.csv"], bus_of), *(([row], mixed) for row, mixed in links if mixed.units)]
    grid = Grid(
        name=name,
        base_mva=base_mva,
        buses=(*buses, *(bus for _, mixed in mixes for bus in mixed.inside)),
        branches=(*map(_branch, branch_rows), *(_pipe(row, bus_of) for row in pipe_rows)),
        resources=(*units, *(unit for _, mixed in mixes for unit in mixed.units)),
        links=tuple(link for _, mixed in links for link in mixed.links),
        converters=tuple(converter for _, mixed in mixes for converter in mixed.converters),
        measures=measures,
    )
    converter_rows = [row for rows, _ in mixes for row in rows]
    unit_rows = (*tables["units.csv"], *converter_rows)
    rows = (*tables["buses.csv"], *branch_rows, *pipe_rows, *unit_rows, *converter_rows, *(row for row, _ in links))
    elements: tuple[Element, ...] = (*buses, *grid.branches, *grid.resources, *grid.converters, *grid.links)
    places = {label(element): row.place for element, row in zip(elements, rows, strict=True)}
    places |= {"": (str(path / "buses.csv"), ""), "base_mva": (str(path / "system.csv"), "")}
    problems = validate_source(grid, places)
    return Case(
        grid,
        costs=_costs(grid, tables["costs.csv"], tables["cost_polynomials.csv"]),
        series=_series(grid, tables[SERIES]),
        warnings=(*_unread_files(path), *problems),
        stores=_stores(grid, tables["stores.csv"]),
    )


def _stores(grid: Grid, rows: Iterable[_Row]) -> tuple[StoreRow, ...]:
    found: dict[str, StoreRow] = {}
    for row in rows:
        numbers = (row.number(column, StoreRow._field_defaults.get(column)) for column in StoreRow._fields[2:])
        store = StoreRow(row.text("id"), row.text("bus"), *numbers)
        if remedy := "give each store its own id" if store.id in found else store_remedy(store, grid):
            raise row.error(f"store {store.id} is not valid", remedy)
        found[store.id] = store
    return tuple(found.values())


def read_series(folder: Path, grid: Grid) -> tuple[SeriesRow, ...]:
    """Return the time series in a folder's `series.csv`, or an empty tuple if there is no such file."""
    return _series(grid, _rows(folder, SERIES, grid.measures))


@dataclass(frozen=True, slots=True)
class _Row:
    """One line of a file. Every method raises errors that name the line."""

    file: str
    line: int
    cells: Mapping[str, str]
    measures: Sequence[Measure]

    @property
    def place(self) -> tuple[str, str]:
        return self.file, f"line {self.line}"

    def error(self, problem: str, remedy: str) -> GridError:
        return GridError(*self.place, problem, remedy)

    def text(self, column: str, default: str | None = None) -> str:
        cell = self.cells.get(column) or default
        if cell is None:
            raise self.error(f"{column} is blank", f"give the {column}")
        return cell

    def number(self, column: str, default: float | None = None) -> float:
        cell = self.cells.get(column)
        if not cell:
            if default is None:
                raise self.error(f"{column} is blank", "give a number")
            return default
        digits, _, unit = cell.strip().partition(" ")
        try:
            value = float(digits)
        except ValueError:
            value = math.nan
        if not math.isfinite(value):
            raise self.error(f"{column} {cell!r} is not a finite number", "give a number such as 12.5")
        return value * self._factor(column, unit) if unit else value

    def _factor(self, column: str, unit: str) -> float:
        """Return the factor that converts a number from a carrier's own unit to the unit of the column."""
        factors = {}
        for one in self.measures:
            if column.endswith("_mw"):
                factors[one.rate] = one.mwh_per_unit
            elif column.endswith("_mwh"):
                factors[one.unit] = one.mwh_per_unit
            elif column.startswith("efficiency"):
                factors[f"{one.unit}/MWh"] = one.mwh_per_unit
            elif column == "c1":
                factors[f"per {one.unit}"] = 1 / one.mwh_per_unit
        if unit not in factors:
            remedy = " or one in ".join(["give a plain number", *factors])
            raise self.error(f"{column} cannot have the unit {unit!r}", f"{remedy} (carriers.csv declares units)")
        return factors[unit]

    def optional(self, column: str) -> float | None:
        """Return a number, or None for a blank cell."""
        return self.number(column) if self.cells.get(column) else None

    def limit(self, column: str) -> float | None:
        """Return a number, or None for no limit."""
        return None if self.cells.get(column) == _UNLIMITED else self.optional(column)

    def flag(self, column: str, default: bool) -> bool:
        cell = self.cells.get(column)
        if not cell:
            return default
        if cell.lower() not in _FLAGS:
            raise self.error(f"{column} {cell!r} is neither true nor false", "write true or false")
        return _FLAGS[cell.lower()]


def _rows(folder: Path, name: str, measures: Sequence[Measure]) -> list[_Row]:
    """Return the rows of a file, or an empty list if the file is optional and missing."""
    file = folder / name
    try:
        # Spreadsheets put a byte order mark first; utf-8-sig reads files with and without it.
        with file.open(encoding="utf-8-sig", newline="") as stream:
            return list(_parsed(str(file), _LAYOUTS[name], stream, measures))
    except FileNotFoundError:
        if name in _REQUIRED_FILES:
            raise GridError(str(file), "", "the file is missing", "add it, with at least its header line") from None
        return []
    except UnicodeDecodeError:
        raise GridError(str(file), "", "is not UTF-8 text", "save it as CSV in UTF-8") from None
    except OSError as error:
        raise GridError(str(file), "", f"cannot be read ({error.strerror})", "make it a readable file") from None


def _parsed(file: str, layout: _Table, stream: Iterable[str], measures: Sequence[Measure]) -> Iterator[_Row]:
    reader = csv.reader(stream, strict=True)
    header: list[str] = []
    try:
        for cells in reader:
            where = f"line {reader.line_num}"
            if any(cell.splitlines() not in ([], [cell]) for cell in cells):
                raise GridError(file, where, "a cell has a line break", "write each row on one line")
            if not cells:
                continue
            if not header:
                header = cells
                _check_header(file, where, layout, header)
            elif len(cells) != len(header):
                problem = f"has {len(cells)} cells for {len(header)} columns"
                raise GridError(file, where, problem, "give one cell per column, and quote cells that contain a comma")
            else:
                yield _Row(file, reader.line_num, dict(zip(header, cells, strict=True)), measures)
    except csv.Error as error:
        raise GridError(file, f"line {reader.line_num}", f"is not CSV ({error})", "correct the quotes") from None
    if not header:
        raise GridError(file, "line 1", "the header is missing", f"start with {','.join(layout.columns)}")


def _check_header(file: str, where: str, layout: _Table, header: Sequence[str]) -> None:
    for column in header:
        if column not in layout.columns:
            problem = f"column {column!r} is unknown"
            raise GridError(file, where, problem, f"use the columns {','.join(layout.columns)}")
        if header.count(column) > 1:
            raise GridError(file, where, f"column {column!r} is given twice", "keep one of the two")
    for column in layout.columns:
        if column in layout.required and column not in header:
            raise GridError(file, where, f"column {column!r} is missing", "add the column")


def _system(folder: Path, rows: Iterable[_Row]) -> tuple[float, str]:
    """Return the base in MVA and the grid's name. The default name is that of the folder."""
    given: dict[str, _Row] = {}
    for row in rows:
        key = row.text("key")
        if key not in ("base_mva", "name"):
            raise row.error(f"key {key!r} is unknown", "use base_mva and name")
        if key in given:
            raise row.error(f"key {key!r} is given twice", "keep one of the two")
        given[key] = row
    if "base_mva" not in given:
        raise GridError(str(folder / "system.csv"), "", "key 'base_mva' is missing", "add a line such as base_mva,100")
    name = given["name"].text("value") if "name" in given else folder.resolve().name
    return given["base_mva"].number("value"), name


def _measures(rows: Iterable[_Row]) -> tuple[Measure, ...]:
    found: list[Measure] = []
    for row in rows:
        one = Measure(row.text("carrier"), row.text("unit"), round(row.number("kwh_per_unit") * _WH_PER_KWH))
        if one.wh_per_unit < 1:
            raise row.error(f"kwh_per_unit is {row.text('kwh_per_unit')}", "give 0.001 or more")
        for other in (Measure(ELECTRICITY), *found):
            if other.carrier == one.carrier or other.unit == one.unit:
                remedy = "list each carrier once, and use distinct units, such as m3 for water and Nm3 for gas"
                raise row.error(f"{other.carrier} already has the unit {other.unit}", remedy)
        found.append(one)
    return tuple(found)


def _with_heat_losses(buses: Iterable[Bus], pipes: Iterable[_Row]) -> tuple[Bus, ...]:
    """Return the buses with the pipes' heat losses added as constant demand, half at each end of a pipe."""
    lost_mw: dict[str, float] = {}
    for row in pipes:
        if loss := row.number("loss_mw_per_k", 0.0):
            if loss < 0:
                raise row.error(f"loss_mw_per_k {loss:g} is negative", "give 0 or more")
            half_mw = loss * abs(row.number("inside_c") - row.number("outside_c")) / 2
            for end in (row.text("from_bus"), row.text("to_bus")):
                lost_mw[end] = lost_mw.get(end, 0.0) + half_mw
    return tuple(replace(bus, shunt_mw=bus.shunt_mw + lost_mw[bus.id]) if bus.id in lost_mw else bus for bus in buses)


def _pipe(row: _Row, bus_of: Mapping[str, Bus]) -> Branch:
    tail, head = (_known(row, end, bus_of) for end in ("from_bus", "to_bus"))
    if bus_of[tail].carrier == ELECTRICITY:
        raise row.error(f"bus {tail} carries {ELECTRICITY}", "correct its carrier, or declare a line in branches.csv")
    return Branch(row.text("id"), tail, head, 0.0, _PIPE_REACTANCE_PU, ratings=Ratings(row.limit("max_mw")))


def _link_parts(row: _Row, bus_of: Mapping[str, Bus]) -> Iterable[Mix]:
    """Return the grid elements that model a link. A link with invalid limits is kept whole; validation reports it."""
    link, efficiency = _link(row), row.number("efficiency", 1.0)
    if efficiency == 1 or link.min_mw > link.max_mw:
        return [Mix((), (), links=(link,))]
    return lossy_link(link, efficiency, *(bus_of[_known(row, end, bus_of)] for end in ("from_bus", "to_bus")))


def _bus(row: _Row) -> Bus:
    return Bus(
        id=row.text("id"),
        demand_mw=row.number("demand_mw", 0.0),
        shunt_mw=row.number("shunt_mw", 0.0),
        area=row.text("area", "1"),
        base_kv=row.number("base_kv", 0.0),
        name=row.text("name", ""),
        latitude_deg=row.optional("lat"),
        longitude_deg=row.optional("lon"),
        carrier=row.text("carrier", ELECTRICITY),
    )


def _branch(row: _Row) -> Branch:
    reverse_columns = [f"reverse_rating_{letter}_mw" for letter in "abc"]
    reversed_too = any(row.cells.get(column) for column in reverse_columns)
    return Branch(
        id=row.text("id"),
        from_bus=row.text("from_bus"),
        to_bus=row.text("to_bus"),
        resistance_pu=row.number("resistance_pu"),
        reactance_pu=row.number("reactance_pu"),
        tap=row.number("tap", 1.0),
        shift_deg=row.number("shift_deg", 0.0),
        ratings=Ratings(*(row.limit(f"rating_{letter}_mw") for letter in "abc")),
        reverse=Ratings(*map(row.limit, reverse_columns)) if reversed_too else None,
        angle_min_deg=row.limit("angle_min_deg"),
        angle_max_deg=row.limit("angle_max_deg"),
        in_service=row.flag("in_service", True),
        transformer=row.flag("transformer", False),
    )


def _link(row: _Row) -> ControllableLink:
    return ControllableLink(
        id=row.text("id"),
        from_bus=row.text("from_bus"),
        to_bus=row.text("to_bus"),
        min_mw=row.number("min_mw"),
        max_mw=row.number("max_mw"),
        owner=row.text("owner", ""),
        in_service=row.flag("in_service", True),
    )


def _unit(row: _Row, bus_of: Mapping[str, Bus]) -> Resource:
    return Resource(
        id=row.text("id"),
        bus=row.text("bus"),
        min_mw=row.number("min_mw"),
        max_mw=row.number("max_mw"),
        carrier=row.text("carrier", bus_of.get(row.text("bus"), _NOWHERE).carrier),
        kind=row.text("kind", "generator"),
        in_service=row.flag("in_service", True),
        ramp_mw_per_h=row.limit("ramp_mw_per_h"),
    )


def _converters(rows: Iterable[_Row], bus_of: Mapping[str, Bus]) -> Iterator[tuple[Sequence[_Row], Mix]]:
    """Yield the source rows and the elements of each converter.

    Rows with the same id describe different operating points of one converter.
    """
    rows_of: dict[str, list[_Row]] = {}
    for row in rows:
        rows_of.setdefault(row.text("id"), []).append(row)
    for first, *others in rows_of.values():
        _check_points(first, others)
        from_bus = first.text("from_bus")
        bus = bus_of.get(from_bus, _NOWHERE)
        unit = Resource(
            id=first.text("id"),
            bus=first.text("id"),
            min_mw=0.0,
            max_mw=first.number("max_mw"),
            carrier=bus.carrier,
            kind=first.text("kind", "converter"),
            in_service=first.flag("in_service", True),
        )
        points = [_outputs(row) for row in (first, *others)]
        yield (first, first, *others) if others else (first,), mix(unit, from_bus, bus.area, points)


def _check_points(first: _Row, others: Iterable[_Row]) -> None:
    """Raise GridError if further operating points of a converter repeat or contradict its first row."""
    known = {_outputs(first)}
    for row in others:
        if _outputs(row) in known:
            problem = f"converter {row.text('id')}: this operating point is given twice"
            raise row.error(problem, "remove the row, or change the id if it is another converter")
        known.add(_outputs(row))
        for column in ("kind", "from_bus", "max_mw", "in_service"):
            cell, shared = row.cells.get(column), first.cells.get(column)
            if cell and cell != shared:
                problem = f"{column} is {cell}, but {shared or 'blank'} in line {first.line}"
                remedy = "leave it blank if this row is another operating point; otherwise change the id"
                raise row.error(f"converter {row.text('id')}: {problem}", remedy)


def _outputs(row: _Row) -> tuple[Output, ...]:
    first, *others = _OUTPUT_COLUMNS
    given = [first, *(columns for columns in others if any(row.cells.get(column) for column in columns))]
    return tuple(Output(row.text(bus), row.number(efficiency)) for bus, efficiency in given)


def _costs(grid: Grid, point_rows: Iterable[_Row], polynomial_rows: Iterable[_Row]) -> tuple[CostRow, ...]:
    units = {unit.id for unit in grid.resources}
    points: dict[str, list[tuple[float, float]]] = {}
    last_row: dict[str, _Row] = {}
    for row in point_rows:
        unit = _known(row, "unit", units)
        curve = points.setdefault(unit, [])
        point = (row.number("power_mw"), row.number("cost_per_h"))
        if curve and point[0] <= curve[-1][0]:
            problem = f"power_mw {point[0]:g} of unit {unit} is not above the previous value, {curve[-1][0]:g}"
            raise row.error(problem, "sort the points of a unit by power_mw, and remove duplicates")
        curve.append(point)
        last_row[unit] = row
    for unit, curve in points.items():
        if len(curve) < 2:
            raise last_row[unit].error(f"unit {unit} has one cost point", "give at least two points")

    polynomials: dict[str, tuple[float, ...]] = {}
    for row in polynomial_rows:
        unit = _known(row, "unit", units)
        if unit in points:
            raise row.error(f"unit {unit} has points in costs.csv too", "keep the points or the polynomial")
        if unit in polynomials:
            raise row.error(f"unit {unit} has two polynomials", "keep one of the two")
        polynomials[unit] = _polynomial(row)

    costs = (CostRow(u.id, polynomials.get(u.id, ()), tuple(points.get(u.id, ()))) for u in grid.resources)
    return tuple(cost for cost in costs if cost.polynomial or cost.points)


def _polynomial(row: _Row) -> tuple[float, ...]:
    """Return the coefficients up to the last one that is given."""
    columns = ("c0", "c1", "c2")
    given = max((place for place, column in enumerate(columns, start=1) if row.cells.get(column)), default=1)
    return tuple(row.number(column) for column in columns[:given])


def _series(grid: Grid, rows: Iterable[_Row]) -> tuple[SeriesRow, ...]:
    buses, units = {bus.id for bus in grid.buses}, {unit.id for unit in grid.resources}
    ids = {"demand": buses, "available": units, "must_take": units}
    seen: set[tuple[datetime, str, str]] = set()
    series = []
    for row in rows:
        element = _known(row, "element", ids, "write demand, available or must_take")
        value = SeriesRow(row.text("time"), element, _known(row, "id", ids[element]), row.number("value_mw"))
        key = (_instant(row), element, value.id)
        if key in seen:
            raise row.error(f"{element} of {value.id} at {value.time} is given twice", "keep one of the two")
        seen.add(key)
        series.append(value)
    return tuple(series)


def _known(
    row: _Row, column: str, known: Container[str], remedy: str = "correct it, or add the element that it names"
) -> str:
    value = row.text(column)
    if value not in known:
        raise row.error(f"{column} {value!r} does not exist", remedy)
    return value


def _instant(row: _Row) -> datetime:
    time = row.text("time")
    try:
        instant = _parsed_time(time)
    except ValueError:
        raise row.error(f"time {time!r} is not ISO 8601", "write it as 2020-07-06T00:00:00+00:00") from None
    if instant.tzinfo is None:
        raise row.error(f"time {time!r} has no offset from UTC", "write it as 2020-07-06T00:00:00+00:00")
    return instant


# The series of every element has the same times, so each time is parsed only once.
_parsed_time = lru_cache(maxsize=65536)(datetime.fromisoformat)


def _unread_files(path: Path) -> Iterator[str]:
    unread = sorted(file.name for file in path.glob("*.csv") if file.name not in _LAYOUTS)
    if unread:
        yield counted("ignored files in the folder", unread)


def write_csv_folder(case: Case, path: Path) -> None:
    """Write `case` to the folder at `path`. Reading the folder back gives the same grid, costs and series again.

    Branches between areas go to tie_lines.csv, so they come last when the folder is read back. All files are written,
    some with only a header, so that no file of an earlier case remains. Warnings are not written, because the reader
    regenerates them.
    """
    grid = case.grid
    validate(grid)
    for cost in case.costs:
        if len(cost.polynomial) > 3:
            problem = f"a polynomial of degree {len(cost.polynomial) - 1} does not fit the columns c0, c1 and c2"
            raise GridError(grid.name, f"unit {cost.resource}", problem, "fit a quadratic or give points")
    area = {bus.id: bus.area for bus in grid.buses}
    ties = {b.id for b in grid.branches if area[b.from_bus] != area[b.to_bus]}
    at_converter = {unit.id: unit for unit in grid.resources if unit.bus not in area}
    tables: dict[str, Iterable[Sequence[_Cell]]] = {
        "system.csv": [("base_mva", grid.base_mva), ("name", grid.name)],
        "buses.csv": [_BUS_CELLS(bus) for bus in grid.buses if bus.carrier != INSIDE],
        "branches.csv": [_branch_cells(b) for b in grid.branches if b.id not in ties],
        "tie_lines.csv": [_branch_cells(b) for b in grid.branches if b.id in ties],
        "pipes.csv": [],
        "carriers.csv": [(one.carrier, one.unit, one.wh_per_unit / _WH_PER_KWH) for one in grid.measures],
        "links.csv": [(*_LINK_CELLS(link), None) for link in grid.links],
        "units.csv": _cells("units.csv", [unit for unit in grid.resources if unit.id not in at_converter]),
        "converters.csv": _converter_rows(grid, at_converter),
        "costs.csv": [(cost.resource, *point) for cost in case.costs for point in cost.points],
        "cost_polynomials.csv": [(c.resource, *(*c.polynomial, None, None)[:3]) for c in case.costs if c.polynomial],
        "stores.csv": case.stores,
        "series.csv": case.series,
    }
    path.mkdir(parents=True, exist_ok=True)
    for name, rows in tables.items():
        with (path / name).open("w", encoding="utf-8", newline="") as stream:
            writer = csv.writer(stream, lineterminator="\n")
            writer.writerow(_LAYOUTS[name].columns)
            writer.writerows(map(_cell_text, row) for row in rows)


def _cells(name: str, elements: Iterable[Element]) -> Iterable[Sequence[_Cell]]:
    """Return a row of cells for each element. Each column is filled from the field of the same name."""
    return map(attrgetter(*_LAYOUTS[name].columns), elements)


def _converter_rows(grid: Grid, unit_at: Mapping[str, Resource]) -> Iterator[Sequence[_Cell]]:
    """Return a row for each converter, or one for each of its operating points."""
    whole_of = {end.bus: one for one in grid.converters for end in one.outputs if end.bus in grid.drawn_from}
    for converter in grid.converters:
        if converter.outputs[0].bus in whole_of:
            continue
        whole = whole_of.get(converter.from_bus, converter)
        unit, outputs = unit_at[whole.id], [cell for output in converter.outputs for cell in output]
        if unit.min_mw or len(converter.outputs) > len(_OUTPUT_COLUMNS):
            problem = f"it has a minimum of {unit.min_mw:g} MW and feeds {len(converter.outputs)} buses"
            remedy = "in converters.csv, a converter must have a minimum of 0 MW and feed at most three buses"
            raise GridError(grid.name, label(whole), problem, remedy)
        blank = [None] * (2 * len(_OUTPUT_COLUMNS) - len(outputs))
        yield (whole.id, unit.kind, whole.from_bus, unit.max_mw, *outputs, *blank, unit.in_service)


def _branch_cells(branch: Branch) -> Sequence[_Cell]:
    reverse: Sequence[_Cell] = branch.reverse or (None, None, None)
    if branch.reverse == (None, None, None):
        reverse = (_UNLIMITED,) * 3
    plain = attrgetter(*_BRANCHES.columns[:7]), attrgetter(*_BRANCHES.columns[-4:])
    before, after = (cells(branch) for cells in plain)
    return (*before, *branch.ratings, *reverse, *after)


def _cell_text(cell: _Cell) -> str:
    match cell:
        case None:
            return ""
        case bool():
            return "true" if cell else "false"
        case str():
            return cell
        case _:
            # repr is the shortest text that reads back as the same number.
            return repr(float(cell))
