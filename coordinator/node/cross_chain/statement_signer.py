"""Decides when a validator asks others to sign a statement, and when it submits one. It does no I/O itself."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field

from coordinator.consensus.validators import ValidatorSet
from coordinator.interval.statements.signed import Statement
from coordinator.interval.statements.topics import Topic
from coordinator.node.cross_chain.signature_exchange import Author, SignatureExchange, SignatureMessage
from coordinator.node.cross_chain.turns import Moment, Turns


@dataclass(frozen=True, slots=True)
class Agenda:
    """The topics that need a statement now, and the validators that sign those statements.

    The validators in `ring` take turns submitting statements. `others` lists a region's validators that have no seat on
    the hub. A validator in `others` submits a statement to the hub only after everyone in `ring` has had a turn.
    If the agenda `shares_turns`, the order of turns is the same for all chains with this topic and this ring.
    One validator then gathers the signatures of a step for all its regions, which saves messages.
    """

    author: Author
    due: Collection[Topic]
    validators: ValidatorSet
    ring: Sequence[str]
    others: Sequence[str] = ()
    shares_turns: bool = True


@dataclass(frozen=True, slots=True)
class Output:
    """The messages to send, each with its recipient's key, and the fully signed statements to submit."""

    messages: list[tuple[bytes, SignatureMessage]] = field(default_factory=list)
    statements: list[Statement] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class _Delivery:
    topic: Topic
    chain_id: bytes
    to_hub: bool
    shares_turns: bool = field(default=False, compare=False)

    @property
    def subject(self) -> str:
        return str(self.topic) if self.shares_turns else f"{self.chain_id.hex()} {self.topic}"


class StatementSigner:
    """Signs statements on behalf of one validator of a chain.

    The statements go to the hub if `to_hub` is true, and to the region's chain otherwise.
    """

    def __init__(self, own_name: str, exchange: SignatureExchange, patience_s: float, *, to_hub: bool) -> None:
        self._own_name = own_name
        self._exchange = exchange
        self._turns: Turns[_Delivery] = Turns(own_name, patience_s)
        self._to_hub = to_hub
        self._agenda: Agenda | None = None

    @property
    def fault(self) -> str:
        """The reason why a message that is due cannot be signed; empty if there is none."""
        return self._exchange.fault

    @property
    def has_work(self) -> bool:
        """True if a statement is due."""
        return self._agenda is not None and bool(self._agenda.due)

    def follow(self, agenda: Agenda, now: Moment) -> None:
        """Update the topics that need a statement. Call this after new blocks have arrived."""
        self._agenda = agenda
        self._exchange.follow(agenda.author, agenda.due, agenda.validators)
        chain_id = agenda.validators.chain_id
        deliveries = [_Delivery(topic, chain_id, self._to_hub, agenda.shares_turns) for topic in agenda.due]
        self._turns.update(deliveries, agenda.ring, now, agenda.others)

    def receive(self, peer: bytes, message: SignatureMessage) -> None:
        """Process a message of the validator with this key."""
        self._exchange.receive(peer, message)

    def work(self, now: Moment) -> Output:
        """Sign the peers' drafts. If it is this validator's turn, ask for signatures too. Return what must be sent."""
        agenda, exchange, output = self._agenda, self._exchange, Output()
        if agenda is None or not agenda.due:
            return output
        output.messages.extend(exchange.replies(agenda.author, agenda.due))
        if self._own_name in (*agenda.ring, *agenda.others):
            for delivery in self._turns.due(now):
                exchange.propose(agenda.author, delivery.topic)
        for statement in exchange.complete():
            output.statements.append(statement)
            self._turns.submitted(_Delivery(statement.topic, statement.chain_id, self._to_hub), now)
        output.messages.extend(exchange.requests(now.at_s))
        return output
