"""Opens an index beside a ledger. The ledger has all its data, so a damaged index simply begins again."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from pathlib import Path

from coordinator.ledger.errors import StoreCorrupt
from coordinator.ledger.storage.database import open_sqlite, translate_errors
from coordinator.runtime import runtime
from gridaccord_base.stamps import Format


def open_index(path: Path, stamp: Format, table: str, *, is_checked: bool = False) -> sqlite3.Connection:
    """Open an index with the table of this definition. Its table `done` has the height of the last indexed block.

    With `is_checked`, another connection has the file open, and has searched it for damage.
    """
    if not is_checked and path.exists() and _is_damaged(path):
        for ending in ("-wal", "-shm", ""):
            Path(f"{path}{ending}").unlink(missing_ok=True)
    connection = open_sqlite(path)
    stamp.stamp_database(connection, path)
    path.chmod(0o600)
    for statement in (
        f"PRAGMA journal_mode = {runtime().journal_mode}",
        # With NORMAL, a power cut can lose the last commits, but cannot damage the file.
        f"PRAGMA synchronous = {'NORMAL' if runtime().syncs_files else 'OFF'}",
        "PRAGMA cache_size = 16",
        f"CREATE TABLE IF NOT EXISTS {table} WITHOUT ROWID",
        "CREATE TABLE IF NOT EXISTS done (one INTEGER PRIMARY KEY CHECK (one = 1), height INTEGER)",
    ):
        connection.execute(statement)
    return connection


def _is_damaged(path: Path) -> bool:
    try:
        with translate_errors(path), closing(open_sqlite(path)) as connection:
            return connection.execute("PRAGMA quick_check(1)").fetchall() != [("ok",)]
    except StoreCorrupt:
        return True
