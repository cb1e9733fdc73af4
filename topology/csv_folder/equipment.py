"""The files in the subfolder `ac` for tap changers, inverters, loads, DC stations, and other special data."""

from __future__ import annotations

from collections.abc import Container, Iterator, Mapping, Sequence
from dataclasses import replace
from math import inf, isinf

from gridaccord_base.grouping import grouped
from topology import codes
from topology.composites import BACK, power_factor_curve
from topology.csv_folder.layout import LAYOUTS, SERIES, Layout
from topology.csv_folder.rows import Folder, Row
from topology.csv_folder.series import series_of
from topology.grid import (
    DemandPart,
    Grid,
    LoadModel,
    ReactiveCurve,
    ReactiveData,
    ReactiveRange,
    Station,
    StoreRow,
    TapChanger,
    UnitData,
    VoltageBand,
)
from topology.varying import REACTIVE_DEMAND

Cells = Sequence[str | float | None]
_PART_SERIES = "part_series.csv"
EQUIPMENT_LAYOUTS = {
    "taps.csv": Layout(("id", *TapChanger._fields), frozenset({"id"})),
    "ranges.csv": Layout(("id", *ReactiveRange._fields), frozenset({"id"})),
    "curves.csv": Layout(("id", "voltage_pu", "power_mw", "power_mvar", "power_factor"), frozenset({"id"})),
    "load_models.csv": Layout(("id", *LoadModel._fields), frozenset({"id"})),
    "stations.csv": Layout(("id", *Station._fields), frozenset({"id", "link", "bus"})),
    "emergency_voltages.csv": Layout(("id", *VoltageBand._fields), frozenset({"id", *VoltageBand._fields})),
    "parts.csv": Layout(("id", *DemandPart._fields), frozenset({"id"})),
    _PART_SERIES: LAYOUTS[SERIES],
    "unmodelled.csv": Layout(("id", "name", "changes_voltages"), frozenset({"name"})),
}
_LEAST_POWER_FACTOR = 0.1
_FAR = 10
_IMPOSSIBLE = 100
"""A Q(U) curve with this multiple of its unit's power is in kvar, and may keep the market from settling."""


def by_id(rows: Sequence[Row], known: Container[str] | None) -> Iterator[tuple[str, Row]]:
    """Yield each row with its id. Raises GridError if that is repeated, or not among the `known` ones."""
    seen: set[str] = set()
    for row in rows:
        name = row.text("id") if known is None else row.known("id", known)
        if name in seen:
            raise row.error(f"id {name!r} is given twice", "keep one of the two")
        seen.add(name)
        yield name, row


def with_equipment(data: ReactiveData, grid: Grid, stores: Sequence[StoreRow], folder: Folder) -> ReactiveData:
    """Return the data with the rows of these files. Each replaces that of its element. Raises GridError."""
    rows = {
        file: folder.optional_rows(file, layout) for file, layout in EQUIPMENT_LAYOUTS.items() if file != _PART_SERIES
    }
    for file in ("ranges.csv", "curves.csv"):
        rows[file] = [row for row in rows[file] if row.text("id") not in grid.left_out]
    max_mw = {store.id: store.discharge_mw for store in stores} | {unit.id: unit.max_mw for unit in grid.resources}
    to_bus = {branch.id: branch.to_bus for branch in grid.branches}
    taps = {name: _tap_changer(row, grid, to_bus[name]) for name, row in by_id(rows["taps.csv"], to_bus)}
    parts = {name: _part(row, grid, max_mw) for name, row in by_id(rows["parts.csv"], None)}
    loads = {name: _load_model(row) for name, row in by_id(rows["load_models.csv"], grid.bus_position)}
    stations = {name: _station(row, grid) for name, row in by_id(rows["stations.csv"], None)}
    bands = {
        name: row.checked(VoltageBand._make(map(row.number, VoltageBand._fields)))
        for name, row in by_id(rows["emergency_voltages.csv"], grid.bus_position)
    }
    if large := dict.fromkeys(_implausible([*rows["ranges.csv"], *rows["curves.csv"]], max_mw)):
        problem = "[unit has|units have] a range or curve far beyond [its|their] power, perhaps in kvar or kW"
        folder.warnings.append(codes.REACTIVE_RANGE_TOO_LARGE.counted(problem, [*large]))
    series = series_of(
        folder, dict.fromkeys(("demand", REACTIVE_DEMAND), frozenset(parts or data.parts)), (), _PART_SERIES
    )
    return replace(
        _with_inverters(data, rows["ranges.csv"], rows["curves.csv"], max_mw),
        taps=data.taps | taps,
        loads=data.loads | loads,
        stations=data.stations | stations,
        emergency_bands=data.emergency_bands | bands,
        parts=parts or data.parts,
        part_series=series.completed(str(folder.path), _PART_SERIES) if parts or series else data.part_series,
        unmodelled=(*data.unmodelled, *(row.text("name") for row in rows["unmodelled.csv"] if _changes_voltages(row))),
        beside_model=(
            *data.beside_model,
            *(row.text("name") for row in rows["unmodelled.csv"] if not _changes_voltages(row)),
        ),
    )


def _changes_voltages(row: Row) -> bool:
    return row.flag("changes_voltages", True)


def _implausible(rows: Sequence[Row], max_mw: Mapping[str, float]) -> Iterator[str]:
    for row in rows:
        largest = max(abs(row.number(column, 0.0)) for column in ("min_mvar", "max_mvar", "power_mvar", "power_mw"))
        if 0 < _FAR * max_mw[row.known("id", max_mw)] < largest:
            yield row.text("id")


def _with_inverters(
    data: ReactiveData, range_rows: Sequence[Row], curve_rows: Sequence[Row], max_mw: Mapping[str, float]
) -> ReactiveData:
    data = replace(data, units=dict(data.units), ranges=dict(data.ranges), curves=dict(data.curves))
    for row in (*range_rows, *curve_rows):
        name = row.known("id", max_mw)
        if data.units.setdefault(name, UnitData.fixed(0.0)).regulates:
            raise row.error(f"{name} holds a voltage", "give it equal min_mvar and max_mvar in ac/units.csv")
    points = grouped((row.text("id"), row) for row in curve_rows)
    for name, rows in points.items():
        data.curves[name] = _curve(rows, max_mw[name])
        data.units[name] = UnitData.fixed(0.0)
        data.ranges.pop(name, None)
    for name, row in by_id(range_rows, max_mw):
        offered = ReactiveRange(row.number("min_mvar"), row.number("max_mvar"))
        if offered.min_mvar > offered.max_mvar:
            raise row.error("min_mvar is above max_mvar", "correct one of them")
        if name in points:
            raise row.error(f"{name} also has a curve", "keep either the range or the curve")
        data.ranges[name] = offered
        data.units[name] = UnitData.fixed(offered.nearest_mvar(data.units[name].min_mvar))
        data.curves.pop(name, None)
    return data


def _curve(rows: Sequence[Row], max_mw: float) -> ReactiveCurve:
    forms = (("voltage_pu", "power_mvar"), ("power_mw", "power_mvar"), ("power_mw", "power_factor"))
    filled = [tuple(column for column, cell in row.cells.items() if cell and column != "id") for row in rows]
    for row, columns in zip(rows, filled, strict=True):
        if columns not in forms or columns != filled[0]:
            remedy = f"fill the same two columns in each of its rows: {', or '.join(map(' and '.join, forms))}"
            raise row.error(f"the curve of {row.text('id')} is not valid", remedy)
        if not _LEAST_POWER_FACTOR <= abs(row.number("power_factor", 1.0)) <= 1:
            raise row.error("power_factor is not valid", "give a value such as 0.95, or -0.95 to take reactive power")
    argument, value = filled[0]
    points = tuple(sorted((row.number(argument), row.number(value)) for row in rows))
    curve = rows[0].checked(ReactiveCurve("voltage" if argument == "voltage_pu" else "power", points))
    most_mvar = max(abs(power_mvar) for _, power_mvar in points)
    if curve.follows == "voltage" and 0 < _IMPOSSIBLE * max_mw < most_mvar:
        raise rows[0].error(f"the curve has {most_mvar:g} Mvar for a unit of {max_mw:g} MW", "give Mvar, not kvar")
    return power_factor_curve(points, max_mw) if value == "power_factor" else curve


def _tap_changer(row: Row, grid: Grid, to_bus: str) -> TapChanger:
    changer = TapChanger(
        bus=row.known("bus", grid.bus_position) if row.text("bus", "") else to_bus,
        min_voltage_pu=row.number("min_voltage_pu"),
        max_voltage_pu=row.number("max_voltage_pu"),
        step=row.number("step"),
        min_position=row.number("min_position"),
        max_position=row.number("max_position"),
        position=row.number("position", 0.0),
        at_to_bus=row.flag("at_to_bus", False),
        continuous=row.flag("continuous", False),
    )
    return row.checked(changer)


def _load_model(row: Row) -> LoadModel:
    return row.checked(LoadModel._make(row.number(column, 0.0) for column in LoadModel._fields))


def _station(row: Row, grid: Grid) -> Station:
    """A station with a set point has unlimited reactive power by default, like a unit. Any other has none."""
    link = row.known("link", {link.id.removesuffix(BACK) for link in grid.links})
    ends = {bus for part in grid.links if part.id in (link, link + BACK) for bus in (part.from_bus, part.to_bus)}
    if (bus := row.known("bus", grid.bus_position)) not in {grid.link_ends.get(end, end) for end in ends}:
        raise row.error(f"link {link} does not end at bus {bus}", "give one of its two buses")
    most_mvar = 0.0 if row.optional("voltage_pu") is None else inf
    limits_mvar = row.number("min_mvar", -most_mvar), row.number("max_mvar", most_mvar)
    return row.checked(Station(link, bus, row.number("mvar_per_mw", 0.0), row.number("voltage_pu", 1.0), *limits_mvar))


def _part(row: Row, grid: Grid, taken: Container[str]) -> DemandPart:
    if row.text("id") in taken:
        raise row.error(f"a unit or a store has the id {row.text('id')!r}", "give the part its own id")
    bus = row.known("bus", grid.bus_position)
    return DemandPart(bus, row.number("demand_mw"), row.number("demand_mvar", 0.0), row.text("kind", "storage"))


def equipment_rows(data: ReactiveData) -> dict[str, Sequence[Cells]]:
    """Return the rows of each file."""
    return {
        "taps.csv": [(name, *changer) for name, changer in data.taps.items()],
        "ranges.csv": [(name, *offered) for name, offered in data.ranges.items()],
        "curves.csv": [
            (name, *((value, None) if curve.follows == "voltage" else (None, value)), power_mvar, None)
            for name, curve in data.curves.items()
            for value, power_mvar in curve.points
        ],
        "load_models.csv": [(name, *model) for name, model in data.loads.items()],
        "stations.csv": [
            (name, *station[:4], *(None if isinf(mvar) else mvar for mvar in (station.min_mvar, station.max_mvar)))
            for name, station in data.stations.items()
        ],
        "emergency_voltages.csv": [(name, *band) for name, band in data.emergency_bands.items()],
        "parts.csv": [(name, *part) for name, part in data.parts.items()],
        _PART_SERIES: data.part_series,
        "unmodelled.csv": [
            (str(number), line, line in data.unmodelled)
            for number, line in enumerate((*data.unmodelled, *data.beside_model), start=1)
        ],
    }
