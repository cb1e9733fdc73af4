"""The table for accounting: a row for each invoice and credit note. Positive amounts are owed to the supplier."""

from __future__ import annotations

import csv
import io
import re
from collections.abc import Iterable, Mapping
from datetime import date, datetime
from decimal import Decimal
from zoneinfo import ZoneInfo

from coordinator.economy.supply.records import ENERGIES, Invoice, Item
from gridaccord.invoices.customers import Address
from gridaccord.web.documents.outbox import Order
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
    return _table(_COLUMNS, (_row(invoice, names.get(invoice.customer, "")) for invoice in invoices))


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
    charges, credits = (
        sum(one.amount for one in invoice.lines if one.item.is_charge is side) for side in (True, False)
    )
    yield from (_money(charges), f"{Decimal(invoice.vat_ppm) / 10**4:f}", _money(invoice.vat), _money(credits))
    yield from (_money(invoice.total), invoice.cancels or "", invoice.replaces or "")
    yield Decimal(sum(line.estimated_wh for line in invoice.lines)).scaleb(-3)
    for item in _ITEMS:
        lines = [line for line in invoice.lines if line.item is item]
        yield Decimal(sum(line.quantity for line in lines)).scaleb(0 if item is Item.DAYS else -3)
        yield _money(sum(line.amount for line in lines))


def _money(micro: int) -> str:
    return f"{Decimal(micro).scaleb(-6):.6f}".removesuffix("0000")
