"""The pages of invoices with their proofs, the table for accounting, and erasure."""

from __future__ import annotations

import csv
import re
from decimal import Decimal
from pathlib import Path

import pytest

from coordinator.extensions.retail.records import Day, Item
from coordinator.ledger.formats.merkle import MerkleTree, leaf_hash
from coordinator.ledger.proofs.proof_file import Range
from gridaccord.audit import verify
from gridaccord.retail.documents.chart import HEIGHT, chart_of
from tests.gridaccord.support import gridaccord
from tests.gridaccord.web.street import MARKUP, MONTH, ODD_ID, page_of

# C1 gets 4 x 0.5 kWh a day from the community. From the grid, it takes 11 hours by day and 9 by night.
OF_C1 = (
    "Invoice 2 of supplier (Sun <i>& Co, Hauptplatz 1, 8010 Graz, VAT ID ATU12345678, IBAN AT611904300234573201) for"
    " customer C1, February 2025. From the grid (Tariff home, 07:00-22:00) 154.000 kWh at 0.31 EUR/kWh: 47.74 EUR;"
    " From the grid (Tariff home, other times) 126.000 kWh at 0.19 EUR/kWh: 23.94 EUR; From the community (Community"
    " <u>street) 56.000 kWh at 0.14 EUR/kWh: 7.84 EUR; Standing charge (Tariff home) 28 days at 0.25 EUR/day: 7.00 EUR;"
    " VAT of 20 %: 17.30 EUR; total 103.82 EUR, on chain invoices"
)


def accounting(folder: Path) -> list[dict[str, str]]:
    with (folder / "invoices" / "invoices.csv").open(encoding="utf-8-sig", newline="") as stream:
        return list(csv.DictReader(stream))


def test_all_verifiers_say_what_a_page_proves(invoiced: Path, tmp_path: Path) -> None:
    said = [verify.verify(next(verify.proofs_in(page_of(invoiced, number)))) for number in range(1, 7)]
    assert said[1].startswith(OF_C1)
    assert "(0.600 kWh estimated)" in said[0]
    assert f"for customer {ODD_ID}, February 2025. This credit note cancels invoice 1." in said[4]
    assert "This invoice replaces invoice 1." in said[5]
    assert "estimated" not in said[5]
    home = invoiced / "ledger" / "supplier"
    assert gridaccord("verify", page_of(invoiced, 2)).out.startswith(OF_C1)
    assert gridaccord("prove", home, "invoice", "supplier", "C1", "2").out.startswith(OF_C1)
    assert gridaccord("recertify", home, page_of(invoiced, 2), "-o", tmp_path / "new.json").out.startswith(OF_C1)
    for number, reason in (("3", "has no invoice 3 for C1"), ("02", "not the number"), ("9" * 30, "not the number")):
        assert reason in gridaccord("prove", home, "invoice", "supplier", "C1", number).err


@pytest.mark.slow
@pytest.mark.parametrize("number", [1, 3, 5])
def test_a_page_with_any_other_figure_is_refused(invoiced: Path, tmp_path: Path, number: int) -> None:
    page = page_of(invoiced, number).read_text("utf-8")
    figures = list(re.finditer(r' data-figure="([^"]+)">([^<]*)', page))
    assert len(figures) > 25
    for found in figures:
        with pytest.raises(verify.Invalid, match=f"figure '{found[1]}' should be"):
            verify.proof_in(f"{page[: found.end()]}1{page[found.end() :]}".encode())
    for forged, reason in (
        (page.replace(' data-figure="total">', ">"), "lacks the figure 'total'"),
        (re.sub('(data-figure="total">[^<]*)', r"\1<b>0</b>", page), "figure 'total' should be"),
        (page.replace("VAT of 20 %: ", "VAT of 10 %: "), "proves something else"),
        (page[: page.index("finality")], "damaged"),
    ):
        (tmp_path / "forged.html").write_text(forged, encoding="utf-8")
        ran = gridaccord("verify", tmp_path / "forged.html")
        assert (ran.code, ran.out) == (1, "")
        assert reason in ran.err


def test_the_table_for_accounting_adds_up(invoiced: Path) -> None:
    rows = accounting(invoiced)
    assert [(row["type"], row["cancels"], row["replaces"]) for row in rows[4:]] == [
        ("credit_note", "1", ""),
        ("invoice", "", "1"),
    ]
    assert (rows[0]["name"], rows[1]["name"], rows[0]["estimated_kwh"]) == ("'=HYPERLINK(1)", MARKUP, "0.600")
    assert [rows[1][name] for name in ("from_grid_kwh", "from_community_kwh", "total")] == [
        "280.000",
        "56.000",
        "103.82",
    ]
    assert [(row["first_day"], row["last_day"]) for row in rows[2:4]] == [
        ("2025-02-01", "2025-02-14"),
        ("2025-02-15", "2025-02-28"),
    ]
    assert Decimal(rows[0]["total"]) == -Decimal(rows[4]["total"])
    for row in rows:
        parts = [Decimal(row[name]) for name in ("charges", "credits", "vat")]
        assert sum(parts) == Decimal(row["total"])
        assert sum(parts[:2]) == sum(Decimal(row[name]) for name in row if name.endswith("_amount"))


def test_bars_are_in_proportion_and_inside_the_chart() -> None:
    chart = chart_of([Day(3000, 1000, 500, 1500), Day()])
    per_kwh = HEIGHT / 6
    assert [text for _, text in chart.lines] == ["2", "0", "2", "4"]
    assert [(bar.item, round(bar.top / per_kwh, 1), round(bar.height / per_kwh, 1)) for bar in chart.days[0]] == [
        (Item.FROM_GRID, 0, 3),
        (Item.FROM_COMMUNITY, 3, 1),
        (Item.TO_COMMUNITY, 4, 0.5),
        (Item.TO_GRID, 4.5, 1.5),
    ]
    assert chart_of([Day()]).days == [[]]


@pytest.mark.slow
def test_every_range_of_leaves_is_proven_and_no_other() -> None:
    for size in range(1, 14):
        leaves = [bytes([number]) for number in range(size)]
        root = (tree := MerkleTree(list(map(leaf_hash, leaves)))).root
        for first in range(size):
            for count in range(1, size - first + 1):
                found = Range.of(tree, leaves, first, count)
                assert verify.leaves_of(found.encode(), root) == leaves[first : first + count]
                for other in (found.leaves[1:], (*found.leaves, b"x"), (b"x", *found.leaves[1:])):
                    with pytest.raises(verify.Invalid):
                        verify.leaves_of(Range(other, found.edges).encode(), root)


def test_no_name_reaches_the_ledger(invoiced: Path) -> None:
    stored = b"".join(file.read_bytes() for file in (invoiced / "ledger").rglob("*") if file.is_file())
    assert b"C2b" in stored
    assert not any(text.encode() in stored for text in ("Tenant", "Mühlgasse", "onerror"))
    assert (invoiced / "invoices").stat().st_mode & 0o077 == 0


@pytest.mark.heavy(keep=["utf-8-,-\\n"])
@pytest.mark.parametrize(("encoding", "separator", "end"), [("utf-8", ",", "\n"), ("utf-16", "\t", "\r\n")])
def test_erasure_leaves_no_name_and_touches_nobody_else(street: Path, encoding: str, separator: str, end: str) -> None:
    def saved(rows: list[list[str]]) -> bytes:
        with file.open("w", encoding=encoding, newline="") as stream:
            csv.writer(stream, delimiter=separator, lineterminator=end).writerows(rows)
        return file.read_bytes()

    file, others = street / "customers.csv", page_of(street, 4).read_bytes()
    rows = list(csv.reader(file.read_text("utf-8").splitlines(keepends=True)))
    after, before = saved([["C2", "", "", *row[3:]] if row[0] == "C2" else row for row in rows]), saved(rows)
    assert "still supplied" in gridaccord("customer", "erase", street, "C2b", "--yes").err
    assert "has no customer 'C9'" in gridaccord("customer", "erase", street, "C9", "--yes").err
    assert f"would erase {page_of(street, 3)}" in gridaccord("customer", "erase", street, "C2").out
    assert file.read_bytes() == before
    assert "C2 still owes 16.37 EUR" in gridaccord("customer", "erase", street, "C2", "--yes").err
    assert file.read_bytes() == after
    assert not any(one["new"] for one in gridaccord("invoice", street, "--month", MONTH, "--json").json["invoices"])
    assert not any(b"Former Tenant" in one.read_bytes() for one in street.rglob("*") if one.is_file())
    assert not list(street.glob("invoices/*/*-C2.html"))
    assert (page_of(street, 4).read_bytes(), len(accounting(street))) == (others, 6)
    assert "was erased" in gridaccord("customer", "link", street, "C2").err


@pytest.mark.slow
def test_a_lost_secret_is_noticed_and_has_a_remedy(street: Path) -> None:
    before = gridaccord("customer", "link", street, "C1", "--qr", street / "code.png").out.strip()
    assert f'href="{before}"' in page_of(street, 2).read_text("utf-8")
    assert (street / "code.png").read_bytes().startswith(b"\x89PNG")
    (street / "links.key").unlink()
    assert "--all --replace" in gridaccord("customer", "link", street, "C1").err
    lines = gridaccord("customer", "link", street, "--all", "--replace").out.splitlines()
    links = dict(line.split("\t") for line in lines)
    assert len({before, *links.values()}) == 5
    assert gridaccord("customer", "link", street, "C1").out.strip() == links["C1"]
