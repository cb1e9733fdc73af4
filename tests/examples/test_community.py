"""The households of the community pay what its README says. All amounts follow from the meters and the prices."""

from __future__ import annotations

from pathlib import Path

import pandas as pd
import pytest

from tests.examples.page_law import broken_laws
from tests.examples.support import by_interval, proves, series, table, text_of
from tests.gridaccord.test_report import in_a_browser

pytestmark = pytest.mark.slow

WALK = ["examples/community/README"]
ANNOUNCED = {"stored.value": "It warns that its total cost is an estimate"}
TEXT = text_of(*WALK)


@pytest.fixture
def bills(walked: Path) -> pd.DataFrame:
    return table(walked / "community", "bills")


def paid_eur(walked: Path, contract: str) -> pd.DataFrame:
    """Return what each payer has paid under a contract in each interval."""
    payments = table(walked / "community", "contracts")
    return by_interval(payments[payments.contract == contract], "paid_eur", of="payer").fillna(0)


def of_households(bills: pd.DataFrame, groups: str, column: str) -> pd.DataFrame:
    return by_interval(bills[bills.resource.str.match(f"load-({groups})-")], column, of="owner")


@proves("community/day.yaml")
def test_each_household_of_the_town_pays_110_whatever_the_price(walked: Path, bills: pd.DataFrame) -> None:
    used_mwh = -of_households(bills, "ash", "metered_mwh").sum()
    cost_eur = paid_eur(walked, "tariff of the town").sum() - of_households(bills, "ash", "credit_eur").sum()
    assert len(used_mwh) == 140
    assert used_mwh.min() > 0
    assert cost_eur.to_dict() == pytest.approx((110 * used_mwh).to_dict(), abs=1e-4)


def test_the_owner_of_the_wind_turbine_gets_the_fixed_price(walked: Path, bills: pd.DataFrame) -> None:
    mast = bills[bills.resource == "unit-mast"]
    payments = table(walked / "community", "contracts").query("contract == 'wind for the town'")
    assert set(payments.payee) == set(mast.owner)
    wind_mwh = 4 * series("community/grid")["available:mast"].sum()
    assert mast.credit_eur.sum() + payments.paid_eur.sum() == pytest.approx(70 * wind_mwh, abs=1e-4)


def test_neighbours_share_their_solar_energy_at_50(walked: Path, bills: pd.DataFrame) -> None:
    """Buyers and sellers each have the same part of their energy shared. The contract replaces the market's price."""
    metered_mwh = of_households(bills, "elm|oak", "metered_mwh")
    given_mwh = metered_mwh.clip(lower=0)
    taken_mwh = -metered_mwh.clip(upper=0)
    shared_mwh = given_mwh.sum(axis=1).clip(upper=taken_mwh.sum(axis=1))
    bought_mwh, sold_mwh = (mwh.mul(shared_mwh / mwh.sum(axis=1), axis=0).fillna(0) for mwh in (taken_mwh, given_mwh))
    expected_eur = ((bought_mwh - sold_mwh) * (50 - of_households(bills, "elm|oak", "lmp_eur_per_mwh"))).sum()
    assert len(expected_eur) == 24 + 36
    # The chain rounds each share down to whole Wh.
    assert paid_eur(walked, "village-green").sum().to_dict() == pytest.approx(expected_eur.to_dict(), abs=1e-3)
    assert f"elm-001 village-green {expected_eur['elm-001']:.2f}" in TEXT
    assert sold_mwh["elm-001"].sum() > bought_mwh["elm-001"].sum()


def test_the_event_pays_100_for_each_mwh_below_the_evening_before(walked: Path, bills: pd.DataFrame) -> None:
    """The premium is for at most 1 kW in four hours."""
    used_mwh = -of_households(bills, "ash", "metered_mwh")
    before_mwh = used_mwh.iloc[4]
    saved_mwh = before_mwh - used_mwh.iloc[10]
    premium_eur = 100 * saved_mwh.clip(0, 0.004)
    responses = table(walked / "community", "responses").set_index("customer")
    assert responses.premium_eur.to_dict() == pytest.approx(premium_eur.to_dict(), abs=1e-6)
    price = of_households(bills, "ash", "lmp_eur_per_mwh").iloc[10]
    assert f"saved_eur {saved_mwh @ price:.3f} premium_eur {premium_eur.sum():.3f}" in TEXT
    assert f"use {100 * saved_mwh.sum() / before_mwh.sum():.0f} % less" in TEXT


def test_one_price_is_better_for_the_first_household(bills: pd.DataFrame) -> None:
    used_mwh = -of_households(bills, "ash", "metered_mwh")["ash-001"]
    one_price_eur = 110 * used_mwh.sum()
    two_prices_eur = used_mwh @ ([70, 70, 140, 140, 140, 70] * 2)
    assert f"bravo {one_price_eur:.2f} ... two prices: ash-001 pays bravo {two_prices_eur:.2f}" in TEXT
    assert one_price_eur < two_prices_eur


@in_a_browser
def test_the_pages_keep_the_law(walked: Path) -> None:
    assert broken_laws(walked) == []
