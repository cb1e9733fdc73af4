"""Meter readings in the ledger's file. Blocks contain only hashes of them, so old readings can be deleted."""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import islice
from typing import Any

from coordinator.ledger.errors import InvalidReadings, StoreCorrupt
from coordinator.ledger.formats.codec import INT64_MAX
from coordinator.ledger.formats.merkle import SALT_SIZE
from coordinator.ledger.formats.transaction import NAME_MAX
from coordinator.ledger.machine.readings import COLUMN_READINGS_MAX, Column, MeterBatch, Reading, SignedColumn

_READING = "device, start_s, duration_s, version, clock_ms, register_wh"
_BEFORE = (
    f"SELECT {_READING} FROM readings WHERE device = ? AND start_s < ? ORDER BY start_s DESC, version DESC LIMIT 1"
)
_BETWEEN = (
    f"SELECT {_READING} FROM readings WHERE device = ? AND start_s >= ? AND start_s < ? ORDER BY start_s, version"
)
_FIRST_AFTER = "SELECT start_s FROM readings WHERE device = ? AND start_s >= ? ORDER BY start_s LIMIT 1"
_EACH_DEVICE = (
    "SELECT '[' || coalesce(group_concat((SELECT json_array({columns}) FROM readings"
    " WHERE device = asked.value AND +height <= :height AND {choice} LIMIT 1)), '') || ']'"
    " FROM json_each(:devices) AS asked"
)
"""Finds one reading of each device, and returns them all as one JSON text.

Python's interpreter lock is released and taken again for every row of a result. That is slow if other threads are busy.
"""
_LAST = "ORDER BY start_s DESC, version DESC"
_MARK = "device, start_s + duration_s, register_wh"
_NEWEST = _EACH_DEVICE.format(columns=_READING, choice=f"TRUE {_LAST}")
_UP_TO = _EACH_DEVICE.format(columns=_MARK, choice=f"start_s < :at_s AND start_s + duration_s <= :at_s {_LAST}")
_FROM = _EACH_DEVICE.format(
    columns=_MARK,
    choice="start_s >= coalesce((SELECT max(start_s) FROM readings WHERE device = asked.value AND start_s < :at_s), 0)"
    " AND start_s + duration_s >= :at_s ORDER BY start_s, version DESC",
)
_ROWS_AT_ONCE = (256, 16, 1)
"""The numbers of rows in one INSERT. There are few, because SQLite keeps a compiled statement for each."""
_LATEST = f"SELECT {_READING} FROM readings WHERE device = ? AND start_s = ? ORDER BY version DESC LIMIT 1"


class StoredReadings:
    """The `readings.ReadingIndex` of a ledger's file. The caller must open an SQL transaction before it writes."""

    def __init__(self, connection: sqlite3.Connection) -> None:
        self._connection = connection

    def before(self, device: str, start_s: int) -> Reading | None:
        """Return a device's last reading whose interval starts before `start_s`, or None."""
        row = self._connection.execute(_BEFORE, (device, start_s)).fetchone()
        return None if row is None else Reading(*row)

    def between(self, device: str, start_s: int, end_s: int) -> Sequence[Reading]:
        """Return the latest version of each reading whose interval starts in [start_s, end_s), in order."""
        rows = self._connection.execute(_BETWEEN, (device, start_s, end_s))
        return list({row[1]: Reading(*row) for row in rows}.values())

    def after(self, device: str, start_s: int) -> Reading | None:
        """Return a device's first reading whose interval starts at `start_s` or later, or None."""
        found = self._connection.execute(_FIRST_AFTER, (device, start_s)).fetchone()
        if found is None:
            return None
        return Reading(*self._connection.execute(_LATEST, (device, found[0])).fetchone())

    def newest(self, devices: Collection[str]) -> dict[str, Reading]:
        """Return the last reading of each device that has one."""
        return {row[0]: Reading(*row) for row in self._of_each(_NEWEST, devices, INT64_MAX, INT64_MAX)}

    def registers_wh(self, devices: Iterable[str], at_s: int, height: int = INT64_MAX) -> dict[str, int]:
        """Return the register of each device that has a reading at `at_s` in the blocks up to `height`."""
        return {device: wh for device, end_s, wh in self._of_each(_UP_TO, devices, at_s, height) if end_s == at_s}

    def around_wh(self, devices: Iterable[str], at_s: int, height: int = INT64_MAX) -> dict[str, dict[int, int]]:
        """Return each device's last register up to `at_s` and its first one from `at_s` on, keyed by their times."""
        asked = list(devices)
        found = {device: {end_s: wh} for device, end_s, wh in self._of_each(_UP_TO, asked, at_s, height)}
        others = [device for device in asked if at_s not in found.get(device, ())]
        for device, end_s, register_wh in self._of_each(_FROM, others, at_s, height):
            found.setdefault(device, {})[end_s] = register_wh
        return found

    def _of_each(self, query: str, devices: Iterable[str], at_s: int, height: int) -> list[list[Any]]:
        asked = {"devices": json.dumps(list(devices)), "at_s": at_s, "height": height}
        rows: list[list[Any]] = json.loads(self._connection.execute(query, asked).fetchone()[0])
        return rows

    def versions(self, device: str, start_s: int, end_s: int) -> list[tuple[int, Reading]]:
        """Return all versions of the readings that start in [start_s, end_s), each with the height of its block."""
        rows = self._connection.execute(_BETWEEN.replace("SELECT", "SELECT height,"), (device, start_s, end_s))
        return [(row[0], Reading(*row[1:])) for row in rows]

    def add(self, height: int, place: int, batch: MeterBatch) -> None:
        """Store a transaction's batch, given the block's height and the transaction's index in the block.

        Raises InvalidReadings if a reading is stored already.
        """
        columns: list[object] = []
        readings: list[object] = []
        leaf = 0
        for number, signed in enumerate(batch.columns):
            column, start_s = signed.column, signed.column.start_s
            columns += height, place, number, len(column.clocks_ms), signed.signature
            for clock_ms, register_wh in zip(column.clocks_ms, column.registers_wh, strict=True):
                readings += column.device, start_s, column.version, column.duration_s, clock_ms, register_wh
                readings += height, place, leaf
                start_s, leaf = start_s + column.duration_s, leaf + 1
        self._insert("reading_batches", 3, (height, place, batch.salt_seed))
        self._insert("reading_columns", 5, columns)
        try:
            self._insert("readings", 9, readings)
        except sqlite3.IntegrityError:
            raise InvalidReadings(f"height {height}: a reading of transaction {place} is stored already") from None

    def _insert(self, table: str, width: int, values: Sequence[object]) -> None:
        """Insert rows of `width` values each, which follow each other in `values`."""
        done, row = 0, f"({', '.join('?' * width)})"
        for count in _ROWS_AT_ONCE:
            # With FAIL, SQLite need not prepare to undo a single statement. The caller undoes the whole transaction.
            statement, size = f"INSERT OR FAIL INTO {table} VALUES {', '.join([row] * count)}", count * width
            while len(values) - done >= size:
                self._connection.execute(statement, values[done : done + size])
                done += size

    def place_of(self, reading: Reading) -> tuple[int, int, int]:
        """Locate a stored reading: return the block's height, the transaction's index, and the leaf's index."""
        query = "SELECT height, place, leaf FROM readings WHERE device = ? AND start_s = ? AND version = ?"
        found = self._connection.execute(query, (reading.device, reading.start_s, reading.version)).fetchone()
        return int(found[0]), int(found[1]), int(found[2])

    def batch(self, height: int, place: int) -> MeterBatch | None:
        """Return a complete batch, or None if it was deleted. Raises StoreCorrupt if a part of it is missing."""
        where = (height, place)
        seed = self._connection.execute(
            "SELECT salt_seed FROM reading_batches WHERE height = ? AND place = ?", where
        ).fetchone()
        if seed is None:
            return None
        if len(seed[0]) != SALT_SIZE:
            raise StoreCorrupt(f"table reading_batches, height {height}: the salt seed must have {SALT_SIZE} bytes")
        columns = self._connection.execute(
            "SELECT number, size, signature FROM reading_columns WHERE height = ? AND place = ? ORDER BY number", where
        )
        rows = self._connection.execute(
            f"SELECT leaf, {_READING} FROM readings WHERE height = ? AND place = ? ORDER BY leaf", where
        )
        batch = MeterBatch(seed[0], tuple(_columns(columns, rows, height)))
        if next(rows, None) is not None:
            raise StoreCorrupt(f"table readings, height {height}: a batch has readings that belong to no column")
        return batch

    def prune(self, end_height: int) -> int:
        """Delete the batches of blocks below this height, and return the number of deleted readings."""
        dropped = self._connection.execute("DELETE FROM readings WHERE height < ?", (end_height,)).rowcount
        self._connection.execute("DELETE FROM reading_columns WHERE height < ?", (end_height,))
        self._connection.execute("DELETE FROM reading_batches WHERE height < ?", (end_height,))
        return dropped

    def by_device(self) -> Iterator[tuple[int, Reading]]:
        """Yield all readings with the heights of their blocks, sorted by device, interval and version."""
        query = f"SELECT height, {_READING} FROM readings ORDER BY device, start_s, version"
        for height, device, start_s, duration_s, version, clock_ms, register_wh in self._connection.execute(query):
            _check_range(device, duration_s, version, height)
            yield height, Reading(device, start_s, duration_s, version, clock_ms, register_wh)


_Row = tuple[int, str, int, int, int, int, int]
"""The index of a reading's leaf, and the fields of the `Reading`."""


def _columns(columns: Iterator[tuple[int, int, bytes]], rows: Iterator[_Row], height: int) -> Iterator[SignedColumn]:
    leaf = 0
    for number, (stored, size, signature) in enumerate(columns):
        if not 1 <= size <= COLUMN_READINGS_MAX:
            raise StoreCorrupt(f"table reading_columns, height {height}: column {number} has {size} readings")
        own = list(islice(rows, size))
        if stored != number or len(own) != size:
            raise StoreCorrupt(f"table reading_columns, height {height}: column {number} or its readings are missing")
        yield SignedColumn(_column(own, leaf, height), signature)
        leaf += size


def _check_range(device: str, duration_s: int, version: int, height: int) -> None:
    if len(device) > NAME_MAX or not (0 <= duration_s < 1 << 32 and 0 <= version < 1 << 32):
        raise StoreCorrupt(f"table readings, height {height}: {device[:60]!r} has numbers out of range")


def _column(rows: Sequence[_Row], leaf: int, height: int) -> Column:
    """Rebuild the column that begins at a leaf. Raises StoreCorrupt if the rows do not form a single column."""
    _, device, start_s, duration_s, version, _, _ = rows[0]
    _check_range(device, duration_s, version, height)
    for number, row in enumerate(rows):
        if row[0] != leaf + number:
            raise StoreCorrupt(f"table readings, height {height}: leaf {leaf} or one after it is missing")
        if row[1:5] != (device, start_s + number * duration_s, duration_s, version):
            raise StoreCorrupt(f"table readings, height {height}: {row[1][:60]} at {row[2]} s does not fit its column")
    *_, clocks_ms, registers_wh = zip(*rows, strict=True)
    return Column(device, start_s, duration_s, version, clocks_ms, registers_wh)
