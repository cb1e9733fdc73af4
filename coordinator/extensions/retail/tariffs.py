"""The records of prices. A tariff or a community is a list of components, each with a basis, rates, VAT and dates.

The simplest lists also have a short form, which protocol version 3 knows. `of` writes it, and `components` reads both.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import Annotated, ClassVar

from coordinator.consensus.errors import DecodeError
from coordinator.extensions.contracts.formula import LENGTH_MAX, FormulaError, check_formula
from coordinator.extensions.contracts.terms import PPM
from coordinator.extensions.retail.records import (
    DAY_MINUTES,
    DAY_S,
    FOREVER_S,
    PARTS,
    PRICE_MAX,
    STEP_S,
    Id,
    Item,
    Text,
    check_ids,
)
from coordinator.ledger.formats.codec import INT64_MIN, Height, Int64, Record, Size, Uint32, check_ascending

KINDS_OF_DAY = ("mon", "tue", "wed", "thu", "fri", "sat", "sun", "holiday")
HOLIDAY = KINDS_OF_DAY.index("holiday")
EVERY_DAY = 2**HOLIDAY - 1
MONTH_NAMES = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
COMMUNITY_ITEMS = (Item.FROM_COMMUNITY, Item.TO_COMMUNITY)
IMPORT_ITEMS = (Item.FROM_GRID, Item.USED)
SCALE_MAX = 2
MARKET = "market:"
"""The series of the chain's own prices. The name of a resource may follow."""
NO_PRICE = INT64_MIN
KWH_PER_MWH = 1000
TARIFFS_MAX = 64
COMPONENTS_MAX = 64
RATES_MAX = 96
ALL_RATES_MAX = 4 * RATES_MAX
"""The most rates of a tariff or community. This bounds the work of pricing within a block."""
VAT_RATES_MAX = 16
NAME_BYTES = 80
LISTED_SALES_MAX = 4096
"""The most pairs of a seller and a buyer in a period. Each validator grants their energy in every step."""
KNOWN_AS_BYTES = 24


def _check_prices(*prices: int) -> None:
    if any(abs(price) > PRICE_MAX for price in prices):
        raise DecodeError(f"a price is beyond {PRICE_MAX} micro-units; check its unit")


@dataclass(frozen=True, slots=True)
class Season(Record):
    """The days from `first` to `last` in each year, as 100 * month + day. They may span the new year."""

    first: Uint32
    last: Uint32

    def __str__(self) -> str:
        """Return a text such as `nov-mar` or `15 jun-14 sep`."""
        ends = ((*divmod(self.first, 100), 1), (*divmod(self.last, 100), 31))
        return "-".join(f"{day} " * (day != whole) + MONTH_NAMES[month - 1] for month, day, whole in ends)

    def check(self) -> None:
        if not all(1 <= day // 100 <= 12 and 1 <= day % 100 <= 31 for day in (self.first, self.last)):
            raise DecodeError("a season must begin and end at days of the year, such as 1101 and 331")


@dataclass(frozen=True, slots=True)
class Rate(Record):
    """A price at some local times, which may span midnight. `weekdays` has a bit for each of the `KINDS_OF_DAY`."""

    ADDED: ClassVar[int] = 8
    price: Int64
    from_minute: Uint32 = 0
    until_minute: Uint32 = DAY_MINUTES
    weekdays: Uint32 = EVERY_DAY
    from_s: Height = 0
    until_s: Height = FOREVER_S
    season: Season | None = None
    series: Text = ""
    """The name of a `PriceSeries`, or `MARKET`. `price` is then a margin."""
    registers: Annotated[tuple[str, ...], Size(0, len(PARTS))] = ()
    """The registers that get this price at any time of day. A rate without weekdays is only for them."""
    scale_ppm: Uint32 = PPM
    """The factor on the price of the series."""
    at_least: Int64 | None = None
    at_most: Int64 | None = None
    """The limits of a series in each step, including its factor and margin."""

    @property
    def when(self) -> str:
        """The times as text, such as `nov-mar mon, tue 07:00-22:00`. It is empty if the rate has no limits."""
        days = [day for bit, day in enumerate(KINDS_OF_DAY) if self.weekdays >> bit & 1 and self.weekdays != EVERY_DAY]
        hours = "-".join(f"{minute // 60:02}:{minute % 60:02}" for minute in (self.from_minute, self.until_minute))
        limits = (
            str(self.season or ""),
            ", ".join(days) if self.weekdays else f"register {'/'.join(self.registers)}",
            "" if hours == "00:00-24:00" else hours,
        )
        return " ".join(filter(None, limits))

    @property
    def fits_short_form(self) -> bool:
        has_only_times = self == Rate(self.price, self.from_minute, self.until_minute, self.weekdays)
        return has_only_times and self.weekdays <= EVERY_DAY

    def check(self) -> None:
        _check_prices(self.price, self.at_least or 0, self.at_most or 0)
        check_ids(self.series)
        if self.scale_ppm > SCALE_MAX * PPM:
            raise DecodeError(f"scale_ppm: use at most {SCALE_MAX * PPM}")
        minutes = self.from_minute, self.until_minute
        if any(one > DAY_MINUTES or one * 60 % STEP_S for one in minutes) or len({*minutes}) == 1:
            raise DecodeError("a rate must begin and end at two different quarters of an hour")
        if not (self.weekdays or self.registers) or self.weekdays >> len(KINDS_OF_DAY) or {*self.registers} - {*PARTS}:
            raise DecodeError("a rate must apply on some weekdays, on holidays, or to the registers of rates")


@dataclass(frozen=True, slots=True)
class VatRate(Record):
    """A rate of VAT. It holds until the next one in its list begins."""

    from_s: Height
    vat_ppm: Uint32


VatRates = Annotated[tuple[VatRate, ...], Size(0, VAT_RATES_MAX)]


def _check_vat(rates: VatRates) -> None:
    check_ascending([rate.from_s for rate in rates], "the dates of VAT")
    if any(rate.vat_ppm > PPM for rate in rates):
        raise DecodeError("VAT may be at most 100 %")


class Unit(IntEnum):
    """The unit of a whole number in a tariff's formula."""

    WH = 1
    W = 2
    MICRO = 3
    PPM = 4
    COUNT = 5

    @staticmethod
    def of(item: Item) -> Unit:
        """Return the unit of a component's result: its energy, its power, or else its amount."""
        return Unit.WH if item.is_energy else Unit.W if item is Item.PEAK else Unit.MICRO


@dataclass(frozen=True, slots=True)
class Formula(Record):
    """Gives a component's result in each month. The chain evaluates `compiled`, and invoices show `typed`."""

    typed: Annotated[str, Size(1, LENGTH_MAX)]
    compiled: Annotated[str, Size(1, LENGTH_MAX)]
    reads: Annotated[tuple[tuple[str, Unit], ...], Size(0, LENGTH_MAX // 2)]

    def check(self) -> None:
        check_ids(self.typed)
        try:
            check_formula(self.compiled, dict(self.reads))
        except FormulaError as error:
            raise DecodeError(f"formula: {error}") from None


@dataclass(frozen=True, slots=True)
class Component(Record):
    """A charge or credit for one item, from `from_s` to `until_s`. The first rate that covers a time applies."""

    ADDED: ClassVar[int] = 2
    item: Item
    rates: Annotated[tuple[Rate, ...], Size(0, RATES_MAX)]
    name: Annotated[str, Size(0, NAME_BYTES)] = ""
    from_s: Height = 0
    until_s: Height = FOREVER_S
    vat: VatRates = ()
    """If it is empty, a charge has the VAT of the price list, and a credit has `Tariff.credit_vat`."""
    holidays: Annotated[tuple[Uint32, ...], Size(0, 366)] = ()
    """Local days since 1970 that count as holidays, and not as their weekdays."""
    formula: Formula | None = None
    """With a formula, the rates may leave out some times, which then do not count."""
    known_as: Annotated[str, Size(0, KNOWN_AS_BYTES)] = ""

    @property
    def is_counted(self) -> bool:
        return bool(self.formula or self.known_as)

    @property
    def counts_registers(self) -> bool:
        return bool(self.formula) and any(rate.registers for rate in self.rates)

    @property
    def is_dated(self) -> bool:
        limited: tuple[Component | Rate, ...] = (self, *self.rates)
        return any((part.from_s, part.until_s) != (0, FOREVER_S) for part in limited)

    def check(self) -> None:
        check_ids(self.name)
        _check_vat(self.vat)
        follows_meter = any(rate.series or rate.registers for rate in self.rates)
        if self.item >= Item.ROUNDING or (follows_meter and not self.item.is_energy):
            raise DecodeError("a component needs a basis, and only energy can have a series of prices or registers")
        if self.is_counted and self.item in COMMUNITY_ITEMS:
            raise DecodeError("only a tariff can have formulas")
        if self.formula and (self.item is Item.DAYS or any(rate.series for rate in self.rates)):
            raise DecodeError("a formula needs a fixed price per kWh or kW, or gives an amount for each month")


Components = Annotated[tuple[Component, ...], Size(0, COMPONENTS_MAX)]


def _check_components(components: Components, *, are_shared: bool) -> None:
    if any((component.item in COMMUNITY_ITEMS) != are_shared for component in components):
        raise DecodeError("shared energy must be priced by a community, and all else by a tariff")
    if sum(len(component.rates) for component in components) > ALL_RATES_MAX:
        raise DecodeError(f"all components together may have {ALL_RATES_MAX} rates; use a series of prices")


def constant(item: Item, price: int) -> Component:
    return Component(item, (Rate(price),))


def _first_rates(components: Sequence[Component], item: Item) -> tuple[Rate, ...]:
    return next((part.rates for part in components if part.item is item and part.rates), (Rate(0),))


@dataclass(frozen=True, slots=True)
class Tariff(Record):
    """The prices of a contract, apart from those of shared energy."""

    ADDED: ClassVar[int] = 2
    name: Id
    rates: Annotated[tuple[Rate, ...], Size(0, RATES_MAX)]
    feed_in_price: Int64 = 0
    daily_price: Int64 = 0
    long_form: Components | None = None
    credit_vat: VatRates = ()
    """The VAT on all that the customer sells, also to a community."""

    @staticmethod
    def of(name: str, components: Sequence[Component], credit_vat: VatRates = ()) -> Tariff:
        short = Tariff(
            name,
            _first_rates(components, Item.FROM_GRID),
            _first_rates(components, Item.TO_GRID)[0].price,
            _first_rates(components, Item.DAYS)[0].price,
            credit_vat=credit_vat,
        )
        if {*short.components} == {*components} and all(rate.fits_short_form for rate in short.rates):
            return short
        return Tariff(name, (), long_form=tuple(components), credit_vat=credit_vat)

    @property
    def components(self) -> Components:
        if self.long_form is not None:
            return self.long_form
        prices = (Item.DAYS, self.daily_price), (Item.TO_GRID, self.feed_in_price)
        return Component(Item.FROM_GRID, self.rates), *(constant(item, price) for item, price in prices if price)

    @property
    def is_counted(self) -> bool:
        """True if the tariff has formulas or names for them. It then has lines for each calendar month."""
        return any(component.is_counted for component in self.long_form or ())

    @property
    def supplies_grid_power(self) -> bool:
        return any(component.item in IMPORT_ITEMS for component in self.components)

    @property
    def trades_with_grid(self) -> bool:
        return any(component.item.is_energy for component in self.components)

    def check(self) -> None:
        check_ids(self.name)
        _check_prices(self.feed_in_price, self.daily_price)
        _check_vat(self.credit_vat)
        if bool(self.rates) == (self.long_form is not None) or not all(rate.fits_short_form for rate in self.rates):
            raise DecodeError("a tariff needs either rates by weekday and time, or components")
        _check_components(self.components, are_shared=False)


@dataclass(frozen=True, slots=True)
class ListedSale(Record):
    """A sale between two customers of a supplier. The buyer gets at most `share_ppm` of the seller's export."""

    ADDED: ClassVar[int] = 1
    seller: Id
    buyer: Id
    price: Int64
    from_s: Height
    until_s: Height = FOREVER_S
    share_ppm: Uint32 = PPM
    name: Annotated[str, Size(0, NAME_BYTES)] = ""
    continued_s: Height | None = None
    """The start of the pair's earlier sales, if this sale follows them without a break."""

    @property
    def rank(self) -> int:
        """Older sales are served first. A new price must not cost a pair its place."""
        return self.from_s if self.continued_s is None else self.continued_s

    def check(self) -> None:
        check_ids(self.seller, self.buyer, self.name)
        _check_prices(self.price)
        if self.seller == self.buyer or self.share_ppm > PPM or not self.from_s < self.until_s <= FOREVER_S:
            raise DecodeError("a sale needs two customers and a share of at most 100 %, and must end after it begins")


@dataclass(frozen=True, slots=True)
class PriceList(Record):
    """A supplier's tariffs, for the periods that begin at `from_s` or later.

    Amounts are rounded to multiples of `rounding`, and the total also to `total_rounding`. `dated_vat` overrides
    `vat_ppm`. `sender` has the supplier's name, address and bank account.
    """

    ADDED: ClassVar[int] = 5
    from_s: Height
    currency: Annotated[str, Size(1, 16)]
    time_zone: Annotated[str, Size(1, 64)]
    vat_ppm: Uint32
    tariffs: Annotated[tuple[Tariff, ...], Size(1, TARIFFS_MAX)]
    rounding: Uint32 = 10_000
    sender: Text = ""
    dated_vat: VatRates = ()
    total_rounding: Uint32 = 0
    has_peak_by_price: bool = False
    """True if each price per kW has one unrounded peak. A period that was invoiced before version 8 has none."""
    sales: Annotated[tuple[ListedSale, ...], Size(0, LISTED_SALES_MAX)] = ()
    has_true_quantities: bool = False
    """True if sales fill meters pro rata, and formulas read named registers. Not so if invoiced before version 9."""

    @property
    def vat(self) -> VatRates:
        return self.dated_vat or (VatRate(0, self.vat_ppm),)

    def tariff(self, name: str) -> Tariff | None:
        return next((one for one in self.tariffs if one.name == name), None)

    def check(self) -> None:
        check_ascending([one.name for one in self.tariffs], "the names of tariffs")
        _check_vat(self.dated_vat)
        if self.vat_ppm > PPM or not self.rounding:
            raise DecodeError("VAT may be at most 100 %, and amounts must be rounded to at least one micro-unit")


@dataclass(frozen=True, slots=True)
class PriceSeries(Record):
    """A price in micro-units per MWh, or `NO_PRICE`, for each step of the month that begins at `from_s`."""

    name: Text
    from_s: Height
    prices: Annotated[tuple[Int64, ...], Size(1, 32 * DAY_S // STEP_S)]

    def check(self) -> None:
        _check_prices(*(price // KWH_PER_MWH for price in self.prices if price != NO_PRICE))


class SharingKey(IntEnum):
    """How a community divides its members' exports. Nobody gets more than it uses in the same step."""

    BY_USE = 1
    """In proportion to each member's use."""
    FIXED = 2
    """By `Supply.share_ppm`. An unused share goes to the grid."""
    BY_HOUR = 3
    """Like FIXED, but by `HourlyShares`."""
    BY_OPERATOR = 4
    """As the meters' operator has divided them, in the registers `SHARED`."""


@dataclass(frozen=True, slots=True)
class Community(Record):
    """An energy community, for the periods that begin at `from_s` or later. Its members name it in their `Supply`."""

    ADDED: ClassVar[int] = 1
    name: Id
    manager: str
    from_s: Height
    key: SharingKey
    buy_price: Int64
    sell_price: Int64
    long_form: Components | None = None

    @staticmethod
    def of(name: str, manager: str, from_s: int, key: SharingKey, components: Sequence[Component]) -> Community:
        buy_price, sell_price = (_first_rates(components, item)[0].price for item in COMMUNITY_ITEMS)
        short = Community(name, manager, from_s, key, buy_price, sell_price)
        if {*short.components} == {*components} and key is not SharingKey.BY_OPERATOR:
            return short
        return Community(name, manager, from_s, key, 0, 0, tuple(components))

    @property
    def components(self) -> Components:
        if self.long_form is not None:
            return self.long_form
        return constant(Item.FROM_COMMUNITY, self.buy_price), constant(Item.TO_COMMUNITY, self.sell_price)

    def check(self) -> None:
        check_ids(self.name)
        _check_prices(self.buy_price, self.sell_price)
        if self.key is SharingKey.BY_OPERATOR and self.long_form is None:
            raise DecodeError("the key BY_OPERATOR needs components")
        _check_components(self.components, are_shared=True)
