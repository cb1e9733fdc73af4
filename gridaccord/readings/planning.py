"""Turns a meter's series into the readings and events that the ledger lacks. Values that it has are not sent again.

Interval values become a running sum that continues the ledger's last register. After a gap, the sum cannot be
continued. A `joined` event then says that the energy in the gap is unknown, until a later file fills the gap.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import accumulate, pairwise
from math import gcd
from typing import NamedTuple

from coordinator.ledger.errors import Flaw
from coordinator.ledger.formats.column import Reading
from coordinator.ledger.machine.meter_log import Happened, Mark, MeterEvent, MeterFacts
from coordinator.ledger.machine.readings import reading_rules
from coordinator.ledger.storage.reading_store import StoredReadings
from gridaccord.meter_files.series import MeterSeries

DIFFERS, UNPLACED, ESTIMATED = "differs", "unplaced", "estimated"
"""Reasons to leave out a value, besides the chain's own (`Flaw`)."""
_HOUR_S, _NEAR_S, _ON_THE_WAY_S = 3600, 60, 300


class Value(NamedTuple):
    start_s: int
    end_s: int
    energy_wh: int


@dataclass(frozen=True)
class Choices:
    """`replace` corrects values that the ledger has. `with_estimates` takes the file's estimates as measured."""

    replace: bool = False
    with_estimates: bool = False


@dataclass
class Plan:
    """What to send for one meter, events first. `left_out` has the reason for each such value, by its end."""

    events: list[MeterEvent] = field(default_factory=list)
    readings: list[Reading] = field(default_factory=list)
    unchanged: int = 0
    left_out: dict[int, str] = field(default_factory=dict)


@dataclass(frozen=True)
class Planner:
    """Plans imports into one state of a ledger. `market_s` is the length of the market's intervals."""

    stored: StoredReadings
    facts: MeterFacts
    market_s: int
    now_s: int
    choices: Choices

    def plan(self, device: str, series: MeterSeries) -> Plan:
        values = list(map(Value, series.start_s.tolist(), series.end_s.tolist(), series.energy_wh.tolist()))
        if series.kind == "register":
            values = list(self._on_the_dot(values))
        line, rules, usable = _TimeLine(self, device, values), reading_rules(self.facts.view), []
        oldest_s = self.now_s - rules.late_limit_s + line.duration_s + min(_ON_THE_WAY_S, rules.late_limit_s // 10)
        for value, is_estimate in zip(values, series.estimated.tolist(), strict=True):
            if line.has(value):
                line.plan.unchanged += 1
            elif is_estimate and not self.choices.with_estimates:
                line.plan.left_out[value.end_s] = ESTIMATED
            elif value.start_s < oldest_s:
                line.plan.left_out[value.end_s] = Flaw.TOO_LATE
            elif value.end_s > self.now_s + rules.early_limit_s:
                line.plan.left_out[value.end_s] = Flaw.TOO_EARLY
            else:
                usable.append(value)
        (line.add_registers if series.kind == "register" else line.add_intervals)(usable)
        return line.plan

    def _on_the_dot(self, registers: Sequence[Value]) -> Iterator[Value]:
        """Let a register that was read just before or after the end of an interval count for that end."""
        steps_s = [later.end_s - earlier.end_s for earlier, later in pairwise(registers)]
        near_s = min(_NEAR_S, min([self.market_s, *steps_s]) // 10)
        for value in registers:
            end_s = (value.end_s + self.market_s // 2) // self.market_s * self.market_s
            yield Value(end_s, end_s, value.energy_wh) if abs(end_s - value.end_s) <= near_s else value


class _TimeLine:
    """One meter's marks around the values of a file: those in the ledger, and those planned so far."""

    def __init__(self, planner: Planner, device: str, values: Sequence[Value]) -> None:
        self.plan = Plan()
        self._device, self._facts, self._replaces = device, planner.facts, planner.choices.replace
        self._life, stored = planner.facts.life(device), planner.stored
        first_s, last_s = values[0].start_s, values[-1].end_s
        near = stored.before(device, first_s), *stored.between(device, first_s, last_s), stored.after(device, last_s)
        self._stored = {reading.end_s: reading for reading in near if reading}
        marks = self._life.marks({at_s: reading.register_wh for at_s, reading in self._stored.items()})
        self._marks = {mark.at_s: mark for mark in marks}
        self._times_s = list(self._marks)
        # Readings of a meter cannot overlap. Rare ones therefore stay short, and leave room for others between them.
        times_s = sorted({at_s for value in values for at_s in value[:2]})
        is_dense = any(later - earlier <= _HOUR_S for earlier, later in pairwise(times_s))
        durations_s = (reading.duration_s for reading in self._stored.values() if first_s <= reading.end_s <= last_s)
        self.duration_s = gcd(_HOUR_S if is_dense else planner.market_s, *times_s, *durations_s)

    def has(self, value: Value) -> bool:
        """Return whether the ledger has this value, or an event that replaces it."""
        if value.start_s < value.end_s:
            return self._energy_wh(value.start_s, value.end_s) == value.energy_wh
        known = self._stored.get(value.end_s)
        return value.end_s in self._life.by_time or (known is not None and known.register_wh == value.energy_wh)

    def add_registers(self, values: Sequence[Value]) -> None:
        for value in values:
            if value.end_s in self._stored and not self._replaces:
                self.plan.left_out[value.end_s] = DIFFERS
            else:
                self._put_reading(value.end_s, value.energy_wh)

    def add_intervals(self, values: Sequence[Value]) -> None:
        runs: list[list[Value]] = []
        for value in values:
            if not self._life.serves(value.start_s):
                self.plan.left_out[value.end_s] = Flaw.OUT_OF_SERVICE
            elif value.energy_wh > self._facts.most_wh(self._device, value.start_s, value.end_s):
                self.plan.left_out[value.end_s] = Flaw.BEYOND_CAPACITY
            elif runs and runs[-1][-1].end_s == value.start_s and not self._is_fixed(value.start_s):
                runs[-1].append(value)
            else:
                runs.append([value])
        for run in runs:
            if reason := self._add_run(run):
                self.plan.left_out |= {value.end_s: reason for value in run}

    def _is_fixed(self, at_s: int) -> bool:
        return at_s in (self._life.by_time if self._replaces else self._marks)

    def _add_run(self, run: Sequence[Value]) -> str:
        """Plan consecutive interval values. Return an empty string, or the reason why they are left out."""
        from_s, until_s, total_wh = run[0].start_s, run[-1].end_s, sum(value.energy_wh for value in run)
        low, high = bisect_right(self._times_s, from_s), bisect_left(self._times_s, until_s)
        left = self._marks[self._times_s[low - 1]] if low else None
        right = self._marks[self._times_s[high]] if high < len(self._times_s) else None
        first, last = self._marks.get(from_s), self._marks.get(until_s)
        known_wh = self._energy_wh(left.at_s, right.at_s) if left and right else None
        if known_wh is not None and first and last and known_wh != total_wh and not self._replaces:
            return DIFFERS
        is_loose = known_wh is not None and not (first and last) and (known_wh < total_wh or not (first or last))
        has_rollover = any((left.at_s if left else 0) < at_s <= until_s for at_s in self._life.rollovers)
        if is_loose or has_rollover or {*self._times_s[low:high]} - {value.end_s for value in run}:
            return UNPLACED
        base_wh, is_continued = _base_wh(left, first, last, total_wh)
        end_wh, ending = base_wh + total_wh, self._life.by_time.get(until_s, MeterEvent(Happened.JOINED, until_s))
        if ending.kind is Happened.CORRECTED and ending.before_wh != end_wh:
            return UNPLACED
        if not is_continued:
            self._put_event(MeterEvent(Happened.JOINED, from_s, first.before_wh if first else None, base_wh))
        elif first is None:
            self._put_reading(from_s, base_wh)
        for value, sum_wh in zip(run[:-1], accumulate(value.energy_wh for value in run), strict=False):
            self._put_reading(value.end_s, base_wh + sum_wh)
        if last is None and (right is None or right.before_wh is None or known_wh is not None):
            self._put_reading(until_s, end_wh)
        elif last is None or last.before_wh != end_wh:
            self._put_event(replace(ending, before_wh=end_wh, after_wh=last.after_wh if last else None))
        return ""

    def _energy_wh(self, from_s: int, until_s: int) -> int | None:
        """Return the energy between two times, or None unless both have a mark and all between them is known."""
        if from_s not in self._marks or until_s not in self._marks:
            return None
        times_s = self._times_s[bisect_left(self._times_s, from_s) : bisect_right(self._times_s, until_s)]
        parts_wh = [self._life.increase_wh(self._marks[one], self._marks[other]) for one, other in pairwise(times_s)]
        return None if None in parts_wh else sum(filter(None, parts_wh))

    def _put_reading(self, at_s: int, register_wh: int) -> None:
        known, length = self._stored.get(at_s), self.duration_s
        if known is None:
            self.plan.readings.append(Reading(self._device, at_s - length, length, 0, at_s * 1000, register_wh))
        elif known.register_wh != register_wh:
            self.plan.readings.append(replace(known, version=known.version + 1, register_wh=register_wh))
        self._put(Mark(at_s, register_wh, register_wh))

    def _put_event(self, event: MeterEvent) -> None:
        self.plan.events.append(event)
        self._put(Mark(event.at_s, event.before_wh, event.after_wh))

    def _put(self, mark: Mark) -> None:
        if mark.at_s not in self._marks:
            insort(self._times_s, mark.at_s)
        self._marks[mark.at_s] = mark


def _base_wh(left: Mark | None, first: Mark | None, last: Mark | None, total_wh: int) -> tuple[int, bool]:
    """Return the register at the start of a run, and whether it needs no event to set it apart from earlier marks.

    `first` and `last` are the marks at the ends of the run. `left` is the last mark up to its start.
    """
    if first is not None:
        return (0, False) if first.after_wh is None else (first.after_wh, True)
    left_wh = None if left is None else left.after_wh
    if last is not None and last.before_wh is not None and last.before_wh - total_wh >= (left_wh or 0):
        return last.before_wh - total_wh, True
    return left_wh or 0, left_wh is None
