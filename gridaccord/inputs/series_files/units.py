"""Turns a column of powers, energies or prices into MW, MWh or prices per MWh."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Literal

from gridaccord.inputs.meter_files.units import unit_in
from gridaccord.inputs.series_files import codes
from gridaccord.inputs.series_files.column import Column, about_file, has_numbers
from gridaccord.inputs.series_files.keys import PowerFormat
from gridaccord.inputs.series_files.layout import Download
from gridaccord_base.diagnostics import Diagnostic
from topology.arrays import FloatArray
from topology.series import SECONDS_PER_HOUR

PER_MWH = {"per_kwh": 1000, "cents_per_kwh": 10, "per_mwh": 1}
_PER_MW = {"w": 1e6, "kw": 1e3, "mw": 1.0, "gw": 1e-3}
_RATIO = re.compile(r"(?i)(?<![a-z])((eur|usd|gbp|per)[ _][kmg]?w|[kmg]?wh? ?/ ?m)|/ ?[kmg]?wh\b")
"""A price, or a power for each square metre."""
_ENERGY = re.compile(r"(?i)(?<![a-z])[kmg]?w[ ·]?h(?![a-z]| ?/ ?h\b)")
_PRICE = re.compile("price|preis|prix|prijs|pris|[km]wh")
_CURRENCIES = frozenset(
    re.findall(
        "[A-Z]+",
        "EUR GBP CHF PLN CZK HUF RON BGN HRK RSD BAM MKD MDL UAH GEL TRY DKK NOK SEK ISK"
        " USD CAD MXN BRL CLP AUD NZD SGD JPY CNY KRW INR ILS ZAR",
    )
)
_CENTS = re.compile(r"(?<![a-z])(c|ct|cents?|p|pence|rp|[øö]re|¢)[^a-z]*(per[ _])?kwh")


def likely_powers(download: Download, places: Sequence[int]) -> list[int]:
    """Leave out the columns that the file's notes describe as something else, such as the weather."""
    labels = download.labels
    plain = [place for place in places if labels[place] == download.table.names[place]]
    powers = [place for place in places if unit_in(labels[place]) and not _RATIO.search(labels[place])]
    return [place for place in powers if place not in plain] or plain


def likely_prices(download: Download, places: Sequence[int]) -> list[int]:
    table = download.table
    return [place for place in places if _PRICE.search(table.keys[place]) and has_numbers(table, place)]


def price_unit_in(label: str) -> str | None:
    """Return the key of `PER_MWH` that a column's name states."""
    label = label.lower()
    if "mwh" in label:
        return "per_mwh"
    if _CENTS.search(label):
        return "cents_per_kwh"
    return "per_kwh" if "kwh" in label else None


def currencies_of(column: Column) -> frozenset[str]:
    """Return the currencies that a column of prices states: in its name, or else in a column `Currency`."""
    label = column.label.upper().replace("€", " EUR").replace("£", " GBP")
    if codes := {*re.findall("[A-Z]+", label)} & _CURRENCIES:
        return frozenset(codes)
    place = column.table.find("currency")
    return frozenset(() if place is None else filter(None, column.table.labels(place).texts))


def powers_mw(column: Column, form: PowerFormat, usual_unit: str | None = None) -> FloatArray:
    """Return the mean power in the period of each row. Raises GridError."""
    unit = _unit(column, form, usual_unit)
    values = column.values / _PER_MW[unit.removesuffix("h")]
    if unit in _PER_MW:
        return values
    if not column.periods.are_certain:
        problem = f"{column.label!r} is an energy, but the times do not show how long each period is"
        raise column.table.error(None, problem, "give equal steps, or the columns `start` and `end`")
    return values * (SECONDS_PER_HOUR / (column.periods.until_s - column.periods.from_s))


def unit_for_each_mw(column: Column) -> Literal["MW", "MWh"]:
    """Return the unit of values that are given for each MW. In kWh/kWp, the prefix cancels, but the hours stay."""
    return "MWh" if _ENERGY.search(column.label) else "MW"


def energies_mwh(column: Column, form: PowerFormat) -> FloatArray:
    """Return amounts of stored energy. Raises GridError."""
    unit = _unit(column, form, None)
    if unit in _PER_MW:
        raise column.table.error(None, f"{column.label!r} is a power", "choose a column of energies")
    return column.values / _PER_MW[unit.removesuffix("h")]


def _unit(column: Column, form: PowerFormat, usual_unit: str | None) -> str:
    if form.unit:
        return form.unit.lower()
    table = column.table
    unit = unit_in(column.label) or usual_unit
    is_ratio = _RATIO.search(column.label)
    if unit is None and not is_ratio:
        remedy = table.notation.setting("unit", "MW, kW, MWh or the like")
        raise table.error(None, f"{column.label!r} states no unit", remedy)
    if is_ratio or unit is None or unit.removesuffix("h") not in _PER_MW:
        remedy = "choose another `column`, or convert it with `unit` and `scale`"
        raise table.error(None, f"{column.label!r} is not in W, kW, MW or GW, or in their hours", remedy)
    return unit


def unit_warnings(column: Column, form: PowerFormat) -> Iterator[Diagnostic]:
    if form.unit and unit_in(column.label) not in (None, form.unit.lower()):
        problem = f"{column.label!r} states another unit, but was read with `unit: {form.unit}`"
        yield about_file(Path(column.table.source).name, codes.SERIES_IN_OTHER_UNIT(problem))
