"""Applies the entries of a scenario's `changes` to a case, and checks the result."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace

from gridaccord.inputs.variants import codes
from gridaccord.inputs.variants.elements import refusal
from gridaccord.inputs.variants.keys import AC_KEYS_OF_BUS, Change
from gridaccord.inputs.variants.lines import with_line
from gridaccord.inputs.variants.links import with_link
from gridaccord.inputs.variants.stores import with_store
from gridaccord.inputs.variants.units import with_unit
from gridaccord_base.diagnostics import Diagnostic
from topology.errors import GridError
from topology.grid import Bus, BusData, Case
from topology.plausibility import check_plausibility
from topology.validation import validate


def _with_bus(case: Case, change: Change) -> Case:
    """Return the case with a new bus of electricity, which has no demand. Raises GridError."""
    if change.id in case.grid.bus_position:
        raise refusal(f"bus {change.id} exists already", "give another id")
    values = change.values
    if ac_values := {key: values.pop(key) for key in AC_KEYS_OF_BUS if key in values}:
        buses = case.reactive.buses | {change.id: BusData(**ac_values)}
        case = replace(case, reactive=replace(case.reactive, buses=buses))
    return replace(case, grid=replace(case.grid, buses=(*case.grid.buses, Bus(change.id, **values))))


_EDITORS = {"bus": _with_bus, "line": with_line, "link": with_link, "unit": with_unit, "store": with_store}


def with_changes(case: Case, changes: Mapping[int, Change], key: str = "changes") -> Case:
    """Return the case after these entries, which are given by their numbers under a `key`. Raises GridError."""
    if not changes:
        return case
    for number, change in changes.items():
        try:
            _check_name(case, change)
            doubts = [doubt.at(f"{key}[{number}]") for doubt in _doubts_about_size(case, change)]
            case = _EDITORS[change.kind](replace(case, warnings=(*case.warnings, *doubts)), change)
            warnings = validate(case.grid, any_converter=True)
        except GridError as error:
            raise GridError(f"{key}[{number}]", error.where, error.problem, error.remedy) from None
    case = check_plausibility(case, key)
    return replace(case, warnings=tuple(dict.fromkeys((*case.warnings, *warnings))))


def _doubts_about_size(case: Case, change: Change) -> Iterator[Diagnostic]:
    """Yield a warning if a new size probably gives another element than the user means."""
    key = "rating_mw" if change.kind == "line" else "max_mw"
    size_mw = change.values.get(key)
    if not size_mw or change.original is None:
        return
    original = f"{change.kind} {change.original}"
    without_size = {f"unit {unit.id}" for unit in case.grid.resources if not (unit.min_mw or unit.max_mw)}
    without_size |= {f"link {link.id}" for link in case.grid.links if not (link.min_mw or link.max_mw)}
    if original in without_size:
        if change.kind == "link" and change.min_mw is None:
            problem = f"{original} has no size to scale, so it now carries power in one direction"
            yield codes.RESIZED_LINK_ONE_WAY(problem, [change.id], codes.RESIZED_LINK_ONE_WAY.remedy)
        elif change.kind == "unit":
            problem = f"{original} has no size, and so no profile: {size_mw:,g} MW are now available at all times"
            yield codes.RESIZED_UNIT_WITHOUT_PROFILE(problem, [change.id], codes.RESIZED_UNIT_WITHOUT_PROFILE.remedy)
    elif share := case.usable_shares.get(original):
        problem = f"`{key}` is the highest power, which is {share:.3g} of the nominal size of {original}"
        nominal = f"so {size_mw:,g} MW mean a nominal size of {size_mw / share:,.5g} MW"
        remedy = f"if you meant a nominal size, multiply it by {share:.4g}"
        yield codes.SIZE_NOT_NOMINAL(f"{problem}, {nominal}", [change.id], remedy)


def _check_name(case: Case, change: Change) -> None:
    """Units and stores share the tables of reserves and of reactive power, so an id must mean only one of them."""
    if change.kind not in ("unit", "store"):
        return
    if any(battery.id == change.original for battery in case.batteries):
        problem = f"{change.original} is a battery of a single moment, which `changes` cannot follow"
        raise refusal(problem, "give the case series, or edit a copy of it")
    taken = case.grid.resource_names if change.kind == "store" else {store.id for store in case.stores}
    if change.add and change.id in taken:
        raise refusal(f"a unit and a store would share the id {change.id}", "give another id")
