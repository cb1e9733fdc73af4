"""Finds final transactions by digest. The index is a file beside the ledger. The node rebuilds a deleted index."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from coordinator.ledger.formats.receipt import END_OF_BLOCK, Receipt
from coordinator.ledger.storage.index_file import open_index
from coordinator.ledger.storage.store import Store
from gridaccord_base.stamps import Format

_FORMAT = Format("transaction-index")
_TABLE = "places (digest BLOB PRIMARY KEY, height INTEGER, place INTEGER)"


class TransactionIndex:
    """Maps a transaction's digest to the height of its block and the transaction's place in that block.

    Commits do not wait for the disk, because the ledger can restore any rows that a crash loses.
    """

    def __init__(self, path: Path, *, is_checked: bool = False) -> None:
        self._connection = open_index(path, _FORMAT, _TABLE, is_checked=is_checked)

    def catch_up(self, store: Store) -> None:
        """Index all blocks that are missing here."""
        row = self._connection.execute("SELECT height FROM done").fetchone()
        first = max(store.first_height - 1, 0 if row is None else row[0])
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

    def drop_before(self, height: int) -> None:
        """Forget the transactions of blocks that the ledger has dropped."""
        self._connection.execute("DELETE FROM places WHERE height < ?", (height,))

    def find(self, digest: bytes) -> tuple[int, int] | None:
        """Return the height of a final transaction and its place in the block, or None."""
        row: tuple[int, int] | None = self._connection.execute(
            "SELECT height, place FROM places WHERE digest = ?", (digest,)
        ).fetchone()
        return row

    def close(self) -> None:
        """Release the file."""
        self._connection.close()
