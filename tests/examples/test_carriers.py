"""The prices of the examples with several carriers follow from the efficiencies of their converters."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.examples.page_law import broken_laws
from tests.examples.support import by_interval, proves, series, simulated, table, text_of
from tests.gridaccord.test_report import in_a_browser, opened

pytestmark = pytest.mark.slow

WALK = ["examples/carriers/README", "examples/five_carriers/README"]
ANNOUNCED = {"stored.value": "the run warns that its total cost is an estimate"}
TEXT = text_of(*WALK)


@proves("carriers/day.yaml")
def test_the_first_hour_of_three_carriers_is_billed_as_worked_out(walked: Path) -> None:
    """The combined plant burns its 150 MW of gas. The heat pump makes the rest of the heat, and coal of the power."""
    pump_mw = (88 - 0.45 * 150) / 3.2
    boiler_mw = 33 / 0.98
    coal_mw = 104 + 72 + 56 + pump_mw + boiler_mw - 200 - 0.40 * 150
    expected_eur = {
        "unit-coal": 58 * coal_mw,
        "unit-wind": 58 * 200,
        "unit-lng": 30 * (25 + 10 + 150),
        "load-town-heat": -88 * 58 / 3.2,
        "load-mill-heat": -33 * 58 / 0.98,
        "converter-chp": 150 * (0.40 * 58 + 0.45 * 58 / 3.2 - 30),
        "converter-heat-pump": 0,
    }
    paid_eur = by_interval(table(walked / "results/carriers", "bills"), "paid_micro").iloc[0] / 1e6
    assert paid_eur[list(expected_eur)].to_dict() == pytest.approx(expected_eur, abs=0.01)
    assert paid_eur.sum() == pytest.approx(0, abs=0.01), "no line is full, so there is no rent"
    assert f"demand-weighted average {(88 * 58 / 3.2 + 33 * 58 / 0.98) / (88 + 33):.2f}" in TEXT
    assert f"heat-pump (town-town-heat) {3.2 * pump_mw:.1f} MW" in TEXT


def test_the_added_converters_run_at_their_limits() -> None:
    pump_mw = 15 * 3.2
    for line in (f"town-heat) {88 - pump_mw:.1f} MW", f"town-heat) {pump_mw:.1f} MW", f"mill-heat) {8 * 3:.1f} MW"):
        assert line in TEXT


@proves("five_carriers/winter.yaml")
def test_a_windy_winter_night_has_the_prices_of_its_converters(walked: Path) -> None:
    """Wind costs 1 and gas 36. Boilers make the last heat, wells the town's water, and desalination the city's."""
    prices = table(walked / "results/week", "carriers").groupby(["region", "carrier"]).price_eur_per_unit.first()
    expected = {
        ("city", "electricity"): 1,
        ("city", "gas"): 36,
        ("valley", "gas"): 36 / 0.99,
        ("town", "heat"): 36 / 0.92,
        ("town", "water"): (1 + 100) / 1400,
        ("city", "water"): (1 + 50) / 250,
    }
    assert prices[list(expected)].to_dict() == pytest.approx(expected, rel=1e-5)
    paid_eur = by_interval(table(walked / "results/week", "bills"), "paid_micro") / 1e6
    gas_mw = series("five_carriers/winter")["demand:valley-gas"].iloc[:2]
    assert list(paid_eur["load-valley-gas"]) == pytest.approx(list(-gas_mw * 36 / 0.99), abs=0.01)


@in_a_browser
def test_the_report_draws_the_flows_and_the_stores(walked: Path, tmp_path: Path) -> None:
    text, complaints = opened(walked / "results/week/report.html", tmp_path)
    assert complaints == []
    assert all(f'aria-label="{chart}' in text for chart in ("flows of energy", "price of water", "level of "))


@proves("five_carriers/summer.yaml")
def test_in_summer_gas_plants_set_the_price_and_each_carrier_has_a_store() -> None:
    """Gas costs 29. The combined cycle turns 56 % of it into power, and costs 2 for each MWh of gas."""
    result = simulated("five_carriers/summer.yaml", {"stored_value": "the total cost is an estimate"}, intervals=24)
    assert result.prices.terminal.to_numpy() == pytest.approx(29)
    is_marginal = result.dispatch.filter(like="combined-cycle").iloc[:, 0].abs().between(1, 219)
    assert is_marginal.any()
    assert result.prices.harbour[is_marginal].to_numpy() == pytest.approx((29 + 2) / 0.56)
    assert len(result.stored.columns) == 5


@in_a_browser
def test_the_pages_keep_the_law(walked: Path) -> None:
    assert broken_laws(walked) == []
