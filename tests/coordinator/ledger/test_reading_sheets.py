"""Sheets answer every question as the rows of format 3 do."""

from __future__ import annotations

import random
import sqlite3
from pathlib import Path

import numpy as np
import pytest

from coordinator.ledger.errors import StoreCorrupt
from coordinator.ledger.formats.column import Column, SignedColumn
from coordinator.ledger.formats.meter_batch import MeterBatch
from coordinator.ledger.storage import database
from coordinator.ledger.storage.reading_store import StoredReadings

DEVICES = [f"zähler-{number}" for number in range(150)]
STEPS = 12


def format_3() -> sqlite3.Connection:
    connection = sqlite3.connect(":memory:")
    for _, statement in database._schema(with_sheets=False).values():
        connection.execute(statement)
    connection.execute("INSERT INTO meta VALUES ('format', ?)", (b"gridaccord-ledger-3",))
    return connection


def batches(draw: random.Random) -> list[MeterBatch]:
    """Return a day on which meters fall silent, catch up, leave gaps, change their order and get corrections."""
    next_step, found, versions = dict.fromkeys(DEVICES, 0), [], {}

    def column(device: str, first: int, count: int, version: int) -> SignedColumn:
        clocks_ms = tuple(60_000 * (first + n + 1) + draw.randint(-999, 999) for n in range(count))
        registers_wh = tuple(draw.randrange(2 ** draw.choice((8, 63))) for _ in range(count))
        return SignedColumn(Column(device, 60 * first, 60, version, clocks_ms, registers_wh), draw.randbytes(64))

    for step in range(STEPS):
        present = draw.sample(DEVICES[: 100 if step < 3 else 150], draw.choice((3, 60, 95, 100)))
        columns = []
        for device in present:
            first = draw.choice((next_step[device], step))
            columns.append(column(device, first, step + 1 - first, 0))
            next_step[device], versions[device, step] = step + 1, 0
        for device, old in draw.sample(sorted(versions), 2):
            versions[device, old] += 1
            columns.append(column(device, old, 1, versions[device, old]))
        found.append(MeterBatch(draw.randbytes(16), tuple(columns)))
    return found


def answers(stored: StoredReadings, connection: sqlite3.Connection) -> list[object]:
    asked = [*DEVICES[::-1], "unknown", DEVICES[0]]
    found: list[object] = [np.array(stored.newest(asked)).tolist(), stored.count(), dict(stored.histories())]
    for at_s in range(0, 60 * STEPS + 90, 90):
        found += [stored.registers_wh(asked, at_s, 9), stored.around_wh(asked, at_s, 9), stored.around_wh(asked, at_s)]
        for device in asked[::15]:
            found += [
                stored.before(device, at_s),
                stored.after(device, at_s),
                stored.versions(device, at_s, at_s + 200),
            ]
            found += [(one, stored.place_of(one)) for one in stored.between(device, at_s, at_s + 200)]
    for table in ("readings", "reading_columns"):
        found.append(connection.execute(f"SELECT * FROM {table} ORDER BY 1, 2, 3").fetchall())
    return [*found, [stored.batch(height, 0) for height in range(STEPS + 2)]]


@pytest.mark.heavy
@pytest.mark.parametrize("seed", range(2))
def test_sheets_answer_as_rows_do(tmp_path: Path, seed: int) -> None:
    day, new, found = batches(random.Random(seed)), database.create_database(tmp_path / "ledger.sqlite"), []
    new.execute("BEGIN")
    for connection in (format_3(), new):
        stored = StoredReadings(connection)
        for height, batch in enumerate(day, 1):
            stored.add(height, 0, batch)
        assert [stored.batch(height, 0) for height in range(1, STEPS + 1)] == day
        found.append((answers(stored, connection), stored.prune(5), answers(stored, connection)))
    assert found[0] == found[1]
    rows, in_sheets = (
        new.execute(f"SELECT count(*) FROM {name}").fetchone()[0] for name in ("reading_rows", "sheet_readings")
    )
    assert 0 < rows < in_sheets


def test_numbers_of_a_transaction_that_was_undone_are_forgotten(tmp_path: Path) -> None:
    connection = database.create_database(tmp_path / "ledger.sqlite")
    stored = StoredReadings(connection)
    first, second = (
        MeterBatch(bytes(16), tuple(SignedColumn(Column(name, 0, 60, 0, (1,), (2,)), bytes(64)) for name in names))
        for names in (DEVICES[:10], DEVICES[10:20])
    )
    connection.execute("BEGIN")
    stored.add(1, 0, first)
    connection.execute("ROLLBACK")
    stored.add(1, 0, second)
    stored.add(2, 0, first)
    assert (stored.batch(1, 0), stored.batch(2, 0)) == (second, first)


def test_the_readings_of_one_device_are_found_without_a_scan(tmp_path: Path) -> None:
    connection = database.create_database(tmp_path / "ledger.sqlite")
    stored, queries = StoredReadings(connection), []
    connection.set_trace_callback(queries.append)
    assert (stored.before("a", 9), stored.after("a", 9), stored.between("a", 0, 9)) == (None, None, [])
    connection.set_trace_callback(None)
    for query in queries:
        plan = " ".join(row[-1] for row in connection.execute(f"EXPLAIN QUERY PLAN {query}"))
        assert "SCAN" not in plan.replace("SCAN readings", "")
        assert "LIMIT" not in query or "B-TREE FOR ORDER BY" not in plan


def one_interval(names, version=0):
    columns = (Column(name, 0, 60, version, (60_000,), (100 + version,)) for name in names)
    return MeterBatch(bytes(16), tuple(SignedColumn(column, bytes(64)) for column in columns))


@pytest.mark.parametrize("corrected", [0, 1, 18, 19, 20, 150])
def test_corrections_are_found_whether_few_or_many_devices_have_them(tmp_path, corrected):
    stored = StoredReadings(database.create_database(tmp_path / "ledger.sqlite"))
    stored.add(1, 0, one_interval(DEVICES))
    if corrected:
        stored.add(2, 0, one_interval(DEVICES[:corrected], version=1))
    assert stored.registers_wh(DEVICES[::-1], 60) == {name: 100 + (at < corrected) for at, name in enumerate(DEVICES)}


@pytest.mark.parametrize(
    "entry", ["", "-", "1-2", "0100", "-01", "1.5", "1e3", "null", '"1"', "1,2", "[1]", str(2**63)]
)
def test_a_sheet_with_a_damaged_entry_is_refused(tmp_path, entry):
    connection = database.create_database(tmp_path / "ledger.sqlite")
    stored = StoredReadings(connection)
    stored.add(1, 0, one_interval(DEVICES[:60]))
    connection.execute("UPDATE reading_sheets SET registers_wh = ?", (f"[{entry}{',100' * 59}]",))
    with pytest.raises(StoreCorrupt, match="a sheet lacks entries, or has wrong ones"):
        stored.registers_wh(DEVICES, 60)
