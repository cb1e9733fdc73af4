"""The networks of all groups of a tree. Anybody can derive them from the regions' boundary equivalents."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

import numpy as np
import scipy.sparse as sp

from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.tree.layout import GroupNetwork, Groups, region_outlines
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.arrays import FloatArray
from topology.units import UNLIMITED_W


class PublicTree:
    """The groups of a grid. `networks` has the network of each group by name, in the order of `groups`.

    `places` has the group of each member, and the member's number there. `equivalents` has the boundary equivalent of
    each group but the top one.
    """

    def __init__(
        self, public: PublicNetwork, groups: Groups, asset: str, equivalents: Mapping[str, bytes] | None = None
    ) -> None:
        """Machines round differently, so one of them computes the `equivalents` and all others are given these.

        Raises ProtocolError for an unusable equivalent, and KeyError for an unknown member.
        """
        whole, self.public, self.groups, self.asset = public.interconnection, public, groups, asset
        self.places = {name: (group, place) for group, own in groups.items() for place, name in enumerate(own)}
        self.outlines = {outline.name: outline for outline in region_outlines(whole)}
        self.equivalents = dict(equivalents or {})
        self.networks: dict[str, GroupNetwork] = {}
        of_regions = zip(whole.region_names, public.equivalents, strict=True)
        published = {name: _renumbered(data, self.places[name][1]) for name, data in of_regions}
        for name, members in groups.items():
            outlines, parts = [self.outlines[one] for one in members], [published[one] for one in members]
            network = self.networks[name] = GroupNetwork(whole, name, outlines, parts, asset)
            self.outlines[name] = network.outline
            if name in self.places:
                scope = pb.Scope(carrier="electricity", asset=asset, region=self.places[name][1])
                published[name] = self.equivalents[name] = self.equivalents.get(name) or network.equivalent(scope)

    @property
    def top(self) -> str:
        """The name of the group of all regions."""
        return next(reversed(self.networks))

    def levels(self, name: str) -> int:
        """Return the most groups that a message passes from a region to this member's group. It is 0 for a region."""
        return 1 + max(map(self.levels, self.groups[name])) if name in self.groups else 0

    def inner_limits(self, name: str) -> tuple[list[int], sp.csr_matrix]:
        """Return the tie-lines at any depth in a group that have a limit, by their numbers in the whole grid.

        Also return how their flows change with the angles at the boundary buses of the group's members, if these
        inject nothing. That model has no phase shifters, so it leaves out the tie-lines with one.
        """
        network = self.networks[name]
        lines = network.public.interconnection
        has_limit = np.minimum(-lines.tie_flow_min_w, lines.tie_flow_max_w) < UNLIMITED_W
        own = np.flatnonzero(has_limit & (lines.tie_shift_flow_w == 0))
        ties = network.ties[own].tolist()
        rows = [network.angle_rows([*map(network.public.tie_flowgate, own.tolist())]).toarray()]
        for place, member in enumerate(self.groups[name]):
            inner, at_boundary = self.limits_from_outside(member)
            ties += inner
            rows.append(np.zeros((len(inner), network.size)))
            rows[-1][:, network.buses_of(place)] = at_boundary
        return ties, sp.csr_matrix(np.vstack(rows))

    def limits_from_outside(self, name: str) -> tuple[list[int], FloatArray]:
        """Return a member's `inner_limits`, with their rows by the angles at its own boundary. A region has none."""
        if name not in self.groups:
            return [], np.zeros((0, len(self.outlines[name].boundary)))
        ties, rows = self.inner_limits(name)
        return ties, self.networks[name].reduction.rows_by_boundary_angle(sp.csc_matrix(rows))

    def within(self, name: str) -> Iterator[str]:
        """Yield the groups inside a member, and then the member itself if it is a group."""
        if name in self.groups:
            for member in self.groups[name]:
                yield from self.within(member)
            yield name


def _renumbered(equivalent: bytes, place: int) -> bytes:
    message = pb.BoundaryEquivalent.FromString(equivalent)
    message.scope.region = place
    return message.SerializeToString(deterministic=True)
