"""The computations of a region's validator in an interval: the region's messages and its schedule.

All validators of a region use the same input: the region's grid, the offers and schedules on its chain, the hub's
statements, and a shared secret. The secret hides the region's buses and offers from outsiders. Since the input is the
same, the validators' messages differ only by rounding. A validator that restarts during an interval needs no other data
and computes the same messages again.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region.feeder_books import FEEDER_KIND
from coordinator.interval.chain.region_records import Resource
from coordinator.interval.connections.limits import Award, connection_limits
from coordinator.interval.statements.connection_limits import LimitRules
from coordinator.interval.statements.decisions import (
    REHEARSES,
    Agreed,
    Blamed,
    Committed,
    Computed,
    HubMessage,
    NextRound,
    Transfer,
)
from coordinator.interval.statements.positions import SoldPositions
from coordinator.interval.statements.responders import PlannedShare, responders_of
from coordinator.interval.statements.schedules import Curve, Schedule, ScheduledLosses
from coordinator.interval.statements.suspension import NOBODY_SILENT, SilentPower, Suspension
from coordinator.interval.statements.topics import Interval, Step, Topic, message_interval
from coordinator.interval.validator.border_losses import kept_tie_flows_w, with_border_losses
from coordinator.interval.validator.dispatch import (
    feeder_room_cost,
    known_prices,
    offered,
    priced,
    room_rents_exact,
    scheduled,
    scheduled_losses,
    scheduled_voltages,
    sold_surplus_micro,
    with_room,
)
from coordinator.interval.validator.fallback import KeptExchange, fixed_injection_w, planned_injection
from coordinator.interval.validator.sealed_start import sealed, unsealed
from coordinator.interval.validator.sold_flows import sold_flows_of
from coordinator.interval.validator.suspended_market import suspended_dispatch, suspended_schedule
from coordinator.interval.validator.suspension_terms import boundary_exports
from coordinator.market.clearing import Clearing
from coordinator.market.coupling.interval_state import PublicationWindow, Start
from coordinator.market.coupling.offering_region import OfferingRegion
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.coupling.region import RegionAgent
from coordinator.market.coupling.rows.stated_rows import with_ties
from coordinator.market.coupling.wire import only, parse
from coordinator.market.curved_losses import MOST_PASSES
from coordinator.market.direct.alone import clear_alone
from coordinator.market.errors import CertificateError, OfferError, ProtocolError, SolverError
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MarketRules
from coordinator.scheduling.pricing.sharing import SoldLosses
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.arrays import IntArray
from topology.errors import GridError
from topology.feeder_outages import losses_at_heads
from topology.pickup import NO_LOSSES_AT_HEADS, LossesAtHeads, PowerRange, Responder
from topology.regions import RegionGrid

UNUSABLE = (ProtocolError, CertificateError, OfferError, SolverError, ArithmeticError, GridError)
"""Errors that other parties' data can cause. After such an error, the validator abstains but keeps running."""


@dataclass(frozen=True, slots=True)
class RegionKnowledge:
    """The off-chain data that a region's validators need: the grid, the public data and the region's secret."""

    grid: RegionGrid
    public: PublicNetwork
    rules: MarketRules
    secret: bytes
    asset: str
    window: PublicationWindow


def losses_of_feeders(
    names: Iterable[str], resources: Mapping[str, Resource], stated_w: Mapping[str, PowerRange]
) -> LossesAtHeads:
    """Return the losses at the heads of the feeders among these resources, given those in their bids."""
    feeders = (name for name in names if stated_w and resources[name].kind == FEEDER_KIND)
    return losses_at_heads((resources[name].bus, stated_w.get(name)) for name in feeders)


class RegionParty:
    """One validator's computations for its region."""

    def __init__(self, knowledge: RegionKnowledge) -> None:
        self._known = knowledge
        self._public = knowledge.public
        self._ties_out: tuple[str, ...] = ()
        self._agent: RegionAgent | None = None
        self._messages: dict[Topic, bytes] = {}
        self._awaits: Topic | None = None
        self._is_zero_a_price = False
        self._understudy: RegionParty | None = None
        self._sold: SoldPositions | None = None
        self._responders: Sequence[Responder] = ()
        self._offers: Mapping[str, Curve] = {}
        self.fault = ""
        """The reason why this validator has no message, or an empty string."""
        self.abstained_in: Interval | None = None

    def message(self, topic: Topic) -> bytes | None:
        """Return the region's message on a topic, or None if it is not computed."""
        return self._messages.get(topic)

    @property
    def awaits(self) -> Topic | None:
        """The topic of the next statement that this validator needs from the hub.

        At the start of an attempt, this is the COMMIT topic: the validator is waiting for the hub to finish that step.
        """
        return self._awaits

    def begin(
        self,
        topic: Topic,
        offers: Mapping[str, Curve],
        resources: Mapping[str, Resource],
        last_prices: Mapping[str, int],
        ties_out: tuple[str, ...] = (),
        unoffered: Sequence[str] = (),
        silent: SilentPower = NOBODY_SILENT,
        *,
        is_zero_a_price: bool = False,
        refunds_micro: Sequence[int] = (),
        reveals_first: bool = False,
        last_round: int = MOST_PASSES,
        last_losses: ScheduledLosses | None = None,
        planned_shares: Sequence[PlannedShare] = (),
        lost_w: Mapping[str, PowerRange] = NO_LOSSES_AT_HEADS,
        may_rehearse: bool = False,
        sold: SoldPositions | None = None,
    ) -> None:
        """Begin an attempt with the final offers of the interval. `topic` is the attempt's COMMIT topic.

        `last_prices` are the prices of the previous interval, by resource. In the first round, the region publishes the
        offers that are near these prices. `ties_out` are the tie-lines that are out of service. `unoffered` are the
        resources that get only a price. With `is_zero_a_price`, they get it even if it is 0 and `offers` is empty.
        The region gives `refunds_micro` for reserve that it cannot deliver. `PublicationWindow` explains
        `reveals_first` and `last_round`. The first round has losses like `last_losses`. If the region `may_rehearse`,
        it asks for a round 0 in a market that gains by it. `lost_w` has what the outages of each feeder can take.
        """
        assert topic.step is Step.COMMIT, "an attempt begins with commitments"
        self._messages, self._awaits, self.fault = {}, None, ""
        self._is_zero_a_price = is_zero_a_price
        self._sold = sold
        self._offers = offers
        known = self._known
        try:
            agent = self._agent_without(ties_out)
            self._offered = offered(offers, resources, known.grid.network, known.rules)
            self._unoffered = {name: resources[name] for name in unoffered}
            agent.expect_prices(known_prices(last_prices, resources, known.grid.network.site_ids))
            agent.use_rules(known.rules)
            if isinstance(agent, RegionAgent):
                agent.expect_losses(last_losses)
                self._responders = responders_of(known.grid.network.terminals, offers, planned_shares)
                agent.use_responders(self._responders, losses_of_feeders((*offers, *unoffered), resources, lost_w))
                public = known.public.interconnection
                agent.use_sale(sold_flows_of(sold.power, known.grid, public) if sold else None)
            window = replace(known.window, reveals_first=reveals_first, last_round=last_round)
            commitment = agent.commit(message_interval(topic.interval), self._offered.table.steps, window)
        except UNUSABLE as error:
            self._abstain(topic, error)
            return
        # Protobuf merges messages that follow each other, and zeros take no bytes.
        commitment += pb.OfferCommitment(
            silent_supply_w=silent.supply_w, silent_demand_w=silent.demand_w, reserve_refunds_micro=refunds_micro
        ).SerializeToString()
        if may_rehearse and isinstance(agent, RegionAgent) and agent.gains_by_rehearsal:
            commitment = REHEARSES + commitment
        self._messages[topic] = Committed(self._public.topology_id, commitment).encode()
        self._awaits = topic

    def _agent_without(self, ties_out: tuple[str, ...]) -> OfferingRegion:
        """Return the region's `RegionAgent`, set up for a topology in which these tie-lines are out of service."""
        known = self._known
        if self._agent is None or ties_out != self._ties_out:
            self._public, self._ties_out = known.public.without_ties(ties_out), ties_out
            self._agent = self._agent or RegionAgent(known.grid, known.rules, known.secret, known.asset)
            self._agent.join(self._public)
        return self._agent

    def follow_rules(self, on_hub: HubIntervals) -> None:
        """Vote, and clear alone, with the hub's penalties, and with the pricing run and shares once it has them."""
        running = on_hub.running_rules(MarketRules())
        rules = on_hub.market_rules(self._known.rules)
        rules = replace(rules, most_miss_w=running.most_miss_w, has_pickup=running.has_pickup)
        if rules != self._known.rules:
            self._known = replace(self._known, rules=rules)

    def close_gate(
        self,
        topic: Topic,
        openings: Sequence[bytes],
        committed: Mapping[int, bytes] | None = None,
        last_outages: Mapping[int, bytes] | None = None,
        *,
        is_rehearsed: bool = False,
    ) -> None:
        """Compute the first SUBMIT message, once the COMMIT step is over. A round 0 gets a vote without hints instead.

        `openings` lists the active flowgates. `committed` has the COMMIT message of each region that takes part,
        and `last_outages` has those of the excluded regions.
        """
        if topic != self._awaits or self._agent is None:
            return
        try:
            # The hub has fixed the interval's rules by now.
            self._agent.use_rules(self._known.rules)
            self._agent.resume(openings)
            commitments = {number: Committed.decode(data).message for number, data in (committed or {}).items()}
            self._agent.close_gate(commitments)
            if isinstance(self._agent, RegionAgent):
                self._agent.keep_outages(last_outages or {})
            if is_rehearsed:
                self._messages[_at(topic, Step.VOTE)] = self._agent.first_vote().SerializeToString(deterministic=True)
                self._awaits = _at(topic, Step.VOTE)
            else:
                self._messages[_at(topic, Step.SUBMIT, 1)] = self._agent.submit()
                self._awaits = _at(topic, Step.RESULT, 1)
        except UNUSABLE as error:
            self._abstain(topic, error)

    def understudy(self) -> RegionParty:
        """Return the party that computes this one's rehearsals. It keeps its factors between intervals too."""
        self._understudy = self._understudy or RegionParty(self._known)
        self._understudy._known = self._known
        return self._understudy

    def hinted_vote(self, topic: Topic, votes: Sequence[bytes], openings: Sequence[bytes]) -> bytes | None:
        """Return the vote of round 0, after the understudy has agreed with these own votes and the hub's openings."""
        rehearsed = self.understudy()._agent
        if topic != self._awaits or self._agent is None or rehearsed is None:
            return None
        start = rehearsed.reached()
        try:
            vote = self._agent.first_vote(start, votes, openings)
        except UNUSABLE:
            return None
        vote.intervals[0].rehearsed.sealed_start = sealed(start, self._known.secret, topic)
        return vote.SerializeToString(deterministic=True)

    def checked_hint(self, topic: Topic, hint: bytes) -> bytes:
        """Return the vote of round 0 with this validator's own rows for losses. It is empty if the hint is unusable."""
        if topic != self._awaits or self._agent is None:
            return b""
        try:
            rehearsed = self._rehearsed(hint)
            vote = self._agent.first_vote(self._start(topic, rehearsed), [hint])
        except UNUSABLE:
            return b""
        vote.intervals[0].rehearsed.CopyFrom(rehearsed)
        return vote.SerializeToString(deterministic=True)

    def _rehearsed(self, vote: bytes) -> pb.Rehearsed:
        region = self._known.grid.index
        rehearsed: pb.Rehearsed = only(parse(pb.Vote, vote, region).intervals, region).rehearsed
        return rehearsed

    def _start(self, topic: Topic, rehearsed: pb.Rehearsed) -> Start:
        ties = len(self._public.interconnection.tie_ids)
        return unsealed(rehearsed.sealed_start, self._known.secret, topic, self._known.grid, ties)

    def on_first_vote(self, topic: Topic, message: bytes) -> None:
        """Take the start of the first round from the region's final vote of round 0, whoever has proposed it."""
        if topic != self._awaits or self._agent is None:
            return
        try:
            if (rehearsed := self._rehearsed(message)).sealed_start:
                self._agent.start_at(self._start(topic, rehearsed))
            self._awaits = _at(topic, Step.DECISION)
        except UNUSABLE as error:
            self._abstain(topic, error)

    def schedule_alone(
        self,
        offers: Mapping[str, Curve],
        resources: Mapping[str, Resource],
        kept: KeptExchange | None = None,
        ties_out: tuple[str, ...] = (),
        unoffered: Sequence[str] = (),
        duration_s: int = 3600,
        prices: Suspension | None = None,
    ) -> bytes | None:
        """Clear the market of an excluded region on its own, and return the schedule.

        The consortium's fallback rule may tell the region to keep an exchange. Without `kept`, the exchange is zero. It
        is also zero if the kept exchange is not feasible with the current offers. If the offers do not clear at all,
        return None and set `fault`. With `prices`, the market is suspended, unless the region is islanded.
        """
        known = self._known
        grid = known.grid
        kept = kept or KeptExchange()
        planned = planned_injection(grid.index, known.public, kept.planned)
        flows = (kept.planned if planned else kept.last_losses) if kept.buys_losses else None

        def own_flows_w(terms: Suspension) -> IntArray:
            return suspended_dispatch(grid, known.rules, offers, resources, terms).cleared.clearing.flow_w(grid.network)

        for message in dict.fromkeys((planned or kept.last, None)):
            try:
                injection_w = None
                if message is not None:
                    public = known.public.without_ties(ties_out)
                    injection_w = fixed_injection_w(grid.index, public, known.asset, message)
                ties = known.public.interconnection.without_ties(ties_out)
                exports = boundary_exports(ties, grid.index, injection_w)
                if prices is not None and any(export.is_tied for export in exports):
                    terms = replace(prices, exports=exports)
                    if message and flows and ties.tie_resistance is not None:
                        terms = with_border_losses(terms, grid, ties, kept_tie_flows_w(grid, ties, flows), own_flows_w)
                    return suspended_schedule(
                        grid, known.rules, offers, resources, unoffered, terms, duration_s
                    ).encode()
                own = offered(offers, resources, grid.network, known.rules)
                clearing = clear_alone(grid, own.table.steps, known.rules, injection_w).clearing
                others = priced({name: resources[name] for name in unoffered}, own.network, clearing)
                losses = scheduled_losses(clearing, duration_s)
                voltages = scheduled_voltages(clearing)
                return Schedule(0, scheduled(own, clearing), others, losses, voltages=voltages).encode()
            except UNUSABLE as error:
                self.fault = f"clearing alone: {error}"
        return None

    def with_limits(
        self,
        message: bytes,
        rules: LimitRules,
        offers: Mapping[str, Curve],
        resources: Mapping[str, Resource],
        ties_out: tuple[str, ...],
    ) -> bytes:
        """Return a schedule together with the export and import limits of the connections in the region's feeders.

        A resource that `offers` lacks follows no schedule, so its connection must be safe at any power.
        """
        schedule, grid = Schedule.decode(message), self._known.grid
        network = with_ties(grid, self._known.public.interconnection.without_ties(ties_out))
        awards = {
            row.resource: Award(row.power_w, offers[row.resource].highest_w, row.reactive_var)
            for row in schedule.rows
            if row.resource in offers
        }
        linked = {network.bus_ids[bus] for bus in (*(end.bus for end in grid.link_ends), *grid.network.conversions.bus)}
        feeders = [one for one in network.feeders if linked.isdisjoint(one.bus_ids[1:])]
        return replace(schedule, limits=connection_limits(feeders, rules, resources, awards)).encode()

    def surplus_of_positions_micro(self, sold: SoldLosses, duration_s: int) -> int:
        """Return what the positions of one interval add to the surplus of losses in the agreed schedule."""
        assert self._agent is not None, "the coupling has made a schedule"
        network = self._known.grid.network
        lines = (*network.branch_ids, *self._public.interconnection.tie_ids)
        return sold_surplus_micro(sold, self._agent.clearing, lines, network.bus_ids, duration_s)

    def on_hub_message(self, topic: Topic, message: HubMessage) -> None:
        """Process the hub's next statement. If that fails, abstain until the next attempt."""
        if topic != self._awaits or self._agent is None:
            return
        try:
            self._follow(self._agent, topic, message)
        except UNUSABLE as error:
            self._abstain(topic, error)

    def _abstain(self, topic: Topic, error: Exception) -> None:
        self._agent, self._messages, self._awaits = None, {}, None
        self.fault = f"{topic}: {error}"
        self.abstained_in = topic.interval

    def _follow(self, agent: RegionAgent, topic: Topic, message: HubMessage) -> None:
        self._awaits = None
        if isinstance(message, Computed) and topic.step is Step.RESULT:
            self._messages[_at(topic, Step.INJECT)] = agent.inject(message.message)
            self._awaits = _at(topic, Step.STATE)
        elif isinstance(message, Computed):
            self._messages[_at(topic, Step.VOTE)] = agent.vote(message.message)
            self._awaits = _at(topic, Step.DECISION)
        elif isinstance(message, NextRound):
            agent.open_round(message.opening)
            self._messages[_at(topic, Step.SUBMIT, topic.round + 1)] = agent.submit()
            self._awaits = _at(topic, Step.RESULT, topic.round + 1)
        elif isinstance(message, Agreed):
            self._schedule(topic, message.regions[self._known.grid.index], agent.clearing)
        else:
            assert isinstance(message, Blamed), "there are no other hub messages"

    def _schedule(self, decision: Topic, transfer: Transfer, clearing: Clearing) -> None:
        others = priced(self._unoffered, self._offered.network, clearing)
        settled = transfer.for_positions.digest if transfer.for_positions else None
        sold = self._sold.power if self._sold and self._sold.digest in (None, settled) else None
        rents_exact = room_rents_exact(transfer.room, self._responders, sold)
        rows = with_room(scheduled(self._offered, clearing), rents_exact, decision.interval.duration_s)
        feeder_room = None
        if transfer.has_feeder_room or (sold and sold.feeder_room):
            duration_s = decision.interval.duration_s
            feeder_room = feeder_room_cost(transfer.room, self._responders, sold, rows, self._offers, duration_s)
        # If nobody has offered anything, a price of 0 means nothing. The energy then waits for the next price.
        has_price = rows or self._is_zero_a_price or any(abs(row.price) >> PRICE_BITS for row in others)
        losses = scheduled_losses(clearing, decision.interval.duration_s)
        schedule = Schedule(
            transfer.amount,
            rows,
            others if has_price else (),
            losses,
            for_positions=transfer.for_positions,
            voltages=scheduled_voltages(clearing),
            feeder_room=feeder_room,
        )
        self._messages[_at(decision, Step.SCHEDULE)] = schedule.encode()


def _at(topic: Topic, step: Step, number: int | None = None) -> Topic:
    return Topic(topic.interval, step, topic.attempt, topic.round if number is None else number)
