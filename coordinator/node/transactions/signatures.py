"""Remembers valid signatures, so that a transaction or a vote is verified only once."""

from __future__ import annotations

import hashlib

from coordinator.consensus.signing import Scheme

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
        claim = hashlib.sha256(public_key + hashlib.sha256(message).digest() + signature).digest()
        if claim in self._young or claim in self._old:
            return True
        if not self._scheme.verify(public_key, message, signature):
            return False
        if len(self._young) >= self._kept:
            self.age()
        self._young.add(claim)
        return True

    def age(self) -> None:
        """Forget the signatures from before the previous call. A quiet chain thus keeps few of them."""
        self._old, self._young = self._young, set()
