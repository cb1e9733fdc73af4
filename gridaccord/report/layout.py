"""The positions of buses in a drawing: on their coordinates, or else by their distances in the grid."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from math import cos, radians
from statistics import fmean

import networkx as nx
import numpy as np

from topology.arrays import FloatArray

Coordinates = Mapping[str, tuple[float, float]]
"""The latitude and longitude of buses, in degrees."""
_PIVOTS = 30
_MOST_REFINED = 300
"""The method of Kamada and Kawai takes quadratic time, so grids with more buses go without it."""


def positions(buses: Sequence[str], ends: Sequence[tuple[str, str]], given: Coordinates) -> tuple[FloatArray, int]:
    """Return x (rightwards) and y (downwards) of each bus from 0 to 1, and the number of buses on their coordinates.

    Coordinates are used if at least half of the buses have them. Each other bus joins the nearest of those in the grid.
    """
    graph: nx.Graph[str] = nx.Graph()
    graph.add_nodes_from(buses)
    graph.add_edges_from(ends)
    nx.add_path(graph, [min(island) for island in nx.connected_components(graph)])
    located = [bus for bus in buses if bus in given]
    if 2 * len(located) >= len(buses) and len({given[bus] for bus in located}) > 1:
        narrowing = cos(radians(fmean(given[bus][0] for bus in located)))
        paths = nx.multi_source_dijkstra_path(graph, located)
        north, east = np.array([given[paths[bus][0]] for bus in buses]).T
        points = np.column_stack([((east - east[0] + 180) % 360) * narrowing, -north])
    else:
        points, located = _by_distances(graph), []
    points = points - points.min(axis=0)
    return points / (points.max() or 1), len(located)


def _by_distances(graph: nx.Graph[str]) -> FloatArray:
    """Pivot MDS (Brandes and Pich, "Eigensolver methods for progressive multidimensional scaling", 2006)."""
    buses, rows, pivot = list(graph), [], 0
    for _ in range(min(_PIVOTS, len(buses))):
        steps = nx.single_source_shortest_path_length(graph, buses[pivot])
        rows.append([steps[bus] ** 2 for bus in buses])
        pivot = int(np.min(rows, axis=0).argmax())
    squares = np.array(rows, dtype=np.float64).T
    squares -= squares.mean(axis=0)
    axes, weights, _ = np.linalg.svd(squares - squares.mean(axis=1, keepdims=True), full_matrices=False)
    # A little noise parts buses that have the same distances to all pivots.
    points = axes[:, :2] * np.sqrt(weights[:2]) + np.random.default_rng(0).normal(0, 0.01, (len(buses), 2))
    if 2 < len(buses) <= _MOST_REFINED:
        refined = nx.kamada_kawai_layout(graph, pos=dict(zip(buses, points.tolist(), strict=True)))
        points = np.array([refined[bus] for bus in buses])
    return np.asarray(points, dtype=np.float64)
