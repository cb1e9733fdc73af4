"""A battery that fills a limit sets the price, although a market finds losses and voltages only to a tolerance."""

import pandas as pd
import pytest

import gridaccord as ga
from benchmarks.values.markets import write_markets
from tests.gridaccord.markets.support.markets import market_of, rows
from tests.gridaccord.markets.support.store_markets import STORE_COLUMNS

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]
CENT = 0.01
KEYS = {
    "voltage": {"voltage": True},
    "losses": {"losses": True},
    "both": {"voltage": True, "losses": True},
    "bidding": {"voltage": True, "bid_in_parent": ["village"]},
}


def lane(grid_prices, initial_mwh, demand_mw=0, *, impedance_pu=0.001, rating_mw=0.1):
    """Return a battery of 150 kW and 150 kWh behind a cable. An engine beside it costs 300."""
    units = {"plant": ("grid", "gas", 0, 20, 0, 100), "engine": ("lane", "oil", 0, 1, 0, 300)}
    series = {"marginal_cost:plant": grid_prices, "demand:grid": 10, "demand:lane": demand_mw}
    lines = {"cable": ("grid", "lane", impedance_pu, rating_mw)}
    market = market_of({"grid": "north", "lane": "village"}, units, series, lines)
    tables = {
        "system": pd.DataFrame({"key": ["base_mva"], "value": [1]}),
        "branches": market.tables["branches"].assign(resistance_pu=impedance_pu),
        "stores": rows(STORE_COLUMNS, shed=("lane", 0.15, initial_mwh, 0.15, 0.15, 1, 1)),
        "ac/buses": pd.DataFrame({"min_voltage_pu": 0.95, "max_voltage_pu": 1.05}, ["grid", "lane"]),
        "ac/units": pd.DataFrame({"voltage_pu": 1}, ["plant"]),
    }
    return market.with_tables(**tables).with_keys(devices={"flexible_share": 0})


def check_sale(result, keys):
    """The last kWh leaves the lane at 50 kW and gets 120. With losses, 2 * 0.001 * 0.05 of it does not arrive."""
    price = 120 * (1 - 2 * 0.001 * 0.05 * ("losses" in keys))
    assert result.prices["lane"].tolist() == pytest.approx([price] * 2, abs=CENT)
    assert result.prices["lane"] @ result.dispatch["storage-shed"] == pytest.approx(18, abs=CENT)


@pytest.mark.parametrize("keys", KEYS.values(), ids=KEYS)
def test_a_battery_that_fills_its_cable_gets_the_price_of_its_last_sale(keys):
    result = lane([200, 120], 0.15).with_keys(**keys).study().simulate()
    check_sale(result, keys)
    assert result.dispatch["storage-shed"].sum() == pytest.approx(0.15, abs=3e-6)


def test_a_run_verifies_that_price(tmp_path):
    check_sale(lane([200, 120], 0.15).with_keys(**KEYS["both"]).run(tmp_path), KEYS["both"])


def test_a_bidding_feeder_with_losses_has_that_price_too():
    """Its curve has few points, which miss the marginal losses of 0.012."""
    result = lane([200, 120], 0.15).with_keys(**KEYS["bidding"], losses=True).study().simulate()
    assert result.prices["lane"].tolist() == pytest.approx([119.988] * 2, abs=2 * CENT)
    assert result.prices["lane"] @ result.dispatch["storage-shed"] == pytest.approx(18, abs=CENT)


@pytest.mark.parametrize("limit", [{}, {"impedance_pu": 0.5, "rating_mw": 1}], ids=["cable", "voltage"])
@pytest.mark.parametrize(
    ("grid_prices", "initial_mwh", "demand_mw", "price"),
    [
        pytest.param([200, 120], 0.15, 0, 120, id="it sells through the limit"),
        pytest.param([120, 200], 0.15, 0, 120, id="it runs empty at the limit"),
        pytest.param([20, 50, 200], 0, [0, 0, 0.2], 50, id="it buys through the limit"),
        pytest.param([50, 20, 200], 0, [0, 0, 0.2], 50, id="it runs full at the limit"),
        pytest.param([50, 20], 0, [0, 0.12], 50, id="it covers the demand beyond the limit"),
    ],
)
def test_both_hours_have_the_price_of_the_hour_without_a_limit(grid_prices, initial_mwh, demand_mw, price, limit):
    result = lane(grid_prices, initial_mwh, demand_mw, **limit).with_keys(voltage=True).study().simulate()
    assert result.prices["lane"].tolist()[:2] == pytest.approx([price] * 2, abs=CENT)


@pytest.mark.heavy(keep=["25"])
@pytest.mark.parametrize("excess_w", [15, 25, 40])
def test_an_unpublished_offer_relieves_a_current_that_is_exceeded_within_the_grain(excess_w):
    """The wind's price lies far below the window of published offers. Many offers near 100 keep it narrow."""
    units = {
        "plant": ("grid", "gas", 0, 2000, 0, 100),
        "wind": ("lane", "wind", 0, 0.2, 0, -500),
        "engine": ("lane", "oil", 0, 0.2, 0, 99),
        **{f"gas{number}": ("grid", "gas", 0, 1, 0, 95 + number / 4) for number in range(40)},
        **{f"engine{number}": ("lane", "oil", 0, 0.01, 0, 98 + number / 40) for number in range(40)},
    }
    given = lane([100, 100], 0)

    def exported_mw(wind_mw):
        series = {"demand:grid": 1000, "available:wind": [0.05, 0.05, wind_mw]}
        market = market_of({"grid": "north", "lane": "village"}, units, series, {"cable": ("grid", "lane", 0.001, 0.1)})
        tables = {name: given.tables[name] for name in ("system", "branches", "ac/buses", "ac/units")}
        result = market.with_tables(**tables).with_keys(voltage=True).study().simulate(coupled=True)
        return result.dispatch.filter(regex="wind|engine").iloc[-1].sum()

    most_mw = exported_mw(0.05)
    assert most_mw == pytest.approx(0.1, abs=2e-5)
    assert exported_mw(most_mw + excess_w / 1e6) == pytest.approx(most_mw, abs=8e-6)


def cut_off_lane(**keys):
    """Return two days of three intervals. The roof fills the battery for free, because the voltage limits its export.

    In the first evening, the battery sells 20 kW at 100. It keeps 80 kWh for the night, in which the lane is cut off.
    """
    units = {"plant": ("grid", "gas", 0, 20, 0, 100), "roof": ("lane", "solar", 0, 0.2, 0, 0)}
    series = {
        "marginal_cost:plant": [50, 50, 100] * 2,
        "available:roof": [0, 0.2, 0] * 2,
        "branch_in_service:cable": [1, 1, 1, 0, 1, 1],
        "demand:grid": 1,
        "demand:lane": 0.01,
    }
    market = market_of({"grid": "north", "lane": "village"}, units, series, {"cable": ("grid", "lane", 0.4, 0.5)})
    tables = {
        "system": pd.DataFrame({"key": ["base_mva"], "value": [1]}),
        "branches": market.tables["branches"].assign(resistance_pu=1),
        "series": market.tables["series"].set_axis(pd.date_range("2030-05-01", periods=6, freq="8h", tz="UTC")),
        "stores": rows(STORE_COLUMNS, shed=("lane", 0.24, 0, 0.03, 0.03, 1, 1)),
        "ac/buses": pd.DataFrame({"min_voltage_pu": 0.9, "max_voltage_pu": 1.05}, ["grid", "lane"]),
        "ac/units": pd.DataFrame({"voltage_pu": 1}, ["plant"]),
    }
    return market.with_tables(**tables).with_keys(devices={"flexible_share": 0}, voltage=True, **keys)


def test_spare_energy_from_the_day_before_leaves_the_water_value_as_it_is():
    result = cut_off_lane(day_ahead=True).study().simulate()
    for prices in (result.day_ahead_prices, result.prices):
        assert prices["lane"].tolist() == pytest.approx([50, 0, 100, 100, 0, 100], abs=CENT)
    assert result.payments["storage-shed"].iloc[3] == pytest.approx(8, abs=CENT)


@pytest.mark.parametrize("keys", [{}, {"commitment": True}, {"day_ahead": True}], ids=str)
def test_the_stated_error_covers_the_watts_that_a_battery_holds_back(keys):
    result = cut_off_lane(**keys).study().simulate()
    excess = (0.02 - result.dispatch["storage-shed"].iloc[2]) * 8 * 100
    assert excess <= sum(result.cost_errors.values()) < excess + CENT


@pytest.mark.heavy(keep=["the feeder takes 28 W less"])
@pytest.mark.parametrize(
    ("seed", "features", "hour", "price"),
    [
        pytest.param(0, "feeder+flexible_demand-commitment", 3, 27.81 / 0.9**2, id="the feeder takes 28 W less"),
        pytest.param(1, "feeder+losses-plain", 1, 41.226, id="the feeder takes 375 W more"),
        pytest.param(1, "cyclic_store+feeder-commitment", 3, 48.32, id="a line limits the last charge"),
    ],
)
def test_a_battery_outside_a_feeder_keeps_its_price_beside_a_voltage_limit(seed, features, hour, price, tmp_path):
    """The battery is below full power, so the price is that of its other trades, with its efficiency."""
    [scenario] = write_markets(tmp_path / "markets", seed, only=f"own/{features}")
    assert ga.Study(scenario).simulate().prices["c"].iloc[hour] == pytest.approx(price, abs=CENT)
