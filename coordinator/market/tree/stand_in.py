"""The messages of a member that its group has excluded, from public data alone. All nodes create the same bytes.

The member has no offers and no flowgates, and exchanges nothing. Its lines stay in service, and carry the flows that
others cause. Its controllable links must be idle (see `GroupNetwork.with_idle_links`).
"""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np

from coordinator.ledger.formats.merkle import MerkleTree
from coordinator.market.coupling.wire import integers
from coordinator.market.tree.layout import GroupNetwork
from coordinator.market.tree.messages import FACTOR_TYPE, Certified, digest
from protos.gridaccord.v1 import coupling_pb2 as pb
from protos.gridaccord.v1 import tree_pb2


@dataclass(frozen=True, slots=True)
class StandIn:
    """Speaks for the member with this number in a group's network."""

    network: GroupNetwork
    member: int
    asset: str

    @property
    def _scope(self) -> pb.Scope:
        topology_id = self.network.public.topology_id
        return pb.Scope(carrier="electricity", asset=self.asset, topology_id=topology_id, region=self.member)

    def commit(self, interval: pb.Interval) -> bytes:
        """Return the commitment to no offers."""
        commitment = pb.IntervalCommitment(interval=interval, offers_root=MerkleTree([]).root)
        return pb.OfferCommitment(scope=self._scope, intervals=[commitment]).SerializeToString(deterministic=True)

    def submit(self, interval: pb.Interval) -> bytes:
        """Return the submission without steps and injections."""
        network, member = self.network, self.member
        none, rows = [0] * len(network.member_components[member]), len(network.members[member].boundary)
        rows += len(network.member_zones[member]) + len(network.public.sums)
        sites = {network.public.link_ends[end].bus for end in network.member_link_ends[member]}
        steps = pb.IntervalSubmission(
            interval=interval,
            base_w=none,
            flowgate_loading_fine=[0] * rows,
            unpublished_more_w=none,
            unpublished_less_w=none,
        )
        factors = np.zeros(rows * len(sites), FACTOR_TYPE).tobytes()
        message = tree_pb2.MemberSubmission(scope=self._scope, steps=steps, factors=factors)
        return message.SerializeToString(deterministic=True)

    def certify(self, result: bytes) -> bytes:
        """Return the certificate without cost and gap. An idle link earns nothing, so its prices do not matter."""
        sizes = self.network.member_components[self.member], self.network.member_link_ends[self.member]
        export_w, link_end_price = (np.zeros(len(one), dtype=np.int64) for one in sizes)
        angle = integers(tree_pb2.MemberResult.FromString(result).angle)[
            : len(self.network.members[self.member].boundary)
        ]
        passing_fine = self.network.public.passing_fine(self.member, angle)
        return Certified(digest(result), 0, 0, 0, export_w, link_end_price, sum_flow_fine=passing_fine).encode()
