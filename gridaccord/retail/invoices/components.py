"""The prices in `tariffs.yaml`. Each key such as `per_kwh` is a component, and `components` lists named ones."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import date, datetime, time
from decimal import ROUND_HALF_UP, Decimal
from itertools import combinations
from typing import Annotated, Literal, Self
from zoneinfo import ZoneInfo

from pydantic import AfterValidator, BeforeValidator, Field, WrapValidator, model_validator

from coordinator.extensions.contracts.terms import PPM
from coordinator.extensions.retail.profiles import STEPS_PER_DAY
from coordinator.extensions.retail.rates import clock_times, covers_week
from coordinator.extensions.retail.records import DAY_MINUTES, FOREVER_S, PRICE_MAX, STEP_S, TEXT_BYTES, Item, Month
from coordinator.extensions.retail.tariffs import (
    COMPONENTS_MAX,
    EVERY_DAY,
    IMPORT_ITEMS,
    KINDS_OF_DAY,
    MARKET,
    MONTH_NAMES,
    NAME_BYTES,
    RATES_MAX,
    SCALE_MAX,
    VAT_RATES_MAX,
    Component,
    Rate,
    Season,
    VatRate,
    constant,
)
from coordinator.market.offers import MICRO
from gridaccord.inputs.series_files.keys import ColumnFormat
from gridaccord.retail.invoices.formulas import checked_known_as, currencies_of, formula_at
from gridaccord.retail.invoices.price_units import PEAK_BASIS, StatedPrice, converted, file_unit
from gridaccord_base.settings import File, Strict
from topology.tables.text import cleaned

CLOCK = re.compile(r"(\d\d?):(\d\d)(?::00)?", re.ASCII)
KEYS = {
    Item.FROM_GRID: "per_kwh",
    Item.USED: "per_used_kwh",
    Item.DAYS: "per_day",
    Item.MONTHS: "per_month",
    Item.PEAK: "per_kw",
    Item.TO_GRID: "feed_in_per_kwh",
    Item.FROM_COMMUNITY: "buy_per_kwh",
    Item.TO_COMMUNITY: "sell_per_kwh",
}
FILE_KEYS = {"unit", *ColumnFormat.model_fields}
_FILE = re.compile(r".+\.[A-Za-z]{3,4}")
_DAY_OF_YEAR = re.compile(rf"(?:([1-9]|[12]\d|3[01]) )?({'|'.join(MONTH_NAMES)})", re.ASCII)


def _minute(text: object) -> int:
    found = CLOCK.fullmatch(str(text))
    minute = int(found[1]) * 60 + int(found[2]) if found and int(found[2]) < 60 else -1
    if not 0 <= minute <= DAY_MINUTES or minute * 60 % STEP_S:
        raise ValueError(f'{str(text)[:20]!r} is not a quarter of an hour; write it like "07:00" or "22:30"')
    return minute


def _price(value: Decimal) -> Decimal:
    if abs(value) > PRICE_MAX // MICRO or value * MICRO % 1:
        raise ValueError(f"{value} is too large or has over six decimals; give it in currency units, such as 0.31")
    return value


def _price_or_source(value: object) -> Decimal | str:
    text = str(value).strip()
    if text == "market" or (_FILE.fullmatch(text) and not text.startswith(MARKET)):
        return text
    try:
        return _price(Decimal(text))
    except ArithmeticError:
        remedy = "give a price such as 31 ct/kWh, a file such as prices.csv, or {price: market, plus: 2 ct/kWh}"
        raise ValueError(f"{text[:40]!r} is no price; {remedy}") from None


def _scale(value: object) -> Decimal:
    text = str(value).strip()
    with suppress(ArithmeticError):
        factor = Decimal(text.removesuffix("%")) / (100 if text.endswith("%") else 1)
        if Decimal("0.25") <= factor <= SCALE_MAX and not factor * PPM % 1:
            return factor
    raise ValueError(f"{text[:20]!r} is not between 0.25 and {SCALE_MAX}; for 3 % on top, write 1.03 or 103%")


def checked_date(text: object) -> date:
    try:
        return date.fromisoformat(str(text))
    except ValueError:
        raise ValueError(f"{str(text)[:20]!r} is no date; write it like 2030-07-01") from None


def _season(text: str) -> Season:
    ends = [_DAY_OF_YEAR.fullmatch(end.strip()) for end in text.lower().split("-")]
    first = ends[0]
    last = ends[-1]
    if not (first and last and len(ends) <= 2):
        raise ValueError(f"season: {text[:40]!r} is no season; write it like nov-mar, or 15 jun-14 sep")
    days = (first[2], int(first[1] or 1)), (last[2], int(last[1] or 31))
    return Season(*(100 * (MONTH_NAMES.index(month) + 1) + day for month, day in days))


def _name(text: str) -> str:
    text = " ".join(text.split())
    if not (text.isprintable() and 0 < len(text.encode(errors="replace")) <= NAME_BYTES):
        raise ValueError(f"{text[:60]!r} cannot be a name; use one line of 1 to {NAME_BYTES} bytes")
    return text


def _percent(value: Decimal) -> Decimal:
    if 0 < value < 1 or value * PPM / 100 % 1:
        raise ValueError(f"{value} is no rate of VAT in percent; write 20 for a fifth")
    return value


def _entries(value: object, key: str) -> list[object]:
    """Let a single value, or a single group of keys, stand for a list with one entry."""
    return value if isinstance(value, list) else [value if isinstance(value, dict) else {key: value}]


def _rates_per(basis: str) -> BeforeValidator:
    """Take one price or several rates, and convert the prices that state a unit to currency units per `basis`."""

    def with_units(rate: object) -> object:
        if not isinstance(rate, dict):
            return rate
        given = {
            key: rate[key].strip() for key in ("price", "plus", "at_least", "at_most") if isinstance(rate.get(key), str)
        }
        prices = {key: converted(text, basis) for key, text in given.items() if not _FILE.fullmatch(text)}
        return rate | {key: price for key, price in prices.items() if price is not None}

    return BeforeValidator(lambda value: None if value is None else list(map(with_units, _entries(value, "price"))))


def texts(value: object) -> list[str]:
    return list(map(str, value if isinstance(value, list) else [value]))


def _days(value: object) -> list[str]:
    """Return the days of one entry or a list. A range such as `mon-fri` or `sun-thu` includes both ends."""
    week = KINDS_OF_DAY[:7]
    days: list[str] = []
    for entry in texts(value):
        first, _, last = (part.strip() for part in entry.lower().partition("-"))
        if first in week and last in week:
            from_first = (week * 2)[week.index(first) :]
            days += from_first[: from_first.index(last) + 1]
        else:
            days.append(entry.lower())
    return days


def seconds_of(day: date | None, zone: str, otherwise_s: int) -> int:
    if day is None:
        return otherwise_s
    return min(max(0, int(datetime.combine(day, time(), ZoneInfo(zone)).timestamp())), FOREVER_S)


_OR_STATED = WrapValidator(lambda value, check: value if isinstance(value, StatedPrice) else check(value))
_WITHOUT_PERCENT_SIGN = BeforeValidator(
    lambda value: value.rstrip().removesuffix("%") if isinstance(value, str) else value
)
Minute = Annotated[int, BeforeValidator(_minute)]
Price = Annotated[Decimal, AfterValidator(_price)]
Date = Annotated[date, BeforeValidator(checked_date)]
_Day = Literal["mon", "tue", "wed", "thu", "fri", "sat", "sun", "holiday"]
_Register = Literal["day", "night", "1", "2", "3", "4", "5", "6", "7", "8", "9"]


class VatSettings(Strict):
    percent: Annotated[Decimal, Field(ge=0, le=100), AfterValidator(_percent), _WITHOUT_PERCENT_SIGN]
    """The rate."""
    begins: Annotated[Date | None, Field(alias="from")] = None
    """Its first day."""


def vat_rates(settings: Sequence[VatSettings], zone: str) -> tuple[VatRate, ...]:
    rates = (VatRate(seconds_of(vat.begins, zone, 0), int(vat.percent * PPM / 100)) for vat in settings)
    return tuple(sorted(rates, key=lambda rate: rate.from_s))


def vat_in(rates: Sequence[VatRate], month: Month) -> tuple[VatRate, ...]:
    """Return the rates that apply within a period."""
    begun = [rate for rate in rates if rate.from_s <= month.from_s]
    return (*begun[-1:], *(rate for rate in rates if month.from_s < rate.from_s < month.until_s))


def _checked_vat(settings: tuple[VatSettings, ...]) -> tuple[VatSettings, ...]:
    if len({rate.from_s for rate in vat_rates(settings, "UTC")}) < len(settings):
        raise ValueError("two rates begin at once; give each later one its date as `from`")
    return settings


Vat = Annotated[
    tuple[VatSettings, ...],
    Field(min_length=1, max_length=VAT_RATES_MAX),
    BeforeValidator(lambda value: None if value is None else _entries(value, "percent")),
    AfterValidator(_checked_vat),
]


class _DatedSettings(Strict):
    """`from` and `until` may stand for these dates, unless they are times of day."""

    valid_from: Date | None = None
    """The first day. You may write `from`, unless that key gives a time of day."""
    valid_until: Date | None = None
    """The first day without it. You may write `until` likewise. By default it ends where its successor begins."""

    @model_validator(mode="before")
    @classmethod
    def _take_dates(cls, keys: object) -> object:
        if not isinstance(keys, dict):
            return keys
        renamed = dict(keys)
        for key in ("from", "until"):
            if re.search(r"\d{4}[-./]|[-./ ]\d{4}", str(keys.get(key))) and f"valid_{key}" not in keys:
                renamed[f"valid_{key}"] = renamed.pop(key)
        return renamed

    @model_validator(mode="after")
    def _check_dates(self) -> Self:
        if self.valid_from and self.valid_until and self.valid_until <= self.valid_from:
            raise ValueError("`until` is not after `from`; give the first day without this price")
        return self

    def dated[Dated: (Rate, Component)](self, record: Dated, zone: str) -> Dated:
        from_s = seconds_of(self.valid_from, zone, 0)
        return replace(record, from_s=from_s, until_s=seconds_of(self.valid_until, zone, FOREVER_S))


def _succeeded[Dated: (Rate, Component)](records: Sequence[Dated], kinds: Sequence[object]) -> tuple[Dated, ...]:
    """End each record that has no end where the next such record of its kind begins."""

    def end_s(place: int) -> int:
        starts_s = (
            other.from_s
            for kind, other in zip(kinds, records, strict=True)
            if kind == kinds[place] and other.from_s > records[place].from_s and other.until_s == FOREVER_S
        )
        return min(starts_s, default=FOREVER_S)

    return tuple(
        replace(record, until_s=end_s(place)) if record.until_s == FOREVER_S else record
        for place, record in enumerate(records)
    )


class RateSettings(ColumnFormat, _DatedSettings):
    """A price, a file of prices or `market`, and the local times at which it applies."""

    price: Annotated[Decimal | str, BeforeValidator(_price_or_source), _OR_STATED]
    """A price, a CSV file of prices, or `market`."""
    begins: Annotated[Minute | None, Field(alias="from")] = None
    """The local time of day at which the rate begins, at a quarter of an hour."""
    until: Minute | None = None
    """The time at which it ends. The rate may span midnight."""
    days: Annotated[tuple[_Day, ...], Field(min_length=1), BeforeValidator(_days)] = ()
    """`mon` to `sun`, ranges such as `mon-fri`, and `holiday`. If any rate of the list names `holiday`, a holiday does
    not count as its weekday."""
    season: str = ""
    """Such as `nov-mar` or `15 jun-14 sep`, including both ends."""
    registers: Annotated[tuple[_Register, ...], BeforeValidator(texts), Field(alias="register")] = ()
    """The meter's registers that get this price: `day`, `night`, or `1` to `9` for 1.8.1 to 1.8.9."""
    plus: Annotated[Price, _OR_STATED] = Decimal(0)
    """A margin, which may be negative."""
    scale: Annotated[Decimal, BeforeValidator(_scale)] = Decimal(1)
    """A factor from 0.25 to 2 on the prices of a file or `market`. It applies before `plus`."""
    at_least: Annotated[Price, _OR_STATED] | None = None
    """A floor for each such price, after `scale` and `plus`. It needs a unit."""
    at_most: Annotated[Price, _OR_STATED] | None = None
    """A cap in the same way."""
    resource: str = ""
    """For `market`: takes the price at this resource, which is much faster in a large region."""
    unit: str | None = None
    """The unit of a file, such as `ct/kWh` or `EUR/MWh`. By default, its header decides."""

    @model_validator(mode="after")
    def _check_keys(self) -> Self:
        if (self.begins is None) != (self.until is None) or (self.begins is not None and self.begins == self.until):
            raise ValueError("give two different times as `from` and `until`, or neither")
        of_files = FILE_KEYS & self.model_fields_set
        if of_files and not self.file:
            raise ValueError(f"`{min(of_files)}` is for a file of prices; remove it, and write a price like 20 ct/kWh")
        if self.unit is not None:
            file_unit(self.unit)
        if self.scale != 1 and not isinstance(self.price, str):
            raise ValueError("`scale` is for a file of prices or `market`; remove it")
        if self.limits and not isinstance(self.price, str):
            raise ValueError("`at_least` and `at_most` are for a file of prices or `market`; remove them")
        if any(limit and not isinstance(limit, StatedPrice) for limit in self.limits):
            raise ValueError("`at_least` and `at_most` need a unit; write a limit like 40 ct/kWh")
        if self.limits != sorted(self.limits):
            raise ValueError("`at_least` is above `at_most`; swap them")
        if self.resource and self.price != "market":
            raise ValueError("`resource` is for the price `market`; remove it")
        if not self.series.isprintable() or len(self.series.encode()) > TEXT_BYTES:
            raise ValueError(f"the names of file and column need one line of at most {TEXT_BYTES} bytes; shorten them")
        return self

    @property
    def amounts(self) -> list[Decimal]:
        """The parts of the price that follow no file and no market, unless they are 0."""
        return [amount for amount in (self.price, self.plus) if isinstance(amount, Decimal) and amount]

    @property
    def limits(self) -> list[Decimal]:
        return [limit for limit in (self.at_least, self.at_most) if limit is not None]

    @property
    def file(self) -> str:
        return self.price if isinstance(self.price, str) and self.price != "market" else ""

    @property
    def series(self) -> str:
        if self.price == "market":
            return MARKET + self.resource
        return f"{self.file} ({self.column})" if self.column else self.file

    def record(self, zone: str) -> Rate:
        rate = Rate(
            price=int(sum(self.amounts) * MICRO),
            from_minute=(self.begins or 0) % DAY_MINUTES,
            until_minute=self.until or DAY_MINUTES,
            weekdays=sum(1 << KINDS_OF_DAY.index(day) for day in {*self.days}) or EVERY_DAY,
            season=_season(self.season) if self.season else None,
            series=self.series,
            registers=tuple(sorted({*self.registers})),
            scale_ppm=int(self.scale * PPM),
            at_least=None if self.at_least is None else int(self.at_least * MICRO),
            at_most=None if self.at_most is None else int(self.at_most * MICRO),
        )
        return self.dated(rate, zone)


def _rates(settings: Sequence[RateSettings], zone: str) -> tuple[Rate, ...]:
    rates = [rate.record(zone) for rate in settings]
    if not any(rate.days or rate.begins is not None for rate in settings):
        rates = [replace(rate, weekdays=0) if rate.registers else rate for rate in rates]
    return _succeeded(rates, [(rate.when, rate.registers) for rate in rates])


def _check_rates(item: Item, settings: Sequence[RateSettings], *, may_skip_times: bool) -> None:
    key = KEYS[item]
    rates = _rates(settings, "UTC")
    if not item.is_energy and any(rate.series or rate.registers for rate in rates):
        raise ValueError(f"{key}: only a price per kWh can follow a file, the market or a register; give a number")
    if item in (Item.DAYS, Item.MONTHS) and any(rate.begins is not None for rate in settings):
        raise ValueError(f"{key}: a price for whole days has no times of day; remove them")
    if any(rate.weekdays for rate in rates) and not (may_skip_times or covers_week(rates)):
        raise ValueError(f"{key}: some times have no price; end the list with a price without times")
    times = clock_times(rates)
    if not any("holiday" in rate.days for rate in settings):
        times = times[:, :-STEPS_PER_DAY]
    for place, rate in enumerate(rates):
        hiding = [
            earlier_place
            for earlier_place, earlier in enumerate(rates[:place])
            if earlier.season in (None, rate.season) and earlier.from_s <= rate.from_s < rate.until_s <= earlier.until_s
        ]
        if not rate.registers and times[hiding][:, times[place]].any(axis=0).all():
            raise ValueError(f"{key}[{place}]: never applies, because earlier rates cover its times; move it up")


Rates = Annotated[tuple[RateSettings, ...], Field(min_length=1, max_length=RATES_MAX)]
_EnergyRates = Annotated[Rates, _rates_per("kWh")]


def _per_month(rate: RateSettings, months: range = range(12), round_to: Decimal = Decimal(1) / MICRO) -> RateSettings:
    """Turn a price per year into that of some months, counted from 0. The amounts of a year's periods add up to it."""
    if isinstance(rate.price, str):
        raise ValueError("per_year: only a price per kWh can follow a file or the market; give a number")
    per_year = rate.price + rate.plus
    before, after = (
        (per_year * passed / 12 / round_to).to_integral_value(ROUND_HALF_UP) for passed in (months.start, months.stop)
    )
    return rate.model_copy(update={"price": round((after - before) * round_to / len(months), 6), "plus": Decimal(0)})


class _Prices(Strict):
    """Settings that have some of the `KEYS`."""

    @property
    def prices(self) -> dict[Item, Rates]:
        stated = {key: getattr(self, key, ()) for key in KEYS.values()}
        stated["per_month"] += tuple(map(_per_month, getattr(self, "per_year", ())))
        return {item: stated[key] for item, key in KEYS.items() if stated[key]}

    def in_months(self, months: range, round_to: Decimal) -> Self:
        """Return the settings for a period, in which each price per year has become one per month."""
        rates = tuple(_per_month(rate, months, round_to) for rate in getattr(self, "per_year", ()))
        return self.model_copy(update={"per_year": (), "per_month": rates}) if rates else self

    @model_validator(mode="after")
    def _check_prices(self) -> Self:
        if getattr(self, "per_year", ()) and getattr(self, "per_month", ()):
            raise ValueError("has per_month and per_year; make one of them a component with a name")
        for item, rates in self.prices.items():
            _check_rates(item, rates, may_skip_times=bool(getattr(self, "counts", "")))
        return self


class _TariffPrices(_Prices):
    per_kwh: _EnergyRates = ()
    """The price of energy from the grid."""
    per_used_kwh: _EnergyRates = ()
    """The price of all import, including energy from a community or a contract. Use it for fees and levies."""
    per_day: Annotated[Rates, _rates_per("day")] = ()
    """The price of each day that begins within the contract."""
    per_month: Annotated[Rates, _rates_per("month")] = ()
    """The price of a month. A part of a month counts by its days."""
    per_year: Annotated[Rates, _rates_per("year")] = ()
    """The price of a year, in rounded monthly parts that add up."""
    per_kw: Annotated[Rates, _rates_per(PEAK_BASIS)] = ()
    """The price of each month's highest import in a quarter of an hour. Rates with the same price share one peak."""
    feed_in_per_kwh: _EnergyRates = ()
    """What the customer gets for energy into the grid."""


class _Named(_Prices, _DatedSettings):
    name: Annotated[str, AfterValidator(cleaned), AfterValidator(_name)]
    """The text of its lines on the invoice."""
    vat_percent: Vat = ()
    """Its own VAT."""

    @model_validator(mode="after")
    def _check_basis(self) -> Self:
        if len(self.prices) != 1:
            keys = ", ".join(key for key in KEYS.values() if hasattr(self, key))
            raise ValueError(f"has {len(self.prices)} prices; give exactly one of {keys}")
        return self

    def record(self, zone: str) -> Component:
        ((item, rates),) = self.prices.items()
        return self.dated(Component(item, _rates(rates, zone), self.name, vat=vat_rates(self.vat_percent, zone)), zone)


_Typed = Annotated[str, AfterValidator(lambda text: " ".join(text.split())), Field(min_length=1)]


class TariffComponent(_Named, _TariffPrices):
    """A named component of a tariff. A formula in `counts` gives its quantity, and one in `pays` its amount."""

    counts: _Typed = ""
    """A formula for the quantity, beside a fixed price per kWh or per kW."""
    pays: _Typed = ""
    """A formula for the amount, without a price. A negative amount lowers the charges and their VAT."""
    known_as: Annotated[str, AfterValidator(checked_known_as), Field(alias="as")] = ""
    """A name by which formulas below, and those of later months, read this component."""

    @model_validator(mode="before")
    @classmethod
    def _take_formula(cls, keys: object) -> object:
        if not isinstance(keys, dict):
            return keys
        for key in ("counts", "pays"):
            # Within braces, YAML ends a text without quotes at its first comma.
            if str(keys.get(key)).count("(") > str(keys.get(key)).count(")"):
                raise ValueError(f"{key}: a `)` is missing; add it, and put the whole formula in quotes")
        if "pays" in keys and (others := keys.keys() & {"counts", "per_year", *KEYS.values()}):
            raise ValueError(f"`pays` gives the whole amount; remove `{min(others)}`, or give a price and `counts`")
        return keys | {"per_month": 0} if "pays" in keys else keys

    @model_validator(mode="after")
    def _check_formula(self) -> Self:
        if not (self.counts or self.pays or self.known_as):
            return self
        ((item, rates),) = self.prices.items()
        if self.counts and (item in (Item.DAYS, Item.MONTHS) or any(rate.series for rate in rates)):
            raise ValueError("counts: needs a fixed price per kWh or kW; give one, or give the amount as `pays`")
        has_windows = any(rate.days or rate.begins is not None for rate in rates)
        if item is Item.PEAK and has_windows and len({sum(rate.amounts) for rate in rates}) > 1:
            remedy = "give each price its own component with `counts`, and list only its times"
            raise ValueError(f"per_kw: has several peaks, but a formula knows one; {remedy}")
        return self

    def record(self, zone: str) -> Component:
        return replace(super().record(zone), known_as=self.known_as)


class CommunityComponent(_Named):
    """A further charge or credit for shared energy."""

    buy_per_kwh: _EnergyRates = ()
    """What members pay for shared energy."""
    sell_per_kwh: _EnergyRates = ()
    """What members get for shared energy."""


class Terms(_Prices):
    """A tariff or a community."""

    components: tuple[_Named, ...] = ()

    @model_validator(mode="after")
    def _check_components(self) -> Self:
        if len(self.components) + len(self.prices) > COMPONENTS_MAX:
            raise ValueError(f"has over {COMPONENTS_MAX} components; give a price that changes as a list of rates")
        for first, second in combinations(self.records("UTC"), 2):
            overlap = first.from_s < second.until_s and second.from_s < first.until_s
            if overlap and (first.item, first.name) == (second.item, second.name):
                raise ValueError(f"{first.name!r} would be charged twice; give the two other dates or other names")
        return self

    def in_months(self, months: range, round_to: Decimal) -> Self:
        components = tuple(component.in_months(months, round_to) for component in self.components)
        return super().in_months(months, round_to).model_copy(update={"components": components})

    def ends(self) -> Iterator[tuple[Item, str, date]]:
        """Yield each date that is given as `until`, after the item and the name of its component."""
        for item, rates in self.prices.items():
            yield from ((item, "", rate.valid_until) for rate in rates if rate.valid_until)
        for component in self.components:
            ((item, rates),) = component.prices.items()
            days = component.valid_until, *(rate.valid_until for rate in rates)
            yield from ((item, component.name, day) for day in days if day)

    def rates(self, items: Collection[Item] = KEYS) -> Iterator[RateSettings]:
        holders: tuple[_Prices, ...] = (self, *self.components)
        return (rate for holder in holders for item, rates in holder.prices.items() if item in items for rate in rates)

    def currencies(self) -> set[str]:
        """Return the currencies that the prices name."""
        yearly = (rate for holder in (self, *self.components) for rate in getattr(holder, "per_year", ()))
        amounts = (amount for rate in (*self.rates(), *yearly) for amount in (*rate.amounts, *rate.limits))
        units = (file_unit(rate.unit) for rate in self.rates() if rate.unit)
        return {amount.currency for amount in (*amounts, *units) if isinstance(amount, StatedPrice)} - {""}

    def stated_prices_micro(self, item: Item) -> set[int]:
        """Return those prices of an item that state their units."""
        stated = (rate for rate in self.rates([item]) if all(isinstance(part, StatedPrice) for part in rate.amounts))
        return {int(sum(rate.amounts) * MICRO) for rate in stated}

    def records(self, zone: str) -> tuple[Component, ...]:
        """Return the components of all times, without their holidays."""
        unnamed = (Component(item, _rates(rates, zone)) for item, rates in self.prices.items())
        records = [record for record in unnamed if record not in (constant(Item.DAYS, 0), constant(Item.TO_GRID, 0))]
        records += [component.record(zone) for component in self.components]
        return _succeeded(records, [(record.item, record.name) for record in records])


class TariffSettings(Terms, _TariffPrices):
    """A tariff. With `only_shared`, another supplier invoices the power from the grid."""

    components: tuple[TariffComponent, ...] = ()
    feed_in_vat_percent: Vat = ()
    """The VAT on sold energy, which otherwise has none."""
    only_shared: bool = False
    """Whether another supplier invoices the energy from the grid."""

    @model_validator(mode="before")
    @classmethod
    def _take_list(cls, value: object) -> object:
        return {"components": value} if isinstance(value, list) else value

    def records(self, zone: str) -> tuple[Component, ...]:
        records = list(super().records(zone))
        for first, second in combinations((record for record in records if record.known_as), 2):
            if first.known_as == second.known_as and (first.item, first.name) != (second.item, second.name):
                raise ValueError(f"{first.name!r} and {second.name!r} both have `as: {first.known_as}`; rename one")
        for place, settings in enumerate(self.components, len(records) - len(self.components)):
            if typed := settings.pays or settings.counts:
                try:
                    records[place] = replace(records[place], formula=formula_at(typed, place, records))
                except ValueError as error:
                    raise ValueError(f"{settings.name}: {'pays' if settings.pays else 'counts'}: {error}") from None
        return tuple(records)

    def currencies(self) -> set[str]:
        return super().currencies().union(*(currencies_of(part.pays or part.counts) for part in self.components))

    @model_validator(mode="after")
    def _check_whole_months(self) -> Self:
        counted = {part.name for part in self.components if part.counts or part.pays or part.known_as}
        for part in self.components:
            if part.name in counted and any(day and day.day != 1 for day in (part.valid_from, part.valid_until)):
                remedy = "begin and end it on a month's first day, or give the dates to its prices"
                raise ValueError(f"{part.name}: formulas count whole months; {remedy}")
        return self

    def has_price(self, *items: Item) -> bool:
        return any(self.rates(items))

    @property
    def counts_exports(self) -> bool:
        return self.has_price(Item.TO_GRID) or any("injected_wh" in part.counts + part.pays for part in self.components)

    @property
    def is_only_for_exports(self) -> bool:
        """True for the purchase of a plant's output, with no price and no other supplier for its import."""
        return self.has_price(Item.TO_GRID) and not (self.only_shared or self.has_price(*IMPORT_ITEMS))

    @model_validator(mode="after")
    def _check_grid_price(self) -> Self:
        if self.only_shared == self.has_price(*IMPORT_ITEMS) and not self.is_only_for_exports:
            raise ValueError("give either per_kwh, or `only_shared: true` if you invoice no power from the grid")
        return self


class CommunitySettings(Terms):
    """An energy community. `shares` is the file for the key `by_hour`."""

    key: Literal["by_use", "fixed", "by_hour", "by_operator"]
    """The allocation key, which divides the shared energy."""
    buy_per_kwh: _EnergyRates
    """What members pay for shared energy."""
    sell_per_kwh: _EnergyRates
    """What members get for shared energy."""
    components: tuple[CommunityComponent, ...] = ()
    shares: File | None = None
    """For `by_hour`: a CSV file with `time` and a column of percentages for each meter. It has 24 rows such as `07:00`,
    or a row for each dated hour."""

    @model_validator(mode="after")
    def _check_shares(self) -> Self:
        if (self.key == "by_hour") != (self.shares is not None):
            raise ValueError("the key by_hour needs a file under `shares`, and no other key takes one")
        return self
