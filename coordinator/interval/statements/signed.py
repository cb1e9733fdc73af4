"""A statement: a message on a topic, signed by a quorum of a chain's validators.

Validators compute optima, boundary states and schedules with floats. A replicated state machine cannot repeat such
computations exactly. Therefore one validator proposes its message, and the others check and sign it off-chain. One
transaction brings the message and the signatures to the chain. The state machine checks only the signatures, the order
of statements, and rules that need no floats.

A signature confirms that a message is correct, but not that it is the only correct one. A quorum can sign two different
messages on the same topic if both are correct. The chain accepts the one that arrives first.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Annotated

from coordinator.consensus.errors import DecodeError
from coordinator.consensus.signing import Scheme
from coordinator.consensus.validators import MAX_VALIDATORS, ValidatorSet
from coordinator.interval.statements.topics import Topic
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.block import Block, decode_payload
from coordinator.ledger.formats.codec import Hash, Height, Long, Record, Signature, Size, Uint32, check_ascending
from coordinator.ledger.formats.receipt import DONE, Receipt
from coordinator.ledger.formats.sizes import LARGE, sizes_of

STATEMENT = "statement"
"""Kind of the transaction that carries a statement."""
MESSAGE_MAX = LARGE.statement_bytes
_DOMAIN = b"gridaccord/v1/interval/statement"


def digest_of(message: bytes) -> bytes:
    """Return the hash by which signatures and records identify a message."""
    return hashlib.sha256(message).digest()


@dataclass(frozen=True, slots=True)
class Statement(Record):
    """A message and its signatures by validators of `chain_id` in `epoch`.

    Each signature comes with the index of its signer in the validator set.
    """

    chain_id: Hash
    epoch: Height
    topic: Topic
    message: Long
    signatures: Annotated[tuple[tuple[Uint32, Signature], ...], Size(0, MAX_VALIDATORS)] = ()

    def check(self) -> None:
        """Raise DecodeError if signatures are out of order, or if the message is too long for a transaction."""
        check_ascending([place for place, _ in self.signatures], "the places of signers")
        if len(self.message) > MESSAGE_MAX:
            raise DecodeError(f"the message has {len(self.message)} bytes; send at most {MESSAGE_MAX}")

    def signed_bytes(self, target: bytes) -> bytes:
        """Return the bytes that a validator signs. The signature is valid only on the chain with the id `target`."""
        digest = digest_of(self.message)
        return _DOMAIN + _Signed(target, self.chain_id, self.epoch, self.topic, digest).encode()


@dataclass(frozen=True, slots=True)
class _Signed(Record):
    target: Hash
    chain_id: Hash
    epoch: Height
    topic: Topic
    digest: Hash


def read_statement(content: bytes, version: int) -> Statement:
    """Decode a statement for a chain with this protocol version. Raises DecodeError."""
    statement = Statement.decode(content)
    if len(statement.message) > (most_bytes := sizes_of(version).statement_bytes):
        raise DecodeError(f"the message has {len(statement.message)} bytes; send at most {most_bytes}")
    return statement


def check_quorum(statement: Statement, validators: ValidatorSet, target: bytes, scheme: Scheme) -> None:
    """Raise Rejected unless a quorum of these validators has signed the statement for the chain `target`."""
    if (statement.chain_id, statement.epoch) != (validators.chain_id, validators.epoch):
        raise Rejected(
            "other_epoch", f"the signatures are from epoch {statement.epoch}; sign again in epoch {validators.epoch}"
        )
    if len(statement.signatures) < validators.quorum:
        raise Rejected(
            "no_quorum", f"the statement has {len(statement.signatures)} signatures; a quorum needs {validators.quorum}"
        )
    signed = statement.signed_bytes(target)
    for place, signature in statement.signatures:
        if place >= validators.size or not scheme.verify(validators.public_keys[place], signed, signature):
            raise Rejected("bad_signature", f"{statement.topic}: the signature of validator {place} is not valid")


def statements_in(block: Block, receipts: Sequence[Receipt]) -> Iterator[tuple[Statement, Receipt]]:
    """Yield the statements that the chain accepted in this block, in their order, each with its receipt."""
    for signed, receipt in zip(decode_payload(block.payload), receipts, strict=False):
        if signed.transaction.kind == STATEMENT and receipt.code == DONE:
            yield Statement.decode(signed.transaction.content), receipt
