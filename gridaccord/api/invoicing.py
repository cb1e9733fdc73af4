"""Turns a folder of customers, tariffs and meter files into the invoices of a month."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Coroutine, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict
from datetime import datetime
from functools import partial
from os import PathLike
from pathlib import Path
from typing import Any
from zoneinfo import ZoneInfo

from coordinator.economy.supply.module import SKIPPED_MAX
from coordinator.economy.supply.records import ENERGIES, PERIOD, Invoice, Item, Line, Month, meter_of_part
from coordinator.economy.terms import PPM
from coordinator.market.offers import MICRO
from gridaccord.billing.documents.ordered import paid_although_cancelled, record_orders
from gridaccord.billing.documents.outbox import Outbox
from gridaccord.billing.documents.writing import check_pages, write_documents, write_drafts
from gridaccord.billing.invoices.ledger import (
    InvoiceError,
    Ledger,
    last_printed,
    ledger_path,
    open_ledger,
    preview_ledger,
    use_node,
)
from gridaccord.billing.invoices.month import MonthInvoices, Wishes, invoice_month
from gridaccord.billing.invoices.tariffs import TariffFile, read_tariffs
from gridaccord.billing.readings.folders import import_meters
from gridaccord.billing.readings.own_meters import Progress, time_text


def invoice(
    folder: str | PathLike[str],
    month: str,
    *,
    preview: bool = False,
    estimate: bool = False,
    reprice: bool = False,
    node: str | PathLike[str] | None = None,
    chain: str = "",
    progress: Callable[[str], None] = lambda text: None,
    after_number: int = 0,
    customers: Collection[str] = (),
) -> dict[str, Any]:
    """Do what `gridaccord invoice` does for a month such as 2030-01, and return what it prints with `--json`."""
    if not PERIOD.fullmatch(month) or not "1971" <= month < "9998":
        raise InvoiceError(f"--month: {month[:20]!r} is no month; write it like 2030-01, or 2030-Q1 or 2030")
    if not 0 <= after_number <= SKIPPED_MAX:
        raise InvoiceError(f"--after-number: give the last number that is used, at most {SKIPPED_MAX:,}")
    if chain and node is None:
        raise InvoiceError("--chain names a chain of a node; give --node too")
    tariffs = read_tariffs(Path(folder))
    check_pages(Path(folder), tariffs)
    if node is not None:
        use_node(Path(folder), Path(node), chain)
    chosen = (customers,) if isinstance(customers, str) else tuple(sorted({*customers}))
    wishes = Wishes(preview, estimate, reprice, after_number, chosen)
    return run_to_end(_invoice(Path(folder), tariffs, tariffs.month(month), wishes, progress))


def run_to_end(work: Coroutine[Any, Any, dict[str, Any]]) -> dict[str, Any]:
    """Run a coroutine, also in a notebook, whose own loop is running."""
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        pass
    else:
        with ThreadPoolExecutor(1) as beside_notebook:
            return beside_notebook.submit(asyncio.run, work).result()
    return asyncio.run(work)


async def _invoice(
    folder: Path, tariffs: TariffFile, month: Month, wishes: Wishes, progress: Progress
) -> dict[str, Any]:
    after = wishes.after_number
    async with preview_ledger(folder, after) if wishes.preview else open_ledger(folder, after, progress) as ledger:
        importing = partial(_import, folder, ledger, tariffs, month, progress)
        outbox = Outbox(folder)
        await ledger.until_idle()
        await record_orders(outbox, ledger, tariffs.time_zone)
        result = await invoice_month(folder, ledger, tariffs, month, wishes, importing, progress)
        result.warnings += paid_although_cancelled(outbox, ledger)
        progress("writing the pages")
        new = [document for document in result.documents if document.number >= result.first_new]
        drafts = write_drafts(folder, new, result.warnings, progress) if wishes.preview else {}
        files = {} if wishes.preview else await _write_pages(folder, ledger, result, progress)

        def fields(one: Invoice) -> dict[str, Any]:
            owed = ledger.books.account(one.supplier, one.customer).owed
            draft = str(drafts[one.number]) if one.number in drafts else None
            return _fields(one, files) | {
                "draft": draft,
                "new": one.number >= result.first_new,
                "customer_owes": owed / MICRO,
            }

        return {
            "month": month.name,
            "currency": result.documents[0].currency,
            "final": not wishes.preview,
            "invoices": list(map(fields, result.invoices)),
            "credit_notes": list(map(fields, result.credit_notes)),
            "warnings": result.warnings,
            "outdated": list(map(asdict, result.outdated)),
            "ledger": str(ledger_path(folder)),
        }


async def _write_pages(folder: Path, ledger: Ledger, result: MonthInvoices, progress: Progress) -> dict[int, Path]:
    """Write the month's pages, and those that an interrupted run for another month has not written."""
    documents = result.documents
    if (printed := last_printed(folder)) < result.first_new - 1:
        every = ledger.books.invoices(ledger.supplier)
        documents = [other for other in every if other.number > printed or other.month == result.documents[0].month]
    return await write_documents(folder, ledger, documents, result.warnings, progress)


async def _import(
    folder: Path, ledger: Ledger, tariffs: TariffFile, month: Month, progress: Progress, meters: Collection[str]
) -> tuple[list[str], list[str]]:
    """Import the files of some meters. Return all warnings, and those about refused values of the month."""
    found = await import_meters(folder, ledger, tariffs, meters, progress)
    if not tariffs.needs_parts:
        found.left_out = [values for values in found.left_out if not meter_of_part(values.device)]
    begins, ends = time_text(month.from_s), time_text(month.until_s)
    refused = [str(one) for one in found.left_out if one.is_error and one.last > begins and one.first <= ends]
    return [*found.warnings, *map(str, found.left_out)], refused


def _fields(invoice: Invoice, files: Mapping[int, Path]) -> dict[str, Any]:
    return {
        "customer": invoice.customer,
        "total": invoice.total / MICRO,
        "vat": invoice.vat / MICRO,
        "vat_by_rate": [
            {"percent": tax.vat_ppm * 100 / PPM, "net": tax.net / MICRO, "vat": tax.vat / MICRO}
            for tax in invoice.vat_by_rate
        ],
        "paid": invoice.paid / MICRO,
        "due": invoice.due / MICRO,
        "number": invoice.number,
        "estimated": invoice.is_estimated,
        "cancels": invoice.cancels or None,
        "replaces": invoice.replaces or None,
        **{f"{item.name.lower()}_kwh": invoice.energy_wh(item) / 1000 for item in ENERGIES},
        "lines": [_line_fields(invoice, line) for line in invoice.lines],
        "file": str(files[invoice.number]) if invoice.number in files else None,
    }


def _line_fields(invoice: Invoice, line: Line) -> dict[str, Any]:
    energy = {"kwh": line.quantity / 1000, "estimated_kwh": line.estimated_wh / 1000}
    names = {"item": line.item.name.lower(), "meter": line.meter, "terms": line.terms, "when": line.when}
    others: dict[Item, dict[str, float]] = {
        Item.DAYS: {"days": line.quantity},
        Item.MONTHS: {"months": line.quantity / PPM},
        Item.PEAK: {"kw": line.quantity / 1000, "months": line.month_ppm / PPM},
        Item.ROUNDING: {},
    }
    zone = ZoneInfo(invoice.time_zone)
    return {
        **names,
        **others.get(line.item, energy),
        "price": line.price / MICRO,
        "amount": line.amount / MICRO,
        "name": line.name,
        "vat_percent": invoice.vat_of(line) * 100 / PPM,
        "from": datetime.fromtimestamp(line.from_s or invoice.from_s, zone).isoformat(),
        "until": datetime.fromtimestamp(line.until_s or invoice.until_s, zone).isoformat(),
    }
