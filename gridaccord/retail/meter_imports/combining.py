"""Combines the files of a register, its log and its earlier values into the course that invoices should see.

Each of these counts before the next: interval values, events in the log, registers, values that no file has any more,
and substitute values. Among files, the one that arrived last counts. Nothing here reads or writes a ledger.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from itertools import combinations
from typing import NamedTuple

import numpy as np

from coordinator.extensions.retail.courses import (
    SUBSTITUTE_ENERGY,
    SUBSTITUTE_REGISTER,
    UNKNOWN,
    Course,
    blank_marks,
    following_s,
    joined,
    recorded_course,
    with_marks,
)
from coordinator.ledger.errors import Flaw
from coordinator.ledger.machine.meter_log import Happened, Life, MeterLog
from coordinator.ledger.machine.readings import SENTINELS_WH
from gridaccord.inputs.meter_files.series import MeterSeries
from gridaccord.retail.meter_imports.importing import OVERRULED, RIVALS, LeftOut
from gridaccord.retail.meter_imports.own_meters import time_text
from gridaccord.retail.meter_imports.planning import BEGINS_ANEW, BREAKS_OFF, SUMMED, cut_to_service, is_new_meter
from topology.arrays import BoolArray, IntArray

Span = tuple[int, int]
"""A first and a last time, which may be the same."""


class Source(NamedTuple):
    """The values of a register in one file. `arrival` numbers the runs; it is 0 if release 0.4.0 has read the file."""

    file: str
    arrival: int
    series: MeterSeries


def span_of(series: MeterSeries) -> Span:
    return int(series.start_s[0]), int(series.end_s[-1])


def values_in(course: Course, series: MeterSeries) -> IntArray:
    """Return what a course has measured for each value of a series, or UNKNOWN."""
    if not len(course):
        return np.full(len(series.end_s), UNKNOWN)
    first, last = np.searchsorted(course["at_s"][:-1], (series.start_s, series.end_s))
    is_marked = (course["at_s"][first] == series.start_s) & (course["at_s"][last] == series.end_s)
    if series.kind == "register":
        before_wh = course["before_wh"][first]
        shown_wh = np.where(before_wh == series.energy_wh, before_wh, course["after_wh"][first])
        return np.asarray(np.where(is_marked & (course["flags"][first] & SUBSTITUTE_REGISTER == 0), shown_wh, UNKNOWN))
    sums_wh = np.append(0, course["energy_wh"].cumsum())
    unmeasured = np.append(0, (~_is_measured(course)).cumsum())
    is_measured = is_marked & (unmeasured[first] == unmeasured[last])
    return np.asarray(np.where(is_measured, sums_wh[last] - sums_wh[first], UNKNOWN))


class Combination:
    """The new `course` of a device, and what was `left_out` of it.

    `used` has the series that count at least in part. At the times in `exchanges`, a file begins with a new meter.
    """

    def __init__(
        self, device: str, log: MeterLog, current: Course, taken_back: Sequence[Span], sources: Sequence[Source]
    ) -> None:
        self.course = current.copy()
        self.left_out: list[LeftOut] = []
        self.used: list[MeterSeries] = []
        self.exchanges: dict[int, tuple[int, int]] = {}
        self._device = device
        self._current = current
        # Imports derive the other events from files, which may have changed.
        self._life = Life(
            event for event in log.life.events if event.kind is not Happened.JOINED and event.reason != BEGINS_ANEW
        )
        self._cancelled_s = {entry.event.at_s for entry in log.entries if entry.event.kind is Happened.CANCELLED}
        ranked = self._ranked([source._replace(series=self._possible(source.series)) for source in sources])
        registers = [source for source in ranked if source.series.kind == "register"]
        intervals = [source.series for source in ranked if source.series.kind == "interval"]
        self._take_back(taken_back, [span_of(source.series) for source in registers])
        self._add_registers(registers)
        for series in intervals:
            self._add_measured(series.only(~series.estimated))
        for series in intervals:
            self._add_substitutes(series.only(series.estimated))
        self.used += intervals
        if self._life.events:
            self.course["energy_wh"][:-1][~self._serves(self.course["at_s"][:-1])] = 0
        self.course["until_s"] = following_s(self.course)

    def _leave_out(self, code: str, times_s: IntArray | Sequence[int], *files: str) -> None:
        if len(times_s):
            place = f"{self._device} in {' and '.join(files)}" if files else self._device
            self.left_out.append(LeftOut(place, code, len(times_s), time_text(min(times_s)), time_text(max(times_s))))

    def _serves(self, times_s: IntArray) -> BoolArray:
        return np.fromiter(map(self._life.serves, times_s.tolist()), np.bool_)

    def _possible(self, series: MeterSeries) -> MeterSeries:
        """Return the values of a meter that works, and is in service."""
        is_broken = np.isin(series.energy_wh, SENTINELS_WH)
        self._leave_out(Flaw.BAD_REGISTER, series.end_s[is_broken])
        series = series.only(~is_broken)
        if not self._life.events:
            return series
        starts_s, ends_s = cut_to_service(self._life, np.column_stack((series.start_s, series.end_s))).T
        is_serving = self._serves(starts_s) | ((starts_s == ends_s) & np.isin(ends_s, [*self._life.by_time]))
        self._leave_out(Flaw.OUT_OF_SERVICE, ends_s[~is_serving])
        return replace(series, start_s=starts_s, end_s=ends_s).only(is_serving)

    def _ranked(self, sources: Sequence[Source]) -> list[Source]:
        """Return the sources with values, the weakest first, and note where they contradict each other."""

        def rank(source: Source) -> tuple[int, int]:
            if source.arrival:
                return source.arrival, 0
            return 0, -int((values_in(self._current, source.series) != source.series.energy_wh).sum())

        ranked = sorted((source for source in reversed(sources) if len(source.series.end_s)), key=rank)
        for weaker, stronger in combinations(ranked, 2):
            code = RIVALS if weaker.arrival == stronger.arrival != 0 else OVERRULED
            self._leave_out(code, _contradictions_s(weaker.series, stronger.series), weaker.file, stronger.file)
        return ranked

    def _take_back(self, spans: Sequence[Span], register_spans: Sequence[Span]) -> None:
        """Forget the values in some spans. The mark at an end stays if it also bounds values that stay."""
        if not spans:
            return
        course = self.course
        times_s = course["at_s"]
        is_within = _within(times_s, spans)
        _forget_energy(course, is_within & np.roll(is_within, -1))
        is_kept = ~is_within & ~_within(times_s, register_spans)
        is_needed = (course["energy_wh"] >= 0) & (is_kept | np.roll(is_kept, -1) | ~_joins_registers(course))
        is_end_of_intervals = is_within & ((course["before_wh"] < 0) | (course["after_wh"] < 0))
        course["after_wh"][is_end_of_intervals & ~is_needed] = UNKNOWN
        course["before_wh"][is_end_of_intervals & ~np.roll(is_needed, 1)] = UNKNOWN
        self._remove(is_within & ~is_needed & ~np.roll(is_needed, 1))

    def _remove(self, is_removed: BoolArray) -> None:
        _forget_energy(self.course, np.roll(is_removed, -1))
        self.course = self.course.compress(~is_removed)

    # Registers.

    def _add_registers(self, sources: Sequence[Source]) -> None:
        self.used = [source.series for source in sources if self._continues(source, sources)]
        for series in (source.series for source in sources if source.series not in self.used):
            was_used = (values_in(self.course, series) == series.energy_wh) | series.estimated
            self._remove(np.isin(self.course["at_s"], series.end_s[1:][was_used[1:]]))
        for series in self.used:
            self._put_registers(series.only(~series.estimated), 0)
        for series in self.used:
            self._put_registers(
                series.only(series.estimated & (values_in(self.course, series) < 0)), SUBSTITUTE_REGISTER
            )
        for at_s, (old_wh, new_wh) in self.exchanges.items():
            self._put_marks(_register_marks([at_s], [old_wh], [new_wh]))
        self._put_marks(recorded_course(self._life, np.zeros(0, np.int64), np.zeros(0, np.int64)))
        self._drop_falls()
        self._join_registers()

    def _join_registers(self) -> None:
        """Set the energy next to each register of the files and of the log."""
        course = self.course
        is_stated = np.isin(course["at_s"], [*self._life.by_time])
        for series in self.used:
            is_stated |= np.isin(course["at_s"], series.end_s, assume_unique=True)
        increases_wh = self._increases_wh()
        is_open = _joins_registers(course) & (course["energy_wh"] < 0) & (increases_wh >= 0)
        is_open &= is_stated | np.roll(is_stated, -1)
        is_substitute = (course["flags"] & SUBSTITUTE_REGISTER) > 0
        course["energy_wh"][is_open] = increases_wh[is_open]
        course["flags"][is_open & (is_substitute | np.roll(is_substitute, -1))] |= SUBSTITUTE_ENERGY

    def _continues(self, source: Source, sources: Sequence[Source]) -> bool:
        """Return False if a file's first register contradicts the last one before it. Note if it is a new meter's."""
        series = source.series
        at_s = int(series.end_s[0])
        if len(series.end_s) == 1 or series.estimated[0] or at_s in self._life.by_time:
            return True
        earlier = [other for other in sources if _leads_to(other.series, series) and not other.series.estimated[-1]]
        old_wh = int(earlier[-1].series.energy_wh[-1]) if earlier else self._closing_wh(at_s)
        if old_wh in (UNKNOWN, series.energy_wh[0]):
            return True
        if at_s not in self._cancelled_s and is_new_meter(old_wh, series.energy_wh):
            self.exchanges[at_s] = old_wh, int(series.energy_wh[0])
            return True
        self._leave_out(BREAKS_OFF, series.end_s, *(other.file for other in earlier[-1:]), source.file)
        return False

    def _closing_wh(self, at_s: int) -> int:
        """Return the measured register with which the values that stay end at a time, or UNKNOWN."""
        for mark in self._current[self._current["at_s"] == at_s]:
            is_closing = mark["energy_wh"] < 0 or mark["before_wh"] != mark["after_wh"]
            if is_closing and at_s in self.course["at_s"] and not mark["flags"] & SUBSTITUTE_REGISTER:
                return int(mark["before_wh"])
        return UNKNOWN

    def _put_registers(self, series: MeterSeries, flags: int) -> None:
        marks = _register_marks(series.end_s, series.energy_wh, series.energy_wh)
        marks["flags"] = flags
        for last in self.course[np.isin(self.course["at_s"], series.end_s[-1:])]:
            if last["energy_wh"] >= 0 and UNKNOWN != last["before_wh"] != last["after_wh"]:
                marks["after_wh"][-1] = last["after_wh"]  # A new meter goes on from here.
        self._leave_out(SUMMED, self._put_marks(marks))

    def _put_marks(self, marks: Course) -> IntArray:
        """Add registers, and forget the energy next to them. Return the times that have interval values."""
        if not len(marks):
            return np.zeros(0, np.int64)
        course = self.course
        has_interval = np.append(_is_measured(course) & ~_joins_registers(course), False)
        left = np.searchsorted(course["at_s"], marks["at_s"]) - 1
        right = np.searchsorted(course["at_s"], marks["at_s"], "right") - 1
        marks["before_wh"][has_interval[left]] = UNKNOWN
        marks["after_wh"][has_interval[right]] = UNKNOWN
        marks["energy_wh"] = np.where(has_interval[right], np.append(course["energy_wh"], UNKNOWN)[right], UNKNOWN)
        _forget_energy(course, left[(left >= 0) & ~has_interval[left]])
        is_summed = has_interval[left] & has_interval[right]
        self.course = with_marks(course, marks.compress(~is_summed))
        return np.extract(is_summed, marks["at_s"])

    def _rolled_wh(self) -> IntArray:
        """Return for each mark what its register has lost by rollovers."""
        rolled_wh = np.zeros(len(self.course), np.int64)
        for at_s, rollover in self._life.rollovers.items():
            rolled_wh[self.course["at_s"] >= at_s] += rollover.before_wh or 0
        return rolled_wh

    def _increases_wh(self) -> IntArray:
        rolled_wh = self._rolled_wh()
        increases_wh: IntArray = np.roll(self.course["before_wh"] + rolled_wh, -1) - self.course["after_wh"] - rolled_wh
        return increases_wh

    def _drop_falls(self) -> None:
        """Remove the files' registers that lie below an earlier one. A substitute gives way to a measured register."""
        course = self.course
        if not (_joins_registers(course) & (course["energy_wh"] < 0) & (self._increases_wh() < 0)).any():
            return
        rolled_wh = self._rolled_wh()
        is_substitute = (course["flags"] & SUBSTITUTE_REGISTER) > 0
        removable_s = {at_s for series in self.used for at_s in series.end_s.tolist()} - {*self._life.by_time}
        kept: list[int] = []
        fallen_s = []

        def falls(place: int) -> bool:
            if not kept or UNKNOWN in (course["after_wh"][kept[-1]], course["before_wh"][place]):
                return False
            return bool(
                course["before_wh"][place] + rolled_wh[place] < course["after_wh"][kept[-1]] + rolled_wh[kept[-1]]
            )

        for place, at_s in enumerate(course["at_s"].tolist()):
            while falls(place) and is_substitute[kept[-1]]:
                kept.pop()
            if falls(place):
                fallen_s.append(at_s)
            if not falls(place) or at_s not in removable_s:
                kept.append(place)
        self._leave_out(Flaw.BACKWARDS, fallen_s)
        self._remove(~np.isin(np.arange(len(course)), kept))

    # Interval values.

    def _add_measured(self, series: MeterSeries) -> None:
        """Add interval values. Finer ones with the same sum stay."""
        self._put_intervals(series.only(values_in(self.course, series) != series.energy_wh), 0)

    def _add_substitutes(self, series: MeterSeries) -> None:
        """Add substitute values for the times without measured energy."""
        measured = np.append(0, _is_measured(self.course).cumsum())
        first = np.maximum(np.searchsorted(self.course["at_s"], series.start_s, "right") - 1, 0)
        last = np.searchsorted(self.course["at_s"], series.end_s)
        self._put_intervals(series.only(measured[first] == measured[last]), SUBSTITUTE_ENERGY)

    def _put_intervals(self, series: MeterSeries, flags: int) -> None:
        breaks = np.flatnonzero(series.start_s[1:] != series.end_s[:-1]) + 1
        for run in filter(len, np.split(np.arange(len(series.end_s)), breaks)):
            marks = blank_marks(np.append(series.start_s[run], series.end_s[run[-1]]))
            marks["energy_wh"][:-1] = series.energy_wh[run]
            marks["flags"][:-1] = flags
            self._put_run(marks)

    def _put_run(self, marks: Course) -> None:
        """Put consecutive values in the place of all others of their time.

        If they divide a known span at only one of their ends, the rest of the span gets the rest of its energy.
        """
        course = self.course
        from_s, until_s = marks["at_s"][[0, -1]]
        low = np.searchsorted(course["at_s"], from_s)
        high = np.searchsorted(course["at_s"], until_s, "right")
        has_first = bool(low < high and course["at_s"][low] == from_s)
        has_last = bool(low < high and course["at_s"][high - 1] == until_s)
        replaced = course[max(0, low - (not has_first)) : high - has_last]
        rest_wh = UNKNOWN
        if has_first != has_last and _is_measured(replaced).all():
            rest_wh = max(UNKNOWN, replaced["energy_wh"].sum() - marks["energy_wh"][:-1].sum())
        if has_first:
            marks["before_wh"][0] = course["before_wh"][low]
        elif low:
            course["energy_wh"][low - 1] = rest_wh
            course["flags"][low - 1] &= SUBSTITUTE_REGISTER
        if has_last:
            marks[-1] = course[high - 1]
            marks["before_wh"][-1] = UNKNOWN
        else:
            marks["energy_wh"][-1] = rest_wh
        self.course = joined(course[:low], marks, course[high:])


def _register_marks(
    times_s: IntArray | list[int], before_wh: IntArray | list[int], after_wh: IntArray | list[int]
) -> Course:
    marks = blank_marks(times_s)
    marks["before_wh"] = before_wh
    marks["after_wh"] = after_wh
    return marks


def _forget_energy(course: Course, chosen: BoolArray | IntArray) -> None:
    course["energy_wh"][chosen] = UNKNOWN
    course["flags"][chosen] &= SUBSTITUTE_REGISTER


def _is_measured(course: Course) -> BoolArray:
    is_genuine: BoolArray = course["flags"] & SUBSTITUTE_ENERGY == 0
    return is_genuine & (course["energy_wh"] >= 0)


def _joins_registers(course: Course) -> BoolArray:
    """Return for each mark whether the span after it has a real register at both ends."""
    return np.asarray(np.logical_and(course["after_wh"] >= 0, np.append(course["before_wh"], UNKNOWN)[1:] >= 0))


def _within(times_s: IntArray, spans: Sequence[Span]) -> BoolArray:
    is_within = np.zeros(len(times_s), np.bool_)
    for first_s, last_s in spans:
        is_within[np.searchsorted(times_s, first_s) : np.searchsorted(times_s, last_s, "right")] = True
    return is_within


def _leads_to(earlier: MeterSeries, later: MeterSeries) -> bool:
    return len(later.end_s) > 1 and bool(earlier.end_s[-1] == later.start_s[0])


def _contradictions_s(first: MeterSeries, second: MeterSeries) -> IntArray | Sequence[int]:
    """Return the times at which two series of one kind have measured different values."""
    is_apart = first.end_s[-1] < second.start_s[0] or second.end_s[-1] < first.start_s[0]
    if first.kind != second.kind or is_apart or _leads_to(first, second) or _leads_to(second, first):
        return ()
    pair = [series.only(~series.estimated) for series in (first, second)]
    first_s, second_s = (np.append(series.start_s, series.end_s) for series in pair)
    common_s = np.intersect1d(first_s, second_s)
    if first.kind == "register":
        first_wh, second_wh = (series.energy_wh[np.isin(series.end_s, common_s)] for series in pair)
        return np.extract(first_wh != second_wh, common_s)

    def between(series: MeterSeries, amounts: IntArray) -> IntArray:
        sums: IntArray = np.append(0, amounts.cumsum())[np.searchsorted(series.end_s, common_s, "right")]
        return np.asarray(np.diff(sums))

    is_whole = np.all([between(series, series.end_s - series.start_s) == np.diff(common_s) for series in pair], axis=0)
    first_wh, second_wh = (between(series, series.energy_wh) for series in pair)
    return np.extract(is_whole & (first_wh != second_wh), common_s[1:])
