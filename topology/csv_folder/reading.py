"""Builds a case from the rows of its files.

Each value is checked as it is read, so that an error names the file, the line, and what to write instead.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import get_args

from gridaccord_base.diagnostics import without
from gridaccord_base.grouping import grouped
from topology import codes
from topology.account import OTHER_FILES, Account, Entry, Use, reported
from topology.composites import Mix, lossy_link, mix
from topology.csv_folder.batteries import with_batteries_settled
from topology.csv_folder.commitment import with_commitment
from topology.csv_folder.costs import read_costs
from topology.csv_folder.layout import (
    ACTUAL,
    BORDERS,
    LAYOUTS,
    OUTPUT_COLUMNS,
    SERIES,
    SHIFT_KEYS,
    WH_PER_KWH,
)
from topology.csv_folder.misnamed import file_warning, meant_files
from topology.csv_folder.reactive import FOLDER as REACTIVE_FOLDER
from topology.csv_folder.reactive import with_reactive
from topology.csv_folder.rows import Folder, Row, csv_files
from topology.csv_folder.series import series_in, with_actual
from topology.errors import GridError
from topology.grid import (
    DEFAULT_CONVENTION,
    ELECTRICITY,
    Branch,
    Bus,
    Case,
    ControllableLink,
    Convention,
    Grid,
    Interface,
    Measure,
    NamedOutage,
    Output,
    Ratings,
    Resource,
    StoreRow,
    UnitStore,
)
from topology.tables.numbers import CellError
from topology.tables.text import DateOrder, DecimalMark, Notation, keyword
from topology.tables.times import time_zone
from topology.validation import Element, label, store_remedy, validate_source

_PIPE_REACTANCE_PU = 0.1
"""Pipes form no loops, so the flows do not depend on this value."""
_NOWHERE = Bus("")
"""A placeholder for an unknown bus. Validation reports the error later."""
_KEYS = (
    "base_mva",
    "name",
    "convention",
    "time_zone",
    "date_order",
    "decimal",
    "encoding",
    "converters",
    "costs",
    "store_names",
)
_USUAL_BASE_MVA = 100.0
_READ_APART = ("system.csv", "carriers.csv", SERIES)
_KNOWN_FILES = (*LAYOUTS, ACTUAL)
_MISNAMED_FILES = "misnamed files"


def read_csv_folder(path: Path) -> Case:
    """Read the case in the folder at `path`.

    Tie-lines come after the other branches. Costs are in the order of the units.
    """
    if not path.is_dir():
        raise GridError(str(path), "", "is not a folder", "give the folder that holds buses.csv")
    folder = Folder(path, Notation(how_to_set="set {key} to {value} in system.csv"))
    system = _system(folder)
    folder.notation = _notation(system, folder.notation)
    carrier_rows = folder.rows("carriers.csv")
    measures = _measures(carrier_rows)
    tables = {name: folder.rows(name, measures) for name in LAYOUTS if name not in _READ_APART}
    branch_rows, pipe_rows = tables["branches.csv"] + tables["tie_lines.csv"], tables["pipes.csv"]
    buses = _with_heat_losses(map(bus_of_row, tables["buses.csv"]), pipe_rows)
    bus_of = {bus.id: bus for bus in buses}
    for row in carrier_rows:
        row.known("carrier", {bus.carrier for bus in buses})
    units = [_unit(row, bus_of) for row in tables["units.csv"]]
    links = [(row, mixed) for row in tables["links.csv"] for mixed in _link_parts(row, bus_of)]
    mixes = [*_converters(tables["converters.csv"], bus_of), *(([row], mixed) for row, mixed in links if mixed.units)]
    interfaces = _interfaces(tables["interfaces.csv"], {row.text("id") for row in (*branch_rows, *pipe_rows)})
    outages = _outages(tables["contingencies.csv"])
    grid = Grid(
        name=system["name"].text("name") if "name" in system else path.resolve().name,
        base_mva=system["base_mva"].number("base_mva") if "base_mva" in system else _USUAL_BASE_MVA,
        buses=(*buses, *(bus for _, mixed in mixes for bus in mixed.inside)),
        branches=(*map(branch_of_row, branch_rows), *(_pipe(row, bus_of) for row in pipe_rows)),
        resources=(*units, *(unit for _, mixed in mixes for unit in mixed.units)),
        links=tuple(link for _, mixed in links for link in mixed.links),
        converters=tuple(converter for _, mixed in mixes for converter in mixed.converters),
        measures=measures,
        convention=_choice(system, "convention", get_args(Convention)) or DEFAULT_CONVENTION,
        interfaces=tuple(interfaces),
        named_outages=tuple(outages),
        shift_keys=_amounts(tables[SHIFT_KEYS], "share", lambda row: row.known("bus", bus_of)),
        borders=_amounts(tables[BORDERS], "max_mw", lambda row: (row.text("from_zone"), row.text("to_zone"))),
    )
    if "base_mva" not in system:
        _check_needs_no_base(grid, folder)
    converter_rows = [row for rows, _ in mixes for row in rows]
    unit_rows = (*tables["units.csv"], *converter_rows)
    rows = (*tables["buses.csv"], *branch_rows, *pipe_rows, *unit_rows, *converter_rows, *(row for row, _ in links))
    elements: tuple[Element, ...] = (*buses, *grid.branches, *grid.resources, *grid.converters, *grid.links)
    places = {label(element): row.place for element, row in zip(elements, rows, strict=True)}
    places |= {label(one): row.place for found in (interfaces, outages) for one, row in found.items()}
    places |= {"": (str(path / "buses.csv"), ""), "base_mva": (str(path / "system.csv"), "")}
    problems = validate_source(grid, places, any_converter=_choice(system, "converters", ("usual", "any")) == "any")
    costs = read_costs(grid, tables["costs.csv"], tables["cost_polynomials.csv"])
    stores = _stores(grid, tables["stores.csv"])
    series = series_in(folder, grid, stores)
    assumed = _choice(system, "costs", ("given", "assumed")) == "assumed"
    case = Case(grid, costs, series, stores=stores, costs_assumed=assumed, time_zone=folder.notation.time_zone or "")
    if _choice(system, "store_names", ("prefixed", "ids")) == "ids":
        batteries = tuple(UnitStore(*store) for store in stores if store.id in grid.resource_names)
        others = tuple(UnitStore(*store) for store in stores if store.id not in grid.resource_names)
        case = with_batteries_settled(replace(case, stores=others, batteries=batteries))
    case = folder.entered(_with_other_files(case, path, meant_files(path, _KNOWN_FILES)))
    case = with_actual(replace(case, warnings=(*case.warnings, *problems)), path, folder.notation)
    return with_reactive(with_commitment(case, path, folder.notation), path)


def _with_other_files(case: Case, path: Path, misnamed: Mapping[str, str], used: Container[str] = ()) -> Case:
    """Return the case with the account of the files that nothing reads, and with the warnings about them."""
    unknown = (file.name for name, file in csv_files(path).items() if name not in _KNOWN_FILES)
    account = Account()
    account.add(Use.UNUSED, OTHER_FILES, "", (name for name in unknown if name not in used and name not in misnamed))
    entries = (Entry(_MISNAMED_FILES, "", Use.UNUSED, 1, (name,)) for name in misnamed)
    doubts = (file_warning(codes.MISNAMED_FILE, name, meant) for name, meant in misnamed.items())
    case = replace(case, account=(*case.account, *entries), warnings=(*case.warnings, *doubts))
    return case.with_account(account.entries)


def with_unread_tables(case: Case, path: Path) -> Case:
    """Return a case of another format with a warning about each table beside it that only a CSV case can have."""
    folder = Folder(path, Notation())
    if "buses.csv" in folder.files:
        return case
    remedy = "write the case as a folder with `gridaccord convert`, and move the file there"
    doubts = []
    for name in sorted(folder.files.keys() & LAYOUTS.keys() - {*_READ_APART}):
        # A file with other columns belongs to another tool.
        with suppress(GridError):
            if folder.rows(name):
                doubts.append(codes.MISNAMED_FILE(f"{name} is not read beside a case of this format", [name], remedy))
    return replace(case, warnings=(*case.warnings, *doubts))


def with_files_used(case: Case, path: Path, names: Container[str]) -> Case:
    """Return the case of a folder without the warning that it ignores these files, whose series a scenario reads."""
    if not (outdated := [entry for entry in case.account if entry.kind in (OTHER_FILES, _MISNAMED_FILES)]):
        return case
    account = tuple(entry for entry in case.account if entry not in outdated)
    stale = {(warning.code, warning.subjects) for warning in reported(outdated)}
    warnings = (warning for warning in case.diagnostics if (warning.code, warning.subjects) not in stale)
    suspects = {entry.examples[0] for entry in outdated if entry.kind == _MISNAMED_FILES}
    misnamed = {
        name: meant
        for name, meant in meant_files(path, _KNOWN_FILES).items()
        if name in suspects and name not in names and meant != SERIES
    }
    case = replace(case, account=account, warnings=without(warnings, codes.MISNAMED_FILE))
    return _with_other_files(case, path, misnamed, names)


def _interfaces(rows: Iterable[Row], branches: Container[str]) -> dict[Interface, Row]:
    """Return each interface with its first row. It has a row for each branch, and any of these can give its limits."""
    rows_of = grouped((row.text("id"), row) for row in rows)
    found = {}
    for name, own in rows_of.items():
        weights = tuple((row.known("branch", branches), row.number("weight", 1.0)) for row in own)
        found[Interface(name, weights, _shared_limit(own, "min_mw"), _shared_limit(own, "max_mw"))] = own[0]
    return found


def _outages(rows: Iterable[Row]) -> dict[NamedOutage, Row]:
    """Return each outage with its first row. It has a row for each element that fails."""
    rows_of = grouped((row.text("id"), row) for row in rows)
    kinds, found = ("branch", "link", "unit"), {}
    for name, own in rows_of.items():
        failing = (tuple(row.text("element") for row in own if row.choice("kind", kinds) == kind) for kind in kinds)
        found[NamedOutage(name, *failing)] = own[0]
    return found


def _amounts[Key](rows: Iterable[Row], column: str, key_of: Callable[[Row], Key]) -> tuple[tuple[Key, float], ...]:
    """Return the key of each row, which must be distinct, and its number, which must not be negative."""
    found: dict[Key, Row] = {}
    for row in rows:
        if (first := found.setdefault(key_of(row), row)) is not row:
            raise row.error(f"line {first.line} has given this {column} already", "keep one of the two rows")
        if row.number(column) < 0:
            raise row.error(f"{column} {row.text(column)} is negative", "give 0 or more")
    return tuple((key, row.number(column)) for key, row in found.items())


def _shared_limit(rows: Iterable[Row], column: str) -> float | None:
    given = [row for row in rows if row.cells.get(column)]
    for row in given:
        if row.limit(column) != given[0].limit(column):
            problem = f"{column} is {row.cells[column]}, but {given[0].cells[column]} in line {given[0].line}"
            raise row.error(f"interface {row.text('id')}: {problem}", "give each limit of an interface once")
    return given[0].limit(column) if given else None


def _stores(grid: Grid, rows: Iterable[Row]) -> tuple[StoreRow, ...]:
    found: dict[str, StoreRow] = {}
    for row in rows:
        numbers = (row.number(column, StoreRow._field_defaults.get(column)) for column in StoreRow._fields[2:-1])
        store = StoreRow._make((row.text("id"), row.text("bus"), *numbers, row.flag("cyclic", False)))
        if remedy := "give each store its own id" if store.id in found else store_remedy(store, grid):
            raise row.error(f"store {store.id} is not valid", remedy)
        found[store.id] = store
    return tuple(found.values())


def _system(folder: Folder) -> dict[str, Row]:
    """Return a row for each key of `system.csv`. Its only column has the name of the key."""
    given: dict[str, Row] = {}
    for row in folder.rows("system.csv"):
        key = keyword(row.text("key"))
        if key not in _KEYS:
            raise row.error(f"key {row.text('key')!r} is unknown", f"use {', '.join(_KEYS)}")
        if key in given:
            raise row.error(f"key {key!r} is given twice", "keep one of the two")
        given[key] = replace(row, cells={key: row.cells["value"]})
    return given


def _check_needs_no_base(grid: Grid, folder: Folder) -> None:
    """Raise GridError if the base power matters. Flows need only ratios of reactances, unlike losses and angles."""
    has_losses_or_angles = any(
        branch.resistance_pu
        or any((branch.shift_deg, branch.shift_min_deg, branch.shift_max_deg))
        or any((branch.angle_min_deg, branch.angle_max_deg))
        for branch in grid.branches
    )
    if has_losses_or_angles or (folder.path / REACTIVE_FOLDER).is_dir():
        problem = "key 'base_mva' is missing" if "system.csv" in folder.files else "the file is missing"
        remedy = "resistances, angles and AC data need a line such as base_mva,100, below the header key,value"
        raise GridError(str(folder.path / "system.csv"), "", problem, remedy)


def _choice[Choice: str](system: Mapping[str, Row], key: str, choices: Sequence[Choice]) -> Choice | None:
    return system[key].choice(key, choices) if key in system else None


def _notation(system: Mapping[str, Row], usual: Notation) -> Notation:
    zone, encoding = (system[key].text(key) if key in system else None for key in ("time_zone", "encoding"))
    try:
        time_zone(zone or "UTC")
    except CellError as error:
        raise system["time_zone"].error(f"{zone!r} {error.problem}", error.remedy) from None
    return usual._replace(
        decimal=_choice(system, "decimal", get_args(DecimalMark)),
        date_order=_choice(system, "date_order", get_args(DateOrder)),
        time_zone=zone,
        encoding=encoding,
    )


def _measures(rows: Iterable[Row]) -> tuple[Measure, ...]:
    found: list[Measure] = []
    for row in rows:
        one = Measure(row.text("carrier"), row.text("unit"), round(row.number("kwh_per_unit") * WH_PER_KWH))
        if one.wh_per_unit < 1:
            raise row.error(f"kwh_per_unit is {row.text('kwh_per_unit')}", "give 0.001 or more")
        for other in (Measure(ELECTRICITY), *found):
            if other.carrier == one.carrier or other.unit == one.unit:
                remedy = "list each carrier once, and use distinct units, such as m3 for water and Nm3 for gas"
                raise row.error(f"{other.carrier} already has the unit {other.unit}", remedy)
        found.append(one)
    return tuple(found)


def _with_heat_losses(buses: Iterable[Bus], pipes: Iterable[Row]) -> tuple[Bus, ...]:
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


def _pipe(row: Row, bus_of: Mapping[str, Bus]) -> Branch:
    tail, head = (row.known(end, bus_of) for end in ("from_bus", "to_bus"))
    if bus_of[tail].carrier == ELECTRICITY:
        raise row.error(f"bus {tail} carries {ELECTRICITY}", "correct its carrier, or declare a line in branches.csv")
    return Branch(row.text("id"), tail, head, 0.0, _PIPE_REACTANCE_PU, ratings=Ratings(row.limit("max_mw")))


def _link_parts(row: Row, bus_of: Mapping[str, Bus]) -> Iterable[Mix]:
    """Return the grid elements that model a link. A link with invalid limits is kept whole; validation reports it."""
    link, efficiency = link_of_row(row), row.number("efficiency", 1.0)
    if efficiency == 1 or link.min_mw > link.max_mw:
        return [Mix((), (), links=(link,))]
    return lossy_link(link, efficiency, *(bus_of[row.known(end, bus_of)] for end in ("from_bus", "to_bus")))


def bus_of_row(row: Row) -> Bus:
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


def branch_of_row(row: Row) -> Branch:
    reverse_columns = [f"reverse_rating_{letter}_mw" for letter in "abc"]
    reversed_too = any(row.cells.get(column) for column in reverse_columns)
    return Branch(
        id=row.text("id"),
        from_bus=row.text("from_bus"),
        to_bus=row.text("to_bus"),
        resistance_pu=row.number("resistance_pu", 0.0),
        reactance_pu=row.number("reactance_pu"),
        tap=row.number("tap", 1.0),
        shift_deg=row.number("shift_deg", 0.0),
        ratings=Ratings(*(row.limit(f"rating_{letter}_mw") for letter in "abc")),
        reverse=Ratings(*map(row.limit, reverse_columns)) if reversed_too else None,
        angle_min_deg=row.limit("angle_min_deg"),
        angle_max_deg=row.limit("angle_max_deg"),
        in_service=row.flag("in_service", True),
        transformer=row.flag("transformer", False),
        outage_group=row.text("outage_group", ""),
        shift_min_deg=row.optional("shift_min_deg"),
        shift_max_deg=row.optional("shift_max_deg"),
        nameplate_mva=row.limit("nameplate_mva"),
        outage_rate=row.lenient("outage_rate"),
        repair_h=row.lenient("repair_h"),
    )


def link_of_row(row: Row) -> ControllableLink:
    return ControllableLink(
        id=row.text("id"),
        from_bus=row.text("from_bus"),
        to_bus=row.text("to_bus"),
        min_mw=row.number("min_mw"),
        max_mw=row.number("max_mw"),
        owner=row.text("owner", ""),
        saved_mw=row.optional("saved_mw"),
        in_service=row.flag("in_service", True),
        outage_rate=row.lenient("outage_rate"),
        repair_h=row.lenient("repair_h"),
    )


def _unit(row: Row, bus_of: Mapping[str, Bus]) -> Resource:
    return Resource(
        id=row.text("id"),
        bus=row.text("bus"),
        min_mw=row.number("min_mw"),
        max_mw=row.number("max_mw"),
        carrier=row.text("carrier", bus_of.get(row.text("bus"), _NOWHERE).carrier),
        kind=row.text("kind", "generator"),
        in_service=row.flag("in_service", True),
        ramp_mw_per_h=row.limit("ramp_mw_per_h"),
        saved_mw=row.optional("saved_mw"),
        slack=row.flag("slack", False),
        co2_t_per_mwh=row.optional("co2_t_per_mwh"),
        outage_rate=row.lenient("outage_rate"),
        repair_h=row.lenient("repair_h"),
        pickup_share=row.lenient("pickup_share"),
        has_withdrawal_cost=row.flag("has_withdrawal_cost", False),
    )


def _converters(rows: Iterable[Row], bus_of: Mapping[str, Bus]) -> Iterator[tuple[Sequence[Row], Mix]]:
    """Yield the source rows and the elements of each converter.

    Rows with the same id describe different operating points of one converter.
    """
    rows_of = grouped((row.text("id"), row) for row in rows)
    for first, *others in rows_of.values():
        _check_points(first, others)
        from_bus = first.text("from_bus")
        bus = bus_of.get(from_bus, _NOWHERE)
        unit = Resource(
            id=first.text("id"),
            bus=first.text("id"),
            min_mw=first.number("min_mw", 0.0),
            max_mw=first.number("max_mw"),
            carrier=bus.carrier,
            kind=first.text("kind", "converter"),
            in_service=first.flag("in_service", True),
            saved_mw=first.optional("saved_mw"),
            co2_t_per_mwh=first.optional("co2_t_per_mwh"),
            has_withdrawal_cost=first.flag("has_withdrawal_cost", False),
        )
        points = [_outputs(row) for row in (first, *others)]
        yield (first, first, *others) if others else (first,), mix(unit, from_bus, bus.area, points)


def _check_points(first: Row, others: Iterable[Row]) -> None:
    """Raise GridError if further operating points of a converter repeat or contradict its first row."""
    known = {_outputs(first)}
    for row in others:
        if _outputs(row) in known:
            problem = f"converter {row.text('id')}: this operating point is given twice"
            raise row.error(problem, "remove the row, or change the id if it is another converter")
        known.add(_outputs(row))
        for column in ("kind", "from_bus", "min_mw", "max_mw", "in_service", "saved_mw", "co2_t_per_mwh"):
            cell, shared = row.cells.get(column), first.cells.get(column)
            if cell and cell != shared:
                problem = f"{column} is {cell}, but {shared or 'blank'} in line {first.line}"
                remedy = "leave it blank if this row is another operating point; otherwise change the id"
                raise row.error(f"converter {row.text('id')}: {problem}", remedy)


def _outputs(row: Row) -> tuple[Output, ...]:
    first, *others = OUTPUT_COLUMNS
    given = [first, *(columns for columns in others if any(row.cells.get(column) for column in columns))]
    return tuple(Output(row.text(bus), row.number(efficiency)) for bus, efficiency in given)
