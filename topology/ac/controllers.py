"""The steady state of tap changers and of Q(U) curves, for the AC check."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace

import numpy as np

from topology.ac.circuit import Circuit
from topology.ac.newton import NoSolutionError, Solution
from topology.arrays import FloatArray
from topology.grid import ReactiveCurve, TapChanger

_MOST_STEPS = 100
_SETTLED_PU = 1e-7
_SETTLED_POSITION = 1e-3
_CORNER_PU = 1e-4
"""A step this short is taken even if it gains nothing, so that the method passes the corners of curves."""


def at_positions(circuit: Circuit, taps: Mapping[str, TapChanger], positions: Mapping[str, float]) -> Circuit:
    """Return the circuit with these branches at other tap positions."""
    turns = np.ones((2, len(circuit.branch_ids)))
    for branch, position in positions.items():
        turns[int(taps[branch].at_to_bus), circuit.branch_ids.index(branch)] = taps[branch].turns(position)
    return replace(
        circuit,
        ratio=circuit.ratio * turns[0] / turns[1],
        series_mva=circuit.series_mva / turns[1] ** 2,
        end_mva=circuit.end_mva / turns[1] ** 2,
    )


def settle_taps(
    circuit: Circuit,
    taps: Mapping[str, TapChanger],
    set_positions: Mapping[str, float],
    solve: Callable[[Circuit], Solution],
) -> Solution:
    """Return the solution in which no controller acts any more. Raises NoSolutionError.

    All tap changers step together. They begin at `set_positions`, or else at their saved ones.
    """
    bus_position = {bus: place for place, bus in enumerate(circuit.bus_ids)}
    from_bus = {branch: circuit.bus_ids[tail] for branch, tail in zip(circuit.branch_ids, circuit.tails, strict=True)}
    positions = {branch: set_positions.get(branch, tap.position) for branch, tap in taps.items() if branch in from_bus}
    automatic = [branch for branch in positions if taps[branch].bus in bus_position]
    for _ in range(_MOST_STEPS):
        solution = solve(at_positions(circuit, taps, positions))
        moved = {}
        for branch in automatic:
            voltage_pu = float(abs(solution.voltage_pu[bus_position[taps[branch].bus]]))
            position = taps[branch].next_position(positions[branch], voltage_pu, from_bus[branch])
            if abs(position - positions[branch]) > _SETTLED_POSITION:
                moved[branch] = position
        if not moved:
            return solution
        positions |= moved
    raise NoSolutionError(f"The tap changer of {min(moved)} never comes to rest; its band may be too narrow")


def settle_curves(
    curves: Sequence[tuple[int, ReactiveCurve]], bus_count: int, solve: Callable[[FloatArray], Solution]
) -> Solution:
    """Return the solution in which the inverters at these buses are on their Q(U) curves. Raises NoSolutionError.

    `solve` takes their Mvar at each bus. Plain iteration oscillates on steep curves, so this is Newton's method for
    the voltages that the inverters see.
    """
    solution = solve(np.zeros(bus_count))
    if not curves:
        return solution
    buses = np.array([bus for bus, _ in curves], dtype=np.int64)

    def power_mvar(seen_pu: FloatArray) -> FloatArray:
        return np.array([curve.mvar(voltage_pu, 0.0) for (_, curve), voltage_pu in zip(curves, seen_pu, strict=True)])

    seen_pu = np.abs(solution.voltage_pu[buses])
    step_pu = np.zeros(len(buses))
    least_mismatch_pu = np.inf
    for _ in range(_MOST_STEPS):
        solution = solve(np.bincount(buses, power_mvar(seen_pu + step_pu), bus_count).astype(np.float64))
        mismatch_pu = np.abs(solution.voltage_pu[buses]) - seen_pu - step_pu
        if np.abs(mismatch_pu).max() < _SETTLED_PU:
            return solution
        if np.linalg.norm(mismatch_pu) >= least_mismatch_pu and np.abs(step_pu).max() > _CORNER_PU:
            step_pu = step_pu / 2
            continue
        least_mismatch_pu = float(np.linalg.norm(mismatch_pu))
        seen_pu = seen_pu + step_pu
        mvar_per_pu = (power_mvar(seen_pu + _SETTLED_PU) - power_mvar(seen_pu)) / _SETTLED_PU
        gain = solution.voltage_slopes(buses).imag[:, buses] * mvar_per_pu
        step_pu = np.linalg.solve(np.eye(len(buses)) - gain, mismatch_pu)
    raise NoSolutionError("The Q(U) curves have no steady state")
