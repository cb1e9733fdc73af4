"""The energy of a connection in each quarter-hour of a month, from its readings and its meters' logs.

The energy between two marks is spread evenly over their time, as in the bills of the market (`metering/counting.py`).
Where it is unknown, the estimate is the register's mean at the same time of day, on the month's other days.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import pairwise

import numpy as np

from coordinator.extensions.contracts.terms import PPM, offset_at
from coordinator.extensions.retail.courses import SUBSTITUTE_ENERGY, UNKNOWN, Course
from coordinator.extensions.retail.records import DAY_S, HOUR_S, STEP_S, Month, months_of
from coordinator.ledger.machine.meter_log import Life
from topology.arrays import BoolArray, IntArray

STEPS_PER_DAY = DAY_S // STEP_S
STEPS_PER_HOUR = HOUR_S // STEP_S
_STEP_MAX_WH = 10**8
"""More than 400 MW is taken for a fault of the meter. Below that, no sum of millionths of a Wh can overflow."""
_THURSDAY = 3


class Calendar:
    """The steps of a period. `days` numbers their local days from 0, and `of_week` counts steps from Monday on."""

    def __init__(self, month: Month) -> None:
        self.edges_s: IntArray = np.arange(month.from_s, month.until_s + 1, STEP_S)
        local_s = np.array([at_s + offset_at(month.offsets, at_s) for at_s in self.edges_s[:-1].tolist()])
        self.days: IntArray = np.maximum.accumulate(local_s // DAY_S - local_s[0] // DAY_S)
        self.of_week: IntArray = (local_s // STEP_S + _THURSDAY * STEPS_PER_DAY) % (7 * STEPS_PER_DAY)
        self.begins_day: BoolArray = np.diff(self.days, prepend=-1) > 0
        self._local_s = local_s
        self.dates: IntArray = self.days + local_s[0] // DAY_S
        """The local days since 1970."""
        months = self.dates.astype("datetime64[D]").astype("datetime64[M]")
        firsts, nexts = np.array([months, months + np.timedelta64(1, "M")]).astype("datetime64[D]").astype(np.int64)
        day = self.dates - firsts + 1
        self.of_year: IntArray = (months.astype(np.int64) % 12 + 1) * 100 + day
        """100 * month + day"""
        lengths = nexts - firsts
        self.month_ppm: IntArray = (day * PPM // lengths - (day - 1) * PPM // lengths) * self.begins_day
        """Each day's part of its month, at the day's first step."""
        inner_s = self.edges_s[1:-1][np.diff(firsts) > 0].tolist() if len(months_of(month.name)) > 1 else []
        self.months_s: list[tuple[int, int]] = list(pairwise([month.from_s, *inner_s, month.until_s]))
        """The start and the end of each month."""

    def __len__(self) -> int:
        return len(self.days)

    def text(self, step: int) -> str:
        """Return the local time at which a step begins."""
        return str(np.datetime64(int(self._local_s[step]) // 60, "m")).replace("T", " ")

    def steps(self, from_s: int, until_s: int) -> slice:
        """Return the month's steps between two times."""
        return slice(*np.searchsorted(self.edges_s[:-1], (from_s, until_s)).tolist())


@dataclass(frozen=True, slots=True)
class Profile:
    """The energy of one direction in each step. `is_unknown` marks the steps whose energy is our estimate.

    `is_substitute` marks those with substitute values from the meter's operator.
    `is_guessed` has an entry for each edge of a step. It is true if the register at that time is interpolated between
    marks that are more than an hour apart. Nothing says what happened before the step `first`.
    `rounding_w` is the power that whole Wh add to a step between marks, at most 3 W for each register.
    """

    energy_wh: IntArray
    is_unknown: BoolArray
    is_guessed: BoolArray
    is_substitute: BoolArray
    rounding_w: IntArray
    first: int = 0


def register_profile(life: Life, course: Course, calendar: Calendar) -> Profile | None:
    """Return the energy of a register, or None if it has no marks. It counts nothing before its first mark."""
    if not len(course):
        return None
    marks_s = course["at_s"]
    increases_wh = course["energy_wh"][:-1]
    is_substitute = (course["flags"] & SUBSTITUTE_ENERGY) > 0
    if marks_s[-1] < calendar.edges_s[-1]:
        increases_wh = np.append(increases_wh, UNKNOWN if life.serves(int(marks_s[-1])) else 0)
        marks_s = np.append(marks_s, calendar.edges_s[-1])
        is_substitute = np.append(is_substitute, False)
    found = _in_steps(marks_s, increases_wh, is_substitute, calendar.edges_s)
    first = calendar.steps(int(marks_s[0]), 0).start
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
        np.any([np.zeros_like(is_early), *(register.is_substitute for register in registers)], axis=0),
        sum((one.rounding_w for one in registers), np.zeros(len(calendar), np.int64)),
        first,
    )


def _in_steps(marks_s: IntArray, increases_wh: IntArray, is_substitute: BoolArray, edges_s: IntArray) -> Profile:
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
    energy_wh = spread(known_wh)
    rounding_w = energy_wh * STEPS_PER_HOUR - spread(known_wh * STEPS_PER_HOUR)
    return Profile(
        energy_wh, spread(lengths_s * is_unknown) > 0, is_guessed, spread(lengths_s * is_substitute) > 0, rounding_w
    )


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
