"""Tries joint uses of the limits of connections in the AC power flow of the library power-grid-model.

The uses are random ones, and the worst one for each voltage and current, as that library's own differences show it.
"""

from __future__ import annotations

import math
from typing import Any, NamedTuple

import numpy as np
from power_grid_model import ComponentType, PowerGridModel

from benchmarks.ac_flows import pgm_array
from topology.ac.power_flow import demand_mvar
from topology.arrays import FloatArray, IntArray
from topology.grid import Grid, ReactiveData
from topology.units import W_PER_MW

_VOLTS = 1e3
_COUPLER_PU = 1e-5
"""The reactance of a closed switch. The library refuses a branch without impedance."""


class Ranges(NamedTuple):
    """Each connection's bus, and the range of its net injection. Its generators can cover `covered_w` of its demand.

    The connection uses at least `base_share` of that demand, and of the other demand `withdrawn_w`.
    """

    bus: IntArray
    export_w: FloatArray
    import_w: FloatArray
    withdrawn_w: FloatArray
    covered_w: FloatArray
    base_share: float = 0.0


class Excess(NamedTuple):
    """The largest excess of a voltage in pu, and of a current as a share of its rating. Negative values are margins."""

    voltage_pu: float
    current: float
    uses: int


class Peer:
    """A grid in which one unit holds the voltage, and the others have no reactive power."""

    def __init__(self, grid: Grid, data: ReactiveData) -> None:
        branches, place, size = [one for one in grid.branches if one.in_service], grid.bus_position, len(grid.buses)
        (head,) = (unit for unit in grid.resources if unit.id in data.units and data.units[unit.id].regulates)
        ohms, buses = _VOLTS**2 / (grid.base_mva * W_PER_MW), np.arange(size)
        self._loads, lines = size + buses, 2 * size + np.arange(len(branches))
        shunt_s = np.array([data.shunt_pu(one.id) for one in branches]) / ohms
        wiring = {
            **{f"{end}_node": [place[getattr(one, f"{end}_bus")] for one in branches] for end in ("from", "to")},
            **{"from_status": 1, "to_status": 1, "g1": shunt_s.real, "b1": shunt_s.imag},
            "r1": [one.resistance_pu * ohms for one in branches],
            "x1": [(one.reactance_pu or _COUPLER_PU * (not one.resistance_pu)) * ohms for one in branches],
            "k": [one.tap for one in branches],
            "theta": [math.radians(one.shift_deg) for one in branches],
        }
        capacitor_s = [data.bus(bus.id).shunt_mvar * W_PER_MW / _VOLTS**2 for bus in grid.buses]
        source: dict[str, object] = {
            "node": place[head.bus],
            "status": 1,
            "u_ref": data.units[head.id].voltage_pu,
            "sk": 1e18,
        }
        parts: dict[ComponentType, tuple[Any, dict[str, object]]] = {
            ComponentType.node: (buses, {"u_rated": _VOLTS}),
            ComponentType.generic_branch: (lines, wiring),
            ComponentType.sym_load: (self._loads, {"node": buses, "status": 1, "type": 0}),
            ComponentType.shunt: (lines[-1] + 2 + buses, {"node": buses, "status": 1, "g1": 0, "b1": capacitor_s}),
            ComponentType.source: (lines[-1:] + 1, source),
        }
        self._model = PowerGridModel({kind: pgm_array(kind, ids, **columns) for kind, (ids, columns) in parts.items()})
        self._idle_mvar, busy_mvar = (np.array([demand_mvar(bus, data, mw) for bus in grid.buses]) for mw in (0, 1))
        self._var_per_w, self._is_free = busy_mvar - self._idle_mvar, buses != place[head.bus]
        self._low_pu, self._high_pu = np.array([data.bus(bus.id)[2:] for bus in grid.buses]).T
        self._rating_a = np.array([one.ratings.normal_mw or np.inf for one in branches]) * W_PER_MW / (3**0.5 * _VOLTS)

    def excess(self, ranges: Ranges, random: np.random.Generator, count: int = 50) -> Excess:
        """Return the worst of the extreme uses, of `count` random corners, and of `count` random uses inside."""
        size = 2 * len(ranges.bus)
        corners = [np.repeat(pair, size // 2) for pair in ((0.0, 1.0), (1.0, 0.0), (1.0, 1.0), (0.0, 0.0))]
        uses = [
            np.array(corners),
            random.random((count, size)) < random.random((count, 1)),
            random.random((count, size)),
        ]
        for corner in corners[:2]:
            near = self._excesses(ranges, np.vstack([corner, np.abs(corner - 0.01 * np.eye(size))]))
            rises = (near[1:] - near[0]).T * (1 - 2 * corner) > 0
            uses += [rises, ~rises]
        tried = np.unique(np.vstack(uses), axis=0)
        voltages, currents = np.split(self._excesses(ranges, tried), [2 * self._is_free.sum()], axis=1)
        return Excess(voltages.max(), currents.max(), len(tried))

    def _excesses(self, ranges: Ranges, uses: FloatArray) -> FloatArray:
        """A use has two shares for each connection: of the ranges of its injection and its covered demand."""
        (net, covered), base_w = (
            np.split(uses, 2, axis=1),
            np.minimum(ranges.base_share * ranges.withdrawn_w, ranges.import_w),
        )
        highest_w = np.where(ranges.export_w > 0, ranges.export_w, -base_w)
        net_w = net * (highest_w + ranges.import_w) - ranges.import_w
        demand_w = np.maximum(-net_w, base_w) + ranges.covered_w * (ranges.base_share * (1 - covered) + covered)
        at_bus = np.eye(len(self._loads))[ranges.bus]
        powers = {
            "p_specified": -net_w @ at_bus,
            "q_specified": demand_w @ at_bus * self._var_per_w + self._idle_mvar * W_PER_MW,
        }
        loads = pgm_array(ComponentType.sym_load, np.tile(self._loads, (len(uses), 1)), **powers)
        kinds = [ComponentType.node, ComponentType.generic_branch]
        found = self._model.calculate_power_flow(
            update_data={ComponentType.sym_load: loads}, output_component_types=kinds
        )
        voltage_pu, lines = found[kinds[0]]["u_pu"], found[kinds[1]]
        voltages = (one[:, self._is_free] for one in (voltage_pu - self._high_pu, self._low_pu - voltage_pu))
        return np.hstack([*voltages, np.maximum(lines["i_from"], lines["i_to"]) / self._rating_a - 1])
