"""Finds the secured outages that split the grid, if the regions have prepared their own parts.

A region alone knows neither whether other regions close a loop around its lines, nor which side has more demand. So
each part has a `SplitRule`, and these outages are found once the parts are joined.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace

import numpy as np

from coordinator.market.coupling.public import PublicNetwork
from coordinator.node.setup.founding.parts import PublicGrid
from gridaccord_base.errors import ConfigurationError
from topology.arrays import sums_by
from topology.lost_infeed import Graph, SplitRule, splitting_joints
from topology.regions import Interconnection, RegionGrid


def public_rule(own: RegionGrid, rule: SplitRule, ties: Interconnection) -> SplitRule:
    """Return a region's rule for its boundary buses. The first one of each connected part stands for that part."""
    part = own.network.components
    first = np.unique(part[own.boundary], return_index=True)[1][part]
    demand_w = sums_by(first, np.array(rule.demand_w, dtype=np.int64), len(own.boundary))
    has_plant = np.isin(np.arange(len(own.boundary)), first[[*rule.has_plant]])
    of_ties = {*ties.tie_ids, *(joint.name for joint in ties.joint_outages)}
    named = tuple(name for name in rule.named if name in of_ties)
    return SplitRule(tuple(demand_w.tolist()), tuple(has_plant.tolist()), named)


def with_split_ties(
    whole: Interconnection, equivalents: Sequence[bytes], grids: Sequence[PublicGrid]
) -> Interconnection:
    """Return the interconnection whose shared outages include those of tie-lines that cut off a part."""
    if whole.tie_security is None or not any(grid.split_rule for grid in grids):
        return whole
    graph = whole.graph(PublicNetwork(whole, equivalents).part_of_boundary)
    terminals = {terminal.id for terminal in whole.shared_terminals}
    rule = _joined([*_public_rules(whole, grids), SplitRule.none(len(terminals))])
    known = (*whole.joint_outages, *whole.shared_outages)
    joints = splitting_joints(graph, whole.tie_security.can_fail, known, terminals, rule, len(whole.boundary_ids))
    shared = tuple(joint for joint in joints if joint.cut_off or joint in whole.shared_outages)
    return replace(whole, joint_outages=tuple(joint for joint in joints if joint not in shared), shared_outages=shared)


def with_split_lines(
    own: RegionGrid, rule: SplitRule, public: PublicNetwork, grids: Sequence[PublicGrid]
) -> RegionGrid:
    """Return a region's grid whose joint outages include those of its lines that cut off a part."""
    network, whole = own.network, public.interconnection
    if network.security is None:
        return own
    node = network.bus_count + public.part_of_boundary
    node[whole.boundary_of(own.index)] = own.boundary
    ends = np.append(network.from_bus, node[whole.tie_from]), np.append(network.to_bus, node[whole.tie_to])
    graph = Graph((*network.bus_ids, *whole.boundary_ids), network.branch_ids, *ends)
    terminals = {terminal.id for terminal in network.terminals}
    _check_size(rule, network.bus_count, own.name)
    rule = _joined([rule, *(other._replace(named=()) for other in _public_rules(whole, grids))])
    can_fail = network.security.can_fail
    joints = splitting_joints(graph, can_fail, network.joint_outages, terminals, rule, len(graph.bus_ids))
    return replace(own, network=replace(network, joint_outages=joints))


def _public_rules(whole: Interconnection, grids: Sequence[PublicGrid]) -> Iterable[SplitRule]:
    for grid, buses in zip(grids, np.diff(whole.offsets).tolist(), strict=True):
        rule = grid.split_rule or SplitRule.none(buses)
        _check_size(rule, buses, grid.region)
        yield rule


def _check_size(rule: SplitRule, buses: int, region: str) -> None:
    if not len(rule.demand_w) == len(rule.has_plant) == buses:
        raise ConfigurationError(f"region {region}: its mean demand does not fit its buses; prepare its part again")


def _joined(rules: Sequence[SplitRule]) -> SplitRule:
    return SplitRule(*(sum(column, ()) for column in zip(*rules, strict=True)))
