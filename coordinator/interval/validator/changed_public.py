"""Derives the public network from the summaries of regions whose grids have changed.

The hub's chain cannot judge a summary, so every participant checks it here. If a summary is unusable, all participants
keep that region's data from genesis, and the hub's validators exclude the region. It cannot stop the others.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from copy import copy
from dataclasses import astuple, dataclass, replace
from functools import lru_cache

import numpy as np

from coordinator.interval.statements.grids import GridSummary, Limits, Summaries, topology_with
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.coupling.wire import expect, integers, parse
from coordinator.market.errors import ProtocolError
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.arrays import IntArray
from topology.errors import GridError
from topology.regions import Interconnection
from topology.units import UNLIMITED_W

_Rated = Mapping[int, Sequence[tuple[str, Limits]]]
"""The limits that each region states for its ends of tie-lines, or of links."""


@dataclass(frozen=True, slots=True)
class ChangedPublic:
    """The public network with all tie-lines. `unusable` says, by region, why a summary was left out."""

    network: PublicNetwork
    unusable: Mapping[int, str]


@lru_cache(8)
def changed_public(first: PublicNetwork, summaries: Summaries) -> ChangedPublic:
    """Return the network that results from the network of genesis, `first`, and these summaries."""
    if not summaries:
        return ChangedPublic(first, {})
    usable: dict[int, GridSummary] = {}
    network, unusable = copy(first), {}
    try:
        network = _network(first, {region: _checked(first, region, data) for region, data in summaries})
    except ProtocolError, GridError:
        for region, data in summaries:
            try:
                more = usable | {region: _checked(first, region, data)}
                network, usable = _network(first, more), more
            except (ProtocolError, GridError) as error:
                unusable[region] = str(error)
    network.topology_id = topology_with(first.topology_id, summaries)
    return ChangedPublic(network, unusable)


def ends_of_ties(public: Interconnection) -> dict[str, set[int]]:
    """Return the regions at the ends of each tie-line, by its id."""
    return _ends(public.tie_ids, public.boundary_region[public.tie_from], public.boundary_region[public.tie_to])


def ends_of_links(public: Interconnection) -> dict[str, set[int]]:
    """Return the regions at the ends of each link, by its id."""
    return _ends(public.link_ids, public.link_from_region, public.link_to_region)


def _ends(ids: Iterable[str], near: IntArray, far: IntArray) -> dict[str, set[int]]:
    return {name: {*ends} for name, *ends in zip(ids, near.tolist(), far.tolist(), strict=True)}


def are_valid(limits: Limits) -> bool:
    """Return whether both ranges have a value, and fit the integer model."""
    ranges_w = (limits.min_w, limits.max_w), (limits.emergency_min_w, limits.emergency_max_w)
    return all(-UNLIMITED_W <= low <= high <= UNLIMITED_W for low, high in ranges_w)


def is_same_model(equivalent: bytes, other: bytes) -> bool:
    """Return whether two boundary equivalents carry the same flows, apart from rounding."""
    one, two = map(pb.BoundaryEquivalent.FromString, (equivalent, other))
    if one.boundary_bus != two.boundary_bus:
        return False
    return np.allclose(integers(one.laplacian_fine), integers(two.laplacian_fine), rtol=1e-9, atol=1024)


def _checked(first: PublicNetwork, region: int, data: bytes) -> GridSummary:
    summary, public = GridSummary.decode(data), first.interconnection
    for rated, ends in ((summary.ties, ends_of_ties(public)), (summary.links, ends_of_links(public))):
        for name, limits in rated:
            expect(region in ends.get(name, ()), region, f"it states limits for {name}, which does not end in it")
            expect(are_valid(limits), region, f"its limits for {name} are out of range")
    if summary.equivalent:
        before, after = (
            parse(pb.BoundaryEquivalent, one, region) for one in (first.equivalents[region], summary.equivalent)
        )
        _check_equivalent(region, before, after)
    return summary


def _check_equivalent(region: int, before: pb.BoundaryEquivalent, after: pb.BoundaryEquivalent) -> None:
    """Raise ProtocolError unless a new equivalent keeps its boundary, and can belong to a real grid."""
    size, kept = len(after.boundary_bus), len(before.boundary_bus)
    link_ends = [[(end.link, end.delivers) for end in one.link_end] for one in (before, after)]
    is_kept = after.scope == before.scope and after.boundary_bus[:kept] == before.boundary_bus[:]
    expect(is_kept and link_ends[0] == link_ends[1], region, "its new equivalent lacks a boundary bus or a link end")
    is_whole = len(after.internal_component) == size and len(after.laplacian_fine) == size * (size + 1) // 2
    expect(is_whole and max(after.internal_component) < size, region, "its new equivalent is incomplete")
    expect(_is_passive(after) or not _is_passive(before), region, "negative reactances dominate its new equivalent")


def _is_passive(equivalent: pb.BoundaryEquivalent) -> bool:
    """Return whether power flows towards lower angles, and only within parts. No other region can then be cancelled."""
    part = integers(equivalent.internal_component)
    laplacian = np.zeros((len(part), len(part)))
    rows, columns = np.triu_indices(len(part))
    laplacian[rows, columns] = laplacian[columns, rows] = integers(equivalent.laplacian_fine)
    free = np.delete(np.arange(len(part)), np.unique(part, return_index=True)[1])
    with suppress(np.linalg.LinAlgError):
        np.linalg.cholesky(laplacian[np.ix_(free, free)])
        return not laplacian[part[:, None] != part].any()
    return False


def _network(first: PublicNetwork, summaries: Mapping[int, GridSummary]) -> PublicNetwork:
    new = {region: one.equivalent for region, one in summaries.items() if one.equivalent}
    equivalents = [new.get(region, data) for region, data in enumerate(first.equivalents)]
    boundaries = [pb.BoundaryEquivalent.FromString(data).boundary_bus for data in equivalents]
    public = _with_limits(_with_boundaries(first.interconnection, boundaries), summaries)
    return PublicNetwork(public, equivalents)


def _with_boundaries(public: Interconnection, boundaries: Sequence[Sequence[str]]) -> Interconnection:
    """Return the interconnection with more boundary buses. A region lists the reference of each new island last."""
    offsets = np.cumsum([0, *map(len, boundaries)]).astype(np.int64)
    moved = np.arange(len(public.boundary_ids)) + (offsets - public.offsets)[public.boundary_region]
    return replace(
        public,
        boundary_ids=tuple(bus for buses in boundaries for bus in buses),
        offsets=offsets,
        tie_from=moved[public.tie_from],
        tie_to=moved[public.tie_to],
    )


def _with_limits(public: Interconnection, summaries: Mapping[int, GridSummary]) -> Interconnection:
    ties, links = ({region: getattr(one, kind) for region, one in summaries.items()} for kind in ("ties", "links"))
    tie_ends, security = ends_of_ties(public), public.tie_security
    tie_min_w, tie_max_w = _tightest(tie_ends, public.tie_flow_min_w, public.tie_flow_max_w, ties)
    link_min_w, link_max_w = _tightest(ends_of_links(public), public.link_min_w, public.link_max_w, links)
    if security is not None:
        low, high = _tightest(tie_ends, security.flow_min_w, security.flow_max_w, ties, in_emergency=True)
        security = replace(security, flow_min_w=low, flow_max_w=high)
    return replace(
        public,
        tie_flow_min_w=tie_min_w,
        tie_flow_max_w=tie_max_w,
        tie_security=security,
        link_min_w=link_min_w,
        link_max_w=link_max_w,
    )


def _tightest(
    ends: Mapping[str, set[int]], min_w: IntArray, max_w: IntArray, rated: _Rated, *, in_emergency: bool = False
) -> tuple[IntArray, IntArray]:
    """Return the range that both ends of each line allow. An end that states nothing keeps the range of genesis.

    If the two ranges do not meet, the flow is fixed at the value between them that is nearest to zero.
    """
    stated = {
        (region, name): astuple(limits)[2:] if in_emergency else astuple(limits)[:2]
        for region, own in rated.items()
        for name, limits in own
    }
    lows, highs = [], []
    for (name, regions), *first in zip(ends.items(), min_w.tolist(), max_w.tolist(), strict=True):
        ranges = [stated.get((region, name), first) for region in regions]
        low, high = max(one[0] for one in ranges), min(one[1] for one in ranges)
        between = min(max(0, high), low)
        lows.append(low if low <= high else between)
        highs.append(high if low <= high else between)
    return integers(lows), integers(highs)
