"""Compares the state in which a part ends with the state in which the next one begins."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TypedDict

from gridaccord.simulation.ac_check import SimulatedAcCheck
from gridaccord.simulation.incidents.facts import ROUNDING_W
from gridaccord.simulation.incidents.shortfall import rounding_wh
from gridaccord.simulation.simulation import Simulation
from gridaccord.studies.study_folder.part import Seam
from topology.series import SECONDS_PER_HOUR
from topology.units import W_PER_MW

STORED = "stored_mwh"
IS_ON = "is_on"
POWER = "power_mw"
HELD = "held_h"
"""The hours for which a minimum up or down time still holds a unit in its state."""


class StoreState(TypedDict):
    shown: str
    level_wh: int
    rounding_wh: float


class State(TypedDict):
    """The stores by resource, and the quantities of each committed unit by its id."""

    stores: dict[str, StoreState]
    units: dict[str, dict[str, float]]


class Taps(TypedDict):
    """The tap changers that have left their saved positions: those of the market, and the others of the AC check."""

    market: dict[str, float]
    check: dict[str, float]


def taps_of(simulation: Simulation, ac_check: SimulatedAcCheck | None) -> Taps:
    """Return the positions before the next interval."""
    return Taps(market=dict(simulation.tap_positions), check=dict(ac_check.check.tap_positions) if ac_check else {})


def state_of(simulation: Simulation) -> State:
    """Return the state before the next interval."""
    setting = simulation.setting
    number = max(simulation.number - 1, 0)
    interval = setting.market.intervals[number]
    shown = dict(zip(setting.tables.names, setting.resources, strict=True))
    state = State(stores={}, units={})
    for site, stored_mwh in zip(setting.market.parameters.stores, simulation.stored_mwh.tolist(), strict=True):
        state["stores"][site.store.name] = StoreState(
            shown=shown[site.store.name],
            level_wh=max(round(stored_mwh * W_PER_MW), 0),
            rounding_wh=1 + rounding_wh(site.store, number, interval.duration_s),
        )
    for unit in simulation.monitor.units:
        least_s = (unit.model.min_up if unit.is_on else unit.model.min_down) * unit.period_s
        held_s = 0 if unit.switched_s is None else max(unit.switched_s + least_s - interval.end_s, 0)
        state["units"][setting.resources[unit.place]] = {
            IS_ON: float(bool(unit.is_on)),
            POWER: (unit.last_w or 0) / W_PER_MW,
            HELD: held_s / SECONDS_PER_HOUR,
        }
    return state


def differences(start_s: int, before: State, after: State) -> Iterator[Seam]:
    """Yield all that differs by more than rounding."""
    for name, store in before["stores"].items():
        level_wh = after["stores"][name]["level_wh"]
        if abs(level_wh - store["level_wh"]) > store["rounding_wh"]:
            yield Seam(start_s, store["shown"], STORED, store["level_wh"] / W_PER_MW, level_wh / W_PER_MW)
    for unit, quantities in before["units"].items():
        for quantity, value in quantities.items():
            if abs(after["units"][unit][quantity] - value) > ROUNDING_W / W_PER_MW:
                yield Seam(start_s, unit, quantity, value, after["units"][unit][quantity])
