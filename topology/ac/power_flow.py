"""The voltages and flows of a grid at a dispatch: which units hold a voltage, and which supply the losses."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from gridaccord_base.diagnostics import Diagnostic
from topology import codes
from topology.ac.circuit import Circuit
from topology.ac.controllers import settle_curves, settle_taps
from topology.ac.newton import NoSolutionError, Solution, solve
from topology.composites import BACK
from topology.grid import ELECTRICITY, POWER_FACTOR, Branch, Bus, Grid, ReactiveCurve, ReactiveData, Resource, UnitData

_MVAR_PER_MW = math.tan(math.acos(POWER_FACTOR))
MOST_VAR_PER_W = 4
_TRANSMISSION_KV = 100
_INVERTERS = ("solar", "pv", "wind")
"""Parts of the kinds of units that usually feed in at a fixed power factor."""


class Dispatch(NamedTuple):
    """The net injection of each bus, and two of its parts: the demand of each bus, and the power of each unit.

    Stores count as units. The market may also have set the reactive power of inverters, and found the positions of
    tap changers. The controllers begin there.
    """

    injection_mw: Mapping[str, float]
    demand_mw: Mapping[str, float]
    unit_mw: Mapping[str, float]
    unit_mvar: Mapping[str, float] = {}
    tap_positions: Mapping[str, float] = {}
    shift_deg: Mapping[str, float] = {}
    """The angle that the market has chosen for each phase shifter, by the id of its branch."""
    link_mw: Mapping[str, float] = {}
    """The flow of each link at its sending end."""


class Node(NamedTuple):
    """All elements at a bus. The buses share the losses in proportion to `supply_mw`; the rest is in `load_mva`."""

    supply_mw: float
    load_mva: complex
    shunt_mvar: float
    control: UnitData | None
    voltage_curves: tuple[ReactiveCurve, ...] = ()
    dependent_mva: tuple[complex, complex] = (0j, 0j)
    """The parts of `load_mva` with a constant current and with a constant impedance."""


class AcFlow(NamedTuple):
    """A solution, by the ids of buses and branches. `entering_mva` has the power into a branch at both of its ends."""

    voltage_pu: dict[str, complex]
    supplied_mvar: dict[str, float]
    entering_mva: dict[str, tuple[complex, complex]]
    tap_positions: Mapping[str, float] = {}


def ac_flow(
    grid: Grid, data: ReactiveData, dispatch: Dispatch, on_guess: Callable[[Diagnostic], object] = lambda _: None
) -> AcFlow:
    """Solve each electric island that has branches and power. Raises NoSolutionError.

    `on_guess` gets a line for each guess about who holds a voltage.
    """
    whole = AcFlow({}, {}, {})
    data = _at_dispatch(data if grid.voltage is None else with_netted_loads(grid.buses, data), dispatch)
    stations = [*_stations(grid, data, dispatch)]
    for island in grid.islands:
        buses = [bus for bus in grid.buses if bus.id in island and bus.carrier == ELECTRICITY]
        branches = [one for one in grid.branches if one.in_service and one.from_bus in island]
        shifts = dispatch.shift_deg
        branches = [replace(line, shift_deg=shifts[line.id]) if line.id in shifts else line for line in branches]
        if branches and any(dispatch.injection_mw.get(bus.id) or dispatch.demand_mw.get(bus.id) for bus in buses):
            units = [unit for unit in grid.resources if unit.bus in island and _runs(unit, dispatch)]
            nodes = _nodes(buses, units, stations, data, dispatch, on_guess)
            flow = solve_island(nodes, branches, grid.base_mva, data, dispatch.tap_positions)
            whole.voltage_pu.update(flow.voltage_pu)
            whole.supplied_mvar.update(flow.supplied_mvar)
            whole.entering_mva.update(flow.entering_mva)
            whole = whole._replace(tap_positions={**whole.tap_positions, **flow.tap_positions})
    return whole


def _stations(grid: Grid, data: ReactiveData, dispatch: Dispatch) -> Iterator[tuple[str, UnitData]]:
    """Yield the bus and the reactive power of each converter station whose link is in service."""
    links = {link.id: link for link in grid.links if link.in_service}
    converters = {converter.from_bus: converter for converter in grid.converters}
    for station in data.stations.values():
        directions = [links[name] for name in (station.link, station.link + BACK) if name in links]
        power_mw = 0.0
        for link in directions:
            is_behind_losses = grid.link_ends.get(link.to_bus) == station.bus
            efficiency = converters[link.to_bus].outputs[0].efficiency if is_behind_losses else 1.0
            power_mw += efficiency * dispatch.link_mw.get(link.id, 0.0)
        if directions:
            yield station.bus, station.control(power_mw)


def _at_dispatch(data: ReactiveData, dispatch: Dispatch) -> ReactiveData:
    """Return the data in which inverters have their set points, or the Mvar that their active power gives."""
    power_mvar = {name: set_mvar for name, set_mvar in dispatch.unit_mvar.items() if name in data.ranges}
    for name, curve in data.curves.items():
        power_mvar[name] = curve.mvar(1.0, dispatch.unit_mw.get(name, 0.0)) if curve.follows == "power" else 0.0
    return replace(data, units=data.units | {name: UnitData.fixed(mvar) for name, mvar in power_mvar.items()})


def solve_island(
    nodes: Mapping[str, Node],
    branches: Sequence[Branch],
    base_mva: float,
    data: ReactiveData | None = None,
    tap_positions: Mapping[str, float] | None = None,
) -> AcFlow:
    """Solve an island. `data` gives the shunts and the tap changers of its branches. Raises NoSolutionError."""
    data = replace(data or ReactiveData(), buses={}, without_limits=set())
    for name, node in nodes.items():
        data.add(name, shunt_mvar=node.shunt_mvar)
    circuit = Circuit.of([*map(Bus, nodes)], branches, data, base_mva)
    units = [node.control or UnitData.fixed(0.0) for node in nodes.values()]
    holds = {place: unit for place, unit in enumerate(units) if unit.regulates}
    if not holds:
        raise NoSolutionError(f"Nothing holds the voltage in the island of bus {circuit.bus_ids[0]}")
    fixed_mvar = np.array([0.0 if unit.regulates else unit.min_mvar for unit in units])
    supply_mw = np.array([node.supply_mw for node in nodes.values()])
    power_mva = supply_mw + 1j * fixed_mvar - np.array([node.load_mva for node in nodes.values()])
    curves = [(place, curve) for place, node in enumerate(nodes.values()) for curve in node.voltage_curves]
    dependent_mva = np.array([node.dependent_mva for node in nodes.values()]).T

    def on_curves(tapped: Circuit) -> Solution:
        return settle_curves(
            curves, len(nodes), lambda mvar: solve(tapped, power_mva + 1j * mvar, holds, supply_mw, None, dependent_mva)
        )

    flow, positions = settle_taps(circuit, data.taps, tap_positions or {}, on_curves)
    supplied_mvar = fixed_mvar + flow.held_mvar
    for place, curve in curves:
        supplied_mvar[place] += curve.mvar(abs(flow.voltage_pu[place]), 0.0)
    entering_mva = flow.voltage_pu[circuit.ends] * flow.current_mva.conj()
    return AcFlow(
        dict(zip(nodes, flow.voltage_pu.tolist(), strict=True)),
        dict(zip(nodes, supplied_mvar.tolist(), strict=True)),
        {one.id: (near, far) for one, near, far in zip(branches, *entering_mva.tolist(), strict=True)},
        positions,
    )


def demand_mvar(bus: Bus, data: ReactiveData, demand_mw: float) -> float:
    """Return the reactive power of a bus's load while it takes `demand_mw`."""
    given_mvar, given_mw = data.bus(bus.id).demand_mvar, data.demand_mw.get(bus.id, bus.demand_mw)
    if given_mvar is None:
        return max(0.0, demand_mw) * _MVAR_PER_MW
    return given_mvar * demand_mw / given_mw if given_mw else given_mvar


def netted_loads(buses: Iterable[Bus], data: ReactiveData) -> list[str]:
    """Return the buses with more var per W than a load can have. A roof or a battery covers most of their demand."""
    return [bus.id for bus in buses if abs(demand_mvar(bus, data, 1) - demand_mvar(bus, data, 0)) > MOST_VAR_PER_W]


def with_netted_loads(buses: Iterable[Bus], data: ReactiveData) -> ReactiveData:
    """Return the data in which the `netted_loads` have a fixed reactive power, like a bus without demand."""
    return replace(data, demand_mw={**data.demand_mw, **dict.fromkeys(netted_loads(buses, data), 0.0)})


def controls(grid: Grid, data: ReactiveData) -> dict[str, UnitData]:
    """Return the units and stores with data at each bus, joined into one. Unless it regulates, its Mvar are fixed."""
    bus_of = {unit.id: unit.bus for unit in grid.resources if unit.in_service} | data.store_buses
    return _joined((bus, data.units[name]) for name, bus in bus_of.items() if name in data.units)


def _joined(units: Iterable[tuple[str, UnitData]]) -> dict[str, UnitData]:
    """Join the units of each bus. The first one that regulates sets the voltage."""
    joined: dict[str, UnitData] = {}
    for bus, unit in units:
        old = joined.get(bus, UnitData.fixed(0.0))
        voltage_pu = (old if old.regulates else unit).voltage_pu
        joined[bus] = UnitData(voltage_pu, old.min_mvar + unit.min_mvar, old.max_mvar + unit.max_mvar)
    return joined


def _runs(unit: Resource, dispatch: Dispatch) -> bool:
    """A unit that has a minimum is off at 0 MW. Any other can hold its voltage without power."""
    power_mw = dispatch.unit_mw.get(unit.id)
    return bool(power_mw) or (unit.in_service and (power_mw is None or unit.min_mw <= 0))


def _is_power_station(unit: Resource, bus: Bus) -> bool:
    return not 0 < bus.base_kv < _TRANSMISSION_KV and not any(part in unit.kind.lower() for part in _INVERTERS)


def _nodes(
    buses: Sequence[Bus],
    units: Sequence[Resource],
    stations: Sequence[tuple[str, UnitData]],
    data: ReactiveData,
    dispatch: Dispatch,
    on_guess: Callable[[Diagnostic], object],
) -> dict[str, Node]:
    """Return the nodes of an island with these running units."""
    bus_of, power_mw = {bus.id: bus for bus in buses}, {unit.id: dispatch.unit_mw.get(unit.id, 0.0) for unit in units}
    known = {unit: data.units[unit.id] for unit in units if unit.id in data.units}
    unknown = [unit for unit in units if unit.id not in data.units]
    guessed = [unit for unit in unknown if power_mw[unit.id] > 0 and _is_power_station(unit, bus_of[unit.bus])]
    known |= dict.fromkeys(guessed, UnitData())
    stores = ((bus, data.units[store]) for store, bus in data.store_buses.items())
    held = _joined([*((unit.bus, one) for unit, one in known.items()), *stores, *stations])
    if holding := [unit for unit, one in known.items() if one.regulates]:
        supply_mw = _shares_of_losses(holding, [unit for unit in units if unit.slack], power_mw)
    elif holding_buses := [bus for bus, station in stations if station.regulates and bus in bus_of]:
        supply_mw = dict.fromkeys([unit.bus for unit in units if unit.slack] or holding_buses, 1.0)
    else:
        source = _stand_in(buses, unknown or units, dispatch)
        problem = f"no unit is known to hold the voltage around bus {source}, so that bus holds 1 pu"
        on_guess(codes.REACTIVE_DATA_GUESSED(problem, [source]))
        supply_mw, held[source] = {source: 1.0}, UnitData()
    nodes = {}
    for bus in buses:
        load_mw = supply_mw.get(bus.id, 0.0) - dispatch.injection_mw.get(bus.id, 0.0)
        load_mva = complex(load_mw, demand_mvar(bus, data, dispatch.demand_mw.get(bus.id, 0.0)))
        nodes[bus.id] = Node(supply_mw.get(bus.id, 0.0), load_mva, data.bus(bus.id).shunt_mvar, held.get(bus.id))
        if model := data.loads.get(bus.id):
            demand_mva = complex(dispatch.demand_mw.get(bus.id, 0.0), load_mva.imag)
            nodes[bus.id] = nodes[bus.id]._replace(dependent_mva=model.dependent_mva(demand_mva))
    for name, site in ({unit.id: unit.bus for unit in units} | data.store_buses).items():
        if site in nodes and (curve := data.curves.get(name)) and curve.follows == "voltage":
            nodes[site] = nodes[site]._replace(voltage_curves=(*nodes[site].voltage_curves, curve))
    return nodes


def _shares_of_losses(
    holding: Sequence[Resource], slacks: Sequence[Resource], power_mw: Mapping[str, float]
) -> dict[str, float]:
    """Return a weight for each bus. The slack units share equally, or else the units that hold a voltage by power."""
    is_by_power = not slacks and any(power_mw[unit.id] for unit in holding)
    weights: dict[str, float] = {}
    for unit in slacks or holding:
        weights[unit.bus] = weights.get(unit.bus, 0.0) + (abs(power_mw[unit.id]) if is_by_power else 1.0)
    return weights


def _stand_in(buses: Sequence[Bus], units: Sequence[Resource], dispatch: Dispatch) -> str:
    """Return the bus of the slack or the largest unit, or else that with the largest infeed of a link or a store."""
    if units:
        return max(units, key=lambda unit: (unit.slack, unit.max_mw)).bus
    name = max((bus.id for bus in buses), key=lambda name: dispatch.injection_mw.get(name, 0.0))
    if dispatch.injection_mw.get(name, 0.0) < 0:
        raise NoSolutionError(f"Nothing supplies the island of bus {name}")
    return name
