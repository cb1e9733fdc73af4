"""The messages of a member that its group has excluded, from public data alone. All nodes create the same certificate.

The member has no offers, and exchanges nothing. Its lines stay in service, and carry the flows that others cause. Its
controllable links must be idle (see `GroupNetwork.with_idle_links`).

A region's own lines are private, so it has no flowgates. The tie-lines inside a group are public, so all are flowgates.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

import numpy as np

from coordinator.ledger.formats.merkle import MerkleTree
from coordinator.market.coupling.wire import integers, to_fine
from coordinator.market.losses import coarse
from coordinator.market.offers import MarketRules
from coordinator.market.tree.layout import GroupNetwork
from coordinator.market.tree.messages import FACTOR_TYPE, Certified, digest
from coordinator.market.tree.public import PublicTree
from protos.gridaccord.v1 import coupling_pb2 as pb
from protos.gridaccord.v1 import tree_pb2

_ROW_BITS = 32
"""Each validator computes the rows itself. With fewer digits than a float has, all machines get the same ones."""


@dataclass(frozen=True, slots=True)
class StandIn:
    """Speaks for the member with this number in the group `name`."""

    tree: PublicTree
    name: str
    member: int
    rules: MarketRules

    @property
    def network(self) -> GroupNetwork:
        return self.tree.networks[self.name]

    @property
    def _scope(self) -> pb.Scope:
        topology_id = self.network.public.topology_id
        return pb.Scope(carrier="electricity", asset=self.tree.asset, topology_id=topology_id, region=self.member)

    def commit(self, interval: pb.Interval) -> bytes:
        """Return the commitment to no offers."""
        commitment = pb.IntervalCommitment(interval=interval, offers_root=MerkleTree([]).root)
        return pb.OfferCommitment(scope=self._scope, intervals=[commitment]).SerializeToString(deterministic=True)

    def submit(self, interval: pb.Interval) -> bytes:
        """Return the submission without steps and injections."""
        network, member = self.network, self.member
        none, rows = [0] * len(network.member_components[member]), len(network.members[member].boundary)
        rows += len(network.member_zones[member]) + len(network.public.sums)
        flowgates = [*self._flowgates()]
        rows += len(flowgates)
        sites = {network.public.link_ends[end].bus for end in network.member_link_ends[member]}
        steps = pb.IntervalSubmission(
            interval=interval,
            base_w=none,
            flowgate_loading_fine=[0] * rows,
            unpublished_more_w=none,
            unpublished_less_w=none,
        )
        factors = np.zeros(rows * len(sites), FACTOR_TYPE).tobytes()
        message = tree_pb2.MemberSubmission(scope=self._scope, steps=steps, flowgates=flowgates, factors=factors)
        return message.SerializeToString(deterministic=True)

    def _flowgates(self) -> Iterator[pb.Flowgate]:
        if not self.rules.watches_excluded_groups:
            return
        whole = self.tree.public.interconnection
        for tie, row in zip(*self.tree.limits_from_outside(self.network.members[self.member].name), strict=True):
            yield pb.Flowgate(
                region=self.member,
                branch=whole.tie_ids[tie],
                row_fine=coarse(to_fine(row), np.ones(len(row), np.bool_), _ROW_BITS).tolist(),
                flow_min_w=whole.tie_flow_min_w.item(tie),
                flow_max_w=whole.tie_flow_max_w.item(tie),
            )

    def certify(self, result: bytes) -> bytes:
        """Return the certificate without a gap, and with the cost of overloads. An idle link needs no prices."""
        sizes = self.network.member_components[self.member], self.network.member_link_ends[self.member]
        export_w, link_end_price = (np.zeros(len(one), dtype=np.int64) for one in sizes)
        message = tree_pb2.MemberResult.FromString(result)
        angle = integers(message.angle)[: len(self.network.members[self.member].boundary)]
        first_line = len(self.network.member_zones[self.member]) + len(self.network.public.sums)
        cost = sum(message.violation_w[first_line:]) * self.rules.line_violation_micro_per_mwh
        passing_fine = self.network.public.passing_fine(self.member, angle)
        return Certified(digest(result), cost, 0, 0, export_w, link_end_price, sum_flow_fine=passing_fine).encode()
