"""The bytes that a vote signs, and the schemes that sign and verify them.

All nodes must agree on which signatures are valid. Otherwise one node would accept a certificate that others reject.
All nodes therefore verify with libsodium. This library rejects non-canonical encodings. It also rejects weak keys and
nonces (curve points of small order). Ed25519 libraries disagree on such edge cases. The test suite ed25519-speccheck
has 12 borderline signatures, and libsodium rejects all but the fourth. Libsodium is also twice as fast as OpenSSL.

Signatures must be deterministic: a validator that signs a recorded vote again after a restart must produce the same
bytes.
"""

from __future__ import annotations

import enum
import hashlib
import struct
from collections.abc import Container
from dataclasses import dataclass
from typing import Protocol

from nacl.bindings import crypto_sign, crypto_sign_open, crypto_sign_seed_keypair
from nacl.exceptions import BadSignatureError

from coordinator.consensus.wire import HASH_BYTES, SIGNATURE_BYTES, ZERO_HASH

_FORMAT = struct.Struct(">40s32sQQQ32s")


class VoteKind(enum.IntEnum):
    """The kinds of votes, with their numbers in the encoding.

    NOTARIZE accepts a proposed block. NULLIFY gives up a view. FINALIZE asks to make a block final, after a quorum has
    notarized the block.
    """

    NOTARIZE = 1
    NULLIFY = 2
    FINALIZE = 3


_DOMAINS = {kind: f"gridaccord/consensus/v1/{kind.name.lower()}".encode() for kind in VoteKind}


def vote_bytes(kind: VoteKind, chain_id: bytes, epoch: int, view: int, parent_view: int, digest: bytes) -> bytes:
    """Return the bytes that a vote signs.

    A nullify vote names no block, so its digest is zero and its parent view is 0.
    """
    assert kind is not VoteKind.NULLIFY or (parent_view == 0 and digest == ZERO_HASH), "a nullify vote names no block"
    return _FORMAT.pack(_DOMAINS[kind], chain_id, epoch, view, parent_view, digest)


class Scheme(Protocol):
    """Verifies signatures."""

    def verify(self, public_key: bytes, message: bytes, signature: bytes) -> bool:
        """Return True if the key signed the message."""
        ...


class Signer(Protocol):
    """Signs with the key of one validator. The same message always gives the same signature.

    A signer may raise an exception for a message that it must not sign.
    """

    @property
    def public_key(self) -> bytes:
        """The 32-byte public key."""
        ...

    def sign(self, message: bytes) -> bytes:
        """Return the 64-byte signature."""
        ...


@dataclass(frozen=True, slots=True)
class KeyRing:
    """All keys that one validator has had, oldest first. As a `Signer`, the ring uses the newest key.

    Each chain takes up a new key at its own moment, so the validator chooses with `among`.
    """

    signers: tuple[Signer, ...]

    @staticmethod
    def of(signer: Signer) -> KeyRing:
        """Return the signer if it is a ring, and else a ring of this one key."""
        return signer if isinstance(signer, KeyRing) else KeyRing((signer,))

    @property
    def public_keys(self) -> tuple[bytes, ...]:
        return tuple(signer.public_key for signer in self.signers)

    @property
    def first_key(self) -> bytes:
        """The key that names the validator in its records of votes. One record thus guards all its keys."""
        return self.signers[0].public_key

    @property
    def public_key(self) -> bytes:
        return self.signers[-1].public_key

    def sign(self, message: bytes) -> bytes:
        return self.signers[-1].sign(message)

    def among(self, public_keys: Container[bytes]) -> Signer:
        """Return the oldest signer that has one of these keys, or else the newest signer."""
        return next((signer for signer in self.signers if signer.public_key in public_keys), self.signers[-1])


class Ed25519Scheme:
    """Verifies Ed25519 signatures with libsodium."""

    def verify(self, public_key: bytes, message: bytes, signature: bytes) -> bool:
        if len(signature) != SIGNATURE_BYTES or len(public_key) != HASH_BYTES:
            return False
        try:
            crypto_sign_open(signature + message, public_key)
        except BadSignatureError:
            return False
        return True


class Ed25519Signer:
    """Signs with an Ed25519 key that is held in memory."""

    def __init__(self, seed: bytes) -> None:
        self._public_key, self._secret_key = crypto_sign_seed_keypair(seed)

    @property
    def public_key(self) -> bytes:
        return self._public_key

    def sign(self, message: bytes) -> bytes:
        return crypto_sign(message, self._secret_key)[:SIGNATURE_BYTES]


class SimulatedScheme:
    """Verifies simulated signatures: fast, insecure, and only for simulators.

    A signature is a hash keyed by the public key, so anybody can forge it.
    """

    def verify(self, public_key: bytes, message: bytes, signature: bytes) -> bool:
        return signature == hashlib.blake2b(message, key=public_key).digest()


class SimulatedSigner:
    """Signs for `SimulatedScheme`."""

    def __init__(self, seed: bytes) -> None:
        self._public_key = hashlib.sha256(b"simulated" + seed).digest()

    @property
    def public_key(self) -> bytes:
        return self._public_key

    def sign(self, message: bytes) -> bytes:
        return hashlib.blake2b(message, key=self._public_key).digest()
