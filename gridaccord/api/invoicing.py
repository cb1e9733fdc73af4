"""Turns a folder of customers, tariffs and meter files into the invoices of a month."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Coroutine, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict
from datetime import datetime
from functools import partial
from os import PathLike
from pathlib import Path
from typing import Any
from zoneinfo import ZoneInfo

from coordinator.extensions.contracts.terms import PPM
from coordinator.extensions.retail.module import SKIPPED_MAX
from coordinator.extensions.retail.records import DAY_ITEMS, PERIOD, Invoice, Item, Line, Month, meter_of_part
from coordinator.market.offers import MICRO
from gridaccord.retail import codes
from gridaccord.retail.documents.ordered import paid_although_cancelled, record_orders
from gridaccord.retail.documents.outbox import Outbox
from gridaccord.retail.documents.writing import DRAFT_DIAGNOSTICS, check_pages, write_documents, write_drafts
from gridaccord.retail.invoices.findings import Findings, Review
from gridaccord.retail.invoices.ledger import (
    InvoiceError,
    Ledger,
    last_printed,
    ledger_path,
    open_ledger,
    preview_ledger,
    use_node,
)
from gridaccord.retail.invoices.month import MonthInvoices, Wishes, invoice_month
from gridaccord.retail.invoices.payments import unconfirmed
from gridaccord.retail.invoices.scope import Scope
from gridaccord.retail.invoices.tariffs import TariffFile, read_tariffs
from gridaccord.retail.meter_imports.boundaries import affects_boundary
from gridaccord.retail.meter_imports.folders import import_meters
from gridaccord.retail.meter_imports.own_meters import Progress
from gridaccord.strictness import strictness_of
from gridaccord_base.diagnostics import Diagnostic, diagnostics_json
from gridaccord_base.verdicts import StrictError, Strictness

_ESTIMATED = (codes.MISSING_READINGS, codes.MISSING_DIRECTION)
"""Whoever asks for estimates accepts these."""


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
    strict: bool = False,
    accept: Sequence[str] = (),
    on_diagnostics: Callable[[Sequence[Diagnostic]], None] = lambda diagnostics: None,
) -> dict[str, Any]:
    """Do what `gridaccord invoice` does for a month such as 2030-01, and return what it prints with `--json`.

    The keyword arguments are the command's options. `progress` gets a sentence about each step.
    `on_diagnostics` gets the diagnostics also before an error. Strict invoices in doubt stay drafts, and raise a
    StrictError whose `result` is their preview.
    """
    if not PERIOD.fullmatch(month) or not "1971" <= month < "9998":
        raise InvoiceError(f"--month: {month[:20]!r} is no month; write it like 2030-01, or 2030-Q1 or 2030")
    if not 0 <= after_number <= SKIPPED_MAX:
        raise InvoiceError(f"--after-number: give the last number that is used, at most {SKIPPED_MAX:,}")
    if chain and node is None:
        raise InvoiceError("--chain names a chain of a node; give --node too")
    tariffs = read_tariffs(Path(folder))
    strictness = strictness_of(strict, accept, tariffs.strictness)
    if estimate:
        strictness = Strictness(strictness.strict, (*strictness.accept, *(code.name for code in _ESTIMATED)))
    check_pages(Path(folder), tariffs)
    if node is not None:
        use_node(Path(folder), Path(node), chain)
    chosen = (customers,) if isinstance(customers, str) else tuple(sorted({*customers}))
    wishes = Wishes(preview, estimate, reprice, after_number, chosen, strictness)
    invoicing = _Invoicing(Path(folder), tariffs, tariffs.month(month), wishes, progress)
    try:
        return run_to_end(invoicing.run())
    finally:
        on_diagnostics(invoicing.diagnostics)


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


class _Invoicing:
    """One call of `invoice`. A strict one first tries all steps on a scratch ledger, so a doubt records nothing."""

    def __init__(self, folder: Path, tariffs: TariffFile, month: Month, wishes: Wishes, progress: Progress) -> None:
        self._folder = folder
        self._tariffs = tariffs
        self._month = month
        self._wishes = wishes
        self._progress = progress
        self._warnings: list[Diagnostic] = []

    @property
    def diagnostics(self) -> list[Diagnostic]:
        return list(dict.fromkeys(self._warnings))

    @property
    def _review(self) -> Review:
        return Review(self._wishes.customers, self.diagnostics, self._wishes.strictness.accept)

    async def run(self) -> dict[str, Any]:
        wishes = self._wishes
        if wishes.preview or wishes.strictness.strict:
            async with preview_ledger(self._folder, wishes.after_number) as ledger:
                result = await self._compute(ledger)
                if refused := wishes.strictness.refused(self.diagnostics):
                    raise StrictError(refused, self._draft(ledger, result))
                if wishes.preview:
                    return self._draft(ledger, result)
            self._progress("the strict check has passed; recording the files")
        async with open_ledger(self._folder, wishes.after_number, self._progress) as ledger:
            return await self._issue(ledger)

    async def _compute(self, ledger: Ledger) -> MonthInvoices:
        folder = self._folder
        tariffs = self._tariffs
        self._warnings = Findings.of(folder, self._month.name).changes()
        outbox = Outbox(folder)
        await ledger.until_idle()
        await record_orders(outbox, ledger, tariffs.time_zone)
        importing = partial(_import, folder, ledger, tariffs, self._month, self._progress)
        result = await invoice_month(
            folder, ledger, tariffs, self._month, self._wishes, importing, self._warnings, self._progress
        )
        scope = Scope(ledger, self._month, self._wishes.customers)
        self._warnings += scope.relevant(unconfirmed(paid_although_cancelled(outbox, ledger), tariffs))
        return result

    def _draft(self, ledger: Ledger, result: MonthInvoices) -> dict[str, Any]:
        self._progress("writing the pages")
        new = [document for document in result.documents if document.number >= result.first_new]
        if drafts := write_drafts(self._folder, new, self._warnings, self._progress):
            Findings(self._folder / DRAFT_DIAGNOSTICS).add(self._review)
        return self._json(ledger, result, drafts=drafts, files={})

    async def _issue(self, ledger: Ledger) -> dict[str, Any]:
        try:
            result = await self._compute(ledger)
            self._progress("writing the pages")
            files = await _write_pages(self._folder, ledger, result, self._warnings, self._progress)
        except BaseException:
            Findings.of(self._folder, self._month.name).add_failed_try(self._warnings)
            raise
        Findings.of(self._folder, self._month.name).add(self._review)
        return self._json(ledger, result, drafts={}, files=files)

    def _json(
        self, ledger: Ledger, result: MonthInvoices, drafts: Mapping[int, Path], files: Mapping[int, Path]
    ) -> dict[str, Any]:
        def fields(one: Invoice) -> dict[str, Any]:
            owed = ledger.books.account(one.supplier, one.customer).owed
            draft = str(drafts[one.number]) if one.number in drafts else None
            return _fields(one, files) | {
                "draft": draft,
                "new": one.number >= result.first_new,
                "customer_owes": owed / MICRO,
            }

        return {
            "month": self._month.name,
            "currency": result.documents[0].currency,
            "final": not ledger.is_scratch,
            "invoices": list(map(fields, result.invoices)),
            "credit_notes": list(map(fields, result.credit_notes)),
            **diagnostics_json(self.diagnostics),
            "outdated": list(map(asdict, result.outdated)),
            "ledger": str(ledger_path(self._folder)),
        }


async def _write_pages(
    folder: Path, ledger: Ledger, result: MonthInvoices, warnings: list[Diagnostic], progress: Progress
) -> dict[int, Path]:
    """Write the month's pages, and those that an interrupted run for another month has not written."""
    documents = result.documents
    if (printed := last_printed(folder)) < result.first_new - 1:
        every = ledger.books.invoices(ledger.supplier)
        documents = [other for other in every if other.number > printed or other.month == result.documents[0].month]
    return await write_documents(folder, ledger, documents, warnings, progress)


async def _import(
    folder: Path,
    ledger: Ledger,
    tariffs: TariffFile,
    month: Month,
    progress: Progress,
    meters: Collection[str],
    scope: Scope,
) -> tuple[list[Diagnostic], list[Diagnostic]]:
    """Import the files of some meters. Return the scope's warnings, and those about its refused values of the month."""
    found = await import_meters(
        folder, ledger, tariffs, meters, progress, (month.from_s, month.until_s), scope.has_device
    )
    if not tariffs.needs_parts:
        found.left_out = [values for values in found.left_out if not meter_of_part(values.device)]
    warnings = list(found.warnings)
    refused = []
    for values in found.left_out:
        if not scope.has_device(values.register):
            continue
        warning = values.diagnostic
        if values.touches(month.from_s, month.until_s):
            if values.is_error:
                refused.append(warning)
        elif not (warning.kind.casts_doubt and affects_boundary(values, ledger, month)):
            warning = codes.LEFT_OUT_OF_OTHER_PERIOD(warning.message, warning.subjects, warning.remedy)
        warnings.append(warning)
    return warnings, refused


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
        **({"saved": invoice.saved / MICRO} if invoice.saved else {}),
        "number": invoice.number,
        "estimated": invoice.is_estimated,
        "cancels": invoice.cancels or None,
        "replaces": invoice.replaces or None,
        **{f"{item.name.lower()}_kwh": invoice.energy_wh(item) / 1000 for item in DAY_ITEMS},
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
        Item.SETTLED: {},
    }
    zone = ZoneInfo(invoice.time_zone)
    return {
        **names,
        **others.get(line.item, energy),
        "price": line.price / MICRO,
        "amount": line.amount / MICRO,
        "name": line.name,
        **({"formula": line.working} if line.working else {}),
        "vat_percent": invoice.vat_of(line) * 100 / PPM,
        "from": datetime.fromtimestamp(line.from_s or invoice.from_s, zone).isoformat(),
        "until": datetime.fromtimestamp(line.until_s or invoice.until_s, zone).isoformat(),
    }
