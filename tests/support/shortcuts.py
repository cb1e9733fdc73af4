"""Spares a test the work that changes no result: repeated checks of signatures, and waiting for the disk."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import lru_cache
from unittest.mock import patch

from nacl.bindings import crypto_sign_open

from coordinator.runtime import Runtime

_opened = lru_cache(2**14)(crypto_sign_open)
"""Remembers valid signatures. An invalid one raises an error, so it is checked each time."""


@contextmanager
def shortcuts() -> Iterator[None]:
    """Check each signature once, also in commands and audits, and sync no file."""
    with patch("coordinator.consensus.signing.crypto_sign_open", _opened), patch.object(Runtime, "syncs_files", False):
        yield
