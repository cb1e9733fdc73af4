"""Signed messages. An envelope carries the exact bytes of its payload and a signature over

    domain (16 bytes) || chain_id (32 bytes) || type (4 bytes, big-endian) || payload

The domain is a fixed prefix. A signature is valid only for one chain, one type and one encoding of the message.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum

from coordinator.consensus.errors import DecodeError
from coordinator.consensus.signing import Scheme, Signer
from coordinator.ledger.formats.codec import Record
from coordinator.ledger.formats.messages import parse
from coordinator.ledger.formats.sizes import LARGE
from protos.gridaccord.v1 import ledger_pb2 as pb

DOMAIN = b"gridaccord/sign1"
CHAIN_ID_SIZE = 32
ANY_CHAIN = bytes(CHAIN_ID_SIZE)
"""Takes the place of the chain id in a signature that is valid on every chain."""
SIGNATURE_SIZE = 64
PAYLOAD_MAX = LARGE.transaction_bytes
_OVERHEAD_MAX = 128
ENVELOPE_MAX = PAYLOAD_MAX + _OVERHEAD_MAX

assert len(DOMAIN) == 16


class SignedType(IntEnum):
    """The type of a payload. The numeric values are never reassigned."""

    TRANSACTION = 1
    READINGS = 2
    KEY_POSSESSION = 3
    PARTY_REQUEST = 4
    GATEWAY_BATCH = 5
    CONSENT = 6


@dataclass(frozen=True, slots=True)
class Envelope:
    """A payload and its signature. The envelope has no field for the signer, which the caller must identify."""

    type: int
    payload: bytes
    signature: bytes

    def message(self) -> pb.Envelope:
        return pb.Envelope(type=self.type, payload=self.payload, signature=self.signature)

    def encode(self) -> bytes:
        """Encode as protobuf."""
        return self.message().SerializeToString()

    def is_signed_by(self, public_key: bytes, chain_id: bytes, scheme: Scheme) -> bool:
        """Return whether this key signed the payload for this chain."""
        return scheme.verify(public_key, signed_bytes(chain_id, self.type, self.payload), self.signature)


def signed_bytes(chain_id: bytes, signed_type: int, payload: bytes) -> bytes:
    """Return the bytes that a signature covers."""
    assert len(chain_id) == CHAIN_ID_SIZE, f"a chain id of {len(chain_id)} bytes"
    return DOMAIN + chain_id + signed_type.to_bytes(4, "big") + payload


def seal(signer: Signer, chain_id: bytes, signed_type: SignedType, payload: bytes) -> Envelope:
    """Sign a payload."""
    return Envelope(signed_type, payload, signer.sign(signed_bytes(chain_id, signed_type, payload)))


def decode_envelope(data: bytes, signed_type: SignedType) -> Envelope:
    """Decode an envelope. Raises DecodeError if it is malformed or has the wrong type."""
    return checked_envelope(parse(pb.Envelope, data, ENVELOPE_MAX), signed_type)


def checked_envelope(message: pb.Envelope, signed_type: SignedType) -> Envelope:
    """Check the protobuf message of an envelope and convert it. Raises DecodeError."""
    if message.type != signed_type:
        raise DecodeError(f"the envelope has type {message.type}; {signed_type.name} ({signed_type}) is expected")
    if len(message.signature) != SIGNATURE_SIZE:
        raise DecodeError(f"the signature has {len(message.signature)} bytes; it must have {SIGNATURE_SIZE}")
    if len(message.payload) > PAYLOAD_MAX:
        raise DecodeError(f"the payload has {len(message.payload)} bytes; send at most {PAYLOAD_MAX}")
    return Envelope(message.type, message.payload, message.signature)


class Holder(IntEnum):
    """The kind of holder that a key is registered for. The numeric values are never reassigned."""

    PARTICIPANT = 1
    DEVICE = 2


@dataclass(frozen=True, slots=True)
class KeyClaim(Record):
    """A declaration of who holds a new key, signed with that key.

    For a device, the claim also says who registers it and which account it uses. The signature covers all fields.
    Someone who intercepts the claim therefore cannot register the key under another name. A participant's claim leaves
    `registrar` and `account` empty, and is signed for `ANY_CHAIN`. Any validator can therefore use the same claim to
    register the participant on any chain.
    """

    kind: Holder
    name: str
    registrar: str = ""
    account: str = ""


def prove_possession(signer: Signer, chain_id: bytes, claim: KeyClaim) -> bytes:
    """Sign a claim with the new key, and return the signature."""
    return seal(signer, chain_id, SignedType.KEY_POSSESSION, claim.encode()).signature


def possesses(public_key: bytes, chain_id: bytes, claim: KeyClaim, signature: bytes, scheme: Scheme) -> bool:
    """Return whether this key signed the claim."""
    if len(signature) != SIGNATURE_SIZE:
        return False
    return Envelope(SignedType.KEY_POSSESSION, claim.encode(), signature).is_signed_by(public_key, chain_id, scheme)
