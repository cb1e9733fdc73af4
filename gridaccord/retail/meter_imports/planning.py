"""Turns a meter's series into the readings and events that the ledger lacks. Values that it has are not sent again.

Interval values become a running sum that continues the ledger's last mark. After a gap, the sum cannot be continued.
A `joined` event then says that the energy in the gap is unknown, until a later file fills the gap.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import pairwise
from math import gcd
from typing import NamedTuple

import numpy as np

from coordinator.interval.metering.sieve import InColumns, columns_of
from coordinator.ledger.errors import Flaw
from coordinator.ledger.formats.column import COLUMN_READINGS_MAX, Column, Reading
from coordinator.ledger.machine.meter_log import SUM_ORIGIN_WH, Happened, Life, Mark, MeterEvent, MeterFacts, is_sum
from coordinator.ledger.machine.readings import reading_rules
from coordinator.ledger.storage.reading_store import StoredReadings
from gridaccord.inputs.meter_files.series import MeterSeries
from gridaccord.retail.meter_imports.sums import Place
from topology.arrays import BoolArray, IntArray

DIFFERS, UNPLACED, ESTIMATED, SUMMED, BREAKS_OFF = "differs", "unplaced", "estimated", "summed", "breaks_off"
"""Reasons to leave out a value, besides the chain's own (`Flaw`)."""
BEGINS_ANEW = "the file begins with a lower register"
_HOUR_S, _NEAR_S, _ON_THE_WAY_S = 3600, 60, 300


class Value(NamedTuple):
    start_s: int
    end_s: int
    energy_wh: int


def _each(values: IntArray) -> Iterator[Value]:
    """Yield the rows of an array whose columns are the fields of `Value`."""
    return map(Value._make, values.tolist())


@dataclass(frozen=True)
class Choices:
    """`replace` corrects values that the ledger has. `with_estimates` takes the file's estimates as measured."""

    replace: bool = False
    with_estimates: bool = False
    must_continue: bool = False
    """Registers that begin at the time of the meter's last reading never correct it. A lower one is a new meter."""


@dataclass
class Plan:
    """What to send for one meter, events first. `left_out` has the reason for each such value, by its end."""

    events: list[MeterEvent] = field(default_factory=list)
    readings: Sequence[Reading] = field(default_factory=list)
    unchanged: int = 0
    left_out: dict[int, str] = field(default_factory=dict)

    def leave_out(self, values: IntArray, is_doubtful: BoolArray, reason: str) -> IntArray:
        """Note the doubtful values, and return the others."""
        self.left_out |= dict.fromkeys(values[is_doubtful, 1].tolist(), reason)
        return values[~is_doubtful]


@dataclass(frozen=True)
class Planner:
    """Plans imports into one state of a ledger. The market's intervals last `market_s`, from `opens_s` on."""

    stored: StoredReadings
    facts: MeterFacts
    market_s: int
    now_s: int
    choices: Choices
    opens_s: int = 0

    def plan(self, device: str, series: MeterSeries) -> Plan:
        values = np.column_stack((series.start_s, series.end_s, series.energy_wh))
        if series.kind == "register":
            values[:, 0] = values[:, 1] = on_the_dot(series.end_s, self.market_s, self.opens_s)
        line, rules = _TimeLine(self, device, values), reading_rules(self.facts.view)
        oldest_s = self.now_s - rules.late_limit_s + line.duration_s + min(_ON_THE_WAY_S, rules.late_limit_s // 10)
        plan, values = line.plan, cut_to_service(self.facts.life(device), values)
        is_new = ~line.has(values)
        plan.unchanged = len(values) - int(is_new.sum())
        values = plan.leave_out(values[is_new], series.estimated[is_new] & (not self.choices.with_estimates), ESTIMATED)
        # A value that continues a mark needs no reading at its start.
        first_new_s = np.where(line.is_marked(values[:, 0]), values[:, 1], values[:, 0])
        values = plan.leave_out(values, first_new_s < oldest_s, Flaw.TOO_LATE)
        values = plan.leave_out(values, values[:, 1] > self.now_s + rules.early_limit_s, Flaw.TOO_EARLY)
        if len(values):
            (line.add_registers if series.kind == "register" else line.add_intervals)(values)
        return line.finished()


def on_the_dot(times_s: IntArray, market_s: int, opens_s: int = 0) -> IntArray:
    """Let a register that was read just before or after the end of an interval count for that end."""
    near_s = min(_NEAR_S, int(np.diff(times_s).min(initial=market_s)) // 10)
    nearest = (times_s - opens_s + market_s // 2) // market_s
    ends_s = opens_s + nearest * market_s
    return np.where(abs(ends_s - times_s) <= near_s, ends_s, times_s)


def cut_to_service(life: Life, values: IntArray) -> IntArray:
    """Return the values. An interval in which the meter was installed or removed is cut to its time in service."""
    for event in life.events:
        if event.kind in (Happened.INSTALLED, Happened.REMOVED):
            is_within = (values[:, 0] < event.at_s) & (event.at_s < values[:, 1])
            values[is_within, int(event.kind is Happened.REMOVED)] = event.at_s
    return values


def is_new_meter(old_wh: int, registers_wh: IntArray) -> bool:
    """Return whether registers begin below the meter's last one, and their first step shows no typo."""
    steps_wh = np.diff(registers_wh)
    return bool(registers_wh[0] <= old_wh and 0 <= steps_wh[0] <= steps_wh[1:].max(initial=-1))


class _TimeLine:
    """One meter's marks around the values of a file: those in the ledger, and the ends of those planned so far."""

    def __init__(self, planner: Planner, device: str, values: IntArray) -> None:
        self.plan = Plan()
        self._device, self._facts, self._choices = device, planner.facts, planner.choices
        self._life, stored = planner.facts.life(device), planner.stored
        first_s, last_s = int(values[0, 0]), int(values[-1, 1])
        near = stored.before(device, first_s), *stored.between(device, first_s, last_s), stored.after(device, last_s)
        # The reading that ends at the first time has a predecessor, which shows whether a sum leads up to it.
        earlier = near[0] and stored.before(device, near[0].start_s)
        self._stored = {reading.end_s: reading for reading in (earlier, *near) if reading}
        marks = self._life.marks({at_s: reading.register_wh for at_s, reading in self._stored.items()})
        self._marks = {mark.at_s: mark for mark in marks}
        self._times_s, self._first_s = list(self._marks), first_s
        self._events: dict[int, MeterEvent] = {}
        self._registers = [np.zeros((0, 2), np.int64)]
        """The planned readings in the order of time, each as its time and its register."""
        # Readings of a meter cannot overlap. Rare ones therefore stay short, and leave room for others between them.
        steps_s = np.diff(values[:, :2].ravel())
        is_dense = ((steps_s > 0) & (steps_s <= _HOUR_S)).any()
        durations_s = (reading.duration_s for reading in self._stored.values() if first_s <= reading.end_s <= last_s)
        common_s = int(np.gcd.reduce(steps_s))
        longest_s = gcd(_HOUR_S if is_dense else planner.market_s, common_s, *durations_s)
        # Readings begin at multiples of their length, counted in UTC or from the opening of the market.
        self.duration_s = max(gcd(longest_s, first_s - origin_s) for origin_s in (0, planner.opens_s))

    def is_marked(self, times_s: IntArray) -> BoolArray:
        return np.isin(times_s, self._times_s)

    def has(self, values: IntArray) -> BoolArray:
        """Return for each value whether the ledger has it, or an event that replaces it."""
        found = np.isin(values[:, 1], [*self._marks, *self._stored])
        found[found] = list(map(self._has, _each(values[found])))
        return found

    def _has(self, value: Value) -> bool:
        if value.start_s < value.end_s:
            return self._energy_wh(value.start_s, value.end_s) == value.energy_wh
        if event := self._life.by_time.get(value.end_s):
            sides_wh = event.before_wh, event.after_wh
            return event.kind is not Happened.JOINED or value.energy_wh in sides_wh or not any(map(is_sum, sides_wh))
        return self._stored[value.end_s].register_wh == value.energy_wh

    def add_registers(self, values: IntArray) -> None:
        if any(is_sum(mark.before_wh) or is_sum(mark.after_wh) for mark in self._marks.values()):
            values = values[[not self._meets_sum(value) for value in _each(values)]]
        is_stored = np.isin(values[:, 1], list(self._stored))
        if self._choices.must_continue and self._times_s[-1:] == [self._first_s] and len(values) > 1 and is_stored[0]:
            if not self._begins_anew(values[:, 2]):
                self.plan.leave_out(values, np.ones_like(is_stored), BREAKS_OFF)
                return
            values, is_stored = values[1:], is_stored[1:]
        self._registers.append(self.plan.leave_out(values, is_stored & (not self._choices.replace), DIFFERS)[:, 1:])

    def _begins_anew(self, registers_wh: IntArray) -> bool:
        """Plan an exchange if these are the registers of a new meter."""
        old_wh = self._stored[self._first_s].register_wh
        if not is_new_meter(old_wh, registers_wh):
            return False
        self._put_event(MeterEvent(Happened.EXCHANGED, self._first_s, old_wh, int(registers_wh[0]), BEGINS_ANEW))
        return True

    def _meets_sum(self, value: Value) -> bool:
        """Plan a register that lies within or next to a running sum. Return False if it is an ordinary reading."""
        at_s, _, register_wh = value
        place = Place.of(at_s, self._times_s, self._marks)
        if None not in place.sums_wh:
            self.plan.left_out[at_s] = SUMMED
        elif place.here and not all(wh is None or is_sum(wh) for wh in place.here[1:]) and not self._choices.replace:
            self.plan.left_out[at_s] = DIFFERS
        elif place.touches_sum:
            for event in place.fitted(MeterEvent(Happened.JOINED, at_s, register_wh, register_wh)):
                self._put_event(event)
        else:
            self._put(Mark(at_s, register_wh, register_wh))
            return False
        return True

    def add_intervals(self, values: IntArray) -> None:
        starts_s = values[:, 0]
        if self._life.events:
            is_serving = np.array(list(map(self._life.serves, starts_s.tolist())))
            values = self.plan.leave_out(values, ~is_serving, Flaw.OUT_OF_SERVICE)
        # Ceilings never rise with time, so none is lower than that of a shortest interval at the end.
        lowest_wh = self._most_wh(int(starts_s[-1]), int(starts_s[-1] + np.diff(values[:, :2]).min(initial=_HOUR_S)))
        is_beyond = values[:, 2] > lowest_wh
        is_beyond[is_beyond] = [wh > self._most_wh(start_s, end_s) for start_s, end_s, wh in _each(values[is_beyond])]
        values = self.plan.leave_out(values, is_beyond, Flaw.BEYOND_CAPACITY)
        for event in self._life.events:
            if event.kind is Happened.EXCHANGED:
                values = self._split(values, event)
        is_fixed = np.isin(values[1:, 0], list(self._life.by_time if self._choices.replace else self._marks))
        for run in filter(len, np.split(values, np.flatnonzero(is_fixed | (values[1:, 0] != values[:-1, 1])) + 1)):
            if reason := self._add_run(run):
                self.plan.left_out |= dict.fromkeys(run[:, 1].tolist(), reason)

    def _most_wh(self, from_s: int, until_s: int) -> int:
        return self._facts.most_wh(self._device, from_s, until_s)

    def _split(self, values: IntArray, exchange: MeterEvent) -> IntArray:
        """Divide the value of the interval with an exchange between the two meters: by their registers, or by time."""
        at_s = exchange.at_s
        for row in np.flatnonzero((values[:, 0] < at_s) & (at_s < values[:, 1])):
            start_s, end_s, whole_wh = values[row].tolist()
            old_wh, new_wh = self._energy_wh(start_s, at_s), self._energy_wh(at_s, end_s)
            if old_wh is None and new_wh is not None:
                old_wh = whole_wh - new_wh
            if old_wh is None or not 0 <= old_wh <= whole_wh:
                old_wh = whole_wh * (at_s - start_s) // (end_s - start_s)
                if Place.of(at_s, self._times_s, self._marks).right.before_wh is None:
                    # After a guess, the sum would only be close to the new meter's register.
                    self._put_event(replace(exchange, after_wh=SUM_ORIGIN_WH))
            parts = [[start_s, at_s, old_wh], [at_s, end_s, whole_wh - old_wh]]
            return np.concatenate((values[:row], parts, values[row + 1 :]))
        return values

    def _add_run(self, run: IntArray) -> str:
        """Plan consecutive interval values. Return an empty string, or the reason why they are left out."""
        from_s, until_s, total_wh = int(run[0, 0]), int(run[-1, 1]), int(run[:, 2].sum())
        low, high = bisect_right(self._times_s, from_s), bisect_left(self._times_s, until_s)
        left = self._marks[self._times_s[low - 1]] if low else None
        right = self._marks[self._times_s[high]] if high < len(self._times_s) else None
        first, last = self._marks.get(from_s), self._marks.get(until_s)
        known_wh = self._energy_wh(left.at_s, right.at_s) if left and right else None
        if known_wh is not None and first and last and known_wh != total_wh and not self._choices.replace:
            return DIFFERS
        is_loose = known_wh is not None and not (first and last) and (known_wh < total_wh or not (first or last))
        has_rollover = any((left.at_s if left else 0) < at_s <= until_s for at_s in self._life.rollovers)
        if is_loose or has_rollover or not np.isin(self._times_s[low:high], run[:, 1]).all():
            return UNPLACED
        base_wh, is_continued = _base_wh(left, first, last, total_wh)
        end_wh, ending = base_wh + total_wh, self._life.by_time.get(until_s, MeterEvent(Happened.JOINED, until_s))
        if ending.kind is Happened.CORRECTED and ending.before_wh != end_wh:
            return UNPLACED
        if not is_continued:
            self._put_event(MeterEvent(Happened.JOINED, from_s, first.before_wh if first else None, base_wh))
        elif first is None:
            self._put_reading(from_s, base_wh)
        self._registers.append(np.column_stack((run[:-1, 1], base_wh + run[:-1, 2].cumsum())))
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
        self._registers.append(np.array([[at_s, register_wh]]))
        self._put(Mark(at_s, register_wh, register_wh))

    def _put_event(self, event: MeterEvent) -> None:
        self._events[event.at_s] = event
        self._put(Mark(event.at_s, event.before_wh, event.after_wh))

    def _put(self, mark: Mark) -> None:
        if mark.at_s not in self._marks:
            insort(self._times_s, mark.at_s)
        self._marks[mark.at_s] = mark

    def finished(self) -> Plan:
        """Return the plan. A register for a time that has a reading becomes the next version of that reading."""
        registers = np.concatenate(self._registers)
        is_stored = np.isin(registers[:, 0], list(self._stored))
        known = ((self._stored[at_s], register_wh) for at_s, register_wh in registers[is_stored].tolist())
        corrected = (
            replace(one, version=one.version + 1, register_wh=wh) for one, wh in known if one.register_wh != wh
        )
        columns = [*columns_of(corrected), *self._new_columns(registers[~is_stored])]
        self.plan.events = [*self._events.values()]
        self.plan.readings = InColumns(sorted(columns, key=lambda one: one.start_s))
        return self.plan

    def _new_columns(self, registers: IntArray) -> Iterator[Column]:
        length_s = self.duration_s
        breaks: Sequence[int] = (np.flatnonzero(np.diff(registers[:, 0]) != length_s) + 1).tolist()
        for begin, end in pairwise([0, *breaks, len(registers)]):
            for first in range(begin, end, COLUMN_READINGS_MAX):
                times_s, registers_wh = registers[first : min(first + COLUMN_READINGS_MAX, end)].T
                shown = tuple((1000 * times_s).tolist()), tuple(registers_wh.tolist())
                yield Column(self._device, int(times_s[0]) - length_s, length_s, 0, *shown)


def _base_wh(left: Mark | None, first: Mark | None, last: Mark | None, total_wh: int) -> tuple[int, bool]:
    """Return the register at the start of a run, and whether it needs no event to set it apart from earlier marks.

    `first` and `last` are the marks at the ends of the run. `left` is the last mark up to its start.
    """
    if first is not None:
        return (SUM_ORIGIN_WH, False) if first.after_wh is None else (first.after_wh, True)
    left_wh = None if left is None else left.after_wh
    if last is not None and last.before_wh is not None and last.before_wh - total_wh >= (left_wh or 0):
        return last.before_wh - total_wh, True
    return SUM_ORIGIN_WH, left_wh is None
