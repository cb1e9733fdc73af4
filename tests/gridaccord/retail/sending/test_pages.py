"""Pages and PDFs in each language. PDFium reads the PDFs."""

from __future__ import annotations

import csv
import html
import re
import subprocess
import sys
from pathlib import Path

import matplotlib
import pytest

import gridaccord
from gridaccord.audit import verify
from gridaccord.retail.documents.language import shipped_words
from gridaccord.retail.invoices.customers import read_addresses
from gridaccord_base.diagnostics import restored
from tests.gridaccord.retail.sending.support import NAMES, edit, pdf_text
from tests.gridaccord.web.browser import opened_browser
from tests.gridaccord.web.test_pages import GREEN, RED
from tests.support.diagnostics import raised

EXPECTED = {
    "A": ("Rechnung 1", "1.200,00 EUR", "1. Januar 2025 7.000,000 kWh 1. Februar 2025 11.000,000 kWh", "referenz M-1"),
    "B": ("Facture 2", "En votre faveur 20,00 EUR", "31/01/2025", "7 100,000 kWh", "N° de TVA ATU12345678"),
    "C": ("Invoice 3", "Sun & Co", "by direct debit"),
    "D": ("Total 30.00 EUR Already paid 10.00 EUR To pay 20.00 EUR", "Please pay by"),
}


def page_of(folder: Path, customer: str, month: str = "2025-01") -> Path:
    (page,) = folder.glob(f"invoices/{month}/*-{customer}.html")
    return page


def printed(folder: Path, customer: str, month: str = "2025-01") -> str:
    """Return the words of a PDF, once it has all figures of its verified page but those of single days."""
    page = page_of(folder, customer, month)
    verify.verify(verify.proof_in(page.read_bytes()))
    text = pdf_text(page.with_suffix(".pdf"))
    for figure in re.findall(r' data-figure="(?!day)[^"]+">([^<]+)', page.read_text("utf-8")):
        assert " ".join(html.unescape(figure).split()) in text
    return text


def february(folder: Path, pages: str) -> list[str]:
    edit(folder / "tariffs.yaml", "tariffs:", f"pages: {pages}\ntariffs:")
    return list(map(restored, gridaccord.invoice(folder, "2025-02")["diagnostics"]))


@pytest.mark.parametrize("customer", NAMES)
def test_a_pdf_shows_the_name_and_the_proven_figures(january: Path, customer: str) -> None:
    text = printed(january, customer)
    assert [part for part in (*EXPECTED[customer], " ".join(NAMES[customer].split())) if part not in text] == []
    assert "127.0.0.1" not in text + page_of(january, customer).read_text("utf-8")


@pytest.mark.parametrize("separator", ",;\t")
def test_no_separator_makes_a_name_a_formula(january: Path, separator: str) -> None:
    with (january / "invoices/invoices.csv").open(encoding="utf-8-sig", newline="") as stream:
        (cell,) = (cell for row in csv.reader(stream, delimiter=separator) for cell in row if "=1+1" in cell)
    assert not cell.startswith("=")


def test_the_languages_have_all_phrases() -> None:
    package = Path(gridaccord.__file__).parent
    files = [
        package / "audit/verify.py",
        *package.glob("retail/documents/*.*"),
        *package.glob("retail/sending/*.py"),
    ]
    source = "".join(file.read_text("utf-8") for file in files)
    used = {phrase for _, phrase in re.findall(r"""(?:say|phrase|self)\((["'])(.+?)\1""", source)}
    assert len(used) > 50
    assert {*used, *verify.ITEMS.values()} <= shipped_words("de").keys() == shipped_words("fr").keys()


def forgeries(page: str) -> list[str]:
    """Return German pages with other numbers. All but the first have words that would explain them."""
    return [
        page.replace(">1.200,00 EUR<", ">1,200.00 EUR<"),
        page.replace('"Rechnung"', '"Rechnung 7"').replace(">Rechnung 1<", ">Rechnung 7 1<"),
        re.sub(r"(>\d+)\.(\d{3},)", r"\g<1>0\2", page.replace('mark","."', 'mark","0"')),
        page.replace("{first} bis {last}", "{first}").replace(" bis 31. Januar 2025", ""),
    ]


def test_a_translation_cannot_change_a_number(january: Path) -> None:
    for forged in forgeries(page_of(january, "A").read_text("utf-8")):
        with pytest.raises(verify.Invalid, match="page: "):
            verify.proof_in(forged.encode())


@pytest.mark.slow
def test_a_browser_checks_translated_pages(january: Path, tmp_path: Path) -> None:
    with opened_browser(tmp_path) as browser:
        for customer, verdict in (("A", "Die Zahlen stimmen"), ("B", "Les chiffres"), ("D", "The figures match")):
            browser.open(page_of(january, customer).as_uri())
            browser.wait_for(GREEN, verdict)
        for number, forged in enumerate(forgeries(page_of(january, "A").read_text("utf-8"))):
            (tmp_path / f"{number}.html").write_text(forged, encoding="utf-8")
            browser.open((tmp_path / f"{number}.html").as_uri())
            browser.wait_for(RED, "page: ")


def test_the_latest_address_gets_the_post(tmp_path: Path) -> None:
    rows = "A,New Lane,M2,t,2025-02-01\nA,Old Lane,M1,t,2025-01-01\n"
    (tmp_path / "customers.csv").write_text("customer,address,meter,tariff,from\n" + rows)
    address = read_addresses(tmp_path)["A"]
    assert (address.address, dict(address.places)) == ("New Lane", {"M1": "Old Lane", "M2": "New Lane"})


@pytest.mark.slow
def test_the_sender_has_its_own_texts_and_tax(folder: Path) -> None:
    texts = "opening: <i>Hello, payment: BSB 000-000, feed_in: Exempt, closing: {en: Bye, de: Ade}"
    warnings = february(folder, f"{{title: Tax invoice, tax_name: GST, tax_id_name: ABN, {texts}}}")
    text = printed(folder, "D", "2025-02")
    parts = "Tax invoice 8", "ABN ATU", "GST of 20 %", "<i>Hello", "BSB 000-000", "Bye", "VAT", "Exempt"
    assert [part for part in parts if part not in text] == ["VAT", "Exempt"]
    assert "Exempt" in printed(folder, "B", "2025-02")
    assert any("pages.closing is left out in fr" in warning for warning in warnings)


@pytest.mark.slow
def test_a_user_adds_a_language(folder: Path) -> None:
    with pytest.raises(gridaccord.GridAccordError, match=r"de\.yaml to languages/pl\.yaml"):
        february(folder, "{language: pl}")
    file = folder / "languages/pl.yaml"
    file.parent.mkdir()
    file.write_text('Invoice: Faktura\nTotl: Razem\n"{day} {month} {year}": "{year}-{mm}"\n')
    with pytest.raises(gridaccord.GridAccordError, match=r"pl\.yaml: .* must keep each"):
        gridaccord.invoice(folder, "2025-02")
    edit(file, "{mm}", "{mm}-{dd}")
    result = gridaccord.invoice(folder, "2025-02")
    assert all(invoice["new"] for invoice in result["invoices"])
    assert re.search("1 phrase is on no page.*Totl.*stay English", " ".join(result["warnings"]))
    assert re.search("Faktura 8.*2025-02-01 to 2025-02-28", printed(folder, "D", "2025-02"))


@pytest.mark.slow
def test_a_missing_glyph_is_named_and_a_font_mends_it(folder: Path) -> None:
    edit(folder / "customers.csv", NAMES["D"], "Shop の")
    edit(folder / "customers.csv", NAMES["B"], "בית")
    diagnostics = february(folder, "{fonts: []}")
    assert raised("pdf-not-written", diagnostics)
    warnings = " ".join(diagnostics)
    assert re.search("B.pdf is not written.*right to left.*D.pdf is not written: no font has 'の'", warnings)
    assert len([*folder.glob("invoices/2025-02/*.pdf")]) == 2
    edit(folder / "tariffs.yaml", "[]", f"['{matplotlib.get_data_path()}/fonts/ttf/STIXGeneral.ttf']")
    gridaccord.invoice(folder, "2025-02")
    assert "Shop の" in printed(folder, "D", "2025-02")


@pytest.mark.heavy
def test_a_long_invoice_goes_on_over_pages(folder: Path) -> None:
    levies = ", ".join(f"{{name: Levy {n}, per_kwh: 0.001, from: 2025-02-10, vat_percent: 10}}" for n in range(30))
    edit(folder / "tariffs.yaml", "0.10}", f"0.10, components: [{levies}]}}")
    february(folder, "{}")
    text = printed(folder, "A", "2025-02")
    assert re.search("Levy 0.*Seite 2.*Preis ohne USt.*10 % USt. auf", text)


@pytest.mark.slow
def test_a_draft_has_no_number_and_goes_with_the_final_run(folder: Path) -> None:
    gridaccord.invoice(folder, "2025-02", preview=True)
    (draft,) = folder.glob("drafts/*-D.pdf")
    assert re.search("Do not pay it.*Total 30.00 EUR", pdf_text(draft))
    assert "Invoice 8" not in pdf_text(draft) + draft.with_suffix(".html").read_text("utf-8")
    gridaccord.invoice(folder, "2025-02")
    assert not draft.parent.exists()


@pytest.mark.heavy
def test_without_the_extra_one_line_says_what_to_install(folder: Path) -> None:
    code = "import sys; sys.modules.update(reportlab=None, sepaxml=None); from gridaccord.cli import main; main()"
    for arguments, exit_code in ((["invoice", folder, "--month", "2025-02"], 0), (["send", folder], 1)):
        ran = subprocess.run([sys.executable, "-c", code, *arguments], capture_output=True, text=True)
        assert (ran.returncode, ran.stderr.count("pip install 'gridaccord[invoices]'")) == (exit_code, 1)
    assert {file.suffix for file in folder.glob("invoices/2025-02/*")} == {".html"}
