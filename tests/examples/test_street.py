"""Each invoice of the street follows from its meter files and its tariff."""

from __future__ import annotations

import re
from pathlib import Path

import pandas as pd
import pytest

from tests.examples.support import EXAMPLES, proves, text_of

pytestmark = pytest.mark.slow

WALK = ["guides/invoices"]
ANNOUNCED = {
    "this permission was revoked": "error: this permission was revoked",
    "this link is no longer valid": "error: this link is no longer valid",
    "C2 still owes 18.29 EUR": "warning: C2 still owes 18.29 EUR",
}
METERS = {"C1": "M1", "C2": "M2", "C2b": "M2", "C3": "M3", "C4": "M4", "C5": "M5"}
NEIGHBOURS = ["M1", "M2", "M3", "M4"]


def hourly_kwh(meter: str) -> pd.DataFrame:
    """Return the import and export of each hour, by its local start."""
    file = EXAMPLES / "street" / "meters" / f"{meter}.csv"
    rows = pd.read_csv(file, index_col=0, **({"sep": ";", "decimal": ","} if meter in ("M2", "M5") else {}))
    kwh = rows.iloc[:, -2:].set_axis(["taken", "given"], axis=1).set_axis(pd.to_datetime(rows.index.str[:16]))
    return kwh.diff().shift(-1).dropna() if meter == "M3" else kwh


@proves("street/tariffs.yaml")
def test_each_invoice_has_the_total_that_follows_by_hand(walked: Path) -> None:
    hours = pd.concat({meter: hourly_kwh(meter) for meter in set(METERS.values())}, axis=1).swaplevel(axis=1)
    shared_kwh = hours.given[NEIGHBOURS].sum(axis=1).clip(upper=hours.taken[NEIGHBOURS].sum(axis=1))
    bought_kwh, sold_kwh = (
        kwh.mul(shared_kwh / kwh.sum(axis=1), axis=0).fillna(0).assign(M5=0)
        for kwh in (hours.taken[NEIGHBOURS], hours.given[NEIGHBOURS])
    )
    grid_price = [0.29 if 6 <= hour < 22 else 0.18 for hour in hours.index.hour]
    charges_eur = (hours.taken - bought_kwh).mul(grid_price, axis=0) + 0.15 * bought_kwh + 0.30 / 24
    credits_eur = 0.06 * (hours.given - sold_kwh) + 0.12 * sold_kwh
    total_eur = 1.2 * charges_eur - credits_eur

    documents = pd.read_csv(walked / "street/invoices/invoices.csv")
    assert len(documents) == 6 + 2 * 2 + 5, "June, the corrections for both tenants, and July"
    for row in documents.itertuples():
        sign = -1 if row.type == "credit_note" else 1
        expected_eur = sign * total_eur.loc[row.first_day : row.last_day, METERS[row.customer]].sum()
        # Each line and the VAT are rounded to cents.
        assert row.total == pytest.approx(expected_eur, abs=0.03), row
    assert list(documents.query("customer == 'C2'").last_day) == ["2025-06-15", "2025-06-15", "2025-06-19"]


@proves("street/sales")
def test_the_guides_debit_follows_from_the_meter_files() -> None:
    """The walk compares the same lines with the output of the commands."""
    hours = pd.concat({house: hourly_kwh(f"M{house}").loc["2025-06"] for house in range(1, 6)}, axis=1).swaplevel(
        axis=1
    )
    roof_kwh = hours.given[4].clip(upper=hours.taken[5])
    left_kwh = pd.DataFrame({2: hours.given[2], 4: hours.given[4] - roof_kwh}).loc["2025-06-10":]
    used_kwh = hours.taken[[1, 3]].loc["2025-06-10":]
    part = 1 / left_kwh.sum(axis=1).clip(lower=used_kwh.sum(axis=1))
    sales = [
        (seller, buyer, (left_kwh[seller] * used_kwh[buyer] * part).sum(), 14) for seller in (2, 4) for buyer in (1, 3)
    ]
    sales.append((4, 5, roof_kwh.sum(), 15))

    def lines_cents(traded: list[tuple[float, int]], whole_kwh: float, tariff_cents: int) -> int:
        rest_kwh = whole_kwh - sum(kwh for kwh, _ in traded)
        return sum(round(kwh * cents) for kwh, cents in (*traded, (rest_kwh, tariff_cents)))

    totals_eur = []
    for house in range(1, 6):
        taken_kwh = hours.taken[house].sum()
        charges = lines_cents([sale[2:] for sale in sales if sale[1] == house], taken_kwh, 22) + round(8 * taken_kwh)
        credits = lines_cents([sale[2:] for sale in sales if sale[0] == house], hours.given[house].sum(), 6)
        totals_eur.append((round(1.2 * charges) - credits) / 100)
    guide = text_of(*WALK).partition("## Let neighbours trade")[2]
    assert [*map(float, re.findall(r" C\d(?: [\d.]+){3} ([\d.]+)", guide))] == totals_eur
    assert f"debits-0001.xml: {sum(totals_eur):.2f} EUR" in guide


@proves("street/neighbours")
def test_the_readme_shows_the_totals_of_the_neighbours_that_follow_by_hand() -> None:
    """`test_neighbours.py` compares the same lines with the output of live nodes."""
    seller, buyer = (hourly_kwh(meter).loc["2025-06"] for meter in ("M4", "M5"))
    traded_kwh = seller.given.clip(upper=buyer.taken)["2025-06-23 15:00":].sum()
    expected_eur = {
        "C4": 1.2 * 0.30 * seller.taken.sum() - 0.06 * (seller.given.sum() - traded_kwh) - 0.15 * traded_kwh,
        "C5": 1.2 * (0.30 * (buyer.taken.sum() - traded_kwh) + (0.15 + 0.08) * traded_kwh),
    }
    shown = re.findall(r" (C[45])(?: [\d.]+){3} ([\d.]+)", text_of("examples/street/README"))
    assert {customer: float(total) for customer, total in shown} == pytest.approx(expected_eur, abs=0.01)
