"""The fast ways to handle many readings give the results of the general ones."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from coordinator.consensus.errors import DecodeError
from coordinator.ledger.errors import InvalidReadings
from coordinator.ledger.formats.codec import Record
from coordinator.ledger.formats.column import Column, SignedColumn
from coordinator.ledger.formats.column_arrays import ColumnArrays
from coordinator.ledger.formats.merkle import SaltTree
from coordinator.ledger.formats.meter_batch import MeterBatch, decode_batch_arrays
from coordinator.ledger.machine.meter_log import UNEVENTFUL, Happened, Life, MeterEvent, MeterFacts
from coordinator.ledger.machine.readings import SENTINELS_WH, PendingReadings, ReadingRules, check_column, check_places
from coordinator.ledger.storage.database import create_database
from coordinator.ledger.storage.reading_store import StoredReadings

RULES = ReadingRules(late_limit_s=600)
DEVICES = ("a", "b", "exchanged")


class Facts(MeterFacts):
    def __init__(self) -> None:
        pass

    def life(self, device: str) -> Life:
        return Life([MeterEvent(Happened.EXCHANGED, 6000, 1000, 0)]) if device == "exchanged" else UNEVENTFUL

    def most_wh(self, device: str, from_s: int, until_s: int) -> int:
        return (until_s - from_s) // 2


def any_column(draw: random.Random, step: int) -> Column:
    """Return a column near a minute of the day. Some have a fault."""

    def rarely(*values: int) -> int:
        return draw.choice(values) if draw.random() < 0.08 else 0

    first = step + rarely(-12, -3, -2, -1, 1)
    ends = range(first + 1, first + draw.choice((2, 2, 3)))
    clocks_ms = tuple(60_000 * end + rarely(-120_001, -60_000, 60_000, 120_000, 120_001) for end in ends)
    registers_wh = tuple(rarely(-1, SENTINELS_WH[0]) or 10 * end + rarely(-11, -10, 20, 21, 500) for end in ends)
    return Column(draw.choice(DEVICES), 60 * first, 60, rarely(1), clocks_ms, registers_wh)


def batch_of(*columns: Column) -> MeterBatch:
    return MeterBatch(bytes(16), tuple(SignedColumn(column, bytes(64)) for column in columns))


def outcome(call: Callable[..., object], *arguments: object) -> object:
    try:
        return call(*arguments)
    except (InvalidReadings, DecodeError) as error:
        return str(error)


def one_by_one(batch: MeterBatch, pending: PendingReadings, rules: ReadingRules, now_s: int, facts: Facts) -> None:
    for signed in batch.columns:
        check_column(signed.column, pending, rules, now_s, facts)
        pending.add(signed.column)


@pytest.fixture
def stored(tmp_path: Path) -> StoredReadings:
    connection = create_database(tmp_path / "ledger.sqlite")
    connection.execute("BEGIN")
    return StoredReadings(connection)


@pytest.mark.heavy
def test_a_batch_gets_the_verdict_of_its_columns_one_by_one(stored: StoredReadings) -> None:
    draw, waiting, verdicts = random.Random(1), list[MeterBatch](), Counter[bool]()
    for step in range(20, 2500):
        batch = batch_of(*(any_column(draw, step) for _ in range(draw.choice((1, 1, 2)))))
        found = []
        for check in (check_places, one_by_one):
            pending = PendingReadings(stored)
            for signed in (signed for earlier in waiting for signed in earlier.columns):
                pending.add(signed.column)
            found.append(outcome(check, batch, pending, RULES, 60 * (step + 3), Facts()))
        assert found[0] == found[1], batch
        verdicts[found[0] is None] += 1
        waiting += [batch] if found[0] is None else []
        while waiting and draw.random() < 0.5:
            stored.add(step, len(waiting), waiting.pop(0))
    assert min(verdicts[True], verdicts[False]) > 500


def test_a_column_has_the_encoding_and_the_errors_of_any_record() -> None:
    draw = random.Random(2)
    for step in range(20, 1000):
        column = replace(any_column(draw, step), device=draw.choice(("", "a", "zähler")))
        data = bytearray(column.encode())
        assert data == Record.encode(column)
        assert Column.decode(bytes(data)) == column
        data[draw.randrange(len(data))] = draw.choice((0, 1, 2, 255))
        changed = bytes(data)[: draw.choice((None, None, -1, -16))]
        assert outcome(Column.decode, changed) == outcome(Record.decode.__func__, Column, changed)
    assert "does not fit" in str(outcome(replace(column, version=-1).encode))


@pytest.mark.slow
def test_columns_as_arrays_have_the_encodings_and_the_errors_of_single_columns() -> None:
    draw = random.Random(3)
    for step in range(20, 400):
        columns = [replace(any_column(draw, step), device=draw.choice(("", "a", "zähler"))) for _ in range(3)]
        batch = batch_of(*columns)
        arrays = decode_batch_arrays(batch.encode())
        assert arrays == batch
        assert (arrays.encode(), arrays.columns[1:], arrays.columns[-1]) == (
            batch.encode(),
            batch.columns[1:],
            batch.columns[-1],
        )
        payloads = [column.encode() for column in columns]
        data = bytearray(payloads[1])
        data[draw.randrange(len(data))] = draw.choice((0, 1, 2, 128, 255))
        payloads[1] = bytes(data)[: draw.choice((None, None, -1, -16, 1))]
        expected = outcome(lambda all_: batch_of(*map(Column.decode, all_)).columns, payloads)
        assert outcome(ColumnArrays.decode, payloads, [bytes(64)] * 3) == expected


def test_a_large_batch_is_stored_and_found_again(stored: StoredReadings) -> None:
    names = [f"meter-{number}" for number in range(256 + 16 + 3)]
    batch = batch_of(*(Column(name, 60, 60, 0, (1, 2), (number, 2 * number)) for number, name in enumerate(names)))
    stored.add(1, 0, batch)
    stored.add(2, 0, batch_of(Column("meter-7", 120, 60, 1, (2,), (2**63 - 2,))))
    assert stored.batch(1, 0) == batch
    salts = SaltTree(batch.salt_seed, batch.size).salts
    assert list(batch.leaves()) == [reading.leaf(salt) for reading, salt in zip(batch.readings(), salts, strict=True)]
    assert stored.registers_wh([*names, "other"], 180, height=1) == {name: 2 * n for n, name in enumerate(names)}
    assert stored.registers_wh(["meter-7"], 180) == {"meter-7": 2**63 - 2}
    assert stored.registers_wh(names, 150) == {}
    assert stored.around_wh(["meter-7", "other"], 150) == {"meter-7": {120: 7, 180: 2**63 - 2}}
    assert stored.around_wh(["meter-7"], 120) == stored.around_wh(["meter-7"], 0) == {"meter-7": {120: 7}}
    assert stored.newest(["meter-7", "other"]).version.tolist() == [1, 0]
