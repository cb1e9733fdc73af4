"""Sorts out the readings that the chain would refuse, before they are sent. One of them would fail a whole batch."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from coordinator.ledger.errors import HELD, Flaw, InvalidReadings
from coordinator.ledger.formats.column import COLUMN_READINGS_MAX, Column, Reading, SignedColumn
from coordinator.ledger.formats.column_arrays import ColumnArrays
from coordinator.ledger.machine.meter_log import Happened, MeterEvent, MeterFacts
from coordinator.ledger.machine.readings import (
    PendingReadings,
    ReadingIndex,
    check_column,
    flawed,
    plain_sequels,
    reading_rules,
)

_ROLLOVER_SHARE = 10
"""A fall counts as a rollover only if the register has then advanced by at most a tenth of its range."""
_LONG_COLUMN = 200
"""From this number of readings on, a check on arrays is faster."""


class Sieve:
    """Checks columns against a ledger, and against the columns that have passed before.

    The sieve is stricter than the chain in one point. A register that has jumped up and counts on from there is
    probably another meter. With time, the jump would fit under the ceiling and be billed, so such readings stay held.
    `jumped` has the last reading of each such meter. Pass the same dictionary to the next sieve.
    """

    def __init__(self, stored: ReadingIndex, facts: MeterFacts, now_s: int, jumped: dict[str, Reading]) -> None:
        self._pending, self._facts, self._now_s, self._jumped = PendingReadings(stored), facts, now_s, jumped
        self._rules = reading_rules(facts.view)
        self.refused_by_chain: dict[str, Column] = {}
        """Each meter's last column that the chain itself would hold back. A node that is sent it raises an alert."""

    def check(self, column: Column) -> InvalidReadings | None:
        """Return the flaw of a column with one reading, or None if it passes."""
        (reading,) = column.readings()
        if self._continues_jump(reading):
            self._jumped[reading.device] = reading
            return flawed(Flaw.BEYOND_CAPACITY, reading, "the register counts on from a jump that nothing explains")
        flaw = self._add(column)
        if flaw is None:
            self._jumped.pop(reading.device, None)
        elif flaw.refusal.code in HELD:
            self.refused_by_chain[reading.device] = column
            if flaw.refusal.code == Flaw.BEYOND_CAPACITY and not self._was_frozen(reading):
                self._jumped[reading.device] = reading
        return flaw

    def sift(self, readings: Sequence[Reading]) -> tuple[list[Column], list[tuple[Reading, InvalidReadings]]]:
        """Return the columns in which one meter's readings can be sent, in that order, and the readings left out."""
        passed, left_out, columns = list[Column](), list[tuple[Reading, InvalidReadings]](), columns_of(readings)
        for column in columns:
            if column.device not in self._jumped and self._add(column) is None:
                passed.append(column)
                continue
            verdicts = [(reading, self.check(columns_of([reading])[0])) for reading in column.readings()]
            passed += columns_of(reading for reading, flaw in verdicts if flaw is None)
            left_out += [(reading, flaw) for reading, flaw in verdicts if flaw is not None]
        # A correction upwards may fit only after the reading behind it has been corrected too.
        for place in reversed(range(len(left_out)) if any(column.version for column in columns) else ()):
            (column,) = columns_of([left_out[place][0]])
            if left_out[place][1].refusal.code == Flaw.BACKWARDS and self._add(column) is None:
                passed.append(column)
                del left_out[place]
        return passed, left_out

    def rollover(self, column: Column, range_wh: int) -> MeterEvent | None:
        """Return the rollover that explains why a meter's newest register fell, or None if that is unlikely."""
        device, register_wh = column.device, column.registers_wh[0]
        before = self._pending.before(device, column.start_s)
        # A meter that fails often sends 0.
        if before is None or not register_wh or self._pending.after(device, column.start_s):
            return None
        most_wh = min(self._facts.most_wh(device, before.end_s, column.end_s), range_wh // _ROLLOVER_SHARE)
        is_explained = any(event.at_s > before.end_s for event in self._facts.life(device).events)
        if is_explained or not 0 < register_wh + range_wh - before.register_wh <= most_wh:
            return None
        return MeterEvent(Happened.ROLLED_OVER, column.end_s, range_wh, reason="found by the gateway")

    def _add(self, column: Column) -> InvalidReadings | None:
        try:
            if len(column.clocks_ms) < _LONG_COLUMN or not self._is_plain(column):
                check_column(column, self._pending, self._rules, self._now_s, self._facts)
        except InvalidReadings as flaw:
            return flaw.with_traceback(None)
        self._pending.add(column)
        return None

    def _is_plain(self, column: Column) -> bool:
        arrays, newest = ColumnArrays.of([SignedColumn(column, b"")]), self._pending.newest([column.device])
        return bool(plain_sequels(arrays, newest, self._rules, self._now_s, self._facts)[0])

    def _continues_jump(self, reading: Reading) -> bool:
        device, last = reading.device, self._jumped.get(reading.device)
        if last is None or last.end_s >= reading.end_s:
            return False
        if any(last.end_s <= event.at_s <= reading.end_s for event in self._facts.life(device).events):
            return False
        return 0 <= reading.register_wh - last.register_wh <= self._facts.most_wh(device, last.end_s, reading.end_s)

    def _was_frozen(self, reading: Reading) -> bool:
        """Return True if the jump may be a register that catches up, after its source has repeated an old value."""
        first = last = self._pending.before(reading.device, reading.start_s)
        while first is not None and last is not None and first.register_wh == last.register_wh:
            if reading.register_wh - last.register_wh <= self._facts.most_wh(
                reading.device, first.end_s, reading.end_s
            ):
                return True
            first = self._pending.before(reading.device, first.start_s)
        return False


@dataclass(frozen=True)
class InColumns(Sequence[Reading]):
    """Readings that are in columns already. They need an object each only if somebody looks at them."""

    columns: list[Column]

    @cached_property
    def _readings(self) -> list[Reading]:
        return [reading for column in self.columns for reading in column.readings()]

    def __len__(self) -> int:
        return sum(len(column.clocks_ms) for column in self.columns)

    def __getitem__(self, place: Any) -> Any:
        return self._readings[place]


def columns_of(readings: Iterable[Reading]) -> list[Column]:
    """Put one meter's readings, which must be in the order of time, into as few columns as possible."""
    if isinstance(readings, InColumns):
        return readings.columns
    runs: list[list[Reading]] = []
    expected = None
    for reading in readings:
        if (reading.start_s, reading.duration_s, reading.version) != expected or len(runs[-1]) == COLUMN_READINGS_MAX:
            runs.append([])
        runs[-1].append(reading)
        expected = reading.end_s, reading.duration_s, reading.version
    return [_column(run) for run in runs]


def _column(run: Sequence[Reading]) -> Column:
    first, clocks_ms, registers_wh = run[0], [one.clock_ms for one in run], [one.register_wh for one in run]
    return Column(first.device, first.start_s, first.duration_s, first.version, tuple(clocks_ms), tuple(registers_wh))
