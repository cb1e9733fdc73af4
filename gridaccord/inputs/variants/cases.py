"""Applies the entries of a scenario's `changes` to a case, and checks the result."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from gridaccord.inputs.variants.elements import refusal
from gridaccord.inputs.variants.keys import Change
from gridaccord.inputs.variants.lines import with_line, with_link
from gridaccord.inputs.variants.stores import with_store
from gridaccord.inputs.variants.units import with_unit
from topology.errors import GridError
from topology.grid import Case
from topology.plausibility import check_plausibility
from topology.validation import validate

_EDITORS = {"line": with_line, "link": with_link, "unit": with_unit, "store": with_store}


def with_changes(case: Case, changes: Mapping[int, Change]) -> Case:
    """Return the case after these entries, which are given by their numbers. Raises GridError."""
    if not changes:
        return case
    for number, change in changes.items():
        try:
            _check_name(case, change)
            case = _EDITORS[change.kind](case, change)
            warnings = validate(case.grid, any_converter=True)
        except GridError as error:
            raise GridError(f"changes[{number}]", error.where, error.problem, error.remedy) from None
    case = check_plausibility(case, "changes")
    return replace(case, warnings=tuple(dict.fromkeys((*case.warnings, *warnings))))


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
