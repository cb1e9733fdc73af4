"""Reads the forecast of a device: a table with the start of each interval and a power."""

from __future__ import annotations

from pathlib import Path

from gridaccord.meter_files.columns import find_header
from gridaccord.meter_files.series import W_PER_UNIT
from gridaccord.meter_files.units import unit_in
from topology.tables.numbers import CellError
from topology.tables.table import is_notes, read_table
from topology.tables.times import TimeReader


def read_forecast_w(path: Path) -> dict[int, int]:
    """Return the power by Unix time. A later row replaces an earlier one. Raises GridError."""
    table = read_table(path, find_header)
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
