"""Turns a customer's energy into an invoice, and a changed invoice into a credit note.

Each line is rounded by itself, half away from zero. VAT is due on the sum of the charges, and not on energy that the
customer sells.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Annotated

from coordinator.economy.supply.books import SupplyBooks
from coordinator.economy.supply.records import Day, Id, Invoice, Item, Line, PriceList, Run
from coordinator.economy.terms import PPM
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import Height, Int64, Record, Size, Uint32

_WH_PER_KWH = 1000


@dataclass(frozen=True, slots=True)
class Quantity(Record):
    """A `Line` without its price. `rate` is the place of a rate in the tariff."""

    item: Item
    meter: str
    terms: str
    rate: Uint32
    quantity: Int64
    estimated_wh: Int64


@dataclass(frozen=True, slots=True)
class Usage(Record):
    """What a customer has used in a month. `days` is empty if the customer was not supplied."""

    customer: Id
    from_s: Height = 0
    until_s: Height = 0
    quantities: tuple[Quantity, ...] = ()
    days: Annotated[tuple[Day, ...], Size(0, 33)] = ()


class Pricing:
    """Prices the usage of one run. Raises Rejected if the chain lacks a price."""

    def __init__(self, books: SupplyBooks, run: Run) -> None:
        self._books, self._run = books, run
        prices = books.price_list(run.supplier, run.month.from_s)
        if prices is None:
            raise Rejected("no_prices", f"{run.supplier} has no prices for {run.month.name}; send a price list first")
        self.prices: PriceList = prices

    def documents(self, usage: Usage, number: int, issued_s: int) -> list[Invoice]:
        """Return the credit note and the invoice that are due for a customer, numbered from `number` on.

        An invoice stays valid as long as its amounts are right, and it says rightly whether it has estimates.
        """
        old = self._books.valid_invoice(self._run.supplier, self._run.month.name, usage.customer)
        new = self._invoice(usage, number, issued_s) if usage.days else None
        if old is None:
            return [] if new is None else [new]
        if new is not None and _essence(old) == _essence(new):
            return []
        note = _credit_note(old, number, issued_s)
        return [note] if new is None else [note, replace(new, number=number + 1, replaces=old.number)]

    def _invoice(self, usage: Usage, number: int, issued_s: int) -> Invoice:
        run, prices, lines = self._run, self.prices, tuple(map(self._line, usage.quantities))
        vat = self._rounded(sum(line.amount for line in lines if line.item.is_charge) * prices.vat_ppm, PPM)
        return Invoice(
            number=number,
            supplier=run.supplier,
            customer=usage.customer,
            month=run.month.name,
            from_s=usage.from_s,
            until_s=usage.until_s,
            issued_s=issued_s,
            readings_height=run.height,
            cancels=0,
            replaces=0,
            sender=prices.sender,
            currency=prices.currency,
            time_zone=prices.time_zone,
            vat_ppm=prices.vat_ppm,
            vat=vat,
            total=sum(line.amount for line in lines) + vat,
            lines=lines,
            days=usage.days,
        )

    def _line(self, one: Quantity) -> Line:
        price, when = self.price_of(one.item, one.terms, one.rate)
        amount = self._rounded(one.quantity * price, 1 if one.item is Item.DAYS else _WH_PER_KWH)
        return Line(one.item, one.meter, one.terms, when, one.quantity, one.estimated_wh, price, amount)

    def price_of(self, item: Item, terms: str, rate: int = 0) -> tuple[int, str]:
        """Return the price of an item in a tariff or community, and the times at which it applies."""
        month = self._run.month
        if item in (Item.FROM_COMMUNITY, Item.TO_COMMUNITY):
            community = self._books.community(terms, month.from_s)
            if community is None:
                raise Rejected("no_prices", f"there is no community {terms!r} in {month.name}; send its terms first")
            return community.buy_price if item.is_charge else -community.sell_price, ""
        tariff = self.prices.tariff(terms)
        if tariff is None or rate >= len(tariff.rates):
            raise Rejected("no_prices", f"the prices of {month.name} lack the tariff {terms!r}; add it")
        if item is Item.FROM_GRID:
            return tariff.rates[rate].price, tariff.rates[rate].when
        return tariff.daily_price if item.is_charge else -tariff.feed_in_price, ""

    def _rounded(self, amount: int, divisor: int) -> int:
        unit = divisor * self.prices.rounding
        return (2 * abs(amount) + unit) // (2 * unit) * self.prices.rounding * (-1 if amount < 0 else 1)


def _essence(invoice: Invoice) -> object:
    lines = [replace(line, quantity=0, estimated_wh=0) for line in invoice.lines if line.amount]
    return invoice.from_s, invoice.until_s, lines, invoice.vat, invoice.is_estimated


def _credit_note(invoice: Invoice, number: int, issued_s: int) -> Invoice:
    lines = tuple(
        replace(line, quantity=-line.quantity, estimated_wh=-line.estimated_wh, amount=-line.amount)
        for line in invoice.lines
    )
    negated = replace(invoice, vat=-invoice.vat, total=-invoice.total, lines=lines)
    return replace(negated, number=number, issued_s=issued_s, cancels=invoice.number, replaces=0)
