"""One mixed-integer program over all hours of a forecast. It shares no code with the product.

It serves all demand, and keeps every limit. Energy that is left at the end is worth nothing.
"""

from typing import NamedTuple

import numpy as np
import pandas as pd
from scipy.optimize import Bounds, LinearConstraint, milp
from scipy.sparse import coo_array

GAP = 5e-4
_INFEASIBLE = 2


class Optimum(NamedTuple):
    cost: float
    dispatch: pd.DataFrame
    stored: pd.DataFrame


class _Program:
    """Variables and constraints come in blocks with one entry for each interval. Powers are shares of `size_mw`."""

    def __init__(self, days, *, with_directions, demand_factor=1):
        self.days = days
        self.columns = []
        self.entries = []
        self.row_bounds = []
        self.is_first = days.during([0])
        self.power = {unit.name: self._unit(unit) for unit in days.units}
        self.stores = {store.resource: self._store(store, with_directions) for store in days.stores}
        self._grid(demand_factor)

    def _variables(self, low, high, cost=0, *, is_integer=False):
        self.columns.append([np.broadcast_to(value, self.days.count) for value in (low, high, cost, is_integer)])
        return np.arange(self.days.count) + (len(self.columns) - 1) * self.days.count

    def _constrain(self, terms, low=-np.inf, high=np.inf):
        """A term is a factor and a block. A shortened block lags: `power[:-1]` is the power of the interval before."""
        count = self.days.count
        rows = np.arange(count) + len(self.row_bounds) * count
        for factor, block in terms:
            self.entries.append((np.broadcast_to(factor, len(block)), rows[count - len(block) :], block))
        self.row_bounds.append([np.broadcast_to(bound, count) for bound in (low, high)])

    def _unit(self, unit):
        size = self.days.size_mw
        count = self.days.count
        power = self._variables(0, unit.available_mw / size, unit.cost_per_mwh * self.days.step_h)
        if self.days.mode == "plain":
            return power
        ramp = min(unit.ramp_mw, unit.max_mw) / size
        unknown_before = np.where(self.is_first & unit.on_before, np.inf, 0)
        if not unit.min_mw:
            self._constrain([(1, power), (-1, power[:-1])], -ramp, ramp + unknown_before)
            return power
        on = self._variables(0, 1, is_integer=True)
        start = self._variables(0, 1, unit.start_cost / size)
        stop = self._variables(0, 1)
        on_before = self.is_first * float(unit.on_before)
        switching = unit.switching_mw / size
        self._constrain([(1, on), (-1, on[:-1]), (-1, start), (1, stop)], on_before, on_before)
        self._constrain([(1, power), (-unit.min_mw / size, on)], low=0)
        self._constrain([(1, power), (-unit.max_mw / size, on)], high=0)
        self._constrain([(-1, on), *((1, start[: count - lag]) for lag in range(unit.min_up))], high=0)
        self._constrain([(1, on), *((1, stop[: count - lag]) for lag in range(unit.min_down))], high=1)
        self._constrain([(1, power), (-1, power[:-1]), (-ramp, on[:-1]), (-switching, start)], high=unknown_before)
        self._constrain([(-1, power), (1, power[:-1]), (-ramp, on), (-switching, stop)], high=0)
        return power

    def _store(self, store, with_directions):
        size = self.days.size_mw
        step_h = self.days.step_h
        charge = self._variables(0, store.charge_mw / size)
        discharge = self._variables(0, store.discharge_mw / size)
        level = self._variables(store.min_mwh / size, store.max_mwh / size)
        gain = (self.is_first * store.kept_share * store.initial_mwh - store.used_mwh) / size
        trade = [(-step_h * store.charge_efficiency, charge), (step_h / store.discharge_efficiency, discharge)]
        # Any part of the inflow may spill.
        with_inflow = gain + store.inflow_mw * step_h / size
        self._constrain([(1, level), (-store.kept_share, level[:-1]), *trade], gain, with_inflow)
        if with_directions and _can_waste(store):
            sells = self._variables(0, 1, is_integer=True)
            self._constrain([(1, discharge), (-store.discharge_mw / size, sells)], high=0)
            self._constrain([(1, charge), (store.charge_mw / size, sells)], high=store.charge_mw / size)
        return charge, discharge, level

    def _grid(self, demand_factor):
        days = self.days
        injections = [(unit.bus, 1, self.power[unit.name]) for unit in days.units]
        for store in days.stores:
            charge, discharge, _ = self.stores[store.resource]
            injections += [(store.bus, -1, charge), (store.bus, 1, discharge)]
        for bus, demand_mw in days.demand_mw.items():
            demand = demand_factor * demand_mw / days.size_mw
            injections.append((bus, -1, self._variables(demand, demand)))
        self._constrain([(sign, block) for _, sign, block in injections], 0, 0)
        ptdf = days.ptdf
        for number, line in enumerate(days.lines):
            rating = line.rating_mw / days.size_mw
            self._constrain([(sign * ptdf[bus][number], block) for bus, sign, block in injections], -rating, rating)

    def solve(self, *, with_costs=True):
        low, high, cost, is_integer = np.hstack(self.columns)
        factors, rows, columns = map(np.concatenate, zip(*self.entries, strict=True))
        matrix = coo_array((factors, (rows, columns)), (len(self.row_bounds) * self.days.count, len(cost)))
        return milp(
            cost * with_costs,
            integrality=is_integer,
            bounds=Bounds(low, high),
            constraints=LinearConstraint(matrix, *np.hstack(self.row_bounds)),
            options={"mip_rel_gap": GAP},
        )


def _can_waste(store):
    return np.any(store.charge_mw * store.discharge_mw) and store.charge_efficiency * store.discharge_efficiency < 1


def can_serve(days, demand_factor):
    program = _Program(days, with_directions=False, demand_factor=demand_factor)
    return program.solve(with_costs=False).status != _INFEASIBLE


def optimum(days, *, with_directions=False):
    """Return the cheapest dispatch. If a store would charge and discharge at once, solve again and forbid that."""
    program = _Program(days, with_directions=with_directions)
    solution = program.solve()
    assert solution.success, solution.message
    values = solution.x * days.size_mw
    dispatch = {name: values[block] for name, block in program.power.items()}
    stored = {}
    for store in days.stores:
        charge_mw, discharge_mw, stored[store.resource] = (values[block] for block in program.stores[store.resource])
        dispatch[store.resource] = discharge_mw - charge_mw
        does_both = np.minimum(charge_mw, discharge_mw).max() > 1e-6 * days.size_mw
        if does_both and _can_waste(store) and not with_directions:
            return optimum(days, with_directions=True)
    return Optimum(solution.fun * days.size_mw, pd.DataFrame(dispatch, days.times), pd.DataFrame(stored, days.times))
