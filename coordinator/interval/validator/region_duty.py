"""Finds the statements that a region's validator must sign next, both for the region's chain and for the hub."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from coordinator.escrow.protocol.types import NEUTRAL
from coordinator.interval.chain import totals_before_v10
from coordinator.interval.chain.exchange_before_v10 import Exchanges
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_claims import amount_to_repay, due_repayment
from coordinator.interval.chain.hub_shipments import channel
from coordinator.interval.chain.hub_ties import of_existing_ties, tie_rules
from coordinator.interval.chain.region import RegionIntervals, are_offers_final
from coordinator.interval.chain.region.books import STATED_KEY
from coordinator.interval.chain.region.loss_surplus import sold_losses_of
from coordinator.interval.chain.region.sheet import readings_topic
from coordinator.interval.chain.region.silence import silent_power
from coordinator.interval.chain.region.taps import taps_at_gate
from coordinator.interval.statements.changes import WAIT_MAX_S
from coordinator.interval.statements.decisions import READY_FOR_SHEETS
from coordinator.interval.statements.grids import GridChange, Summaries
from coordinator.interval.statements.schedules import Metered, Schedule, TieMeters
from coordinator.interval.statements.signed import digest_of
from coordinator.interval.statements.suspension import NOBODY_SILENT, Suspension
from coordinator.interval.statements.topics import ALONE, MISSED, REGION_STEPS, Amount, Interval, Step, Topic
from coordinator.interval.validator.absence import (
    can_price_without_offers,
    last_as_member,
    next_missed,
    prices_every_interval,
    sits_out,
    waits_for_offers,
)
from coordinator.interval.validator.borders import borders_in
from coordinator.interval.validator.changed_grid import with_feeders
from coordinator.interval.validator.changed_public import changed_public
from coordinator.interval.validator.dispatch import feeder_room_cost
from coordinator.interval.validator.fallback import KeptExchange
from coordinator.interval.validator.following import follow_attempt, has_passed
from coordinator.interval.validator.own_grid import OwnGrid
from coordinator.interval.validator.patience import Patience
from coordinator.interval.validator.region_party import RegionKnowledge, RegionParty
from coordinator.interval.validator.rounding import is_same
from coordinator.interval.validator.rounds_before_v9 import region_abandons
from coordinator.interval.validator.suspended_market import schedule_without_offers
from coordinator.interval.validator.suspension_terms import open_ties, suspension_prices
from coordinator.interval.validator.transcript import Transcript
from coordinator.interval.validator.verdicts import Verdicts
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import View
from gridaccord_base.errors import GridAccordError
from topology.feeder_model import PER_POSITION
from topology.regions import RegionGrid

_AloneKey = tuple[Interval, KeptExchange, tuple[str, ...], Suspension]
"""The cache key for a schedule that the region cleared alone: (interval, held exchange, tie-line outages, prices)."""
_UNCHANGED_GRID: tuple[Summaries, list[GridChange], list[int], tuple[str, ...]] = (), [], [], ()
"""The key of a grid as its files have it: (summaries, changes of feeders, initial notches, added sites)."""
TieRows = Callable[[Interval, bool], Sequence[Metered] | None]
"""A function that returns the energy at a region's tie-lines in an interval, or None while readings are missing.

If the second argument is True, the function returns the available rows even if some tie-lines still lack readings.
"""


@dataclass(frozen=True, slots=True)
class Drafts:
    """The messages that a region's validator currently proposes, by topic. It also signs the `alternatives`."""

    messages: Mapping[Topic, bytes]
    compare: Callable[[Step, bytes, bytes], bool] = is_same
    alternatives: Mapping[Topic, bytes | None] = field(default_factory=dict)

    def message(self, topic: Topic) -> bytes | None:
        """Return the validator's own message, or None."""
        return self.messages.get(topic)

    def agrees(self, topic: Topic, message: bytes) -> bool:
        """Return True if this validator can sign `message`, which another validator proposed."""
        own = self.messages.get(topic)
        return own is not None and (self.compare(topic.step, own, message) or message == self.alternatives.get(topic))


class RegionDuty:
    """Works out which statements one validator must sign for its region."""

    def __init__(
        self,
        known: RegionKnowledge,
        transcript: Transcript,
        number: int | None = None,
        read_terms: Callable[[bytes], RegionKnowledge] | None = None,
        verdicts: Verdicts | None = None,
        *,
        rehearses: bool = False,
    ) -> None:
        """`transcript` holds the statements that the hub has finalized since the last interval ended.

        `number` is the region's place among the hub's members. Without groups, that is its place in the grid.
        `read_terms` returns the knowledge under later terms, given the digest of their files.
        With `verdicts`, the region follows only those agreements that they confirm.
        A validator that `rehearses` needs a `Rehearsal`, which ends each wait for a hint.
        """
        self._rehearses = rehearses
        self._hints: dict[Topic, bytes | None] = {}
        """The vote of round 0 after a rehearsal. It is None until that has ended."""
        self._verdicts = verdicts
        self.known = known
        """The knowledge under the terms of the last closed gate, without the operator's changes."""
        self._read_terms = read_terms
        self._terms_fault = ""
        self._number = known.grid.index if number is None else number
        self._transcript = transcript
        self._grid = OwnGrid(known)
        self._rules = known.rules
        self._grid_key = _UNCHANGED_GRID
        self._party = self._party_with(known)
        self._grid_fault = ""
        self.skipped: tuple[str, ...] = ()
        """Why changes of the grid were left out in the latest interval."""
        self._patience = Patience(self._number)
        self._attempt: Topic | None = None
        self._ties_out: tuple[str, ...] = ()
        self._cleared_alone: tuple[_AloneKey, bytes | None] | None = None
        self.uncleared = ""
        """The reason why the last closed gate gets no schedule, or an empty string."""
        self._limited: tuple[object, bytes] | None = None

    def _party_with(self, known: RegionKnowledge) -> RegionParty:
        return RegionParty(known)

    @property
    def fault(self) -> str:
        """The reason why this validator abstains, or an empty string."""
        return self._terms_fault or self._grid_fault or self._party.fault

    def drafts(self, messages: Mapping[Topic, bytes]) -> Drafts:
        """Return the result of `for_region` or `for_hub`, ready to be compared with other validators' messages."""
        # The vote without hints is always right, and some validators may have no other.
        return Drafts(messages, alternatives={topic: self._party.message(topic) for topic in self._hints})

    def grid_in(self, region: View, interval: Interval) -> RegionGrid:
        """Return the region's grid in a recent or open interval."""
        return self._grid.version(RegionIntervals.of(region).grids.at(interval.start_s)).known.grid

    # Following the hub.

    def advance(self, hub: View, region: View) -> None:
        """Process new statements in the transcript. `hub` and `region` are the latest final states of the chains."""
        on_hub, here = HubIntervals.of(hub), RegionIntervals.of(region)
        self._use_terms(on_hub, here)
        if here.gate is not None and not are_offers_final(region, here.gate):
            return
        if here.gate is not None:
            self._use_grid(on_hub, here, here.gate)
        if self._terms_fault:
            return
        self._party.follow_rules(on_hub)
        attempt = self._attempt_of(on_hub, here)
        if attempt is not None and here.gate == attempt.interval and self._is_new(attempt, on_hub, here):
            self._begin(attempt, on_hub, here)
        self._close_gate(on_hub)
        self._follow_first_vote(on_hub)
        self._follow_hub()

    def _follow_first_vote(self, on_hub: HubIntervals) -> None:
        topic = self._party.awaits
        if topic is not None and topic.step is Step.VOTE:
            message = self._transcript.region_messages.get(topic, {}).get(on_hub.chains()[self._number])
            if message is not None:
                self._party.on_first_vote(topic, message)

    def _follow_hub(self) -> None:
        while (topic := self._party.awaits) is not None and topic in self._transcript.hub_messages:
            self._party.on_hub_message(topic, self._transcript.hub_messages[topic])

    def _use_terms(self, on_hub: HubIntervals, here: RegionIntervals) -> None:
        """Compute under the terms of the last closed gate.

        Without their files, the region clears its own market on its last grid. So the hub cannot stop a region.
        """
        gate = last_as_member(on_hub, self._number, here.gate)
        files = self._grid.files if gate is None else on_hub.grid_files(gate.start_s)
        self._terms_fault = ""
        if files == self._grid.files:
            return
        assert self._read_terms is not None, "this duty knows only the terms of genesis"
        try:
            self.known = self._read_terms(files)
        except GridAccordError as error:
            self._terms_fault = str(error)
            return
        self._grid = OwnGrid(self.known, files)
        self._party = self._party_with(self.known)
        self._grid_key = _UNCHANGED_GRID
        self._attempt = None
        self._cleared_alone = None

    def _has_joined(self, on_hub: HubIntervals) -> bool:
        return self._number < len(on_hub.parameters.regions)

    def _use_grid(self, on_hub: HubIntervals, here: RegionIntervals, interval: Interval) -> None:
        """Compute with the grids of this interval from now on. If they are new, the attempt begins afresh."""
        changes = here.grids.at(interval.start_s)
        version = self._grid.at_gate(here, interval)
        feeder_changes = [change for change in changes if change.changes_feeders]
        summaries, known, self.skipped = self._grid.summaries(on_hub, version, interval), version.known, version.skipped
        if self._terms_fault:
            summaries = tuple((number, summary) for number, summary in summaries if number == self._number)
        positions = {branch: at / PER_POSITION for branch, at in taps_at_gate(here).items()}
        feeders = known.grid.network.with_taps(positions).feeders
        notches = [tap.initial for feeder in feeders for tap in feeder.taps if tap.initial is not None]
        network = known.grid.network
        added_sites = network.bus_ids[(known.grid.published or network).bus_count :]
        key = summaries, feeder_changes, notches, added_sites
        if key != self._grid_key:
            known = replace(known, grid=with_feeders(known.grid, feeders))
            public = changed_public(known.public, summaries)
            if self._number in public.unusable:
                public = changed_public(known.public, ((self._number, version.summary),))
            self._party = self._party_with(replace(known, public=public.network))
            self._grid_key, self._attempt, self._cleared_alone = key, None, None
        is_stuck = not (self._grid.is_on_hub(on_hub, here, interval) or on_hub.takes_summary(self._number, interval))
        self._grid_fault = f"the hub lacks the changed grid of {interval.start_s} s" if is_stuck else ""

    def _close_gate(self, on_hub: HubIntervals) -> None:
        """Prepare the region's first SUBMIT statement once the hub has finished the COMMIT step."""
        topic, running = self._party.awaits, on_hub.running
        if topic is None or topic.step is not Step.COMMIT or running is None or running.interval != topic.interval:
            return
        if has_passed(topic, running) and self._number not in running.excluded:
            is_rehearsed = on_hub.is_rehearsed(running)
            self._pass_gate(self._party, topic, on_hub, is_rehearsed=is_rehearsed)
            self._hints = {replace(topic, step=Step.VOTE): None} if is_rehearsed and self._rehearses else {}

    def _pass_gate(self, party: RegionParty, topic: Topic, on_hub: HubIntervals, *, is_rehearsed: bool) -> None:
        running = on_hub.running
        assert running is not None, "the gate has closed"
        by_chain = self._transcript.region_messages.get(topic, {})
        chains = on_hub.chains()
        taking_part = (number for number in on_hub.taking_part(running) if chains[number] in by_chain)
        committed = {number: by_chain[chains[number]] for number in taking_part}
        last_outages = on_hub.last_outages(running.excluded)
        party.close_gate(topic, on_hub.openings(topic), committed, last_outages, is_rehearsed=is_rehearsed)

    def awaits_hint(self, vote: Topic) -> bool:
        """Return whether the `vote` of round 0 waits for the end of a rehearsal."""
        return self._party.awaits == vote and vote in self._hints and self._hints[vote] is None

    def understudy(self, hub: View, region: View, vote: Topic) -> RegionParty:
        """Return a party that has made the first submission of the rehearsal before the `vote` of round 0."""
        on_hub = HubIntervals.of(hub)
        commit = replace(vote, step=Step.COMMIT)
        party = self._party.understudy()
        self._commit(party, commit, on_hub, RegionIntervals.of(region))
        self._pass_gate(party, commit, on_hub, is_rehearsed=False)
        return party

    def hinted_vote(self, vote: Topic, votes: Sequence[bytes], openings: Sequence[bytes]) -> bytes | None:
        """Return the `vote` of round 0, after the understudy has agreed with these own votes and the hub's openings."""
        return self._party.hinted_vote(vote, votes, openings)

    def take_hint(self, vote: Topic, message: bytes) -> None:
        """Propose the `vote` of round 0 with this hint. If it is empty or unusable, propose the vote without hints."""
        self._hints = {vote: message and self._party.checked_hint(vote, message)}

    def _begin(self, attempt: Topic, on_hub: HubIntervals, here: RegionIntervals) -> None:
        interval = attempt.interval
        self._attempt, self._ties_out = attempt, on_hub.ties_out(interval)
        if here.positions(interval):
            return  # The region already has its schedule, so no further statements about this interval are due.
        if not region_abandons(on_hub, here, interval):
            self._commit(self._party, attempt, on_hub, here)

    def _commit(self, party: RegionParty, attempt: Topic, on_hub: HubIntervals, here: RegionIntervals) -> None:
        interval = attempt.interval
        before = here.positions(replace(interval, start_s=interval.start_s - interval.duration_s))
        last_prices = {name: position.price for name, position in before.items()}
        silent = silent_power(here, interval) if on_hub.tree is None else NOBODY_SILENT
        window = self.known.window.within(on_hub.parameters.round_limit)
        # With few rounds, the passes end early, and a rehearsal would move that end.
        may_rehearse = self._rehearses and not window.reveals_first and here.applies(Rule.REHEARSED_ROUNDS, interval)
        party.begin(
            attempt,
            here.offers(interval),
            here.resources(),
            last_prices,
            self._ties_out,
            here.unoffered(interval),
            silent,
            is_zero_a_price=prices_every_interval(on_hub, here),
            refunds_micro=here.refunds_micro(interval),
            reveals_first=window.reveals_first,
            last_round=window.last_round,
            last_losses=here.last_losses,
            planned_shares=here.planned_shares(interval),
            lost_w=here.stated_losses_w(interval),
            may_rehearse=may_rehearse,
            sold=here.sold_positions(interval),
        )

    def _is_new(self, attempt: Topic, on_hub: HubIntervals, here: RegionIntervals) -> bool:
        """Return True if the validator must start its computations afresh.

        This happens at each new attempt. It also happens if a tie-line is connected or disconnected before the hub has
        received this region's COMMIT statement.
        """
        if attempt != self._attempt:
            return True
        return on_hub.ties_out(attempt.interval) != self._ties_out and not on_hub.has_received(self._number)

    def _attempt_of(self, on_hub: HubIntervals, here: RegionIntervals) -> Topic | None:
        """Return the COMMIT topic of the hub's current attempt.

        Between intervals, the hub has no current attempt. If the region has already closed a new interval's gate,
        return the topic of that interval's first attempt. Return None if there is no interval to couple.
        """
        running, gate, last = on_hub.running, here.gate, on_hub.last
        if gate is not None and self._number not in on_hub.members(gate.start_s):
            return None
        if running is not None:
            return follow_attempt(None, running)
        if gate is None or (last is not None and gate <= last):
            return None
        return Topic(gate, Step.COMMIT)

    # Statements on the region's own chain.

    def for_region(
        self,
        hub: View,
        region: View,
        target: Interval | None,
        recent: Collection[Interval],
        tie_rows: TieRows,
        time_ms: int = 0,
    ) -> dict[Topic, bytes]:
        """Return the messages that are due on the region's own chain, by topic.

        `target` is the last interval whose gate must be closed by now. `recent` are intervals whose tie-line readings
        the hub may still need. `time_ms` is the time of the region's last block.
        """
        on_hub, here = HubIntervals.of(hub), RegionIntervals.of(region)
        if not self._has_joined(on_hub):
            return {}
        target = last_as_member(on_hub, self._number, target)
        amounts = (self._unbooked_amounts(on_hub, here) | self._amounts_to_accept(on_hub)).items()
        drafts = {topic: Amount(amount).encode() for topic, amount in amounts if _can_accept(here, topic, amount)}
        drafts |= channel(on_hub, self._number).due(here.shipments)
        drafts |= _new_readings(on_hub, here, recent, tie_rows, time_ms // 1000)
        for interval, is_urgent in self._without_readings(on_hub, recent).items():
            rows = None if here.ties.stated(interval) else tie_rows(interval, is_urgent)
            if rows := of_existing_ties(on_hub, rows or (), interval):
                drafts[Topic(interval, Step.TIES)] = TieMeters(rows).encode()
        if missed := next_missed(on_hub, here, target):
            prices = self._with_borders(self._only_prices(here, missed, on_hub), here, missed, on_hub)
            return drafts | {Topic(missed, Step.SCHEDULE, ALONE, MISSED): prices}
        if here.gate is not None and not are_offers_final(region, here.gate):
            return drafts
        return drafts | self._for_gate(on_hub, here, target, time_ms // 1000)

    def _for_gate(
        self, on_hub: HubIntervals, here: RegionIntervals, target: Interval | None, now_s: int
    ) -> dict[Topic, bytes]:
        """Return the SCHEDULE statement if one is due. Otherwise return a GATE statement if a gate must close."""
        gate, scheduled = here.gate, here.scheduled_topic
        is_late = target is not None and (gate is None or gate < target)
        self.uncleared = ""
        if gate is not None and (scheduled is None or scheduled.interval != gate):
            is_over = on_hub.last is not None and on_hub.last >= gate
            gives_up = is_late or is_over or self._patience.has_run_out(on_hub, here, gate, now_s)
            gives_up |= self._patience.has_lost_hub(on_hub, here, self._transcript.now.height, now_s)
            gives_up |= self._verdicts is not None and self._verdicts.refutes(gate)
            gives_up |= region_abandons(on_hub, here, gate)
            is_alone = gives_up or sits_out(on_hub, here, gate) or self._number not in on_hub.members(gate.start_s)
            alone = self._schedule_alone(here, gate, on_hub) if is_alone or self._terms_fault else None
            if alone is not None:
                alone = _with_sold_feeder_room(alone, here, gate)
                return {Topic(gate, Step.SCHEDULE, ALONE): self._completed(alone, here, gate, on_hub)}
            # If no region can commit to its offers, the hub never begins the interval.
            is_hub_waiting = on_hub.running is None or on_hub.parameters.step_s == WAIT_MAX_S
            if is_over or (is_hub_waiting and self._party.abstained_in == gate):
                self.uncleared = self._party.fault
            topic = self._awaited_topic(on_hub, here)
            if topic is not None and (topic.interval, topic.step) == (gate, Step.SCHEDULE) and not is_late:
                message = self._coupled_schedule(topic, on_hub, here)
                return {} if message is None else {topic: self._completed(message, here, gate, on_hub)}
        return {Topic(target, Step.GATE): b""} if target is not None and is_late else {}

    def _coupled_schedule(self, topic: Topic, on_hub: HubIntervals, here: RegionIntervals) -> bytes | None:
        """Return the agreed schedule. If a region is excluded, it says so, because that region's power may flow on."""
        if self._verdicts is not None and not self._verdicts.confirms(topic.interval):
            return None
        message = self._party.message(topic)
        running = on_hub.running
        has_losses = self.known.grid.network.resistance is not None
        if message is not None and has_losses:
            message = self._with_shared_losses(Schedule.decode(message), topic.interval, on_hub, here).encode()
        if message is None or running is None or not on_hub.missing(running):
            return message
        return replace(Schedule.decode(message), suspension=Suspension()).encode()

    def _with_shared_losses(
        self, schedule: Schedule, interval: Interval, on_hub: HubIntervals, here: RegionIntervals
    ) -> Schedule:
        """Add the surplus of the positions, and the coupled regions, whose sums the hub pools."""
        losses = schedule.losses
        if losses is None:
            return schedule
        if on_hub.tree is None and (sold := sold_losses_of(here, interval, schedule)):
            losses = replace(losses, of_positions=self._party.surplus_of_positions_micro(sold, interval.duration_s))
        if on_hub.running is not None:
            coupled = (number for number in on_hub.taking_part(on_hub.running) if not on_hub.member(number).levels)
            losses = replace(losses, shared_among=tuple(on_hub.parameters.regions[number] for number in coupled))
        return replace(schedule, losses=losses)

    def _completed(self, message: bytes, here: RegionIntervals, interval: Interval, on_hub: HubIntervals) -> bytes:
        return self._with_borders(self._with_limits(message, here, interval, on_hub), here, interval, on_hub)

    def _with_borders(self, message: bytes, here: RegionIntervals, interval: Interval, on_hub: HubIntervals) -> bytes:
        """Return a schedule with the region's borders, if the interval has a sheet. They are its last part."""
        ties_out = open_ties(on_hub, here, self._number, interval)
        borders = borders_in(on_hub, here, interval, self.known.grid, self.known.public.interconnection, ties_out)
        return message if borders is None else message + borders.encode()

    def _with_limits(self, message: bytes, here: RegionIntervals, interval: Interval, on_hub: HubIntervals) -> bytes:
        """Return a schedule with the limits of its connections, if the region gives any."""
        rules = here.limit_rules
        if rules is None:
            return message
        ties_out, resources = on_hub.ties_out(interval), here.resources()
        key = interval, message, rules, ties_out, resources
        if self._limited is None or self._limited[0] != key:
            offers = here.own_offers(interval)
            self._limited = key, self._party.with_limits(message, rules, offers, resources, ties_out)
        return self._limited[1]

    def _schedule_alone(self, here: RegionIntervals, interval: Interval, on_hub: HubIntervals) -> bytes | None:
        offers = here.offers(interval)
        if not offers:
            # A region that only carries transit has nobody to price, so it need not wait for a first price.
            can_end = can_price_without_offers(on_hub, here) or not here.resources()
            return self._only_prices(here, interval, on_hub) if can_end else None
        held = KeptExchange.of(on_hub, here, self._number, interval)
        ties_out = open_ties(on_hub, here, self._number, interval)
        network = self.grid_in(here.context.view, interval).network
        prices = suspension_prices(on_hub, here, network, self._rules).for_clearing(
            silent_power(here, interval), has_feeders=bool(self.known.grid.network.feeders)
        )
        known = self.known.public.interconnection
        ties_out = tuple(name for name in ties_out if name in (*known.tie_names, *known.joining_links))
        key = interval, held, ties_out, prices
        if self._cleared_alone is None or self._cleared_alone[0] != key:
            message = self._party.schedule_alone(
                offers, here.resources(), held, ties_out, here.unoffered(interval), interval.duration_s, prices
            )
            self._cleared_alone = key, message
        return self._cleared_alone[1]

    def _only_prices(self, here: RegionIntervals, interval: Interval, on_hub: HubIntervals) -> bytes:
        """Return a schedule that gives all resources the suspension price, and no instruction."""
        network = self.grid_in(here.context.view, interval).network
        resources = {name: item for name, item in here.resources().items() if here.was_connected(name, interval)}
        if interval == here.gate and here.period(interval) is None:
            resources = {}  # The gate closed under protocol version 1, which bills nothing without an offer.
        terms = suspension_prices(on_hub, here, network, self._rules)
        return schedule_without_offers(network, resources, terms).encode()

    def _awaited_topic(self, on_hub: HubIntervals, here: RegionIntervals) -> Topic | None:
        """Return the topic of the statement that the hub needs from this region in the current step, or None."""
        running = on_hub.running
        if running is None:
            return self._attempt if self._attempt == self._attempt_of(on_hub, here) else None
        # The region may already have closed its next gate while the hub still waits for the previous interval's
        # SCHEDULE statement. The region must still send it.
        is_current = running.interval == here.gate or running.topic == here.scheduled_topic
        waits = running.topic.step in REGION_STEPS and is_current
        is_done = self._number not in on_hub.taking_part(running) or on_hub.has_received(self._number)
        return running.topic if waits and not is_done else None

    # Statements on the hub.

    def for_hub(self, hub: View, region: View, recent: Iterable[Interval]) -> dict[Topic, bytes]:
        """Return the messages that are due on the hub, by topic.

        Some repeat a statement that is already final on the region's own chain.
        """
        on_hub, here = HubIntervals.of(hub), RegionIntervals.of(region)
        if not self._has_joined(on_hub):
            return {}
        amounts = self._amounts_to_accept(on_hub).items()
        drafts = {topic: Amount(amount).encode() for topic, amount in amounts if here.accepted(topic) == amount}
        for interval in self._without_readings(on_hub, recent):
            rows = here.ties.stated(interval)
            if rows is not None:
                drafts[Topic(interval, Step.TIES)] = rows
        for interval in totals_before_v10.awaited(on_hub, self._number, 1):
            if totals := here.bill_totals(interval):
                drafts[Topic(interval, Step.TOTALS)] = totals.encode()
        drafts |= here.shipments.due(channel(on_hub, self._number))
        numbered = here.outages.after(on_hub.outages.last_statement(self._number))
        if numbered is not None:
            number, outage = numbered
            drafts[outage.topic(on_hub.parameters.duration_s, number)] = outage.encode()
        if self._terms_fault:
            return drafts
        drafts |= self._grid.due(on_hub, here)
        topic = self._awaited_topic(on_hub, here)
        if topic is not None and topic.step is Step.COMMIT and not self._grid.is_on_hub(on_hub, here, topic.interval):
            return drafts
        message = None if topic is None else self._message_for_hub(topic, on_hub, here)
        if topic is not None and message is not None and not self._is_known_commitment(on_hub, topic, message):
            drafts[topic] = message
        return drafts

    def _message_for_hub(self, topic: Topic, on_hub: HubIntervals, here: RegionIntervals) -> bytes | None:
        """Return the message for the hub. A schedule stays in the region; the hub only learns that it is set."""
        if topic.step is Step.SCHEDULE:
            is_ready = on_hub.waits_for_sheets and here.applies(Rule.SHEETS, topic.interval)
            return READY_FOR_SHEETS * is_ready if here.scheduled_topic == topic else None
        last = here.scheduled_topic
        is_alone = last is not None and (last.interval, last.attempt) == (topic.interval, ALONE)
        if is_alone or sits_out(on_hub, here, topic.interval):
            return None  # The region can no longer deliver a coupled result, so it must not help to agree on one.
        if waits_for_offers(on_hub, here, topic.interval) or self.awaits_hint(topic):
            return None
        message = self._party.message(topic)
        return message and (self._hints.get(topic) or message)

    def _is_known_commitment(self, on_hub: HubIntervals, topic: Topic, message: bytes) -> bool:
        """Return True if the hub has stored this COMMIT statement for an interval that has not begun."""
        return on_hub.has_commitment(self._number, topic.interval, digest_of(message))

    # Settlement of past intervals.

    def _without_readings(self, on_hub: HubIntervals, recent: Iterable[Interval]) -> dict[Interval, bool]:
        """Return the intervals whose tie-line readings the hub still needs from this region.

        An interval maps to True if it is urgent: half of the hub's waiting time for readings has passed.
        """
        exchanges = Exchanges(on_hub)
        now = self._transcript.now
        waiting = [one for one in map(exchanges.find, recent) if one is not None and not one.amounts]
        return {
            one.interval: one.since is not None and 2 * now.waited_ms(one.since) >= 1000 * rules.patience_s
            for one in waiting
            if self._number not in exchanges.stated(one.interval)
            and (rules := tie_rules(on_hub, one.interval))
            and rules.ties_of(on_hub.parameters.regions[self._number])
        }

    def _unbooked_amounts(self, on_hub: HubIntervals, here: RegionIntervals) -> dict[Topic, int]:
        """Return the metered exchange that the hub has settled in this region's absence, unless it is booked."""
        amounts = {}
        for interval, amount in Exchanges(on_hub).unaccepted(self._number).items():
            topic = Topic(interval, Step.ACCEPT)
            if not here.is_settled(interval) and here.records.get(STATED_KEY + topic.encode()) is None:
                amounts[topic] = amount
        return amounts

    def _amounts_to_accept(self, on_hub: HubIntervals) -> dict[Topic, int]:
        """Return the amounts that the hub asks this region to accept, in micro-units.

        A positive amount is paid to the region.
        """
        if self._verdicts is not None and self._verdicts.is_disputed:
            return {}
        pending = [one for one in Exchanges(on_hub).in_progress() if self._number in one.pending]
        amounts = {Topic(one.interval, Step.ACCEPT): one.amounts[self._number] for one in pending}
        topic = due_repayment(on_hub, self._number)
        return amounts if topic is None else amounts | {topic: amount_to_repay(on_hub, self._number)}


def _with_sold_feeder_room(message: bytes, here: RegionIntervals, interval: Interval) -> bytes:
    """Return the schedule of a region that clears alone, with the cost of the room for feeders that it still pays.

    Positions that other regions share have lapsed, and their room with them.
    """
    sold = here.sold_positions(interval)
    if sold is None or sold.digest is not None or not sold.power.feeder_room:
        return message
    schedule = Schedule.decode(message)
    cost = feeder_room_cost((), (), sold.power, schedule.rows, here.offers(interval), interval.duration_s)
    return replace(schedule, feeder_room=cost).encode()


def _new_readings(
    on_hub: HubIntervals, here: RegionIntervals, intervals: Iterable[Interval], tie_rows: TieRows, now_s: int
) -> dict[Topic, bytes]:
    """Return the TIES statements of the intervals whose readings differ from those that the region has declared."""
    drafts = {}
    for interval in intervals:
        if (topic := readings_topic(here, interval)) and (rules := tie_rules(on_hub, interval)):
            stated = here.ties.stated(interval)
            is_late = not here.parameters.stepper and now_s >= interval.end_s + rules.patience_s
            rows = of_existing_ties(on_hub, tie_rows(interval, is_late or stated is not None) or (), interval)
            if rows and (message := TieMeters(rows).encode()) != stated:
                drafts[topic] = message
    return drafts


def _can_accept(here: RegionIntervals, topic: Topic, amount: int) -> bool:
    """Return True if the region has not yet accepted the amount and its neutral account can pay it.

    If the account could not pay, the region would later reject the settlement. Metered exchange waits for its
    interval's schedule, which decides how it is booked.
    """
    last = here.scheduled_topic
    if topic.step is Step.ACCEPT and last is not None and last.interval < topic.interval:
        return False
    return here.escrow.can_take(NEUTRAL, here.parameters.asset, amount) and here.accepted(topic) is None
