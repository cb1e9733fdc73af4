"""The limits of a grid with candidate lines, as in the disjunctive model of transmission expansion:

    limit    weights @ flows <= room, or room * size for the rating of a candidate
    circuit  |flow - susceptance * angle difference| <= detour * (1 - switch)

The `detour` is the big M: the shortest path between a circuit's ends over lines that exist in any plan, each as long
as its largest angle (Moulin, Poss and Sagastizabal, Transmission expansion planning with re-design, 2010).

These rows hold in the intact grid, and after each outage. As in the market, an outage that splits the chosen grid is
not secured. So if only candidates bypass a failing line, its rows **lapse** unless such a bypass is built.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cache
from typing import NamedTuple

import numpy as np
import scipy.sparse as sp

from coordinator.market.direct.program import limits_w
from coordinator.market.limits import FlowSums
from coordinator.market.outages import OutageFactors
from gridaccord_base.grouping import grouped
from topology.arrays import FloatArray, IntArray, component_labels
from topology.dc import DcNetwork
from topology.units import W_PER_MW


class SizedLine(NamedTuple):
    """A branch of a candidate. The case has it at the size `case_mw`, and `size` is the place of that variable.

    If the line need not be built, the variable `switch` is either 0 or `switch_on`. Otherwise `switch` is -1.
    `ratings_mw` has the forward and the reverse rating in each interval. A whole circuit has None, because its limits
    are those of the case.
    """

    id: str
    size: int
    case_mw: float
    switch: int
    switch_on: float
    ratings_mw: FloatArray | None


class LimitTable(NamedTuple):
    """The limits weights @ flows <= room * variables[scaled_by], in MW. `room` is by limit and interval.

    A limit that is scaled by -1 is just its room. The first limits are those of each branch, forward and then reverse.
    """

    weights: sp.csr_matrix
    room: FloatArray
    scaled_by: IntArray


class Layout:
    """The `periods` whose networks differ only in their limits. `circuits` has the branches that need not be built.

    `outages` has the failing branches of each state that some plan secures. The first state is the intact grid.
    The lines that are `held_by_angle` have a second limit, which does not grow with their size.
    """

    def __init__(
        self, networks: Sequence[DcNetwork], periods: IntArray, lines: Sequence[SizedLine], most_mw: float
    ) -> None:
        """No line carries more than `most_mw`, apart from the flows of phase shifters."""
        self.periods = periods
        self.network = network = networks[0]
        self._lines = {network.branch_ids.index(line.id): line for line in lines if line.id in network.branch_ids}
        optional = {branch: line for branch, line in self._lines.items() if line.switch >= 0}
        self.circuits = np.array([*optional], np.int64)
        self.switches = np.array([line.switch for line in optional.values()], np.int64)
        self.switch_on = np.array([line.switch_on for line in optional.values()])
        self.most_mw = most_mw + np.abs(network.shift_flow_w).sum() / W_PER_MW
        self.outages = [np.zeros(0, np.int64)]
        normal_mw = _room_mw([(one.flow_max_w, one.flow_min_w) for one in networks])
        self._intact = self._intact_table(networks, normal_mw)
        self._largest_mw = [normal_mw.max(axis=1)]
        self.is_tighter = np.zeros((network.branch_count, len(periods)), np.bool_)
        """By branch and period: whether the emergency limits allow less than the normal ones."""
        self.firm_parts = cache(self._firm_parts)
        self.detours_mw = cache(self._detours_mw)
        if network.security is not None:
            self.outages += secured_outages(network)
            securities = filter(None, (one.security for one in networks))
            emergency_mw = _room_mw([(one.flow_max_w, one.flow_min_w) for one in securities])
            self._emergency = self._branch_table(emergency_mw)
            self.is_tighter |= (emergency_mw < normal_mw).reshape(2, *self.is_tighter.shape).any(axis=0)
            # If the failing circuit is not built, the flows are those of the intact grid.
            self._largest_mw.append(np.maximum(normal_mw, emergency_mw).max(axis=1))

    def limits(self, state: int) -> LimitTable:
        return self._emergency if state else self._intact

    def ratings(self, state: int) -> FloatArray:
        """Return the larger room of each circuit's two directions, by circuit and interval."""
        room = self.limits(state).room
        return np.asarray(np.maximum(room[self.circuits], room[self.circuits + self.network.branch_count]))

    def _firm_parts(self, state: int) -> IntArray:
        """Return for both ends of each branch the number of its part, in the grid without any circuit."""
        ends = np.array([self.network.from_bus, self.network.to_bus])
        near, far = np.delete(ends, np.append(self.circuits, self.outages[state]), axis=1)
        return np.asarray(component_labels(near, far, self.network.bus_count)[ends])

    def _detours_mw(self, state: int, *, keeps_limits: bool = True) -> FloatArray:
        """Return the most that each circuit would carry at the angles of a grid that lacks it."""
        network = self.network
        susceptance = np.abs(network.susceptance_w_per_rad) / W_PER_MW
        shift_mw = np.abs(network.shift_flow_w) / W_PER_MW
        flow_mw = self._largest_mw[state > 0].reshape(2, -1).max(axis=0).clip(1e-9, self.most_mw)
        angles_rad = ((flow_mw if keeps_limits else self.most_mw) + shift_mw) / susceptance
        ends = np.sort([network.from_bus, network.to_bus], axis=0).T.tolist()
        ascending = np.argsort(angles_rad).tolist()
        doubtful = {*self.circuits.tolist(), *self.outages[state].tolist()}
        shortest = {(*ends[line],): angles_rad[line] for line in reversed(ascending) if line not in doubtful}
        longest = {(*ends[line],): angles_rad[line] for line in ascending} | shortest
        near, far = np.array([*shortest], np.int32).reshape(-1, 2).T
        graph = sp.csr_matrix(([*shortest.values()], (near, far)), (network.bus_count,) * 2)
        paths_rad = sp.csgraph.dijkstra(graph, directed=False, indices=network.from_bus[self.circuits])
        path_rad = paths_rad[np.arange(len(self.circuits)), network.to_bus[self.circuits]]
        # A path over new circuits visits no bus twice.
        path_rad = np.minimum(path_rad, sum(sorted(longest.values())[1 - network.bus_count :]))
        return np.asarray(path_rad * susceptance[self.circuits] + shift_mw[self.circuits])

    def _branch_table(self, room_mw: FloatArray) -> LimitTable:
        """A circuit without a limit gets one that it never reaches, so that its switch can still close it."""
        count = self.network.branch_count
        room = room_mw.copy()
        scaled_by = np.full(2 * count, -1)
        for branch, line in self._lines.items():
            for row in (branch, count + branch):
                if line.switch >= 0 and np.isinf(room[row]).any():
                    room[row] = np.minimum(room[row], self.most_mw) / line.switch_on
                    scaled_by[row] = line.switch
                elif np.isfinite(room[row]).any():
                    room[row] /= line.case_mw
                    scaled_by[row] = line.size
        each = sp.identity(count, format="csr")
        return LimitTable(sp.csr_matrix(sp.vstack([each, -each])), room, scaled_by)

    def _intact_table(self, networks: Sequence[DcNetwork], normal_mw: FloatArray) -> LimitTable:
        """Limits of angles and of sums of flows do not follow the sizes."""
        count = self.network.branch_count
        rated_mw = normal_mw.copy()
        for branch, line in self._lines.items():
            if line.ratings_mw is not None:
                rated_mw[[branch, count + branch]] = line.ratings_mw[:, self.periods]
        table = self._branch_table(rated_mw)
        by_angle = np.flatnonzero((normal_mw < rated_mw - 1 / W_PER_MW).any(axis=1))
        self.held_by_angle = [self.network.branch_ids[row % count] for row in by_angle]
        weights = [table.weights, table.weights[by_angle]]
        room = [table.room, normal_mw[by_angle]]
        if (sums := FlowSums.first(self.network)) is not None:
            weights += (sums.matrix(count), -sums.matrix(count))
            room.append(_room_mw([sums.bounds_w(one)[::-1] for one in networks]))
        constant = np.full(sum(map(len, room[1:])), -1)
        return LimitTable(sp.csr_matrix(sp.vstack(weights)), np.vstack(room), np.append(table.scaled_by, constant))


def secured_outages(network: DcNetwork) -> list[IntArray]:
    """Return the failing branches of each outage that the market secures in a network with `security`."""
    secured = OutageFactors.of(network)
    return [*np.flatnonzero(secured.security.can_fail)[:, None], *(joint.lines for joint in secured.joints)]


def layouts_of(networks: Sequence[DcNetwork], lines: Sequence[SizedLine], most_mw: float) -> Iterator[Layout]:
    """Yield the layouts of a year, which has a network for each period."""
    physics = ((one.branch_ids, one.susceptance_w_per_rad.tobytes(), one.shift_flow_w.tobytes()) for one in networks)
    for periods in grouped((key, period) for period, key in enumerate(physics)).values():
        yield Layout([networks[period] for period in periods], np.array(periods), lines, most_mw)


def _room_mw(bounds_w: Sequence[tuple[IntArray, IntArray]]) -> FloatArray:
    """Return the upper bounds above the negated lower ones, with a column for each period."""
    return limits_w(np.array([np.append(high_w, -low_w) for high_w, low_w in bounds_w]).T) / W_PER_MW
