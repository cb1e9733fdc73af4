from __future__ import annotations

from collections import Counter

from coordinator.extensions.retail.books import SupplyBooks
from gridaccord.audit.run_ledgers import read_ledger
from gridaccord.retail.invoices.ledger import ledger_path, supplier_of
from tests.gridaccord.support import gridaccord


def invoice(folder, month, *options):
    return gridaccord("invoice", folder, "--month", month, "--json", "--quiet", *options)


def totals(ran):
    return {one["customer"]: one["total"] for one in ran.json["invoices"]}


def assert_right(ran, street, month):
    found, right = totals(ran), street.totals(month)
    assert found.keys() == right.keys()
    assert max(round(100 * abs(found[name] - right[name])) for name in right) <= 2, (found, right)


def books_of(folder):
    return SupplyBooks.of(read_ledger(ledger_path(folder)))


def assert_books_add_up(folder):
    """The audit passes, numbers have no gaps, and each account's debits equal its invoices and credit notes."""
    assert gridaccord("audit", ledger_path(folder), "--json", "--quiet").json["finding"] is None
    books, supplier, debits = books_of(folder), supplier_of(folder), Counter()
    documents = books.invoices(supplier)
    assert [one.number for one in documents] == list(range(1, len(documents) + 1))
    for one in documents:
        debits[one.customer] += one.total
    assert {name: books.account(supplier, name).invoiced for name in debits} == dict(debits)


def kept_files(folder):
    """The content of all files but drafts, and those that SQLite makes for a reader."""
    files = (file for file in folder.rglob("*") if file.is_file() and "drafts" not in file.parts)
    return {file: file.read_bytes() for file in files if file.stat().st_size and not file.name.endswith("-shm")}


def edit(path, old, new):
    text = path.read_text(encoding="utf-8")
    assert old in text
    path.write_text(text.replace(old, new), encoding="utf-8")
