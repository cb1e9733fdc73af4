"""The networks of all groups of a tree. Anybody can derive them from the regions' boundary equivalents."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.tree.layout import GroupNetwork, Groups, region_outlines
from protos.gridaccord.v1 import coupling_pb2 as pb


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
