"""The key `sales` of `tariffs.yaml`: who sells to whom, at which price, and from when."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from decimal import Decimal
from itertools import pairwise, product
from operator import attrgetter
from typing import Annotated, Self

from pydantic import AfterValidator, BeforeValidator, Field, PlainValidator, model_validator

from coordinator.extensions.contracts.terms import PPM
from coordinator.extensions.retail.records import FOREVER_S
from coordinator.extensions.retail.tariffs import LISTED_SALES_MAX, NAME_BYTES, ListedSale
from coordinator.market.offers import MICRO
from gridaccord.retail.invoices.components import Date, seconds_of, texts
from gridaccord.retail.invoices.price_units import StatedPrice, converted
from gridaccord_base.grouping import grouped
from gridaccord_base.settings import Strict
from topology.tables.text import cleaned


def _price(value: object) -> StatedPrice:
    price = converted(value.strip(), "kWh") if isinstance(value, str) else None
    if price is None or price < 0:
        raise ValueError(f"{str(value)[:40]!r} is no price of a sale; give 0 or more with its unit, such as 15 ct/kWh")
    return price


def _with_plain_spaces(name: str) -> str:
    """Replace no-break spaces and the like. Repeated spaces stay, because issued invoices have them."""
    return re.sub(r"\s", " ", name)


_Customers = Annotated[tuple[Annotated[str, AfterValidator(cleaned)], ...], BeforeValidator(texts), Field(min_length=1)]


class SaleSettings(Strict):
    """Each of the sellers sells to each of the buyers. Both are ids of customers."""

    seller: _Customers
    """The id of a customer, or a list. A customer's meters count as one."""
    buyer: _Customers
    """The id of a customer, or a list. Each seller sells to each buyer."""
    per_kwh: Annotated[StatedPrice, PlainValidator(_price)]
    """The price without VAT, with its unit."""
    begins: Annotated[Date, Field(alias="from")]
    """The first day. A pair has one sale at a time."""
    until: Date | None = None
    """The first day without the sale."""
    share_percent: Annotated[Decimal, Field(gt=0, le=100, decimal_places=4)] = Decimal(100)
    """The most that each buyer gets of a seller's export."""
    name: Annotated[str, AfterValidator(cleaned), AfterValidator(_with_plain_spaces)] = ""
    """Invoices show it beside the other side's id."""

    @model_validator(mode="after")
    def _check(self) -> Self:
        if self.until is not None and self.until <= self.begins:
            raise ValueError("`until` is not after `from`; give the first day without the sale, or nothing")
        if len({*self.seller, *self.buyer}) == 1:
            raise ValueError(f"{self.seller[0][:60]} would sell to itself; name another buyer")
        if not self.name.isprintable() or len(self.name.encode(errors="replace")) > NAME_BYTES:
            raise ValueError(f"name: is too long or has control characters; use one line of at most {NAME_BYTES} bytes")
        return self

    def records(self, zone: str) -> Iterator[ListedSale]:
        period_s = seconds_of(self.begins, zone, 0), seconds_of(self.until, zone, FOREVER_S)
        share_ppm = int(self.share_percent * PPM / 100)
        for seller, buyer in product(self.seller, self.buyer):
            if seller != buyer:
                yield ListedSale(seller, buyer, int(self.per_kwh * MICRO), *period_s, share_ppm, self.name)


def with_ranks(sales: Sequence[ListedSale], listed: Sequence[SaleSettings], zone: str) -> tuple[ListedSale, ...]:
    """Give a period's sales the start of the `listed` entries that they continue, such as at a new price."""
    continued_s: dict[tuple[str, str, int], int] = {}
    for sale in sorted((record for entry in listed for record in entry.records(zone)), key=attrgetter("from_s")):
        first_s = continued_s.get((sale.seller, sale.buyer, sale.from_s), sale.from_s)
        continued_s[sale.seller, sale.buyer, sale.until_s] = first_s
    return tuple(replace(sale, continued_s=continued_s.get((sale.seller, sale.buyer, sale.from_s))) for sale in sales)


def check_sales(sales: Sequence[SaleSettings], zone: str) -> None:
    """Raise ValueError if there are too many pairs, or if a pair has two sales at a time."""
    if (count := sum(len(sale.seller) * len(sale.buyer) for sale in sales)) > LISTED_SALES_MAX:
        problem = f"{count:,} pairs of a seller and a buyer are more than {LISTED_SALES_MAX:,}"
        raise ValueError(f"sales: {problem}; let large groups share in a community")
    listed = ((record, place) for place, sale in enumerate(sales) for record in sale.records(zone))
    for (seller, buyer), periods in grouped(
        ((record.seller, record.buyer), (record.from_s, place, record.until_s)) for record, place in listed
    ).items():
        for (_, earlier, until_s), (from_s, later, _) in pairwise(sorted(periods)):
            if from_s < until_s:
                problem = f"{seller[:60]} still sells to {buyer[:60]} in sales[{earlier}]"
                raise ValueError(f"sales[{later}]: {problem}; list the pair once, or set `until` there to this `from`")
