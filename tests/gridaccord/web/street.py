"""A folder with the invoices of February 2025. Its energies are constant, so that all figures follow by hand.

M1 takes 0.5 kWh in each hour. M2 takes 0.2 kWh, and 0.3 kWh under its new tenant from the 15th on; from 10:00 to 14:00
it takes nothing, and gives 1 kWh. M3 is not in the community. It takes 0.1 kWh, and its file lacks six hours at first.
"""

from __future__ import annotations

import re
from datetime import datetime, timedelta
from pathlib import Path

from tests.gridaccord.support import gridaccord

MARKUP = '</script><img src=x onerror=hacked=1> data-figure="total"'
MONTH, FIRST = "2025-02", datetime.fromisoformat("2025-02-01T00:00+01:00")
ODD_ID = "<b>3 data-figure="
_TARIFFS = """currency: EUR
time_zone: Europe/Vienna
vat_percent: 20
supplier: {name: "Sun <i>& Co", address: "Hauptplatz 1, 8010 Graz", vat_id: ATU12345678, iban: AT611904300234573201}
web_address: http://127.0.0.1:7400
tariffs:
  home: {per_kwh: [{from: "07:00", until: "22:00", price: 0.31}, {price: 0.19}], feed_in_per_kwh: 0.07, per_day: 0.25}
communities:
  <u>street: {key: by_use, buy_per_kwh: 0.14, sell_per_kwh: 0.11}
"""
_CUSTOMERS = f"""customer,name,address,meter,tariff,community,from,until
C1,"{MARKUP.replace('"', '""')}",,M1,home,<u>street,2025-02-01,
C2,Former Tenant,"Mühlgasse 2
8010 Graz",M2,home,<u>street,2025-02-01,2025-02-15
C2b,New Tenant,"Mühlgasse 2
8010 Graz",M2,home,<u>street,2025-02-15,
{ODD_ID},=HYPERLINK(1),,M3,home,,2025-02-01,
"""


def _write_meter(folder: Path, meter: str, *, has_gap: bool = False) -> None:
    lines = ["start,end,import kWh,export kWh"]
    for start in (FIRST + timedelta(hours=hour) for hour in range(28 * 24)):
        is_missing = start.day == 10 and start.hour < 6
        of_m2 = (0, 1) if 10 <= start.hour < 14 else (0.2 if start.day < 15 else 0.3, 0)
        taken, given = {"M1": (0.5, 0), "M2": of_m2, "M3": (2 if is_missing else 0.1, 0)}[meter]
        if not (has_gap and is_missing):
            lines.append(f"{start.isoformat()},{(start + timedelta(hours=1)).isoformat()},{taken:.2f},{given:.2f}")
    (folder / "meters" / f"{meter}.csv").write_text("\n".join(lines) + "\n", encoding="utf-8")


def invoiced_street(folder: Path, *options: str | Path) -> Path:
    """Write the files, and issue the invoices 1 (of M3), 2 (C1), 3 (C2) and 4 (C2b). Then C1 pays 40."""
    (folder / "meters").mkdir(parents=True)
    (folder / "tariffs.yaml").write_text(_TARIFFS, encoding="utf-8")
    (folder / "customers.csv").write_text(_CUSTOMERS, encoding="utf-8")
    for meter in ("M1", "M2", "M3"):
        _write_meter(folder, meter, has_gap=meter == "M3")
    assert len(gridaccord("invoice", folder, "--month", MONTH, "--json", *options).json["invoices"]) == 4
    (folder / "payments.csv").write_text("customer,date,amount,reference\nC1,2025-03-05,40.00,a\n", encoding="utf-8")
    assert gridaccord("invoice", folder, "--month", MONTH).code == 0
    return folder


def corrected(folder: Path) -> Path:
    """Deliver the missing hours of M3. This gives the credit note 5 and the invoice 6."""
    _write_meter(folder, "M3")
    assert len(gridaccord("invoice", folder, "--month", MONTH, "--json").json["credit_notes"]) == 1
    return folder


def page_of(folder: Path, number: int) -> Path:
    (page,) = folder.glob(f"invoices/{MONTH}/{number:06}-*.html")
    return page


def link_on(folder: Path, number: int, server: str) -> str:
    """Return the link on an invoice, for the server of a test."""
    (path,) = set(re.findall(r'href="http://127.0.0.1:7400(/[^"]+)"', page_of(folder, number).read_text("utf-8")))
    return f"{server}{path}"
