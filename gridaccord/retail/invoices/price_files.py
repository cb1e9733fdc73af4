"""Reads the tables that `tariffs.yaml` names: prices by time, and hourly shares."""

from __future__ import annotations

from collections.abc import Collection
from datetime import datetime
from functools import lru_cache
from pathlib import Path
from typing import NamedTuple
from zoneinfo import ZoneInfo

import numpy as np

from coordinator.extensions.contracts.terms import PPM, offset_at
from coordinator.extensions.retail.records import DAY_MINUTES, HOUR_S, PRICE_MAX, HourlyShares, Month
from coordinator.extensions.retail.tariffs import KWH_PER_MWH
from coordinator.market.offers import MICRO
from gridaccord.inputs.series_files.column import open_download, read_column
from gridaccord.inputs.series_files.keys import ColumnFormat
from gridaccord.inputs.series_files.units import currencies_of, likely_prices, price_unit_in
from gridaccord.retail.invoices.components import CLOCK, RateSettings
from gridaccord.retail.invoices.price_units import file_unit
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.text import suggestion
from topology.arrays import IntArray
from topology.tables.clock import read_instants
from topology.tables.table import Table, header_with, is_notes, read_table
from topology.tables.text import LARGEST_TEXT_BYTES, Notation, read_bytes

_HOW_TO_SET = "write in tariffs.yaml, beside `price`: {key}: {value}"


class PriceFile(NamedTuple):
    """`spans` has a row with the start, the end and the price in micro-units per MWh, in the order of time."""

    spans: IntArray
    column: str
    warnings: tuple[Diagnostic, ...]
    currencies: frozenset[str] = frozenset()


def read_prices(folder: Path, rate: RateSettings, zone: str) -> PriceFile:
    """Read the file of a rate. Raises GridError."""
    path = folder / rate.file
    keys = rate.model_dump_json(include={*ColumnFormat.model_fields})
    return _parsed_prices(read_bytes(path), str(path), keys, rate.unit, zone)


@lru_cache(16)
def _parsed_prices(content: bytes, source: str, keys: str, unit: str | None, zone: str) -> PriceFile:
    form = ColumnFormat.model_validate_json(keys)
    column = read_column(open_download(content, source, form, _HOW_TO_SET), form, likely_prices, zone)
    prices = np.rint(column.values * float(file_unit(unit or price_unit_in(column.label) or "per_kwh")) * MICRO)
    for row in np.flatnonzero(np.abs(prices) > PRICE_MAX * KWH_PER_MWH).tolist():
        raise column.table.error(row, f"{column.label} {column.values[row]:g} is too large", "correct it")
    rows = column.rows_in_order()
    spans = np.column_stack((column.periods.from_s[rows], column.periods.until_s[rows], prices[rows].astype(np.int64)))
    warnings = tuple(warning.changed(affects=warning.affects and ["invoices"]) for warning in column.warnings)
    return PriceFile(spans, column.label, warnings, currencies_of(column))


def read_shares(path: Path, community: str, meters: Collection[str], month: Month, zone: str) -> list[HourlyShares]:
    """Read the percentages of a community's members in each hour of a month. Raises GridError.

    The file has the column `time`, and one for each meter that gets a share. A time is the start of an hour: either
    with a date, or without one if all days are alike.
    """
    table = read_table(path, header_with(["time", *meters]), Notation(time_zone=zone), LARGEST_TEXT_BYTES)
    at = table.position("time")
    columns = [place for place, name in enumerate(table.names) if place != at and not is_notes(name)]
    names = [table.names[place] for place in columns]
    for name in names:
        if name not in meters or names.count(name) > 1:
            problem = f"column {name!r} is given twice, or is no meter of the community {community}"
            raise table.error(None, problem, f"correct it{suggestion(name, sorted(meters))}")
    if not columns or not len(table):
        raise table.error(None, "has no shares", "add a column of percentages for each meter that gets a share")
    shares_ppm = np.rint(table.numbers(*columns) * (PPM / 100))
    for row in np.flatnonzero((shares_ppm < 0).any(axis=1) | (shares_ppm.sum(axis=1) > PPM + len(columns))).tolist():
        raise table.error(
            row, "has a negative share, or over 100 % in all", "give percentages that add up to 100 or less"
        )
    chosen = np.minimum(shares_ppm[_rows_of_hours(table, at, month)], PPM).astype(np.int64).T.tolist()
    own = dict(zip(names, map(tuple, chosen), strict=True))
    return [HourlyShares(community, meter, month.from_s, own.get(meter, (0,))) for meter in sorted(meters)]


def _rows_of_hours(table: Table, column: int, month: Month) -> list[int]:
    """Return the row for each hour of a month."""
    cells, hours_s = table.cells(column), range(month.from_s, month.until_s, HOUR_S)
    clocks = [CLOCK.fullmatch(text) for text in cells.texts]
    if all(clocks):
        minutes = [int(found[1]) * 60 + int(found[2]) for found in clocks if found]
        given = [minutes[code] for code in cells.codes[:, 0].tolist()]
        wanted = [(at_s + offset_at(month.offsets, at_s)) // HOUR_S % 24 * 60 for at_s in hours_s]
        is_hour = [minute % 60 == 0 and minute < DAY_MINUTES for minute in given]
    else:
        given, wanted = read_instants(table, cells).of(np.arange(len(table))).tolist(), list(hours_s)
        is_hour = [(at_s - month.from_s) % HOUR_S == 0 for at_s in given]
    rows: dict[int, int] = {}
    for row, time in enumerate(given):
        if rows.setdefault(time, row) != row or not is_hour[row]:
            raise table.error(row, "the time is repeated, or is not the start of an hour", "give one row for each hour")
    for at_s, time in zip(hours_s, wanted, strict=True):
        if time not in rows:
            hour = datetime.fromtimestamp(at_s, ZoneInfo(str(table.notation.time_zone))).isoformat(" ", "minutes")
            raise table.error(None, f"has no row for the hour from {hour}", "give one row for each hour")
    return [rows[time] for time in wanted]
