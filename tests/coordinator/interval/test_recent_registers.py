"""The registers in memory are those of the ledger."""

from __future__ import annotations

import random

import pytest

from coordinator.interval.metering.recent_registers import RecentRegisters
from coordinator.ledger.formats.column import Column, SignedColumn
from coordinator.ledger.formats.column_arrays import ColumnArrays
from coordinator.ledger.storage.database import create_database
from coordinator.ledger.storage.reading_store import StoredReadings
from tests.coordinator.ledger.test_reading_sheets import DEVICES, STEPS, batches


@pytest.mark.heavy(keep=["2-5"])
@pytest.mark.parametrize(("seed", "restart"), [(0, 0), (1, 0), (2, 5)])
def test_they_equal_the_ledger_after_gaps_corrections_and_a_restart(tmp_path, seed, restart):
    stored = StoredReadings(create_database(tmp_path / "ledger.sqlite"))
    recent, asked = RecentRegisters(stored.registers_wh), [*DEVICES[::2], "unknown"]
    for height, batch in enumerate(batches(random.Random(seed))):
        stored.add(height + 1, 0, batch)
        if height >= restart:
            recent.add(batch.arrays)
        for at_s in range(0, 60 * STEPS + 60, 60):
            assert recent.registers_wh(asked, at_s) == stored.registers_wh(asked, at_s)


def test_the_ledger_is_asked_only_for_old_times_and_other_devices():
    asked = []
    recent = RecentRegisters(lambda devices, at_s: asked.append((devices, at_s)) or {})
    for version, registers_wh in enumerate([(1, 2, 3, 4), (5, 6, 7, 8)]):
        recent.add(ColumnArrays.of([SignedColumn(Column("a", 0, 60, version, (0,) * 4, registers_wh), b"")]))
    assert [recent.registers_wh(["a"], at_s) for at_s in (60, 120, 240)] == [{}, {"a": 6}, {"a": 8}]
    assert recent.registers_wh(["a", "b"], 240) == {"a": 8}
    assert asked == [(["a"], 60), (["b"], 240)]
