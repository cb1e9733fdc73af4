"""Meter readings in the ledger's file. Blocks contain only hashes of them, so old readings can be deleted."""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice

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
_NEAREST = (
    "SELECT r.device, {columns} FROM json_each(?1) AS asked CROSS JOIN readings AS r ON r.device = asked.value"
    " AND r.start_s = (SELECT start_s FROM readings WHERE device = asked.value AND +height <= ?3 AND {choice} LIMIT 1)"
    " WHERE +r.height <= ?3 {condition} ORDER BY r.version"
)
_ENDING = _NEAREST.format(
    columns="r.register_wh", choice="start_s < ?2 ORDER BY start_s DESC", condition="AND r.start_s + r.duration_s = ?2"
)
_AROUND = [
    _NEAREST.format(columns="r.start_s + r.duration_s, r.register_wh", choice=choice, condition="")
    for choice in (
        "start_s < ?2 AND start_s + duration_s <= ?2 ORDER BY start_s DESC",
        "start_s >= coalesce((SELECT max(start_s) FROM readings WHERE device = asked.value AND start_s < ?2), 0)"
        " AND start_s + duration_s >= ?2 ORDER BY start_s",
    )
]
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

    def registers_wh(self, devices: Iterable[str], at_s: int, height: int = INT64_MAX) -> dict[str, int]:
        """Return the register of each device that has a reading at `at_s` in the blocks up to `height`."""
        return dict(self._connection.execute(_ENDING, (json.dumps(list(devices)), at_s, height)))

    def around_wh(self, devices: Iterable[str], at_s: int, height: int = INT64_MAX) -> dict[str, dict[int, int]]:
        """Return each device's last register up to `at_s` and its first one from `at_s` on, keyed by their times."""
        found: dict[str, dict[int, int]] = {}
        asked = (json.dumps(list(devices)), at_s, height)
        for query in _AROUND:
            for device, end_s, register_wh in self._connection.execute(query, asked):
                found.setdefault(device, {})[end_s] = register_wh
        return found

    def versions(self, device: str, start_s: int, end_s: int) -> list[tuple[int, Reading]]:
        """Return all versions of the readings that start in [start_s, end_s), each with the height of its block."""
        rows = self._connection.execute(_BETWEEN.replace("SELECT", "SELECT height,"), (device, start_s, end_s))
        return [(row[0], Reading(*row[1:])) for row in rows]

    def add(self, height: int, place: int, batch: MeterBatch) -> None:
        """Store a transaction's batch, given the block's height and the transaction's index in the block.

        Raises InvalidReadings if a reading is stored already.
        """
        execute, many = self._connection.execute, self._connection.executemany
        execute("INSERT INTO reading_batches VALUES (?, ?, ?)", (height, place, batch.salt_seed))
        columns = (
            (height, place, number, len(signed.column.clocks_ms), signed.signature)
            for number, signed in enumerate(batch.columns)
        )
        many("INSERT INTO reading_columns VALUES (?, ?, ?, ?, ?)", columns)
        rows = (
            (r.device, r.start_s, r.version, r.duration_s, r.clock_ms, r.register_wh, height, place, leaf)
            for leaf, r in enumerate(batch.readings())
        )
        try:
            many("INSERT INTO readings VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)", rows)
        except sqlite3.IntegrityError:
            raise InvalidReadings(f"height {height}: a reading of transaction {place} is stored already") from None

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
        for row in self._connection.execute(query):
            yield row[0], _reading(row[1:], row[0])


def _columns(
    columns: Iterator[tuple[int, int, bytes]],
    rows: Iterator[tuple[int, str, int, int, int, int, int]],
    height: int,
) -> Iterator[SignedColumn]:
    leaf = 0
    for number, (stored, size, signature) in enumerate(columns):
        if not 1 <= size <= COLUMN_READINGS_MAX:
            raise StoreCorrupt(f"table reading_columns, height {height}: column {number} has {size} readings")
        readings = [(row[0], _reading(row[1:], height)) for row in islice(rows, size)]
        if stored != number or not readings or len(readings) != size:
            raise StoreCorrupt(f"table reading_columns, height {height}: column {number} or its readings are missing")
        if [place for place, _ in readings] != list(range(leaf, leaf + size)):
            raise StoreCorrupt(f"table readings, height {height}: leaf {leaf} or one after it is missing")
        leaf += size
        yield SignedColumn(_column([reading for _, reading in readings], height), signature)


def _reading(row: tuple[str, int, int, int, int, int], height: int) -> Reading:
    """Return a stored reading. Raises StoreCorrupt if its numbers are out of range."""
    reading = Reading(*row)
    numbers = (reading.duration_s, reading.version)
    if len(reading.device) > NAME_MAX or not all(0 <= number < 1 << 32 for number in numbers):
        raise StoreCorrupt(f"table readings, height {height}: {reading.device[:60]!r} has numbers out of range")
    return reading


def _column(readings: Sequence[Reading], height: int) -> Column:
    """Rebuild the column of these readings. Raises StoreCorrupt if they do not form a single column."""
    first = readings[0]
    column = Column(
        first.device,
        first.start_s,
        first.duration_s,
        first.version,
        tuple(reading.clock_ms for reading in readings),
        tuple(reading.register_wh for reading in readings),
    )
    for expected, reading in zip(column.readings(), readings, strict=True):
        if expected != reading:
            raise StoreCorrupt(
                f"table readings, height {height}: {reading.device} at {reading.start_s} s does not fit its column"
            )
    return column
