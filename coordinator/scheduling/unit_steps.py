"""A unit's state limits its next interval. All code that operates or watches a unit asks here for these limits.

Solvers, validators and the independent verifier have their own forms of these rules.
"""

from __future__ import annotations

from dataclasses import replace

from coordinator.scheduling.bands import Band
from coordinator.scheduling.model import NO_LIMIT_W, State, Unit


def after(state: State, power_w: tuple[int, int] | None) -> State:
    """Return the state after an interval in this range of power. With None, the unit was off."""
    is_on = power_w is not None
    return State(is_on, state.intervals + 1 if is_on == state.on else 1, power_w)


def _time_excess(unit: Unit, state: State, following: State) -> int:
    least = unit.min_up if state.on else unit.min_down
    return 0 if following.on == state.on else max(least - state.intervals, 0)


def ramped(power_w: tuple[int, int], up_w: int, down_w: int) -> Band:
    """Return the power that these ramps reach from each power of a range."""
    return Band(power_w[1] - down_w, power_w[0] + up_w)


def reach(unit: Unit, state: State) -> Band:
    """Return the power that a start or the ramps allow, if the unit runs."""
    if state.on and state.power_w:
        return ramped(state.power_w, unit.ramp_up_w, unit.ramp_down_w)
    return Band(-NO_LIMIT_W, NO_LIMIT_W if state.on else unit.start_w)


def excess(unit: Unit, state: State, following: State) -> tuple[int, int, int]:
    """Return by how much a step is mistimed, rises too high and falls too low. Each is 0 if its rules are kept."""
    rise_w = fall_w = 0
    if following.power_w:
        low_w, high_w = reach(unit, state)
        rise_w = following.power_w[1] - high_w
        fall_w = low_w - following.power_w[0]
    elif state.on and state.power_w:
        fall_w = state.power_w[1] - unit.stop_w
    return _time_excess(unit, state, following), max(rise_w, 0), max(fall_w, 0)


def may_be_on(unit: Unit, state: State, number: int) -> bool:
    """Return whether the unit is available in the interval with this number, and may run on or start."""
    output = unit.output(number)
    if output is None or _time_excess(unit, state, after(state, (0, 0))):
        return False
    return state.on or output.min_w <= unit.start_w


def may_be_off(unit: Unit, state: State) -> bool:
    """Return whether the unit is off, or has run for its minimum time and is low enough to stop."""
    return not any(excess(unit, state, after(state, None)))


def runs_for_free(unit: Unit) -> bool:
    """Return whether a unit has no reason to be off. Such a unit, like a wind farm, runs whenever it can."""
    costs = (unit.stop_cost_micro, *(cost for _, cost in unit.start_costs))
    has_minimum = any(output.min_w or output.min_cost_micro_per_h > 0 for output in unit.outputs if output)
    return any(unit.outputs) and not (has_minimum or any(costs) or max(unit.min_up, unit.min_down) > 1)


def memory(unit: Unit) -> int:
    """Return on how many intervals the unit's rules look back."""
    return max(unit.min_up, unit.min_down, *(intervals_off for intervals_off, _ in unit.start_costs))


def in_parts(unit: Unit, period_s: int, duration_s: int) -> Unit:
    """Return the rules of a unit that counts periods of `period_s`, for intervals of `duration_s`. Outputs stay.

    As operators do, each market rounds the true minimum times up to its own intervals, and not to those of the plan.
    """
    parts = max(period_s // duration_s, 1)
    up_s, down_s = unit.min_times_s or (unit.min_up * parts * duration_s, unit.min_down * parts * duration_s)
    return replace(
        unit,
        before=replace(unit.before, intervals=unit.before.intervals * parts),
        min_up=max(-(-up_s // duration_s), 1),
        min_down=max(-(-down_s // duration_s), 1),
        ramp_up_w=unit.ramp_up_w // parts,
        ramp_down_w=unit.ramp_down_w // parts,
        start_costs=tuple((periods_off * parts, cost) for periods_off, cost in unit.start_costs),
        must_run_in=tuple(period * parts + part for period in unit.must_run_in for part in range(parts)),
    )
