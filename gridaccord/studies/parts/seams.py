"""Passes the state in which a part ends to the next part."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import TypedDict

from actors.fleet.storage import UNITS_PER_WH
from coordinator.scheduling.bands import state_after
from coordinator.scheduling.model import State
from gridaccord.planning.schedules.handover import UnitStates, remembered
from gridaccord.simulation.ac_check import SimulatedAcCheck
from gridaccord.simulation.incidents.shortfall import rounding_wh
from gridaccord.simulation.simulation import Simulation


class StoreState(TypedDict):
    """The two levels differ only under zonal pricing, where redispatch moves the real level."""

    traded_wh: int
    real_wh: int
    rounding_wh: float


class UnitState(TypedDict):
    """A `State` as JSON values, and the `RunningUnit.last_transition`."""

    on: bool
    intervals: int
    power_w: list[int]
    transition: int


class Units(TypedDict):
    """The committed units by resource. `states` has those of the real grid, and then those of any zonal market.

    `watched` has what the monitor knows: the last power, whether the unit produced, and when it last switched.
    """

    states: Sequence[Mapping[str, UnitState]]
    watched: dict[str, tuple[float | None, bool | None, int | None]]


class Taps(TypedDict):
    """The tap changers that have left their saved positions: those of the market, and the others of the AC check."""

    market: dict[str, float]
    check: dict[str, float]


def due_parts(are_current: Sequence[bool | None], rounds: int) -> list[int]:
    """Return the parts to run next: missing ones (None), and those that began in another state than was left.

    A part's end rarely depends on its start, so the second round repairs all seams at once. After that, a part
    waits for the part before. Otherwise the work could grow with the square of the length.
    """
    return [
        number
        for number, (is_settled, is_current) in enumerate(pairwise([True, *are_current]))
        if is_current is None or (not is_current and (is_settled or rounds == 1))
    ]


def taps_of(simulation: Simulation, ac_check: SimulatedAcCheck | None) -> Taps:
    """Return the positions before the next interval."""
    return Taps(
        market=dict(simulation.networks.tap_positions), check=dict(ac_check.check.tap_positions) if ac_check else {}
    )


def stores_of(simulation: Simulation) -> dict[str, StoreState]:
    """Return the levels before the next interval."""
    market = simulation.setting.market
    return {
        store.name: StoreState(
            traded_wh=max(round(simulation.stores.traded[store.name].stored_wh), 0),
            real_wh=max(round(simulation.stores.real[store.name].stored_wh), 0),
            rounding_wh=1 + rounding_wh(store, simulation.number - 1, market.intervals[0].duration_s),
        )
        for store in (site.store for site in market.parameters.stores)
    }


def take_over_real_levels(simulation: Simulation, levels_wh: Mapping[str, int]) -> None:
    for name, level_wh in levels_wh.items():
        simulation.stores.real[name].level = level_wh * UNITS_PER_WH


def units_of(simulation: Simulation) -> Units:
    """Return the units as the day that has just ended leaves them."""
    days = simulation.days
    if days is None or not simulation.number:
        return Units(states=[], watched={})
    watched = {unit.model.name: (unit.last_w, unit.is_on, unit.switched_s) for unit in simulation.monitor.units}
    if days.has_positions:
        real = {}
        for _, unit, _ in days.day.units:
            running = days.units[unit.name]
            state = remembered(unit, running.state, simulation.setting.market.parts)
            real[unit.name] = _as_json(state, running.last_transition)
        return Units(states=[real], watched=watched)
    zonal_day = simulation.setting.zonal_day(days.day.intervals[0])
    ended = days.starts.revised_before(simulation.number) or ([days.day, zonal_day] if zonal_day else [days.day])
    states = [
        {unit.name: _as_json(remembered(unit, state_after(unit, plan))) for _, unit, plan in day.units} for day in ended
    ]
    return Units(states=states, watched=watched)


def states_for_plans(left: Units) -> tuple[UnitStates, ...]:
    return tuple({name: _from_json(state) for name, state in states.items()} for states in left["states"])


def take_over_units(simulation: Simulation, left: Units, start_s: int) -> None:
    """Correct the units that the warm-up has left in another state. Plans without positions use `states_for_plans`."""
    warmed_up = units_of(simulation)
    for unit in simulation.monitor.units:
        name = unit.model.name
        state = left["states"][0][name]
        if state == warmed_up["states"][0][name]:
            continue
        unit.last_w, unit.is_on, unit.switched_s = left["watched"][name]
        if stages := simulation.stages:
            stages.units[name].state = _from_json(state)
            stages.units[name].last_transition = state["transition"]
            stages.accounts.set_last_power(start_s, name, max(state["power_w"], default=0))


def _as_json(state: State, transition: int = 0) -> UnitState:
    return UnitState(on=state.on, intervals=state.intervals, power_w=[*(state.power_w or ())], transition=transition)


def _from_json(state: UnitState) -> State:
    power_w = state["power_w"]
    return State(state["on"], state["intervals"], (power_w[0], power_w[1]) if power_w else None)
