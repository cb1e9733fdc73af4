"""A depth-first tree of a network's buses. A large grid has thousands of bridges, and one tree serves all of them."""

from __future__ import annotations

from collections.abc import Callable
from functools import cached_property

import numpy as np
import scipy.sparse as sp

from topology.arrays import FloatArray, IntArray, component_labels
from topology.dc import DcNetwork
from topology.factorization import factorized
from topology.islanding import splitting_branches


class BusTree:
    """The tree has a root above the first bus of each island. The buses below any bus follow it in the `order`."""

    def __init__(self, network: DcNetwork) -> None:
        self._network = network
        self.is_bridge = splitting_branches(network)
        root = network.bus_count
        self.firsts = np.unique(network.components, return_index=True)[1]
        ends = np.r_[network.from_bus, np.full_like(self.firsts, root)], np.r_[network.to_bus, self.firsts]
        graph = sp.csr_matrix((np.ones(len(ends[0])), ends), shape=(root + 1, root + 1))
        order, parent = sp.csgraph.depth_first_order(graph, root, directed=False)
        self._order: IntArray = order[1:].astype(np.int64)
        self._parent: list[int] = parent.tolist()
        self._rank = np.argsort(self._order)
        self.buses_below = np.ones(root + 1, dtype=np.int64)
        for bus in self._order[::-1].tolist():
            self.buses_below[parent[bus]] += self.buses_below[bus]
        self.lower_bus = self._order[np.maximum(self._rank[network.from_bus], self._rank[network.to_bus])]
        """The end of each line that is farther from the root."""

    def subtree(self, bus: int) -> IntArray:
        return self._order[self._rank[bus] : self._rank[bus] + self.buses_below[bus]]

    def sums_below(self, values: FloatArray, buses: IntArray) -> FloatArray:
        """Return the sum over the subtree of each of these buses. `values` has an entry or a row for each bus."""
        so_far = np.zeros((len(values) + 1, *values.shape[1:]))
        np.cumsum(values[self._order], axis=0, out=so_far[1:])
        return np.asarray(so_far[self._rank[buses] + self.buses_below[buses]] - so_far[self._rank[buses]])

    def least_above(self, buses: IntArray, values: FloatArray) -> FloatArray:
        """Return for each bus the least of the `values` of those `buses` that lie on its way to the root."""
        least = np.full(len(self._parent), np.inf)
        least[buses] = values
        so_far = least.tolist()
        for bus in self._order.tolist():
            so_far[bus] = min(so_far[bus], so_far[self._parent[bus]])
        return np.array(so_far[:-1])

    def flows(self, injection_w: FloatArray) -> FloatArray:
        """Return the flows that each column of balanced bus injections adds; shape (branches, columns).

        A bridge carries all that the buses below it inject. So only the lines in loops need a linear system.
        """
        network = self._network
        flow_w = np.zeros((network.branch_count, injection_w.shape[1]))
        lower = self.lower_bus[self.is_bridge]
        direction = np.where(network.from_bus[self.is_bridge] == lower, 1.0, -1.0)
        flow_w[self.is_bridge] = direction[:, None] * self.sums_below(injection_w, lower)
        buses, leaving, flow_per_angle, solve = self._loops
        flow_w[~self.is_bridge] = flow_per_angle @ solve(injection_w[buses] - leaving @ flow_w)
        return flow_w

    @cached_property
    def _loops(self) -> tuple[IntArray, sp.csr_matrix, sp.csr_matrix, Callable[[FloatArray], FloatArray]]:
        """The buses in loops without the first of each mesh, their incidence, and the equations of their angles."""
        network = self._network
        lines = np.flatnonzero(~self.is_bridge)
        mesh = component_labels(network.from_bus[lines], network.to_bus[lines], network.bus_count)
        buses = np.delete(np.arange(network.bus_count), np.unique(mesh, return_index=True)[1])
        incidence = sp.csr_matrix(network.incidence[:, buses])
        flow_per_angle = sp.diags(network.susceptance_w_per_rad[lines].astype(np.float64)) @ incidence[lines]
        solve = factorized(sp.csc_matrix(incidence[lines].T @ flow_per_angle), network.name)
        return buses, sp.csr_matrix(incidence.T), sp.csr_matrix(flow_per_angle), solve
