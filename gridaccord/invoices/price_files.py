"""Reads the tables that `tariffs.yaml` names: prices by time, and hourly shares."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from functools import lru_cache
from pathlib import Path
from typing import NamedTuple
from zoneinfo import ZoneInfo

import numpy as np

from coordinator.economy.supply.records import DAY_MINUTES, HOUR_S, PRICE_MAX, HourlyShares, Month
from coordinator.economy.supply.tariffs import KWH_PER_MWH
from coordinator.economy.terms import PPM, offset_at
from coordinator.market.offers import MICRO
from gridaccord.invoices.components import CLOCK, PriceUnit, RateSettings
from topology.arrays import IntArray
from topology.errors import suggestion
from topology.tables.clock import in_skipped_hour, read_instants, zone_of
from topology.tables.numbers import CellError, meanings
from topology.tables.table import Cells, Header, Table, header_with, is_notes, parse_table, read_table
from topology.tables.text import Notation, read_bytes

_DATE = re.compile(r"\d{1,4}([-./])(\d\d?|[A-Za-z]{3})\1\d{1,4}|(\d\d?\.? [A-Za-z]{3,9}|[A-Za-z]{3,9} \d\d?,?) \d{4}")
_RANGE = re.compile(r" [-\u2013] ")
_END = re.compile(r"(^|_)(end|ende|ending|until|to|bis|tot|fin)(_|$)")
_PRICE = re.compile("price|preis|prix|prijs|pris|[km]wh")
_CENTS = re.compile(r"(?<![a-z])(c|ct|cents?|p|pence|rp|[øö]re|¢)[^a-z]*(per[ _])?kwh")
_NO_VALUE = ("", "-", "n/e", "n/a")
_PER_MWH: dict[PriceUnit, int] = {"per_kwh": KWH_PER_MWH, "cents_per_kwh": KWH_PER_MWH // 100, "per_mwh": 1}


class PriceFile(NamedTuple):
    """`spans` has a row with the start, the end and the price in micro-units per MWh, in the order of time."""

    spans: IntArray
    column: str
    warnings: tuple[str, ...]


def read_prices(folder: Path, rate: RateSettings, zone: str) -> PriceFile:
    """Read the file of a rate. Raises GridError."""
    path = folder / rate.file
    return _parsed_prices(read_bytes(path), str(path), rate, zone)


@lru_cache(16)
def _parsed_prices(content: bytes, source: str, rate: RateSettings, zone: str) -> PriceFile:
    how_to_set = "write in tariffs.yaml, beside `price`: {key}: {value}"
    notation = Notation(rate.decimal, rate.date_order, rate.time_zone or zone, rate.encoding, how_to_set)
    table = parse_table(content, source, _above_first_date, notation)
    if len(table) and not re.search(r"\d", "".join(units := table.row(0))):
        names = tuple(f"{name} {unit}".strip() for name, unit in zip(table.names, units, strict=True))
        table = replace(table.only(slice(1, None)), names=names)
    if not len(table):
        raise table.error(None, "has no prices", "add rows with a time and a price")
    starts, ends = _time_cells(table)
    if not rate.time_zone and re.search(r"UTC(?! ?[-+])", starts.names[0].upper()):
        table = replace(table, notation=notation._replace(time_zone="UTC"))
    column = _price_column(table, rate)
    name = table.names[column]
    per_mwh = _PER_MWH[rate.unit or _unit_in(name)]
    cells = table.cells(column)
    number = table.number_reader(cells)

    def price(text: str) -> float:
        micro = np.nan if text.lower() in _NO_VALUE else number(text) * per_mwh * MICRO
        if abs(micro) > PRICE_MAX * KWH_PER_MWH:
            raise CellError("is too large", "correct it")
        return micro

    prices = np.rint(table.converted(cells, price))[cells.codes[:, 0]]
    is_blank = np.isnan(prices)
    if is_blank.any() and not is_blank.all():
        # Some exports keep empty rows for the hour that the clocks skip.
        kept = ~(is_blank & in_skipped_hour(table, starts))
        table = table.only(kept)
        prices = prices[kept]
        starts, ends = _time_cells(table)
    from_s, until_s = _spans_s(table, starts, ends)
    rows = np.argsort(from_s, kind="stable")
    rows = rows[~np.isnan(prices[rows])]
    spans = np.column_stack((from_s[rows], until_s[rows], prices[rows].astype(np.int64)))
    is_new = np.asarray(np.diff(spans, axis=0, prepend=-1).any(axis=1))
    for row in rows[1:][is_new[1:] & (spans[1:, 0] < spans[:-1, 1])].tolist():
        raise table.error(row, "another row has a price for this time", "keep one of the two")
    return PriceFile(spans[is_new], name, table.warnings)


def _above_first_date(rows: Sequence[Sequence[str]]) -> Header | None:
    """Find the names above the first row that has a date and a number. A row of units may lie between them."""
    for place, row in enumerate(rows):
        if any(map(_DATE.match, row)) and any(meanings(cell) or cell.lower() in _NO_VALUE[1:] for cell in row):
            widths = [0 if any(map(_DATE.match, above)) else sum(map(bool, above)) for above in rows[:place]]
            named = [above for above, width in enumerate(widths) if width >= max(2, *widths)]
            return Header(2, named[-1]) if named else Header(1, place, has_names=False)
    return header_with(["start", "time", "price"])(rows)


def _time_cells(table: Table) -> tuple[Cells, Cells | None]:
    """Return the starts of the rows, and their ends if the file has them."""
    first = table.row(0)
    dates = [place for place, cell in enumerate(first) if _DATE.match(cell) and not is_notes(table.names[place] or "x")]
    ends = [place for place in dates if _END.search(table.keys[place])]
    starts = [place for place in dates if place not in ends][:1]
    if starts and ":" not in first[starts[0]]:
        starts += [place for place, cell in enumerate(first) if CLOCK.match(cell)][:1]
    if not starts or _END.search(table.keys[starts[-1]]):
        raise table.error(None, "has no column of start times", "add `start`, with times such as 2030-01-31 06:00")
    cells = table.labels(*starts)
    cells = cells._replace(texts=[_RANGE.split(text)[0] for text in cells.texts])
    if any(re.search("[ T]24:00", text) for text in cells.texts):
        raise table.error(None, "has the time 24:00, so its times are ends", "give the start of each price")
    return cells, table.cells(ends[0]) if ends and len(starts) == 1 else None


def _price_column(table: Table, rate: RateSettings) -> int:
    if rate.column:
        return table.position(rate.column)
    columns = [place for place, name in enumerate(table.names) if not is_notes(name)]
    numeric = [place for place in columns if any(map(meanings, table.cells(place).texts[:100]))]
    named = [place for place in numeric or columns if _PRICE.search(table.keys[place])] or numeric
    if len(named) != 1:
        names = ", ".join(repr(table.names[place][:40]) for place in named[:8]) or "none"
        remedy = f"write {{price: {rate.file}, column: NAME}} in tariffs.yaml"
        raise table.error(None, f"needs one column of prices, but has {names}", remedy)
    return named[0]


def _unit_in(name: str) -> PriceUnit:
    if "mwh" in name.lower():
        return "per_mwh"
    return "cents_per_kwh" if _CENTS.search(name.lower()) else "per_kwh"


def _spans_s(table: Table, starts: Cells, ends: Cells | None) -> tuple[IntArray, IntArray]:
    """Return the start and the end of each row. Without ends, a price holds for the step of the rows of its day."""
    from_s = read_instants(table, starts).of(np.arange(len(table)))
    if ends is not None:
        closing = read_instants(table, ends, closing=True)
        until_s = np.where(closing.earliest_s > from_s, closing.earliest_s, closing.latest_s)
        for row in np.flatnonzero(until_s <= from_s).tolist():
            raise table.error(row, "the end is not after the start", "give the first moment without this price")
        return from_s, until_s
    times_s, of_row = np.unique(from_s, return_inverse=True)
    zone = zone_of(table)
    moments = [datetime.fromtimestamp(at_s, zone) for at_s in times_s.tolist()]
    if all((moment.hour, moment.minute) == (0, 0) for moment in moments):
        is_monthly = all(moment.day == 1 for moment in moments)
        nexts = ((day + timedelta(32)).replace(day=1) if is_monthly else day + timedelta(1) for day in moments)
        return from_s, np.array([int(moment.timestamp()) for moment in nexts])[of_row]
    _, days = np.unique([moment.toordinal() for moment in moments], return_inverse=True)
    steps_s = np.full(days[-1] + 1, HOUR_S)
    np.minimum.at(steps_s, days[:-1], np.diff(times_s))
    return from_s, from_s + steps_s[days][of_row]


def read_shares(path: Path, community: str, meters: Collection[str], month: Month, zone: str) -> list[HourlyShares]:
    """Read the percentages of a community's members in each hour of a month. Raises GridError.

    The file has the column `time`, and one for each meter that gets a share. A time is the start of an hour: either
    with a date, or without one if all days are alike.
    """
    table = read_table(path, header_with(["time", *meters]), Notation(time_zone=zone))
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
