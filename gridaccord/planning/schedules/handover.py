"""The states in which committed units pass from one part of a study to the next."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from coordinator.scheduling import unit_steps
from coordinator.scheduling.model import State, Unit

UnitStates = Mapping[str, State]
"""By the name of the resource."""


def remembered(unit: Unit, state: State, parts: int = 1) -> State:
    """Return a state without the time that no rule of the unit looks back on. A period has `parts` intervals."""
    return replace(state, intervals=min(state.intervals, unit_steps.memory(unit) * parts))


def taken_over(unit: Unit, warmed_up: State, left: UnitStates) -> State:
    """Return the state that the part before has `left`.

    An equivalent state of the warm-up stays, so that a part has the same result whether or not it was told the state.
    """
    is_found = unit.name not in left or remembered(unit, warmed_up) == left[unit.name]
    return warmed_up if is_found else left[unit.name]
