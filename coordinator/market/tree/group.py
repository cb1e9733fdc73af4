"""A group that is a member of a larger one. Upwards it sends the messages of a region."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import numpy as np
import scipy.sparse as sp

from coordinator.ledger.formats.merkle import MerkleTree, leaf_hash
from coordinator.market.coupling.wire import to_fine
from coordinator.market.fixed_point import FACTOR_BITS, to_fixed
from coordinator.market.offers import MarketRules, anchor_numbers, shared_pro_rata
from coordinator.market.tree.hub import GroupHub
from coordinator.market.tree.layout import GroupNetwork
from coordinator.market.tree.messages import ACCEPT, FACTOR_TYPE, Result, parsed_result
from coordinator.market.tree.proof import composed
from protos.gridaccord.v1 import coupling_pb2 as pb
from protos.gridaccord.v1 import tree_pb2
from topology.arrays import IntArray, sums_by


class MemberGroup(GroupHub):
    """A group with the number `place` among the members of a larger one."""

    def __init__(self, network: GroupNetwork, place: int, rules: MarketRules, asset: str) -> None:
        super().__init__(network, rules, asset)
        self.outline, self._scope = network.outline, pb.Scope(carrier="electricity", asset=asset, region=place)
        to_boundary = network.reduction.bus_factors(np.eye(len(network.boundary)))
        self._by_injection = np.vstack([to_boundary, np.zeros((self._standing, network.size))])
        """The effect of 1 W at each of the members' boundary buses on each row of the group's submission."""

    def boundary_equivalent(self) -> bytes:
        """Return the message that the group publishes once per topology."""
        return self.network.equivalent(self._scope)

    def join(self, topology_id: bytes) -> None:
        """Join the group whose members have this topology."""
        self._scope.topology_id = topology_id

    def commit(self, interval: pb.Interval, commitments: Sequence[bytes]) -> bytes:
        """Return the group's commitment: a Merkle root over those of its members. Raises ProtocolError."""
        self.start(interval, commitments)
        tree = MerkleTree([*map(leaf_hash, commitments)])
        # Merged steps need no proof. The pricing run counts the steps of all regions below.
        size = self.committed_steps if self.rules.most_miss_w else tree.size
        commitment = pb.IntervalCommitment(interval=interval, offers_root=tree.root, offers_size=size)
        return pb.OfferCommitment(scope=self._scope, intervals=[commitment]).SerializeToString(deterministic=True)

    def submit(self, submissions: Sequence[bytes]) -> bytes:
        """Merge the first submissions of the members. Raises ProtocolError."""
        self.collect(submissions)
        return self.submission()

    def divide(self, data: bytes) -> list[bytes]:
        """Return the result of each member, given the group's result. Raises ProtocolError."""
        network, message = self.network, parsed_result(data, self._scope, self._interval, self._round + 1)
        sizes = len(network.boundary), len(network.outer_ties), len(network.public.link_ends)
        result, self._result = Result.read(message, *sizes, self.rules), data
        result.check_answers(self._merged_w, len(self.gates), len(self.lasting), self.rules)
        accepted_w = shared_pro_rata(result.accepted_w, self._merged_w, self._merged_step, self._pooled.width_w)
        result = result._replace(accepted_w=accepted_w)
        return self._divide(
            result, balanced=message.balanced, price_reach=message.price_reach, takes_costs=message.takes_cost_rows
        )

    def vote(self, votes: Sequence[bytes]) -> bytes:
        """Accept the last result, or object with a new submission. Raises ProtocolError."""
        return ACCEPT if self.count_votes(votes) else self.submission()

    def certify(self, certificates: Sequence[bytes]) -> bytes:
        """Return the group's certificate, given those of its members. Raises ProtocolError and CertificateError."""
        return composed(self.network, self._result, self._exchanges(certificates), self.rules).encode()

    def submission(self) -> bytes:
        """Return the pool as seen from the group's boundary. Steps with equal prices and factors become one step."""
        pool, size, buses = self._pooled, self.network.size, len(self.network.boundary)
        flowgates = self._new_flowgates()
        if self._standing:
            ends = sp.csc_matrix(self._angle_rows[: self._standing])
            self._by_injection[buses : buses + self._standing] = self.network.reduction.rows_by_injection(ends)
        pooled = np.c_[pool.factors.toarray(), pool.fixed_w]
        by_injection = self._by_injection
        if self._cost_gates.size:
            of_costs = self.network.reduction.rows_by_injection(sp.csc_matrix(self._angle_rows[self._cost_gates]))
            by_injection = np.vstack([by_injection, of_costs])
        effect = by_injection @ pooled[:size]
        effect[buses:] += pooled[size:]
        factors = to_fixed(effect[:, :-1], FACTOR_BITS)
        alike = _first_equal_column(factors)[pool.step_site]
        keys = np.stack([alike, pool.price_micro_per_mwh, anchor_numbers(pool.width_w)])
        key, first, self._merged_step = np.unique(keys, axis=1, return_index=True, return_inverse=True)
        self._merged_w = sums_by(self._merged_step, pool.width_w, len(first))
        sites, site = np.unique(key[0], return_inverse=True)
        steps = pb.IntervalSubmission(
            interval=self._interval,
            round=self._round,
            base_w=pool.base_w.tolist(),
            flowgate_loading_fine=to_fine(effect[:, -1]).tolist(),
            bus=(len(pool.link_site) + site).tolist(),
            price_micro_per_mwh=key[1].tolist(),
            width_w=self._merged_w.tolist(),
            component=pool.component[first].tolist() if len(pool.base_w) > 1 else [],
            unpublished_more_w=pool.unpublished_more_w.tolist(),
            unpublished_less_w=pool.unpublished_less_w.tolist(),
            unpublished_supply_w=np.ravel(pool.unpublished_supply_w).tolist() if self.rules.has_grain else [],
        )
        sent = factors[:, np.append(pool.link_site, sites)].astype(FACTOR_TYPE).tobytes()
        message = tree_pb2.MemberSubmission(scope=self._scope, steps=steps, flowgates=flowgates, factors=sent)
        message.loss_rows.extend(self._own_loss_rows())
        return message.SerializeToString(deterministic=True)

    def _own_loss_rows(self) -> Iterator[pb.LossRow]:
        """Yield the rows for losses as rows of the group's equivalent. They keep their slopes on outer tie-lines."""
        for zone, gate in enumerate(self.gates[: len(self._no_losses)]):
            if gate.range_w:
                row = self.network.reduction.rows_by_boundary_angle(sp.csc_matrix(self._angle_rows[zone]))[0]
                slope = gate.tie_slope[self.network.outer_ties]
                yield pb.LossRow(
                    zone=zone,
                    row_fine=to_fine(row).tolist(),
                    tie_line=np.flatnonzero(slope).tolist(),
                    tie_slope=slope[slope != 0].tolist(),
                    limit_w=gate.flow_min_w,
                    range_w=gate.range_w,
                    cost_rows=self._cost_rows(zone),
                )

    def _cost_rows(self, zone: int) -> pb.CostRows | None:
        """Return a zone's rows with a cost as rows of the group's equivalent, or None if it has none."""
        places = [place for place in self._cost_gates.tolist() if self.gates[place].line == zone]
        if not places:
            return None
        gates = [self.gates[place] for place in places]
        rows = self.network.reduction.rows_by_boundary_angle(sp.csc_matrix(self._angle_rows[places]))
        centre_w, price, curvature = zip(*(gate.cost for gate in gates), strict=True)
        return pb.CostRows(
            row_fine=to_fine(rows).ravel().tolist(),
            tie_weight=np.ravel([gate.tie_slope[self.network.outer_ties] for gate in gates]).tolist(),
            centre_w=centre_w,
            price=price,
            curvature=curvature,
        )

    def _new_flowgates(self) -> list[pb.Flowgate]:
        """Return the flowgates that the larger group lacks, as lines of the group's equivalent."""
        reduction, sent = self.network.reduction, len(self._by_injection) - len(self.network.boundary)
        if sent == len(self.lasting):
            return []
        ends = sp.csc_matrix(self._lasting_rows[sent:])
        self._by_injection = np.vstack([self._by_injection, reduction.rows_by_injection(ends)])
        return [
            pb.Flowgate(
                region=self._scope.region,
                branch=gate.branch,
                row_fine=row,
                flow_min_w=gate.flow_min_w,
                flow_max_w=gate.flow_max_w,
            )
            for gate, row in zip(
                self.lasting[sent:], to_fine(reduction.rows_by_boundary_angle(ends)).tolist(), strict=True
            )
        ]


def _first_equal_column(matrix: IntArray) -> IntArray:
    first: dict[bytes, int] = {}
    return np.array([first.setdefault(one.tobytes(), place) for place, one in enumerate(matrix.T)], dtype=np.int64)
