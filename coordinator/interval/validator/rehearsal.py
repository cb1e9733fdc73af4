"""Leaders go through the rounds of an interval without blocks or signatures, so that the chain needs only one round.

The rehearsal runs after the gate has closed, while the hub waits for the votes of round 0. Its messages are those of
real rounds, and copies of the real parties compute them. Once these agree, each region's leaders send its validators a
hint: the vote of round 0, with all that the rounds have found. The first round then checks everything anew.

A chain's leaders are the first of its connected validators, one more than may be faulty. A message counts only if that
many have sent it, so one of them is honest. Faulty validators therefore cannot invent prices or flows to draw out
offers or lines. They can only end the rehearsal. Nothing is sent twice; without a hint in time, the vote is empty.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import ClassVar, NamedTuple

from coordinator.consensus.errors import DecodeError
from coordinator.consensus.validators import max_faulty
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.statements.decisions import Agreed, NextRound, decode_hub_message
from coordinator.interval.statements.topics import HUB_STEPS, Step, Topic
from coordinator.interval.validator.hub_duty import HubDuty
from coordinator.interval.validator.hub_party import HubParty
from coordinator.interval.validator.region_duty import RegionDuty
from coordinator.interval.validator.rounding import is_same
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import Hash, Record, Rest
from coordinator.ledger.machine.registry import CURRENT, committee
from coordinator.ledger.machine.view import View

_LONGEST_WAIT_S = 60
"""The limit for a hub without deadlines. It is long, so that the load of a machine hardly ever changes a run."""
_DEADLINE_DIVISOR = 3
"""A region waits for its hint at most a third of the hub's deadlines, and drops it after two thirds."""


@dataclass(frozen=True, slots=True)
class Pass(Record):
    """A message of a rehearsal, from a validator of the chain `source` to one of `chain_id`."""

    MAGIC: ClassVar[bytes] = b"\x02"
    chain_id: Hash
    source: Hash
    topic: Topic
    message: Rest


Passes = Sequence[tuple[bytes, Pass]]
"""Messages, each with the key of its sender or of its recipient."""


class _Leaders(NamedTuple):
    """The keys of a chain's leaders, and this node's key on that chain."""

    keys: Sequence[bytes]
    own: bytes


class _Vouched(NamedTuple):
    message: bytes
    senders: list[bytes]


type _Waiting[T] = Generator[None, None, T]
"""A computation that yields whenever it lacks a message."""


def wait_s(hub: HubIntervals) -> float:
    """Return how long a region's validator waits for a hint."""
    return min(_LONGEST_WAIT_S, min(hub.parameters.step_s, hub.parameters.absent_s) / _DEADLINE_DIVISOR)


class Rehearsal:
    """One node's part in the rehearsals of a hub. It does no I/O itself."""

    def __init__(self, me: str, hub_id: bytes, hub: HubDuty | None, regions: Mapping[bytes, RegionDuty]) -> None:
        """`hub` is None unless the node validates the hub. `regions` has its other duties, by the chain's id."""
        self._me = me
        self._hub_id = hub_id
        self._hub = hub
        self._regions = regions
        self._views: Mapping[bytes, View] = {}
        self._vote: Topic | None = None
        self._ends_s = 0.0
        self._drops_s = 0.0
        self._hinted: list[bytes] = []
        """The regions whose votes have become due."""
        self._leading: dict[bytes, _Waiting[None]] = {}
        self._inbox: dict[tuple[bytes, bytes], dict[bytes, Pass]] = {}
        """Each peer's last message, by the chains of sender and recipient. Nobody can be two messages ahead."""
        self._outbox: list[tuple[bytes, Pass]] = []
        self._has_sent = False
        self.is_waiting = False
        """True while one of the node's regions waits for a hint. Any thread may read this."""

    def work(
        self,
        received: Passes,
        views: Mapping[bytes, View],
        absent: Callable[[], frozenset[str]],
        clock_s: Callable[[], float],
    ) -> tuple[Passes, list[bytes]]:
        """Return the messages to send, and the ids of the regions whose votes of round 0 have changed.

        `views` has the states that the duties have followed, by the chain's id. `absent` returns the names of the
        validators that are not connected.
        """
        self._views = views
        for peer, message in received:
            if peer in self._validators(message.source, message.chain_id):
                self._inbox.setdefault((message.source, message.chain_id), {})[peer] = message
        vote = self._follow_hub(clock_s())
        if vote is None:
            return [], []
        waiting = [chain for chain, duty in self._regions.items() if chain in views and duty.awaits_hint(vote)]
        self._join(vote, waiting, absent())
        # A node that leads every chain needs no peer, so only the clock limits this loop.
        self._has_sent = True
        while (now_s := clock_s()) < self._ends_s and self._has_sent:
            self._has_sent = False
            for part in self._leading.values():
                next(part, None)
        ended = [chain for chain in waiting if self._take_hint(vote, chain, is_late=now_s >= self._ends_s)]
        self.is_waiting = len(ended) < len(waiting)
        self._hinted += ended
        if now_s >= self._drops_s:
            # Too few validators may have the hint. Everybody signs the vote without it.
            ended = [chain for chain in self._hinted if chain in views]
            self._hinted = []
            for chain in ended:
                self._regions[chain].take_hint(vote, b"")
        passes = self._outbox
        self._outbox = []
        return passes, ended

    def _follow_hub(self, now_s: float) -> Topic | None:
        """Return the topic of the votes of round 0, while the hub waits for them."""
        books = HubIntervals.of(self._views[self._hub_id])
        running = books.running
        is_open = running is not None and (running.round, running.waiting_for) == (0, Step.VOTE) and books.tree is None
        vote = running.topic if running is not None and is_open else None
        if vote != self._vote:
            self._vote = vote
            self._ends_s = now_s + wait_s(books)
            self._drops_s = self._ends_s + wait_s(books)
            self._hinted = []
            self._leading = {}
            self.is_waiting = False
        return vote

    def _join(self, vote: Topic, waiting: Sequence[bytes], absent: frozenset[str]) -> None:
        """Take up the lead of the hub and of these regions, where this node is a leader."""
        for chain in (*waiting, *([self._hub_id] if self._hub is not None else [])):
            if chain not in self._leading:
                own = self._leaders(chain, absent)
                if own.own not in own.keys:
                    self._leading[chain] = _nothing()
                elif chain == self._hub_id:
                    self._leading[chain] = self._lead_hub(vote, own)
                else:
                    self._leading[chain] = self._lead_region(vote, chain, own, self._leaders(self._hub_id, absent))

    def _take_hint(self, vote: Topic, chain: bytes, *, is_late: bool) -> bool:
        hint = self._vouched(chain, chain, vote)
        if hint is None and not is_late:
            return False
        message = b"" if hint is None else hint.message
        fits = len(message) <= self._views[self._hub_id].sizes.statement_bytes
        self._regions[chain].take_hint(vote, message if fits else b"")
        return True

    # The leaders' parts.

    def _lead_region(self, vote: Topic, chain: bytes, own: _Leaders, hub: _Leaders) -> _Waiting[None]:
        """Answer the hub's leaders until the rounds end. Then send the hint, or an empty message if they fail."""
        duty = self._regions[chain]
        party = duty.understudy(self._views[self._hub_id], self._views[chain], vote)
        round_limit = HubIntervals.of(self._views[self._hub_id]).parameters.round_limit
        votes: list[bytes] = []
        openings: list[bytes] = []
        hint = None
        while (topic := party.awaits) is not None and topic.round <= round_limit:
            asked = replace(topic, step=Step(topic.step - 1))
            message = party.message(asked) or b""
            self._send(Pass(self._hub_id, chain, asked, message), own.own, hub.keys, hub.own)
            try:
                answer = decode_hub_message((yield from self._awaited(self._hub_id, chain, topic)).message)
            except DecodeError:
                break
            if isinstance(answer, Agreed | NextRound) != (topic.step is Step.DECISION):
                break
            if isinstance(answer, Agreed | NextRound):
                votes.append(message)
                openings.append(answer.opening)
            if isinstance(answer, Agreed):
                hint = duty.hinted_vote(vote, votes, openings)
                break
            party.on_hub_message(topic, answer)
        self._send(Pass(chain, chain, vote, hint or b""), own.own, self._validators(chain, chain), own.own)

    def _lead_hub(self, vote: Topic, own: _Leaders) -> _Waiting[None]:
        """Answer the regions' leaders. The first leader of the hub solves each round, and the others check it."""
        assert self._hub is not None, "this node validates the hub"
        party = self._hub.understudy(vote)
        books = HubIntervals.of(self._views[self._hub_id])
        assert books.running is not None, "the hub waits for votes"
        chains = {number: books.chains()[number] for number in books.taking_part(books.running)}
        asked: dict[int, _Vouched] = {}
        while party is not None and (topic := party.awaits) is not None:
            if topic.step not in HUB_STEPS:
                for number, chain in chains.items():
                    asked[number] = yield from self._awaited(chain, self._hub_id, topic)
                party.on_region_messages(topic, {number: one.message for number, one in asked.items()})
                continue
            answer = yield from self._hub_answer(party, topic, own)
            for number, chain in chains.items():
                own_key = self._leaders(chain, frozenset()).own if chain in self._views else b""
                self._send(Pass(chain, self._hub_id, topic, answer), own.own, asked[number].senders, own_key)
            if not answer:
                return
            party.on_hub_message(topic, decode_hub_message(answer))

    def _hub_answer(self, party: HubParty, topic: Topic, own: _Leaders) -> _Waiting[bytes]:
        """Return the hub's message, or an empty one if there is no right one."""
        solver, *checkers = own.keys
        if own.own == solver:
            answer = party.propose(topic) or b""
            self._send(Pass(self._hub_id, self._hub_id, topic, answer), solver, checkers, solver)
            return answer
        while (proposed := self._sent(self._hub_id, self._hub_id, topic).get(solver)) is None:
            yield
        return proposed if party.agrees(topic, proposed) else b""

    # Messages.

    def _send(self, message: Pass, sender: bytes, recipients: Sequence[bytes], own_key: bytes) -> None:
        """Send a message. `own_key` is the key that this node has on the recipients' chain."""
        for recipient in recipients:
            if recipient == own_key:
                self._inbox.setdefault((message.source, message.chain_id), {})[sender] = message
                self._has_sent = True
            else:
                self._outbox.append((recipient, message))

    def _sent(self, source: bytes, chain: bytes, topic: Topic) -> dict[bytes, bytes]:
        """Return the messages on a topic by their senders, in the order of these keys."""
        latest = self._inbox.get((source, chain), {})
        return {peer: latest[peer].message for peer in sorted(latest) if latest[peer].topic == topic}

    def _vouched(self, source: bytes, chain: bytes, topic: Topic) -> _Vouched | None:
        """Return a message that more validators have sent than may be faulty. A region's may differ by rounding."""
        if not (sent := self._sent(source, chain, topic)):
            return None
        validators = self._validators(source, chain)
        for message in sent.values():
            senders = [peer for peer, own in sent.items() if peer in validators and is_same(topic.step, own, message)]
            if len(senders) > max_faulty(len(validators)):
                return _Vouched(message, senders)
        return None

    def _awaited(self, source: bytes, chain: bytes, topic: Topic) -> _Waiting[_Vouched]:
        while (vouched := self._vouched(source, chain, topic)) is None:
            yield
        return vouched

    def _validators(self, source: bytes, chain: bytes) -> Sequence[bytes]:
        """Return the keys that may speak for `source` to `chain`."""
        hub = self._views[self._hub_id]
        if source in (self._hub_id, chain):
            return committee(self._views[source], CURRENT).public_keys if chain in self._views else ()
        if chain != self._hub_id:
            return ()
        chains = HubIntervals.of(hub).escrow.chains
        try:
            return chains.validators(source, chains.epoch(source)).public_keys
        except Rejected:
            return ()

    def _leaders(self, chain: bytes, absent: frozenset[str]) -> _Leaders:
        seated = committee(self._views[chain], CURRENT)
        keys = dict(zip(seated.names, seated.public_keys, strict=True))
        connected = [key for name, key in keys.items() if name not in absent]
        return _Leaders(connected[: max_faulty(len(keys)) + 1], keys.get(self._me, b""))


def _nothing() -> _Waiting[None]:
    yield from ()
