"""Snapshots: ledgers that begin with a certified state, so that a new node need not execute a chain from genesis.

A snapshot is a ledger file without its old blocks. It keeps the genesis block, the last header of each epoch, and the
recent blocks whose readings can still change a bill. The table `snapshot_state` has the state at the snapshot's height.
A node continues the file like any other ledger, and an audit executes only the blocks after that height.
A node with `retain_days` turns its own ledger into a snapshot every day. There, `snapshot_state` is a view.

No statement here may need memory for all its rows. SQLite keeps the old pages of a statement in memory if the statement
can fail halfway, as DROP TABLE, a plain INSERT and an UPDATE with a function can.
"""

from __future__ import annotations

import sqlite3
import tempfile
from bisect import bisect_left
from contextlib import closing, suppress
from pathlib import Path

from coordinator.ledger.errors import StoreError
from coordinator.ledger.formats.history import peak_places
from coordinator.ledger.formats.records import DEVICE
from coordinator.ledger.machine.boundary import decode_boundary
from coordinator.ledger.machine.readings import reading_rules
from coordinator.ledger.machine.state import LedgerState
from coordinator.ledger.storage.database import (
    SNAPSHOT_TABLE,
    SNAPSHOT_VIEW,
    copy_database,
    has_sheets,
    open_database,
    transaction,
    translate_errors,
)
from coordinator.ledger.storage.files import sync_file, sync_folder
from coordinator.ledger.storage.store import Store

SCRATCH = "ledger.sqlite.snapshot-"
"""Begins the names of the folders with snapshots on their way between nodes. A node removes them when it starts."""
_SMALL_STATE_ENTRIES = 100_000
"""A state up to this size gets new pages at each erasure, which takes under a fifth of a second."""


def window_start_ms(state: LedgerState) -> int:
    """Return the time from which on a validator needs all blocks, because their readings can still be corrected."""
    return _correctable_ms(state) if any(state.tree.items(DEVICE)) else 2**64


def _correctable_ms(state: LedgerState) -> int:
    rules = reading_rules(state.view)
    return state.header.time_ms - 1000 * (rules.late_limit_s + rules.early_limit_s)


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
            # Earlier releases know only this form.
            connection.execute(SNAPSHOT_TABLE)
            connection.execute("INSERT OR FAIL INTO snapshot_state SELECT * FROM state")
        copy_database(whole, target)


def drop_blocks(store: Store, needed_height: int) -> bool:
    """Overwrite the blocks that a snapshot would leave out, all or none. Return whether there were any.

    Call this in the thread that writes the ledger. The write-ahead log keeps copies. Raises StoreError.
    """
    # A chain can get its first meter at any time. The audit then demands a block from before the window.
    first = _first_kept(store, min(needed_height, first_height_from(store, _correctable_ms(store.state)) - 1))
    dropped_heights = range(store.first_height, first)
    if not dropped_heights:
        return False
    with closing(open_database(store.path)) as connection, translate_errors(store.path), transaction(connection):
        renews_state = _state_needs_new_pages(connection, store, first)
        used_pages = _used_pages(connection)
        # SQLite overwrites deleted rows, but not the copies that stay behind when it moves rows between pages.
        # Deleting moves rows, so they become zeros first. Tables that are not in the order of time get new pages.
        for table, column in (("blocks", "payload"), ("receipts", "receipt")):
            zeroing = f"UPDATE {table} SET {column} = zeroblob(length({column})) WHERE height = ?"
            connection.executemany(zeroing, ((height,) for height in dropped_heights))
        _cut(connection, first, store.state.header.height)
        # New blocks fill the room of one day. Only a larger cut is worth a copy of the file.
        is_large = 4 * _used_pages(connection) < 3 * used_pages
        _renew_pages(connection, "reading_rows" if has_sheets(connection) else "readings")
        if renews_state:
            _renew_pages(connection, "state")
        for statement in SNAPSHOT_VIEW.values():
            connection.execute(statement)
    if is_large:
        with suppress(StoreError, OSError):  # The disk may lack room for the copy. The blocks are erased anyway.
            _shrink(store.path)
    return True


def _state_needs_new_pages(connection: sqlite3.Connection, store: Store, first: int) -> bool:
    """Return whether the pages of the state may have copies of entries from the blocks before `first`.

    Schedules and bills leave the state after the window for corrections, and a region keeps blocks for two windows.
    New pages once per window are then enough. That is one day's entries per day, whatever the size of the state.
    """
    is_small = not connection.execute("SELECT 1 FROM state LIMIT 1 OFFSET ?", (_SMALL_STATE_ENTRIES,)).fetchone()
    has_erased = connection.execute("SELECT 1 FROM sqlite_schema WHERE name = 'snapshot_changes'").fetchone()
    if is_small or not has_erased:
        return True
    now_ms = store.state.header.time_ms
    window_ms = now_ms - _correctable_ms(store.state)
    # The first erasure from this time on renews the pages.
    due_ms = now_ms - now_ms % window_ms
    first_kept_ms, last_erasure_ms = (store.headers(at, 1)[0].time_ms for at in (first, store.snapshot_height))
    return not first_kept_ms + window_ms <= due_ms <= last_erasure_ms


def _used_pages(connection: sqlite3.Connection) -> int:
    query = "SELECT page_count - freelist_count FROM pragma_page_count, pragma_freelist_count"
    return int(connection.execute(query).fetchone()[0])


def _renew_pages(connection: sqlite3.Connection, table: str) -> None:
    """Copy a table and its indices to new pages, and overwrite the old ones."""
    execute = connection.execute
    query = "SELECT name, sql FROM sqlite_schema WHERE tbl_name = ? AND sql IS NOT NULL ORDER BY type = 'index'"
    definitions = dict(execute(query, (table,)))
    for index in definitions.keys() - {table}:
        execute(f"DROP INDEX {index}")
    execute("PRAGMA legacy_alter_table = ON")  # Views then keep the name of the table.
    execute(f"ALTER TABLE {table} RENAME TO old_pages")
    for statement in definitions.values():
        execute(statement)
    execute(f"INSERT OR FAIL INTO {table} SELECT * FROM old_pages")
    _drop(connection, "old_pages")


def _drop(connection: sqlite3.Connection, name: str) -> None:
    """Drop a table, view or trigger, if the ledger has it."""
    for (kind,) in connection.execute("SELECT type FROM sqlite_schema WHERE name = ?", (name,)).fetchall():
        if kind == "table":
            connection.execute(f"DELETE FROM {name}")
        connection.execute(f"DROP {kind} {name}")


def _shrink(ledger: Path) -> None:
    """Give the free pages back to the disk. VACUUM would copy the ledger through memory or the temporary folder."""
    with tempfile.TemporaryDirectory(prefix=SCRATCH, dir=ledger.parent) as folder:
        copy = Path(folder) / ledger.name
        copy_database(ledger, copy)
        with closing(open_database(copy)) as new, closing(open_database(ledger)) as old, translate_errors(ledger):
            new.backup(old)


def check_continuation(snapshot: Path, ledger: Path) -> None:
    """Raise StoreError unless an audited snapshot can replace a ledger. It must have the ledger's last whole epoch."""
    with closing(open_database(snapshot)) as new, closing(open_database(ledger, read_only=True)) as old:
        if new.execute("PRAGMA page_size").fetchall() != old.execute("PRAGMA page_size").fetchall():
            raise StoreError("its pages have another size than those of this node's ledger")
        for epoch, own in old.execute("SELECT epoch, boundary FROM boundaries ORDER BY epoch DESC LIMIT 1"):
            row = new.execute("SELECT boundary FROM boundaries WHERE epoch = ?", (epoch,)).fetchone()
            if row is None or decode_boundary(row[0]).header != decode_boundary(own).header:
                raise StoreError(f"it does not continue epoch {epoch} of this node's ledger")


def continue_from(snapshot: Path, ledger: Path, *, keeps_old: bool) -> bool:
    """Write a checked snapshot over a closed ledger, in one transaction. Return False if the ledger is as far already.

    With `keeps_old`, the ledger's blocks stay in a file beside it. Raises StoreError.
    """
    with closing(open_database(snapshot)) as new, closing(open_database(ledger)) as old, translate_errors(ledger):
        new_height, old_height = (file.execute("SELECT max(height) FROM blocks").fetchone()[0] for file in (new, old))
        if new_height <= old_height:
            return False
        if keeps_old and old_height:
            copy = snapshot.with_name("old")
            copy_database(ledger, copy)
            with copy.open("rb") as stream:
                sync_file(stream.fileno())
            sync_folder(copy.replace(f"{ledger}.until-{old_height}"))
        new.backup(old)
    return True


def first_height_from(store: Store, time_ms: int) -> int:
    """Return the height of the first stored block at or after a time. If there is none, it is the next height."""
    heights = range(store.first_height, store.state.header.height + 1)
    return heights.start + bisect_left(heights, time_ms, key=lambda height: store.headers(height, 1)[0].time_ms)


def _first_kept(store: Store, needed_height: int | None) -> int:
    # One block from before the window proves that no block of the window is missing.
    wanted = (first_height_from(store, window_start_ms(store.state)) - 1, store.oldest_readings_height, needed_height)
    return max(store.first_height, min(height for height in wanted if height is not None))


def _cut(connection: sqlite3.Connection, first: int, height: int) -> None:
    """Delete the blocks between genesis and `first`, and begin a snapshot. The caller adds `snapshot_state`."""
    execute = connection.execute
    for table in ("blocks", "certificates", "receipts"):
        execute(f"DELETE FROM {table} WHERE height > 0 AND height < ?", (first,))
    kept = ", ".join(f"({level}, {place})" for level, place in ((0, 0), *peak_places(first)))
    execute(f"DELETE FROM history_nodes WHERE (place + 1) << level <= ? AND (level, place) NOT IN ({kept})", (first,))
    for name in reversed(SNAPSHOT_VIEW):
        _drop(connection, name)
    execute("INSERT OR REPLACE INTO meta VALUES ('snapshot', ?)", (height.to_bytes(8, "big"),))
