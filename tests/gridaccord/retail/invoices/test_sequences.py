"""Today's files decide: whatever has happened to a folder, it ends with the accounts of a fresh one."""

from __future__ import annotations

import shutil

import pytest

import gridaccord as ga
from tests.gridaccord.retail.invoices.sequences import MONTHS, Supplier
from tests.gridaccord.retail.invoices.support import books_of


def valid(books, month):
    invoices = (books.valid_invoice("supplier", month, customer) for customer in "ABC")
    return [invoice and (invoice.total, invoice.is_estimated) for invoice in invoices]


@pytest.mark.heavy(keep=["30"])
@pytest.mark.sample(2)
@pytest.mark.parametrize("seed", range(200))
def test_each_month_equals_that_of_a_fresh_folder_or_is_named(tmp_path, seed):
    supplier = Supplier(seed, tmp_path)
    for _ in range(5):
        supplier.step()
    supplier.download()
    for folder in (supplier.folder, tmp_path / "fresh"):
        supplier.write(folder)
    for month in MONTHS:
        ga.invoice(tmp_path / "fresh", month, estimate=True)
    fresh = books_of(tmp_path / "fresh")

    previewed = supplier.invoice(MONTHS[-1], preview=True)
    result = supplier.invoice(MONTHS[-1], estimate=True)
    assert {row["customer"]: row["total"] for row in previewed["invoices"]} == {
        row["customer"]: row["total"] for row in result["invoices"]
    }
    named = [period["month"] for period in result["outdated"]]
    books = books_of(supplier.folder)
    assert {month for month in MONTHS if valid(books, month) != valid(fresh, month)} <= {*named}

    for month in named:
        result = supplier.invoice(month, estimate=True)
        assert any(row["new"] for row in (*result["invoices"], *result["credit_notes"]))
    assert not result["outdated"]
    books = books_of(supplier.folder)
    assert [valid(books, month) for month in MONTHS] == [valid(fresh, month) for month in MONTHS]
    assert [books.account("supplier", name) for name in "ABC"] == [fresh.account("supplier", name) for name in "ABC"]
    printed = [int(page.name[:6]) for page in supplier.folder.glob("invoices/*/*.html")]
    assert len(printed) == len({*printed})
    assert {*printed} >= {document.number for document in books.invoices("supplier")}
    shutil.rmtree(tmp_path)
