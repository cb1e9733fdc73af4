"""Finds registers that leap, as when a used meter replaces another and nobody records it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

import numpy as np

from coordinator.extensions.retail.codes import REGISTER_LEAP
from coordinator.extensions.retail.courses import Course, Registers, read_courses
from coordinator.extensions.retail.profiles import Calendar, Profile
from coordinator.extensions.retail.records import DAY_S, Run
from coordinator.ledger.machine.view import View
from gridaccord_base.diagnostics import Diagnostic

_HISTORY_S = 366 * DAY_S
"""Rare readings are compared with those of a whole year, so that a season is no leap."""
_LEAP_WH = 500_000
_DAY_FACTOR = 10
"""A day leaps if it has more than `_LEAP_WH`, and this many times the energy of the third highest day."""
_SPAN_FACTOR = 4
"""A longer span leaps if it has this many times the energy of the highest other rate, and `_LEAP_WH` more."""
_LONG_S = 2 * DAY_S


class Span(NamedTuple):
    """The energy between two readings."""

    from_s: int
    until_s: int
    energy_wh: int


def day_warnings(direction: str, profile: Profile, steps: slice, calendar: Calendar) -> Iterator[Diagnostic]:
    """Yield a warning about a day that leaps. The leap may be spread over two days."""
    day_starts = np.flatnonzero(np.diff(calendar.days[steps], prepend=-1))
    daily_wh = np.add.reduceat(profile.energy_wh, day_starts)
    if len(daily_wh) > 2 and daily_wh.max() > max(_LEAP_WH, _DAY_FACTOR * int(np.sort(daily_wh)[-3])):
        day = calendar.text(steps.start + int(day_starts[daily_wh.argmax()]))[:10]
        problem = f"the {direction} of {int(daily_wh.max()) // 1000:,} kWh on {day} is far above that of other days"
        yield REGISTER_LEAP(problem, remedy=REGISTER_LEAP.remedy)


def steepest_span(course: Course, from_s: int, until_s: int) -> Span | None:
    """Return the steepest of a period's spans that are too long for the check of days, and large enough to leap."""
    is_within = (course["at_s"] < until_s) & (course["until_s"] > from_s)
    is_long = course["until_s"] - course["at_s"] > _LONG_S
    marks = course[is_within & is_long & (course["energy_wh"] > _LEAP_WH)]
    spans = map(Span._make, marks[["at_s", "until_s", "energy_wh"]].tolist())
    return max(spans, key=lambda span: span.energy_wh / (span.until_s - span.from_s), default=None)


def span_warnings(
    view: View, run: Run, spans: Mapping[str, Span], registers: Registers
) -> Iterator[tuple[str, Diagnostic]]:
    """Yield each device whose span leaps beside its other readings, with a warning."""
    if not spans:
        return
    from_s = run.month.from_s - _HISTORY_S
    for device, _, course in read_courses(view, sorted(spans), from_s, run.month.until_s, run.height, registers):
        span = spans[device]
        others = course[(course["energy_wh"] > 0) & (course["at_s"] != span.from_s)]
        if not len(others):
            continue
        length_s = span.until_s - span.from_s
        usual_wh = round((others["energy_wh"] / (others["until_s"] - others["at_s"])).max() * length_s)
        if span.energy_wh > max(_SPAN_FACTOR * usual_wh, usual_wh + _LEAP_WH):
            rise = f"the register rises by {span.energy_wh // 1000:,} kWh in {round(length_s / DAY_S)} days"
            problem = f"{rise}, but its other readings suggest at most {round(usual_wh / 1000):,} kWh"
            yield device, REGISTER_LEAP(problem, remedy=REGISTER_LEAP.remedy)
