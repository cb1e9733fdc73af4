"""Values over an unbroken time, and their means in other intervals."""

from __future__ import annotations

from dataclasses import dataclass, replace
from datetime import datetime, timedelta, timezone

import numpy as np

from gridaccord.series_files.column import Column
from topology.arrays import FloatArray
from topology.series import SECONDS_PER_HOUR
from topology.tables.clock import Seconds


@dataclass(frozen=True)
class Curve:
    """Each value holds from its edge to the next one. `offsets_s` has the offset from UTC of the file's clock."""

    edges_s: Seconds
    values: FloatArray
    offsets_s: Seconds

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
        lasts = self._places(until_s - 1)
        means = self.values[firsts]
        for number in np.flatnonzero(firsts != lasts):
            edges_s = self.edges_s[firsts[number] : lasts[number] + 2].clip(from_s[number], until_s[number])
            means[number] = np.average(self.values[firsts[number] : lasts[number] + 1], weights=np.diff(edges_s))
        return means

    def in_steps(self, step_s: int) -> Curve:
        """Return the means in all whole steps of the clock."""
        first_s = self.edges_s[0] + -(self.edges_s[0] + self.offsets_s[0]) % step_s
        edges_s = np.arange(first_s, self.edges_s[-1] + 1, step_s)
        return Curve(edges_s, self.means(edges_s[:-1], edges_s[1:]), self.offsets_s[self._places(edges_s[:-1])])

    def shifted(self, years: int) -> Curve:
        """Return the curve moved by whole days, so that its first day keeps its date."""
        month = datetime.fromisoformat(self.times(self.edges_s[:1])[0]).replace(day=1)
        shift = month.replace(year=month.year + years) - month
        return replace(self, edges_s=self.edges_s + shift // timedelta(seconds=1))


def _spelled(time_s: int, offset_s: int) -> str:
    return datetime.fromtimestamp(time_s, timezone(timedelta(seconds=offset_s))).isoformat()


def curve_of(column: Column, values: FloatArray, fill_h: float) -> tuple[Curve, list[str]]:
    """Return a column's converted values without gaps, and warnings. Raises GridError for a gap above `fill_h`."""
    table = column.table
    rows = column.rows_in_order()
    if not len(rows):
        raise table.error(None, f"column {column.label!r} is empty", "choose another `column`")
    from_s = column.periods.from_s[rows]
    until_s = column.periods.until_s[rows]
    stated = Curve(np.append(from_s, until_s[-1]), values[rows], column.periods.offsets_s[rows])
    warnings = []
    if outside := np.count_nonzero((column.periods.from_s < from_s[0]) | (column.periods.from_s >= until_s[-1])):
        warnings.append(f"it has values from {stated.span}; rows without one before or after: {outside:,}")
    gaps_h = (from_s[1:] - until_s[:-1]) / SECONDS_PER_HOUR
    if not gaps_h.any():
        return stated, warnings
    longest = int(gaps_h.argmax())
    gap = f"{gaps_h[longest]:g} h from {stated.times(until_s[[longest]])[0]}"
    if gaps_h[longest] > fill_h:
        setting = table.notation.setting("fill_h", f"{np.ceil(gaps_h[longest]):g}")
        remedy = f"add the values. To fill gaps along a straight line, {setting}"
        raise table.error(rows[longest] + (rows[longest] < rows[longest + 1]), f"has no value for {gap}", remedy)
    added_s = (np.arange(until_s[at], from_s[at + 1], until_s[at] - from_s[at]) for at in np.flatnonzero(gaps_h))
    edges_s = np.sort(np.concatenate([stated.edges_s, *added_s]))
    filled = np.interp((edges_s[:-1] + edges_s[1:]) / 2, (from_s + until_s) / 2, stated.values)
    warnings.append(f"gaps of {gaps_h.sum():g} h in all were filled; the longest lasts {gap}")
    return Curve(edges_s, filled, stated.offsets_s[np.searchsorted(from_s, edges_s[:-1], "right") - 1]), warnings
