"""Values over time, and their means in other intervals."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta, timezone
from functools import partial
from typing import NamedTuple

import numpy as np
import scipy.sparse as sp
from numpy.typing import NDArray

from gridaccord.inputs.series_files import codes
from gridaccord.inputs.series_files.column import Column
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.text import count_of
from topology.arrays import FloatArray
from topology.errors import GridError
from topology.series import SECONDS_PER_HOUR, Key, Series
from topology.tables.clock import Seconds


class Gap(NamedTuple):
    """A time without values. `refusal` returns the error for a study that needs them."""

    from_s: int
    until_s: int
    refusal: Callable[[], GridError]


@dataclass(frozen=True)
class Curve:
    """Each value holds from its edge to the next one. `offsets_s` has the offset from UTC of the file's clock.

    Values are NaN in the `gaps`. `filled_s` has the start and the end of each gap that was filled. A curve of
    several series has a column of `values` for each.
    """

    edges_s: Seconds
    values: FloatArray
    offsets_s: Seconds
    gaps: tuple[Gap, ...] = ()
    filled_s: tuple[tuple[int, int], ...] = ()

    @staticmethod
    def of_series(series: Series, keys: Sequence[Key]) -> Curve:
        """Return a curve with these series of a case as its columns. They are NaN between intervals."""
        starts_s = np.array(series.starts_s)
        edges_s = np.union1d(starts_s, starts_s + series.durations_s)
        columns = np.full((len(keys), len(edges_s) - 1), np.nan)
        places = np.searchsorted(edges_s, starts_s)
        for column, key in zip(columns, keys, strict=True):
            column[places] = series.columns[key]
        offsets_s = np.array(series.offsets_s)[np.searchsorted(starts_s, edges_s[:-1], "right") - 1]
        return Curve(edges_s, np.ascontiguousarray(columns.T), offsets_s)

    def _places(self, times_s: Seconds) -> Seconds:
        return np.searchsorted(self.edges_s[1:-1], times_s, "right")

    def times(self, times_s: Seconds) -> tuple[str, ...]:
        """Return Unix times in ISO 8601, on the file's clock."""
        return tuple(map(_spelled, times_s.tolist(), self.offsets_s[self._places(times_s)].tolist()))

    @property
    def span(self) -> str:
        return " to ".join(self.times(self.edges_s[[0, -1]]))

    def is_finer(self, from_s: Seconds, until_s: Seconds) -> bool:
        """Return whether any of these intervals has several values."""
        return bool((self._places(from_s) != self._places(until_s - 1)).any())

    def means(self, from_s: Seconds, until_s: Seconds) -> FloatArray:
        """Return the mean in each of these intervals, which the curve must cover."""
        firsts = self._places(from_s)
        counts = self._places(until_s - 1) - firsts + 1
        intervals = np.repeat(np.arange(len(from_s)), counts)
        places = np.arange(len(intervals)) + (firsts + counts - counts.cumsum())[intervals]
        overlaps_s = np.minimum(self.edges_s[places + 1], until_s[intervals])
        overlaps_s -= np.maximum(self.edges_s[places], from_s[intervals])
        weights_s = sp.csr_array((overlaps_s, (intervals, places)), shape=(len(from_s), len(self.values)))
        means: FloatArray = ((weights_s @ self.values).T / (until_s - from_s)).T
        # A single value gets no rounding error.
        means[counts == 1] = self.values[firsts[counts == 1]]
        return means

    def in_steps(self, step_s: int) -> Curve:
        """Return the means in all whole steps of the clock."""
        first_s = self.edges_s[0] + -(self.edges_s[0] + self.offsets_s[0]) % step_s
        edges_s = np.arange(first_s, self.edges_s[-1] + 1, step_s)
        offsets_s = self.offsets_s[self._places(edges_s[:-1])]
        return Curve(edges_s, self.means(edges_s[:-1], edges_s[1:]), offsets_s, self.gaps, self.filled_s)

    def unbroken_around(self, from_s: int, until_s: int) -> Curve:
        """Return the longest part without gaps that has this time. Raises GridError for its longest gap."""
        first, last = self._places(np.array([from_s, until_s - 1])).tolist()
        missing = np.flatnonzero(np.isnan(self.values))
        if len(needed := missing[(missing >= first) & (missing <= last)]):
            from_s, until_s = self.edges_s[[needed[0], needed[-1] + 1]].tolist()
            gaps = (gap for gap in self.gaps if gap.from_s < until_s and gap.until_s > from_s)
            raise max(gaps, key=lambda gap: gap.until_s - gap.from_s).refusal()
        start = missing[missing < first].max(initial=-1) + 1
        stop = missing[missing > last].min(initial=len(self.values))
        edges_s = self.edges_s[start : stop + 1]
        return Curve(edges_s, self.values[start:stop], self.offsets_s[start:stop], filled_s=self.filled_s)

    def shifted(self, years: int) -> Curve:
        """Return the curve moved by whole days, so that its first day keeps its date."""
        month = datetime.fromisoformat(self.times(self.edges_s[:1])[0]).replace(day=1)
        shift_s = (month.replace(year=month.year + years) - month) // timedelta(seconds=1)
        gaps = (Gap(gap.from_s + shift_s, gap.until_s + shift_s, gap.refusal) for gap in self.gaps)
        filled_s = tuple((from_s + shift_s, until_s + shift_s) for from_s, until_s in self.filled_s)
        return replace(self, edges_s=self.edges_s + shift_s, gaps=(*gaps,), filled_s=filled_s)


def joined(earlier: Curve, later: Curve, refusal: Callable[[], GridError]) -> Curve:
    """Return one curve from two that do not overlap. `refusal` returns the error for a gap between them."""
    gap = [Gap(earlier.edges_s[-1], later.edges_s[0], refusal)] if earlier.edges_s[-1] < later.edges_s[0] else []
    return Curve(
        np.union1d(earlier.edges_s, later.edges_s),
        np.concatenate([earlier.values, np.full(len(gap), np.nan), later.values]),
        np.concatenate([earlier.offsets_s, earlier.offsets_s[-1:][: len(gap)], later.offsets_s]),
        (*earlier.gaps, *gap, *later.gaps),
        (*earlier.filled_s, *later.filled_s),
    )


def _spelled(time_s: int, offset_s: int) -> str:
    return datetime.fromtimestamp(time_s, timezone(timedelta(seconds=offset_s))).isoformat()


def curve_of(column: Column, values: FloatArray, fill_h: float) -> tuple[Curve, list[Diagnostic]]:
    """Return a column's converted values, and warnings. Gaps of up to `fill_h` are filled. Raises GridError."""
    rows = column.rows_in_order()
    if not len(rows):
        raise column.table.error(None, f"column {column.label!r} is empty", "choose another `column`")
    from_s = column.periods.from_s[rows]
    until_s = column.periods.until_s[rows]
    stated = Curve(np.append(from_s, until_s[-1]), values[rows], column.periods.offsets_s[rows])
    warnings = []
    if outside := np.count_nonzero((column.periods.from_s < from_s[0]) | (column.periods.from_s >= until_s[-1])):
        problem = f"it has values from {stated.span}, and {count_of(int(outside), 'empty [row|rows]')} before or after"
        warnings.append(codes.SERIES_PARTLY_USED(problem))
    gaps_h = (from_s[1:] - until_s[:-1]) / SECONDS_PER_HOUR
    if not gaps_h.any():
        return stated, warnings

    def described(at: int) -> str:
        return f"{gaps_h[at]:g} h from {stated.times(until_s[[at]])[0]}"

    def refusal(at: int) -> GridError:
        return _gap_error(column, rows[at : at + 2], described(at))

    is_open = gaps_h > fill_h
    filled_h = gaps_h * ~is_open
    added_s = (np.arange(until_s[at], from_s[at + 1], until_s[at] - from_s[at]) for at in np.flatnonzero(filled_h))
    edges_s = np.sort(np.concatenate([stated.edges_s, until_s[:-1][is_open], *added_s]))
    filled = np.interp((edges_s[:-1] + edges_s[1:]) / 2, (from_s + until_s) / 2, stated.values)
    filled[np.searchsorted(edges_s, until_s[:-1][is_open])] = np.nan
    if filled_h.any():
        longest = described(int(filled_h.argmax()))
        problem = f"gaps of {filled_h.sum():g} h in all were filled; the longest lasts {longest}"
        warnings.append(codes.SERIES_GAPS_FILLED(problem))
    gaps = (Gap(until_s[at], from_s[at + 1], partial(refusal, at)) for at in np.flatnonzero(is_open).tolist())
    offsets_s = stated.offsets_s[np.searchsorted(from_s, edges_s[:-1], "right") - 1]
    filled_s = tuple((int(until_s[at]), int(from_s[at + 1])) for at in np.flatnonzero(filled_h))
    return Curve(edges_s, filled, offsets_s, (*gaps,), filled_s), warnings


def _gap_error(column: Column, rows: NDArray[np.intp], described: str) -> GridError:
    """Return the error for the gap between two rows."""
    periods = column.periods
    before, after = rows.tolist()
    gap_h = (periods.from_s[after] - periods.until_s[before]) / SECONDS_PER_HOUR
    setting = column.table.notation.setting("fill_h", f"{np.ceil(gap_h):g}")
    filling = f"To fill gaps along a straight line, {setting}"
    is_inside = (periods.from_s >= periods.from_s[before]) & (periods.from_s < periods.from_s[after])
    if periods.is_ambiguous is not None and len(ambiguous := np.flatnonzero(periods.is_ambiguous & is_inside)):
        problem = f"this time occurs twice, because the clocks go back, so there is no value for {described}"
        return column.table.error(int(ambiguous[0]), problem, f"list both hours in the order of time. {filling}")
    return column.table.error(before + (before < after), f"has no value for {described}", f"add the values. {filling}")
