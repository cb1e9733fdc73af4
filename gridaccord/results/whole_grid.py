"""The whole grid, put together from the regions' own grids and the public tie-lines, to verify a run."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass, fields, replace
from typing import Any

import numpy as np

from coordinator.interval.validator.changed_grid import NEW
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.coupling.wire import from_fine, integers
from gridaccord.audit.errors import RunError
from topology.arrays import IntArray
from topology.contingencies import Security, SplitRule
from topology.dc import Conversions, DcNetwork
from topology.lost_infeed import with_splits
from topology.regions import Interconnection, RegionGrid
from topology.units import UNLIMITED_W

TIE = -1


@dataclass(frozen=True, slots=True)
class WholeGrid:
    """The grid of all regions.

    `region_of_bus` and `region_of_branch` hold region indices, or TIE for a tie-line.
    """

    network: DcNetwork
    region_of_bus: IntArray
    region_of_branch: IntArray
    regions: tuple[RegionGrid, ...]
    interconnection: Interconnection
    tie_branches: IntArray

    @property
    def boundary_bus(self) -> IntArray:
        """The positions of all boundary buses in the whole grid, region by region."""
        return np.concatenate([region.buses[region.boundary] for region in self.regions])

    def branches_of(self, ties: Collection[str]) -> IntArray:
        """Return the positions of these tie-lines among all branches."""
        places = zip(self.interconnection.tie_names, self.tie_branches.tolist(), strict=True)
        return np.array([place for name, place in places if name in ties], dtype=np.int64)


def join(public: Interconnection, regions: Sequence[RegionGrid]) -> WholeGrid:
    """Return the grid as it was before `topology.regions.cut_network` divided it."""
    buses = sum(region.network.bus_count for region in regions)
    branches = sum(region.network.branch_count for region in regions) + len(public.tie_ids)
    region_of_bus = np.zeros(buses, dtype=np.int64)
    region_of_branch = np.full(branches, TIE, dtype=np.int64)
    for region in regions:
        region_of_bus[region.buses] = region.index
        region_of_branch[region.branches] = region.index
    boundary = np.concatenate([region.buses[region.boundary] for region in regions])
    ties = np.flatnonzero(region_of_branch == TIE)
    bus_order = np.argsort(np.concatenate([region.buses for region in regions]))
    order = np.argsort(np.concatenate([*(region.branches for region in regions), ties]))
    public_outages = *public.joint_outages, *public.shared_outages
    network = DcNetwork(
        name="whole grid",
        bus_ids=_texts(bus_order, regions, "bus_ids"),
        branch_ids=_texts(order, regions, "branch_ids", public.tie_ids),
        branch_labels=_texts(order, regions, "branch_labels", public.tie_labels),
        from_bus=_numbers(order, regions, "from_bus", boundary[public.tie_from]),
        to_bus=_numbers(order, regions, "to_bus", boundary[public.tie_to]),
        susceptance_w_per_rad=_numbers(order, regions, "susceptance_w_per_rad", public.tie_susceptance_w_per_rad),
        shift_flow_w=_numbers(order, regions, "shift_flow_w", public.tie_shift_flow_w),
        flow_min_w=_numbers(order, regions, "flow_min_w", public.tie_flow_min_w),
        flow_max_w=_numbers(order, regions, "flow_max_w", public.tie_flow_max_w),
        link_ids=public.link_ids,
        link_owners=public.link_owners,
        link_from=_link_buses(public, regions, -1),
        link_to=_link_buses(public, regions, +1),
        link_min_w=public.link_min_w,
        link_max_w=public.link_max_w,
        conversions=_conversions(regions),
        carriers=_texts(bus_order, regions, "carriers"),
        measures=regions[0].network.measures,
        security=_security(public, regions, order),
        resistance=None
        if public.tie_resistance is None
        else _numbers(order, regions, "resistance", public.tie_resistance),
        sums=public.sums,
        joint_outages=(*public_outages, *(one for region in regions for one in region.network.joint_outages)),
        terminals=tuple(terminal for region in regions for terminal in region.network.terminals),
        feeders=tuple(one for region in regions for one in region.network.feeders),
    )
    if any(region.network.split_rule for region in regions):
        rules = [
            SplitRule.of_parts(own.network.split_rule, np.arange(len(own.buses)), len(own.buses)) for own in regions
        ]
        rule = SplitRule.joined([*rules, SplitRule(named=public.named_outages)])
        network = with_splits(replace(network, split_rule=SplitRule.of_parts(rule, np.argsort(bus_order), buses)))
    return WholeGrid(network, region_of_bus, region_of_branch, tuple(regions), public, ties)


def join_feeders(upper: WholeGrid, feeders: Sequence[DcNetwork]) -> WholeGrid:
    """Return the grid with these bidding feeders as further regions. Each comes after its parent.

    A feeder's network begins with its head. If the grid lacks that bus, the feeder brings it along.
    """
    networks = (upper.network, *feeders)
    position = {bus: place for place, bus in enumerate(upper.network.bus_ids)}
    bus_ids = [*upper.network.bus_ids]
    carriers = [*upper.network.carriers]
    region_of_bus = upper.region_of_bus.tolist()
    region_of_branch = upper.region_of_branch.tolist()
    converter_count = len(upper.network.conversions.ids)
    regions = []
    for number, feeder in enumerate(feeders, len(upper.regions)):
        first = int(feeder.bus_ids[0] in position)
        position.update((bus, place) for place, bus in enumerate(feeder.bus_ids[first:], len(bus_ids)))
        bus_ids += feeder.bus_ids[first:]
        carriers += feeder.carriers[first:]
        region_of_bus += [number] * (feeder.bus_count - first)
        buses = integers(position[bus] for bus in feeder.bus_ids)
        branches = len(region_of_branch) + np.arange(feeder.branch_count)
        region_of_branch += [number] * feeder.branch_count
        converters = converter_count + np.arange(len(feeder.conversions.ids))
        converter_count += len(converters)
        regions.append(RegionGrid(number, feeder.name, feeder, integers([0]), (), buses, branches, converters))

    def texts(name: str) -> tuple[Any, ...]:
        return tuple(value for network in networks for value in getattr(network, name))

    def numbers(name: str, parts: Sequence[object] = networks) -> Any:
        return np.concatenate([getattr(part, name) for part in parts])

    def ends(name: str) -> IntArray:
        return np.concatenate(
            [getattr(upper.network, name), *(own.buses[getattr(own.network, name)] for own in regions)]
        )

    securities = [network.security for network in networks]
    network = replace(
        upper.network,
        bus_ids=tuple(bus_ids),
        carriers=tuple(carriers),
        branch_ids=texts("branch_ids"),
        branch_labels=texts("branch_labels"),
        from_bus=ends("from_bus"),
        to_bus=ends("to_bus"),
        susceptance_w_per_rad=numbers("susceptance_w_per_rad"),
        shift_flow_w=numbers("shift_flow_w"),
        flow_min_w=numbers("flow_min_w"),
        flow_max_w=numbers("flow_max_w"),
        conversions=_conversions([*upper.regions, *regions]),
        security=Security(*(numbers(one.name, securities) for one in fields(Security))) if all(securities) else None,
        resistance=None if any(network.resistance is None for network in networks) else numbers("resistance"),
        sums=texts("sums"),
        joint_outages=texts("joint_outages"),
        terminals=texts("terminals"),
        feeders=texts("feeders"),
    )
    return replace(
        upper,
        network=network,
        region_of_bus=integers(region_of_bus),
        region_of_branch=integers(region_of_branch),
        regions=(*upper.regions, *regions),
    )


def with_terminals_last(network: DcNetwork) -> tuple[DcNetwork, IntArray, IntArray]:
    """Return a whole network in the order of a study's, in which terminals follow all other buses and branches.

    The arrays have the new position of each site, and the earlier position of each branch.
    """
    if not network.terminals:
        return network, np.arange(len(network.site_ids)), np.arange(network.branch_count)
    rank = {branch: place for place, terminal in enumerate(network.terminals) for branch in terminal.branches}
    buses = np.argsort([rank.get(bus, -1) for bus in network.bus_ids], kind="stable")
    branches = np.argsort([rank.get(branch, -1) for branch in network.branch_ids], kind="stable")
    place = np.append(np.argsort(buses), np.arange(network.bus_count, len(network.site_ids)))
    ordered = replace(
        network.subnetwork(network.name, buses, branches),
        link_ids=network.link_ids,
        link_owners=network.link_owners,
        link_from=place[network.link_from],
        link_to=place[network.link_to],
        link_min_w=network.link_min_w,
        link_max_w=network.link_max_w,
        conversions=replace(network.conversions, bus=place[network.conversions.bus]),
    )
    return ordered, place, branches


def without_regions(public: Interconnection) -> WholeGrid:
    """Return a grid without buses, for a node that has only feeders."""
    none = integers([])
    network = DcNetwork("whole grid", (), (), (), none, none, none, none, none, none)
    return WholeGrid(network, none, none, (), public, none)


def numbered_together(regions: Sequence[RegionGrid], ties: int) -> tuple[RegionGrid, ...]:
    """Return the regions with positions in one whole grid. Regions that prepared their own parts had none so far."""
    numbered = list(regions)
    for name, room in (("buses", 0), ("branches", ties), ("converters", 0)):
        positions = [getattr(region, name) for region in regions]
        joined = np.concatenate(positions)
        if len(np.unique(joined)) < len(joined) or joined.max(initial=-1) >= len(joined) + room:
            ranks: list[Any] = _ranks(positions)
            numbered = [replace(one, **{name: own}) for one, own in zip(numbered, ranks, strict=True)]
    return tuple(numbered)


def join_changed(first: WholeGrid, public: Interconnection, regions: Sequence[RegionGrid]) -> WholeGrid:
    """Return the grid of regions that have changed since `first`. New elements come last. Raises RunError."""
    buses = _ranks([region.buses for region in regions])
    branches = _ranks([*(region.branches for region in regions), first.tie_branches])
    whole = join(public, [replace(one, buses=buses[one.index], branches=branches[one.index]) for one in regions])
    for kind, names in (("bus", whole.network.site_ids), ("branch", whole.network.branch_ids)):
        for name, count in Counter(names).most_common(1):
            if count > 1:
                raise RunError(f"two regions have a {kind} {name}; a report on all regions needs different names")
    return whole


def side_by_side(public: Interconnection, regions: Sequence[RegionGrid]) -> WholeGrid:
    """Return only the buses, lines and converters of these regions, which may belong to different terms."""
    bare = [
        replace(region, link_ends=(), network=replace(region.network, security=None))
        for region in numbered_together(regions, 0)
    ]
    apart = public.without_ties((*public.tie_names, *public.joining_links))
    return join(replace(apart, tie_security=None, tie_resistance=None), bare)


def _ranks(positions: Sequence[IntArray]) -> list[IntArray]:
    """Return positions in the same order, but without gaps and without two that are equal."""
    ranks = np.argsort(np.argsort(np.concatenate(positions), kind="stable"))
    return np.split(ranks, np.cumsum([len(part) for part in positions])[:-1])


def as_published(region: RegionGrid, public: PublicNetwork) -> RegionGrid:
    """Return a region as the hub sees it: its only branches are those of its boundary equivalent, without limits."""
    own, names = region.network, public.interconnection.boundary_ids[public.interconnection.boundary_of(region.index)]
    place = {bus: place for place, bus in enumerate(dict.fromkeys((*own.bus_ids, *names)))}
    boundary, added = integers(place[bus] for bus in names), len(place) - own.bus_count
    susceptance = -np.rint(np.triu(from_fine(public.laplacians_fine[region.index]), 1)).astype(np.int64)
    near, far = np.nonzero(susceptance)
    ids = tuple(
        f"equivalent of {region.name} ({names[one]}-{names[other]})" for one, other in zip(near, far, strict=True)
    )
    none, unlimited = np.zeros(len(ids), dtype=np.int64), np.full(len(ids), UNLIMITED_W)
    rule = public.split_rules[region.index]
    network = replace(
        own,
        bus_ids=tuple(place),
        carriers=own.carriers + own.carriers[:1] * added,
        angle_scales=own.angle_scales + own.angle_scales[:1] * added,
        branch_ids=ids,
        branch_labels=ids,
        from_bus=boundary[near],
        to_bus=boundary[far],
        susceptance_w_per_rad=susceptance[near, far],
        shift_flow_w=none,
        flow_min_w=-unlimited,
        flow_max_w=unlimited,
        security=None if own.security is None else Security(none != 0, -unlimited, unlimited),
        resistance=None if own.resistance is None else none,
        feeders=(),
        terminals=(),
        split_rule=SplitRule.of_parts(rule, boundary, len(place)) if rule.demand_w else None,
    )
    buses = np.pad(region.buses, (0, added), constant_values=NEW)
    return replace(region, network=network, boundary=boundary, buses=buses, branches=none + NEW)


def _texts(order: IntArray, regions: Sequence[RegionGrid], name: str, of_ties: Sequence[str] = ()) -> tuple[str, ...]:
    """Return the texts of all regions and tie-lines. `order` sorts them by their positions in the whole grid."""
    values = [*(value for region in regions for value in getattr(region.network, name)), *of_ties]
    return tuple(values[place] for place in order.tolist())


def _numbers(order: IntArray, regions: Sequence[RegionGrid], name: str, of_ties: IntArray) -> IntArray:
    """Return one column of values for all branches. Bus positions in a region become positions in the whole grid."""
    parts = [getattr(region.network, name) for region in regions]
    if name in ("from_bus", "to_bus"):
        parts = [region.buses[own] for region, own in zip(regions, parts, strict=True)]
    return np.asarray(np.concatenate([*parts, of_ties])[order], dtype=np.int64)


def _security(public: Interconnection, regions: Sequence[RegionGrid], order: IntArray) -> Security | None:
    parts = [one for one in (*(region.network.security for region in regions), public.tie_security) if one is not None]
    if not parts:
        return None
    return Security(*(np.concatenate([getattr(one, field.name) for one in parts]) for field in fields(Security)))[order]


def _conversions(regions: Sequence[RegionGrid]) -> Conversions:
    """Return the converters of all regions, in their order in the whole grid."""
    position = {
        name: int(place)
        for region in regions
        for name, place in zip(region.network.conversions.ids, region.converters, strict=True)
    }
    parts = [
        np.stack([region.converters[own.converter], region.buses[own.bus], own.ratio])
        for region in regions
        for own in [region.network.conversions]
    ]
    columns = np.concatenate(parts, axis=1)
    order = np.argsort(columns[0], kind="stable")
    return Conversions(tuple(sorted(position, key=position.__getitem__)), *columns[:, order])


def _link_buses(public: Interconnection, regions: Sequence[RegionGrid], sign: int) -> IntArray:
    buses = np.zeros(len(public.link_ids), dtype=np.int64)
    for region in regions:
        for end in region.link_ends:
            if end.sign == sign:
                buses[end.link] = region.buses[end.bus]
    return buses
