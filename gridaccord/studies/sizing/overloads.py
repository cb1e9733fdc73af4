"""Finds the limits that a year's dispatch breaks, with the built circuits and after each outage.

Each becomes one row on the injections, by the transfer factors of the tried grid. Two terms keep the row true for all
other grids, so that its dual gives a valid cut. `moved` is the change of the row for each MW sent along a circuit:

    factors @ injections <= room + sum over missing circuits of |moved| * rating * size
                                 + sum over built circuits of |moved| * detour * (1 - switch)

An island gets such rows for its balance, without any room. If only circuits bypass a failing line, each circuit of one
such bypass adds `most_mw * (1 - switch)` to the room. So the row lapses in each grid that the outage could split.

The market's sieve screens one interval with fixed ratings. Here, ratings follow the sizes, and all intervals share
their factors. So one bound for all intervals finds the limits that an outage could break.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import cache
from itertools import pairwise
from typing import NamedTuple

import networkx as nx
import numpy as np

from gridaccord.studies.sizing.layouts import Layout, secured_outages
from gridaccord_base.grouping import grouped
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.dc import DcNetwork
from topology.screening.sieve import NO_EFFECT
from topology.units import W_PER_MW

_OVERLOAD_MW = 1e-7
_VIOLATED_MW = 1e-5
_ROWS_AT_ONCE = 5
"""The rows that an interval gains in one pass. The worst ones often relieve the other lines too."""
_BRANCHES_PER_ROW = 20
"""In a large grid, they relieve only the lines nearby, so it gains one row for so many branches."""


class LimitRows(NamedTuple):
    """The rows factors @ injections of the period + of_variables @ variables <= sides, each in a state."""

    periods: IntArray
    states: IntArray
    is_balance: BoolArray
    factors: FloatArray
    of_variables: FloatArray
    sides: FloatArray


class _Outages:
    """The outages that a grid secures, by their `states`. `failing` has the lines of one outage after the other.

    The flows after an outage are flows + factors @ flows[failing], with just the columns of that outage.
    """

    def __init__(self, network: DcNetwork, failing_in: Mapping[int, IntArray]) -> None:
        self.states = np.array([*failing_in], np.int64)
        self.failing = np.concatenate([np.zeros(0, np.int64), *failing_in.values()])
        edges = np.cumsum([0, *map(len, failing_in.values())])
        self._firsts = edges[:-1]
        self.columns = {state: slice(*ends) for state, ends in zip(failing_in, pairwise(edges), strict=True)}
        self.factors = np.zeros((network.branch_count, 0))
        if failing_in:
            self.factors = network.transfer.response(self.failing) / network.susceptance_w_per_rad[self.failing]
        for state, failing in failing_in.items():
            shares = self.factors[:, self.columns[state]]
            shares[:] = shares @ np.linalg.inv(np.eye(len(failing)) - shares[failing])
            shares[failing] = -np.eye(len(failing))

    def summed(self, by_failing_line: FloatArray) -> FloatArray:
        """Return the sum of each outage's rows."""
        is_single = len(self.failing) == len(self.states)
        return by_failing_line if is_single else np.add.reduceat(by_failing_line, self._firsts)

    def loads_mw(self, limit: int, flows_mw: FloatArray) -> FloatArray:
        """Return the flow in the direction of a branch's limit, by outage and by column of the intact flows."""
        is_reverse, line = divmod(limit, len(flows_mw))
        after_mw = flows_mw[line] + self.summed(self.factors[line, :, None] * flows_mw[self.failing])
        return np.asarray(-after_mw if is_reverse else after_mw)

    def most_loads_mw(self, flows_mw: FloatArray) -> FloatArray:
        """Return by limit and period a flow that no outage exceeds."""
        moved_mw = self.summed(np.abs(self.factors.T) * np.abs(flows_mw[self.failing]).max(axis=1, keepdims=True))
        return np.vstack([flows_mw, -flows_mw]) + np.tile(moved_mw.max(axis=0), 2)[:, None]

    def affecting(self, limit: int) -> BoolArray:
        """Return True for each outage that moves power to a limit's branch."""
        return self.summed(np.abs(self.factors[limit % len(self.factors)])) >= NO_EFFECT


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
        secured = set() if whole.security is None else {*map(tuple, secured_outages(self._network))}
        failing_in = {
            state: failing
            for state, failing in enumerate(layout.outages)
            if tuple(failing) in secured and not is_missing[failing].all()
        }
        self._outages = _Outages(self._network, failing_in)
        parts = self._network.components
        islands = np.setdiff1d(parts, parts[whole.references])[:, None] == parts
        self._balances = np.vstack([islands, islands * -1.0])
        along = whole.incidence[layout.circuits].toarray().T
        self._moved = self._network.transfer.flows(along) - (np.arange(whole.branch_count)[:, None] == layout.circuits)
        """The flow on each branch for each MW that is sent between a circuit's ends, instead of over that circuit."""
        self._lapse_mw = cache(self._room_by_circuit_mw)
        self._known: defaultdict[int, dict[int, BoolArray]] = defaultdict(dict)
        """By limit and state: the periods that have its row. The balances of islands count from -1 down."""

    def flows_mw(self, injection_mw: FloatArray) -> FloatArray:
        """Return the flows by branch and period, for the injections of all periods of the year."""
        return self._network.transfer.flows(injection_mw[self._layout.periods].T) + self._idle_mw[:, None]

    def needed(self, injection_mw: FloatArray, count: int) -> FloatArray:
        """Return the least of the `count` variables whose ratings carry these injections."""
        flows_mw = self.flows_mw(injection_mw)
        needed = np.zeros(count)
        weights, room, scaled_by = self._layout.limits(0)
        rated = scaled_by >= 0
        np.maximum.at(needed, scaled_by[rated], (weights[rated] @ flows_mw / room[rated].clip(1e-12)).max(axis=1))
        if self._outages.states.size:
            _, room, scaled_by = self._layout.limits(1)
            for limit in np.flatnonzero(scaled_by >= 0).tolist():
                shares = self._outages.loads_mw(limit, flows_mw) / room[limit].clip(1e-12)
                needed[scaled_by[limit]] = max(needed[scaled_by[limit]], shares.max())
        return needed

    def broken(self, injection_mw: FloatArray, variables: FloatArray) -> Iterator[LimitRows]:
        """Yield the new rows that each period needs next."""
        periods = self._layout.periods
        chosen = grouped(self._lacking(injection_mw, variables))
        rows = {key: (self._row(*key, len(variables)), at) for key, at in chosen.items()}
        for number, factors in enumerate(self._balances):
            of_variables, sides = self._other_grids(0, factors, 0.0, len(variables))
            is_over = injection_mw[periods] @ factors + of_variables @ variables > sides + _OVERLOAD_MW
            is_over[self._known[-1 - number].get(0, [])] = False
            rows[0, -1 - number] = (factors, of_variables, sides), np.flatnonzero(is_over).tolist()
        for (state, limit), ((factors, of_variables, sides), at) in rows.items():
            if at:
                self._known[limit].setdefault(state, np.zeros(len(periods), np.bool_))[at] = True
                repeated = np.full(len(at), state), np.full(len(at), limit < 0), np.tile(factors, (len(at), 1))
                yield LimitRows(periods[at], *repeated, of_variables[at], sides[at])

    def _lacking(self, injection_mw: FloatArray, variables: FloatArray) -> Iterator[tuple[tuple[int, int], int]]:
        """Yield the state and the limit of each new row, with its period. Of each limit, only the worst state counts.

        As in the market, each state pays its own penalty. So a limit that stays violated gets all its broken rows.
        """
        worst_mw = np.zeros(self._layout.limits(0).room.shape)
        worst_states = np.zeros(worst_mw.shape, np.int64)
        for limit, states, excess_mw in self._excess_mw(self.flows_mw(injection_mw), variables):
            is_known = np.zeros(excess_mw.shape, np.bool_)
            for state, has_row in self._known[limit].items():
                is_known[np.searchsorted(states, state)] = has_row
            is_violated = (is_known & (excess_mw > _VIOLATED_MW)).any(axis=0)
            new_mw = np.where(is_known | (excess_mw <= _OVERLOAD_MW), 0, excess_mw)
            yield from (((states.item(place), limit), at) for place, at in np.argwhere(new_mw * is_violated).tolist())
            worst_mw[limit] = new_mw.max(axis=0) * ~is_violated
            worst_states[limit] = states[np.argmax(new_mw > worst_mw[limit] - _OVERLOAD_MW, axis=0)]
        most_rows = max(_ROWS_AT_ONCE, self._network.branch_count // _BRANCHES_PER_ROW)
        is_chosen = (worst_mw > 0) & (np.argsort(np.argsort(-worst_mw, axis=0), axis=0) < most_rows)
        yield from (((worst_states.item(limit, at), limit), at) for limit, at in np.argwhere(is_chosen).tolist())

    def _excess_mw(self, flows_mw: FloatArray, variables: FloatArray) -> Iterator[tuple[int, IntArray, FloatArray]]:
        """Yield each limit that may be broken, with its states and the excess by state and period.

        A fraction of a circuit is like a link, which can relieve each limit by what it moves there.
        """
        layout = self._layout
        outages = self._outages
        scales = np.append(variables, 1.0).clip(1e-300)
        is_link = ~self._is_built & (variables[layout.switches] > 0)
        links = layout.circuits[is_link]
        moved = self._moved[:, is_link]
        weights, room, scaled_by = layout.limits(0)
        intact_mw = weights @ flows_mw - room * scales[scaled_by, None]
        intact_mw -= np.abs(weights @ moved) @ (layout.ratings(0)[is_link] * scales[scaled_by[links], None])
        is_near = (intact_mw > _OVERLOAD_MW).any(axis=1)
        room_mw = np.zeros((0, 0))
        links_mw = np.zeros((0, 0))
        if outages.states.size:
            _, room, scaled_by = layout.limits(1)
            room_mw = room * scales[scaled_by, None]
            links_mw = layout.ratings(1)[is_link] * scales[scaled_by[links], None]
            is_near[: len(room)] |= (outages.most_loads_mw(flows_mw) > room_mw + _OVERLOAD_MW).any(axis=1)
        states = np.append(0, outages.states)
        works = outages.summed((outages.failing[:, None] == links) * 1.0) == 0
        for limit in np.flatnonzero(is_near).tolist():
            if limit >= len(room_mw):
                yield limit, states[:1], intact_mw[[limit]]
                continue
            excess_mw = outages.loads_mw(limit, flows_mw) - room_mw[limit]
            if max(excess_mw.max(), intact_mw[limit].max()) > _OVERLOAD_MW:
                excess_mw -= (np.abs(outages.loads_mw(limit, moved)) * works) @ links_mw
                # An outage without an effect on a line is no further limit, unless its emergency rating is lower.
                counts = outages.affecting(limit)[:, None] | layout.is_tighter[limit % len(flows_mw)]
                yield limit, states, np.vstack([intact_mw[limit], np.where(counts, excess_mw, 0)])

    def _row(self, state: int, limit: int, count: int) -> tuple[FloatArray, FloatArray, FloatArray]:
        """Return the factors of a limit, and by period its entries and its side."""
        layout = self._layout
        table = layout.limits(state)
        weights = table.weights[limit].toarray()[0]
        before = weights.copy()
        if state:
            before[layout.outages[state]] += weights @ self._outages.factors[:, self._outages.columns[state]]
        factors = self._network.transfer.congestion_prices(before)
        of_variables, sides = self._other_grids(state, factors, weights[layout.circuits], count)
        is_unlimited = np.isinf(table.room[limit])
        if table.scaled_by[limit] < 0:
            sides += table.room[limit]
        else:
            of_variables[~is_unlimited, table.scaled_by[limit]] -= table.room[limit, ~is_unlimited]
            sides[is_unlimited] = np.inf
        return factors, of_variables, sides - before @ self._idle_mw

    def _other_grids(
        self, state: int, factors: FloatArray, weights: FloatArray | float, count: int
    ) -> tuple[FloatArray, FloatArray]:
        """Return the entries and the sides, by period, that allow for other choices of circuits."""
        layout = self._layout
        circuits = layout.circuits
        moved = np.abs(factors[layout.network.from_bus[circuits]] - factors[layout.network.to_bus[circuits]] - weights)
        moved[(moved < 1e-11) | np.isin(circuits, layout.outages[state])] = 0
        of_variables = np.zeros((count, len(layout.periods)))
        scaled_by = layout.limits(state).scaled_by
        of_missing = (moved * ~self._is_built)[:, None] * layout.ratings(state)
        np.subtract.at(of_variables, scaled_by[circuits], of_missing)
        detours_mw = moved * self._is_built * (layout.detours_mw(state) if self._is_built.any() else 0)
        lapse_mw = self._lapse_mw(state)
        np.add.at(of_variables, layout.switches, ((detours_mw + lapse_mw) / layout.switch_on)[:, None])
        return of_variables.T, np.full(len(layout.periods), detours_mw.sum() + lapse_mw.clip(0).sum())

    def _room_by_circuit_mw(self, state: int) -> FloatArray:
        """Return the room that a state's rows gain if each circuit is removed, or negative, if it is built."""
        layout = self._layout
        failing = layout.outages[state]
        near, far = layout.firm_parts(state)
        room_mw = np.zeros(len(layout.circuits))
        if (near[failing] == far[failing]).all():
            return room_mw
        graph: nx.Graph[int] = nx.Graph()
        graph.add_nodes_from((*near[failing], *far[failing]))
        for place in np.flatnonzero(self._is_built & ~np.isin(layout.circuits, failing)):
            graph.add_edge(near[layout.circuits[place]], far[layout.circuits[place]], place=place)
        for line in failing:
            if nx.has_path(graph, near[line], far[line]):
                bypass = pairwise(nx.shortest_path(graph, near[line], far[line]))
                room_mw[[graph.edges[edge]["place"] for edge in bypass]] = layout.most_mw
            else:
                # This member of a joint outage is missing. If it were built, the outage would split the grid.
                room_mw[layout.circuits == line] = -layout.most_mw
        return room_mw
