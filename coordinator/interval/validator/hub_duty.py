"""A hub validator's role in intervals: it follows the hub's chain, proposes statements and checks proposals."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from coordinator.interval.chain.hub_agreement import spare_collateral
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_fallback import planned_flows
from coordinator.interval.chain.hub_state import Running
from coordinator.interval.chain.hub_ties import tie_rules
from coordinator.interval.statements.grids import Summaries
from coordinator.interval.statements.signed import digest_of
from coordinator.interval.statements.topics import HUB_STEPS, Step, Topic
from coordinator.interval.validator.changed_public import changed_public
from coordinator.interval.validator.following import Beacon, follow_attempt, has_passed
from coordinator.interval.validator.hub_party import GateClosure, HubKnowledge, HubParty
from coordinator.interval.validator.rounds_before_v9 import hub_abandons
from coordinator.interval.validator.transcript import Transcript
from coordinator.interval.validator.verdicts import Verdicts
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import View
from coordinator.market.coupling.agreement import PublicOutcome
from coordinator.market.coupling.excluded_region import ExcludedRegion
from coordinator.market.coupling.public import PublicNetwork
from gridaccord_base.errors import GridAccordError


class HubDuty:
    """One validator's part in the hub's decisions on intervals. It is also the `HubWatch` of a single hub."""

    def __init__(
        self, known: HubKnowledge, transcript: Transcript, read_terms: Callable[[bytes], PublicNetwork] | None = None
    ) -> None:
        """`transcript` supplies the statements in the hub's final blocks since the last interval ended.

        `known` has the grid of genesis. `read_terms` returns that of later terms, given the digest of their files.
        """
        self._read_terms = read_terms
        self._files = b""
        self._transcript = transcript
        self._first = known
        self._summaries: Summaries = ()
        self.verdicts = Verdicts()
        self._party = HubParty(known, self.verdicts)
        self._attempt: Topic | None = None
        self._beacon = Beacon(transcript)
        self._judged: dict[tuple[Topic, bytes], bool] = {}

    @property
    def fault(self) -> str:
        """The reason why this validator abstains, or an empty string."""
        return self._party.fault

    @property
    def outcome(self) -> PublicOutcome | None:
        """The agreed result of the current or last attempt; None until a quorum has signed it."""
        return self._party.outcome

    @property
    def stand_ins(self) -> tuple[ExcludedRegion, ...]:
        """The stand-ins that create messages on behalf of the regions excluded from the latest attempt."""
        return self._party.stand_ins

    def follow(self, view: View) -> None:
        """Process the statements that were added to the transcript. `view` is the state after the last added block."""
        books = HubIntervals.of(view)
        running = books.running
        if running is not None:
            self._beacon.follow(books, running)
        attempt = follow_attempt(self._attempt, running)
        if attempt is not None and attempt != self._attempt and running is not None:
            # A statement that ends an attempt, such as an exclusion, still belongs to that attempt.
            if (topic := self._party.awaits) is not None and topic in self._transcript.hub_messages:
                self._party.on_hub_message(topic, self._transcript.hub_messages[topic])
            if not self._use_terms(books.grid_files(running.interval.start_s)):
                return
            self._attempt, self._judged = attempt, {}
            meters_ties = tie_rules(books, running.interval) is not None
            self._use(books.summaries(running.interval.start_s), meters_ties=meters_ties)
            rules = books.running_rules(self._first.rules)
            self._party.begin(attempt, books.ties_out(running.interval), rules, books.sales(running.interval))
        if running is not None and running.waiting_for is Step.DECISION:
            self._party.follow_collateral(spare_collateral(books, running))
            self._judged = {}
        self._follow(books, running)

    def _use_terms(self, files: bytes) -> bool:
        """Compute with the grid of these files from now on. If they are missing, abstain and return False."""
        if files == self._files:
            return True
        assert self._read_terms is not None, "this duty knows only the terms of genesis"
        try:
            self._first = replace(self._first, public=self._read_terms(files))
        except GridAccordError as error:
            self._party.abstain(str(error))
            return False
        self._files = files
        self._summaries = ()
        self._party = HubParty(self._first, self.verdicts)
        return True

    def _use(self, summaries: Summaries, *, meters_ties: bool) -> None:
        """Compute with these summaries of changed grids from now on, and with or without tie meters."""
        if (summaries, meters_ties) != (self._summaries, self._first.meters_ties):
            self._first = replace(self._first, meters_ties=meters_ties)
            public, self._summaries = changed_public(self._first.public, summaries), summaries
            self._party = HubParty(replace(self._first, public=public.network, unusable=public.unusable), self.verdicts)

    def _follow(self, books: HubIntervals, running: Running | None) -> None:
        party, transcript = self._party, self._transcript
        while (topic := party.awaits) is not None:
            if topic.step in HUB_STEPS:
                if topic not in transcript.hub_messages:
                    return
                party.on_hub_message(topic, transcript.hub_messages[topic])
            elif not has_passed(topic, running):
                return
            elif topic.step is Step.COMMIT:
                self._close_gate(books, topic, running)
            else:
                party.on_region_messages(topic, self._region_messages(books, topic))
                if running is None and party.awaits is None:  # The hub has ended the interval without these messages.
                    party.abstain("")

    def _close_gate(self, books: HubIntervals, topic: Topic, running: Running | None) -> None:
        beacon = self._beacon.of(topic.interval)
        if running is None:  # The hub has ended the interval at its gate, so there is nothing to sign.
            self._party.abstain("")
            return
        if beacon is None:
            self._party.abstain("the gate closed before this node began to follow the chain")
            return
        closure = GateClosure(
            running.excluded,
            beacon,
            books.openings(topic),
            books.held_injections(),
            planned_flows(books, topic.interval),
            is_before_v4=not Rule.SUSPENSION.applies(books.context.view),
            is_before_v10=not books.rules.keeps_exchange,
            has_sheet=books.has_sheet(topic.interval),
            is_rehearsed=books.is_rehearsed(running),
        )
        self._party.close_gate(topic, self._region_messages(books, topic), closure)

    def _region_messages(self, books: HubIntervals, topic: Topic) -> dict[int, bytes]:
        messages = self._transcript.region_messages.get(topic, {})
        return {number: messages[chain] for number, chain in enumerate(books.chains()) if chain in messages}

    def understudy(self, vote: Topic) -> HubParty | None:
        """Return a party for the rehearsal before the `vote` of round 0, or None if this validator cannot compute."""
        return self._party.understudy(vote)

    def topic(self, view: View) -> Topic | None:
        """Return the topic on which the hub's validators must make a statement now, or None."""
        books = HubIntervals.of(view)
        running = books.running
        if running is None or running.topic.step not in HUB_STEPS or hub_abandons(books):
            return None
        return running.topic if self._party.awaits == running.topic else None

    def message(self, topic: Topic) -> bytes | None:
        """Return this validator's proposal, or None if it has none."""
        return self._party.propose(topic)

    def agrees(self, topic: Topic, message: bytes) -> bool:
        """Return True if this validator has verified the proposal and can sign it."""
        if topic != self._party.awaits:
            return False
        key = topic, digest_of(message)
        if key not in self._judged:
            self._judged[key] = self._party.agrees(topic, message)
        return self._judged[key]
