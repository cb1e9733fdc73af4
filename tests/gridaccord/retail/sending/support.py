"""A folder whose amounts follow by hand: a kWh costs 0.30 with VAT, and one that is sold earns 0.10."""

from __future__ import annotations

import csv
from pathlib import Path

import pypdfium2

IBAN = "DE89370400440532013000"
ODD_NAME = 'Shop;=1+1;x <b>&amp; "Ü", =?utf-8?q?a?=\nBcc: x@example.org'
NAMES = {"A": "Żółć Łąka", "B": "Ελληνικό Σπίτι", "C": ODD_NAME, "D": "Жёлтый дом"}
TARIFFS = """currency: EUR
time_zone: UTC
vat_percent: 20
supplier:
  name: Sun\xa0& Co
  vat_id: ATU12345678
  iban: AT61 1904 3002 3457 3201
  bic: BKAUATWW
  creditor_id: DE98ZZZ09999999999
  email: office@example.org
tariffs:
  home: {per_kwh: 0.25, feed_in_per_kwh: 0.10}
"""


def write_folder(folder: Path) -> Path:
    """In January, A owes 1,200.00, C 60.00 and D 30.00. B gets 20.00. A and C have mandates."""
    (folder / "meters").mkdir()
    (folder / "tariffs.yaml").write_text(TARIFFS, encoding="utf-8")
    details = {
        "A": ("de", "a@example.org", IBAN, "M-1", "2024-12-01"),
        "B": ("fr", "b@example.org", IBAN, "", ""),
        "C": ("", "c@example.org", IBAN, "M-3", "2024-12-01"),
        "D": ("", "", "", "", ""),
    }
    with (folder / "customers.csv").open("w", encoding="utf-8", newline="") as stream:
        stream.write("customer,name,meter,tariff,from,until,language,email,iban,mandate,mandate_date\r\n")
        rows = ((name, NAMES[name], f"M{name}", "home", "2025-01-01", "2025-03-01", *details[name]) for name in NAMES)
        csv.writer(stream).writerows(rows)
    for name, energies_kwh in {"A": (4000, 0), "B": (100, 500), "C": (200, 0), "D": (100, 0)}.items():
        write_meter(folder, name, *energies_kwh)
    return folder


def write_meter(folder: Path, customer: str, bought_kwh: int, sold_kwh: int = 0) -> None:
    rows = (f"2025-0{n + 1}-01T00:00Z,{7000 + n * bought_kwh},{500 + n * sold_kwh}\n" for n in range(3))
    (folder / f"meters/M{customer}.csv").write_text("time,1.8.0 (kWh),2.8.0 (kWh)\n" + "".join(rows))


def edit(file: Path, old: str, new: str) -> None:
    text = file.read_text("utf-8")
    assert old in text
    file.write_text(text.replace(old, new, 1), encoding="utf-8")


def pay(folder: Path, *rows: str) -> None:
    (folder / "payments.csv").write_text("\n".join(("customer,date,amount,reference", *rows)))


def pdf_text(pdf: Path | bytes) -> str:
    """Return the words that PDFium finds in a PDF."""
    return " ".join(
        word for page in pypdfium2.PdfDocument(pdf) for word in page.get_textpage().get_text_range().split()
    )
