"""The lowest cost of a small market over all its intervals, as one mixed-integer program.

It is the reference of `benchmarks.benefit`, so it imports nothing from GridAccord. Flows follow from voltage angles,
each store has one energy balance for each interval, and each committed unit has a binary for each interval.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
from scipy import sparse
from scipy.optimize import Bounds, LinearConstraint, milp

LOST_LOAD_PER_MWH = 10_000
BASE_MVA = 100


class Plant(NamedTuple):
    """A plant with a minimum is committed, and has long been off as the first interval begins."""

    bus: str
    max_mw: float
    cost_per_mwh: float
    min_mw: float = 0
    start_cost: float = 0
    min_up_h: int = 0
    min_down_h: int = 0
    available_mw: Sequence[float] | None = None


class Storage(NamedTuple):
    bus: str
    max_mwh: float
    charge_mw: float
    discharge_mw: float
    efficiency: float = 1
    """It applies to charging, and again to discharging."""
    initial_mwh: float = 0
    inflow_mw: float = 0


class Line(NamedTuple):
    """Without a reactance, it is a link whose flow can be chosen."""

    from_bus: str
    to_bus: str
    rating_mw: float
    reactance_pu: float | None = None


class System(NamedTuple):
    step_h: int
    demand_mw: dict[str, Sequence[float]]
    elements: dict[str, Plant | Storage | Line]


_Terms = list[tuple[int, float]]


class _Program:
    def __init__(self, steps: int) -> None:
        self.steps = steps
        self._columns: list[tuple[float, float, float, bool]] = []
        self._entries: list[tuple[int, int, float]] = []
        self._sides: list[tuple[float, float]] = []

    def variables(self, low: float, high: float | Sequence[float], cost: float = 0, *, whole: bool = False) -> range:
        """Add a variable for each interval."""
        first = len(self._columns)
        self._columns += [(low, most, cost, whole) for most in np.broadcast_to(high, self.steps)]
        return range(first, len(self._columns))

    def require(self, terms: _Terms, low: float, high: float) -> None:
        self._entries += [(len(self._sides), column, factor) for column, factor in terms]
        self._sides.append((low, high))

    def minimum(self) -> float:
        low, high, cost, whole = np.array(self._columns).T
        rows, columns, factors = zip(*self._entries, strict=True)
        matrix = sparse.csr_array((factors, (rows, columns)), (len(self._sides), len(cost)))
        constraints = LinearConstraint(matrix, *np.array(self._sides).T)
        bounds = Bounds(low, high)
        solved = milp(cost, integrality=whole, bounds=bounds, constraints=constraints, options={"mip_rel_gap": 1e-8})
        if not solved.success:
            raise RuntimeError(f"the plain program has no proven optimum: {solved.message}")
        return float(solved.fun)


def lowest_cost(system: System) -> float:
    """Return the cost of fuel, starts and lost load. Energy that is left at the end is worth nothing."""
    hours = system.step_h
    program = _Program(len(next(iter(system.demand_mw.values()))))
    injections = defaultdict[str, list[tuple[range, float]]](list)
    angles = {bus: program.variables(-np.inf, np.inf) for bus in system.demand_mw}
    for element in system.elements.values():
        if isinstance(element, Plant):
            injections[element.bus].append((_plant(program, element, hours), 1))
        elif isinstance(element, Storage):
            charge, discharge = _storage(program, element, hours)
            injections[element.bus] += [(charge, -1), (discharge, 1)]
        else:
            flow = program.variables(-element.rating_mw, element.rating_mw)
            injections[element.from_bus].append((flow, -1))
            injections[element.to_bus].append((flow, 1))
            if element.reactance_pu:
                for power, tail, head in zip(flow, angles[element.from_bus], angles[element.to_bus], strict=True):
                    program.require([(power, element.reactance_pu / BASE_MVA), (tail, -1), (head, 1)], 0, 0)
    for bus, demand_mw in system.demand_mw.items():
        injections[bus].append((program.variables(0, demand_mw, hours * LOST_LOAD_PER_MWH), 1))
        for step, power_mw in enumerate(demand_mw):
            program.require([(columns[step], sign) for columns, sign in injections[bus]], power_mw, power_mw)
    return program.minimum()


def _plant(program: _Program, plant: Plant, hours: int) -> range:
    most_mw = plant.max_mw if plant.available_mw is None else plant.available_mw
    power = program.variables(0, most_mw, hours * plant.cost_per_mwh)
    if not plant.min_mw:
        return power
    on = program.variables(0, 1, whole=True)
    start = program.variables(0, 1, plant.start_cost)
    stop = program.variables(0, 1)
    for step in range(program.steps):
        program.require([(power[step], 1), (on[step], -plant.max_mw)], -np.inf, 0)
        program.require([(power[step], 1), (on[step], -plant.min_mw)], 0, np.inf)
        before = [(on[step - 1], -1.0)] if step else []
        program.require([(on[step], 1), *before, (start[step], -1), (stop[step], 1)], 0, 0)
        starts = start[max(step + 1 - max(plant.min_up_h // hours, 1), 0) : step + 1]
        stops = stop[max(step + 1 - max(plant.min_down_h // hours, 1), 0) : step + 1]
        program.require([*((column, 1) for column in starts), (on[step], -1)], -np.inf, 0)
        program.require([*((column, 1) for column in stops), (on[step], 1)], -np.inf, 1)
    return power


def _storage(program: _Program, store: Storage, hours: int) -> tuple[range, range]:
    charge = program.variables(0, store.charge_mw)
    discharge = program.variables(0, store.discharge_mw)
    spill = program.variables(0, store.inflow_mw)
    level = program.variables(0, store.max_mwh)
    for step in range(program.steps):
        moved = [(charge[step], -hours * store.efficiency), (discharge[step], hours / store.efficiency)]
        before = [(level[step - 1], -1.0)] if step else []
        gain_mwh = hours * store.inflow_mw + (0 if step else store.initial_mwh)
        program.require([(level[step], 1), *before, *moved, (spill[step], hours)], gain_mwh, gain_mwh)
    return charge, discharge
