"""Finds final transactions by digest. The index is a file beside the ledger. The node rebuilds a deleted index."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from coordinator.ledger.formats.receipt import END_OF_BLOCK, Receipt
from coordinator.ledger.storage.database import open_sqlite
from coordinator.ledger.storage.store import Store
from coordinator.runtime import runtime
from gridaccord_base.stamps import Format

_FORMAT = Format("transaction-index")


class TransactionIndex:
    """Maps a transaction's digest to the height of its block and the transaction's place in that block.

    Writes are not synced to disk, because the ledger can restore any rows that a crash loses.
    """

    def __init__(self, path: Path) -> None:
        self._connection = open_sqlite(path)
        _FORMAT.stamp_database(self._connection, path)
        path.chmod(0o600)
        for statement in (
            f"PRAGMA journal_mode = {runtime().journal_mode}",
            "PRAGMA synchronous = OFF",
            "PRAGMA cache_size = 16",
            "CREATE TABLE IF NOT EXISTS places (digest BLOB PRIMARY KEY, height INTEGER, place INTEGER) WITHOUT ROWID",
            "CREATE TABLE IF NOT EXISTS done (one INTEGER PRIMARY KEY CHECK (one = 1), height INTEGER)",
        ):
            self._connection.execute(statement)

    def catch_up(self, store: Store) -> None:
        """Index all blocks that are missing here."""
        row = self._connection.execute("SELECT height FROM done").fetchone()
        first = store.first_height - 1 if row is None else row[0]
        tip = store.state.header.height
        for height in range(first + 1, tip + 1):
            self.add(height, store.receipts(height))
        self._connection.execute("INSERT OR REPLACE INTO done VALUES (1, ?)", (tip,))

    def add(self, height: int, receipts: Sequence[Receipt]) -> None:
        """Index a block."""
        rows = [(one.transaction, height, one.place) for one in receipts if one.transaction != END_OF_BLOCK]
        if not rows:
            return
        execute = self._connection.execute
        execute("BEGIN")
        self._connection.executemany("INSERT OR REPLACE INTO places VALUES (?, ?, ?)", rows)
        execute("INSERT OR REPLACE INTO done VALUES (1, ?)", (height,))
        execute("COMMIT")

    def find(self, digest: bytes) -> tuple[int, int] | None:
        """Return the height of a final transaction and its place in the block, or None."""
        row: tuple[int, int] | None = self._connection.execute(
            "SELECT height, place FROM places WHERE digest = ?", (digest,)
        ).fetchone()
        return row

    def close(self) -> None:
        """Release the file."""
        self._connection.close()
