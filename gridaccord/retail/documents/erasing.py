"""Removes a former customer's name and address from the supplier's folder, and ends its link and permissions."""

from __future__ import annotations

import csv
import io
from pathlib import Path

from coordinator.extensions.retail.consent import Consents, Holder
from coordinator.ledger.storage.files import install_replacement, write_replacement
from gridaccord.retail.documents.links import Tokens
from gridaccord.retail.documents.notes import note_file
from gridaccord.retail.documents.outbox import Outbox
from gridaccord.retail.documents.writing import DRAFT_DIAGNOSTICS, draft_files, file_safe, page_file, write_table
from gridaccord.retail.invoices.customers import CONTACT_COLUMNS, CUSTOMERS
from gridaccord.retail.invoices.findings import DIAGNOSTICS, Findings
from gridaccord.retail.invoices.ledger import Ledger
from gridaccord.retail.invoices.payments import payment_subject
from topology.tables.table import header_with, is_notes, parse_table
from topology.tables.text import Notation, cleaned, decoded, read_bytes

_PERSONAL = ("name", "address", *CONTACT_COLUMNS)


def files_of(folder: Path, ledger: Ledger, customer: str) -> list[Path]:
    """Return the files that name a customer: pages, e-mails, files for the bank, and the notes of its permissions."""
    permissions = Consents.of(ledger.view).permissions(Holder(ledger.supplier, customer)).values()
    pages = [page_file(folder, invoice) for invoice in ledger.books.invoices(ledger.supplier, customer)]
    printed = [page.with_suffix(suffix) for page in pages for suffix in (".html", ".pdf", ".new")]
    drafts = [file for file in draft_files(folder) if file.stem.split("-", 2)[2] == file_safe(customer)]
    notes = [note_file(folder, customer, one.grant.note) for one in permissions]
    return [file for file in (*printed, *drafts, *Outbox(folder).files_of(customer), *notes) if file.exists()]


async def erase_customer(folder: Path, ledger: Ledger, customer: str) -> None:
    """Erase a customer. After an interruption, a second call finishes the work. Raises GridError."""
    file, tokens = folder / CUSTOMERS, Tokens(folder, ledger)
    content, mode = _without_names(file, customer), file.stat().st_mode
    if not tokens.is_erased(customer):
        await tokens.replace([customer], erase=True)
    for one in files_of(folder, ledger, customer):
        one.unlink()
    with open(write_replacement(file.resolve(), content), "rb"):
        install_replacement(file.resolve())
    file.chmod(mode)
    write_table(folder, ledger)
    _forget_diagnostics(folder, ledger, customer)


def _forget_diagnostics(folder: Path, ledger: Ledger, customer: str) -> None:
    """Remove the diagnostics about a customer, its payments and its PDFs. Those about its meter also concern others."""
    books = ledger.books
    references = [payment.reference for payment in books.payments(ledger.supplier, customer)]
    references += [order.reference for order in Outbox(folder).orders if order.customer == customer]
    pages = (page_file(folder, invoice) for invoice in books.invoices(ledger.supplier, customer))
    subjects = {customer, *(page.with_suffix(".pdf").name for page in pages)}
    subjects |= {payment_subject(customer, reference) for reference in references}
    for file in (folder / DIAGNOSTICS).glob("*.json"):
        Findings(file).forget(subjects)
    (folder / DRAFT_DIAGNOSTICS).unlink(missing_ok=True)


def _without_names(file: Path, customer: str) -> bytes:
    """Return a table without the name, address and notes in a customer's rows. All other lines keep their text."""
    content = decoded(read_bytes(file), str(file), Notation())
    table = parse_table(content, str(file), header_with(("customer", *_PERSONAL)), Notation())
    lines, done = io.StringIO(content.text, newline="").readlines(), table.header_line
    blank = {place for place, key in enumerate(table.keys) if key in _PERSONAL or is_notes(key)}
    text, column = io.StringIO("", newline=""), table.position("customer")
    text.writelines(lines[:done])
    records = csv.reader(lines[done:], delimiter=table.separator, skipinitialspace=True)
    for cells in records:
        own, done = lines[done : table.header_line + records.line_num], table.header_line + records.line_num
        if column < len(cells) and cleaned(cells[column]) == customer:
            writer = csv.writer(text, delimiter=table.separator, lineterminator=own[-1][len(own[-1].rstrip("\r\n")) :])
            writer.writerow("" if place in blank else cell for place, cell in enumerate(cells))
        else:
            text.writelines(own)
    return content.mark + text.getvalue().encode(content.encoding)
