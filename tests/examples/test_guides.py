"""The amounts in the guides on studies follow by hand from the five buses. `test_walks.py` runs the guides."""

from __future__ import annotations

import numpy as np
import pytest
from scipy.optimize import brentq

from tests.docs.pages import PAGES
from tests.examples.five_buses import DEMAND_MW, WIND_MW, cleared, cost_eur
from tests.examples.support import text_of

DISPATCH, PRICES = cleared()
VALLEY_MW = DEMAND_MW.town + DEMAND_MW.ridge - WIND_MW


@pytest.mark.parametrize("guide", ["grid", "units", "investments", "feeders", "python", "clusters"])
def test_each_guide_has_a_plot(guide: str) -> None:
    assert "](../pictures/" in PAGES[f"guides/{guide}"].read_text(encoding="utf-8")


def test_under_n_1_the_weaker_tie_line_limits_the_import() -> None:
    text = text_of("guides/grid")
    coast_mw = DEMAND_MW.mill.iloc[0] + DEMAND_MW.lake.iloc[0]
    assert f"production cost {22 * (coast_mw + 50) + 64 * (VALLEY_MW.iloc[0] - 50):,.2f} EUR/h" in text
    assert f"shed {DEMAND_MW.town.iloc[0] - WIND_MW.iloc[0] - 70:.3f} MW" in text


def test_the_uplift_covers_each_hour_at_the_minimum_and_the_start() -> None:
    for hours in (2, 4):
        assert f"uplift {hours * 30 * (64 - 22) + 400:,.2f} EUR" in text_of("guides/units")


def test_the_wind_farm_buys_back_its_shortfall_and_heat_costs_a_third_of_power() -> None:
    text = text_of("guides/units")
    town = PRICES.town.iloc[0]
    assert f"{-(140 - 20) * town:.0f}.0, {-(120 - 10) * town:.0f}.0]" in text
    assert f"LMP of heat {town / 3:.2f}" in text


def test_the_engine_replaces_diesel_up_to_its_second_highest_output() -> None:
    def gain_eur(size_mw: float) -> float:
        return float((64 - 40) * DISPATCH.diesel.clip(upper=size_mw).sum() - 58_400 * 6 / 8760 * size_mw)

    text = text_of("guides/investments")
    best_mw = DISPATCH.diesel.nlargest(2).iloc[1]
    assert str([float(round(gain_eur(size_mw))) for size_mw in range(0, 175, 25)]) in text
    assert f"unit engine 0 MW {best_mw:.1f} MW" in text
    assert f"total cost {cost_eur(DISPATCH) - gain_eur(best_mw):,.0f} EUR" in text


def test_the_valley_alone_is_short_whenever_diesel_fails() -> None:
    assert VALLEY_MW.between(0, 260).all()
    assert f"0.2 × {VALLEY_MW.sum():.0f} = {0.2 * VALLEY_MW.sum():.0f} MWh" in text_of("guides/investments")  # noqa: RUF001


def test_the_last_farm_gives_what_lifts_the_lane_to_its_limit() -> None:
    shared_pu = (2 + 0.5j) * np.minimum.outer([1, 2, 3], [1, 2, 3])

    def rise_pu(last_mw: float) -> float:
        voltage_pu = np.ones(3, complex)
        for _ in range(20):
            voltage_pu = 1 + shared_pu @ np.conj(np.array([0.5, 0.5, last_mw]) / 100 / voltage_pu)
        return abs(voltage_pu[-1]) - 1

    assert f"MW: [0.5, 0.5, {brentq(lambda mw: rise_pu(mw) - 0.05, 0, 0.5):.2f}]" in text_of("guides/feeders")


def test_a_small_mark_up_loses_no_sales_and_redispatch_buys_the_diesel_that_zones_leave_out() -> None:
    text = text_of("guides/python")
    assert f" 8 {8 * DISPATCH.steam.sum():.0f} 0 " in text
    for_each_limit = [(DISPATCH.diesel - (VALLEY_MW - mw).clip(lower=0)).sum() * (64 - 22) for mw in (120, 110)]
    assert "redispatch_cost 0 {:.0f} {:.0f} ".format(*for_each_limit) in text
