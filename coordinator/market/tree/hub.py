"""The work of every group: it keeps its members' submissions and flowgates, and divides a result among them."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
import scipy.sparse as sp

from coordinator.market.certificate import largest
from coordinator.market.coupling.agreement import check_sum_flows
from coordinator.market.coupling.public import (
    LAPLACIAN_LIMIT_FINE,
    TIE,
    WATCH_MARGIN,
    ActiveFlowgate,
    objection_margin,
)
from coordinator.market.coupling.published import Published
from coordinator.market.coupling.rows.table import tie_loss_price
from coordinator.market.coupling.wire import HUB, expect, expect_scope, from_fine, integers, parse, parse_interval
from coordinator.market.errors import ProtocolError
from coordinator.market.fixed_point import ANGLE_BITS, FACTOR_BITS, PRICE_BITS, from_fixed
from coordinator.market.flowgate_program import ROOM_W
from coordinator.market.offers import MarketRules
from coordinator.market.tree.layout import GroupNetwork
from coordinator.market.tree.messages import ACCEPT, Certified, Result, Submission
from coordinator.market.tree.proof import Exchange, Shared, shared_numbers
from protos.gridaccord.v1 import coupling_pb2 as pb
from protos.gridaccord.v1 import tree_pb2
from topology.arrays import FloatArray, IntArray
from topology.units import UNLIMITED_W


class Pool(NamedTuple):
    """The submissions of all members side by side.

    The rows are the injections at the members' boundary buses, and then the flows on the group's flowgates at angles of
    zero. `factors` has the shape (rows, sites). The last four arrays have an entry for each component of the group.
    """

    factors: sp.csc_matrix
    fixed_w: FloatArray
    step_site: IntArray
    link_site: IntArray
    price_micro_per_mwh: IntArray
    width_w: IntArray
    component: IntArray
    base_w: IntArray
    unpublished_more_w: IntArray
    unpublished_less_w: IntArray
    unpublished_supply_w: IntArray | int = 0


class GroupHub:
    """The hub of a group. Its first flowgates are the rows for losses, which each submission replaces.

    The public sums of flows follow, to which all members add. Then come the lines of its members and its own inner
    tie-lines, in order of arrival. These are the `lasting` flowgates. The `gates` of a round end with the rows with a
    cost, which each submission replaces too.

    After a round, `shared` and `shadow_price` have the group's part of the result.
    """

    shared: Shared
    shadow_price: IntArray
    gates: list[ActiveFlowgate]

    def __init__(self, network: GroupNetwork, rules: MarketRules, asset: str) -> None:
        self.network, self.name, self.rules = network, network.outline.name, rules
        topology_id, places = network.public.topology_id, range(len(network.members))
        self._scopes = [pb.Scope(carrier="electricity", asset=asset, topology_id=topology_id, region=k) for k in places]
        zones = range(len(network.public.loss_zones))
        self._no_losses = [network.public.stated_losses(pb.LossRow(zone=zone)) for zone in zones]
        self.lasting: list[ActiveFlowgate] = [*self._no_losses, *network.public.sum_flowgates]
        self._costs_of: list[list[ActiveFlowgate]] = [[] for _ in places]
        self._standing = len(self.lasting)
        """The number of flowgates that are weighted sums of lines."""
        self._shared_gates = list(range(len(zones), self._standing))
        self._branches: set[str] = set()
        self._lasting_of: list[list[int]] = [[*own.tolist(), *self._shared_gates] for own in network.member_zones]
        self._tie_gates: dict[int, int] = {}
        self._lasting_rows = network.angle_rows(self.lasting)
        """How the flow on each lasting flowgate changes with the angle at each of the members' boundary buses."""

    def start(self, interval: pb.Interval, commitments: Sequence[bytes]) -> None:
        """Store the members' commitments at gate closure. Raises ProtocolError."""
        self._interval, self._round, self._commitments = interval, 0, []
        self._submissions: dict[int, Submission] = {}
        for member, (data, scope) in enumerate(zip(commitments, self._scopes, strict=True)):
            self._commitments.append(parse_interval(pb.OfferCommitment, data, scope, interval, member))

    def collect(self, submissions: Sequence[bytes]) -> None:
        """Store the first submission of each member. Raises ProtocolError."""
        for member, data in enumerate(submissions):
            self._store(member, data, self._round)
        self._pool()

    def resume(self, submissions: Sequence[bytes], ties: Sequence[int], rounds: int) -> None:
        """Take the state after some rounds, instead of `collect`. The hub must not have coupled before.

        `submissions` has each member's latest, with all of its flowgates. `ties` are the inner tie-lines that are
        flowgates. Raises ProtocolError.
        """
        self._round = rounds
        for member, data in enumerate(submissions):
            try:
                self._store(member, data, from_round=0)
            except ProtocolError as error:
                raise ProtocolError(member, error.problem) from None
        expect({*ties} <= {*self.network.inner_ties.tolist()}, HUB, "a flowgate is not an inner tie-line")
        self._add_ties(ties)
        self._pool()

    def adopt(self, received: bytes | None, results: Sequence[bytes]) -> None:
        """End a round with the members' results as another node has computed them from the result `received`.

        Raises ProtocolError and CertificateError.
        """
        self.shared, stated, self._balanced = self._joined(received, results)
        self._round, self._results, self.shadow_price = self._round + 1, [*results], stated.shadow_price
        self._accepted_w = stated.accepted_w

    def _joined(self, received: bytes | None, results: Sequence[bytes]) -> tuple[Shared, Result, bool]:
        """Return the numbers that members share, the result that `_divide` would need, and whether it is balanced."""
        network = self.network
        expect(len(results) == len(network.members), HUB, "it needs one result for each member")
        shared = shared_numbers(network, received, results, self.rules)
        messages = [tree_pb2.MemberResult.FromString(data) for data in results]
        by_gate = np.zeros((2, len(self.gates)), dtype=np.int64)
        for member, (one, gates) in enumerate(zip(messages, self._gates_of, strict=True)):
            own = Result._make(integers(getattr(one, name)) for name in Result._fields)
            costs = len(self._costs_of[member])
            own.check_answers(self._submissions[member].published.widths, len(gates), len(gates) - costs, self.rules)
            by_gate[:, gates] = own.shadow_price, own.violation_w
        by_tie = np.stack(
            [shared.tie_shadow_price, shared.tie_violation_w, shared.from_loss_price, shared.to_loss_price]
        )
        by_gate[:, [*self._tie_gates.values()]] = by_tie[:2, [*self._tie_gates]]
        accepted_w, seen = integers(w for one in messages for w in one.accepted_w), network.outer_buses
        outer = shared.angle[seen], shared.price[seen], by_tie[:, network.outer_ties]
        return shared, Result.of(*outer, accepted_w, by_gate, shared.link_w), messages[0].balanced

    @property
    def is_balanced(self) -> bool:
        """True if the published steps could balance the grid in the last round."""
        return self._balanced

    @property
    def curves(self) -> list[str]:
        """The names of the regions whose last submission is a curve."""
        members = enumerate(self.network.members)
        return [one.name for k, one in members if self._submissions[k].published.is_merged and not one.is_group]

    def check_exports(self, certificates: Sequence[bytes]) -> None:
        """Raise ProtocolError if a member certifies other flows than its submission and its result give."""
        network, first = self.network, 0
        for member, data in enumerate(certificates):
            kept, components = self._submissions[member].published, network.member_components[member]
            ends, miss_w = network.member_link_ends[member], np.zeros(network.public.component_count, dtype=np.int64)
            stated = Certified.read(data, member, len(components), len(ends))
            accepted_w = self._accepted_w[first : first + kept.count]
            np.add.at(miss_w, components, stated.export_w - kept.base_w)
            np.subtract.at(miss_w, components[kept.components], accepted_w)
            for end, link_w in zip(
                (network.public.link_ends[end] for end in ends), self.shared.link_w[ends], strict=True
            ):
                miss_w[end.component] -= end.sign * link_w
            expect(not miss_w.any(), member, "the export in its certificate differs from its result")
            if self._shared_gates:
                check_sum_flows(member, stated.sum_flow_fine, self._sum_flows_w(member, accepted_w), self.rules)
            first += kept.count

    def _sum_flows_w(self, member: int, accepted_w: IntArray) -> FloatArray:
        """Return a member's part in each public sum, as its submission gives it for the last result."""
        network, one, ends = self.network, self._submissions[member], self.network.member_link_ends[member]
        buses, link_w = network.buses_of(member), self.shared.link_w[ends]
        link_w = link_w * integers(network.public.link_ends[end].sign for end in ends)
        rows_w = one.fixed_w + one.factors[:, one.step_site] @ accepted_w + one.factors[:, one.link_site] @ link_w
        inner_w = rows_w[buses.stop - buses.start + len(network.member_zones[member]) :][: len(self._shared_gates)]
        return np.asarray(inner_w + from_fine(network.public.passing_fine(member, self.shared.angle[buses])))

    def count_votes(self, votes: Sequence[bytes]) -> bool:
        """Return True if all members accept the last result and no inner tie-line is overloaded.

        Otherwise prepare the next round. Raises ProtocolError.
        """
        objecting = [member for member, vote in enumerate(votes) if vote != ACCEPT]
        if not objecting and not (self._balanced and self.loaded_ties(0)):
            return True
        for member in objecting:
            self._store(member, votes[member], self._round)
        if self._balanced:
            self._add_ties(self.loaded_ties(objection_margin(self._round)))
        self._pool()
        return False

    def close(self) -> None:
        """End an agreed interval. Its nearly full tie-lines become flowgates."""
        self._add_ties(self.loaded_ties(WATCH_MARGIN))

    def _store(self, member: int, data: bytes, from_round: int) -> None:
        message = parse(tree_pb2.MemberSubmission, data, member)
        expect_scope(message.scope, self._scopes[member], member)
        is_current = message.steps.interval == self._interval and from_round <= message.steps.round <= self._round
        expect(is_current, member, "the submission is for another interval or round")
        new, commitment = [self._flowgate(member, gate) for gate in message.flowgates], self._commitments[member]
        is_group, gates = self.network.members[member].is_group, self._lasting_of[member]
        # Nothing proves the names of a group's flowgates, so they must not stand in the way of other members' names.
        names = set() if is_group else {gate.branch for gate in new} - self._branches
        expect(is_group or len(names) == len(new), member, "it publishes a flowgate that is already active")
        losses = self._loss_rows(member, message.loss_rows)
        costs = [gate for zone in sorted(losses) for gate in losses[zone][1:]]
        is_curve = message.is_curve and self.rules.is_exact
        may_be_curve = self.network.members[member].hangs_on_one_bus and not (new or losses)
        expect(
            may_be_curve or not is_curve, member, "only a region that hangs on one bus can send a curve, without rows"
        )
        kept = Published(member, commitment.offers_root, commitment.offers_size, is_merged=is_group or is_curve)
        count = len(gates) + len(new) + len(costs)
        self._submissions[member] = Submission.read(message, kept, self.network, count, self.rules)
        gates += range(len(self.lasting), len(self.lasting) + len(new))
        self.lasting += new
        self._costs_of[member] = costs
        self._branches |= names
        for zone in self.network.member_zones[member].tolist():
            self.lasting[zone] = losses[zone][0] if zone in losses else self._no_losses[zone]

    def _loss_rows(self, member: int, messages: Sequence[pb.LossRow]) -> dict[int, tuple[ActiveFlowgate, ...]]:
        """Return each of a member's rows for losses, followed by its rows with a cost. Raises ProtocolError.

        The keys are the group's numbers for the zones.
        """
        public = self.network.public
        zones, ties, found = self.network.member_zones[member], self.network.member_ties[member], {}
        for message in messages:
            is_known = message.zone < len(zones) and all(tie < len(ties) for tie in message.tie_line)
            expect(is_known, member, "a row for losses names an unknown zone or tie-line")
            row = pb.LossRow()
            row.CopyFrom(message)
            row.zone, row.tie_line[:] = zones.item(message.zone), ties[integers(message.tie_line)].tolist()
            expect(row.zone not in found, member, "a zone has two rows for losses")
            has_costs = self.rules.has_curved_groups and row.HasField("cost_rows")
            found[row.zone] = public.zone_flowgates(row) if has_costs else (public.stated_losses(row),)
        return found

    def _flowgate(self, member: int, message: pb.Flowgate) -> ActiveFlowgate:
        expect(message.region == member, member, f"publishes flowgate {message.branch[:60]} of another member")
        outline, row = self.network.members[member], integers(message.row_fine)
        if not outline.is_group:
            return self.network.public.region_flowgate(message)
        is_valid = len(row) == len(outline.boundary) and largest(row) < LAPLACIAN_LIMIT_FINE
        is_valid = is_valid and -UNLIMITED_W <= message.flow_min_w <= message.flow_max_w <= UNLIMITED_W
        expect(is_valid, member, f"flowgate {message.branch[:60]}: its row or its limits are invalid")
        return ActiveFlowgate(member, message.branch, -1, np.zeros(0), message.flow_min_w, message.flow_max_w, 0, row)

    @property
    def committed_steps(self) -> int:
        """How many steps the members have for the interval, published or not. More would widen no tolerance."""
        steps: int = sum(commitment.offers_size for commitment in self._commitments)
        return min(steps, 2 * self.rules.most_miss_w + 1)

    def loaded_ties(self, margin: float) -> list[int]:
        """Return the inner tie-lines that are no flowgates yet, but were overloaded or this near to it."""
        return self.network.public.loaded_ties(self.shared.angle, {*self._tie_gates}, self.rules, margin)

    def _add_ties(self, ties: Sequence[int]) -> None:
        for tie in ties:
            self._tie_gates[tie] = len(self.lasting)
            self.lasting.append(self.network.public.tie_flowgate(tie))

    def _arrange_gates(self) -> None:
        """Fix the flowgates of the next round, with their rows by angle and their places in each member's messages."""
        network = self.network
        losses, new = self.lasting[: len(self._no_losses)], self.lasting[self._lasting_rows.shape[0] :]
        if losses or new:
            kept_rows = self._lasting_rows[len(losses) :]
            self._lasting_rows = sp.csr_matrix(
                sp.vstack([network.angle_rows(losses), kept_rows, network.angle_rows(new)])
            )
        self.gates = [*self.lasting]
        self._gates_of = []
        for lasting, costs in zip(self._lasting_of, self._costs_of, strict=True):
            self._gates_of.append([*lasting, *range(len(self.gates), len(self.gates) + len(costs))])
            self.gates += costs
        self._cost_gates = np.arange(len(self.lasting), len(self.gates))
        self._angle_rows = self._lasting_rows
        if with_cost := self.gates[len(self.lasting) :]:
            self._angle_rows = sp.csr_matrix(sp.vstack([self._lasting_rows, network.angle_rows(with_cost)]))

    def _pool(self) -> None:
        network, public = self.network, self.network.public
        self._arrange_gates()
        fixed_w = np.append(network.shift_injection_w, np.zeros(len(self.gates)))
        for place in (*range(self._standing), *self._cost_gates):
            slope = from_fixed(network.inner_part(self.gates[place]).tie_slope, FACTOR_BITS)
            fixed_w[network.size + place] = slope @ public.interconnection.tie_shift_flow_w
        ties, gates = integers(self._tie_gates), integers(self._tie_gates.values())
        fixed_w[network.size + gates] = public.interconnection.tie_shift_flow_w[ties]
        totals = np.zeros((4, public.component_count), dtype=np.int64)
        parts, sites = [], 0
        for member in range(len(network.members)):
            one, buses, components = self._submissions[member], network.buses_of(member), network.member_components
            kept, (height, width) = one.published, one.factors.shape
            rows = np.append(np.arange(buses.start, buses.stop), network.size + integers(self._gates_of[member]))
            fixed_w[rows] += one.fixed_w
            np.add.at(
                totals.T,
                components[member],
                np.c_[kept.base_w, kept.unpublished_more_w, kept.unpublished_less_w, kept.unpublished_supply_w],
            )
            matrix = one.factors.T.ravel(), np.tile(rows, width), np.full(width, height)
            steps = kept.prices, kept.widths, components[member][kept.components]
            parts.append((*matrix, sites + one.step_site, sites + one.link_site, *steps))
            sites += width
        values, row, heights, step_site, link_site, price, width_w, component = map(
            np.concatenate, zip(*parts, strict=True)
        )
        factors = sp.csc_matrix((values, row, np.append(0, np.cumsum(heights))), (len(fixed_w), sites))
        more_w, less_w = np.minimum(totals[1:3], ROOM_W)
        self._pooled = Pool(
            factors, fixed_w, step_site, link_site, price, width_w, component, totals[0], more_w, less_w, totals[3]
        )

    def _rows_w(self, result: Result) -> FloatArray:
        """Return the value of each row of the pool for a dispatch."""
        pool, site_w = self._pooled, np.zeros(self._pooled.factors.shape[1], dtype=np.int64)
        np.add.at(site_w, pool.step_site, result.accepted_w)
        np.add.at(site_w, pool.link_site, integers(end.sign for end in self.network.public.link_ends) * result.link_w)
        return np.asarray(pool.factors @ site_w + pool.fixed_w)

    def _divide(
        self, result: Result, *, balanced: bool, price_reach: int = 0, takes_costs: bool | None = None
    ) -> list[bytes]:
        """Return the result of each member. `result.accepted_w` has an entry for each step of the pool.

        `takes_costs` says whether the hubs above take rows with a cost. The top hub gives None. A group passes it on
        even without losses of its own, so that an audit of its members' results finds a false value.
        """
        takes_costs = self.rules.has_curved_groups and (bool(self._no_losses) if takes_costs is None else takes_costs)
        network, buses = self.network, len(self.network.boundary)
        self._round, self._balanced, self.shadow_price = self._round + 1, balanced, result.shadow_price
        injection_w, self._accepted_w = self._rows_w(result)[: network.size], result.accepted_w
        source = np.asarray(self._angle_rows.T @ from_fixed(result.shadow_price, PRICE_BITS))
        angle = np.append(network.interior.values(result.angle[:buses], injection_w, ANGLE_BITS), result.angle[buses:])
        price = np.append(network.interior.values(result.price[:buses], source, PRICE_BITS), result.price[buses:])
        by_gate = np.stack([result.shadow_price, result.violation_w])
        by_tie = np.zeros((4, len(network.ties)), dtype=np.int64)
        by_tie[:2, [*self._tie_gates]] = by_gate[:, [*self._tie_gates.values()]]
        lines = network.public.interconnection
        starts_in = lines.boundary_region[lines.tie_from]
        for place in (*range(len(self._no_losses)), *self._cost_gates):
            gate, mu = self.gates[place], result.shadow_price.item(place)
            by_tie[np.where(starts_in == gate.owner, 2, 3), np.arange(len(starts_in))] += tie_loss_price(gate, mu)
        by_tie[:, network.outer_ties] = result.by_tie
        self.shared = Shared(
            angle, price, by_tie[0], by_tie[1], result.link_w, *by_tie[2:], *by_gate[:, self._shared_gates]
        )
        counts = np.cumsum([self._submissions[member].published.count for member in range(len(network.members))])
        self._results = []
        for member, accepted_w in enumerate(np.split(result.accepted_w, counts[:-1])):
            seen, ties, gates = network.member_buses[member], network.member_ties[member], self._gates_of[member]
            link_w = result.link_w[network.member_link_ends[member]]
            own = Result.of(angle[seen], price[seen], by_tie[:, ties], accepted_w, by_gate[:, gates], link_w)
            about = self._scopes[member], self._interval, self._round
            self._results.append(
                own.encode(*about, balanced=balanced, takes_costs=takes_costs, price_reach=price_reach)
            )
        return self._results

    def _exchanges(self, certificates: Sequence[bytes]) -> list[Exchange]:
        return [Exchange(*pair) for pair in zip(self._results, certificates, strict=True)]

    def on_lines_of(self, member: int) -> tuple[IntArray, IntArray]:
        """Return the shadow price and the violation of each line that a member has made a flowgate."""
        message = tree_pb2.MemberResult.FromString(self._results[member])
        lines = slice(len(self.network.member_zones[member]) + len(self._shared_gates), len(self._lasting_of[member]))
        return integers(message.shadow_price)[lines], integers(message.violation_w)[lines]

    def own_gates(self) -> list[tuple[ActiveFlowgate, int]]:
        """Return the flowgates of the last round that belong to tie-lines or to regions, with their shadow prices."""
        pairs = zip(self.gates, self.shadow_price.tolist(), strict=False)
        owners = {TIE, *(place for place, member in enumerate(self.network.members) if not member.is_group)}
        return [(gate, price) for gate, price in pairs if gate.owner in owners]
