"""Fits the susceptances of a grid into the range that the integer model can certify. `dc_builder` calls this module.

Angles are integers, so a very strong branch, such as a bus coupler, cannot express its flow to the watt. Very weak
branches need larger angles than a certificate allows. Ordinary grids have neither problem, and stay as they are.
For the others, there are three remedies:

1. A strong branch that is in no loop is weakened. Its flow does not depend on its susceptance, so this is exact.
2. All susceptances of an island are divided by the same power of two, which multiplies its angles. This is exact too.
3. Branches that are still too strong are weakened. Flows then err by about the added reactance, divided by the
   reactance of the loop.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from topology.arrays import component_labels

if TYPE_CHECKING:
    import networkx as nx

_STRONGEST_W_PER_RAD = 2.0**42
"""At this susceptance, the smallest change of an angle moves 4 W. On 100 MVA, it is a reactance of 2.3e-5 per unit."""
STRONG_W_PER_RAD = 2.0**38
_ORDINARY_W_PER_RAD = 2.0**30
_COUPLERS_W_PER_RAD = 2.0**44
"""Rounded prices widen a certificate's gap in proportion to susceptances, so the couplers of an island share this."""
_WIDEST_RAD = 128.0
"""Half of the angle that a certificate allows. The other half leaves room for outages and overloads."""
_WEAKEST_SHARE = 1 / 64


class Line(NamedTuple):
    """A branch between two bus positions. `span_rad` is the largest angle to expect across it."""

    from_bus: int
    to_bus: int
    susceptance_w_per_rad: float
    span_rad: float


class Fitted(NamedTuple):
    """The susceptance of each line in the model, and for each bus the ratio of the model's angle to the real one."""

    susceptance_w_per_rad: list[float]
    angle_scales: list[float]


def fit_susceptances(lines: Sequence[Line], bus_count: int, outside: Collection[int] = ()) -> Fitted:
    """Return susceptances in the range of the integer model. Those of `lines` may be infinite, but not zero.

    In the grid of one region, `outside` has the buses of the others. They count as one bus, because unknown lines may
    join them. Their island keeps its real angles, and a tie-line gets the same value from both of its regions.
    """
    beyond = min(outside, default=-1)
    if outside:
        merged = dict.fromkeys(outside, beyond)
        lines = [Line(merged.get(near, near), merged.get(far, far), *rest) for near, far, *rest in lines]
    if _is_ordinary(lines, bus_count):
        return Fitted([line.susceptance_w_per_rad for line in lines], [1.0] * bus_count)
    import networkx as nx  # Imported lazily: this saves node processes half a second at start-up.

    strengths, scales = [abs(line.susceptance_w_per_rad) for line in lines], [1.0] * bus_count
    graph = _graph(lines, range(len(lines)))
    for buses in nx.connected_components(graph):
        members = [number for _, _, number in graph.edges(buses, keys=True)]
        if _ORDINARY_W_PER_RAD <= max(strengths[number] for number in members) <= STRONG_W_PER_RAD:
            continue
        widest_rad = 2 * max(nx.single_source_dijkstra_path_length(graph, min(buses)).values())
        scale = _fit_island(lines, members, strengths, widest_rad, is_shared=beyond in buses)
        for bus in buses:
            scales[bus] = scale
    for number, line in enumerate(lines if outside else ()):
        if beyond in (line.from_bus, line.to_bus):
            strengths[number] = min(abs(line.susceptance_w_per_rad), _STRONGEST_W_PER_RAD)
    # A weakened branch loses a negative sign, or it could cancel another weakened branch exactly.
    signed = [
        -one if one * scales[line.from_bus] == -line.susceptance_w_per_rad else one
        for one, line in zip(strengths, lines, strict=True)
    ]
    return Fitted(signed, scales)


def _is_ordinary(lines: Sequence[Line], bus_count: int) -> bool:
    """Return whether no island needs a remedy. This takes far less time than building a graph."""
    starts = np.array([line.from_bus for line in lines], dtype=np.int64)
    ends = np.array([line.to_bus for line in lines], dtype=np.int64)
    strengths = np.abs([line.susceptance_w_per_rad for line in lines])
    island = component_labels(starts, ends, bus_count)[starts]
    is_strong_enough = np.isin(island, island[strengths >= _ORDINARY_W_PER_RAD])
    return bool((is_strong_enough & (strengths <= STRONG_W_PER_RAD)).all())


def _fit_island(
    lines: Sequence[Line], members: Sequence[int], strengths: list[float], widest_rad: float, is_shared: bool
) -> float:
    """Change the `strengths` of an island's lines, and return the scale of its angles."""
    meshed = {number for mesh in _meshes(lines, members) for number in mesh}
    strongest = max((strengths[number] for number in meshed), default=0.0)
    wanted = max(1.0, strongest / STRONG_W_PER_RAD)
    allowed = _WIDEST_RAD / widest_rad if widest_rad else 1.0
    # `widest_rad` can be far too high, so it may strengthen the lines of an island only if all of them are weak.
    finite = max((strengths[number] for number in members if strengths[number] < math.inf), default=math.inf)
    scale = 2.0 ** math.floor(math.log2(max(min(wanted, allowed), min(1.0, finite / _ORDINARY_W_PER_RAD))))
    scale = 1.0 if is_shared else scale
    for number in members:
        strengths[number] = min(strengths[number] / scale, math.inf if number in meshed else STRONG_W_PER_RAD)
    ceiling = _STRONGEST_W_PER_RAD
    while ceiling > STRONG_W_PER_RAD and ceiling * sum(strengths[n] >= ceiling for n in meshed) > _COUPLERS_W_PER_RAD:
        ceiling /= 2
    shares = {number: 1.0 for number in members if strengths[number] > ceiling}
    # Couplers that form a loop by themselves divide its flow by their ratios, so they are weakened together.
    for mesh in _meshes(lines, list(shares)):
        most = max(strengths[number] for number in mesh)
        shares |= {number: max(strengths[number] / most, _WEAKEST_SHARE) for number in mesh if strengths[number] < most}
    for number, share in shares.items():
        strengths[number] = ceiling * share
    return scale


def _meshes(lines: Sequence[Line], members: Sequence[int]) -> list[list[int]]:
    """Return the groups of these lines that are connected by loops."""
    import networkx as nx

    graph = _graph(lines, members)
    bridges: list[Any] = list(nx.bridges(graph))
    graph.remove_edges_from(bridges)
    parts = (buses for buses in nx.connected_components(graph) if len(buses) > 1)
    return [[number for _, _, number in graph.edges(buses, keys=True)] for buses in parts]


def _graph(lines: Sequence[Line], members: Sequence[int]) -> nx.MultiGraph[int]:
    import networkx as nx

    graph: nx.MultiGraph[int] = nx.MultiGraph()
    for number in members:
        graph.add_edge(lines[number].from_bus, lines[number].to_bus, key=number, weight=lines[number].span_rad)
    return graph
