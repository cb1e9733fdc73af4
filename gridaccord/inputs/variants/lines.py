"""Adds, changes and removes lines. A removed line stays in the grid, out of service."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from gridaccord.inputs.variants import codes
from gridaccord.inputs.variants.columns import Factors, with_columns
from gridaccord.inputs.variants.elements import original_of, scaled, with_ac_data, with_element
from gridaccord.inputs.variants.keys import Change
from topology.composites import circuits_named
from topology.grid import Branch, Case, Interface, Ratings


class CircuitChange(Change):
    """An entry about one circuit of a line. Its `id` and its `like` mean single branches."""

    line: str

    @property
    def values(self) -> dict[str, Any]:
        return {key: value for key, value in super().values.items() if key != "line"}


def with_line(case: Case, change: Change) -> Case:
    """Return the case after an entry about a line. Its values are those of all circuits together. Raises GridError."""
    if isinstance(change, CircuitChange):
        return _with_circuit(case, change, change.line)
    circuits = circuits_named(case.grid, change.original) if change.original else []
    circuits = [line for line in circuits if line.in_service] or circuits
    if not circuits:
        return _with_circuit(case, change)
    powers = {"rating_mw": -1, "reactance_pu": 1, "resistance_pu": 1}
    own = {key: value * len(circuits) ** powers[key] for key, value in change.values.items() if key in powers}
    for number, circuit in enumerate(circuits, start=1):
        ids = {"id": circuit.id}
        if change.add:
            ids = {"like": circuit.id, "id": change.id if number == 1 else f"{change.id}:{number}"}
        case = _with_circuit(case, change.model_copy(update=own | ids), change.id if len(circuits) > 1 else "")
    return case


def _with_circuit(case: Case, change: Change, circuit_of: str = "") -> Case:
    grid = case.grid
    values = change.values
    factors: Factors = {}
    line = original_of(grid.branches, change) or Branch(change.id, "", "", 0.0, 0.0)
    if change.rating_mw is not None:
        normal_mw = line.ratings.normal_mw
        factor = change.rating_mw / normal_mw if normal_mw else None
        factors |= dict.fromkeys(("rating", "reverse_rating"), factor)
        line = _rated(line, values.pop("rating_mw"))
    if change.reactance_pu is not None:
        factors["reactance"] = None
    if angle_deg := values.pop("max_angle_deg", None):
        values |= {"angle_min_deg": -angle_deg, "angle_max_deg": angle_deg}
    line = replace(line, id=change.id, in_service=not change.remove, **values)
    if change.add:
        line = replace(line, outage_group="", circuit_of=circuit_of)
        factors["branch_in_service"] = None
        case = with_ac_data(case, change, "charging_pu", "conductance_pu", "taps", "ratios")
        case = _with_line_in_interfaces(case, line)
    grid = replace(case.grid, branches=with_element(grid.branches, line))
    return with_columns(replace(case, grid=grid), change, factors)


def _rated(line: Branch, rating_mw: float) -> Branch:
    if not line.ratings.normal_mw:
        return replace(line, ratings=Ratings(rating_mw), reverse=None)
    factor = rating_mw / line.ratings.normal_mw
    reverse = line.reverse and Ratings(**scaled(line.reverse, factor, *Ratings._fields))
    ratings = Ratings(rating_mw, **scaled(line.ratings, factor, "long_term_mw", "short_term_mw"))
    return replace(line, ratings=ratings, reverse=reverse)


def _with_line_in_interfaces(case: Case, line: Branch) -> Case:
    """Let a new line count in each interface that has a parallel one. Otherwise it would evade the limit."""
    directions = {(line.from_bus, line.to_bus): 1, (line.to_bus, line.from_bus): -1}
    direction_of = {other.id: directions.get((other.from_bus, other.to_bus), 0) for other in case.grid.branches}

    def extended(interface: Interface) -> Interface:
        terms = [(line.id, weight * direction_of[name]) for name, weight in interface.weights if direction_of[name]]
        return replace(interface, weights=(*interface.weights, *terms[:1]))

    if case.grid.interfaces and not any(direction_of.values()):
        problem = f"the new line {line.id} counts in no interface, because no line is parallel to it"
        return replace(case, warnings=(*case.warnings, codes.LINE_OUTSIDE_INTERFACES(problem, [line.id])))
    return replace(case, grid=replace(case.grid, interfaces=tuple(map(extended, case.grid.interfaces))))
