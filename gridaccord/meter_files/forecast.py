"""Reads the forecast of a device: a table with the start of each interval and a power."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Mapping, Sequence
from itertools import pairwise
from pathlib import Path

from gridaccord.meter_files.columns import find_header
from gridaccord.meter_files.series import W_PER_UNIT
from gridaccord.meter_files.units import unit_in
from topology.tables.numbers import CellError
from topology.tables.table import Header, is_notes, read_table
from topology.tables.times import TimeReader

_LONGEST_STEP_S = 25 * 3600


class Forecast:
    """Powers by Unix time. A row holds until the next one, and the last row for as long as the one before it.

    If two rows are further apart than the rows on both sides of them, rows are missing there.
    """

    def __init__(self, power_w: Mapping[int, int], single_s: int) -> None:
        """A row without neighbours holds for `single_s`."""
        self.power_w = power_w
        self._starts_s = sorted(power_w)
        gaps_s = [later - earlier for earlier, later in pairwise(self._starts_s)]
        self._ends_s: list[int] = []
        step_s = single_s
        for row, gap_s in enumerate(gaps_s):
            beside_s = [gaps_s[other] for other in (row - 1, row + 1) if 0 <= other < len(gaps_s)]
            step_s = gap_s if gap_s <= max(beside_s, default=gap_s) else beside_s[0]
            step_s = step_s if step_s <= _LONGEST_STEP_S else single_s
            self._ends_s.append(self._starts_s[row] + step_s)
        self._ends_s += [start_s + step_s for start_s in self._starts_s[-1:]]

    @property
    def end_s(self) -> int:
        """The time at which the last row ends, or 0 without rows."""
        return self._ends_s[-1] if self._ends_s else 0

    def mean_w(self, start_s: int, end_s: int) -> int | None:
        """Return the mean power between two times, or None unless rows cover all of that time."""
        energy_ws = 0
        time_s = start_s
        while time_s < end_s:
            row = bisect_right(self._starts_s, time_s) - 1
            if row < 0 or self._ends_s[row] <= time_s:
                return None
            until_s = min(self._ends_s[row], end_s)
            energy_ws += self.power_w[self._starts_s[row]] * (until_s - time_s)
            time_s = until_s
        return round(energy_ws / (end_s - start_s))


def _find_header(rows: Sequence[Sequence[str]]) -> Header | None:
    """Find the header as in a meter's file. A first line that begins with a Unix time is no header."""
    for place, row in enumerate(rows):
        if len(row) == 2 and row[0].isdecimal():
            return Header(1, place, has_names=False)
        if any(row):
            break
    return find_header(rows)


def read_forecast_w(path: Path) -> dict[int, int]:
    """Return the power by Unix time. A later row replaces an earlier one. Raises GridError."""
    table = read_table(path, _find_header)
    columns = [place for place, name in enumerate(table.names) if len(table.names) == 2 or not is_notes(name)]
    if len(columns) != 2:
        raise table.error(None, f"has {len(columns)} columns", "give a time and a power, such as start_s,power_w")
    time, power = columns[::-1] if unit_in(table.names[columns[0]]) else columns
    unit = unit_in(table.names[power]) or "w"
    if unit not in W_PER_UNIT:
        raise table.error(None, f"{table.names[power]!r} has the unit {unit}", "give a power in W, kW or MW")
    cells = table.labels(time)
    read = TimeReader(cells.texts, table.notation)

    def start_s(text: str) -> int:
        if text.isdecimal() and len(text) <= 10:
            return int(text)
        if (moment := read(text)).tzinfo is None:
            raise CellError("has no offset from UTC", "write it as 2020-07-06T00:00:00+02:00, or as Unix time")
        return int(moment.timestamp())

    starts_s, powers_w = table.converted(cells, start_s), table.numbers(power)[:, 0] * W_PER_UNIT[unit]
    return {starts_s[code]: round(power_w) for code, power_w in zip(cells.codes[:, 0], powers_w.tolist(), strict=True)}
