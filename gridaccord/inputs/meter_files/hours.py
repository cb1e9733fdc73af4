"""Rewrites tables with numbered hours into the usual layout, with a start and an end in each row."""

from __future__ import annotations

import re
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import numpy as np

from gridaccord.inputs.meter_files.series import MeterFormat
from gridaccord.inputs.meter_files.words import DATE, HOUR
from topology.tables.clock import read_instants, zone_of
from topology.tables.numbers import CellError, meanings
from topology.tables.table import Table

_HOUR = timedelta(hours=1)


def with_hours_as_times(table: Table, form: MeterFormat) -> Table:
    """Replace a date and the number of an hour. Hour 1 begins at midnight, and a day has 23 to 25. Raises GridError."""
    dates = [place for place, key in enumerate(table.keys) if key in DATE and ":" not in table.row(0)[place]]
    hours = [
        place for place, key in enumerate(table.keys) if key in HOUR and any(map(meanings, table.labels(place).texts))
    ]
    if len(dates) != 1 or len(hours) != 1 or form.clock_column or _has_clock(table):
        return table
    cells = table.labels(*hours)
    numbers = np.array(table.converted(cells, _number))[cells.codes[:, 0]]
    # Without a late hour, the numbers may as well count from 0.
    if numbers.max() < 23:
        raise table.error(None, "has numbered hours, but no whole day", "export whole days")
    midnights_s = read_instants(table, table.labels(*dates)).earliest_s
    pairs, rows, codes = np.unique(
        np.column_stack((midnights_s, numbers)), return_index=True, return_inverse=True, axis=0
    )
    zone = zone_of(table)
    texts = []
    for row, (midnight_s, number) in zip(rows.tolist(), pairs.tolist(), strict=True):
        midnight = datetime.fromtimestamp(midnight_s, UTC)
        start = midnight + (number - 1) * _HOUR
        if start.astimezone(zone).date() != midnight.astimezone(zone).date():
            remedy = "number its hours without a gap, or correct the time zone"
            raise table.error(row, f"this day has no hour {number} in {zone}", remedy)
        texts += [start.isoformat(), (start + _HOUR).isoformat()]
    names = list(table.names)
    new_codes = table.codes.astype(np.int32)
    for side, (place, name) in enumerate(((dates[0], "start"), (hours[0], "end"))):
        names[place] = name
        new_codes[:, place] = len(table.texts) + 2 * codes.ravel() + side
    return replace(table, names=tuple(names), texts=[*table.texts, *texts], codes=new_codes)


def _has_clock(table: Table) -> bool:
    return any(":" in cell and cell[0].isdecimal() for cell in table.row(0))


def _number(cell: str) -> int:
    number = re.fullmatch(r"(\d\d?)([.,]0)?", cell)
    if not (number and 1 <= int(number[1]) <= 25):
        raise CellError("is not the number of an hour", "count from 1 to 25, or give times such as 14:00")
    return int(number[1])
