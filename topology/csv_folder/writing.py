"""Writes a case as a folder of CSV files."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from operator import attrgetter
from pathlib import Path

from topology.composites import with_single_circuits
from topology.csv_folder import reactive
from topology.csv_folder.batteries import with_units_for_costs
from topology.csv_folder.commitment import FOLDER, commitment_tables
from topology.csv_folder.equipment import EQUIPMENT_LAYOUTS
from topology.csv_folder.layout import (
    ACTUAL,
    BORDERS,
    LAYOUTS,
    OUTPUT_COLUMNS,
    SERIES,
    SHIFT_KEYS,
    UNLIMITED,
    WH_PER_KWH,
    Layout,
)
from topology.csv_folder.reserves import RESERVE_LAYOUTS
from topology.errors import GridError
from topology.grid import (
    DEFAULT_CONVENTION,
    INSIDE,
    Branch,
    Bus,
    Case,
    Commitment,
    ControllableLink,
    Grid,
    ReactiveData,
    Resource,
)
from topology.tables.text import write_rows
from topology.validation import Element, has_unusual_converter, label, validate

_BUS_CELLS = attrgetter(
    "id", "area", "demand_mw", "shunt_mw", "base_kv", "name", "latitude_deg", "longitude_deg", "carrier"
)
_LINK_CELLS = attrgetter(*LAYOUTS["links.csv"].columns[:7])

_Cell = str | float | bool | None


def write_csv_folder(case: Case, path: Path) -> None:
    """Write `case` to the folder at `path`. Reading the folder back gives the same grid, costs and series again.

    Branches between areas go to tie_lines.csv, so they come last when the folder is read back. All files are written,
    some with only a header, so that no file of an earlier case remains. Warnings are not written, because the reader
    regenerates them. Actual values are written if they come from `actual.csv`.
    """
    case = with_units_for_costs(with_single_circuits(case))
    grid = case.grid
    validate(grid, any_converter=True)
    for cost in case.costs:
        if len(cost.polynomial) > 3:
            problem = f"a polynomial of degree {len(cost.polynomial) - 1} does not fit the columns c0, c1 and c2"
            raise GridError(grid.name, f"unit {cost.resource}", problem, "fit a quadratic or give points")
    area = {bus.id: bus.area for bus in grid.buses}
    ties = {b.id for b in grid.branches if area[b.from_bus] != area[b.to_bus]}
    at_converter = {unit.id: unit for unit in grid.resources if unit.bus not in area}
    convention = [] if grid.convention == DEFAULT_CONVENTION else [("convention", grid.convention)]
    converters = [("converters", "any")] if has_unusual_converter(grid) else []
    costs = [("costs", "assumed")] if case.costs_assumed else []
    names = [("store_names", "ids")] if case.unit_stores or case.batteries else []
    tables: dict[str, Iterable[Sequence[_Cell]]] = {
        "system.csv": [("base_mva", grid.base_mva), ("name", grid.name), *convention, *converters, *costs, *names],
        "buses.csv": [_BUS_CELLS(bus) for bus in grid.buses if bus.carrier != INSIDE],
        "branches.csv": [_branch_cells(b) for b in grid.branches if b.id not in ties],
        "tie_lines.csv": [_branch_cells(b) for b in grid.branches if b.id in ties],
        "pipes.csv": [],
        "carriers.csv": [(one.carrier, one.unit, one.wh_per_unit / WH_PER_KWH) for one in grid.measures],
        "links.csv": [*map(_link_cells, grid.links)],
        "units.csv": _cells("units.csv", [unit for unit in grid.resources if unit.id not in at_converter]),
        "converters.csv": _converter_rows(grid, at_converter),
        "costs.csv": [(cost.resource, *point) for cost in case.costs for point in cost.points],
        "cost_polynomials.csv": [(c.resource, *(*c.polynomial, None, None)[:3]) for c in case.costs if c.polynomial],
        "stores.csv": (*case.stores, *case.batteries),
        "series.csv": case.series,
    }
    optional: dict[str, Sequence[Sequence[_Cell]]] = {
        "interfaces.csv": [(one.id, *term, one.min_mw, one.max_mw) for one in grid.interfaces for term in one.weights],
        "contingencies.csv": [(one.id, *element) for one in grid.named_outages for element in one.elements],
        SHIFT_KEYS: grid.shift_keys,
        BORDERS: [(*zones, most_mw) for zones, most_mw in grid.borders],
    }
    tables |= {name: rows for name, rows in optional.items() if rows or (path / name).exists()}
    path.mkdir(parents=True, exist_ok=True)
    for name, rows in tables.items():
        _write(path / name, *_without_blank_columns(LAYOUTS[name], rows))
    if case.actual is not None and case.actual.name == ACTUAL:
        _write(path / ACTUAL, LAYOUTS[SERIES].columns, case.actual.series)
    for folder, own, is_needed in (
        (path / FOLDER, commitment_tables(case), case.commitment != Commitment()),
        (path / reactive.FOLDER, reactive.reactive_tables(case.reactive), case.reactive != ReactiveData()),
    ):
        if is_needed or folder.is_dir():
            folder.mkdir(exist_ok=True)
            for name, (columns, rows) in own.items():
                if rows or name not in (*RESERVE_LAYOUTS, *EQUIPMENT_LAYOUTS) or (folder / name).exists():
                    _write(folder / name, columns, rows)


def _without_blank_columns(
    layout: Layout, rows: Iterable[Sequence[_Cell]]
) -> tuple[Sequence[str], Iterable[Sequence[_Cell]]]:
    if not (later := layout.later):
        return layout.columns, rows
    rows = list(rows)
    kept = [
        at
        for at, column in enumerate(layout.columns)
        if column not in later or any(row[at] is not None and row[at] is not False and row[at] != "" for row in rows)
    ]
    return [layout.columns[at] for at in kept], ([row[at] for at in kept] for row in rows)


def _write(file: Path, columns: Sequence[str], rows: Iterable[Sequence[_Cell]]) -> None:
    with file.open("w", encoding="utf-8", newline="") as stream:
        write_rows(stream, [columns])
        write_rows(stream, (map(_written, row) for row in rows))


def _cells(name: str, elements: Iterable[Element]) -> Iterable[Sequence[_Cell]]:
    """Return a row of cells for each element. Each column is filled from the field of the same name."""
    return map(attrgetter(*LAYOUTS[name].columns), elements)


def _converter_rows(grid: Grid, unit_at: Mapping[str, Resource]) -> Iterator[Sequence[_Cell]]:
    """Return a row for each converter, or one for each of its operating points."""
    whole_of = {end.bus: one for one in grid.converters for end in one.outputs if end.bus in grid.drawn_from}
    for converter in grid.converters:
        if converter.outputs[0].bus in whole_of:
            continue
        whole = whole_of.get(converter.from_bus, converter)
        unit, outputs = unit_at[whole.id], [cell for output in converter.outputs for cell in output]
        if len(converter.outputs) > len(OUTPUT_COLUMNS):
            problem = f"it feeds {len(converter.outputs)} buses"
            remedy = "in converters.csv, a converter can feed at most three buses"
            raise GridError(grid.name, label(whole), problem, remedy)
        blank = [None] * (2 * len(OUTPUT_COLUMNS) - len(outputs))
        yield (
            whole.id,
            unit.kind,
            whole.from_bus,
            unit.max_mw,
            *outputs,
            *blank,
            unit.in_service,
            unit.min_mw or None,
            unit.saved_mw,
            unit.co2_t_per_mwh,
            unit.has_withdrawal_cost,
        )


def cells_of(element: Bus | Branch | ControllableLink) -> dict[str, _Cell]:
    """Return the row of an element by column."""
    if isinstance(element, Bus):
        return dict(zip(LAYOUTS["buses.csv"].columns, _BUS_CELLS(element), strict=True))
    if isinstance(element, Branch):
        return dict(zip(LAYOUTS["branches.csv"].columns, _branch_cells(element), strict=True))
    return dict(zip(LAYOUTS["links.csv"].columns, _link_cells(element), strict=True))


def _link_cells(link: ControllableLink) -> Sequence[_Cell]:
    return *_LINK_CELLS(link), None, link.saved_mw, link.outage_rate, link.repair_h


def _branch_cells(branch: Branch) -> Sequence[_Cell]:
    reverse: Sequence[_Cell] = branch.reverse or (None, None, None)
    if branch.reverse == (None, None, None):
        reverse = (UNLIMITED,) * 3
    columns = LAYOUTS["branches.csv"].columns
    plain = attrgetter(*columns[:7]), attrgetter(*columns[columns.index("angle_min_deg") :])
    before, after = (cells(branch) for cells in plain)
    return (*before, *branch.ratings, *reverse, *after)


def _written(cell: _Cell) -> str | float:
    match cell:
        case None:
            return ""
        case bool():
            return "true" if cell else "false"
        case str():
            return cell
        case _:
            return float(cell)
