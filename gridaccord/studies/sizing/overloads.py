"""Finds the limits that a year's dispatch breaks, with the built circuits and after each outage.

Each becomes one row on the injections, by the transfer factors of the tried grid. Two terms keep the row true for all
other grids, so that its dual gives a valid cut. `moved` is the change of the row for each MW sent along a circuit:

    factors @ injections <= room + sum over missing circuits of |moved| * rating * size
                                 + sum over built circuits of |moved| * detour * (1 - switch)

An island gets such rows for its balance, without any room. If only circuits bypass a failing line, each circuit of one
such bypass adds `most_mw * (1 - switch)` to the room. So the row lapses in each grid that the outage could split.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import cache
from itertools import pairwise
from typing import NamedTuple

import networkx as nx
import numpy as np

from gridaccord.studies.sizing.layouts import Layout, secured_outages
from gridaccord_base.grouping import grouped
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.units import W_PER_MW

_OVERLOAD_MW = 1e-7
_ROWS_AT_ONCE = 5
"""The rows that an interval gains in one pass. The worst ones often relieve the other lines too."""
_BRANCHES_PER_ROW = 20
"""In a large grid, they relieve only the lines nearby, so it gains one row for so many branches."""


class LimitRows(NamedTuple):
    """The rows factors @ injections of the period + of_variables @ variables <= sides, each in a state."""

    periods: IntArray
    states: IntArray
    factors: FloatArray
    of_variables: FloatArray
    sides: FloatArray


class _Outage(NamedTuple):
    """The flows after an outage are flows + factors @ flows[failing]."""

    state: int
    failing: IntArray
    factors: FloatArray

    def after_mw(self, flows_mw: FloatArray) -> FloatArray:
        return np.asarray(flows_mw + self.factors @ flows_mw[self.failing])


class TriedGrid:
    """A layout with only the circuits that are built. It remembers the rows that it has returned."""

    def __init__(self, layout: Layout, is_built: BoolArray) -> None:
        self._layout = layout
        self._is_built = is_built
        whole = layout.network
        is_missing = np.isin(np.arange(whole.branch_count), layout.circuits[~is_built])
        # A branch that ends where it begins carries nothing, and keeps its position.
        to_bus = np.where(is_missing, whole.from_bus, whole.to_bus)
        self._network = replace(whole, to_bus=to_bus, shift_flow_w=whole.shift_flow_w * ~is_missing)
        self._idle_mw = self._network.flow_w(self._network.transfer.angles_rad(np.zeros(whole.bus_count))) / W_PER_MW
        secured = {()} if whole.security is None else {(), *map(tuple, secured_outages(self._network))}
        self._outages = {
            state: self._outage(state, failing)
            for state, failing in enumerate(layout.outages)
            if tuple(failing) in secured and not (state and is_missing[failing].all())
        }
        parts = self._network.components
        islands = np.setdiff1d(parts, parts[whole.references])[:, None] == parts
        self._balances = np.vstack([islands, islands * -1.0])
        along = whole.incidence[layout.circuits].toarray().T
        self._moved = self._network.transfer.flows(along) - (np.arange(whole.branch_count)[:, None] == layout.circuits)
        """The flow on each branch for each MW that is sent between a circuit's ends, instead of over that circuit."""
        self._detours_mw = cache(layout.detours_mw)
        self._lapse_mw = cache(self._room_by_circuit_mw)
        self._known: dict[int, dict[int, BoolArray]] = {state: {} for state in self._outages}
        """By state and limit: the periods that have its row. The balances of islands count from -1 down."""

    def flows_mw(self, injection_mw: FloatArray) -> FloatArray:
        """Return the flows by branch and period, for the injections of all periods of the year."""
        return self._network.transfer.flows(injection_mw[self._layout.periods].T) + self._idle_mw[:, None]

    def needed(self, injection_mw: FloatArray, count: int) -> FloatArray:
        """Return the least of the `count` variables whose ratings carry these injections."""
        needed = np.zeros(count)
        for outage, loads_mw in self._loads_mw(injection_mw):
            _, room, scaled_by = self._layout.limits(outage.state)
            rated = scaled_by >= 0
            np.maximum.at(needed, scaled_by[rated], (loads_mw[rated] / room[rated].clip(1e-12)).max(axis=1))
        return needed

    def broken(self, injection_mw: FloatArray, variables: FloatArray) -> Iterator[LimitRows]:
        """Yield the worst new rows of each period. Of each limit, only the worst outage counts."""
        periods = self._layout.periods
        excess_mw, states = self._worst_excess_mw(injection_mw, variables)
        most_rows = max(_ROWS_AT_ONCE, self._network.branch_count // _BRANCHES_PER_ROW)
        is_chosen = (excess_mw > 0) & (np.argsort(np.argsort(-excess_mw, axis=0), axis=0) < most_rows)
        chosen = (((states.item(limit, at), limit), at) for limit, at in np.argwhere(is_chosen).tolist())
        rows = {
            key: (self._row(self._outages[key[0]], key[1], len(variables)), at) for key, at in grouped(chosen).items()
        }
        for number, factors in enumerate(self._balances):
            of_variables, sides = self._other_grids(self._outages[0], factors, 0.0, len(variables))
            is_over = injection_mw[periods] @ factors + of_variables @ variables > sides + _OVERLOAD_MW
            is_over[self._known[0].get(-1 - number, [])] = False
            rows[0, -1 - number] = (factors, of_variables, sides), np.flatnonzero(is_over).tolist()
        for (state, limit), ((factors, of_variables, sides), at) in rows.items():
            if at:
                self._known[state].setdefault(limit, np.zeros(len(periods), np.bool_))[at] = True
                repeated = np.full(len(at), state), np.tile(factors, (len(at), 1))
                yield LimitRows(periods[at], *repeated, of_variables[at], sides[at])

    def _worst_excess_mw(self, injection_mw: FloatArray, variables: FloatArray) -> tuple[FloatArray, IntArray]:
        """Return by limit and period the most that a row would be broken which is not yet known, and its state."""
        layout = self._layout
        scales = np.append(variables, 1.0).clip(1e-300)
        worst_mw = np.zeros(layout.limits(0).room.shape)
        states = np.zeros(worst_mw.shape, np.int64)
        for outage, loads_mw in self._loads_mw(injection_mw):
            weights, room, scaled_by = layout.limits(outage.state)
            excess_mw = loads_mw - room * scales[scaled_by, None]
            for limit, is_known in self._known[outage.state].items():
                excess_mw[limit, is_known & (limit >= 0)] = 0
            if not (over := np.flatnonzero((excess_mw > _OVERLOAD_MW).any(axis=1))).size:
                continue
            # A fraction of a circuit is like a link, which can relieve each limit by what it moves there.
            links_mw = layout.ratings(outage.state) * scales[scaled_by[layout.circuits], None]
            is_link = ~self._is_built & ~np.isin(layout.circuits, outage.failing)
            relief_mw = np.abs(weights[over] @ outage.after_mw(self._moved[:, is_link])) @ links_mw[is_link]
            left_mw = excess_mw[over] - relief_mw
            is_worse = left_mw > worst_mw[over] + _OVERLOAD_MW
            worst_mw[over] = np.where(is_worse, left_mw, worst_mw[over])
            states[over] = np.where(is_worse, outage.state, states[over])
        return worst_mw, states

    def _loads_mw(self, injection_mw: FloatArray) -> Iterator[tuple[_Outage, FloatArray]]:
        """Yield each outage with the value of its limits in each period."""
        flows_mw = self.flows_mw(injection_mw)
        for outage in self._outages.values():
            yield outage, self._layout.limits(outage.state).weights @ outage.after_mw(flows_mw)

    def _row(self, outage: _Outage, limit: int, count: int) -> tuple[FloatArray, FloatArray, FloatArray]:
        """Return the factors of a limit, and by period its entries and its side."""
        layout = self._layout
        table = layout.limits(outage.state)
        weights = table.weights[limit].toarray()[0]
        before = weights.copy()
        before[outage.failing] += weights @ outage.factors
        factors = self._network.transfer.congestion_prices(before)
        of_variables, sides = self._other_grids(outage, factors, weights[layout.circuits], count)
        is_unlimited = np.isinf(table.room[limit])
        if table.scaled_by[limit] < 0:
            sides += table.room[limit]
        else:
            of_variables[~is_unlimited, table.scaled_by[limit]] -= table.room[limit, ~is_unlimited]
            sides[is_unlimited] = np.inf
        return factors, of_variables, sides - before @ self._idle_mw

    def _other_grids(
        self, outage: _Outage, factors: FloatArray, weights: FloatArray | float, count: int
    ) -> tuple[FloatArray, FloatArray]:
        """Return the entries and the sides, by period, that allow for other choices of circuits."""
        layout = self._layout
        circuits = layout.circuits
        moved = np.abs(factors[layout.network.from_bus[circuits]] - factors[layout.network.to_bus[circuits]] - weights)
        moved[(moved < 1e-11) | np.isin(circuits, outage.failing)] = 0
        of_variables = np.zeros((count, len(layout.periods)))
        scaled_by = layout.limits(outage.state).scaled_by
        of_missing = (moved * ~self._is_built)[:, None] * layout.ratings(outage.state)
        np.subtract.at(of_variables, scaled_by[circuits], of_missing)
        detours_mw = moved * self._is_built * (self._detours_mw(outage.state) if self._is_built.any() else 0)
        lapse_mw = self._lapse_mw(outage.state)
        np.add.at(of_variables, layout.switches, ((detours_mw + lapse_mw) / layout.switch_on)[:, None])
        return of_variables.T, np.full(len(layout.periods), detours_mw.sum() + lapse_mw.clip(0).sum())

    def _room_by_circuit_mw(self, state: int) -> FloatArray:
        """Return the room that a state's rows gain if each circuit is removed, or negative, if it is built."""
        layout = self._layout
        failing = layout.outages[state]
        near, far = layout.firm_parts(state)
        graph = nx.Graph()
        graph.add_nodes_from((*near[failing], *far[failing]))
        for place in np.flatnonzero(self._is_built & ~np.isin(layout.circuits, failing)):
            graph.add_edge(near[layout.circuits[place]], far[layout.circuits[place]], place=place)
        room_mw = np.zeros(len(layout.circuits))
        for line in failing:
            if nx.has_path(graph, near[line], far[line]):
                bypass = pairwise(nx.shortest_path(graph, near[line], far[line]))
                room_mw[[graph.edges[edge]["place"] for edge in bypass]] = layout.most_mw
            else:
                # This member of a joint outage is missing. If it were built, the outage would split the grid.
                room_mw[layout.circuits == line] = -layout.most_mw
        return room_mw

    def _outage(self, state: int, failing: IntArray) -> _Outage:
        network = self._network
        factors = np.zeros((network.branch_count, len(failing)))
        if failing.size:
            shares = network.transfer.response(failing) / network.susceptance_w_per_rad[failing]
            factors = shares @ np.linalg.inv(np.eye(len(failing)) - shares[failing])
            factors[failing] = -np.eye(len(failing))
        return _Outage(state, failing, factors)
