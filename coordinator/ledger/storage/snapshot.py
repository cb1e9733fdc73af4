"""Snapshots: ledgers that begin with a certified state, so that a new node need not execute a chain from genesis.

A snapshot is a ledger file without its old blocks. It keeps the genesis block, the last header of each epoch, and the
recent blocks whose readings can still change a bill. The table `snapshot_state` has the state at the snapshot's height.
A node continues the file like any other ledger, and an audit executes only the blocks after that height.
"""

from __future__ import annotations

import sqlite3
import tempfile
from bisect import bisect_left
from contextlib import closing
from pathlib import Path

from coordinator.ledger.formats.history import peak_places
from coordinator.ledger.formats.records import DEVICE
from coordinator.ledger.machine.readings import reading_rules
from coordinator.ledger.machine.state import LedgerState
from coordinator.ledger.storage.database import (
    SNAPSHOT_TABLE,
    copy_database,
    open_database,
    transaction,
    translate_errors,
)
from coordinator.ledger.storage.store import Store


def window_start_ms(state: LedgerState) -> int:
    """Return the time from which on a validator needs all blocks, because their readings can still be corrected."""
    rules, has_meters = reading_rules(state.view), any(state.tree.items(DEVICE))
    return state.header.time_ms - 1000 * (rules.late_limit_s + rules.early_limit_s) if has_meters else 2**64


def write_snapshot(ledger: Path, target: Path, needed_height: int | None = None) -> None:
    """Write a snapshot of a ledger's last block to a new private file. A node may be running. Raises StoreError.

    The snapshot also keeps all blocks from `needed_height` on. The ledger must have a block after genesis.
    """
    with tempfile.TemporaryDirectory(".unfinished", target.name, target.parent) as folder:
        whole = Path(folder) / ledger.name
        copy_database(ledger, whole)
        with Store.open(whole, read_only=True) as store:
            height, first = store.state.header.height, _first_kept(store, needed_height)
        with closing(open_database(whole)) as connection, translate_errors(whole), transaction(connection):
            _cut(connection, first, height)
        copy_database(whole, target)


def _first_kept(store: Store, needed_height: int | None) -> int:
    heights = range(store.first_height, store.state.header.height + 1)
    older = bisect_left(heights, window_start_ms(store.state), key=lambda height: store.headers(height, 1)[0].time_ms)
    # One block from before the window proves that no block of the window is missing.
    wanted = (heights.start + older - 1, store.oldest_readings_height, needed_height)
    return max(heights.start, min(height for height in wanted if height is not None))


def _cut(connection: sqlite3.Connection, first: int, height: int) -> None:
    """Delete the blocks between genesis and `first`, and mark the last state as that of the snapshot."""
    execute = connection.execute
    for table in ("blocks", "certificates", "receipts"):
        execute(f"DELETE FROM {table} WHERE height > 0 AND height < ?", (first,))
    kept = ", ".join(f"({level}, {place})" for level, place in ((0, 0), *peak_places(first)))
    execute(f"DELETE FROM history_nodes WHERE (place + 1) << level <= ? AND (level, place) NOT IN ({kept})", (first,))
    execute("DROP TABLE IF EXISTS snapshot_state")
    execute(SNAPSHOT_TABLE)
    execute("INSERT INTO snapshot_state SELECT key, value FROM state")
    execute("INSERT OR REPLACE INTO meta VALUES ('snapshot', ?)", (height.to_bytes(8, "big"),))
