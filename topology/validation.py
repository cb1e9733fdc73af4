"""Checks a grid before anything is computed from it. Validation stops at the first error, but not at warnings.

Every reader of grid files runs these checks, so its callers need not repeat them.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.text import count_of, suggestion
from topology import codes
from topology.errors import GridError
from topology.errors import counted as counted
from topology.grid import (
    ELECTRICITY,
    HIGHEST_EFFICIENCY,
    LINK_LOSSES,
    Branch,
    Bus,
    ControllableLink,
    Converter,
    Grid,
    Interface,
    NamedOutage,
    Ratings,
    Resource,
    StoreRow,
)
from topology.units import LARGEST_WEIGHT

Element = Bus | Branch | Resource | ControllableLink | Converter | Interface | NamedOutage


class _Kind(NamedTuple):
    """What errors call a kind of element, and its fields with texts and with numbers."""

    word: str
    texts: str = "id"
    numbers: str = ""


_KINDS: Mapping[type, _Kind] = {
    Bus: _Kind("bus", "id area name carrier", "demand_mw shunt_mw base_kv latitude_deg longitude_deg"),
    Branch: _Kind("branch", "id", "resistance_pu reactance_pu tap shift_deg angle_min_deg angle_max_deg"),
    Resource: _Kind("unit", "id carrier kind", "min_mw max_mw ramp_mw_per_h"),
    ControllableLink: _Kind("link", "id owner", "min_mw max_mw"),
    Converter: _Kind("converter"),
    Interface: _Kind("interface", "id", "min_mw max_mw"),
    NamedOutage: _Kind("outage"),
}
SHORTEST_REPAIR_H = 0.1
_MAY_BE_EMPTY = frozenset({"name", "owner"})


class _Problem(NamedTuple):
    where: str
    problem: str
    remedy: str


def validate(grid: Grid, *, any_converter: bool = False) -> tuple[Diagnostic, ...]:
    """Raise GridError for the first problem that makes the grid unusable.

    Return one-line warnings about everything that is only suspicious. With `any_converter`, converters may run
    backwards, have several inputs, or feed their own carrier. In a table that was typed, these are likely mistakes.
    """
    problem = next(_problems(grid, any_converter), None)
    if problem is not None:
        raise GridError(grid.name, *problem)
    return tuple(_warnings(grid))


def validate_source(
    grid: Grid, places: Mapping[str, tuple[str, str]], *, any_converter: bool = False
) -> tuple[Diagnostic, ...]:
    """Validate a grid that was read from files, so that errors name the file and the row.

    `places` maps the `label` of each element to its file and row.
    """
    try:
        return validate(grid, any_converter=any_converter)
    except GridError as error:
        source, row = places.get(error.where, (error.source, ""))
        where = ": ".join(part for part in (row, error.where) if part)
        raise GridError(source, where, error.problem, error.remedy) from None


def outage_rate_problem(grid: Grid) -> GridError | None:
    """Return the first error in the data of forced outages. A market does not need them, so `validate` only warns."""
    elements: tuple[Resource | Branch | ControllableLink, ...] = (*grid.resources, *grid.branches, *grid.links)
    for element in elements:
        rate = element.outage_rate
        if rate == 0 or (rate is None and not element.repair_h):
            continue
        for column, value in (("outage_rate", rate), ("repair_h", element.repair_h)):
            if value and math.isnan(value):
                remedy = "write it without a unit or a thousands separator, such as 0.04 for 4 %"
                return GridError(grid.name, label(element), f"{column} is not a plain number", remedy)
        if rate is None or not 0 < rate < 1:
            problem = "it has a repair_h, but no outage_rate" if rate is None else f"outage_rate is {rate:g}"
            return GridError(grid.name, label(element), problem, "give a share of the time, such as 0.04 for 4 %, or 0")
        if element.repair_h is None or not SHORTEST_REPAIR_H <= element.repair_h < math.inf:
            problem = "repair_h is missing" if element.repair_h is None else f"repair_h is {element.repair_h:g}"
            remedy = f"give the mean hours of an outage, at least {SHORTEST_REPAIR_H}"
            return GridError(grid.name, label(element), problem, remedy)
    return None


def has_unusual_converter(grid: Grid) -> bool:
    """Return whether a grid is valid only with `any_converter`."""
    return any(problem for converter in grid.converters for problem in _unusual_conversions(converter, grid))


def label(element: Element) -> str:
    """Return the name of an element in errors, such as `bus 101` or `branch 7 (101-102)`."""
    return element.label if isinstance(element, Branch) else f"{_KINDS[type(element)].word} {element.id}"


def _problems(grid: Grid, any_converter: bool) -> Iterator[_Problem]:
    if not _is_line(grid.name):
        yield _Problem("", "the name of the grid is empty or has a line break", "give it a one-line name")
    if not grid.buses:
        yield _Problem("", "the grid has no bus", "give at least one bus")
    if not (math.isfinite(grid.base_mva) and grid.base_mva > 0):
        yield _Problem("base_mva", f"is {grid.base_mva}", "give a positive number of MVA, such as 100")
    collections: tuple[Sequence[Element], ...] = (
        grid.buses,
        grid.branches,
        grid.links,
        grid.converters,
        grid.resources,
        grid.interfaces,
        grid.named_outages,
    )
    for elements in collections:
        yield from _text_problems(elements)
        yield from _duplicates(elements)
        yield from _number_problems(elements)
    for bus in grid.buses:
        yield from _position_problems(bus)
    yield from _unknown_buses(grid)
    yield from _carrier_problems(grid)
    for converter in grid.converters:
        yield from _converter_problems(converter, grid)
        if not any_converter:
            yield from _unusual_conversions(converter, grid)
    for branch in grid.branches:
        yield from _branch_problems(branch)
    yield from _interface_problems(grid)
    yield from _outage_problems(grid) if grid.named_outages else ()
    limited: tuple[Resource | ControllableLink, ...] = (*grid.resources, *grid.links)
    for element in limited:
        # Published cases keep stale limits on units that are out of service.
        if element.in_service and element.min_mw > element.max_mw:
            problem = f"min_mw {element.min_mw:g} is above max_mw {element.max_mw:g}"
            yield _Problem(label(element), problem, "swap or correct the two limits")


def _interface_problems(grid: Grid) -> Iterator[_Problem]:
    known = {branch.id for branch in grid.branches} if grid.interfaces else set()
    for interface in grid.interfaces:
        where, low_mw, high_mw, seen = label(interface), interface.min_mw, interface.max_mw, set()
        if not interface.weights:
            yield _Problem(where, "it has no branch", "list its branches")
        for branch, weight in interface.weights:
            if branch not in known:
                yield _Problem(where, f"there is no branch {branch}{suggestion(branch, known)}", "correct the id")
            if branch in seen:
                yield _Problem(where, f"branch {branch} is listed twice", "keep one, with the sum of both weights")
            if not abs(weight) <= LARGEST_WEIGHT:
                remedy = f"divide all weights and limits, so that no weight exceeds {LARGEST_WEIGHT}"
                yield _Problem(where, f"the weight of branch {branch} is {weight:g}", remedy)
            seen.add(branch)
        if low_mw is not None and high_mw is not None and low_mw > high_mw:
            yield _Problem(where, f"min_mw {low_mw:g} is above max_mw {high_mw:g}", "swap or correct the two limits")


def _outage_problems(grid: Grid) -> Iterator[_Problem]:
    electric = {bus.id for bus in grid.buses if bus.carrier == ELECTRICITY}
    known = {
        "branch": {one.id for one in grid.branches if one.from_bus in electric},
        "link": {one.id for one in grid.links if one.from_bus in electric},
        "unit": {one.id for one in grid.resources if one.bus in electric},
    }
    taken = {"n-1", *(name for one in grid.branches for name in (one.id, one.outage_group))}
    for outage in grid.named_outages:
        if outage.id in taken:
            yield _Problem(label(outage), "`security` already gives this name a meaning", "choose another id")
        for kind, name in outage.elements:
            if name not in known[kind]:
                problem = f"there is no electric {kind} {name}{suggestion(name, known[kind])}"
                yield _Problem(label(outage), problem, "correct the element or its kind")


def _text_problems(elements: Iterable[Element]) -> Iterator[_Problem]:
    for element in elements:
        for field in _KINDS[type(element)].texts.split():
            value: str = getattr(element, field)
            if not _is_line(value) and not (value == "" and field in _MAY_BE_EMPTY):
                where = f"{type(element).__name__} {element.id!r}"
                yield _Problem(where, f"{field} {value!r} is empty or has a line break", "give it a one-line text")


def _is_line(text: str) -> bool:
    return text.splitlines() == [text]


def _duplicates(elements: Iterable[Element]) -> Iterator[_Problem]:
    seen: set[str] = set()
    for element in elements:
        if element.id in seen:
            yield _Problem(label(element), f"id {element.id} is used twice", "give each its own id, or remove one")
        seen.add(element.id)


def _number_problems(elements: Iterable[Element]) -> Iterator[_Problem]:
    for element in elements:
        numbers = [(field, getattr(element, field)) for field in _KINDS[type(element)].numbers.split()]
        if isinstance(element, Branch):
            numbers += _ratings(element)
        for field, value in numbers:
            if value is not None and not math.isfinite(value):
                yield _Problem(label(element), f"{field} is {value}", "give a finite number")


def _position_problems(bus: Bus) -> Iterator[_Problem]:
    latitude, longitude = bus.latitude_deg, bus.longitude_deg
    if latitude is None and longitude is None:
        return
    if latitude is None or longitude is None:
        yield _Problem(label(bus), "only one of latitude and longitude is given", "give both or neither")
    elif abs(latitude) > 90 or abs(longitude) > 180:
        problem = f"latitude {latitude:g} and longitude {longitude:g} are not a place on Earth"
        yield _Problem(label(bus), problem, "give degrees: latitude from -90 to 90, longitude from -180 to 180")


def _unknown_buses(grid: Grid) -> Iterator[_Problem]:
    connections: tuple[Branch | ControllableLink, ...] = (*grid.branches, *grid.links)
    ends: list[tuple[Element, str]] = [(line, bus) for line in connections for bus in (line.from_bus, line.to_bus)]
    for converter in grid.converters:
        ends += ((converter, bus) for bus in (converter.from_bus, *(output.bus for output in converter.outputs)))
    ends += ((unit, unit.bus) for unit in grid.resources)
    for element, bus in ends:
        if bus not in (grid.site_position if isinstance(element, Resource) else grid.bus_position):
            yield _Problem(label(element), f"bus {bus!r} does not exist", "add the bus or correct the id")


def _carrier_problems(grid: Grid) -> Iterator[_Problem]:
    """Check that units, branches and links have the carrier of their buses, and that pipes form no loops."""
    carrier_of = grid.carrier_of
    for unit in grid.resources:
        if unit.in_service and unit.carrier != carrier_of[unit.bus]:
            problem = f"its carrier is {unit.carrier}, but bus {unit.bus} has {carrier_of[unit.bus]}"
            yield _Problem(label(unit), problem, "correct the carrier or the bus, or declare the unit out of service")
    connections: tuple[Branch | ControllableLink, ...] = (*grid.branches, *grid.links)
    for element in connections:
        carriers = carrier_of[element.from_bus], carrier_of[element.to_bus]
        if carriers[0] != carriers[1]:
            remedy = "correct from_bus or to_bus, or declare a converter between the two"
            yield _Problem(label(element), f"it connects {carriers[0]} to {carriers[1]}", remedy)
    yield from _loops_of_pipes(grid)


def _loops_of_pipes(grid: Grid) -> Iterator[_Problem]:
    """Report pipes that close a loop. Flows in a loop would depend on reactances, which pipes do not have."""
    if all(carrier == ELECTRICITY for carrier in grid.carrier_of.values()):
        return
    from networkx.utils import UnionFind  # Imported lazily: most grids never need networkx, which is slow to load.

    joined = UnionFind(grid.bus_position)
    for branch in grid.branches:
        carrier = grid.carrier_of[branch.from_bus]
        if not branch.in_service or carrier == ELECTRICITY:
            continue
        if joined[branch.from_bus] == joined[branch.to_bus]:
            remedy = "declare one pipe of the loop as a link, which the market controls"
            yield _Problem(branch.label, f"it closes a loop of {carrier} pipes", remedy)
        joined.union(branch.from_bus, branch.to_bus)


def _converter_problems(converter: Converter, grid: Grid) -> Iterator[_Problem]:
    where = label(converter)
    if converter.id in grid.bus_position:
        yield _Problem(where, f"a bus is named {converter.id}, too", "give the converter another id")
    if not any(unit.bus == converter.id for unit in grid.resources):
        yield _Problem(where, "it has no unit that offers its power", "add a resource whose bus is the converter")
    for bus, efficiency in converter.outputs:
        if not abs(efficiency) <= HIGHEST_EFFICIENCY:
            yield _wrong_efficiency(where, bus, efficiency)


def _wrong_efficiency(where: str, bus: str, efficiency: float) -> _Problem:
    problem = f"its efficiency at bus {bus} is {efficiency:g}"
    return _Problem(where, problem, f"give a number above 0, and at most {HIGHEST_EFFICIENCY}")


def _unusual_conversions(converter: Converter, grid: Grid) -> Iterator[_Problem]:
    where, carrier_of = label(converter), grid.carrier_of
    drawn = carrier_of[grid.drawn_from.get(converter.from_bus, converter.from_bus)]
    is_link = any(unit.bus == converter.id and unit.kind == LINK_LOSSES for unit in grid.resources)
    if is_link and sum(output.efficiency for output in converter.outputs) > 1:
        yield _Problem(where, "the link would create energy", "give an efficiency of at most 1")
    for bus, efficiency in converter.outputs:
        if carrier_of[bus] == drawn and not is_link:
            problem = f"it turns {drawn} into {drawn}"
            yield _Problem(where, problem, "correct a bus or its carrier, or declare a link instead")
        if efficiency <= 0:
            yield _wrong_efficiency(where, bus, efficiency)
    for unit in grid.resources:
        if unit.bus == converter.id and unit.min_mw < 0:
            yield _Problem(label(unit), "a converter cannot run in reverse", "give a min_mw of 0 or more")


def _branch_problems(branch: Branch) -> Iterator[_Problem]:
    if branch.from_bus == branch.to_bus:
        yield _Problem(branch.label, "it connects a bus to itself", "correct one of its buses or remove the branch")
    if branch.tap <= 0:
        yield _Problem(branch.label, f"tap {branch.tap:g} is not positive", "give the turns ratio, 1 if nominal")
    for field, value in _ratings(branch):
        if value is not None and value < 0:
            yield _Problem(branch.label, f"{field} {value:g} is negative", "give a rating of 0 or more")
    if (ends_deg := branch.shift_range_deg) and not -360 <= ends_deg[0] <= ends_deg[1] <= 360:
        problem = f"its phase shift cannot range from {ends_deg[0]:g} to {ends_deg[1]:g} degrees"
        yield _Problem(branch.label, problem, "correct shift_min_deg or shift_max_deg")
    low, high = branch.angle_min_deg, branch.angle_max_deg
    if low is not None and high is not None and low > high:
        problem = f"angle_min_deg {low:g} is above angle_max_deg {high:g}"
        yield _Problem(branch.label, problem, "swap or correct the two limits")


def _ratings(branch: Branch) -> list[tuple[str, float | None]]:
    ratings = [(f"ratings.{field}", value) for field, value in zip(Ratings._fields, branch.ratings, strict=True)]
    ratings.append(("nameplate_mva", branch.nameplate_mva))
    if branch.reverse is not None:
        ratings += [(f"reverse.{field}", value) for field, value in zip(Ratings._fields, branch.reverse, strict=True)]
    return ratings


def _warnings(grid: Grid) -> Iterator[Diagnostic]:
    yield from _unserved_islands(grid)
    couplers = [b.id for b in grid.branches if b.in_service and b.reactance_pu == 0]
    if couplers:
        problem = "[branch has|branches have] no reactance, and [is a bus coupler|are bus couplers]"
        yield codes.ZERO_REACTANCE.counted(problem, couplers)
    unlimited = [b.id for b in grid.branches if b.in_service and b.ratings.normal_mw is None]
    if unlimited:
        yield codes.WITHOUT_LIMIT.counted("[branch|branches] without a normal rating [is|are] unlimited", unlimited)
    closed = [b.id for b in grid.branches if b.in_service and 0 in (b.ratings.normal_mw, (b.reverse or b.ratings)[0])]
    if closed:
        problem = "[branch carries|branches carry] nothing, as [its|their] normal rating is 0 (blank means unlimited)"
        yield codes.ZERO_RATING.counted(problem, closed)
    if free := [one.id for one in grid.interfaces if one.min_mw is None and one.max_mw is None]:
        yield codes.WITHOUT_LIMIT.counted("[interface has|interfaces have] no limit", free)
    if error := outage_rate_problem(grid):
        yield codes.OUTAGE_RATE_UNUSABLE(
            f"{error.where}: {error.problem}", [error.where], f"for `adequacy`, {error.remedy}"
        )


def _unserved_islands(grid: Grid) -> Iterator[Diagnostic]:
    supplied = {unit.bus for unit in grid.resources if unit.in_service and unit.max_mw > 0}
    supplied |= {output.bus for one in grid.converters if one.id in supplied for output in one.outputs}
    for link in grid.links:
        if link.in_service:
            supplied.update((link.from_bus, link.to_bus))
    load_mw = {bus.id: bus.demand_mw + bus.shunt_mw for bus in grid.buses}
    for island in grid.islands:
        if not island.isdisjoint(supplied):
            continue
        total_mw = math.fsum(load_mw[bus] for bus in island)
        if total_mw > 0:
            first = min(island, key=grid.bus_position.__getitem__)
            size = count_of(len(island), "[bus|buses]")
            yield codes.ISLAND_WITHOUT_SUPPLY(
                f"the island that contains bus {first} ({size}) has {total_mw:g} MW of demand, but "
                "no unit in service and no link: only a store can serve its load",
                [first],
            )


def store_remedy(store: StoreRow, grid: Grid) -> str:
    """Return how to correct a store, or an empty text if it is valid."""
    return store_values_remedy(store) if store.bus in grid.bus_position else "give a bus that exists"


def store_values_remedy(store: StoreRow) -> str:
    """Return how to correct the numbers of a store, or an empty text if they are valid."""
    efficiencies = store.charge_efficiency, store.discharge_efficiency
    sizes = store._replace(inflow_mw=abs(store.inflow_mw))[2:]  # A negative inflow is energy that the owner uses.
    rules = {
        "give finite numbers of 0 or more": all(0 <= value < math.inf for value in sizes),
        "give a capacity above 0": store.max_mwh > 0,
        "initial and minimum energy must fit its capacity": max(store.initial_mwh, store.min_mwh) <= store.max_mwh,
        "give efficiencies above 0, and at most 1": all(0 < one <= 1 for one in efficiencies),
        "give a loss below 1": store.loss_per_h < 1,
    }
    return next((remedy for remedy, holds in rules.items() if not holds), "")
