"""Derives the deadlines of a market from the length of its intervals, for `intervals.timing: auto`.

Owners open their offers after gate closure, and the hub may then wait for a silent region. Both waits together take
three fifths of the time before delivery, which leaves the rest for the coupling.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from pydantic import NonNegativeInt, TypeAdapter, ValidationError

DEFAULT_DURATION_S = 3600
_SHORTEST_DURATION_S = 30
_SHORTEST_CLOSURE_S = 20
"""With less, the shortest wait would last only a few blocks."""
_LONGEST_CLOSURE_S = 900
_FORMER_KEYS = {"step_s": "step_blocks", "absent_s": "absent_blocks", "patience_s": "blocks"}


def with_derived_times(section: Mapping[str, Any]) -> dict[str, Any]:
    """Return the section `intervals` with each deadline that it omits. Raises ValueError if the times are too short."""
    seconds = TypeAdapter(NonNegativeInt).validate_python
    try:
        duration_s = seconds(section.get("duration_s", DEFAULT_DURATION_S))
        closure_s = seconds(section.get("gate_closure_s", min(2 * duration_s // 3, _LONGEST_CLOSURE_S)))
    except ValidationError:
        return dict(section)  # The check of the key itself has the better message.
    if duration_s < _SHORTEST_DURATION_S or closure_s < _SHORTEST_CLOSURE_S:
        least = f"a duration_s of at least {_SHORTEST_DURATION_S}, and a gate_closure_s of {_SHORTEST_CLOSURE_S}"
        raise ValueError(f"`timing: auto` needs {least}; raise them, or remove it and give each deadline")
    times_s = {
        "gate_closure_s": closure_s,
        "opening_s": closure_s // 5,
        "step_s": 2 * closure_s // 5,
        "absent_s": 3 * closure_s // 10,
        "billing_delay_s": duration_s // 3,
    }
    completed = _with_defaults(section, times_s)
    if isinstance(meters := section.get("tie_meters"), dict):
        completed["tie_meters"] = _with_defaults(meters, {"patience_s": duration_s // 3})
    return completed


def _with_defaults(given: Mapping[str, Any], defaults: Mapping[str, int]) -> dict[str, Any]:
    return {key: value for key, value in defaults.items() if _FORMER_KEYS.get(key) not in given} | dict(given)
