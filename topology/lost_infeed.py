"""The outages that take power from an island: those of units and links, and those that cut off a part.

Each is one of the `joint_outages` of a network. Units replace the lost power by the rule in `topology.pickup`.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from topology.arrays import BoolArray, FloatArray, IntArray
from topology.dc import DcNetwork, JointOutage, component_labels, outages_by_name, splitting_branches
from topology.grid import Grid, Terminal
from topology.pickup import stays_supplied
from topology.units import W_PER_MW

_NONE = np.zeros(0, dtype=np.int64)
Graph = tuple[IntArray, IntArray]
"""The nodes at both ends of each line."""


class LostInfeed(NamedTuple):
    """One outage. `failing` has the positions of its branches, and the next four fields have an entry for each.

    `sign` is 1 if the branch's flow leaves a part that is cut off, and -1 if it enters one. `end_bus` is then the end
    that stays supplied. `other_end` has the place of the second terminal of a link without losses, or else -1. The flow
    of a branch that `is_opened` finds another way. `cut_off_lines` are the other branches that lose their supply.
    """

    name: str
    failing: IntArray
    sign: IntArray
    end_bus: IntArray
    other_end: IntArray
    is_opened: BoolArray
    cut_off_lines: IntArray = _NONE

    @staticmethod
    def of_terminals(name: str, terminals: Sequence[Terminal], failing: IntArray, end_bus: IntArray) -> LostInfeed:
        """Return the outage of these terminals alone, given the positions of their branches and of their real buses."""
        other_end = _other_ends([terminal.id for terminal in terminals], terminals)
        return LostInfeed(name, failing, np.ones_like(failing), end_bus, other_end, np.zeros(len(failing), np.bool_))

    def lost_per_flow(self, island_of_bus: IntArray) -> IntArray:
        """Return the power that the island of each `end_bus` loses, for each W on the failing branch.

        A link without losses takes no power from an island that has both of its ends.
        """
        island = island_of_bus[self.end_bus]
        return np.where((self.other_end >= 0) & (island[self.other_end] == island), 0, self.sign)


def lost_infeeds(network: DcNetwork, graph: Graph | None = None) -> list[LostInfeed]:
    """Return the outages of a network that take power from an island.

    A region needs a `graph` that also has the paths through other regions. Its own buses and lines come first there.
    """
    if network.security is None or not (network.terminals or any(joint.cut_off for joint in network.joint_outages)):
        return []
    line_of = {branch: line for line, branch in enumerate(network.branch_ids)}
    terminal_of = {terminal.id: terminal for terminal in network.terminals}
    outages: list[LostInfeed | None] = []
    for joint in network.joint_outages:
        branches = [branch for branch in joint.choices[0] if branch in line_of]
        terminals = [terminal_of[branch] for branch in branches if branch in terminal_of]
        failing = np.array([line_of[branch] for branch in branches], dtype=np.int64)
        if terminals and len(terminals) == len(branches):
            outages.append(LostInfeed.of_terminals(joint.name, terminals, failing, network.to_bus[failing]))
        elif terminals or joint.cut_off:
            outages.append(_with_real_branches(network, graph, joint, failing, terminals))
    return [outage for outage in outages if outage]


def _with_real_branches(
    network: DcNetwork, graph: Graph | None, joint: JointOutage, failing: IntArray, terminals: Sequence[Terminal]
) -> LostInfeed | None:
    """Return an outage with real branches, or None if switching has changed the parts that it cuts off."""
    part = _parts_without(network, failing, graph)
    ends = np.stack([network.from_bus[failing], network.to_bus[failing]])
    marked = {*joint.cut_off, *(terminal.id for terminal in terminals)}
    is_marked = np.array([[network.bus_ids[bus] in marked for bus in side] for side in ends.tolist()], dtype=np.bool_)
    is_cut_off = np.isin(part, part[ends[is_marked]])
    supplied_ends = ends[~is_marked]
    # Each island must go on in exactly one part.
    is_one_part = len({*part[supplied_ends]}) == len({*_parts_without(network, _NONE, graph)[ends.ravel()]})
    if not (is_marked.any() and is_one_part) or is_cut_off[supplied_ends].any():
        return None
    is_opened = np.zeros(len(failing), dtype=np.bool_)
    for place, (near, far) in enumerate(ends.T):
        # One branch to each part stays in the equations, and carries nothing after the outage.
        is_opened[place] = part[near] == part[far]
        part[part == part[near]] = part[far]
    sign = is_marked[0].astype(np.int64) - is_marked[1]
    other_end = _other_ends([network.branch_ids[line] for line in failing.tolist()], terminals)
    cut_off_lines = np.setdiff1d(np.flatnonzero(is_cut_off[network.from_bus]), failing)
    end_bus = np.where(is_marked[0], ends[1], ends[0])
    # If one end of a link is cut off anyway, the island loses the power at the other end.
    other_end[(sign == 0) | (sign[other_end] == 0)] = -1
    return LostInfeed(joint.name, failing, sign, end_bus, other_end, is_opened, cut_off_lines)


def _other_ends(branches: Sequence[str], terminals: Sequence[Terminal]) -> IntArray:
    other_of = {terminal.id: terminal.other_end for terminal in terminals if terminal.other_end in branches}
    return np.array([branches.index(other_of[branch]) if branch in other_of else -1 for branch in branches], np.int64)


def _parts_without(network: DcNetwork, failing: IntArray, graph: Graph | None = None) -> IntArray:
    from_node, to_node = graph or (network.from_bus, network.to_bus)
    nodes = max(network.bus_count, 1 + int(np.append(from_node, to_node).max(initial=0)))
    return component_labels(np.delete(from_node, failing), np.delete(to_node, failing), nodes)


def with_splitting_outages(grid: Grid, network: DcNetwork) -> DcNetwork:
    """Return the network whose joint outages include the secured ones that cut off real buses.

    Such an outage is secured if the input names it, or if a unit or link fails in it. With `units` in `security`, each
    outage is secured that cuts off a unit which can fail. A grid without terminals has none.
    """
    if not network.terminals or network.security is None:
        return network
    named = outages_by_name(grid)
    terminals = {terminal.id for terminal in network.terminals}
    failing_units = (terminal for terminal in network.terminals if terminal.can_fail and terminal.kind != "link")
    plants = [grid.bus_position[terminal.bus] for terminal in failing_units if "units" in grid.security]
    demand_w = np.rint([demand_mw * W_PER_MW for demand_mw in grid.usual_demand_mw.values()])
    may_count = np.array([bool(plants) or branch in named for branch in network.branch_ids], dtype=np.bool_)
    bridges = np.flatnonzero(splitting_branches(network) & network.security.can_fail & may_count).tolist()
    alone = [JointOutage(network.branch_ids[line], ((network.branch_ids[line],),)) for line in bridges]

    def secured(joint: JointOutage) -> JointOutage | None:
        real = [branch for branch in joint.choices[0] if branch not in terminals]
        cut_off, is_supplied = _cut_off_ends(network, joint, real, demand_w)
        counts = len(real) < len(joint.choices[0]) or joint.name in named or not is_supplied[plants].all()
        is_secured = cut_off and counts and joint.name not in grid.unsecured and joint.name not in grid.stated_outages
        return JointOutage(joint.name, joint.choices[:1], cut_off) if is_secured else None

    joints = (secured(joint) or joint for joint in network.joint_outages)
    return replace(network, joint_outages=(*joints, *filter(None, map(secured, alone))))


def _cut_off_ends(
    network: DcNetwork, joint: JointOutage, real: Sequence[str], demand_w: FloatArray
) -> tuple[tuple[str, ...], BoolArray]:
    """Return the ends of an outage's branches that its `real` ones cut off, and True for each bus that stays."""
    if not real:
        return (), np.ones(network.bus_count, dtype=np.bool_)
    part = _parts_without(network, JointOutage(joint.name, (tuple(real),)).places(network.branch_ids))
    is_supplied = stays_supplied(network.components, part, demand_w, network.real_bus_count)
    failing = joint.places(network.branch_ids)
    ends = np.unique([network.from_bus[failing], network.to_bus[failing]])
    return tuple(network.bus_ids[bus] for bus in ends[~is_supplied[ends]].tolist()), is_supplied


def cut_off_buses(network: DcNetwork, joint: JointOutage) -> BoolArray:
    """Return True for each bus behind the `cut_off` ends of an outage."""
    part = _parts_without(network, joint.places(network.branch_ids))
    return np.isin(part, part[[bus in joint.cut_off for bus in network.bus_ids]])
