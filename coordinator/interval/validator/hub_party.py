"""The computations of a hub validator in an interval: its own proposals, and its checks of other proposals.

The validator signs a proposal only after verifying it. There are three kinds of proposal:

result            The validator checks in integers that the result is optimal. The result need not equal the
                  validator's own, because there may be several optimal solutions.
boundary state    The voltage angles and prices at the ends of tie-lines must match the validator's, up to rounding.
decision          It must equal the validator's own.

`ExcludedRegion` creates the messages of excluded regions.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from copy import copy
from dataclasses import dataclass, field

import numpy as np

from coordinator.consensus.errors import DecodeError
from coordinator.interval.chain.hub_state import FOLLOWING
from coordinator.interval.statements.decisions import (
    ROUNDED_FLOWS,
    ROUNDING_MAX,
    SUSPENDED,
    Agreed,
    Blamed,
    Committed,
    Computed,
    HubMessage,
    NextRound,
    TieSchedule,
    Transfer,
    decode_hub_message,
)
from coordinator.interval.statements.positions import Border, Sales, for_flows, for_positions, with_refunds
from coordinator.interval.statements.suspension import NOBODY_SILENT, SilentPower
from coordinator.interval.statements.topics import Interval, Step, Topic, message_interval
from coordinator.interval.validator.borders import with_ends
from coordinator.interval.validator.fallback import planned_injection, stand_in, unused_room
from coordinator.interval.validator.region_party import UNUSABLE
from coordinator.interval.validator.sold_flows import (
    are_delivered,
    at_real_time_prices,
    at_sold_flows,
    fits_grid,
    has_feeder_room,
    joint_sale,
    room_prices,
)
from coordinator.interval.validator.verdicts import Refutation, Verdicts, difference
from coordinator.ledger.formats.codec import INT64_MAX
from coordinator.market.coupling.agreement import PublicOutcome
from coordinator.market.coupling.congestion_rent import RegionalTransfer, settle
from coordinator.market.coupling.excluded_region import ExcludedRegion
from coordinator.market.coupling.hub import Decision, Hub
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.coupling.wire import HUB
from coordinator.market.errors import CertificateError, ProtocolError
from coordinator.market.fixed_point import PRICE_BITS, divide_half_even
from coordinator.market.offers import MarketRules
from coordinator.scheduling.pricing import result
from protos.gridaccord.v1 import coupling_pb2 as pb


@dataclass(frozen=True, slots=True)
class HubKnowledge:
    """The data that hub validators need besides the chain. All of it is public.

    `collateral` is reserved for each region, in micro-units. `meters_ties` is true if regions pay for differences
    between metered and agreed exchange. `unusable` says, by region, why `public` lacks the region's changed grid.
    """

    public: PublicNetwork
    rules: MarketRules
    asset: str
    collateral: int
    meters_ties: bool = False
    unusable: Mapping[int, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class GateClosure:
    """Data from the hub's chain at the end of the COMMIT step.

    `openings` are the hub's announcements of the active flowgates. `held` maps a region's number to its last agreed
    INJECT message. If the region is excluded, it keeps importing or exporting the power stated in that message, or its
    part of the `planned` flows of the day-ahead market. An attempt that `is_rehearsed` begins with a round 0.

    Only the proofs of old intervals need the rest. Before version 6, `beacon` chose among equally good prices. A hub
    that `is_before_v4` never suspended the market. One that `is_before_v10` suspended it in any shortage next to an
    excluded region.
    """

    excluded: tuple[int, ...]
    beacon: bytes
    openings: tuple[bytes, ...] = ()
    held: Mapping[int, bytes] = field(default_factory=dict)
    planned: result.Border | None = None
    is_before_v4: bool = False
    is_before_v10: bool = False
    has_sheet: bool = False
    is_rehearsed: bool = False


class HubParty:
    """One validator's computations for the hub."""

    def __init__(self, known: HubKnowledge, verdicts: Verdicts | None = None) -> None:
        """`verdicts` gets the findings about the hub's final statements."""
        self._verdicts = verdicts or Verdicts()
        self._known = known
        self._public = known.public
        self._ties_out: tuple[str, ...] = ()
        self._hub: Hub | None = None
        self._excluded: list[ExcludedRegion] = []
        self._keeping_plans: tuple[int, ...] = ()
        self._is_before_v4 = False
        self._is_before_v10 = False
        self._has_sheet = False
        self._silent = NOBODY_SILENT
        self._refunds_micro: dict[str, Sequence[int]] = {}
        self._spare_collateral: Mapping[int, int] = {}
        self._least_spare: Mapping[int, int] = {}
        self._result = b""
        self._messages: list[bytes] = []
        self._stand_in_messages: dict[int, bytes] = {}
        self._blame: Blamed | None = None
        self._awaits: Topic | None = None
        self._proposed: tuple[Topic, bytes | None] | None = None
        self._checked: tuple[Computed | None, Hub] | None = None
        """The hub after the last message that this validator has checked in this step. None stands for the votes."""
        self.fault = ""
        """The reason why this validator abstains or has no proposal, or an empty string."""
        self._sales: Sales | None = None
        self.outcome: PublicOutcome | None = None
        """The agreed result of this attempt; None until a quorum has signed it."""

    def begin(
        self, topic: Topic, ties_out: tuple[str, ...] = (), rules: MarketRules | None = None, sales: Sales | None = None
    ) -> None:
        """Begin an attempt. `topic` is its COMMIT topic, and `ties_out` lists the tie-lines out of service.

        `rules` replace the known ones for this attempt. `sales` are those of the day-ahead market.
        """
        self._messages, self._awaits, self._blame, self.fault = [], topic, None, ""
        self._proposed, self._sales = None, sales
        self._checked = None
        self._least_spare = {}
        self.outcome = None
        try:
            if ties_out != self._ties_out:
                self._public, self._ties_out = self._known.public.without_ties(ties_out), ties_out
        except UNUSABLE as error:
            self.abstain(f"{topic}: {error}")
        else:
            sale = joint_sale(sales, self._public.interconnection)
            self._hub = Hub(self._public, rules or self._known.rules, self._known.asset, sale)

    def follow_collateral(self, spare: Mapping[int, int]) -> None:
        """Note the sum that each region may now owe beyond its reservation."""
        self._least_spare = {number: min(now, self._least_spare.get(number, now)) for number, now in spare.items()}
        if spare != self._spare_collateral:
            self._spare_collateral = spare
            self._proposed = None

    def abstain(self, reason: str) -> None:
        """Propose and sign nothing until the next attempt."""
        self._hub, self._awaits, self.fault = None, None, reason

    @property
    def awaits(self) -> Topic | None:
        """The topic of the next statements that this validator needs, from the hub or from regions."""
        return self._awaits

    def close_gate(self, topic: Topic, commitments: Mapping[int, bytes], closure: GateClosure) -> None:
        """Process the COMMIT messages of all participating regions."""
        hub = self._hub
        if hub is None or topic != self._awaits:
            return
        asset, held = self._known.asset, closure.held
        planned = {k: planned_injection(k, self._known.public, closure.planned) for k in closure.excluded if k in held}
        self._excluded = [stand_in(k, self._public, asset, planned.get(k) or held.get(k)) for k in closure.excluded]
        self._keeping_plans = tuple(k for k, message in planned.items() if message)
        self._is_before_v4 = closure.is_before_v4
        self._is_before_v10 = closure.is_before_v10
        self._has_sheet = closure.has_sheet
        if not self._is_complete(commitments):
            return
        interval = message_interval(topic.interval)
        committed = {number: Committed.decode(message).message for number, message in commitments.items()}
        parts = _in_order({**committed, **{region.index: region.commit(interval) for region in self._excluded}})
        try:
            hub.resume(closure.openings)
            hub.start(interval, parts, closure.beacon, silent=closure.excluded)
            parsed = [pb.OfferCommitment.FromString(message) for message in parts]
            self._silent = _silent_power(parsed)
            named = zip(self._public.interconnection.region_names, parsed, strict=True)
            self._refunds_micro = {name: tuple(item.reserve_refunds_micro) for name, item in named}
        except ProtocolError as error:
            self._blame = Blamed((error.region,), str(error))
        if unusable := sorted(self._known.unusable.keys() - {*closure.excluded}):
            self._blame = Blamed(tuple(unusable), "the summary of its changed grid is unusable")
        if len(self._coupled_numbers) == 1 and self._suspended_buses:
            self._blame = Blamed(self._coupled_numbers, f"no other region is left; {SUSPENDED}")
        if closure.is_rehearsed:
            self._stand_in_messages = {region.index: region.first_vote(interval) for region in self._excluded}
            self._awaits = Topic(topic.interval, Step.VOTE, topic.attempt)
        else:
            self._await_submissions(hub, topic, 1)

    def understudy(self, vote: Topic) -> HubParty | None:
        """Return a copy that goes through the rounds in a rehearsal, if this party awaits the `vote` of round 0."""
        if self._hub is None or self._awaits != vote:
            return None
        other = copy(self)
        other._hub = self._hub.copy()
        other._verdicts = Verdicts()
        # A rehearsal moves no money.
        other.follow_collateral(dict.fromkeys(self._coupled_numbers, INT64_MAX))
        other._await_submissions(other._hub, vote, 1)
        return other

    def _await_submissions(self, hub: Hub, topic: Topic, number: int) -> None:
        interval = message_interval(topic.interval)
        self._stand_in_messages = {
            region.index: region.submit(interval, number, hub.gates) for region in self._excluded
        }
        self._awaits = Topic(topic.interval, Step.SUBMIT, topic.attempt, number)

    def on_region_messages(self, topic: Topic, messages: Mapping[int, bytes]) -> None:
        """Process the messages of all participating regions in a step of a round."""
        if self._hub is None or topic != self._awaits:
            return
        if not self._is_complete(messages):
            return
        self._messages = _in_order({**messages, **self._stand_in_messages})
        self._awaits = Topic(topic.interval, FOLLOWING[topic.step], topic.attempt, topic.round)

    def _is_complete(self, messages: Mapping[int, bytes]) -> bool:
        """Return True if every region's message is known.

        A missing message means that this node joined the attempt too late. The validator then abstains.
        """
        count = self._known.public.interconnection.region_count
        complete = {*messages, *self._excluded_numbers} == set(range(count))
        if not complete:
            self.abstain("this node began to follow the chain in the middle of the attempt")
        return complete

    @property
    def _excluded_numbers(self) -> tuple[int, ...]:
        return tuple(region.index for region in self._excluded)

    @property
    def _coupled_numbers(self) -> tuple[int, ...]:
        return tuple(sorted({*range(self._public.interconnection.region_count)} - {*self._excluded_numbers}))

    @property
    def _suspended_buses(self) -> list[int]:
        """The boundary buses of excluded regions from which a tie-line in service leads to a coupled region."""
        if self._is_before_v4:
            return []
        ties = self._public.interconnection
        is_excluded = np.isin(ties.boundary_region, self._excluded_numbers)
        ends = np.stack([ties.tie_from, ties.tie_to])
        return [*ends[is_excluded[ends] & ~is_excluded[ends[::-1]]].tolist()]

    @property
    def stand_ins(self) -> tuple[ExcludedRegion, ...]:
        """One stand-in for each region excluded from this attempt. It creates messages on the region's behalf."""
        return tuple(self._excluded)

    @property
    def _at_zero_exchange(self) -> tuple[int, ...]:
        return tuple(region.index for region in self._excluded if not region.fixed_injection_fine.any())

    # Proposals, and checks of other proposals.

    def propose(self, topic: Topic) -> bytes | None:
        """Return this validator's proposal for a RESULT, STATE or DECISION step, or None if it cannot compute one."""
        if self._hub is None or topic != self._awaits:
            return None
        if self._proposed is None or self._proposed[0] != topic:
            self._proposed = topic, self._proposal(self._hub, topic)
        return self._proposed[1]

    def _proposal(self, hub: Hub, topic: Topic) -> bytes | None:
        if self._blame is not None:
            return self._blame.encode()
        try:
            return self._computed(hub.copy(), topic).encode()
        except UNUSABLE as error:
            region = error.region if isinstance(error, ProtocolError | CertificateError) else HUB
            if region >= 0 and region not in self._excluded_numbers:
                return Blamed((region,), str(error)).encode()
            self.fault = f"{topic}: {error}"
            return None

    def _computed(self, hub: Hub, topic: Topic) -> HubMessage:
        if topic.step is Step.RESULT:
            return Computed(hub.clear(self._messages))
        if topic.step is Step.STATE:
            return Computed(hub.boundary_state(self._messages))
        try:
            decision = hub.tally(self._messages)
        except CertificateError as error:
            is_kept = self._at_zero_exchange != self._excluded_numbers
            if self._is_before_v10 or error.condition != "balance" or not is_kept:
                raise
            # Without a decision, the hub would drop the kept exchange, and all plants that serve it would stop.
            return Blamed(self._coupled_numbers, f"they cannot balance the exchange of a silent region; {SUSPENDED}")
        self._checked = None, hub
        return self._decision(hub, decision, topic.interval)

    def _decision(self, hub: Hub, decision: Decision, interval: Interval) -> HubMessage:
        if decision.agreement is None:
            votes = [pb.Vote.FromString(data).intervals[0] for data in self._messages]
            return NextRound(tuple(k for k, vote in enumerate(votes) if not vote.accept), decision.opening)
        if self._has_false_scarcity(hub):
            return Blamed(self._coupled_numbers, f"they are short because offers are missing; {SUSPENDED}")
        # The energy that flows to an excluded region must not be free.
        if hub.lacks_last_mw(np.array(self._suspended_buses, dtype=np.int64)):
            return Blamed(self._coupled_numbers, f"they have no price because offers are missing; {SUSPENDED}")
        money = settle(self._public, hub.public_outcome(), interval.duration_s)
        regions = self._transfers(money.transfers, hub.public_outcome(), interval.duration_s)
        uncovered = [
            number
            for number, transfer in enumerate(regions)
            if -transfer.amount > self._known.collateral + self._spare_collateral.get(number, 0)
            and number not in self._at_zero_exchange
        ]
        if uncovered:
            return Blamed(tuple(uncovered), f"would owe more than the reserved collateral of {self._known.collateral}")
        receipts = Counter(money.link_receipts)
        if abs(money.rounding) > ROUNDING_MAX * (len(regions) + len(receipts)):
            receipts[ROUNDED_FLOWS] += money.rounding
        owners = tuple(Transfer(owner, amount) for owner, amount in sorted(receipts.items()))
        agreement = decision.agreement
        numbers = (agreement.objective_micro_per_h, agreement.gap_micro_per_h)
        if self._has_sheet:
            regions = with_ends(regions, self._public, hub.public_outcome(), self._excluded_numbers)
        ties = self._tie_schedules(hub.public_outcome()) if self._known.meters_ties and not self._has_sheet else ()
        return Agreed(*numbers, regions, owners, ties, decision.opening)

    def _has_false_scarcity(self, hub: Hub) -> bool:
        """Return whether the agreed result may be short only because a region or some resources are silent."""
        if self._is_before_v4 or not self._public.interconnection.tie_ids:
            return False
        unserved_w = hub.unserved_w()
        if any(unserved_w) and self._silent.explains(*unserved_w):
            return True
        outcome = hub.public_outcome()
        prices = outcome.boundary_price >> PRICE_BITS
        scarce = [bus for bus in self._suspended_buses if self._known.rules.is_scarcity(prices.item(bus))]
        if self._is_before_v10:
            return bool(scarce)
        # Whatever an excluded region would have offered, it could help only as far as its lines have room.
        for component in np.unique(self._public.impedance.component[scarce]).tolist():
            room = unused_room(self._public, outcome, self._excluded_numbers, component)
            help_w = SilentPower(room.supply_w + self._silent.supply_w, room.demand_w + self._silent.demand_w)
            if help_w.explains(*hub.unserved_w(np.array([component]))):
                return True
        return False

    def _transfers(
        self, real_time: Sequence[RegionalTransfer], outcome: PublicOutcome, duration_s: int
    ) -> tuple[Transfer, ...]:
        """Return the transfers with the money of day-ahead sales, unless these lapse."""
        more = {}
        sales = self._sales
        whole = self._known.public.interconnection
        ties_out = {*whole.tie_ids} - {*self._public.interconnection.tie_ids}
        as_sold = at_sold_flows(outcome, sales.flows if sales else None, whole, ties_out)
        if sales and are_delivered(sales, self._public, self._excluded_numbers, self._keeping_plans):
            if sales.flows is None:
                pairs = zip(real_time, _exports_and_prices(self._public, outcome), strict=True)
                more = for_positions(sales, {one.region: Border(*own, one.total) for one, own in pairs}, duration_s)
            elif fits_grid(sales.flows, whole, self._public.interconnection):
                crossings = at_real_time_prices(sales.flows, whole, self._public, outcome)
                room_micro = {one.region: one.room for one in settle(self._public, as_sold, duration_s).transfers}
                more = with_refunds(for_flows(sales, crossings, duration_s, room_micro), sales, self._refunds_micro)
        return tuple(
            Transfer(
                one.region,
                one.total + (own.amount if own else 0),
                own,
                room=tuple(room_prices(as_sold, number)),
                has_feeder_room=has_feeder_room(outcome),
            )
            for number, one in enumerate(real_time)
            for own in [more.get(one.region)]
        )

    def _tie_schedules(self, outcome: PublicOutcome) -> tuple[TieSchedule, ...]:
        """Return the schedules of all tie-lines, in the order of genesis. Those out of service carry nothing."""
        whole, ties = self._known.public.interconnection, self._public.interconnection.tie_ids
        flow_w = dict(zip(ties, self._public.tie_flow_w(outcome.boundary_angle).tolist(), strict=True))
        near, far = (outcome.boundary_price[end].tolist() for end in (whole.tie_from, whole.tie_to))
        prices = [divide_half_even(first + second, 2) for first, second in zip(near, far, strict=True)]
        rows = zip(whole.tie_ids, prices, strict=True)
        return tuple(TieSchedule(flow_w.get(tie, 0), price) for tie, price in rows)

    def agrees(self, topic: Topic, proposal: bytes) -> bool:
        """Verify another validator's proposal. Return True if this validator can sign it."""
        if self._hub is None or topic != self._awaits:
            return False
        try:
            message = decode_hub_message(proposal)
            if not isinstance(message, Computed) or self._blame is not None:
                return proposal == self.propose(topic)
            after = self._hub.copy()
            self._adopt(after, topic, message)
            self._checked = message, after
        except (DecodeError, *UNUSABLE):
            return False
        return True

    def _adopt(self, hub: Hub, topic: Topic, computed: Computed) -> None:
        if topic.step is Step.RESULT:
            hub.adopt(self._messages, computed.message)
        else:
            hub.adopt_state(self._messages, computed.message)

    # Statements of the hub.

    def on_hub_message(self, topic: Topic, message: HubMessage) -> None:
        """Check and process a final statement of the hub. If that fails, abstain until the next attempt."""
        if self._hub is None or topic != self._awaits:
            return
        is_result = isinstance(message, Computed) and self._blame is None
        reason = "" if is_result else self._difference(topic, message)
        try:
            self._follow(self._hub, topic, message)
        except UNUSABLE as error:
            reason = str(error)
            self.abstain(f"{topic}: {error}")
        if reason:
            self._verdicts.refuted = Refutation(topic, reason)
        elif isinstance(message, Agreed):
            self._verdicts.agreed.append(topic.interval)

    def _difference(self, topic: Topic, message: HubMessage) -> str:
        """Return how a final decision differs from this validator's own, or an empty string."""

        def compared() -> str:
            own = self.propose(topic)
            return difference(message, None if own is None else decode_hub_message(own))

        if not compared():
            return ""
        # Free collateral may have changed since the signatures. The chain itself checks that of an agreement.
        named = message.regions if isinstance(message, Blamed) else ()
        lowest = {number: self._least_spare.get(number, 0) for number in named}
        self.follow_collateral(dict.fromkeys(self._coupled_numbers, INT64_MAX) | lowest)
        return compared()

    def _follow(self, hub: Hub, topic: Topic, message: HubMessage) -> None:
        self._awaits = None
        if isinstance(message, Computed):
            self._after(hub, topic, message)
            if topic.step is Step.RESULT:
                self._result = message.message
                interval = message_interval(topic.interval)
                self._stand_in_messages = {region.index: region.inject(interval) for region in self._excluded}
            else:
                self._stand_in_messages = {region.index: region.vote(self._result) for region in self._excluded}
            self._awaits = Topic(topic.interval, FOLLOWING[topic.step], topic.attempt, topic.round)
        elif isinstance(message, NextRound | Agreed):
            hub = self._after(hub, topic, None)
            if isinstance(message, NextRound):
                self._await_submissions(hub, topic, topic.round + 1)
            else:
                self.outcome = hub.public_outcome()

    def _after(self, hub: Hub, topic: Topic, computed: Computed | None) -> Hub:
        """Advance the hub by a final message, or by the votes. A validator that has signed it need not check again."""
        checked = self._checked
        self._checked = None
        if checked is not None and checked[0] == computed:
            self._hub = checked[1]
            return self._hub
        if computed is None:
            hub.tally(self._messages)
        else:
            self._adopt(hub, topic, computed)
        return hub


def _exports_and_prices(public: PublicNetwork, outcome: PublicOutcome) -> list[tuple[int, int]]:
    """Return each region's net export in W, and the mean price at the ends of its tie-lines and links."""
    shared, flows_w = public.interconnection, public.tie_flow_w(outcome.boundary_angle)
    ends: list[list[tuple[int, int]]] = [[] for _ in shared.region_names]
    for buses, sign in ((shared.tie_from, 1), (shared.tie_to, -1)):
        for bus, flow_w in zip(buses.tolist(), flows_w.tolist(), strict=True):
            ends[shared.boundary_region[bus]].append((sign * flow_w, int(outcome.boundary_price[bus])))
    for end, price in zip(public.link_ends, outcome.link_end_price.tolist(), strict=True):
        ends[end.region].append((-end.sign * int(outcome.link_w[end.link]), price))
    return [(sum(w for w, _ in own), divide_half_even(sum(price for _, price in own), len(own) or 1)) for own in ends]


def _silent_power(parsed: Sequence[pb.OfferCommitment]) -> SilentPower:
    return SilentPower(sum(item.silent_supply_w for item in parsed), sum(item.silent_demand_w for item in parsed))


def _in_order(messages: Mapping[int, bytes]) -> list[bytes]:
    return [messages[number] for number in sorted(messages)]
