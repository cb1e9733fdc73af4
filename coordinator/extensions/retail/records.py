"""The records of supply: connections, invoices and payments.

Money is in micro-units, and prices are in micro-units per kWh or per day: 0.31 EUR is 310000. A positive amount is one
that the customer owes. A customer is known by the supplier's id for it, and needs no key. Names and addresses of
customers never reach the chain.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from enum import IntEnum
from itertools import pairwise
from typing import Annotated, ClassVar

from coordinator.consensus.errors import DecodeError
from coordinator.extensions.contracts.terms import LAST_S, PPM, Offset
from coordinator.ledger.formats.codec import Height, Int64, Int128, Record, Size, Uint32, check_ascending

STEP_S, HOUR_S, DAY_S, DAY_MINUTES = 900, 3600, 86_400, 1440
"""Energy is shared and priced in steps of a quarter of an hour."""
FOREVER_S = LAST_S
ID_BYTES, METER_BYTES, TEXT_BYTES, PRICE_MAX = 40, 38, 400, 10**12
MONTH = re.compile(r"\d{4}-(0[1-9]|1[0-2])", re.ASCII)
PERIOD = re.compile(r"\d{4}(-(0[1-9]|1[0-2]|Q[1-4]))?", re.ASCII)
"""The name of a month, a quarter or a year: 2030-01, 2030-Q1 or 2030."""
DAY_RATE = "day"
NIGHT_RATE = "night"
SHARED = "shared"
PARTS = (DAY_RATE, NIGHT_RATE, *"123456789", SHARED)
"""The registers that count a part of a meter's total: its rates, and what its operator assigns to a community."""
_PART_DEVICE = re.compile(rf"(.+)\.(?:in|ex):(?:{'|'.join(PARTS)})")

Id = Annotated[str, Size(1, ID_BYTES)]
MeterName = Annotated[str, Size(1, METER_BYTES)]
"""The name of a connection. Its registers are the devices `<name>.withdrawn` and `<name>.injected`."""
Text = Annotated[str, Size(0, TEXT_BYTES)]


def months_of(period: str) -> list[str]:
    """Return the names of the months in a `PERIOD`."""
    year, _, part = period.partition("-")
    if part.isdigit():
        return [period]
    return [f"{year}-{month:02}" for month in range(1, 13) if part in ("", f"Q{(month + 2) // 3}")]


def part_device(meter: str, part: str, *, is_export: bool) -> str:
    """Return the device of one of the `PARTS`, such as `M1.in:night`. Nothing adds such a device to a meter's total."""
    return f"{meter}.{'ex' if is_export else 'in'}:{part}"


def meter_of_part(device: str) -> str | None:
    """Return the meter of a `part_device`, or None for any other device."""
    match = _PART_DEVICE.fullmatch(device)
    return match[1] if match else None


def check_ids(*ids: str) -> None:
    for one in ids:
        if not one.isprintable():
            raise DecodeError(f"{one!r} has a control character; remove it")


@dataclass(frozen=True, slots=True)
class HourlyShares(Record):
    """A member's share of its community's exports, in each hour of the month that begins at `from_s`."""

    community: Id
    meter: MeterName
    from_s: Height
    shares_ppm: Annotated[tuple[Uint32, ...], Size(1, 32 * 24)]

    def check(self) -> None:
        if max(self.shares_ppm) > PPM:
            raise DecodeError(f"a share is more than the whole; use at most {PPM} ppm")


@dataclass(frozen=True, slots=True)
class Supply(Record):
    """The contract of a connection for a period. `operator` is the participant who delivers its readings."""

    ADDED: ClassVar[int] = 1
    from_s: Height
    until_s: Height
    customer: Id
    supplier: str
    operator: str
    tariff: Id
    community: Annotated[str, Size(0, ID_BYTES)] = ""
    share_ppm: Uint32 = 0
    party: str = ""
    """The customer as a participant. While it owns the resource with the meter's name, the supplier gets the bills."""

    def overlaps(self, from_s: int, until_s: int) -> bool:
        return self.from_s < until_s and from_s < self.until_s

    def is_part_of(self, other: Supply) -> bool:
        """Return whether another contract has the same terms, and covers all of this period."""
        is_within = other.from_s <= self.from_s and self.until_s <= other.until_s
        return is_within and replace(self, from_s=other.from_s, until_s=other.until_s) == other

    def check(self) -> None:
        check_ids(self.customer, self.tariff, self.community)
        if not self.from_s < self.until_s <= FOREVER_S or self.from_s % STEP_S or self.until_s % STEP_S:
            raise DecodeError("a supply must end after it begins, and both times must be quarters of an hour")
        if self.share_ppm > PPM:
            raise DecodeError(f"share_ppm: {self.share_ppm} is more than the whole; use at most {PPM}")


@dataclass(frozen=True, slots=True)
class Connection(Record):
    """A connection to the grid, with its contracts in the order of time."""

    meter: MeterName
    supplies: Annotated[tuple[Supply, ...], Size(0, 1024)]

    def check(self) -> None:
        if any(earlier.until_s > later.from_s for earlier, later in pairwise(self.supplies)):
            raise DecodeError(f"{self.meter}: two contracts overlap; end one before the next begins")


class Item(IntEnum):
    """The basis of a price, and of a line of an invoice. Energy is counted in Wh, and priced per kWh."""

    FROM_GRID = 1
    FROM_COMMUNITY = 2
    DAYS = 3
    TO_COMMUNITY = 4
    TO_GRID = 5
    MONTHS = 6
    """Counted in millionths of a month."""
    PEAK = 7
    """A month's highest import in a step. It is counted in W, and priced per kW and month."""
    USED = 8
    """All imported energy, from the grid and from the community."""
    ROUNDING = 9
    """Rounds the total. It has only an amount."""
    FROM_CONTRACT = 10
    TO_CONTRACT = 11
    SETTLED = 12
    """Takes back what the customer's own account on the chain has paid or received. It has only an amount."""

    @property
    def is_charge(self) -> bool:
        """True if the customer buys this item."""
        return self not in (Item.TO_COMMUNITY, Item.TO_GRID, Item.ROUNDING, Item.TO_CONTRACT, Item.SETTLED)

    @property
    def is_energy(self) -> bool:
        return self in DAY_ITEMS or self is Item.USED


ENERGIES = (Item.FROM_GRID, Item.FROM_COMMUNITY, Item.TO_COMMUNITY, Item.TO_GRID)
DAY_ITEMS = (*ENERGIES, Item.FROM_CONTRACT, Item.TO_CONTRACT)


@dataclass(frozen=True, slots=True)
class Line(Record):
    """A line of an invoice, before VAT. `price` and `amount` are negative for energy that the customer sells.

    `terms` is the name of the tariff, community or contract, and `when` is `Rate.when`.
    `estimated_wh` is a part of `quantity`.
    """

    ADDED: ClassVar[int] = 10
    item: Item
    meter: str
    terms: str
    when: str
    quantity: Int64
    estimated_wh: Int64
    price: Int64
    amount: Int64
    name: str = ""
    """The name of the component, if it has one."""
    vat_ppm: Uint32 | None = None
    """None stands for the usual rate; see `Invoice.vat_of`."""
    from_s: Height = 0
    until_s: Height = 0
    """Both times are 0 unless the line covers only a part of the invoice's period."""
    is_mean: bool = False
    """True if `price` is the mean of changing prices, weighted by energy."""
    month_ppm: Uint32 = 0
    """The part of the month for which a PEAK is charged."""
    working: str = ""
    """The component's formula with its values. For MONTHS it gives the amount, and otherwise the quantity."""
    metered_estimate_wh: Int64 = 0
    """The estimated energy at the times of a line whose quantity a formula gives."""
    known_as: str = ""
    month_number: Uint32 = 0
    """Later formulas find the line by these two; see `counting`."""


@dataclass(frozen=True, slots=True)
class Tax(Record):
    """The VAT on the charges, or on the credits, that have one rate. `net` is the sum of their lines."""

    vat_ppm: Uint32
    net: Int64
    vat: Int64


@dataclass(frozen=True, slots=True)
class Register(Record):
    """The readings of a register at both ends of a contract's period, or the nearest ones around it."""

    device: str
    first_s: Int64
    first_wh: Int64
    last_s: Int64
    last_wh: Int64


@dataclass(frozen=True, slots=True)
class Day(Record):
    """A customer's energy on one local day."""

    ADDED: ClassVar[int] = 2
    from_grid_wh: Int64 = 0
    from_community_wh: Int64 = 0
    to_community_wh: Int64 = 0
    to_grid_wh: Int64 = 0
    is_estimated: bool = False
    from_contract_wh: Int64 = 0
    to_contract_wh: Int64 = 0


@dataclass(frozen=True, slots=True)
class Invoice(Record):
    """A final invoice or credit note. It never changes. Each supplier numbers both in one series, from 1 on.

    `from_s` to `until_s` is the part of `month` in which the customer was supplied. `days` has every day of the month.
    `total` is the sum of the lines and `vat`. The energy follows from the readings up to the block `readings_height`.

    A correction is a credit note and a new invoice. The credit note `cancels` the old invoice, whose quantities and
    amounts it repeats with the opposite sign. The new invoice `replaces` the old one. Both fields are 0 otherwise.
    """

    ADDED: ClassVar[int] = 5
    number: Uint32
    supplier: str
    customer: str
    month: str
    from_s: Height
    until_s: Height
    issued_s: Height
    readings_height: Height
    cancels: Uint32
    replaces: Uint32
    sender: str
    currency: str
    time_zone: str
    vat_ppm: Uint32
    vat: Int64
    total: Int64
    lines: tuple[Line, ...]
    days: tuple[Day, ...]
    taxes: tuple[Tax, ...] = ()
    """Those on charges come first. It is empty if all lines have their usual rate; see `vat_by_rate`."""
    registers: tuple[Register, ...] = ()
    paid: Int64 = 0
    """The instalments and other payments that counted towards this invoice when it was issued."""
    saved: Int64 = 0
    """By how much the total would be higher if the tariff had always priced the energy of the contracts."""
    untraded: tuple[Line, ...] = ()
    """The named lines in that case, if they differ. Later savings start from them: sold energy fills no credit."""

    @property
    def due(self) -> int:
        return self.total - self.paid

    @property
    def vat_by_rate(self) -> tuple[Tax, ...]:
        charges = sum(line.amount for line in self.lines if line.item.is_charge)
        return self.taxes or (Tax(self.vat_ppm, charges, self.vat),)

    def vat_of(self, line: Line) -> int:
        """Return a line's rate of VAT. Usually, charges have the invoice's rate, and credits have none."""
        return self.vat_ppm * line.item.is_charge if line.vat_ppm is None else line.vat_ppm

    def energy_wh(self, item: Item) -> int:
        """Return one of the `DAY_ITEMS`. It is no sum of lines, because several lines may price the same energy."""
        field = f"{item.name.lower()}_wh"
        total_wh: int = sum(getattr(day, field) for day in self.days)
        return -total_wh if self.cancels else total_wh

    @property
    def is_estimated(self) -> bool:
        return any(day.is_estimated for day in self.days)


@dataclass(frozen=True, slots=True)
class Payment(Record):
    """Money that a customer has paid outside the chain, on the day of `paid_s`. A refund is negative."""

    ADDED: ClassVar[int] = 5
    customer: Id
    reference: Annotated[str, Size(1, 140)]
    paid_s: Height
    amount: Int64
    is_instalment: bool = False
    """True if it is meant for the invoice of the period in which it was paid."""
    id: Text = ""
    """Tells it from other payments with its reference."""
    target: Text = ""
    """The invoice or the orders that it is for, written as in a reference."""
    period_s: Height = 0
    """A time in the period of an instalment, which then counts instead of `paid_s`."""
    returns: Text = ""
    """The `name` of the earlier payment that it takes back."""

    @property
    def name(self) -> str:
        """No two payments of a customer have the same name."""
        return self.id or self.reference

    @property
    def is_targeted(self) -> bool:
        return bool(self.target or self.period_s or self.returns)

    @property
    def purpose(self) -> str:
        """The text that may name invoices and orders."""
        return self.target if self.is_targeted else self.reference

    def check(self) -> None:
        check_ids(self.customer, self.reference, self.id, self.target, self.returns)
        if max(self.paid_s, self.period_s) >= LAST_S:
            raise DecodeError("paid_s: the time must be before the year 9999")


@dataclass(frozen=True, slots=True)
class Part(Record):
    """The part of a payment or an order that belongs to the invoice of a period."""

    period: Annotated[str, Size(0, 7)]
    amount: Int64


@dataclass(frozen=True, slots=True)
class SetOff(Record):
    """A credit from the period `source` that settles a debt of the period `target`."""

    source: Annotated[str, Size(0, 7)]
    target: Annotated[str, Size(0, 7)]
    amount: Int64


@dataclass(frozen=True, slots=True)
class BankOrder(Record):
    """A direct debit, or a transfer if it is negative. `set_offs` are the credits by which it is smaller."""

    customer: Id
    reference: Id
    due_s: Height
    parts: Annotated[tuple[Part, ...], Size(0, 1024)]
    set_offs: Annotated[tuple[SetOff, ...], Size(0, 1024)]

    @property
    def amount(self) -> int:
        return sum(part.amount for part in self.parts)

    def check(self) -> None:
        check_ids(self.customer, self.reference)


@dataclass(frozen=True, slots=True)
class Deduction(Record):
    """The instalments and the credits that are in an invoice's `paid`."""

    instalments: Int128
    set_offs: tuple[SetOff, ...]


@dataclass(frozen=True, slots=True)
class CustomerAccount(Record):
    """The sum of a customer's invoices and credit notes, and the sum of its payments."""

    invoiced: Int128 = 0
    paid: Int128 = 0

    @property
    def owed(self) -> int:
        """What the customer owes. It is negative if the supplier owes money."""
        return self.invoiced - self.paid


@dataclass(frozen=True, slots=True)
class Month(Record):
    """A local month, or another `PERIOD`. It has its offsets from UTC, so that no node needs a database of zones."""

    name: str
    from_s: Height
    until_s: Height
    offsets: Annotated[tuple[Offset, ...], Size(1, 4)]

    def check(self) -> None:
        times_s = self.from_s, self.until_s, *(one.offset_s for one in self.offsets)
        months = len(months_of(self.name)) if PERIOD.fullmatch(self.name) else 0
        has_length = 27 * DAY_S * months <= self.until_s - self.from_s <= 32 * DAY_S * months and self.until_s < LAST_S
        if not months or not has_length or any(one % STEP_S for one in times_s):
            raise DecodeError("a month needs a name such as 2030-01, and must begin and end at a quarter of an hour")
        check_ascending([one.from_s for one in self.offsets], "the times of offsets")
        if self.offsets[0].from_s != self.from_s or any(abs(one.offset_s) > DAY_S for one in self.offsets):
            raise DecodeError("offsets: the first must begin with the month, and none may be more than a day")


@dataclass(frozen=True, slots=True)
class Run(Record):
    """A supplier's request for the invoices of a month, by the readings up to the block `height`.

    The request lapses at `until_ms`. Until it is done or has lapsed, no terms of supply can change.
    """

    ADDED: ClassVar[int] = 5
    supplier: str
    month: Month
    height: Height
    until_ms: Height
    has_components: bool = False
    """False if the run began before protocol version 4. Its invoices state no registers, dates of lines or payments."""
    has_open_items: bool = False
    """False if it began before version 5. Its invoices know no bank orders and no set-offs."""
    customers: tuple[str, ...] = ()
    """If any are given, the others get no invoice."""
    has_sales: bool = False
    """False if it began before version 8. Its invoices do not say what trade has saved."""
    has_indirect_estimates: bool = False
    """False if its period was invoiced before version 10. Only the two sides of a sale then mark each other."""

    def covers(self, customer: str) -> bool:
        return not self.customers or customer in self.customers
