"""Makes the angle of a phase shifter a variable of the market, with no other means than a controllable link.

The shifter's branch is cut into two halves at an inner bus, and a link runs beside the second half:

    from_bus ---- x / 2 ---- inner bus ---- x / 2 ---- to_bus
                                  '-------- link --------'

The first half carries the whole flow, so it keeps the id, the ratings, the resistance and the outage of the branch.
The angle across both halves is `x * flow - x / 2 * link_flow`, so the link acts as a shift of `-x / 2 * link_flow`.
This also holds after an outage. If the branch itself fails, the link's power only circles through the second half.

A grid gets only the inner buses, after any terminals. `topology.dc_builder` adds the rest.
Results leave all of it out.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from itertools import compress

import numpy as np

from gridaccord_base.diagnostics import Diagnostic
from topology import codes
from topology.arrays import FloatArray
from topology.dc import DcNetwork
from topology.grid import Grid, Terminal
from topology.islanding import splitting_branches

_SPARE_DEG = 0.25
"""Other losses change the flows a little, and with them the angle that a limit needs."""


def with_shifters(grid: Grid, network: DcNetwork) -> Grid:
    """Return the grid in which the market chooses phase shifts. The AC model of a feeder keeps its stated shifts."""
    in_feeders = {branch for feeder in network.feeders for branch in feeder.branch_ids}
    movable = [branch for branch in grid.branches if branch.shift_range_deg and branch.id not in in_feeders]
    if grid.shifters or not movable:
        return grid
    taken = {*grid.site_position, *(branch.id for branch in grid.branches), *(link.id for link in grid.links)}
    buses = list(grid.buses)
    shifters = []
    for branch in movable:
        name = branch.id
        while name in taken:
            name += ":shift"
        taken.add(name)
        shifters.append(Terminal(name, branch.to_bus, "branch", branch.id))
        buses.append(replace(buses[grid.bus_position[branch.to_bus]], id=name, name="", demand_mw=0.0, shunt_mw=0.0))
    return replace(grid, buses=tuple(buses), shifters=tuple(shifters))


def without_shifters(grid: Grid) -> Grid:
    """Return the grid in which each branch has its stated phase shift."""
    inner = {shifter.id for shifter in grid.shifters}
    return replace(grid, buses=tuple(bus for bus in grid.buses if bus.id not in inner), shifters=()) if inner else grid


def with_needed_ranges(network: DcNetwork, link_w: FloatArray) -> DcNetwork:
    """Return the network in which each shifter can turn only a little further than at these flows, or else rests."""
    real = network.real_link_count
    needed_w = np.rint(link_w[real:])
    spare_w = [_SPARE_DEG / abs(shifter.deg_per_w or np.inf) for shifter in network.shifters]
    reach_w = (needed_w + np.sign(needed_w) * spare_w).astype(np.int64)
    reach_w = reach_w.clip(network.link_min_w[real:], network.link_max_w[real:])
    return replace(
        network,
        link_min_w=np.append(network.link_min_w[:real], reach_w.clip(max=0)),
        link_max_w=np.append(network.link_max_w[:real], reach_w.clip(min=0)),
    )


def chosen_shifts_deg(network: DcNetwork, link_w: FloatArray) -> dict[str, float]:
    """Return the angle of each phase shifter in service, by its branch, given the flows on all links."""
    return {
        shifter.branch: round(shifter.rest_deg + shifter.deg_per_w * flow_w, 6) + 0.0
        for shifter, flow_w in zip(network.shifters, link_w[network.real_link_count :].tolist(), strict=True)
        if shifter.deg_per_w
    }


def fixed_shifter_warnings(grid: Grid, network: DcNetwork | None) -> Iterator[Diagnostic]:
    """Yield a warning if the market cannot use the range of a phase shifter.

    Outside a loop, no shift moves a flow. Without the whole `network`, any shifter may lie in a loop.
    """
    fixed = {branch.id for branch in grid.branches if branch.shift_range_deg}
    fixed -= {shifter.element for shifter in grid.shifters}
    if fixed and network is not None:
        fixed &= {*compress(network.branch_ids, ~splitting_branches(network))}
    if in_loops := [branch.id for branch in grid.branches if branch.id in fixed and branch.in_service]:
        problem = "phase [shifter keeps its|shifters keep their] stated angle, so costs may be too high"
        yield codes.PHASE_SHIFTER_FIXED.counted(problem, in_loops)
