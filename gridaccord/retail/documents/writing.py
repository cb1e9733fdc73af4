"""Writes the pages and PDFs of invoices, and the table for accounting. A page that exists is never written again."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path

from coordinator.extensions.retail.books import Receivables
from coordinator.extensions.retail.records import Invoice
from coordinator.ledger.storage.files import replace_file
from coordinator.ledger.storage.store import Store
from gridaccord.retail import codes
from gridaccord.retail.documents.accounting import accounting_table, open_items_table
from gridaccord.retail.documents.content import Content, content_of
from gridaccord.retail.documents.language import Languages
from gridaccord.retail.documents.links import Tokens, customer_link
from gridaccord.retail.documents.ordered import bank_orders
from gridaccord.retail.documents.outbox import Outbox
from gridaccord.retail.documents.page import invoice_page
from gridaccord.retail.documents.proving import prove_invoice
from gridaccord.retail.invoices.customers import Address, read_addresses
from gridaccord.retail.invoices.ledger import Ledger
from gridaccord.retail.invoices.tariffs import TariffFile, read_tariffs
from gridaccord_base.diagnostics import Diagnostic

INVOICES, TABLE = "invoices", "invoices/invoices.csv"
OPEN_ITEMS = "invoices/open-items.csv"
DRAFTS = "drafts"
DRAFT_DIAGNOSTICS = "drafts/diagnostics.json"
INSTALL_EXTRA = "install them with `pip install 'gridaccord[invoices]'`"
_PAGES_PER_REPORT = 200
Progress = Callable[[str], None]


def file_safe(customer: str) -> str:
    return re.sub(r"[^A-Za-z0-9-]", "_", customer)


def page_file(folder: Path, invoice: Invoice) -> Path:
    return folder / INVOICES / invoice.month / f"{invoice.number:06}-{file_safe(invoice.customer)}.html"


def draft_files(folder: Path) -> list[Path]:
    return sorted((folder / DRAFTS).glob("draft-[0-9]*-*.*"))


class Pages:
    """Writes the pages of a folder. Doubts are added to `warnings`."""

    def __init__(self, folder: Path, settings: TariffFile, warnings: list[Diagnostic]) -> None:
        """Raises GridAccordError."""
        self._settings = settings
        self._warnings = warnings
        self._addresses = read_addresses(folder)
        self._languages = Languages(folder, settings.pages, warnings)
        for address in self._addresses.values():
            self._languages.of(address)
        self._printer = None
        if settings.pages.pdf and find_spec("reportlab"):
            from gridaccord.retail.documents.pdf import Printer

            self._printer = Printer([folder / font for font in settings.pages.fonts])

    def is_complete(self, page: Path) -> bool:
        return _is_written(page) and (self._printer is None or _is_written(page.with_suffix(".pdf")))

    def reported(self, invoices: Sequence[Invoice], progress: Progress) -> Iterator[Invoice]:
        if self._settings.pages.pdf and self._printer is None:
            self._warnings.append(codes.PDF_PACKAGES_MISSING("PDFs need more packages", remedy=INSTALL_EXTRA))
        for count, invoice in enumerate(invoices, 1):
            yield invoice
            if count % _PAGES_PER_REPORT == 0:
                progress(f"{count:,} of {len(invoices):,} pages are written")

    def content(self, invoice: Invoice, token: str = "", *, is_draft: bool = False) -> Content:
        address = self._addresses.get(invoice.customer, Address("", ""))
        has_server = "web_address" in self._settings.model_fields_set
        link = customer_link(self._settings.web_address, token) if token and has_server else ""
        return content_of(invoice, address, self._settings, self._languages.of(address), link, is_draft=is_draft)

    def write_pdf(self, page: Path, content: Content) -> None:
        file = page.with_suffix(".pdf")
        if self._printer and not _is_written(file):
            from gridaccord.retail.documents.pdf import Unprintable

            try:
                _write(file, self._printer.pdf(content))
            except Unprintable as error:
                self._warnings.append(codes.PDF_NOT_WRITTEN(f"{file.name} is not written: {error}", file.name))


def check_pages(folder: Path, settings: TariffFile) -> None:
    """Raise GridAccordError for a faulty language or font, before any invoice is final."""
    Pages(folder, settings, [])


async def write_documents(
    folder: Path, ledger: Ledger, invoices: Sequence[Invoice], warnings: list[Diagnostic], progress: Progress
) -> dict[int, Path]:
    """Write the missing pages of final invoices, and return all their files by number. Erased customers get none."""
    pages = Pages(folder, read_tariffs(folder), warnings)
    tokens = await Tokens(folder, ledger).current(invoice.customer for invoice in invoices)
    files = {invoice.number: page_file(folder, invoice) for invoice in invoices if invoice.customer in tokens}
    write_table(folder, ledger)
    if missing := [one for one in invoices if one.number in files and not pages.is_complete(files[one.number])]:
        _remove_drafts(folder)
        with Store.open(ledger.path, read_only=True) as store:
            for invoice in pages.reported(missing, progress):
                content = pages.content(invoice, tokens[invoice.customer])
                if not _is_written(file := files[invoice.number]):
                    _write(file, invoice_page(content, prove_invoice(store, invoice)).encode())
                pages.write_pdf(file, content)
    return files


def write_drafts(
    folder: Path, invoices: Sequence[Invoice], warnings: list[Diagnostic], progress: Progress
) -> dict[int, Path]:
    """Replace the drafts of a folder, and return their files by number. A draft has no number, proof or link."""
    pages = Pages(folder, read_tariffs(folder), warnings)
    _remove_drafts(folder)
    files = {}
    for invoice in pages.reported(invoices, progress):
        file = files[invoice.number] = folder / DRAFTS / f"draft-{page_file(folder, invoice).name}"
        content = pages.content(invoice, is_draft=True)
        _write(file, invoice_page(content, None).encode())
        pages.write_pdf(file, content)
    return files


def _remove_drafts(folder: Path) -> None:
    """Remove the drafts, and their folder unless the user keeps other files in it."""
    for file in draft_files(folder):
        file.unlink()
    (folder / DRAFT_DIAGNOSTICS).unlink(missing_ok=True)
    with suppress(OSError):
        (folder / DRAFTS).rmdir()


def _write(file: Path, page: bytes) -> None:
    """Write a page without waiting for the disk, which would double the time. A power failure can leave it empty."""
    file.parent.mkdir(0o700, exist_ok=True)
    file.with_suffix(".new").write_bytes(page)
    file.with_suffix(".new").replace(file)


def _is_written(file: Path) -> bool:
    return file.exists() and file.stat().st_size > 0


def write_table(folder: Path, ledger: Ledger) -> None:
    (folder / INVOICES).mkdir(0o700, exist_ok=True)
    invoices = ledger.books.invoices(ledger.supplier)
    replace_file(folder / TABLE, accounting_table(invoices, read_addresses(folder)))
    write_open_items(folder, ledger)


def write_open_items(folder: Path, ledger: Ledger) -> None:
    prices = ledger.books.price_list(ledger.supplier)
    orders = bank_orders(Outbox(folder), ledger, prices.time_zone if prices else "UTC")
    receivables = Receivables(ledger.books, ledger.supplier)
    lists = ((customer, receivables.of(customer, orders[customer])) for customer in receivables.customers())
    (folder / INVOICES).mkdir(0o700, exist_ok=True)
    replace_file(folder / OPEN_ITEMS, open_items_table(lists, read_addresses(folder)))
