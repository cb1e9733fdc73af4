"""Finds the length of each interval in a table that gives only one time for it."""

from __future__ import annotations

import re

import numpy as np

from gridaccord.inputs.meter_files.series import Stamp
from topology.series import SECONDS_PER_HOUR
from topology.tables.clock import Seconds
from topology.tables.numbers import CellError

DURATION = re.compile(r"(?i)PT([1-9]\d{0,4})([HMS])")
_UNIT_S = {"H": SECONDS_PER_HOUR, "M": 60, "S": 1}
_STEPS_OF_A_RESOLUTION = 12
"""Fewer equal steps in a row may be missing values."""


def duration_s(cell: str) -> int:
    """Read a length such as PT30M. Raises CellError."""
    if not (parts := DURATION.fullmatch(cell)):
        raise CellError("is no length of an interval", "write it like PT30M")
    return int(parts[1]) * _UNIT_S[parts[2].upper()]


def lengths_s(times_s: Seconds, stamp: Stamp, *, is_power: bool) -> Seconds | None:
    """Return the length of each time's interval, or None if the steps do not show it. Other steps are gaps."""
    distinct_s = np.unique(times_s)
    steps_s = np.diff(distinct_s)
    if not len(steps_s):
        return None
    if _are_gaps(steps_s, np.full_like(steps_s, steps_s.min()), may_repeat=False):
        return np.full_like(times_s, steps_s.min())
    resolutions_s = _resolutions_s(steps_s)
    # A mean power is also right for a part of its interval. An energy is not, so it needs clearer steps.
    if resolutions_s is None or not _are_gaps(steps_s, resolutions_s, may_repeat=is_power):
        return None
    of_time_s = np.pad(resolutions_s, (0, 1) if stamp == "start" else (1, 0), mode="edge")
    return of_time_s[np.searchsorted(distinct_s, times_s)]


def _are_gaps(steps_s: Seconds, resolutions_s: Seconds, *, may_repeat: bool) -> bool:
    """Return whether missing values explain all steps that differ from their resolution."""
    is_repeated = (steps_s > resolutions_s)[1:] & (np.diff(steps_s) == 0)
    return not (steps_s % resolutions_s).any() and (may_repeat or not is_repeated.any())


def _resolutions_s(steps_s: Seconds) -> Seconds | None:
    """Return for each step that of its long run of equal steps, or else the finer one of the runs around it."""
    runs = np.append(0, np.cumsum(np.diff(steps_s) != 0))
    steady = np.flatnonzero((np.bincount(runs)[runs] >= _STEPS_OF_A_RESOLUTION) & (steps_s <= SECONDS_PER_HOUR))
    if not len(steady):
        return None
    places = np.arange(len(steps_s))
    before = steady.take(np.searchsorted(steady, places, "right") - 1, mode="clip")
    after = steady.take(np.searchsorted(steady, places), mode="clip")
    finer_s: Seconds = np.minimum(steps_s[before], steps_s[after])
    return finer_s
