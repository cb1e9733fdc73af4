"""Remembers valid signatures, so that a transaction or a column of readings is verified only once."""

from __future__ import annotations

import hashlib
import threading

from cachetools import LRUCache

from coordinator.consensus.signing import Scheme

_KEPT = 2**15
"""The cache size, which exceeds the number of transactions that can wait for a block.

Signatures of votes are cached too. A larger cache would not help, because the extra room would only hold old votes.
"""


class RememberedSignatures:
    """A signature scheme that verifies each signature once. Any thread may use it."""

    def __init__(self, scheme: Scheme, kept: int = _KEPT) -> None:
        self._scheme = scheme
        self._valid: LRUCache[bytes, bool] = LRUCache(kept)
        self._lock = threading.Lock()

    def verify(self, public_key: bytes, message: bytes, signature: bytes) -> bool:
        """Return whether the key signed the message."""
        claim = hashlib.sha256(public_key + hashlib.sha256(message).digest() + signature).digest()
        if claim in self._valid:
            return True
        if not self._scheme.verify(public_key, message, signature):
            return False
        with self._lock:
            self._valid[claim] = True
        return True
