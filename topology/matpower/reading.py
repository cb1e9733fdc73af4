"""Builds a case from the tables of a MATPOWER file, in case format 1 or 2."""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from itertools import repeat
from pathlib import Path

import numpy as np

from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.text import count_of
from topology import codes
from topology.csv_folder.reactive import with_usable_reactive, without_reactive
from topology.errors import GridError
from topology.grid import Branch, Bus, Case, Commitment, Grid, Ratings, Resource
from topology.matpower import binary
from topology.matpower.costs import read_costs
from topology.matpower.dc_lines import lossless_links, with_losses_and_costs
from topology.matpower.extras import account_of, reactive_of, rules_of
from topology.matpower.interfaces import interface_warnings, read_interfaces
from topology.matpower.parser import Fields, read_fields
from topology.matpower.reserves import read_reserves
from topology.matpower.tables import WIDTH, Table, table_of
from topology.tables.text import Notation, decoded
from topology.validation import Element, label, validate_source

_REQUIRED = ("version", "baseMVA", "bus", "gen", "branch")
_SLACK, _ISOLATED = "3", "4"
_BRANCH_COLUMNS_OF_FORMAT_1 = 11
_UNLIMITED_MW = 100_000.0
"""Offers are finite, so this power stands for `Inf`. If twice the demand is more, that is used instead."""
_IDLE_REACTANCE_PU = 1000.0
"""In PGLib's model, a pure resistance carries nothing, but its angle limits hold. A very weak line does the same."""
_PGLIB = re.compile(r"^function\b.*= *pglib_|^%+ +IEEE PES Power Grid Library", re.MULTILINE)


def read_matpower(path: Path) -> Case:
    """Read the case at `path`.

    Buses keep their ids. The ids of other elements come from their rows: in row 7, the branch gets the id `7`, the unit
    `gen7`, and the DC line `dc7`. Files of PGLib-OPF get the convention `pglib`, and all others `matpower`.
    """
    source = str(path)
    is_binary = path.suffix.lower() == binary.SUFFIX
    text = "" if is_binary else _text(path)
    fields = _in_format_2(source, binary.read_saved_fields(path) if is_binary else read_fields(source, text))
    tables = [table_of(source, name, fields.numbers.get(name)) for name in WIDTH]
    bus, gen, branch, gencost, dcline, dclinecost, members, limits = tables

    bus_types = list(zip(bus.ids("BUS_I"), _bus_types(bus), strict=True))
    isolated, slacks = ({name for name, kind in bus_types if kind == wanted} for wanted in (_ISOLATED, _SLACK))
    unlimited_mw = max(_UNLIMITED_MW, 2 * sum(map(abs, bus.column("PD"))))
    is_pglib = path.name.startswith("pglib_") or bool(_PGLIB.search(text))
    branches = [b for b in _branches(branch) if isolated.isdisjoint((b.from_bus, b.to_bus))]
    idle = [b.id for b in branches if is_pglib and b.in_service and b.resistance_pu and not b.reactance_pu]
    grid = Grid(
        name=path.name,
        base_mva=float(fields.numbers["baseMVA"].item()),
        buses=tuple(b for b in _buses(bus) if b.id not in isolated),
        branches=tuple(replace(b, reactance_pu=_IDLE_REACTANCE_PU) if b.id in idle else b for b in branches),
        resources=tuple(u for u in _units(gen, unlimited_mw, slacks) if u.bus not in isolated),
        links=tuple(k for k in lossless_links(dcline, unlimited_mw) if isolated.isdisjoint((k.from_bus, k.to_bus))),
        convention="pglib" if is_pglib else "matpower",
        interfaces=read_interfaces(members, limits, len(branch), {b.id for b in branches}),
    )
    problems = validate_source(grid, _places(grid, bus))
    kept = {unit.id for unit in grid.resources}
    warnings = (
        *_cost_warnings(len(gencost), len(gen)),
        *_isolation_warnings(isolated, bus, (len(branch), len(gen), len(dcline)), grid),
        *_grid_warnings(grid, idle),
        *_limit_warnings(gen, dcline, unlimited_mw),
        *interface_warnings(members, grid.interfaces),
        *problems,
    )
    case = Case(grid, tuple(cost for cost in read_costs(gencost, len(gen)) if cost.resource in kept), warnings=warnings)
    account = account_of(tables, fields.others)
    case = replace(case, commitment=Commitment(tuple(rules_of(gen, gencost, grid, account))))
    try:
        case = replace(
            case, commitment=Commitment(case.commitment.units, {}, *read_reserves(fields.numbers, gen, grid))
        )
    except GridError as error:
        problem = f"the reserves are ignored: {error.where}: {error.problem}"
        warning = codes.RESERVES_UNREADABLE(problem, ["mpc.reserves"], error.remedy)
        case = replace(case, warnings=(*case.warnings, warning))
    try:
        case = with_usable_reactive(replace(case, reactive=reactive_of(bus, gen, branch)))
    except GridError as error:
        case = without_reactive(case, error)
    case = case.with_account(account.entries)
    return with_losses_and_costs(case, dcline, read_costs(dclinecost, len(dcline)))


def read_tables(path: Path, *names: str) -> list[Table]:
    """Return these tables of a file, with the columns that a case leaves out."""
    fields = _in_format_2(str(path), read_fields(str(path), _text(path)))
    return [table_of(str(path), name, fields.numbers.get(name)) for name in names]


def _text(path: Path) -> str:
    try:
        content = path.read_bytes()
    except OSError as error:
        problem = f"cannot be read ({error.strerror})"
        raise GridError(str(path), "", problem, "give the path of a MATPOWER .m file") from None
    # Any code page is harmless in comments and names, which have no effect. In a table, a letter causes an error.
    text = decoded(content, str(path), Notation(encoding="latin-1")).text
    return re.sub(r"\r\n?", "\n", text).replace("\N{NO-BREAK SPACE}", " ")


def _in_format_2(source: str, fields: Fields) -> Fields:
    """Check that the fields are complete. Branches of format 1 get the columns for angle limits."""
    numbers, others = fields
    for name in _REQUIRED:
        if name not in numbers and name not in others:
            raise GridError(source, f"mpc.{name}", "is missing", "get a complete MATPOWER case file")
    if numbers["baseMVA"].size != 1:
        raise GridError(source, "mpc.baseMVA", "is not one number", "give a number of MVA")
    version = others["version"].strip("'\"")
    if version == "1":
        branch = np.pad(numbers["branch"][:, :_BRANCH_COLUMNS_OF_FORMAT_1], ((0, 0), (0, 2)))
        return Fields(numbers | {"branch": branch}, others)
    if version != "2":
        raise GridError(source, "mpc.version", f"is {version[:40]!r}", "save the file in case format 2")
    return fields


def _bus_types(bus: Table) -> list[str]:
    types = bus.ids("BUS_TYPE")
    for row, bus_type in enumerate(types, start=1):
        if bus_type not in ("0", "1", "2", "3", _ISOLATED):
            raise bus.error(row, f"BUS_TYPE is {bus_type}", "give 1, 2, 3, or 4 for an isolated bus")
    return types


def _buses(bus: Table) -> Iterable[Bus]:
    return map(Bus, bus.ids("BUS_I"), bus.column("PD"), bus.column("GS"), bus.ids("BUS_AREA"), bus.column("BASE_KV"))


def _branches(branch: Table) -> Iterable[Branch]:
    taps, shifts = branch.column("TAP"), branch.column("SHIFT")
    rates = (map(_rating, branch.column(name, infinite=True)) for name in ("RATE_A", "RATE_B", "RATE_C"))
    angles = list(map(_angles, branch.column("ANGMIN", infinite=True), branch.column("ANGMAX", infinite=True)))
    return map(
        Branch,
        map(str, range(1, len(branch) + 1)),
        branch.ids("F_BUS"),
        branch.ids("T_BUS"),
        branch.column("BR_R"),
        branch.column("BR_X"),
        (tap or 1.0 for tap in taps),
        shifts,
        map(Ratings, *rates),
        repeat(None),
        (low for low, _ in angles),
        (high for _, high in angles),
        (status > 0 for status in branch.column("BR_STATUS")),
        (tap != 0 or shift != 0 for tap, shift in zip(taps, shifts, strict=True)),
    )


def _rating(rate: float) -> float | None:
    return None if rate in (0, math.inf) else rate


def _angles(low: float, high: float) -> tuple[float | None, float | None]:
    """Return the angle limits, with None for "no limit". MATPOWER encodes that as two zeros or as +-360 degrees."""
    if low == 0 and high == 0:
        return None, None
    return (None if low <= -360 else low), (None if high >= 360 else high)


def _units(gen: Table, unlimited_mw: float, slacks: set[str]) -> Iterator[Resource]:
    rows = zip(gen.ids("GEN_BUS"), gen.limits(unlimited_mw), gen.column("GEN_STATUS"), gen.optional("PG"), strict=True)
    for row, (bus, limits, status, saved_mw) in enumerate(rows, start=1):
        yield Resource(f"gen{row}", bus, *limits, in_service=status > 0, saved_mw=saved_mw, slack=bus in slacks)


def _places(grid: Grid, bus: Table) -> Mapping[str, tuple[str, str]]:
    """Return the file, and the table and row, from which each element came."""

    def place(element: Element, name: str, row: str) -> tuple[str, tuple[str, str]]:
        return label(element), (bus.source, f"mpc.{name} row {row}")

    bus_row = {bus_id: str(row) for row, bus_id in enumerate(bus.ids("BUS_I"), start=1)}
    return {
        "base_mva": (bus.source, "mpc.baseMVA"),
        "": (bus.source, "mpc.bus"),
        **dict(place(b, "bus", bus_row[b.id]) for b in grid.buses),
        **dict(place(b, "branch", b.id) for b in grid.branches),
        **dict(place(unit, "gen", unit.id.removeprefix("gen")) for unit in grid.resources),
        **dict(place(link, "dcline", link.id.removeprefix("dc")) for link in grid.links),
        **{label(one): (bus.source, "mpc.if") for one in grid.interfaces},
    }


def _cost_warnings(rows: int, units: int) -> Iterator[Diagnostic]:
    if not rows:
        problem = "[generator has|generators have] no costs, because mpc.gencost is missing"
        yield codes.CASE_WITHOUT_COSTS(count_of(units, problem), ["mpc.gencost"])
    elif rows > units:
        yield codes.UNUSED_RECORD(
            f"mpc.gencost rows {units + 1} to {rows} are ignored: they are costs of reactive power", ["mpc.gencost"]
        )


def _isolation_warnings(isolated: set[str], bus: Table, rows: tuple[int, int, int], grid: Grid) -> Iterator[Diagnostic]:
    if not isolated:
        return
    problem = "isolated [bus|buses] of type 4 [is|are] left out"
    yield codes.OUT_OF_SERVICE.counted(problem, [bus_id for bus_id in bus.ids("BUS_I") if bus_id in isolated])
    counts = [count - len(left) for count, left in zip(rows, (grid.branches, grid.resources, grid.links), strict=True)]
    if any(counts):
        elements = map(count_of, counts, ("[branch|branches]", "[unit|units]", "DC [line|lines]"))
        problem = "{}, {} and {} are left out, because their bus is isolated".format(*elements)
        yield codes.OUT_OF_SERVICE(problem, sorted(isolated))


def _grid_warnings(grid: Grid, idle: list[str]) -> Iterator[Diagnostic]:
    tapped = [branch.id for branch in grid.branches if branch.tap != 1]
    shifted = [branch.id for branch in grid.branches if branch.shift_deg != 0]
    out = "[is|are] out of service"
    kinds = (
        (codes.ZERO_REACTANCE, "[branch|branches] without reactance [carries|carry] almost nothing, as in PGLib", idle),
        (codes.OUT_OF_SERVICE, f"[branch|branches] {out}", [b.id for b in grid.branches if not b.in_service]),
        (codes.FORMAT_CONVENTION, "[branch has|branches have] a tap other than 1", tapped),
        (codes.FORMAT_CONVENTION, "[branch has|branches have] a phase shift", shifted),
        (codes.OUT_OF_SERVICE, f"[generator|generators] {out}", [u.id for u in grid.resources if not u.in_service]),
        (codes.FORMAT_CONVENTION, "DC [line is|lines are] read as controllable", [link.id for link in grid.links]),
        (codes.OUT_OF_SERVICE, f"DC [line|lines] {out}", [link.id for link in grid.links if not link.in_service]),
    )
    return (code.counted(what, ids) for code, what, ids in kinds if ids)


def _limit_warnings(gen: Table, dcline: Table, unlimited_mw: float) -> Iterator[Diagnostic]:
    unlimited = [
        f"{prefix}{row}"
        for prefix, table in (("gen", gen), ("dc", dcline))
        for row, limits in enumerate(table.limits(math.inf), start=1)
        if any(map(math.isinf, limits))
    ]
    if unlimited:
        yield codes.WITHOUT_LIMIT.counted(f"infinite [limit is|limits are] taken as {unlimited_mw:,.0f} MW", unlimited)
