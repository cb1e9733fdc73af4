"""Meter readings in the ledger's file. Blocks contain only hashes of them, so old readings can be deleted.

Most readings are in sheets (`reading_sheets.py`), and the others have a row each. Files of format 3 have only rows.
"""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Iterable, Iterator, Sequence
from itertools import compress

import numpy as np

from coordinator.ledger.errors import InvalidReadings, StoreCorrupt
from coordinator.ledger.formats.codec import INT64_MAX
from coordinator.ledger.formats.column import COLUMN_READINGS_MAX, Reading
from coordinator.ledger.formats.column_arrays import NO_READING, ColumnArrays, ReadingArrays, reading_arrays
from coordinator.ledger.formats.envelope import SIGNATURE_SIZE
from coordinator.ledger.formats.merkle import SALT_SIZE
from coordinator.ledger.formats.meter_batch import MeterBatch
from coordinator.ledger.formats.transaction import NAME_MAX
from coordinator.ledger.machine.readings import DURATION_MAX_S
from coordinator.ledger.storage.database import has_sheets
from coordinator.ledger.storage.reading_sheets import FIRST_FROM, LAST_UP_TO, Sheets
from gridaccord_base.json_text import json_text
from topology.arrays import IntArray

_NUMBERS = "start_s, duration_s, version, clock_ms, register_wh"
_READING = f"device, {_NUMBERS}"
_BETWEEN = "FROM readings WHERE device = ? AND start_s >= ? AND start_s < ? ORDER BY start_s, version"
_EACH_DEVICE = (
    "SELECT '[' || coalesce(group_concat((SELECT json_array(asked.key, {numbers}) FROM {rows}"
    " WHERE device = asked.value AND +height <= :height AND {choice}, version DESC LIMIT 1)), '') || ']'"
    " FROM json_each(:devices) AS asked"
)
"""Finds one row of each device, and returns them all as one JSON text.

Python's interpreter lock is released and taken again for every row of a result. That is slow if other threads are busy.
"""
_DEVICES = (
    "WITH RECURSIVE next(name) AS (SELECT min(device) FROM {rows} UNION ALL"
    " SELECT (SELECT min(device) FROM {rows} WHERE device > name) FROM next WHERE name IS NOT NULL LIMIT ?)"
    " SELECT json_group_array(name) FROM next WHERE name IS NOT NULL"
)
"""Lists a limited number of the devices that have rows. It jumps from one to the next, without reading their rows."""
_SEARCHED_PER_LISTED = 8
_ROWS_AT_ONCE = (256, 16, 1)
"""The numbers of rows in one INSERT. There are few, because SQLite keeps a compiled statement for each."""

History = list[list[int]]
"""A device's readings in the order of time and version. Each has the fields of `Reading.numbers`, and its height."""


class StoredReadings:
    """The `readings.ReadingIndex` of a ledger's file. The caller must open an SQL transaction before it writes."""

    def __init__(self, connection: sqlite3.Connection) -> None:
        self._connection = connection
        self._sheets = Sheets(connection) if has_sheets(connection) else None
        self._rows = "reading_rows" if self._sheets else "readings"
        self._columns = "reading_signatures" if self._sheets else "reading_columns"

    # One device.

    def before(self, device: str, start_s: int) -> Reading | None:
        """Return a device's last reading whose interval starts before `start_s`, or None."""
        found = self._firsts("start_s < ? ORDER BY start_s DESC", device, start_s)
        return max(found, key=lambda one: (one.start_s, one.version), default=None)

    def between(self, device: str, start_s: int, end_s: int) -> Sequence[Reading]:
        """Return the latest version of each reading whose interval starts in [start_s, end_s), in order."""
        rows = self._connection.execute(f"SELECT {_READING} {_BETWEEN}", (device, start_s, end_s))
        return list({row[1]: Reading(*row) for row in rows}.values())

    def after(self, device: str, start_s: int) -> Reading | None:
        """Return a device's first reading whose interval starts at `start_s` or later, or None."""
        found = self._firsts("start_s >= ? ORDER BY start_s", device, start_s)
        return min(found, key=lambda one: (one.start_s, -one.version), default=None)

    def _firsts(self, choice: str, device: str, start_s: int) -> Iterator[Reading]:
        """Yield a device's first reading in some order: one from the rows, and one from the sheets."""
        for table, versions in ((self._rows, ", version DESC"), ("sheet_readings", ""))[: 2 if self._sheets else 1]:
            query = f"SELECT {_READING} FROM {table} WHERE device = ? AND {choice}{versions} LIMIT 1"
            yield from (Reading(*row) for row in self._connection.execute(query, (device, start_s)))

    def versions(self, device: str, start_s: int, end_s: int) -> list[tuple[int, Reading]]:
        """Return all versions of the readings that start in [start_s, end_s), each with the height of its block."""
        rows = self._connection.execute(f"SELECT height, {_READING} {_BETWEEN}", (device, start_s, end_s))
        return [(row[0], Reading(*row[1:])) for row in rows]

    def place_of(self, reading: Reading) -> tuple[int, int, int]:
        """Locate a stored reading: return the block's height, the transaction's index, and the leaf's index."""
        query = "SELECT height, place, leaf FROM readings WHERE device = ? AND start_s = ? AND version = ?"
        found = self._connection.execute(query, (reading.device, reading.start_s, reading.version)).fetchone()
        return int(found[0]), int(found[1]), int(found[2])

    # Many devices.

    def newest(self, devices: Sequence[str]) -> ReadingArrays:
        """Return the last reading of each device, or `NO_READING`."""
        return self._nearest(devices, LAST_UP_TO, INT64_MAX, INT64_MAX)

    def registers_wh(self, devices: Iterable[str], at_s: int, height: int = INT64_MAX) -> dict[str, int]:
        """Return the register of each device that has a reading at `at_s` in the blocks up to `height`."""
        asked = list(devices)
        last = self._nearest(asked, f"start_s >= :at_s - {DURATION_MAX_S} AND {LAST_UP_TO}", at_s, height)
        is_wanted = (last.start_s >= 0) & (last.end_s == at_s)
        return dict(compress(zip(asked, last.register_wh.tolist(), strict=True), is_wanted.tolist()))

    def around_wh(self, devices: Iterable[str], at_s: int, height: int = INT64_MAX) -> dict[str, dict[int, int]]:
        """Return each device's last register up to `at_s` and its first one from `at_s` on, keyed by their times."""
        asked, found = list(devices), dict[str, dict[int, int]]()
        for choice in (LAST_UP_TO, FIRST_FROM):
            near = self._nearest(asked, choice, at_s, height)
            marks = zip(asked, near.end_s.tolist(), near.register_wh.tolist(), strict=True)
            for device, end_s, register_wh in compress(marks, (near.start_s >= 0).tolist()):
                found.setdefault(device, {})[end_s] = register_wh
            asked = list(compress(asked, (near.end_s != at_s).tolist()))
        return found

    def registers_between(
        self, devices: Sequence[str], from_s: int, until_s: int, height: int
    ) -> Iterator[tuple[str, IntArray, IntArray]]:
        """Yield each device with the times and values of its registers, in the blocks up to `height`.

        They are those between two times, and the nearest one on each side. The devices come in no particular order.
        """
        ends = (LAST_UP_TO, from_s), (FIRST_FROM, until_s)
        outer = np.stack([np.column_stack(self._nearest(devices, *end, height)) for end in ends], axis=1)
        with_rows, starts_s = set(self._with_rows(devices).tolist()), (from_s - DURATION_MAX_S, until_s)
        query = (
            f"SELECT {_NUMBERS} FROM {self._rows} WHERE device = ? AND start_s >= ? AND start_s < ? AND +height <= ?"
        )
        nothing = ((place, outer[place]) for place in range(len(devices)))
        for place, inner in self._sheets.between(devices, *starts_s, height) if self._sheets else nothing:
            rows = self._connection.execute(query, (devices[place], *starts_s, height)) if place in with_rows else ()
            found = reading_arrays(np.concatenate((outer[place], inner, np.column_stack(reading_arrays([*rows])))))
            order = np.lexsort((found.version, found.start_s))
            starts = found.start_s[order]
            latest = order[(starts >= 0) & (starts != np.append(starts[1:], -1))]
            yield devices[place], found.end_s[latest], found.register_wh[latest]

    def _nearest(self, devices: Sequence[str], choice: str, at_s: int, height: int) -> ReadingArrays:
        """Return the latest version of each device's chosen reading in the blocks up to `height`, or `NO_READING`."""
        if self._sheets:
            found = self._sheets.nearest(devices, choice, at_s, height)
        else:
            found = np.tile(np.array(NO_READING), (len(devices), 1))
        places = self._with_rows(devices)
        if len(places):
            query = _EACH_DEVICE.format(numbers=_NUMBERS, rows=self._rows, choice=choice)
            names = json_text([devices[place] for place in places.tolist()])
            text = self._connection.execute(query, {"devices": names, "at_s": at_s, "height": height}).fetchone()[0]
            rows = np.array(json.loads(text), np.int64).reshape(-1, 1 + len(NO_READING))
            rows[:, 0] = places[rows[:, 0]]
            rivals_s, sign = found[rows[:, 0], 0], -1 if choice == FIRST_FROM else 1
            # For the same interval, a row is a correction of the sheet's reading.
            nearer = rows[(rivals_s < 0) | (sign * rows[:, 1] >= sign * rivals_s)]
            found[nearer[:, 0]] = nearer[:, 1:]
        return reading_arrays(found)

    def _with_rows(self, devices: Sequence[str]) -> IntArray:
        """Return the places of the devices that may have rows. Usually, few devices in the whole ledger have any."""
        most = len(devices) // _SEARCHED_PER_LISTED + 1
        listed = json.loads(self._connection.execute(_DEVICES.format(rows=self._rows), (most,)).fetchone()[0])
        if len(listed) == most:
            return np.arange(len(devices))
        return np.flatnonzero(list(map(set(listed).__contains__, devices)) if listed else [])

    # Batches.

    def add(self, height: int, place: int, batch: MeterBatch) -> None:
        """Store a transaction's checked batch, given the block's height and the transaction's index in the block.

        Raises InvalidReadings if a reading has a row already.
        """
        columns = batch.arrays
        sizes, leaves = columns.counts.tolist(), np.arange(len(columns.clocks_ms))
        self._insert("reading_batches", [(height, place, batch.salt_seed)])
        if self._sheets:
            sizes_text = json_text(sizes, separators=(",", ":"))
            self._insert(self._columns, [(height, place, sizes_text, b"".join(columns.signatures))])
            leaves = leaves[~self._sheets.add(height, place, columns)]
        else:
            signed = enumerate(zip(sizes, columns.signatures, strict=True))
            self._insert(self._columns, [(height, place, number, *column) for number, column in signed])
        devices, numbered = columns.reading_devices(), np.column_stack(columns.readings())[leaves]
        rows = [
            (devices[leaf], start_s, version, duration_s, *shown, height, place, leaf)
            for leaf, (start_s, duration_s, version, *shown) in zip(leaves.tolist(), numbered.tolist(), strict=True)
        ]
        try:
            self._insert(self._rows, rows)
        except sqlite3.IntegrityError:
            raise InvalidReadings(f"height {height}: a reading of transaction {place} is stored already") from None

    def _insert(self, table: str, rows: Sequence[Sequence[object]]) -> None:
        done, marks = 0, f"({', '.join('?' * len(rows[0]))})" if rows else ""
        for count in _ROWS_AT_ONCE:
            while len(rows) - done >= count:
                # With FAIL, SQLite need not prepare to undo one statement. The caller undoes the whole transaction.
                statement = f"INSERT OR FAIL INTO {table} VALUES {', '.join([marks] * count)}"
                self._connection.execute(statement, [value for row in rows[done : done + count] for value in row])
                done += count

    def batch(self, height: int, place: int) -> MeterBatch | None:
        """Return a complete batch, or None if it was deleted. Raises StoreCorrupt if a part of it is missing."""
        found = self.batch_arrays(height, place)
        return None if found is None else MeterBatch(found.salt_seed, tuple(found.columns))

    def batch_arrays(self, height: int, place: int) -> MeterBatch | None:
        """Return a batch like `batch`, but with its columns as `ColumnArrays`."""
        where = "WHERE height = ? AND place = ?"
        seed = self._connection.execute(f"SELECT salt_seed FROM reading_batches {where}", (height, place)).fetchone()
        if seed is None:
            return None
        if len(seed[0]) != SALT_SIZE:
            raise StoreCorrupt(f"table reading_batches, height {height}: the salt seed must have {SALT_SIZE} bytes")
        rows = self._connection.execute(f"SELECT device, leaf, {_NUMBERS} FROM {self._rows} {where}", (height, place))
        named = [(device, numbers) for device, *numbers in rows]
        devices, readings = [one[0] for one in named], np.array([one[1] for one in named], np.int64).reshape(-1, 6)
        if self._sheets:
            more_devices, more = self._sheets.of_batch(height, place)
            devices, readings = devices + more_devices, np.concatenate((readings, more))
        return MeterBatch(seed[0], _columns(devices, readings, *self._signatures(height, place), height))

    def _signatures(self, height: int, place: int) -> tuple[list[int], list[bytes]]:
        """Return the number of readings and the signature of each column. Raises StoreCorrupt."""
        columns = "json(sizes), signatures" if self._sheets else "number, size, signature"
        query = f"SELECT {columns} FROM {self._columns} WHERE height = ? AND place = ? ORDER BY 1"
        rows = self._connection.execute(query, (height, place)).fetchall()
        if rows and not self._sheets and [row[0] for row in rows] == [*range(len(rows))]:
            return [row[1] for row in rows], [row[2] for row in rows]
        if rows and self._sheets:
            sizes, joined = json.loads(rows[0][0]), rows[0][1]
            if isinstance(sizes, list) and {*map(type, sizes)} == {int} and len(joined) == SIGNATURE_SIZE * len(sizes):
                return sizes, [joined[at : at + SIGNATURE_SIZE] for at in range(0, len(joined), SIGNATURE_SIZE)]
        raise StoreCorrupt(f"table reading_columns, height {height}: a column or its signature is missing")

    def prune(self, end_height: int) -> int:
        """Delete the batches of blocks below this height, and return the number of deleted readings."""
        dropped = self._connection.execute(f"DELETE FROM {self._rows} WHERE height < ?", (end_height,)).rowcount
        for table in (self._columns, "reading_batches"):
            self._connection.execute(f"DELETE FROM {table} WHERE height < ?", (end_height,))
        return dropped + (self._sheets.prune(end_height) if self._sheets else 0)

    # All readings.

    def count(self) -> int:
        """Return the number of readings, with all their versions."""
        (rows,) = self._connection.execute(f"SELECT count(*) FROM {self._rows}").fetchone()
        return int(rows) + (self._sheets.count() if self._sheets else 0)

    def times_since(self, height: int) -> list[int]:
        """Return the different times of the readings in the blocks above `height`."""
        tables = (self._rows, "reading_sheets") if self._sheets else (self._rows,)
        query = " UNION ".join(
            f"SELECT DISTINCT start_s + duration_s FROM {table} WHERE height > :height" for table in tables
        )
        return [at_s for (at_s,) in self._connection.execute(query, {"height": height})]

    def histories(self) -> Iterator[tuple[str, History]]:
        """Yield each device with its readings."""
        execute = self._connection.execute
        with_rows = dict.fromkeys(device for (device,) in execute(f"SELECT DISTINCT device FROM {self._rows}"))

        def rows_of(device: str) -> History:
            query = f"SELECT {_NUMBERS}, height FROM {self._rows} WHERE device = ? ORDER BY start_s, version"
            return [[*row] for row in execute(query, (device,))]

        for device, history in self._sheets.histories() if self._sheets else ():
            if device in with_rows:
                del with_rows[device]
                history.extend(rows_of(device))
                history.sort(key=lambda reading: (reading[0], reading[2]))
            yield device, history
        yield from ((device, rows_of(device)) for device in with_rows)


def _columns(
    devices: Sequence[str], readings: IntArray, sizes: Sequence[int], signatures: Sequence[bytes], height: int
) -> ColumnArrays:
    """Rebuild a batch's columns from its readings, each of which begins with its leaf. Raises StoreCorrupt."""
    if not 1 <= min(sizes) <= max(sizes) <= COLUMN_READINGS_MAX:
        raise StoreCorrupt(f"table reading_columns, height {height}: a column has no readings, or too many")
    order, counts = np.argsort(readings[:, 0]), np.array(sizes, np.int64)
    if not np.array_equal(readings[order, 0], np.arange(counts.sum())):
        raise StoreCorrupt(f"table readings, height {height}: a reading is missing, or belongs to no column")
    stored, names = reading_arrays(readings[order, 1:]), [devices[place] for place in order.tolist()]
    firsts = np.cumsum(counts) - counts
    heads = stored.start_s[firsts], stored.duration_s[firsts], stored.version[firsts]
    owners = [names[first] for first in firsts.tolist()]
    columns = ColumnArrays(owners, *heads, counts, stored.clock_ms, stored.register_wh, signatures)
    if max(map(len, names)) > NAME_MAX or ((stored.duration_s | stored.version) >> 32).any():
        raise StoreCorrupt(f"table readings, height {height}: a reading has a name or numbers out of range")
    if columns.reading_devices() != names or not np.array_equal(columns.readings(), stored):
        raise StoreCorrupt(f"table readings, height {height}: a reading does not fit its column")
    return columns
