"""Collects validators' signatures on statements by exchanging messages between nodes. It does no I/O itself.

Validators take turns. One of them drafts a statement and asks the others to sign it. Each of the others replies with a
signature if it finds the draft correct. Once a quorum has signed, the validator that asked submits the statement.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, field, replace
from typing import ClassVar, Protocol

from coordinator.consensus.errors import DecodeError
from coordinator.consensus.signing import KeyRing, Scheme, Signer
from coordinator.consensus.validators import ValidatorSet
from coordinator.interval.statements.signed import Statement, digest_of
from coordinator.interval.statements.topics import Topic
from coordinator.interval.validator.rehearsal import Pass
from coordinator.ledger.formats.codec import Hash, OneOf, Record, Signature
from coordinator.ledger.formats.sizes import MIB, SMALL, Sizes

ASK_AGAIN_S = 1.0
_REQUESTS = 16
_REQUESTS_BYTES = MIB
"""The room for one validator's requests, besides its longest one. The oldest are dropped first."""


class Author(Protocol):
    """Computes the content (`message`) of this validator's statements, and checks the drafts of other validators."""

    def message(self, topic: Topic) -> bytes | None:
        """Return this validator's message on a topic, or None if it has none."""

    def agrees(self, topic: Topic, message: bytes) -> bool:
        """Return whether this validator would sign the message."""


@dataclass(frozen=True, slots=True)
class SignatureRequest(Record):
    """A validator asks another one to sign a statement for the chain `target`."""

    MAGIC: ClassVar[bytes] = b"\x00"
    target: Hash
    statement: Statement

    def check(self) -> None:
        """Raise DecodeError if the statement already has signatures."""
        if self.statement.signatures:
            raise DecodeError("a request to sign must not contain signatures")

    @property
    def chain_id(self) -> bytes:
        """The chain whose validators sign."""
        return self.statement.chain_id


@dataclass(frozen=True, slots=True)
class SignatureReply(Record):
    """A validator's signature. `chain_id` names the validator's chain, and `digest` identifies the signed message."""

    MAGIC: ClassVar[bytes] = b"\x01"
    target: Hash
    chain_id: Hash
    topic: Topic
    digest: Hash
    signature: Signature


SignatureMessage = SignatureRequest | SignatureReply
PeerMessage = SignatureMessage | Pass
decode_signature_message = OneOf[PeerMessage](SignatureRequest, SignatureReply, Pass).decode
"""Decode a request, a reply, or a message of a rehearsal. Raises DecodeError."""


@dataclass(slots=True)
class _Collection:
    """This validator's own statement, and the signatures on it, keyed by validator index."""

    statement: Statement
    signatures: dict[int, bytes] = field(default_factory=dict)
    asked_s: float = float("-inf")


def _are_too_many(requests: Collection[Statement]) -> bool:
    lengths = [len(request.message) for request in requests]
    return len(lengths) > _REQUESTS or sum(lengths) - max(lengths) > _REQUESTS_BYTES


class SignatureExchange:
    """Collects signatures on one validator's statements for the chain `target`. It also signs the peers' drafts."""

    def __init__(
        self, signer: Signer, scheme: Scheme, target: bytes, sizes: Callable[[], Sizes] = lambda: SMALL
    ) -> None:
        """`sizes` returns the limits that are in force on the target."""
        self._sizes = sizes
        self._ring = KeyRing.of(signer)
        self._signer = signer
        self._scheme = scheme
        self._target = target
        self._requests: dict[bytes, dict[Topic, Statement]] = {}
        self._collections: dict[Topic, _Collection] = {}
        self._validators: ValidatorSet | None = None
        self.fault = ""
        """The reason why this validator's own message cannot be signed; empty if there is none."""

    def receive(self, peer: bytes, message: SignatureMessage) -> None:
        """Process a message from the holder of the key `peer`. Ignore it if the holder is not a validator."""
        index = None if self._validators is None else self._validators.index_of(peer)
        if index is None:
            return
        if isinstance(message, SignatureReply):
            self._add_signature(peer, index, message)
            return
        requests = self._requests.setdefault(peer, {})
        requests.pop(message.statement.topic, None)
        requests[message.statement.topic] = message.statement
        while _are_too_many(requests.values()):
            del requests[next(iter(requests))]

    def _add_signature(self, peer: bytes, index: int, reply: SignatureReply) -> None:
        found = self._collections.get(reply.topic)
        if found is None or index in found.signatures or digest_of(found.statement.message) != reply.digest:
            return
        if self._scheme.verify(peer, found.statement.signed_bytes(self._target), reply.signature):
            found.signatures[index] = reply.signature

    def follow(self, author: Author, due: Collection[Topic], validators: ValidatorSet) -> None:
        """Drop the drafts that are no longer due, are no longer correct, or belong to another epoch."""
        self._validators = validators
        self._signer = self._ring.among(validators.public_keys)
        for topic, found in tuple(self._collections.items()):
            is_current = topic in due and found.statement.epoch == validators.epoch
            if not is_current or not author.agrees(topic, found.statement.message):
                del self._collections[topic]

    def replies(self, author: Author, due: Collection[Topic]) -> Iterator[tuple[bytes, SignatureReply]]:
        """Sign the peers' drafts that are due and correct. Yield each reply with the key of its recipient."""
        validators = self._validators
        if validators is None or validators.index_of(self._signer.public_key) is None:
            return
        for peer, requests in self._requests.items():
            for topic in [topic for topic in requests if topic in due]:
                asked = requests[topic]
                if author.agrees(topic, asked.message):
                    del requests[topic]
                    statement = Statement(validators.chain_id, validators.epoch, topic, asked.message)
                    signature = self._signer.sign(statement.signed_bytes(self._target))
                    digest = digest_of(asked.message)
                    yield peer, SignatureReply(self._target, validators.chain_id, topic, digest, signature)

    def propose(self, author: Author, topic: Topic) -> None:
        """Start to collect signatures on this validator's own message, if it has one."""
        validators = self._validators
        own = None if validators is None else validators.index_of(self._signer.public_key)
        if validators is None or own is None or topic in self._collections:
            return
        message = author.message(topic)
        sizes = self._sizes()
        if message is not None and len(message) > sizes.statement_bytes:
            size = f"the message has {len(message)} bytes, but only {sizes.statement_bytes} are allowed"
            self.fault = f"{topic}: {size}; split this region into several"
        elif message is not None:
            self.fault = ""
            statement = Statement(validators.chain_id, validators.epoch, topic, message)
            signature = self._signer.sign(statement.signed_bytes(self._target))
            self._collections[topic] = _Collection(statement, {own: signature})

    def requests(self, now_s: float) -> Iterator[tuple[bytes, SignatureRequest]]:
        """Yield a request for each missing signature. Requests can be lost, so they are repeated; long ones seldom."""
        if self._validators is None:
            return
        for found in self._collections.values():
            if now_s - found.asked_s < ASK_AGAIN_S * (1 + len(found.statement.message) // MIB):
                continue
            found.asked_s = now_s
            for index, key in enumerate(self._validators.public_keys):
                if index not in found.signatures:
                    yield key, SignatureRequest(self._target, found.statement)

    def complete(self) -> list[Statement]:
        """Return the statements that a quorum has signed, each only once."""
        if self._validators is None:
            return []
        quorum = self._validators.quorum
        done = {topic: found for topic, found in self._collections.items() if len(found.signatures) >= quorum}
        for topic in done:
            del self._collections[topic]
        return [
            replace(found.statement, signatures=tuple(sorted(found.signatures.items())[:quorum]))
            for found in done.values()
        ]
