"""The tap changers and inverters of a feeder: their model in integers, and the check of their stated settings."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence

from topology.ac.circuit import Circuit
from topology.feeder_model import PER_POSITION, PU_BITS, Control, Feeder, Inverter, Settings, Tap
from topology.grid import Grid, ReactiveData, TapChanger, UnitData, offering_site
from topology.units import watts

_CONTINUOUS_NOTCH = 4
"""A continuous tap changer moves by this many thousandths of a position."""
_HOLDING_PU = 2**-13
"""A generator that holds a voltage is a Q(U) curve that reaches its limits this far from the set point."""
_INPUT_TOLERANCE = {Control.VOLTAGE: 1 << (PU_BITS - 14), Control.POWER: 4}
_TOLERANCE_VAR = 2


def _fixed(value_pu: float) -> int:
    return round(math.ldexp(value_pu, PU_BITS))


def taps_of(circuit: Circuit, data: ReactiveData) -> tuple[Tap, ...]:
    """Return the tap changers of a feeder's circuit that watch one of its buses."""
    return tuple(
        _tap(branch, changer, circuit.bus_ids.index(changer.bus), circuit.bus_ids[from_bus])
        for branch, from_bus in zip(circuit.branch_ids, circuit.tails, strict=True)
        if (changer := data.taps.get(branch)) and changer.bus in circuit.bus_ids
    )


def _tap(branch: str, changer: TapChanger, bus: int, from_bus: str) -> Tap:
    notch = _CONTINUOUS_NOTCH if changer.continuous else PER_POSITION
    step = changer.step * notch / PER_POSITION
    start = round(changer.position * PER_POSITION)
    middle_pu = (changer.min_voltage_pu + changer.max_voltage_pu) / 2
    return Tap(
        branch=branch,
        bus=bus,
        min_pu=_fixed(middle_pu - abs(step) if changer.continuous else changer.min_voltage_pu),
        max_pu=_fixed(middle_pu + abs(step) if changer.continuous else changer.max_voltage_pu),
        step=_fixed(step),
        lowest=-((start - round(changer.min_position * PER_POSITION)) // notch),
        highest=(round(changer.max_position * PER_POSITION) - start) // notch,
        at_to_bus=int(changer.at_to_bus),
        raising=changer.raising_direction(from_bus),
        start=start,
        notch=notch,
    )


def inverters_of(grid: Grid, data: ReactiveData, bus_ids: Sequence[str]) -> tuple[Inverter, ...]:
    """Return the units and stores of a feeder whose reactive power varies. Those at the head have no effect."""
    position = {bus: place for place, bus in enumerate(bus_ids) if place}
    resources = [
        (unit.id, grid.resource_names[unit.id], position[unit.bus], int(unit.min_mw > 0))
        for unit in grid.resources
        if unit.in_service and unit.bus in position
    ]
    resources += [
        (store.id, store.resource, position[offering_site(store.resource, store.bus, position)], 0)
        for store in data.stores.values()
        if store.bus in position
    ]
    return tuple(Inverter(*resource, *control) for resource in resources if (control := _control(data, resource[0])))


def controlled_names(data: ReactiveData) -> set[str]:
    """Return the units and stores that are inverters if they lie in a feeder."""
    return {*data.curves, *data.ranges, *(name for name, unit in data.units.items() if unit.regulates)}


def _control(data: ReactiveData, name: str) -> tuple[Control, tuple[int, ...], tuple[int, ...]] | None:
    unit = data.units.get(name, UnitData.fixed(0.0))
    if curve := data.curves.get(name):
        control, whole = (Control.VOLTAGE, _fixed) if curve.follows == "voltage" else (Control.POWER, watts)
        points = {whole(value): watts(mvar) for value, mvar in curve.points}
        return control, tuple(points), tuple(points.values())
    if unit.regulates:
        inputs = _fixed(unit.voltage_pu - _HOLDING_PU), _fixed(unit.voltage_pu + _HOLDING_PU)
        return Control.VOLTAGE, inputs, (watts(unit.max_mvar), watts(unit.min_mvar))
    if span := data.ranges.get(name):
        return Control.RANGE, (), tuple(map(watts, (span.min_mvar, span.nearest_mvar(unit.min_mvar), span.max_mvar)))
    return None


def faults_of_settings(
    feeder: Feeder, settings: Settings, voltage_pu: Sequence[int], inverter_w: Sequence[int | None]
) -> Iterator[tuple[str, str]]:
    """Yield each tap changer and inverter that would not have its setting at these voltages, with the problem."""
    for tap, notches in zip(feeder.taps, settings.notches, strict=True):
        if tap.following(notches, voltage_pu[tap.bus], tap.hunting_pu + _INPUT_TOLERANCE[Control.VOLTAGE]) != notches:
            yield f"tap changer of branch {tap.branch}", f"it would not stay at position {tap.position(notches):g}"
    for inverter, stated_var, power_w in zip(feeder.inverters, settings.reactive_var, inverter_w, strict=True):
        low_var, high_var = _allowed_var(inverter, voltage_pu[inverter.bus], power_w)
        if not low_var <= stated_var <= high_var:
            yield inverter.resource, f"its reactive power is {stated_var} var, but must be {low_var} to {high_var} var"


def _allowed_var(inverter: Inverter, voltage_pu: int, power_w: int | None) -> tuple[int, int]:
    if inverter.control is Control.RANGE or inverter.is_off(power_w):
        low_var, _, high_var = inverter.range_var(power_w)
        return low_var, high_var
    value = voltage_pu if inverter.control is Control.VOLTAGE else power_w or 0
    near_var = [inverter.curve_var(value + side * _INPUT_TOLERANCE[inverter.control]) for side in (-1, 0, 1)]
    return min(near_var) - _TOLERANCE_VAR, max(near_var) + _TOLERANCE_VAR
