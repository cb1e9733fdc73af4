"""The table for accounting: a row for each invoice and credit note. Positive amounts are owed to the supplier."""

from __future__ import annotations

import csv
import io
import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from datetime import date, datetime
from decimal import Decimal
from operator import attrgetter
from zoneinfo import ZoneInfo

from coordinator.extensions.retail.open_items import OpenItems
from coordinator.extensions.retail.records import ENERGIES, Invoice, Item, Line
from gridaccord.retail.documents.outbox import Order
from gridaccord.retail.invoices.customers import Address
from topology.tables.text import as_text

_INNER_FORMULA = re.compile(r'(?<=[;\t\r\n])(?=[ "]*[-+=@])')
"""A spreadsheet that splits at semicolons or tabs begins a cell here, even within quotes."""
_ITEMS = sorted((*ENERGIES, Item.DAYS))
_QUANTITIES = {item: "days" if item is Item.DAYS else f"{item.name.lower()}_kwh" for item in _ITEMS}
_COLUMNS = (
    *("number", "type", "date", "customer", "name", "month", "first_day", "last_day", "currency"),
    *("charges", "vat_percent", "vat", "credits", "total", "cancels", "replaces", "estimated_kwh"),
    *(name for item in _ITEMS for name in (_QUANTITIES[item], f"{item.name.lower()}_amount")),
)


def local_day(invoice: Invoice, at_s: int) -> date:
    return datetime.fromtimestamp(at_s, ZoneInfo(invoice.time_zone)).date()


def accounting_table(invoices: Iterable[Invoice], addresses: Mapping[str, Address]) -> bytes:
    names = {customer: address.name for customer, address in addresses.items()}
    documents = list(invoices)
    has_rates = any(invoice.taxes for invoice in documents)
    further = [_further_amounts(invoice, by_rate=has_rates) for invoice in documents]
    columns = sorted({column for amounts in further for column in amounts})
    rows = (
        (*_row(invoice, names.get(invoice.customer, "")), *(_money(amounts[column]) for column in columns))
        for invoice, amounts in zip(documents, further, strict=True)
    )
    return _table((*_COLUMNS, *columns), rows)


def _further_amounts(invoice: Invoice, *, by_rate: bool) -> Counter[str]:
    """Return the amounts whose columns the table has only if a tariff needs them."""
    amounts = Counter[str]()
    for line in invoice.lines:
        if line.item not in _ITEMS:
            amounts[f"{line.item.name.lower()}_amount"] += line.amount
    charge_rates = {invoice.vat_of(line) for line in invoice.lines if line.item.is_charge}
    for place, tax in enumerate(invoice.vat_by_rate if by_rate else ()):
        side = "credits" if invoice.taxes and place >= len(charge_rates) else "charges"
        amounts[f"{side}_net_{_percent(tax.vat_ppm)}"] = tax.net
        amounts[f"{side}_vat_{_percent(tax.vat_ppm)}"] = tax.vat
    return amounts


def open_items_table(lists: Iterable[tuple[str, OpenItems]], addresses: Mapping[str, Address]) -> bytes:
    """Return a row for each item that is not settled. A customer's `open` amounts add up to its account."""
    rows: list[tuple[object, ...]] = []
    for customer, account in lists:
        who = customer, addresses[customer].name if customer in addresses else ""
        for item in (item for item in account.items.values() if item.open or item.pending):
            what: tuple[object, ...] = "payments", "", "", ""
            if document := item.document:
                kind = "credit_note" if document.cancels else "invoice"
                what = kind, document.number, local_day(document, document.issued_s), item.period
            amounts = item.total, item.paid, item.set_off, item.open, item.pending, item.due
            orders = (order for order in account.pending if any(part.period == item.period for part in order.parts))
            rows.append((*who, *what, *map(_money, amounts), " ".join(order.reference for order in orders)))
        if paid := account.instalments:
            rows.append((*who, "instalments", "", "", "", *map(_money, (0, paid, 0, -paid, 0, 0)), ""))
    amount_columns = "total", "paid", "set_off", "open", "pending", "due"
    return _table(("customer", "name", "type", "number", "date", "month", *amount_columns, "orders"), rows)


def payments_table(orders: Iterable[Order]) -> bytes:
    """Return the rows for `payments.csv` that are right once the bank has carried out these orders."""
    rows = ((order.customer, order.day, _money(order.amount), order.reference) for order in orders)
    return _table(("customer", "date", "amount", "reference"), rows)


def _table(columns: Iterable[str], rows: Iterable[Iterable[object]]) -> bytes:
    """Return a CSV file. Its byte order mark tells spreadsheets that it is UTF-8."""
    text = io.StringIO()
    writer = csv.writer(text)
    writer.writerow(columns)
    writer.writerows([_INNER_FORMULA.sub("'", as_text(str(cell))) for cell in row] for row in rows)
    return text.getvalue().encode("utf-8-sig")


def _row(invoice: Invoice, name: str) -> Iterable[object]:
    yield from (invoice.number, "credit_note" if invoice.cancels else "invoice", local_day(invoice, invoice.issued_s))
    yield from (invoice.customer, name, invoice.month)
    yield from (local_day(invoice, invoice.from_s), local_day(invoice, invoice.until_s - 1), invoice.currency)
    charges = sum(line.amount for line in invoice.lines if line.item.is_charge)
    credits = sum(line.amount for line in invoice.lines if line.item.is_energy and not line.item.is_charge)
    vat_percent = "" if invoice.taxes else _percent(invoice.vat_ppm)
    yield from (_money(charges), vat_percent, _money(invoice.vat), _money(credits))
    yield from (_money(invoice.total), invoice.cancels or "", invoice.replaces or "")
    estimated_wh = {item: _counted_once(invoice, item, _estimated_wh) for item in (*ENERGIES, Item.USED)}
    taken_wh = max(estimated_wh[Item.FROM_GRID] + estimated_wh[Item.FROM_COMMUNITY], estimated_wh[Item.USED], key=abs)
    yield Decimal(taken_wh + estimated_wh[Item.TO_COMMUNITY] + estimated_wh[Item.TO_GRID]).scaleb(-3)
    for item in _ITEMS:
        if item is Item.DAYS:
            yield _counted_once(invoice, item, attrgetter("quantity"))
        else:
            yield Decimal(invoice.energy_wh(item)).scaleb(-3)
        yield _money(sum(line.amount for line in invoice.lines if line.item is item))


def _estimated_wh(line: Line) -> int:
    return line.metered_estimate_wh or line.estimated_wh


def _counted_once(invoice: Invoice, item: Item, quantity_of: Callable[[Line], int]) -> int:
    """Add up a quantity. Of the components that price the same item of a contract, the largest counts."""
    contracts: dict[tuple[str, str], dict[str, int]] = {}
    for line in invoice.lines:
        if line.item is item:
            components = contracts.setdefault((line.meter, line.terms), {})
            components[line.name] = components.get(line.name, 0) + quantity_of(line)
    return sum(max(components.values(), key=abs) for components in contracts.values())


def _percent(ppm: int) -> str:
    return f"{Decimal(ppm) / 10**4:f}"


def _money(micro: int) -> str:
    return f"{Decimal(micro).scaleb(-6):.6f}".removesuffix("0000")
