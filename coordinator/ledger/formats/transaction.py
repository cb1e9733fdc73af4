"""Transactions: signed requests to the ledger.

A transaction's id is the digest of its signed bytes. These bytes travel with their signature in an envelope.
Re-encoding the envelope does not change the digest. A transaction cannot be replayed elsewhere, because the signature
covers the chain's id and the message type. It cannot run twice, because its sequence number must be the signer's next
unused one. No block above `valid_until_height` may contain the transaction. An order that is signed several
times runs only once if it has an `OrderKey`.
"""

from __future__ import annotations

import hashlib
from dataclasses import dataclass

from coordinator.consensus.errors import DecodeError
from coordinator.consensus.signing import Signer
from coordinator.ledger.formats.codec import Hash, Record, remembering
from coordinator.ledger.formats.envelope import (
    ENVELOPE_MAX,
    PAYLOAD_MAX,
    Envelope,
    SignedType,
    decode_envelope,
    seal,
    signed_bytes,
)
from coordinator.ledger.formats.messages import parse
from coordinator.ledger.formats.sizes import Sizes
from protos.gridaccord.v1 import ledger_pb2 as pb

NAME_MAX = 48
_REMEMBERED_BYTES = 2048
"""This includes the letters of feeders."""


@dataclass(frozen=True, slots=True)
class OrderKey(Record):
    """An idempotency key. `name` is the hash of the signer's name for an order, and `fingerprint` that of its purpose.

    The chain compares only names. The fingerprint tells the signer whether it repeats an order, or reuses a name.
    """

    name: Hash
    fingerprint: Hash


@dataclass(frozen=True, slots=True)
class Transaction:
    """The signed part of a transaction. The handler of `kind` decodes `content`."""

    signer: str
    sequence: int
    valid_until_height: int
    kind: str
    content: bytes
    key: OrderKey | None = None

    def encode(self) -> bytes:
        """Encode as protobuf. The result is the payload that is signed."""
        return pb.Transaction(
            signer=self.signer,
            sequence=self.sequence,
            valid_until_height=self.valid_until_height,
            kind=self.kind,
            content=self.content,
            key=None if self.key is None else self.key.encode(),
        ).SerializeToString()


@dataclass(frozen=True, slots=True)
class SignedTransaction:
    """A transaction with its envelope, and the exact bytes of the envelope."""

    transaction: Transaction
    envelope: Envelope
    encoded: bytes

    def digest(self, chain_id: bytes) -> bytes:
        """Return the digest that identifies the transaction: SHA-256 of its signed bytes."""
        return digest_of(chain_id, self.envelope.payload)

    def fits(self, sizes: Sizes) -> bool:
        """Return whether a chain with these limits can carry the transaction."""
        most_bytes = sizes.transaction_bytes
        return len(self.envelope.payload) <= most_bytes and len(self.encoded) <= most_bytes + ENVELOPE_MAX - PAYLOAD_MAX


def decode_transaction(data: bytes) -> SignedTransaction:
    """Decode a signed transaction. Raises DecodeError."""
    return (_remembered if type(data) is bytes and len(data) <= _REMEMBERED_BYTES else _decoded)(data)


def _decoded(data: bytes) -> SignedTransaction:
    envelope = decode_envelope(data, SignedType.TRANSACTION)
    return SignedTransaction(decode_signed_part(envelope.payload), envelope, data)


_remembered = remembering(2**11)(_decoded)
"""A node meets a transaction when it arrives, and again in a block."""


def decode_signed_part(payload: bytes) -> Transaction:
    """Decode the signed part of a transaction. Raises DecodeError."""
    message = parse(pb.Transaction, payload, PAYLOAD_MAX)
    for field, text in (("signer", message.signer), ("kind", message.kind)):
        if not 0 < len(text) <= NAME_MAX:
            raise DecodeError(f"transaction: the {field} has {len(text)} characters; use 1 to {NAME_MAX}")
    key = OrderKey.decode(message.key) if message.HasField("key") else None
    return Transaction(message.signer, message.sequence, message.valid_until_height, message.kind, message.content, key)


def digest_of(chain_id: bytes, payload: bytes) -> bytes:
    """Return the digest that identifies the transaction with this signed part."""
    return hashlib.sha256(signed_bytes(chain_id, SignedType.TRANSACTION, payload)).digest()


def sign_transaction(signer: Signer, chain_id: bytes, transaction: Transaction) -> SignedTransaction:
    """Sign a transaction with its signer's key."""
    envelope = seal(signer, chain_id, SignedType.TRANSACTION, transaction.encode())
    return SignedTransaction(transaction, envelope, envelope.encode())


def sign_unique(signer: Signer, chain_id: bytes, transaction: Transaction, nonce: bytes) -> SignedTransaction:
    """Sign a transaction without a key, so that no equal order gets the same digest. `nonce` has 8 random bytes.

    The nonce is an extra `valid_until_height` in front. Every release ignores it, as protobuf keeps the last value.
    """
    assert transaction.valid_until_height, "protobuf leaves out a zero, which would let the nonce count"
    ignored = pb.Transaction(valid_until_height=int.from_bytes(nonce)).SerializeToString()
    envelope = seal(signer, chain_id, SignedType.TRANSACTION, ignored + transaction.encode())
    return SignedTransaction(transaction, envelope, envelope.encode())
