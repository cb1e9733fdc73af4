"""Remembers valid signatures, so that a transaction or a vote is verified only once."""

from __future__ import annotations

import hashlib
from dataclasses import dataclass

from coordinator.consensus.signing import Scheme, Signer

_KEPT = 2**15
"""The size of a generation, which exceeds the number of transactions that can wait for a block."""


class RememberedSignatures:
    """A signature scheme that verifies each recent signature once. Any thread may use it.

    It keeps two generations of signatures. If threads race, the worst result is that a signature is verified again.
    """

    def __init__(self, scheme: Scheme, kept: int = _KEPT) -> None:
        self._scheme = scheme
        self._kept = kept
        self._young: set[bytes] = set()
        self._old: set[bytes] = set()

    def verify(self, public_key: bytes, message: bytes, signature: bytes) -> bool:
        """Return whether the key signed the message."""
        claim = _claim(public_key, message, signature)
        if claim in self._young or claim in self._old:
            return True
        if not self._scheme.verify(public_key, message, signature):
            return False
        self._keep(claim)
        return True

    def sign(self, signer: Signer, message: bytes) -> bytes:
        """Return a signature. It needs no check when it comes back in a certificate or a statement."""
        signature = signer.sign(message)
        self._keep(_claim(signer.public_key, message, signature))
        return signature

    def _keep(self, claim: bytes) -> None:
        if len(self._young) >= self._kept:
            self.age()
        self._young.add(claim)

    def age(self) -> None:
        """Forget the signatures from before the previous call. A quiet chain thus keeps few of them."""
        self._old, self._young = self._young, set()


@dataclass(frozen=True, slots=True)
class RememberingSigner:
    """A signer whose signatures a scheme remembers."""

    signer: Signer
    scheme: RememberedSignatures

    @property
    def public_key(self) -> bytes:
        return self.signer.public_key

    def sign(self, message: bytes) -> bytes:
        return self.scheme.sign(self.signer, message)


def _claim(public_key: bytes, message: bytes, signature: bytes) -> bytes:
    return hashlib.sha256(public_key + hashlib.sha256(message).digest() + signature).digest()
