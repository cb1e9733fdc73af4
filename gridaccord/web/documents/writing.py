"""Writes the pages of invoices, and the table for accounting. A page that exists is never written again."""

from __future__ import annotations

import re
from collections.abc import Sequence
from datetime import timedelta
from pathlib import Path

from coordinator.economy.supply.records import Invoice
from coordinator.ledger.storage.files import replace_file
from coordinator.ledger.storage.store import Store
from gridaccord.invoices.customers import Address, read_addresses
from gridaccord.invoices.ledger import Ledger
from gridaccord.invoices.tariffs import read_tariffs
from gridaccord.web.documents.accounting import accounting_table, local_day
from gridaccord.web.documents.links import Tokens, customer_link
from gridaccord.web.documents.page import invoice_page
from gridaccord.web.documents.proving import prove_invoice

INVOICES, TABLE = "invoices", "invoices/invoices.csv"


def page_file(folder: Path, invoice: Invoice) -> Path:
    customer = re.sub(r"[^A-Za-z0-9-]", "_", invoice.customer)
    return folder / INVOICES / invoice.month / f"{invoice.number:06}-{customer}.html"


async def write_documents(folder: Path, ledger: Ledger, invoices: Sequence[Invoice]) -> dict[int, Path]:
    """Write the missing pages of final invoices, and return all their files by number. Erased customers get none."""
    addresses, settings = read_addresses(folder), read_tariffs(folder)
    tokens = await Tokens(folder, ledger).current(invoice.customer for invoice in invoices)
    pages = {invoice.number: page_file(folder, invoice) for invoice in invoices if invoice.customer in tokens}
    write_table(folder, ledger)
    if missing := [one for one in invoices if one.number in pages and not _is_written(pages[one.number])]:
        with Store.open(ledger.path, read_only=True) as store:
            for invoice in missing:
                address = addresses.get(invoice.customer) or Address("", "")
                due = local_day(invoice, invoice.issued_s) + timedelta(settings.pay_within_days)
                link = customer_link(settings.web_address, tokens[invoice.customer])
                page = invoice_page(invoice, prove_invoice(store, invoice), address, due, link)
                _write(pages[invoice.number], page)
    return pages


def _write(file: Path, page: str) -> None:
    """Write a page without waiting for the disk, which would double the time. A power failure can leave it empty."""
    file.parent.mkdir(exist_ok=True)
    file.with_suffix(".new").write_bytes(page.encode())
    file.with_suffix(".new").replace(file)


def _is_written(file: Path) -> bool:
    return file.exists() and file.stat().st_size > 0


def write_table(folder: Path, ledger: Ledger) -> None:
    (folder / INVOICES).mkdir(0o700, exist_ok=True)
    invoices = ledger.books.invoices(ledger.supplier)
    replace_file(folder / TABLE, accounting_table(invoices, read_addresses(folder)))
