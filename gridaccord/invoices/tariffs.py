"""Reads `tariffs.yaml`: a supplier's prices and communities, in currency per kWh. Also reads hourly shares."""

from __future__ import annotations

import re
from collections.abc import Collection
from datetime import date, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Literal, Self
from zoneinfo import ZoneInfo

import numpy as np
from pydantic import AfterValidator, BeforeValidator, Field, model_validator

from coordinator.economy.supply.records import (
    DAY_MINUTES,
    HOUR_S,
    ID_BYTES,
    PRICE_MAX,
    STEP_S,
    TEXT_BYTES,
    WEEKDAYS,
    Community,
    HourlyShares,
    Month,
    PriceList,
    Rate,
    SharingKey,
    Tariff,
)
from coordinator.economy.terms import PPM, Offset, offset_at, offsets_of
from coordinator.node.setup.home import File, Strict, read_settings
from gridaccord.invoices.pages import PageSettings, checked_bic, checked_creditor_id, checked_email, checked_iban
from topology.errors import suggestion
from topology.tables.clock import read_instants
from topology.tables.table import Table, header_with, is_notes, read_table
from topology.tables.text import Notation, cleaned

TARIFFS, MICRO = "tariffs.yaml", 1_000_000
_WEB_ADDRESS = re.compile(r"(https://[^\s/#?]+|http://(127\.0\.0\.1|localhost)(:\d+)?)(/[^\s#?]*)?")
_ADDRESS_MAX = 200
_CLOCK = re.compile(r"(\d\d?):(\d\d)(?::00)?", re.ASCII)


def _minute(text: object) -> int:
    found = _CLOCK.fullmatch(str(text))
    minute = int(found[1]) * 60 + int(found[2]) if found and int(found[2]) < 60 else -1
    if not 0 <= minute <= DAY_MINUTES or minute * 60 % STEP_S:
        raise ValueError(f'{str(text)[:20]!r} is not a quarter of an hour; write it like "07:00" or "22:30"')
    return minute


def _price(value: Decimal) -> Decimal:
    if abs(value) > PRICE_MAX // MICRO or value * MICRO % 1:
        raise ValueError(f"{value} is too large or has over six decimals; give it in currency units, such as 0.31")
    return value


def _zone(name: str) -> str:
    try:
        return ZoneInfo(name).key
    except (KeyError, ValueError, OSError):
        raise ValueError(f"{name[:60]!r} is not a time zone; give one such as Europe/Vienna") from None


def _currency(code: str) -> str:
    if not re.fullmatch(r"[A-Za-z]{3}", code):
        raise ValueError(f"{code[:20]!r} is not the code of a currency; give three letters, such as EUR")
    return code.upper()


def _web_address(text: str) -> str:
    if len(text) > _ADDRESS_MAX or not _WEB_ADDRESS.fullmatch(text):
        raise ValueError("give the https address of `gridaccord web`, such as https://energy.example.org")
    return text


def checked_id(text: str) -> str:
    """Return the id of a customer, tariff or community. Raises ValueError."""
    if not (text.isprintable() and 0 < len(text.encode(errors="replace")) <= ID_BYTES):
        raise ValueError(f"{text[:60]!r} cannot be an id; use one line of 1 to {ID_BYTES} bytes")
    return text


Minute = Annotated[int, BeforeValidator(_minute)]
Price = Annotated[Decimal, AfterValidator(_price)]
Id = Annotated[str, AfterValidator(cleaned), AfterValidator(checked_id)]


class RateSettings(Strict):
    """A price per kWh, and the local times at which it applies."""

    price: Price
    begins: Annotated[Minute | None, Field(alias="from")] = None
    until: Minute | None = None
    days: Annotated[tuple[Literal["mon", "tue", "wed", "thu", "fri", "sat", "sun"], ...], Field(min_length=1)] = (
        WEEKDAYS  # type: ignore[assignment]
    )

    @model_validator(mode="after")
    def _check_times(self) -> Self:
        if (self.begins is None) != (self.until is None) or (self.begins is not None and self.begins == self.until):
            raise ValueError("give two different times as `from` and `until`, or neither")
        return self

    @property
    def record(self) -> Rate:
        weekdays = sum(1 << WEEKDAYS.index(day) for day in {*self.days})
        return Rate(int(self.price * MICRO), (self.begins or 0) % DAY_MINUTES, self.until or DAY_MINUTES, weekdays)


def _rates(given: object) -> object:
    return given if isinstance(given, list | None) else [given if isinstance(given, dict) else {"price": given}]


class TariffSettings(Strict):
    """A tariff. `per_kwh` is one price, or a list of rates of which the first that fits applies."""

    per_kwh: Annotated[tuple[RateSettings, ...], BeforeValidator(_rates), Field(min_length=1, max_length=96)]
    feed_in_per_kwh: Price = Decimal(0)
    per_day: Price = Decimal(0)

    @model_validator(mode="after")
    def _check_rates(self) -> Self:
        used = set(self.record("tariff").week())
        if None in used:
            raise ValueError("per_kwh: some times have no price; end the list with a price without times")
        for place in sorted({*range(len(self.per_kwh))} - used):
            raise ValueError(f"per_kwh[{place}]: never applies, because earlier rates cover its times; move it up")
        return self

    def record(self, name: str) -> Tariff:
        rates = tuple(rate.record for rate in self.per_kwh)
        return Tariff(name, rates, int(self.feed_in_per_kwh * MICRO), int(self.per_day * MICRO))


class CommunitySettings(Strict):
    """An energy community. `shares` is the file for the key `by_hour`."""

    key: Literal["by_use", "fixed", "by_hour"]
    buy_per_kwh: Price
    sell_per_kwh: Price
    shares: File | None = None

    @model_validator(mode="after")
    def _check_shares(self) -> Self:
        if (self.key == "by_hour") != (self.shares is not None):
            raise ValueError("the key by_hour needs a file under `shares`, and no other key takes one")
        return self


class SupplierSettings(Strict):
    """The sender of the invoices."""

    name: str = ""
    address: str = ""
    vat_id: str = ""
    iban: str = ""
    bic: Annotated[str, AfterValidator(checked_bic)] | None = None
    creditor_id: Annotated[str, AfterValidator(checked_creditor_id)] | None = None
    email: Annotated[str, AfterValidator(checked_email)] | None = None

    @model_validator(mode="after")
    def _check_text(self) -> Self:
        if len(self.text.encode(errors="replace")) > TEXT_BYTES or not self.text.replace("\n", "").isprintable():
            raise ValueError(f"is too long or has control characters; use at most {TEXT_BYTES} bytes of text in all")
        try:
            if self.iban.strip():
                checked_iban(self.iban)
        except ValueError as error:
            raise ValueError(f"iban: {self.iban[:60]!r} {error}") from None
        return self

    @property
    def text(self) -> str:
        numbers = self.vat_id and f"VAT ID {self.vat_id}", self.iban and f"IBAN {self.iban}"
        text = "\n".join(line.strip() for line in (self.name, self.address, *numbers) if line)
        return re.sub("[\xa0\u2009\u202f]", " ", text)


class TariffFile(Strict):
    """The content of `tariffs.yaml`. All prices are without VAT."""

    currency: Annotated[str, AfterValidator(_currency)]
    time_zone: Annotated[str, AfterValidator(_zone)]
    vat_percent: Annotated[Decimal, Field(ge=0, le=100)]
    tariffs: Annotated[dict[Id, TariffSettings], Field(min_length=1, max_length=64)]
    communities: dict[Id, CommunitySettings] = Field(default_factory=dict)
    round_to: Annotated[Price, Field(gt=0, le=1000)] = Decimal("0.01")
    supplier: SupplierSettings = SupplierSettings()
    pages: PageSettings = PageSettings()
    pay_within_days: Annotated[int, Field(ge=0, le=365)] = 14
    web_address: Annotated[str, AfterValidator(_web_address)] = "http://127.0.0.1:7400"

    @model_validator(mode="after")
    def _check_vat(self) -> Self:
        if 0 < self.vat_percent < 1 or self.vat_percent * PPM / 100 % 1:
            raise ValueError(f"vat_percent: {self.vat_percent} is no rate of VAT in percent; write 20 for a fifth")
        return self

    def month(self, name: str) -> Month:
        """Return a local month, given as 2030-01."""
        first = date.fromisoformat(f"{name}-01")
        days = first, (first + timedelta(days=32)).replace(day=1)
        from_s, until_s = (
            int(datetime(day.year, day.month, 1, tzinfo=ZoneInfo(self.time_zone)).timestamp()) for day in days
        )
        begun, *changes = offsets_of(self.time_zone, from_s, until_s)
        return Month(name, from_s, until_s, (Offset(from_s, begun.offset_s), *changes))

    def price_list(self, from_s: int) -> PriceList:
        tariffs = tuple(one.record(name) for name, one in sorted(self.tariffs.items()))
        vat_ppm, rounding = int(self.vat_percent * PPM / 100), int(self.round_to * MICRO)
        return PriceList(from_s, self.currency, self.time_zone, vat_ppm, tariffs, rounding, self.supplier.text)

    def community(self, name: str, manager: str, from_s: int) -> Community:
        one = self.communities[name]
        prices = int(one.buy_per_kwh * MICRO), int(one.sell_per_kwh * MICRO)
        return Community(name, manager, from_s, SharingKey[one.key.upper()], *prices)


def read_tariffs(folder: Path) -> TariffFile:
    """Read a folder's `tariffs.yaml`. Raises ConfigurationError."""
    return read_settings(folder / TARIFFS, TariffFile, refuse_repeats=True)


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
    clocks = [_CLOCK.fullmatch(text) for text in cells.texts]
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
