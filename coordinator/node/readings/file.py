"""Stores batches of readings in a file beside the ledger, until their hashes are in a final block.

The node writes a batch to this file before it votes for a block that refers to the batch. Once that block is final, the
readings are in the ledger. A node that has lost this file fetches the batches it needs from its peers again.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

from coordinator.ledger.storage.database import make_durable, open_sqlite, transaction, translate_errors
from gridaccord_base.stamps import Format

_FORMAT = Format("batches")


class BatchFile:
    """Stores encoded batches, keyed by their Merkle root. Each thread needs its own object."""

    def __init__(self, path: Path) -> None:
        """Open or create the file. Raises StoreError."""
        self._path = path
        with translate_errors(path):
            self._connection = open_sqlite(path)
            _FORMAT.stamp_database(self._connection, path)
            path.chmod(0o600)
            make_durable(self._connection, path)
            for statement in (
                "PRAGMA cache_size = 16",
                "CREATE TABLE IF NOT EXISTS batches"
                " (root BLOB PRIMARY KEY, height INTEGER NOT NULL, encoded BLOB NOT NULL) STRICT",
            ):
                self._connection.execute(statement)

    def put(self, root: bytes, encoded: bytes, height: int) -> None:
        """Store a batch, with the chain's height at the time of its arrival. Return once it is safely on disk."""
        with translate_errors(self._path), transaction(self._connection):
            self._connection.execute("INSERT OR REPLACE INTO batches VALUES (?, ?, ?)", (root, height, encoded))

    def get(self, root: bytes) -> bytes | None:
        """Return a batch, or None if it is not here."""
        with translate_errors(self._path):
            row = self._connection.execute("SELECT encoded FROM batches WHERE root = ?", (root,)).fetchone()
        return None if row is None else bytes(row[0])

    def sizes(self) -> Mapping[bytes, int]:
        """Return the sizes of all batches by root."""
        with translate_errors(self._path):
            return dict(self._connection.execute("SELECT root, length(encoded) FROM batches"))

    def drop(self, roots: Iterable[bytes]) -> None:
        """Delete these batches."""
        with translate_errors(self._path), transaction(self._connection):
            self._connection.executemany("DELETE FROM batches WHERE root = ?", ((root,) for root in roots))

    def before(self, height: int) -> Sequence[bytes]:
        """Return the roots of the batches that arrived before this height."""
        with translate_errors(self._path):
            return [
                root for (root,) in self._connection.execute("SELECT root FROM batches WHERE height < ?", (height,))
            ]

    def close(self) -> None:
        """Release the file."""
        self._connection.close()
