"""Small folders for tests of prices. By default, A takes 0.5 kWh in each hour of January 2025. P only exports."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

from tests.gridaccord.retail.invoices.support import invoice

VIENNA = ZoneInfo("Europe/Vienna")
JANUARY = "2025-01"
HEAD = "currency: EUR\ntime_zone: Europe/Vienna\n"


def hours(first="2025-01-01", until="2025-02-01"):
    start, end = (datetime.fromisoformat(day).replace(tzinfo=VIENNA).astimezone(UTC) for day in (first, until))
    return [(start + timedelta(hours=hour)).astimezone(VIENNA) for hour in range((end - start) // timedelta(hours=1))]


def table(columns, value_at, times=None):
    return "\n".join([f"start,{columns}", *(f"{at:%Y-%m-%d %H:%M},{value_at(at)}" for at in times or hours())]) + "\n"


def write_tariff(folder, home, more="", vat="20"):
    (folder / "tariffs.yaml").write_text(f"{HEAD}vat_percent: {vat}\ntariffs:\n  home: {home}\n{more}", "utf-8")


def write_folder(folder, home, more="", vat="20", customers=("A,M1,home,,2025-01-01",), **meters):
    write_tariff(folder, home, more, vat)
    rows = (f"{row},{row.startswith('P,')}" for row in customers)
    (folder / "customers.csv").write_text("\n".join(["customer,meter,tariff,community,from,only_exports", *rows, ""]))
    (folder / "meters").mkdir(exist_ok=True)
    for meter, text in ({"M1": table("import usage kWh", lambda at: 0.5)} | meters).items():
        (folder / f"meters/{meter}.csv").write_text(text, "utf-8")


def only_invoice(folder, period=JANUARY, *options):
    (document,) = invoice(folder, period, *options).json["invoices"]
    return document


def warnings_of(ran):
    return "\n".join(ran.json["warnings"])
