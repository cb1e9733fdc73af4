"""Reads `tariffs.yaml`: a supplier's prices and communities."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import astuple, replace
from datetime import date, datetime, timedelta
from decimal import Decimal
from functools import cache
from pathlib import Path
from typing import Annotated, Self
from zoneinfo import ZoneInfo

from pydantic import AfterValidator, BeforeValidator, Field, model_validator

from coordinator.extensions.contracts.terms import Offset, offsets_of
from coordinator.extensions.retail.records import (
    ID_BYTES,
    TEXT_BYTES,
    Item,
    Month,
    months_of,
)
from coordinator.extensions.retail.tariffs import (
    HOLIDAY,
    IMPORT_ITEMS,
    TARIFFS_MAX,
    Community,
    Component,
    PriceList,
    Rate,
    SharingKey,
    Tariff,
)
from coordinator.market.offers import MICRO
from gridaccord.retail.invoices.components import (
    FILE_KEYS,
    CommunitySettings,
    Price,
    RateSettings,
    TariffSettings,
    Terms,
    Vat,
    checked_date,
    texts,
    vat_in,
    vat_rates,
)
from gridaccord.retail.invoices.pages import (
    PageSettings,
    checked_bic,
    checked_creditor_id,
    checked_email,
    checked_iban,
)
from gridaccord.retail.invoices.sales import SaleSettings, check_sales
from gridaccord.strictness import AcceptedCodes
from gridaccord_base.errors import GridAccordError
from gridaccord_base.quantities import meant_currency
from gridaccord_base.settings import Strict, read_settings
from gridaccord_base.verdicts import Strictness
from topology.tables.text import cleaned

TARIFFS = "tariffs.yaml"
_WEB_ADDRESS = re.compile(r"(https://[^\s/#?]+|http://(127\.0\.0\.1|localhost)(:\d+)?)(/[^\s#?]*)?")
_ADDRESS_MAX = 200
_HOLIDAYS_OF = re.compile(r"([A-Za-z]{2})(?:-(.+))?")
_SAYS_STRICT = re.compile(rb"(?im)^([^#\n]*[{,])?[^\w#\n]*strict[\"' ]*:(?![\s\"']*(false|no|off|f|n|0)\b)")
NO_TARIFF = "-"
"""The tariff of all members, if the file has only communities."""


def _zone(name: str) -> str:
    try:
        return ZoneInfo(name).key
    except KeyError, ValueError, OSError:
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


@cache
def _holidays(entry: str, year: int) -> list[date]:
    """Return a listed date, or a year's public holidays in a place such as AT or DE-BY. Raises ValueError."""
    place = _HOLIDAYS_OF.fullmatch(entry)
    if place is None and entry[:1].isdigit():
        return [checked_date(entry)]
    try:
        from holidays import country_holidays
    except ImportError:
        raise ValueError("a country needs the package holidays; install the extra `invoices`, or list dates") from None
    with suppress(NotImplementedError):
        if place:
            return list(country_holidays(place[1].upper(), subdiv=place[2], years=year))
    raise ValueError(f"{entry[:40]!r} is not known; give a code such as AT or DE-BY, or dates such as 2030-12-25")


def _checked_holidays(entry: str) -> str:
    _holidays(entry, date.today().year)
    return entry


Id = Annotated[str, AfterValidator(cleaned), AfterValidator(checked_id)]


class SupplierSettings(Strict):
    """The sender of the invoices."""

    name: str = ""
    """The name on invoices and bank orders."""
    address: str = ""
    """The postal address."""
    vat_id: str = ""
    """The number for VAT."""
    iban: str = ""
    """The account that customers pay to."""
    bic: Annotated[str, AfterValidator(checked_bic)] | None = None
    """The bank of this account, for bank orders."""
    creditor_id: Annotated[str, AfterValidator(checked_creditor_id)] | None = None
    """The SEPA creditor identifier, for direct debits."""
    email: Annotated[str, AfterValidator(checked_email)] | None = None
    """The sender of e-mails."""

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
    """The currency of all prices, such as EUR."""
    time_zone: Annotated[str, AfterValidator(_zone)]
    """The zone of days, months and rates, such as Europe/Vienna."""
    vat_percent: Vat
    """One rate, such as 20, or a list of rates with their first days."""
    tariffs: Annotated[dict[Id, TariffSettings], Field(min_length=1, max_length=TARIFFS_MAX)] = Field(
        default_factory=lambda: {NO_TARIFF: TariffSettings(only_shared=True)}
    )
    """The tariffs by their names. Leave them out to bill only shared energy."""
    communities: dict[Id, CommunitySettings] = Field(default_factory=dict)
    """The energy communities by their names."""
    sales: tuple[SaleSettings, ...] = ()
    round_to: Annotated[Price, Field(gt=0, le=1000)] = Decimal("0.01")
    """The smallest amount of each line, and of VAT."""
    round_total_to: Annotated[Price, Field(ge=0, le=1000)] = Decimal(0)
    """The smallest amount of the total, such as 0.05."""
    max_per_kwh: Annotated[Price, Field(gt=0)] | None = None
    """A higher plain number, or median of a file, is refused as a price in cents. For EUR, the default is 2 for a
    tariff's `per_kwh`, and otherwise 1. Other common currencies have defaults too."""
    holidays: Annotated[tuple[Annotated[str, AfterValidator(_checked_holidays)], ...], BeforeValidator(texts)] = ()
    """Dates, or codes such as `AT` or `DE-BY`. Codes need the extra `invoices`."""
    supplier: SupplierSettings = SupplierSettings()
    pages: PageSettings = PageSettings()
    """Your own texts. Each may differ by language, as in `{de: Danke, other: Thank you}`."""
    pay_within_days: Annotated[int, Field(ge=0, le=365)] = 14
    """The days from an invoice to its due date."""
    web_address: Annotated[str, AfterValidator(_web_address)] = "http://127.0.0.1:7400"
    """The server of `gridaccord web`. Invoices link to it only if you give this key."""
    strict: bool = False
    """Whether a doubt stops invoices and bank orders."""
    accept: AcceptedCodes = ()
    """The codes of diagnostics that `strict` lets pass."""

    @model_validator(mode="after")
    def _check_terms(self) -> Self:
        if "tariffs" not in self.model_fields_set and not (self.communities or self.sales):
            raise ValueError("tariffs: is missing; add it")
        if not self.holidays and any("holiday" in rate.days for rate in self.rates()):
            raise ValueError("holidays: is missing; give a code such as AT or DE-BY, or a list of dates")
        for name, terms in (*self.tariffs.items(), *self.communities.items()):
            currencies = {meant_currency(stated, self.currency) for stated in terms.currencies()}
            if others := currencies - {self.currency}:
                raise ValueError(f"{name} has a price in {min(others)}, but `currency` is {self.currency}; convert it")
        check_sales(self.sales, self.time_zone)
        for place, sale in enumerate(self.sales):
            if (stated := sale.per_kwh.currency) and meant_currency(stated, self.currency) != self.currency:
                raise ValueError(
                    f"sales[{place}] has a price in {stated}, but `currency` is {self.currency}; convert it"
                )
        readings: dict[str, object] = {}
        for rate in self.rates():
            reading = rate.model_dump(include=FILE_KEYS)
            if readings.setdefault(rate.series, reading) != reading:
                raise ValueError(f"{rate.file} is read in two ways; give it the same `unit` and other keys everywhere")
        return self

    @property
    def strictness(self) -> Strictness:
        return Strictness(self.strict, self.accept)

    def rates(self) -> Iterator[RateSettings]:
        terms: list[Terms] = [*self.tariffs.values(), *self.communities.values()]
        return (rate for settings in terms for rate in settings.rates())

    @property
    def needs_parts(self) -> bool:
        """Whether any price can depend on the registers that divide a meter's total."""
        has_rates = any(rate.days or rate.registers or rate.begins is not None for rate in self.rates())
        return has_rates or any(community.key == "by_operator" for community in self.communities.values())

    def month(self, name: str) -> Month:
        """Return a local period, given as 2030-01, 2030-Q1 or 2030."""
        firsts = [date.fromisoformat(f"{month}-01") for month in months_of(name)]
        days = firsts[0], (firsts[-1] + timedelta(days=32)).replace(day=1)
        from_s, until_s = (
            int(datetime(day.year, day.month, 1, tzinfo=ZoneInfo(self.time_zone)).timestamp()) for day in days
        )
        begun, *changes = offsets_of(self.time_zone, from_s, until_s)
        return Month(name, from_s, until_s, (Offset(from_s, begun.offset_s), *changes))

    def price_list(self, month: Month) -> PriceList:
        vat = vat_rates(self.vat_percent, self.time_zone)
        first, *later = vat_in(vat, month) or vat[:1]
        sales = (record for sale in self.sales for record in sale.records(self.time_zone))
        current = (sale for sale in sales if sale.from_s < month.until_s and month.from_s < sale.until_s)
        return PriceList(
            from_s=month.from_s,
            currency=self.currency,
            time_zone=self.time_zone,
            vat_ppm=first.vat_ppm,
            tariffs=tuple(self._tariff(name, month) for name in sorted(self.tariffs)),
            rounding=int(self.round_to * MICRO),
            sender=self.supplier.text,
            dated_vat=(first, *later) if later or first.from_s > month.from_s else (),
            total_rounding=int(self.round_total_to * MICRO),
            sales=tuple(sorted(current, key=astuple)),
        )

    def _tariff(self, name: str, month: Month) -> Tariff:
        settings = self.tariffs[name]
        components = self._components(settings, month)
        if settings.has_price(*IMPORT_ITEMS) and not any(component.item in IMPORT_ITEMS for component in components):
            # Without this, power from the grid would be free outside the dates of its components.
            components.append(Component(Item.FROM_GRID, ()))
        return Tariff.of(name, components, vat_rates(settings.feed_in_vat_percent, self.time_zone))

    def community(self, name: str, manager: str, month: Month) -> Community:
        settings = self.communities[name]
        key = SharingKey[settings.key.upper()]
        return Community.of(name, manager, month.from_s, key, self._components(settings, month))

    def in_period(self, settings: Terms, month: Month) -> Terms:
        """Return the settings in which each price per year has become the period's price per month."""
        numbers = [int(name[-2:]) for name in months_of(month.name)]
        return settings.in_months(range(numbers[0] - 1, numbers[-1]), self.round_to)

    def _components(self, settings: Terms, month: Month) -> list[Component]:
        """Return the components and rates that touch a period, with its holidays."""

        def touches(record: Component | Rate) -> bool:
            return record.from_s < month.until_s and month.from_s < record.until_s

        components = []
        for component in filter(touches, self.in_period(settings, month).records(self.time_zone)):
            rates = tuple(filter(touches, component.rates))
            holidays = self._holidays_in(month) if any(rate.weekdays >> HOLIDAY for rate in rates) else ()
            components.append(replace(component, rates=rates, holidays=holidays))
        return components

    def holidays_of(self, year: int) -> set[date]:
        return {day for entry in self.holidays for day in _holidays(entry, year) if day.year == year}

    def _holidays_in(self, month: Month) -> tuple[int, ...]:
        days = self.holidays_of(int(month.name[:4]))
        return tuple((day - date(1970, 1, 1)).days for day in sorted(days) if f"{day:%Y-%m}" in months_of(month.name))


def read_tariffs(folder: Path) -> TariffFile:
    """Read a folder's `tariffs.yaml`. Raises ConfigurationError."""
    return read_settings(folder / TARIFFS, TariffFile, refuse_repeats=True)


def read_strictness(folder: Path) -> Strictness:
    """Return a folder's `strict` and `accept`. A faulty file raises its error only if it asks to be strict."""
    try:
        return read_tariffs(folder).strictness
    except GridAccordError:
        with suppress(OSError):
            # The file may not even be YAML. Without its zero bytes, UTF-16 reads as ASCII.
            if _SAYS_STRICT.search((folder / TARIFFS).read_bytes().replace(b"\0", b"")):
                raise
    return Strictness()
