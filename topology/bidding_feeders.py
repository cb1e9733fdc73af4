"""Splits a network into the regions that bid in their parents, and the upper network that remains.

A region that hangs on one bus of another region, its head, affects the rest of the grid only by its power. It can
therefore bid there as one resource. The network of such a feeder begins with its head, and ends before the streets
that bid in it.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from typing import NamedTuple

import numpy as np

from gridaccord_base.grouping import grouped
from gridaccord_base.text import some_of, suggestion
from topology.arrays import IntArray
from topology.contingencies import SplitRule
from topology.dc import DcNetwork
from topology.errors import GridError
from topology.islanding import splitting_branches
from topology.regions import check_feeders

KEY = "bid_in_parent"
LEAVE_OUT = f"leave the region out of `{KEY}`"


@dataclass(frozen=True)
class BiddingFeeder:
    """A region that bids in the region `parent`, at the bus `head` of that region."""

    name: str
    parent: str
    head: str


class NetworkPart(NamedTuple):
    """A part of a network, with the positions of its buses, branches and converters in the whole network."""

    network: DcNetwork
    buses: IntArray
    branches: IntArray
    converters: IntArray


def bidding_feeders(
    network: DcNetwork, region_of_bus: Sequence[str], names: Iterable[str]
) -> tuple[BiddingFeeder, ...]:
    """Return the regions with these names or shell patterns, children before their parents. Raises GridError."""
    regions = list(dict.fromkeys(region_of_bus))
    chosen = _matching(network, regions, names)
    if not chosen:
        return ()
    if len(chosen) == len(regions):
        raise GridError(network.name, KEY, "it names every region, so none is left for the hub", "leave one out")
    heads: dict[str, set[int]] = {region: set() for region in chosen}
    for start, end in zip(network.from_bus.tolist(), network.to_bus.tolist(), strict=True):
        for near, far in ((start, end), (end, start)):
            if region_of_bus[near] in heads and region_of_bus[near] != region_of_bus[far]:
                heads[region_of_bus[near]].add(far)
    feeders: list[BiddingFeeder] = []
    leaves = deque(region for region in chosen if len(heads[region]) == 1)
    while leaves:
        if len(heads[name := leaves.popleft()]) != 1:
            continue
        (head,) = heads.pop(name)
        parent = region_of_bus[head]
        feeders.append(BiddingFeeder(name, parent, network.bus_ids[head]))
        if parent in heads:
            had_several = len(heads[parent]) > 1
            heads[parent] = {bus for bus in heads[parent] if region_of_bus[bus] != name}
            if had_several and len(heads[parent]) == 1:
                leaves.append(parent)
    for name, buses in heads.items():
        raise _not_on_one_bus(network, region_of_bus, name, buses)
    check_feeders(network, region_of_bus)
    for region, element, problem in _crossings(network, region_of_bus, feeders):
        raise GridError(network.name, f"{KEY}: region {region}", f"{element} {problem}", LEAVE_OUT)
    return tuple(feeders)


def _matching(network: DcNetwork, regions: Sequence[str], names: Iterable[str]) -> list[str]:
    known = set(regions)
    chosen: set[str] = set()
    for name in names:
        matches = [name] if name in known else [region for region in regions if fnmatchcase(region, name)]
        if not matches:
            remedy = suggestion(name, regions).removeprefix("; ") or f"the regions are {some_of(regions)}"
            raise GridError(network.name, KEY, f"no region matches {name}", remedy)
        chosen.update(matches)
    return [region for region in regions if region in chosen]


def _not_on_one_bus(network: DcNetwork, region_of_bus: Sequence[str], name: str, buses: Iterable[int]) -> GridError:
    ends = [f"{network.bus_ids[bus]} of region {region_of_bus[bus]}" for bus in sorted(buses)]
    problem = f"its tie-lines end at the buses {some_of(ends)}" if ends else "no tie-line joins it to a parent"
    remedy = f"also name the regions that hang on it, or {LEAVE_OUT}" if ends else LEAVE_OUT
    return GridError(network.name, f"{KEY}: region {name}", f"it must hang on one bus, but {problem}", remedy)


def _branch_owners(network: DcNetwork, region_of_bus: Sequence[str], feeders: Sequence[BiddingFeeder]) -> list[str]:
    """Return the feeder that has each branch, or "" for the upper network. A tie-line belongs to the child."""
    head_of = {feeder.name: feeder.head for feeder in feeders}
    owners = []
    for branch, (start, end) in enumerate(zip(network.from_bus.tolist(), network.to_bus.tolist(), strict=True)):
        near = region_of_bus[start]
        far = region_of_bus[end]
        if near not in head_of and far not in head_of:
            owners.append("")
        elif near == far or head_of.get(near) == network.bus_ids[end]:
            owners.append(near)
        elif head_of.get(far) == network.bus_ids[start]:
            owners.append(far)
        else:
            place = f"{KEY}: region {near if near in head_of else far}"
            problem = f"{network.branch_labels[branch]} joins it to a second bus"
            raise GridError(network.name, place, problem, f"keep that branch out of service, or {LEAVE_OUT}")
    return owners


def _crossings(
    network: DcNetwork, region_of_bus: Sequence[str], feeders: Sequence[BiddingFeeder]
) -> Iterator[tuple[str, str, str]]:
    """Yield a feeder, an element and a problem for all that ties a feeder to others by more than its power."""
    head_of = {feeder.name: feeder.head for feeder in feeders}
    owner_of_bus = [region if region in head_of else "" for region in region_of_bus]
    by_bus_id = dict(zip(network.bus_ids, owner_of_bus, strict=True))
    by_branch_id = dict(zip(network.branch_ids, _branch_owners(network, region_of_bus, feeders), strict=True))
    for link, start, end in zip(network.link_ids, network.link_from.tolist(), network.link_to.tolist(), strict=True):
        if region := owner_of_bus[start] or owner_of_bus[end]:
            yield region, f"link or phase shifter {link}", "ends in it, but only the hub controls these"
    conversions = network.conversions
    ends = grouped(zip(conversions.converter.tolist(), conversions.bus.tolist(), strict=True))
    spans = [(f"converter {conversions.ids[at]}", {owner_of_bus[bus] for bus in buses}) for at, buses in ends.items()]
    lists = [(limit.label, limit.branches) for limit in network.sums]
    lists += [(f"outage {joint.name}", joint.choices[0]) for joint in network.joint_outages]
    spans += [(label, {by_branch_id[line] for line in lines if line in by_branch_id}) for label, lines in lists]
    for element, owners in spans:
        if len(owners) > 1:
            yield max(owners), element, "lies partly outside it"
    for circuit in network.feeders:
        owner = by_bus_id[circuit.bus_ids[1]]
        if by_bus_id[circuit.bus_ids[0]] != owner and head_of.get(owner) != circuit.bus_ids[0]:
            yield by_bus_id[circuit.bus_ids[0]], f"the {circuit.name}", "has its voltage held by this region"


def upper_network(network: DcNetwork, region_of_bus: Sequence[str], feeders: Sequence[BiddingFeeder]) -> DcNetwork:
    """Return the network without the buses and tie-lines of these feeders."""
    return upper_part(network, region_of_bus, feeders).network if feeders else network


def upper_part(network: DcNetwork, region_of_bus: Sequence[str], feeders: Sequence[BiddingFeeder]) -> NetworkPart:
    """Return the `upper_network` with its place in the whole network."""
    names = {feeder.name for feeder in feeders}
    is_upper = np.array([region not in names for region in region_of_bus], dtype=np.bool_)
    buses = np.flatnonzero(is_upper)
    part = _part(network, network.name, buses, np.flatnonzero(is_upper[network.from_bus] & is_upper[network.to_bus]))
    position = np.cumsum(is_upper) - 1
    # The demand and the plants of a feeder count at its head.
    top_bus = np.arange(network.bus_count)
    for feeder in reversed(feeders) if network.split_rule else ():
        top_bus[np.equal(region_of_bus, feeder.name)] = top_bus[network.bus_ids.index(feeder.head)]
    upper = replace(
        part.network,
        link_ids=network.link_ids,
        link_owners=network.link_owners,
        link_from=position[network.link_from],
        link_to=position[network.link_to],
        link_min_w=network.link_min_w,
        link_max_w=network.link_max_w,
        shifters=network.shifters,
        split_rule=network.split_rule and SplitRule.of_parts(network.split_rule, position[top_bus], len(buses)),
    )
    return part._replace(network=upper)


def feeder_parts(
    network: DcNetwork, region_of_bus: Sequence[str], feeders: Sequence[BiddingFeeder]
) -> tuple[NetworkPart, ...]:
    """Return the network of each feeder, with its place in the whole network.

    Its head is bus 0, and its own buses follow. The branches include its tie-lines.
    Raises GridError if switching has joined a feeder to a second bus.
    """
    network = _within_emergency_limits(network)
    position = {bus: place for place, bus in enumerate(network.bus_ids)}
    buses = grouped((region, bus) for bus, region in enumerate(region_of_bus))
    branches = grouped((owner, line) for line, owner in enumerate(_branch_owners(network, region_of_bus, feeders)))
    circuits = grouped((region_of_bus[position[circuit.bus_ids[1]]], circuit) for circuit in network.feeders)
    return tuple(
        _feeder_part(
            replace(network, feeders=tuple(circuits.get(feeder.name, ()))),
            feeder,
            np.array([position[feeder.head], *buses[feeder.name]], dtype=np.int64),
            np.array(branches.get(feeder.name, []), dtype=np.int64),
        )
        for feeder in feeders
    )


def _within_emergency_limits(network: DcNetwork) -> DcNetwork:
    """An outage elsewhere leaves a feeder's flows as they are, so these must always keep their emergency limits."""
    security = network.security
    if security is None or not security.is_tighter_than(network.flow_min_w, network.flow_max_w).any():
        return network
    if not (network.joint_outages or (security.can_fail & ~splitting_branches(network)).any()):
        return network
    low_w = np.maximum(network.flow_min_w, security.flow_min_w)
    return network.with_flow_limits(low_w, np.minimum(network.flow_max_w, security.flow_max_w))


def _feeder_part(network: DcNetwork, feeder: BiddingFeeder, buses: IntArray, branches: IntArray) -> NetworkPart:
    part = _part(network, feeder.name, buses, branches, first_own=1)
    circuits = tuple(circuit for circuit in part.network.feeders if circuit.bus_ids[1] != feeder.head)
    return part._replace(network=replace(part.network, feeders=circuits))


def _part(network: DcNetwork, name: str, buses: IntArray, branches: IntArray, first_own: int = 0) -> NetworkPart:
    """Return a part without links. The converters at its buses before `first_own` belong to another part."""
    part = network.subnetwork(name, buses, branches)
    lines = set(part.branch_ids)
    conversions = network.conversions
    converters = conversions.converter[:0]
    if conversions.ids:
        position = np.full(network.bus_count, -1, dtype=np.int64)
        position[buses[first_own:]] = np.arange(first_own, len(buses))
        converters = np.unique(conversions.converter[position[conversions.bus] >= 0])
        conversions = conversions.part(converters, position)
    part = replace(
        part,
        conversions=conversions,
        split_rule=None,
        sums=tuple(limit for limit in network.sums if lines.intersection(limit.branches)),
        joint_outages=tuple(joint for joint in network.joint_outages if lines.intersection(joint.choices[0])),
    )
    return NetworkPart(part, buses, branches, converters)
