"""True energy for the benchmarks of meters, from AC power flows. The library power-grid-model computes feeders.

All arrays have a row for each hour.
"""

from __future__ import annotations

from typing import Any

import numpy as np
from power_grid_model import ComponentType, DatasetType, PowerGridModel, initialize_array

from topology.arrays import FloatArray, IntArray
from topology.dc import DcNetwork, PowerTransferFactors
from topology.grid import Grid
from topology.units import W_PER_MW

_VOLTS, _BASE_W = 1e3, 1e6
"""With these values, one ohm is one per unit."""
_CABLES, _CABLE_REACTANCE, _REACTIVE, _MOST_DROP = 4, 0.4, 0.33, 0.15


def pgm_array(kind: ComponentType, ids: IntArray, **columns: object) -> Any:
    array = initialize_array(DatasetType.input if ids.ndim == 1 else DatasetType.update, kind, ids.shape)
    for name, value in {"id": ids, **columns}.items():
        array[name] = value
    return array


def _line_flows(ends: tuple[IntArray, IntArray], impedance: Any, load: Any) -> Any:
    """Return the active power into each line, with a source at bus 0. `impedance` and `load` are complex, per unit."""
    buses, lines = np.arange(load.shape[1]), 2 * load.shape[1] + np.arange(len(impedance))
    loads = buses + len(buses)
    wiring = {"from_node": ends[0], "to_node": ends[1], "from_status": 1, "to_status": 1, "c1": 0, "tan1": 0}
    parts: dict[ComponentType, tuple[IntArray, dict[str, object]]] = {
        ComponentType.node: (buses, {"u_rated": _VOLTS}),
        ComponentType.line: (lines, {**wiring, "r1": impedance.real, "x1": impedance.imag}),
        ComponentType.sym_load: (loads, {"node": buses, "status": 1, "type": 0}),
        ComponentType.source: (lines[-1:] + 1, {"node": 0, "status": 1, "u_ref": 1.0, "sk": 1e12}),
    }
    model = PowerGridModel({kind: pgm_array(kind, ids, **columns) for kind, (ids, columns) in parts.items()})
    powers = {"p_specified": load.real * _BASE_W, "q_specified": load.imag * _BASE_W}
    hours = {ComponentType.sym_load: pgm_array(ComponentType.sym_load, np.broadcast_to(loads, load.shape), **powers)}
    flows: Any = model.calculate_power_flow(update_data=hours, output_component_types=[ComponentType.line])
    return flows[ComponentType.line]["p_from"] / _BASE_W


def feeder_wh(households_wh: FloatArray, losses: float) -> FloatArray:
    """Return the energy that enters a feeder whose households are along four cables, with a power factor of 0.95.

    At mean demand, the cables lose about the share `losses`, unless the voltage would then fall too far at the peak.
    """
    base_wh, houses = households_wh.sum(axis=1).mean(), 1 + np.arange(households_wh.shape[1])
    load = np.pad(households_wh / base_wh, ((0, 0), (1, 0))) * (1 + 1j * _REACTIVE)
    mean = np.abs(load).mean(axis=0)
    resistance = losses / sum(mean[house::_CABLES].sum() ** 2 for house in houses)
    moments = np.abs(load[:, 1:]) * ((houses - 1) // _CABLES + 1)
    resistance = min(
        resistance, *(_MOST_DROP / moments[:, cable::_CABLES].sum(axis=1).max() for cable in range(_CABLES))
    )
    impedance = np.full(len(houses), resistance * (1 + 1j * _CABLE_REACTANCE))
    sent = _line_flows((np.maximum(houses - _CABLES, 0), houses), impedance, load)
    entering_wh: FloatArray = sent[:, :_CABLES].sum(axis=1) * base_wh
    return entering_wh


def branch_wh(grid: Grid, network: DcNetwork, injected_wh: FloatArray, slack: int) -> tuple[FloatArray, FloatArray]:
    """Return the energy that enters each branch at both ends. The bus `slack` supplies what is missing.

    Cases have no reactive power, so each bus holds its rated voltage. power-grid-model 1.12 has no such buses. The
    angles therefore come from the fast decoupled method.
    """
    base_wh, factors = grid.base_mva * W_PER_MW, PowerTransferFactors(network)
    impedance = np.array([one.resistance_pu + 1j * one.reactance_pu for one in grid.branches if one.in_service])
    admittance = (network.incidence.T @ np.diag(1 / impedance)) @ network.incidence
    angles_rad = np.zeros_like(injected_wh)
    for _ in range(20):
        voltage = np.exp(1j * angles_rad)
        power = voltage * np.conj(voltage @ admittance)
        lacking_wh = injected_wh - power.real * base_wh
        lacking_wh[:, slack] -= lacking_wh.sum(axis=1)
        angles_rad += np.array([factors.solve(hour) for hour in lacking_wh])
    assert np.abs(lacking_wh).max() < 1e-6 * base_wh, "the power flow has not converged"
    near, far = voltage[:, network.from_bus], voltage[:, network.to_bus]
    current = np.conj((near - far) / impedance)
    return (near * current).real * base_wh, -(far * current).real * base_wh
