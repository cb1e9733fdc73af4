"""The statements of the top hub of a tree: it clears the market of all its members, and agrees on the result."""

from __future__ import annotations

from coordinator.consensus.errors import DecodeError
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.statements.decisions import Agreed, Blamed, Computed, Transfer
from coordinator.interval.statements.groups import Results
from coordinator.interval.statements.signed import digest_of
from coordinator.interval.statements.topics import Step, Topic
from coordinator.interval.validator.following import Beacon
from coordinator.interval.validator.region_party import UNUSABLE
from coordinator.interval.validator.rounds_before_v9 import hub_abandons
from coordinator.interval.validator.transcript import Transcript
from coordinator.interval.validator.tree.round import GroupKnowledge, Round
from coordinator.interval.validator.tree.rounding import is_same_in_tree
from coordinator.ledger.machine.view import View
from coordinator.market.tree.top import TopGroup


def top_agreement(ended: Round) -> Agreed:
    """Return the agreement on an accepted round. Raises ProtocolError and CertificateError."""
    top = ended.hub
    assert isinstance(top, TopGroup), "only the top hub agrees by itself"
    top.check_balanced()
    proven = top.agree([one.certificate for one in ended.exchanges])
    owners = tuple(Transfer(owner, amount) for owner, amount in sorted(ended.money.link_receipts.items()))
    numbers = proven.objective_micro_per_h, proven.gap_micro_per_h
    return Agreed(*numbers, ended.transfers, owners, (), ended.watched.encode())


class TopDuty:
    """One validator's part in the decisions of the top hub. It is used like a `HubDuty`."""

    def __init__(self, known: GroupKnowledge, transcript: Transcript) -> None:
        self._known, self._transcript, self._beacon = known, transcript, Beacon(transcript)
        self._round: Round | None = None
        self._judged: dict[bytes, bool] = {}
        """The verdicts on other proposals, by their digests."""
        self._proposal: bytes | None = None
        self.fault = ""
        """The reason why this validator has no message, or an empty string."""

    def follow(self, view: View) -> None:
        """Process the statements that were added to the transcript. `view` is the state after the last added block."""
        books = HubIntervals.of(view)
        running = books.running
        if running is not None:
            self._beacon.follow(books, running)
        if self._round is not None and self._round.running == running:
            return
        self._round, self._judged, self._proposal, self.fault = None, {}, None, ""
        if running is not None and running.waiting_for is Step.DECISION:
            if beacon := self._beacon.of(running.interval):
                self._round = Round(self._known, self._transcript, books, running, beacon)
            else:
                self.fault = "the gate closed before this node began to follow the chain"

    def topic(self, view: View) -> Topic | None:
        """Return the topic on which the hub's validators must make a statement now, or None."""
        return None if self._round is None or hub_abandons(HubIntervals.of(view)) else self._round.running.topic

    def message(self, topic: Topic) -> bytes | None:
        """Return this validator's proposal, or None if it has none."""
        ended = self._round
        if ended is None or topic != ended.running.topic:
            return None
        if self._proposal is None and not self.fault:
            try:
                self._proposal = _decision(ended)
            except UNUSABLE as error:
                blamed = ended.blame(error)
                self._proposal, self.fault = (blamed.encode(), "") if blamed else (None, f"{topic}: {error}")
        return self._proposal

    def agrees(self, topic: Topic, message: bytes) -> bool:
        """Return True if this validator can sign a proposal. It may have any of the optimal dispatches."""
        own, ended = self.message(topic), self._round
        if own == message or own is None or ended is None or not own.startswith(Computed.MAGIC):
            return own == message
        if (digest := digest_of(message)) not in self._judged:
            try:
                stated = Results.decode(Computed.decode(message).message)
                like = ended.next_results(_next(ended).clear_like(stated.members))
                self._judged[digest] = is_same_in_tree(topic.step, like, message)
            except (DecodeError, *UNUSABLE):
                self._judged[digest] = False
        return self._judged[digest]


def top_blame(ended: Round) -> Blamed | None:
    """Return the exclusion that the messages of the top hub's members call for, or None."""
    try:
        _decision(ended)
    except UNUSABLE as error:
        return ended.blame(error)
    return None


def _decision(ended: Round) -> bytes:
    return top_agreement(ended).encode() if ended.is_accepted else ended.next_results(_next(ended).clear())


def _next(ended: Round) -> TopGroup:
    top = ended.next_hub()
    assert isinstance(top, TopGroup), "only the top hub clears the market"
    return top
