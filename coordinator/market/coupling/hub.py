"""The hub's side of the coupling: it solves the public problem of each round from the data that regions published.

The node that runs the hub need not be trusted, because its results are checked. Each region checks its own part, and
anyone can check the tie-lines, the gap and the prices. The hub knows only the public part of the grid.

If several nodes run the hub together, one of them announces the result (`clear`, `boundary_state`). The others adopt
the result after checking it (`adopt`, `adopt_state`), so that all nodes have the same state. `tally` then gives the
same result on all of them, because it computes with the agreed integers. Only one input can differ slightly between
machines: the flow caused by phase shifters in tie-lines. The module `adoption` allows for this difference.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterator, Mapping, Sequence
from copy import copy
from dataclasses import dataclass, replace
from typing import Any

import numpy as np

from coordinator.market.certificate import largest, price_tolerance
from coordinator.market.coupling.adoption import check_announcement, check_dispatch_prices
from coordinator.market.coupling.agreement import (
    Agreement,
    PublicCertificate,
    PublicOutcome,
    adds_constraints,
    check_sum_flows,
    check_vote,
    public_outcome,
)
from coordinator.market.coupling.announcement import Announcement, announce, read_announcement, solve_round
from coordinator.market.coupling.boundary_state import BoundaryState, ComputedBoundary, computed_boundary
from coordinator.market.coupling.public import (
    SHARED,
    TIE,
    WATCH_MARGIN,
    ActiveFlowgate,
    PublicNetwork,
    objection_margin,
)
from coordinator.market.coupling.published import POWER_LIMIT_W, FactorCache, Published
from coordinator.market.coupling.round_problem import PublishedMarket, RoundProblem
from coordinator.market.coupling.rows.infeeds import joined_shares, share_injection_fine
from coordinator.market.coupling.rows.kept_outages import MOST_CUTS
from coordinator.market.coupling.rows.sold_room import NO_JOINT_SALE, JointSale, with_sold_room
from coordinator.market.coupling.rows.table import ActiveRows, proposed_rows
from coordinator.market.coupling.wire import HUB, expect, from_fine, integers, lines_digest, parse_interval
from coordinator.market.errors import CertificateError, FixedPointRangeError, ProtocolError
from coordinator.market.fixed_point import FACTOR_BITS, FINE_BITS, exact_sum, from_fixed, multiply
from coordinator.market.link_directions import Directions
from coordinator.market.offers import MarketRules
from coordinator.market.outages import OutageLimits
from coordinator.market.pickup import MOST_EASINGS, room_weight
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.arrays import BoolArray, FloatArray, IntArray


@dataclass(frozen=True)
class Decision:
    """The hub's decision after the regions have voted on a round.

    `agreement` is None if another round is needed. `opening` is the message that activates new flowgates.
    """

    agreement: Agreement | None
    opening: bytes


class Hub:
    """The hub of one interconnection. It keeps flowgates and factors from one interval to the next."""

    def __init__(
        self, public: PublicNetwork, rules: MarketRules, asset: str = "EUR", sale: JointSale = NO_JOINT_SALE
    ) -> None:
        self._public = public
        self._sale = sale
        self._rules = rules
        self._scope = pb.Scope(carrier="electricity", asset=asset, topology_id=public.topology_id)
        self._rows = ActiveRows.none(public)
        self._priced: frozenset[str] = frozenset()
        self._cache = [FactorCache() for _ in range(public.interconnection.region_count)]
        self._published: list[Published] = []
        self._silent: frozenset[int] = frozenset()
        self._boundary: BoundaryState | None = None
        self._outcome: PublicOutcome | None = None

    @property
    def gates(self) -> list[ActiveFlowgate]:
        """The active flowgates."""
        return list(self._rows.gates)

    def resume(self, openings: Sequence[bytes]) -> None:
        """Prepare a new hub: activate the flowgates that earlier intervals announced. Raises ProtocolError."""
        assert not self._rows.position, "a hub resumes before its first interval"
        for message in openings:
            self._rows = self._rows.opened(
                parse_interval(pb.RoundOpening, message, self._scope, None), with_losses=False
            )

    def _regions(self) -> range:
        return range(self._public.interconnection.region_count)

    def start(
        self,
        interval: pb.Interval,
        commitments: Sequence[bytes],
        beacon: bytes = b"",
        silent: Collection[int] = (),
    ) -> None:
        """Start an interval at gate closure: store the hash of each region's offers before any offer is published.

        Only the proof of an interval from before protocol version 6 needs `beacon`, which then drew its prices.

        The regions in `silent` do not take part. The module `excluded_region` creates stand-in messages for them.
        A silent region does not publish how its controllable links affect flowgates. These links therefore carry no
        power in this interval.
        """
        self._interval = interval
        regions = self._public.interconnection.region_count
        expect(len(commitments) == regions, -1, f"{len(commitments)} commitments for {regions} regions")
        parsed = self._parsed(pb.OfferCommitment, commitments)
        self._published = [Published(k, commit.offers_root, commit.offers_size) for k, commit in enumerate(parsed)]
        self._round, self._rows = 0, self._rows.without_losses()
        if self._rules.curves_losses:
            self._rows = self._rows.with_first_losses(parsed)
        self._commitments = parsed
        self._easings = 0
        self._cuts_w: tuple[Mapping[int, int], ...] = ()
        self._must_publish: set[int] = set()
        self._silent = frozenset(silent)
        self._directions = Directions.of(self._rules, self._public.interconnection.link_ids)
        self._boundary = None
        self._outcome = None
        self._seed = hashlib.sha256(beacon + interval.SerializeToString(deterministic=True)).digest()

    def _parsed(self, kind: type[Any], messages: Sequence[bytes]) -> list[Any]:
        """Parse one message from each region, all of them about the current interval."""
        parsed = [parse_interval(kind, data, self._scope, None, region) for region, data in enumerate(messages)]
        expect(len(parsed) == len(self._regions()), -1, f"{len(parsed)} messages for {len(self._regions())} regions")
        for region, message in enumerate(parsed):
            expect(message.interval == self._interval, region, "it sent a message for another interval")
        return parsed

    def copy(self) -> Hub:
        """Return an independent copy of the hub."""
        other = copy(self)
        other._published = [kept.copy() for kept in self._published]
        other._cache = [cache.copy() for cache in self._cache]
        return other

    def clear(self, submissions: Sequence[bytes]) -> bytes:
        """Solve the round's public problem and announce prices and accepted quantities.

        After an error the hub is unchanged.
        """
        after = self.copy()
        problem = after._next_round(submissions)
        optimum = solve_round(self._public, problem, self._likely())
        result = announce(problem, optimum, self._interval, after._round)
        if after._rows.shares.room_weight:
            result.shares.CopyFrom(after._rows.shares)
        announced = read_announcement(problem, result)
        try:
            check_dispatch_prices(problem.exact, announced, self._rules)
        except CertificateError, FixedPointRangeError:
            # A result is valid without these prices, so their rounding must not stop the market.
            result.ClearField("dispatch_prices")
        after._store_result(announced)
        vars(self).update(vars(after))
        return pb.CouplingResult(scope=self._scope, intervals=[result]).SerializeToString(deterministic=True)

    def adopt(self, submissions: Sequence[bytes], result: bytes) -> None:
        """Check and adopt another hub node's result for these submissions. This node does not solve the round.

        Raises ProtocolError or CertificateError, which name what is wrong. The hub is then unchanged.
        """
        after = self.copy()
        problem = after._next_round(submissions)
        announced = read_announcement(problem, parse_interval(pb.CouplingResult, result, after._scope, after._interval))
        number = announced.message.round
        expect(number == after._round, HUB, f"the result is for round {number}, not {after._round}")
        expect(announced.message.shares == after._rows.shares, HUB, "its shares do not follow from the submissions")
        check_announcement(problem, announced, self._rules)
        after._store_result(announced)
        vars(self).update(vars(after))

    def _next_round(self, submissions: Sequence[bytes]) -> RoundProblem:
        """Store the submissions of all regions and return the problem of the round."""
        self._round += 1
        parsed = self._parsed(pb.Submission, submissions)
        for region, message in enumerate(parsed):
            self._store_submission(region, message)
        if self._rules.has_pickup and self._public.interconnection.tie_security is not None:
            self._rows = self._rows.with_shares(self._joined_shares(parsed))
        market = PublishedMarket(
            public=self._public,
            gates=self.gates,
            published=[self._with_losses(kept) for kept in self._published],
            factors=self._cache,
            silent=self._silent,
            closed_links=self._directions.closed,
            rows=self._rows,
            rules=self._rules,
            seed=self._seed,
        )
        self._problem = market.problem()
        return self._problem

    def _joined_shares(self, submissions: Sequence[pb.IntervalSubmission]) -> pb.Shares:
        injections = [share_injection_fine(self._public, *numbered) for numbered in enumerate(self._commitments)]
        stated = [submission.shares for submission in submissions]
        cut_w = [sum(cut.get(kept.row, 0) for cut in self._cuts_w) for kept in self._rows.kept]
        weight = room_weight(self._rules, self._easings)
        return joined_shares(self._public, self.gates, injections, stated, weight, cut_w)

    def _with_losses(self, kept: Published) -> Published:
        """Return a region's published steps, followed by one for each of its zones with losses."""
        own = [
            (zone.bus, 2 * (gate.range_w or 0), zone.component)
            for zone, gate in zip(self._public.loss_zones, self._rows.gates, strict=False)
            if zone.region == kept.region and zone.region not in self._silent
        ]
        return kept.with_free_steps(*map(integers, zip(*own, strict=True))) if own else kept

    def _store_result(self, announced: Announcement) -> None:
        self._announced = announced
        self._priced = frozenset(self._rows.names[row] for row in np.flatnonzero(announced.shadow_price))
        self._boundary = None

    def _store_submission(self, region: int, message: pb.IntervalSubmission) -> None:
        """Check that a submission matches the hash of the region's offers from gate closure, and store it."""
        publishes_nothing = region in self._must_publish and len(message.bus) == 0
        expect(not publishes_nothing, region, "it objected that offers were missing, but sent none; publish them")
        expect(message.round == self._round, region, f"the submission is for round {message.round}, not {self._round}")
        self._published[region].take(message, len(self.gates), self._public.component_count)
        for block in message.factors:
            self._cache[region].store(region, block, len(self.gates))

    def _likely(self) -> BoolArray:
        """Return True for the rows for losses, and for those that had a shadow price in the last solution."""
        likely = np.array([name in self._priced for name in self._rows.names], dtype=np.bool_)
        likely[: len(self._public.loss_zones)] = True
        likely[self._rows.costs.gate] = True
        return likely

    def boundary_state(self, injections: Sequence[bytes]) -> bytes:
        """Return the angles and prices at all boundary buses, computed from the boundary injections of all regions."""
        state = self._computed(injections).state
        self._boundary = state
        message = pb.IntervalBoundary(
            interval=self._interval,
            angle=state.angle.tolist(),
            price_difference=state.price_difference.tolist(),
            flowgate_flow_w=state.gate_flow_w.tolist(),
        )
        return pb.BoundaryState(scope=self._scope, intervals=[message]).SerializeToString(deterministic=True)

    def adopt_state(self, injections: Sequence[bytes], state: bytes) -> None:
        """Adopt the boundary state that another hub node computed from the same injections.

        Raises ProtocolError if an angle or price differs from this node's own by more than rounding. The hub is then
        unchanged.
        """
        message = parse_interval(pb.BoundaryState, state, self._scope, self._interval)
        announced = BoundaryState(*map(integers, (message.angle, message.price_difference, message.flowgate_flow_w)))
        self._computed(injections).check(announced)
        self._boundary = announced

    def _computed(self, injections: Sequence[bytes]) -> ComputedBoundary:
        announced, exact, gates = self._announced, self._problem.exact, len(self._rows.gates)
        at_gates = replace(announced, shadow_price=self._rows.gate_price(announced.shadow_price))
        computed = computed_boundary(self._public, self.gates, at_gates, self._checked_injections(injections))
        if self._public.interconnection.tie_security is None:
            return computed
        quantity_fine = np.append(announced.accepted_w, announced.link_w) << FINE_BITS
        flow_fine = exact.site_factors.exact_flows(quantity_fine, of_gates_only=True) + exact.loading_fine[:gates]
        flow_w = (flow_fine + (1 << (FINE_BITS - 1))) >> FINE_BITS
        return replace(computed, state=replace(computed.state, gate_flow_w=flow_w))

    def _checked_injections(self, injections: Sequence[bytes]) -> FloatArray:
        """Return the boundary injections of all regions in W, after checking them against the announced result."""
        interconnection = self._public.interconnection
        messages = self._parsed(pb.BoundaryInjection, injections)
        parts = [integers(message.injection_fine, region) for region, message in enumerate(messages)]
        sizes = np.diff(interconnection.offsets)
        for region, part in enumerate(parts):
            expect(len(part) == sizes[region], region, f"{len(part)} boundary injections for {sizes[region]} buses")
            in_range = largest(part) < POWER_LIMIT_W << FINE_BITS
            expect(in_range, region, "a boundary injection is out of range")
        inner_w = []
        for region, part in enumerate(parts):
            self._check_sums(region, part)
            inner_w.append(self._check_loadings(region, from_fine(part)))
        self._inner_w = inner_w
        return from_fine(np.concatenate(parts))

    def _check_sums(self, region: int, injection_fine: IntArray) -> None:
        """Check that a region's boundary injections add up to its scheduled net export in each AC component.

        The scheduled net export is fixed injection + accepted offer steps + net inflow over controllable links.
        """
        public, columns = self._public, self._problem.steps_of(region)
        balance = self._problem.exact.balance
        accepted_w = np.zeros(balance.columns, dtype=np.int64)
        accepted_w[columns] = self._announced.accepted_w[columns]
        expected = self._published[region].base_w + balance.exact_sums(accepted_w)
        for end in public.link_ends:
            if end.region == region:
                expected[end.component] += end.sign * int(self._announced.link_w[end.link])
        here = public.impedance.component[public.interconnection.boundary_of(region)]
        for component, wanted_w in enumerate(expected.tolist()):
            miss = abs(exact_sum(injection_fine[here == component]) - (wanted_w << FINE_BITS))
            reason = f"its boundary injection differs from its scheduled net export by {miss >> FINE_BITS} W"
            expect(miss <= self._rules.tolerance_w << FINE_BITS, region, reason)

    def _check_loadings(self, region: int, injection_w: FloatArray) -> FloatArray:
        """Check the flow that a region's boundary injection causes on the flowgates of others.

        The hub can also compute this flow from the region's submission and its accepted offer steps. Both values must
        match. For the public sums of flows, return their difference: the part that does not pass the region's boundary.
        """
        gates = self._rows.gates
        foreign = [i for i, gate in enumerate(gates) if gate.owner != region]
        if not foreign:
            return np.zeros(0)
        inner_w = self._inner_flows_w(region, injection_w, foreign)
        is_shared = np.array([gates[i].owner == SHARED for i in foreign])
        miss = np.abs(inner_w) * ~is_shared
        worst = int(miss.argmax())
        name = self.gates[foreign[worst]].name
        reason = f"its boundary injection and its submission disagree by {miss[worst]:.0f} W about the flow on {name}"
        expect(bool(miss[worst] <= self._rules.tolerance_w), region, reason)
        return np.asarray(inner_w[is_shared])

    def _inner_flows_w(self, region: int, injection_w: FloatArray, gates: list[int]) -> FloatArray:
        """Return the flows that a region causes on these flowgates, less those of its boundary injection."""
        block, columns = self._public.interconnection.boundary_of(region), self._problem.steps_of(region)
        rows = np.array([self._rows.gates[i].row[block] for i in gates])
        factors = self._problem.exact.site_factors
        accepted_w = np.zeros(len(factors.site))
        accepted_w[columns] = self._announced.accepted_w[columns]
        expected = from_fine(self._published[region].loading_fine[gates]) + (factors @ accepted_w)[gates]
        for end in self._public.link_ends:
            carried = int(self._announced.link_w[end.link])
            if end.region == region and carried:
                factor = self._cache[region].at(region, len(self.gates), end.bus)[gates]
                expected = expected + end.sign * float(carried) * from_fixed(factor, FACTOR_BITS)
        return np.asarray(expected - rows @ injection_w)

    def tally(self, votes: Sequence[bytes]) -> Decision:
        """Count the regions' votes, decide whether another round is needed, and activate new flowgates.

        Lines and tie-lines become flowgates when they are overloaded or nearly full. Nearly full lines are added even
        if all regions accept the result. The hub then respects their limits from the start of the next interval, so no
        region has to object.

        A proven optimum that uses a link both ways closes one direction for the following rounds. Each closure thus
        follows from agreed integers, and no node can choose it. In the same way, a proven optimum whose room is too
        dear lowers the weight of room, and one that breaks a kept limit lowers its margin.
        """
        parsed = self._parsed(pb.Vote, votes)
        if self._round == 0:
            return Decision(None, self._activate_rehearsed(parsed))
        balanced = self._announced.balanced
        for region, vote in enumerate(parsed):
            check_vote(self._public, region, vote, balanced)
        ties = self._ties_beyond(0) if balanced else []
        if ties or not all(vote.accept for vote in parsed):
            near = self._ties_beyond(objection_margin(self._round)) if balanced else []
            opening = self._activate(parsed, near)
            self._must_publish = {k for k, vote in enumerate(parsed) if not (vote.accept or adds_constraints(vote))}
            return Decision(None, opening)
        if not balanced:
            raise CertificateError(
                "balance",
                "interconnection",
                "all offer steps are published and supply still does not meet demand; "
                "check the minimum flows of controllable links",
            )
        prices = self._link_end_prices(parsed)
        public, announced = self._public, self._announced
        outages = self._rows.priced_outages(announced.shadow_price, announced.violation_w)
        outcome = public_outcome(public, self.gates, announced, self._current_boundary, prices, outages)
        gap = self._outage_gap(outages) + self._sum_gap(parsed, outcome)
        certificate = PublicCertificate(public, self._rules, self._problem, announced, outcome, gap)
        agreement = replace(certificate.agreement(parsed), published_steps=sum(kept.count for kept in self._published))
        sold_flow_w = tuple(self._sold_flows_w(parsed, outages))
        outcome = replace(outcome, sold_flow_w=sold_flow_w, sold_outages=self._sold_outages(parsed, outages))
        opening = self._activate(parsed, self._ties_beyond(WATCH_MARGIN))
        if (directions := self._directions.following(announced.link_w)) is not None:
            self._directions = directions
            self._must_publish = set()
            return Decision(None, opening)
        if (cut_w := self._kept_violations_w()) and len(self._cuts_w) < MOST_CUTS:
            self._cuts_w += (cut_w,)
            self._must_publish = set()
            return Decision(None, opening)
        if outages.is_room_too_dear(self._rules) and self._easings < MOST_EASINGS:
            self._easings += 1
            self._must_publish = set()
            return Decision(None, opening)
        self._outcome = replace(
            outcome, closed_links=self._directions.closed, room_weight=self._rows.shares.room_weight
        )
        return Decision(agreement, opening)

    def _activate_rehearsed(self, votes: Sequence[pb.IntervalVote]) -> bytes:
        """Activate the constraints in the votes of round 0, and return the opening of the first round.

        A limit after an outage can rest on the lines of other regions. If these now publish other lines than in the
        rehearsal, that is not the fault of the limit's sender. The limit is then left to the rounds.
        """
        digest = lines_digest(gate for vote in votes for gate in vote.flowgates)
        for region, vote in enumerate(votes):
            check_vote(self._public, region, vote, False)
            if vote.rehearsed.lines_digest != digest:
                vote.ClearField("outage_limits")
        named = {tie for vote in votes for tie in vote.rehearsed.tie_line}
        new = named.difference(gate.line for gate in self.gates if gate.owner == TIE)
        return self._activate(votes, [tie for tie in range(len(self._public.interconnection.tie_ids)) if tie in new])

    def _kept_violations_w(self) -> dict[int, int]:
        """Return what the result lacks of each margin for excluded regions, plus enough to leave the limit free."""
        violation_w = self._announced.violation_w[len(self._current_boundary.gate_flow_w) :].tolist()
        broken = (row for row, _, _ in self._rows.kept if row < len(violation_w) and violation_w[row])
        weight = self._rows.shares.room_weight
        return {row: ((violation_w[row] + self._rules.tolerance_w) << FACTOR_BITS) // weight for row in broken}

    def _sold_flows_w(self, votes: Sequence[pb.IntervalVote], outages: OutageLimits) -> Iterator[tuple[int, int]]:
        for region, vote in enumerate(votes):
            if vote.sold_flow_w:
                gates = [gate for gate in outages.failing_for_room if self._rows.gates[gate].owner == region]
                is_valid = len(gates) == len(vote.sold_flow_w) and max(map(abs, vote.sold_flow_w)) < POWER_LIMIT_W
                expect(is_valid, region, "it needs a day-ahead flow for each of its outages that gives room a price")
                yield from zip(gates, vote.sold_flow_w, strict=True)

    def _sold_outages(self, votes: Sequence[pb.IntervalVote], outages: OutageLimits) -> OutageLimits | None:
        """Return the limits with the room that was sold a day ahead, if any room has a price."""
        if not outages.is_priced_room.any():
            return None
        as_sold = with_sold_room(self._rows, votes, self._sale, self._silent)
        return as_sold.priced_outages(self._announced.shadow_price, self._announced.violation_w)

    def _outage_gap(self, outages: OutageLimits) -> int:
        """Check the limits after outages at the announced flows. Each region checks that these are its true flows."""
        if not len(outages):
            return 0
        rows, boundary = self._rows, self._current_boundary
        flow_w, tie_w = boundary.gate_flow_w.copy(), self._public.tie_flow_w(boundary.angle)
        ties = [place for place, gate in enumerate(rows.gates) if gate.owner == TIE]
        flow_w[ties] = tie_w[[rows.gates[place].line for place in ties]]
        return outages.certified_gap(flow_w, rows.security, [f"branch {one.branch}" for one in rows.gates], self._rules)

    def _sum_gap(self, votes: Sequence[pb.IntervalVote], outcome: PublicOutcome) -> int:
        """Check the public sums of flows. A silent region adds only the flows that pass through it."""
        public, angle = self._public, outcome.boundary_angle
        if not public.sums:
            return 0
        total_fine = public.sums.values(public.tie_flow_fine(angle))
        for region, vote in enumerate(votes):
            part_fine = public.passing_fine(region, angle[public.interconnection.boundary_of(region)])
            if region not in self._silent:
                due_w, part_fine = from_fine(part_fine) + self._inner_w[region], integers(vote.sum_flow_fine, region)
                check_sum_flows(region, part_fine, due_w, self._rules)
            total_fine += part_fine
        return public.sums.solved(outcome.sum_price, outcome.sum_violation_w).gap_of_totals(total_fine, self._rules)

    @property
    def _current_boundary(self) -> BoundaryState:
        if self._boundary is None:
            raise ProtocolError(HUB, "votes arrived before the round's boundary state; compute it first")
        return self._boundary

    def public_outcome(self) -> PublicOutcome:
        """Return the public outcome of the agreed interval, which determines the payments between regions."""
        if self._outcome is None:
            raise ProtocolError(
                HUB, "the interval is not agreed yet; tally the votes of a round that all regions accept"
            )
        return self._outcome

    def unserved_w(self, components: IntArray | None = None) -> tuple[int, int]:
        """Return the shed demand and the curtailed fixed injection among the published steps of the last result.

        By default, all AC `components` count.
        """
        count = self._problem.step_count
        price = self._problem.exact.price_micro_per_mwh[:count]
        if components is not None:
            price = price * np.isin(self._problem.component, components)
        accepted_w = self._announced.accepted_w
        refused_w = self._problem.exact.upper_w[:count] - accepted_w
        lost = self._rules.value_of_lost_load_micro_per_mwh
        return int(accepted_w[price == lost].sum()), int(refused_w[price == -lost].sum())

    def _ties_beyond(self, margin: float) -> list[int]:
        active = {gate.line for gate in self.gates if gate.owner == TIE}
        return self._public.loaded_ties(self._current_boundary.angle, active, self._rules, margin)

    def _activate(self, votes: Sequence[pb.IntervalVote], ties: Sequence[int]) -> bytes:
        """Activate these tie-lines and the constraints in the votes, and return the message that announces them."""
        flowgates = [gate for vote in votes for gate in vote.flowgates]
        known = set(self._rows.position)
        for gate in flowgates:
            if (gate.region, gate.branch) in known:
                raise ProtocolError(gate.region, f"publishes {gate.branch}, which is already active")
            known.add((gate.region, gate.branch))
        opening = pb.IntervalOpening(interval=self._interval, round=self._round + 1, flowgates=flowgates, tie_line=ties)
        proposed_rows(self._rows, votes, opening)
        if not self._rules.curves_losses:
            for region, vote in enumerate(votes):
                has_costs = any(row.HasField("cost_rows") for row in vote.loss_rows)
                expect(not has_costs, region, "it states the curvature of losses, which these rules lack")
        for region, vote in enumerate(votes) if not self._rules.has_pickup else ():
            is_later = vote.call_w or any(one.HasField("lost_infeed") or one.more_owner for one in vote.outage_limits)
            expect(not is_later, region, "it states the outage of a unit or a link, which these rules lack")
        for region, vote in enumerate(votes) if not (self._rules.has_pickup and self._silent) else ():
            is_kept = any(limit.kept_w for limit in vote.outage_limits)
            expect(not is_kept, region, "it keeps a margin for an excluded region, but this interval has none to keep")
        rows = self._rows.with_flowgates(opening)
        for region, vote in enumerate(votes):
            rows.check_factors(vote.outage_limits, region)
        self._rows = rows.with_limits(opening.outage_limits)
        return pb.RoundOpening(scope=self._scope, intervals=[opening]).SerializeToString(deterministic=True)

    def _link_end_prices(self, votes: Sequence[pb.IntervalVote]) -> IntArray:
        """Check and return the LMP at each link end, as stated in the vote of the region at that end."""
        stated = [iter(vote.link_end_price) for vote in votes]
        prices = integers(next(stated[end.region]) for end in self._public.link_ends)
        energy, shadow = self._announced.energy_price, self._rows.gate_price(self._announced.shadow_price)
        allowed = 4 * price_tolerance(energy, shadow)
        for end, price in zip(self._public.link_ends, prices.tolist(), strict=True):
            expected = int(energy[end.component])
            if end.region not in self._silent:
                factor = self._cache[end.region].at(end.region, len(self.gates), end.bus)
                expected += multiply(factor, shadow).total() >> FACTOR_BITS
            reason = f"its price at link {end.link} does not follow from the announced prices"
            expect(abs(price - expected) <= allowed, end.region, reason)
        return prices

    def lacks_last_mw(self, boundary_buses: IntArray) -> bool:
        """Return whether these buses all have the agreed price 0 only because none of the offers sets a price."""
        prices = self.public_outcome().boundary_price[boundary_buses]
        if not (self._rules.prices_last_mw and prices.size) or largest(prices) > price_tolerance(prices):
            return False
        has_offers = any(kept.count or kept.unpublished_more_w.any() for kept in self._published)
        # Regions publish every offer whose price equals its LMP.
        return has_offers and all(kept.prices.all() for kept in self._published)
