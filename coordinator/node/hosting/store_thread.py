"""Reads a chain's durable ledger, and an index file beside it, in a separate thread."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import nullcontext
from typing import Protocol

from coordinator.ledger.storage.database import open_database, snapshot
from coordinator.ledger.storage.store import Store
from coordinator.node.hosting.final_chain import Ledger
from coordinator.runtime import runtime


class Index(Protocol):
    """An index of the ledger, in a file beside it."""

    def close(self) -> None:
        """Release the file."""


class StoreThread[IndexT: Index]:
    """Reads the ledger. All methods except `submit`, `read` and `close` run in the thread."""

    _store: Store
    _index: IndexT

    def __init__(self, ledger: Ledger, name: str, make_index: Callable[[Store], IndexT]) -> None:
        self._ledger = ledger
        self._make_index = make_index
        self._thread = runtime().new_thread(name)

    def submit[T](self, call: Callable[..., T], *arguments: object) -> Future[T]:
        """Run a method in the thread."""
        return self._thread.submit(self._call, call, *arguments)

    def _call[T](self, call: Callable[..., T], *arguments: object) -> T:
        # The writer may drop old blocks between two queries of the call.
        with snapshot(self._connection) if hasattr(self, "_store") else nullcontext():
            return call(*arguments)

    async def read[T](self, call: Callable[..., T], *arguments: object) -> T:
        """Call a function in the thread, with the ledger as its first argument."""
        return await asyncio.wrap_future(self.submit(lambda: call(self._now(), *arguments)))

    def open(self) -> None:
        """Open the ledger and its index. Raises StoreError."""
        kept = self._ledger.store
        self._connection = open_database(kept.path, read_only=True)
        self._store = Store(kept.path, self._connection, kept.genesis, kept.state)
        self._index = self._make_index(self._store)

    def close(self) -> None:
        """Release the files."""
        self._thread.submit(self._close).result()
        self._thread.shutdown()

    def _close(self) -> None:
        for part in ("_store", "_index"):
            if hasattr(self, part):
                getattr(self, part).close()

    def _now(self) -> Store:
        """Return the ledger at its last durable block."""
        self._store.state = self._ledger.store.state
        return self._store
