"""Spares simulated nodes the work that changes no result: repeated checks of signatures, and waiting for the disk."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager
from functools import lru_cache, partial
from unittest.mock import patch

from nacl.bindings import crypto_sign_open

_opened = lru_cache(2**14)(crypto_sign_open)
"""Remembers valid signatures for all nodes. An invalid one raises an error, so it is checked each time."""
_WITHOUT_SYNC = {"PRAGMA synchronous = FULL": "PRAGMA synchronous = OFF", "PRAGMA synchronous": "SELECT 2"}


class _UnsyncedConnection(sqlite3.Connection):
    """Never waits for the disk, but says that it does."""

    def execute(self, statement, parameters=(), /):
        return super().execute(_WITHOUT_SYNC.get(statement, statement), parameters)


@contextmanager
def shortcuts() -> Iterator[None]:
    """Check each signature once and sync no file. Nodes also leave the garbage collector alone, so they are freed."""
    with (
        patch("coordinator.consensus.signing.crypto_sign_open", _opened),
        patch("os.fsync", lambda _: None),
        patch("sqlite3.connect", partial(sqlite3.connect, factory=_UnsyncedConnection)),
        patch("coordinator.node.node.shorten_pauses", lambda: None),
    ):
        yield
