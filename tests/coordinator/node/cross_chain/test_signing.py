"""Collecting signatures off-chain, in simulated time, with lost messages and faulty validators."""

from __future__ import annotations

import asyncio
import heapq
import random
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field, replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from coordinator.consensus.errors import DecodeError
from coordinator.consensus.signing import SimulatedScheme, SimulatedSigner
from coordinator.consensus.validators import ValidatorSet, max_faulty
from coordinator.interval.statements.signed import Statement, check_quorum
from coordinator.interval.statements.topics import Interval, Step, Topic
from coordinator.ledger.formats.sizes import MIB, SMALL
from coordinator.node.cross_chain.mailbox import Mailbox
from coordinator.node.cross_chain.signature_exchange import (
    SignatureExchange,
    SignatureMessage,
    SignatureReply,
    SignatureRequest,
    decode_signature_message,
)
from coordinator.node.cross_chain.statement_signer import Agenda, StatementSigner
from coordinator.node.cross_chain.turns import PATIENCE_BLOCKS, Moment

TARGET, SOURCE = b"t" * 32, b"s" * 32
PATIENCE_S, BLOCK_S, TICK_S = 0.4, 0.25, 0.05
TOPIC = Topic(Interval(3600, 3600), Step.RESULT, 0, 1)
SCHEME = SimulatedScheme()


@dataclass(frozen=True)
class Opinion:
    """A validator that accepts every message which begins with `right`."""

    own: bytes | None

    def message(self, _topic: Topic) -> bytes | None:
        """Return the validator's proposal."""
        return self.own

    def agrees(self, _topic: Topic, message: bytes) -> bool:
        """Return the validator's verdict."""
        return message.startswith(b"right")


@dataclass
class Room:
    """The validators of one chain. The last `faulty` ones are silent, or lie."""

    size: int
    seed: int
    loss: float = 0.0
    faulty: int = 0
    lies: bool = False
    now_s: float = 0.0
    brought: list[Statement] = field(default_factory=list)
    _post: list[tuple[float, int, int, int, bytes]] = field(default_factory=list)
    _number: int = 0

    def __post_init__(self) -> None:
        self._random = random.Random(self.seed)
        self.signers = [SimulatedSigner(bytes([number])) for number in range(self.size)]
        self.validators = ValidatorSet(SOURCE, 0, tuple(signer.public_key for signer in self.signers))
        self.names = [f"v{number}" for number in range(self.size)]
        self.statement_signers = [
            StatementSigner(name, SignatureExchange(signer, SCHEME, TARGET), PATIENCE_S, to_hub=True)
            for name, signer in zip(self.names, self.signers, strict=True)
        ]
        self.opinions = [Opinion(f"right {number % 2}".encode()) for number in range(self.size)]

    @property
    def honest(self) -> range:
        """The places of the honest validators."""
        return range(self.size - self.faulty)

    def moment(self) -> Moment:
        """Return the current time and the height of the target."""
        return Moment(self.now_s, int(self.now_s / BLOCK_S), 0)

    def follow(self, *due: Topic) -> None:
        """Notify all validators which topics are due."""
        for place in range(self.size):
            agenda = Agenda(self.opinions[place], due, self.validators, self.names)
            self.statement_signers[place].follow(agenda, self.moment())

    def send(self, sender: int, to: bytes, message: SignatureMessage) -> None:
        """Deliver a message a little later, unless it is lost."""
        if self._random.random() >= self.loss:
            self._number += 1
            place = self.validators.index_of(to)
            assert place is not None
            arrives_s = self.now_s + self._random.uniform(0.01, 0.2)
            heapq.heappush(self._post, (arrives_s, self._number, sender, place, message.encode()))

    def tick(self) -> None:
        """Advance the time, deliver messages and let all validators work."""
        self.now_s += TICK_S
        while self._post and self._post[0][0] <= self.now_s:
            _, _, sender, place, data = heapq.heappop(self._post)
            self.statement_signers[place].receive(self.signers[sender].public_key, decode_signature_message(data))
        for place in self.honest:
            work = self.statement_signers[place].work(self.moment())
            for to, message in work.messages:
                self.send(place, to, message)
            self.brought += work.statements
        for place in range(self.size - self.faulty, self.size):
            for to, message in self._lies(place) if self.lies else ():
                self.send(place, to, message)

    def _lies(self, place: int) -> Iterator[tuple[bytes, SignatureMessage]]:
        signed = Statement(SOURCE, 0, TOPIC, self._random.choice([b"wrong", b"right 0"]))
        noise, digest = self._random.randbytes(64), self._random.randbytes(32)
        for signer in self.signers[: self.size - self.faulty]:
            yield signer.public_key, SignatureRequest(TARGET, replace(signed, message=b"wrong"))
            yield signer.public_key, SignatureReply(TARGET, SOURCE, TOPIC, digest, noise)
            own = self.signers[place].sign(signed.signed_bytes(SOURCE))
            yield signer.public_key, SignatureReply(TARGET, SOURCE, TOPIC, digest, own)

    def until_brought(self, limit_s: float) -> float:
        """Return the seconds until a statement is complete."""
        started_s = self.now_s
        while not self.brought:
            assert self.now_s - started_s < limit_s, f"no statement after {limit_s} s"
            self.tick()
        return self.now_s - started_s


@pytest.mark.heavy
@given(
    size=st.sampled_from([1, 4, 7, 10]),
    seed=st.integers(0, 2**32),
    loss=st.sampled_from([0.0, 0.3]),
    lies=st.booleans(),
)
def test_a_correct_message_is_signed_despite_f_faulty_validators(size: int, seed: int, loss: float, lies: bool) -> None:
    room = Room(size, seed, loss, max_faulty(size), lies)
    room.follow(TOPIC)
    turns = room.faulty + 1
    room.until_brought(turns * max(PATIENCE_S, PATIENCE_BLOCKS * BLOCK_S) + (20.0 if loss else 1.5))
    for statement in room.brought:
        check_quorum(statement, room.validators, TARGET, SCHEME)
        assert statement.message.startswith(b"right")


def test_without_faults_one_validator_submits_a_statement_and_asks_each_other_once() -> None:
    room = Room(4, seed=1)
    room.follow(TOPIC)
    messages = 0
    for _ in range(10):
        before = room._number
        room.tick()
        messages += room._number - before
    assert (len(room.brought), messages) == (1, 6), "three requests and three replies"
    room.follow()
    for _ in range(200):
        room.tick()
    assert len(room.brought) == 1


def test_a_validator_that_lags_signs_once_the_topic_is_due_there() -> None:
    room = Room(4, seed=2, faulty=1)
    room.follow(TOPIC)
    late = next(place for place in room.honest if room.statement_signers[place].work(room.moment()).messages == [])
    room.statement_signers[late].follow(Agenda(room.opinions[late], (), room.validators, room.names), room.moment())
    for _ in range(10):
        room.tick()
    assert room.brought == [], "two of four are no quorum"
    room.statement_signers[late].follow(
        Agenda(room.opinions[late], (TOPIC,), room.validators, room.names), room.moment()
    )
    assert room.until_brought(1.5) < 1.0


def test_a_statement_is_signed_again_if_the_epoch_changes() -> None:
    room = Room(4, seed=3)
    room.follow(TOPIC)
    room.tick()
    room.validators = ValidatorSet(SOURCE, 1, room.validators.public_keys)
    room.follow(TOPIC)
    room.until_brought(3.0)
    assert {statement.epoch for statement in room.brought} == {1}


def test_many_requests_from_one_validator_use_limited_memory() -> None:
    room = Room(4, seed=4)
    room.follow(TOPIC)
    peer, message = room.signers[1].public_key, bytes(SMALL.statement_bytes)
    for number in range(50):
        topic = Topic(TOPIC.interval, Step.SUBMIT, number)
        room.statement_signers[0].receive(peer, SignatureRequest(TARGET, Statement(SOURCE, 0, topic, message)))
    assert len(room.statement_signers[0]._exchange._requests[peer]) <= 2
    stranger = SimulatedSigner(b"stranger").public_key
    room.statement_signers[0].receive(stranger, SignatureRequest(TARGET, Statement(SOURCE, 0, TOPIC, b"right")))
    assert stranger not in room.statement_signers[0]._exchange._requests


def test_a_long_request_is_kept_but_not_a_second_one() -> None:
    room = Room(4, seed=4)
    room.follow(TOPIC)
    peer = room.signers[1].public_key
    for number in range(3):
        topic = Topic(TOPIC.interval, Step.SUBMIT, number)
        room.statement_signers[0].receive(peer, SignatureRequest(TARGET, Statement(SOURCE, 0, topic, bytes(20 * MIB))))
        assert [*room.statement_signers[0]._exchange._requests[peer]] == [topic]


def test_a_message_that_is_too_long_is_reported_and_not_sent() -> None:
    """Regression: the receiver treated the sender as an attacker, and closed the stream that also carries its votes."""
    room = Room(1, seed=5)
    room.opinions = [Opinion(b"right" + bytes(SMALL.statement_bytes))]
    room.follow(TOPIC)
    work = room.statement_signers[0].work(room.moment())
    assert (work.messages, work.statements) == ([], [])
    assert "split this region into several" in room.statement_signers[0].fault


def test_a_mailbox_has_room_for_every_peer() -> None:
    async def fill() -> list[tuple[bytes, SignatureMessage]]:
        mailbox, noise = Mailbox(), SignatureReply(TARGET, SOURCE, TOPIC, bytes(32), bytes(64)).encode()
        for _ in range(5_000):
            await mailbox.receive(b"loud", noise)
        for _ in range(40):
            await mailbox.receive(
                b"heavy", SignatureRequest(TARGET, Statement(SOURCE, 0, TOPIC, bytes(SMALL.statement_bytes))).encode()
            )
        await mailbox.receive(b"quiet", noise)
        return mailbox.take()

    messages = Counter(peer for peer, _ in asyncio.run(fill()))
    assert messages[b"quiet"] == 1
    assert messages[b"loud"] == 1_024
    assert 0 < messages[b"heavy"] < 20


def test_invalid_messages_are_refused() -> None:
    request = SignatureRequest(TARGET, Statement(SOURCE, 0, TOPIC, b"x"))
    reply = SignatureReply(TARGET, SOURCE, TOPIC, bytes(32), bytes(64))
    for message in (request, reply):
        assert decode_signature_message(message.encode()) == message
    signed = SignatureRequest(TARGET, replace(request.statement, signatures=((0, bytes(64)),)))
    for data in (b"", b"\x02" + request.encode()[1:], reply.encode()[:-1], reply.encode() + b"x", signed.encode()):
        with pytest.raises(DecodeError):
            decode_signature_message(data)
