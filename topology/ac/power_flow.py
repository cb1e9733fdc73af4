"""The voltages and flows of a grid at a dispatch, with MATPOWER's model of a branch (MATPOWER manual, section 3.2)."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from topology.ac.powsybl import AcFlow, Node, NoSolutionError, solve_island
from topology.ac.reactive import POWER_FACTOR, ReactiveData, UnitData
from topology.grid import ELECTRICITY, Branch, Bus, Grid

_MVAR_PER_MW = math.tan(math.acos(POWER_FACTOR))


class Dispatch(NamedTuple):
    """The net injection of each bus, and two of its parts: the demand of each bus, and the power of each unit."""

    injection_mw: Mapping[str, float]
    demand_mw: Mapping[str, float]
    unit_mw: Mapping[str, float]


def ac_flow(grid: Grid, data: ReactiveData, dispatch: Dispatch) -> AcFlow:
    """Solve each electric island that has branches and power. Raises NoSolutionError."""
    nodes, whole = _nodes(grid, data, dispatch), AcFlow({}, {}, {})
    for island in grid.islands:
        own = {name: node for name, node in nodes.items() if name in island}
        branches = [one for one in grid.branches if one.in_service and one.from_bus in own]
        if not branches or not any(node.supply_mw or node.load_mva.real for node in own.values()):
            continue
        flow = solve_island(_with_source(own), branches, grid.base_mva)
        whole.voltage_pu.update(flow.voltage_pu)
        whole.supplied_mvar.update(flow.supplied_mvar)
        for one in branches:
            ends = zip(flow.entering_mva[one.id], _charging_mvar(grid, data, one), strict=True)
            near, far = (mva - 1j * mvar * abs(flow.voltage_pu[bus]) ** 2 for mva, (bus, mvar) in ends)
            whole.entering_mva[one.id] = near, far
    return whole


def _charging_mvar(grid: Grid, data: ReactiveData, branch: Branch) -> list[tuple[str, float]]:
    """Return the bus at each end, and the reactive power that the branch supplies there at 1 per unit."""
    half_mvar = data.charging_pu.get(branch.id, 0.0) * grid.base_mva / 2 if branch.in_service else 0.0
    return [(branch.from_bus, half_mvar / branch.tap**2), (branch.to_bus, half_mvar)]


def _nodes(grid: Grid, data: ReactiveData, dispatch: Dispatch) -> dict[str, Node]:
    shunt_mvar = {bus.id: data.bus(bus.id).shunt_mvar for bus in grid.buses}
    for branch in grid.branches:
        for end, mvar in _charging_mvar(grid, data, branch):
            shunt_mvar[end] += mvar
    supply_mw = dict.fromkeys(grid.site_position, 0.0)
    controls: dict[str, list[UnitData]] = {site: [] for site in grid.site_position}
    for unit in grid.resources:
        power_mw = max(0.0, dispatch.unit_mw.get(unit.id, 0.0))
        supply_mw[unit.bus] += power_mw
        if power_mw or (unit.in_service and unit.id in data.units):
            controls[unit.bus].append(data.units.get(unit.id, UnitData()))
    nodes = {}
    for bus in grid.buses:
        if bus.carrier == ELECTRICITY:
            load_mw = supply_mw[bus.id] - dispatch.injection_mw.get(bus.id, 0.0)
            load_mva = complex(load_mw, demand_mvar(bus, data, dispatch.demand_mw.get(bus.id, 0.0)))
            nodes[bus.id] = Node(supply_mw[bus.id], load_mva, shunt_mvar[bus.id], _together(controls[bus.id]))
    return nodes


def demand_mvar(bus: Bus, data: ReactiveData, demand_mw: float) -> float:
    """Return the reactive power of a bus's load while it takes `demand_mw`."""
    given_mvar = data.bus(bus.id).demand_mvar
    if given_mvar is None:
        return max(0.0, demand_mw) * _MVAR_PER_MW
    return given_mvar * demand_mw / bus.demand_mw if bus.demand_mw else given_mvar


def controls(grid: Grid, data: ReactiveData) -> dict[str, UnitData]:
    """Return the units with data at each bus, joined into one. If that does not regulate, its Mvar are fixed."""
    units: dict[str, list[UnitData]] = {}
    for unit in grid.resources:
        if unit.in_service and unit.id in data.units:
            units.setdefault(unit.bus, []).append(data.units[unit.id])
    return {bus: joined for bus, own in units.items() if (joined := _together(own))}


def _together(units: Sequence[UnitData]) -> UnitData | None:
    """Join the units of a bus. The first one that regulates sets the voltage; units without data come last."""
    if not units:
        return None
    leading = max(units, key=lambda unit: (unit.regulates, unit != UnitData()))
    return UnitData(leading.voltage_pu, sum(unit.min_mvar for unit in units), sum(unit.max_mvar for unit in units))


def _with_source(nodes: dict[str, Node]) -> dict[str, Node]:
    """If no unit produces, the largest infeed of a link, store or converter holds the voltage and covers the losses."""
    if any(node.supply_mw for node in nodes.values()):
        return nodes
    name, node = min(nodes.items(), key=lambda item: item[1].load_mva.real)
    if node.load_mva.real >= 0:
        raise NoSolutionError(f"Nothing supplies the island of bus {name}")
    return nodes | {name: Node(-node.load_mva.real, 1j * node.load_mva.imag, node.shunt_mvar, UnitData())}
