"""The course of a register, as invoices see it: its readings and its log, with its operator's amendments on top.

A reading is never taken back, and must fit its neighbours. An amendment has neither limit. With it, the operator gives
substitute values, and withdraws or replaces readings that came from a wrong file. The market's bills ignore amendments.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

import numpy as np
from numpy.typing import NDArray

from coordinator.consensus.errors import DecodeError
from coordinator.extensions.retail.books import AMENDMENT, SupplyBooks, key_of
from coordinator.extensions.retail.records import DAY_S, FOREVER_S, meter_of_part
from coordinator.interval.conduct.meter_names import parse_register_name
from coordinator.ledger.formats.codec import Height, Long, Record
from coordinator.ledger.machine.meter_log import SUM_ORIGIN_WH, Life, log_of
from coordinator.ledger.machine.view import View
from topology.arrays import IntArray

UNKNOWN = -1
MARK = np.dtype(
    [
        ("at_s", "<i8"),
        ("until_s", "<i8"),  # The time of the next mark, or FOREVER_S.
        ("energy_wh", "<i8"),  # The energy until then, or UNKNOWN.
        ("before_wh", "<i8"),  # The register just before and just after `at_s`. UNKNOWN unless a meter showed it.
        ("after_wh", "<i8"),
        ("flags", "u1"),
    ]
)
SUBSTITUTE_ENERGY = 1
SUBSTITUTE_REGISTER = 2
WITHDRAWN = 4
"""Only amendments have this flag. It removes the mark of that time."""
AMENDMENT_S = DAY_S // 4
"""One amendment covers this time. Even with a mark in each second, it fits into a transaction."""

Course = NDArray[Any]
"""An array of `MARK`, in the order of time."""
Registers = Callable[[Sequence[str], int, int, int], Iterable[tuple[str, IntArray, IntArray]]]
"""`StoredReadings.registers_between`"""


@dataclass(frozen=True, slots=True)
class Amendment(Record):
    """The amended marks of a device in the `AMENDMENT_S` from `from_s` on. They replace those of the same times."""

    device: str
    from_s: Height
    marks: Long

    def check(self) -> None:
        if self.from_s % AMENDMENT_S or self.from_s >= FOREVER_S or len(self.marks) % MARK.itemsize:
            raise DecodeError(f"an amendment must begin at a multiple of {AMENDMENT_S} s, and have whole marks")
        earliest_s = self.from_s
        for at_s, until_s, *values_wh, flags in np.frombuffer(self.marks, MARK).tolist():
            if not (earliest_s <= at_s < self.from_s + AMENDMENT_S and at_s < until_s <= FOREVER_S):
                raise DecodeError("the marks of an amendment must lie within its time, and be in order")
            if min(values_wh) < UNKNOWN or max(values_wh) >= SUM_ORIGIN_WH or flags > WITHDRAWN:
                raise DecodeError("a mark of an amendment has an impossible value")
            earliest_s = at_s + 1


def meter_of(device: str) -> str:
    """Return the connection of a register. Any other name stays as it is."""
    return meter_of_part(device) or (parse_register_name(device) or (device,))[0]


def blank_marks(times_s: IntArray | Sequence[int]) -> Course:
    """Return marks of which nothing but the time is known."""
    course = np.zeros(len(times_s), MARK)
    course["at_s"] = times_s
    course["until_s"] = following_s(course)
    for name in ("energy_wh", "before_wh", "after_wh"):
        course[name] = UNKNOWN
    return course


def following_s(course: Course) -> IntArray:
    """Return the time of the mark after each one."""
    return np.append(course["at_s"], FOREVER_S)[1:]


def joined(*parts: Course) -> Course:
    """Concatenate marks. NumPy copies plain bytes many times faster than fields."""
    return np.concatenate([part.view(np.uint8) for part in parts]).view(MARK)


def with_marks(course: Course, marks: Course) -> Course:
    """Return a course with further marks, which replace those of the same times."""
    merged = joined(course.compress(~np.isin(course["at_s"], marks["at_s"], assume_unique=True)), marks)
    return merged.take(np.argsort(merged["at_s"], kind="stable"))


def recorded_course(life: Life, times_s: IntArray, registers_wh: IntArray) -> Course:
    """Return the course that readings and a log give."""
    if life.events:
        marks = life.marks(dict(zip(times_s.tolist(), registers_wh.tolist(), strict=True)))
        increases_wh = (
            life.increase_wh(earlier, later) if life.serves(earlier.at_s) else 0 for earlier, later in pairwise(marks)
        )
        course = blank_marks([mark.at_s for mark in marks])
        course["energy_wh"][:-1] = [wh if wh is not None and 0 <= wh < 2**63 else UNKNOWN for wh in increases_wh]
        course["before_wh"] = [UNKNOWN if mark.before_wh is None else mark.before_wh for mark in marks]
        course["after_wh"] = [UNKNOWN if mark.after_wh is None else mark.after_wh for mark in marks]
    else:
        course = blank_marks(times_s)
        course["energy_wh"][:-1] = np.maximum(np.diff(registers_wh), UNKNOWN)
        course["before_wh"] = registers_wh
        course["after_wh"] = registers_wh
    for side_wh in (course["before_wh"], course["after_wh"]):
        side_wh[side_wh >= SUM_ORIGIN_WH // 2] = UNKNOWN
    return course


def amendments_of(view: View, device: str) -> Course:
    """Return all amended marks of a device."""
    entries = SupplyBooks.of(view).records.items(key_of(AMENDMENT, device))
    return np.frombuffer(b"".join(marks for _, marks in entries), MARK)


def amended(recorded: Course, amendments: Course, until_s: int = FOREVER_S) -> Course:
    """Apply amendments to a course that is complete up to `until_s`."""
    if not len(amendments):
        return recorded
    course = with_marks(recorded, amendments)
    course = course.compress(course["flags"] != WITHDRAWN)
    # If the first reading after `until_s` is withdrawn, the mark that really follows has not been loaded.
    for end_s in course["until_s"][course["at_s"] < until_s][-1:].tolist():
        if until_s <= end_s < FOREVER_S:
            course = with_marks(blank_marks([end_s]), course)
    # A reading that has arrived since may divide an amended span.
    course["energy_wh"][course["until_s"] != following_s(course)] = UNKNOWN
    course["until_s"] = following_s(course)
    return course


def read_courses(
    view: View, devices: Sequence[str], from_s: int, until_s: int, height: int, registers: Registers
) -> Iterator[tuple[str, Life, Course]]:
    """Yield each device with its life and its course, as of a block. The course is complete between the two times."""
    for device, times_s, registers_wh in registers(devices, from_s, until_s, height):
        life = Life(entry.event for entry in log_of(view, device).entries if entry.height <= height)
        yield device, life, amended(recorded_course(life, times_s, registers_wh), amendments_of(view, device), until_s)
