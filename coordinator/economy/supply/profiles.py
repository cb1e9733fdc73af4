"""The energy of a connection in each quarter-hour of a month, from its readings and its meters' logs.

The energy between two marks is spread evenly over their time, as in the bills of the market (`metering/counting.py`).
Where it is unknown, the estimate is the register's mean at the same time of day, on the month's other days.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import pairwise

import numpy as np

from coordinator.economy.supply.records import DAY_S, HOUR_S, STEP_S, Month
from coordinator.economy.terms import offset_at
from coordinator.ledger.machine.meter_log import Life
from topology.arrays import BoolArray, IntArray

STEPS_PER_DAY = DAY_S // STEP_S
_STEP_MAX_WH = 10**8
"""More than 400 MW is taken for a fault of the meter. Below that, no sum of millionths of a Wh can overflow."""
_UNKNOWN, _THURSDAY = -1, 3


class Calendar:
    """The steps of a month. `days` numbers their local days from 0, and `of_week` counts steps from Monday on."""

    def __init__(self, month: Month) -> None:
        self.edges_s: IntArray = np.arange(month.from_s, month.until_s + 1, STEP_S)
        local_s = np.array([at_s + offset_at(month.offsets, at_s) for at_s in self.edges_s[:-1].tolist()])
        self.days: IntArray = np.maximum.accumulate(local_s // DAY_S - local_s[0] // DAY_S)
        self.of_week: IntArray = (local_s // STEP_S + _THURSDAY * STEPS_PER_DAY) % (7 * STEPS_PER_DAY)
        self.begins_day: BoolArray = np.diff(self.days, prepend=-1) > 0

    def __len__(self) -> int:
        return len(self.days)

    def steps(self, from_s: int, until_s: int) -> slice:
        """Return the month's steps between two times."""
        return slice(*np.searchsorted(self.edges_s[:-1], (from_s, until_s)).tolist())


@dataclass(frozen=True, slots=True)
class Profile:
    """The energy of one direction in each step. `is_unknown` marks the steps whose energy is an estimate.

    `is_guessed` has an entry for each edge of a step. It is true if the register at that time is interpolated between
    marks that are more than an hour apart. Nothing says what happened before the step `first`.
    """

    energy_wh: IntArray
    is_unknown: BoolArray
    is_guessed: BoolArray
    first: int = 0


def register_profile(life: Life, times_s: IntArray, registers_wh: IntArray, calendar: Calendar) -> Profile | None:
    """Return the energy of a register, or None if it has no marks. It counts nothing before its first mark."""
    marks_s, increases_wh = _spans(life, times_s, registers_wh)
    if not len(marks_s):
        return None
    if marks_s[-1] < calendar.edges_s[-1]:
        increases_wh = np.append(increases_wh, _UNKNOWN if life.serves(int(marks_s[-1])) else 0)
        marks_s = np.append(marks_s, calendar.edges_s[-1])
    found, first = _in_steps(marks_s, increases_wh, calendar.edges_s), calendar.steps(int(marks_s[0]), 0).start
    energy_wh = _with_estimates(found.energy_wh, found.is_unknown, first, calendar)
    return replace(found, energy_wh=energy_wh, first=0 if life.has_installation else first)


def total_profile(registers: Sequence[Profile], calendar: Calendar, is_needed: bool) -> Profile:
    """Add up the registers of one direction. If it `is_needed`, the time before the first of them is unknown."""
    first = min((one.first for one in registers), default=len(calendar))
    if len(registers) == 1 and not (is_needed and first):
        return registers[0]
    is_early = (np.arange(len(calendar)) < first) & is_needed
    energy_wh = sum((one.energy_wh for one in registers), np.zeros(len(calendar), np.int64))
    return Profile(
        _with_estimates(np.minimum(energy_wh, _STEP_MAX_WH), is_early, first, calendar),
        np.any([is_early, *(one.is_unknown for one in registers)], axis=0),
        np.any([np.zeros(len(calendar) + 1, np.bool_), *(one.is_guessed for one in registers)], axis=0),
    )


def _spans(life: Life, times_s: IntArray, registers_wh: IntArray) -> tuple[IntArray, IntArray]:
    """Return the times of a register's marks, and the energy between them. Unknown energy is negative."""
    if not life.events:
        return times_s, np.diff(registers_wh)
    marks = life.marks(dict(zip(times_s.tolist(), registers_wh.tolist(), strict=True)))
    found_wh = (
        life.increase_wh(earlier, later) if life.serves(earlier.at_s) else 0 for earlier, later in pairwise(marks)
    )
    increases_wh = [wh if wh is not None and 0 <= wh < 2**63 else _UNKNOWN for wh in found_wh]
    return np.array([mark.at_s for mark in marks], np.int64), np.array(increases_wh, np.int64)


def _in_steps(marks_s: IntArray, increases_wh: IntArray, edges_s: IntArray) -> Profile:
    """Spread the energy between marks over the steps. The last mark must not lie before the last edge."""
    lengths_s = np.diff(marks_s, append=marks_s[-1] + 1)
    increases_wh = np.append(increases_wh, 0)
    is_unknown = (increases_wh < 0) | (increases_wh > _STEP_MAX_WH * lengths_s // STEP_S)
    spans = np.maximum(np.searchsorted(marks_s, edges_s, "right") - 1, 0)
    passed_s = np.maximum(edges_s - marks_s[spans], 0)

    def spread(amounts: IntArray) -> IntArray:
        each_second, rest = np.divmod(amounts[spans], lengths_s[spans])
        before = (np.cumsum(amounts) - amounts)[spans]
        totals: IntArray = before + each_second * passed_s + rest * passed_s // lengths_s[spans]
        return np.diff(totals)

    known_wh = np.where(is_unknown, 0, increases_wh)
    is_guessed = (passed_s > 0) & (lengths_s[spans] > HOUR_S) & (known_wh[spans] > 0)
    return Profile(spread(known_wh), spread(lengths_s * is_unknown) > 0, is_guessed)


def _with_estimates(energy_wh: IntArray, is_unknown: BoolArray, first: int, calendar: Calendar) -> IntArray:
    """Raise unknown steps to the mean of the known ones from `first` on: at the same time of day, or else of all."""
    is_known = (np.arange(len(calendar)) >= first) & ~is_unknown
    if not is_unknown.any() or not is_known.any():
        return energy_wh
    of_day = calendar.of_week % STEPS_PER_DAY
    sums_wh, numbers = np.zeros(STEPS_PER_DAY, np.int64), np.bincount(of_day[is_known], minlength=STEPS_PER_DAY)
    np.add.at(sums_wh, of_day[is_known], energy_wh[is_known])
    means_wh = np.where(numbers, sums_wh // np.maximum(numbers, 1), sums_wh.sum() // numbers.sum())
    return np.where(is_unknown, np.maximum(energy_wh, means_wh[of_day]), energy_wh)
