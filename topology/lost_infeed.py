"""The outages that take power from an island: those of units and links, and those that cut off a part.

Each is one of the `joint_outages` of a network. Units replace the lost power by the rule in `topology.pickup`.
"""

from __future__ import annotations

from collections.abc import Container, Sequence
from dataclasses import replace
from itertools import compress
from typing import NamedTuple

import numpy as np

from topology.arrays import BoolArray, IntArray, component_labels
from topology.contingencies import JointOutage, SplitRule, outages_by_name
from topology.dc import DcNetwork
from topology.grid import Grid, Terminal
from topology.islanding import splitting_lines
from topology.pickup import stays_supplied
from topology.units import W_PER_MW

_NONE = np.zeros(0, dtype=np.int64)


class Graph(NamedTuple):
    """The nodes at both ends of each line. Further nodes and lines without ids may follow, for the rest of the grid."""

    bus_ids: Sequence[str]
    branch_ids: Sequence[str]
    from_bus: IntArray
    to_bus: IntArray


class LostInfeed(NamedTuple):
    """One outage. `failing` has the positions of its branches, and the next four fields have an entry for each.

    `ends` has their from-buses and their to-buses. `sign` is 1 if the branch's flow leaves a part that is cut off, and
    -1 if it enters one. `other_end` has the place of the second terminal of a link without losses, or else -1. The flow
    of a branch that `is_opened` finds another way. `cut_off` has the buses that lose their supply.
    """

    name: str
    failing: IntArray
    ends: IntArray
    sign: IntArray
    other_end: IntArray
    is_opened: BoolArray
    cut_off: IntArray = _NONE

    @property
    def end_bus(self) -> IntArray:
        """The end of each branch that stays supplied, if it has one."""
        return np.asarray(np.where(self.sign > 0, self.ends[1], self.ends[0]), dtype=np.int64)

    def lost_per_flow(self, island_of_bus: IntArray) -> IntArray:
        """Return the power that the island of each `end_bus` loses, for each W on the failing branch.

        A link without losses takes no power from an island that has both of its ends.
        """
        island = island_of_bus[self.end_bus]
        return np.where((self.other_end >= 0) & (island[self.other_end] == island), 0, self.sign)


def lost_infeeds(network: DcNetwork, graph: Graph | None = None) -> list[LostInfeed]:
    """Return the outages of a network that take power from an island.

    A region needs a `graph` that also has the paths through other regions.
    """
    return [] if network.security is None else infeeds_in(graph or network, network.joint_outages, network.terminals)


def infeeds_in(
    graph: Graph | DcNetwork, joints: Sequence[JointOutage], all_terminals: Sequence[Terminal]
) -> list[LostInfeed]:
    """Return those of the `joints` that take power from an island of this graph."""
    if not (all_terminals or any(joint.cut_off for joint in joints)):
        return []
    line_of = {branch: line for line, branch in enumerate(graph.branch_ids)}
    terminal_of = {terminal.id: terminal for terminal in all_terminals}
    outages: list[LostInfeed | None] = []
    for joint in joints:
        branches = [branch for branch in joint.choices[0] if branch in line_of]
        terminals = [terminal_of[branch] for branch in branches if branch in terminal_of]
        failing = np.array([line_of[branch] for branch in branches], dtype=np.int64)
        ends = np.stack([graph.from_bus[failing], graph.to_bus[failing]])
        sign = np.ones_like(failing)
        outage = LostInfeed(joint.name, failing, ends, sign, _other_ends(branches, terminals), sign == 0)
        if terminals and len(terminals) == len(branches):
            outages.append(outage)
        elif terminals or joint.cut_off:
            outages.append(_with_real_branches(graph, outage, {*joint.cut_off, *(one.id for one in terminals)}))
    return [outage for outage in outages if outage]


def _with_real_branches(graph: Graph | DcNetwork, outage: LostInfeed, marked: Container[str]) -> LostInfeed | None:
    """Return an outage that cuts off the `marked` ends, or None if switching has changed the parts behind them."""
    part = _parts_without(graph, outage.failing)
    ends = outage.ends
    is_marked = np.array([[graph.bus_ids[bus] in marked for bus in side] for side in ends.tolist()], dtype=np.bool_)
    is_cut_off = np.isin(part, part[ends[is_marked]])
    supplied_ends = ends[~is_marked]
    # Each island must go on in exactly one part.
    is_one_part = len({*part[supplied_ends]}) == len({*_parts_without(graph, _NONE)[ends.ravel()]})
    if not (is_marked.any() and is_one_part) or is_cut_off[supplied_ends].any():
        return None
    is_opened = np.zeros(len(outage.failing), dtype=np.bool_)
    for place, (near, far) in enumerate(ends.T):
        # One branch to each part stays in the equations, and carries nothing after the outage.
        is_opened[place] = part[near] == part[far]
        part[part == part[near]] = part[far]
    sign = is_marked[0].astype(np.int64) - is_marked[1]
    # If one end of a link is cut off anyway, the island loses the power at the other end.
    other_end = np.where((sign == 0) | (sign[outage.other_end] == 0), -1, outage.other_end)
    return outage._replace(sign=sign, other_end=other_end, is_opened=is_opened, cut_off=np.flatnonzero(is_cut_off))


def _other_ends(branches: Sequence[str], terminals: Sequence[Terminal]) -> IntArray:
    other_of = {terminal.id: terminal.other_end for terminal in terminals if terminal.other_end in branches}
    return np.array([branches.index(other_of[branch]) if branch in other_of else -1 for branch in branches], np.int64)


def _parts_without(graph: Graph | DcNetwork, failing: IntArray) -> IntArray:
    nodes = max(len(graph.bus_ids), 1 + int(np.append(graph.from_bus, graph.to_bus).max(initial=0)))
    return component_labels(np.delete(graph.from_bus, failing), np.delete(graph.to_bus, failing), nodes)


def split_rule(grid: Grid, real_bus_count: int) -> SplitRule:
    """Return the rule for all buses of a grid.

    Each real bus counts 2 W more, and the first one 3 W. So parts with equal demand differ in every region's view.
    """
    failing_units = (terminal for terminal in grid.terminals if terminal.can_fail and terminal.kind != "link")
    plants = {terminal.bus for terminal in failing_units if "units" in grid.security}
    demand_w = tuple(
        max(round(demand_mw * W_PER_MW), 0) + 2 * (place < real_bus_count) + (place == 0)
        for place, demand_mw in enumerate(grid.usual_demand_mw.values())
    )
    return SplitRule(demand_w, tuple(bus.id in plants for bus in grid.buses), tuple(sorted(outages_by_name(grid))))


def with_splitting_outages(grid: Grid, network: DcNetwork) -> DcNetwork:
    """Return the network whose joint outages include the secured ones that cut off real buses.

    A grid without terminals has none.
    """
    if not network.terminals or network.security is None:
        return network
    only_stated = grid.stated_outages.difference(*(loss.exposing_outages for loss in grid.stated_losses))
    return with_splits(replace(network, split_rule=split_rule(grid, network.real_bus_count)), only_stated)


def with_splits(network: DcNetwork, stated: Container[str] = ()) -> DcNetwork:
    """Return a whole network with the outages that cut off a part, given the branches that it has now."""
    if network.split_rule is None or network.security is None:
        return network
    can_fail = network.security.can_fail
    joints = splitting_joints(network, can_fail, network.joint_outages, network.terminals, network.split_rule, stated)
    return replace(network, joint_outages=joints)


def with_opened(network: DcNetwork, branches: IntArray) -> DcNetwork:
    """Return a whole network without the branches at these positions. Further outages can then cut off a part."""
    return with_splits(network.without_branches(branches)) if branches.size else network


def splitting_joints(
    graph: Graph | DcNetwork,
    can_fail: BoolArray,
    earlier: Sequence[JointOutage],
    all_terminals: Sequence[Terminal],
    rule: SplitRule,
    stated: Container[str] = (),
) -> tuple[JointOutage, ...]:
    """Return the joint outages with the ends that they cut off, and then the secured lines that do so alone.

    What the `earlier` ones cut off before any switching does not count. `can_fail` is about the first lines of the
    graph. Bidding feeders have `stated` the loss of some outages instead.
    """
    joints = [replace(one, cut_off=()) for one in earlier if not (one.cut_off and one.choices == ((one.name,),))]
    terminals = {terminal.id for terminal in all_terminals}
    named = {*rule.named}
    plants = np.flatnonzero(rule.has_plant)
    islands = _parts_without(graph, _NONE)
    demand_w = np.pad(np.array(rule.demand_w, dtype=np.float64), (0, len(islands) - len(rule.demand_w)))
    is_bridge = splitting_lines(graph.from_bus, graph.to_bus)[: len(can_fail)] & can_fail
    bridges = compress(graph.branch_ids, is_bridge)
    known = {joint.choices for joint in joints}
    alone = [JointOutage(line, ((line,),)) for line in bridges if plants.size or line in named]

    def secured(joint: JointOutage) -> JointOutage | None:
        real = tuple(branch for branch in joint.choices[0] if branch not in terminals)
        if not real:
            return None
        part = _parts_without(graph, JointOutage(joint.name, (real,)).places(graph.branch_ids))
        is_supplied = stays_supplied(islands, part, demand_w, 0)
        failing = joint.places(graph.branch_ids)
        ends = np.unique([graph.from_bus[failing], graph.to_bus[failing]])
        cut_off = tuple(graph.bus_ids[bus] for bus in ends[~is_supplied[ends]].tolist())
        counts = len(real) < len(joint.choices[0]) or joint.name in named or not is_supplied[plants].all()
        is_secured = cut_off and counts and joint.name not in stated
        return JointOutage(joint.name, joint.choices[:1], cut_off) if is_secured else None

    further = (secured(joint) for joint in alone if joint.choices not in known)
    return *(secured(joint) or joint for joint in joints), *filter(None, further)


def cut_off_buses(network: DcNetwork, joint: JointOutage) -> BoolArray:
    """Return True for each bus behind the `cut_off` ends of an outage."""
    part = _parts_without(network, joint.places(network.branch_ids))
    return np.isin(part, part[[bus in joint.cut_off for bus in network.bus_ids]])
