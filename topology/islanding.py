"""Finds the lines and the outages that would split a grid into islands."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import compress

import numpy as np
import scipy.sparse as sp

from topology.arrays import NO_INTEGERS, BoolArray, IntArray, component_labels
from topology.dc import DcNetwork


def splitting_branches(network: DcNetwork) -> BoolArray:
    """Return True for each branch whose outage would split the grid."""
    return splitting_lines(network.from_bus, network.to_bus)


def splitting_outages(network: DcNetwork) -> list[str]:
    """Return the names of the selected outages whose real branches would split the grid, and that are left out."""
    if network.security is None:
        return []
    terminals = {terminal.id for terminal in network.terminals}
    is_real = np.array([branch not in terminals for branch in network.branch_ids], dtype=np.bool_)
    failing = [joint.places(network.branch_ids) for joint in network.joint_outages]
    splits = splitting_sets(network.from_bus, network.to_bus, [lines[is_real[lines]] for lines in failing])
    names = [
        *compress(network.branch_ids, network.security.can_fail & splitting_branches(network)),
        *(joint.name for joint in compress(network.joint_outages, splits)),
    ]
    secured = {joint.name for joint in network.joint_outages if joint.cut_off}
    return [name for name in names if name not in secured]


def splitting_lines(from_node: IntArray, to_node: IntArray) -> BoolArray:
    """Return True for each line that is the only connection between two parts of a graph."""
    root = int(max(from_node.max(initial=0), to_node.max(initial=0))) + 1
    firsts = np.unique(component_labels(from_node, to_node, root), return_index=True)[1]
    ends = np.r_[from_node, np.full_like(firsts, root)], np.r_[to_node, firsts]
    graph = sp.csr_matrix((np.ones(len(ends[0])), ends), shape=(root + 1, root + 1))
    order, parent = sp.csgraph.depth_first_order(graph, root, directed=False)
    # In a depth-first tree, each line joins a node to one of its ancestors. Count the lines that leave each subtree.
    rank = np.argsort(order)
    is_later = rank[from_node] > rank[to_node]
    lower = np.where(is_later, from_node, to_node)
    upper = np.where(is_later, to_node, from_node)
    leaving = np.bincount(lower, minlength=root + 1) - np.bincount(upper, minlength=root + 1)
    for node in order[:0:-1].tolist():
        leaving[parent[node]] += leaving[node]
    return np.asarray((parent[lower] == upper) & (leaving[lower] == 1))


def splitting_sets(from_node: IntArray, to_node: IntArray, sets: Sequence[IntArray]) -> list[bool]:
    """Return True for each set of lines whose joint outage would split a graph."""

    def parts(failing: IntArray) -> int:
        size = int(max(from_node.max(initial=0), to_node.max(initial=0))) + 1
        return int(component_labels(np.delete(from_node, failing), np.delete(to_node, failing), size).max())

    before = parts(NO_INTEGERS) if sets else 0
    return [bool(failing.size) and parts(failing) > before for failing in sets]
