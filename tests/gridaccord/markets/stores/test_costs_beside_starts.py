"""A battery can cover a peak of 5 MW, and so avoid a start that costs 5,000."""

import pytest

from tests.gridaccord.markets.support.markets import hourly, market_of, rows

pytestmark = pytest.mark.filterwarnings("ignore")
COAL = {"coal": ("a", "coal", 0, 105, 1, 20)}
GAS = {"gas": ("a", "gas", 30, 60, 0.4, 23)}
STORE_COLUMNS = ["bus", "max_mwh", "charge_mw", "discharge_mw", "charge_efficiency", "discharge_efficiency"]
OPTIMUM = 20 * (405 + 5 / 0.81)
KEYS = pytest.mark.parametrize("key", ["commitment", "day_ahead"])
WEAR = {"discharge_per_mwh:battery": 0.01}


def without_battery(series):
    return market_of({"a": "town"}, COAL | GAS, {"demand:a": [100, 100, 110, 100], **series}, starts={"gas": 5000})


def town(series):
    return without_battery(series).with_tables(stores=rows(STORE_COLUMNS, battery=("a", 20, 10, 10, 0.9, 0.9)))


def cost_of(market, key):
    return market.with_keys(**{key: True}).study().simulate().totals["total_cost"]


@KEYS
@pytest.mark.parametrize(
    ("series", "extra"),
    [
        ({}, 0),
        (WEAR, 0.01 * 5),
        ({"charge_per_mwh:battery": 0.01}, 0.01 * 5 / 0.81),
        ({"charge_efficiency:battery": [0.9, 0.9, 0.9, 0.89]}, 0),
        ({"max_mwh:battery": [20, 20, 20, 1]}, 0),
    ],
)
def test_a_cent_costs_a_cent_for_each_mwh_and_an_idle_hour_changes_nothing(series, extra, key):
    assert cost_of(town(series).with_keys(strict=True), key) == pytest.approx(OPTIMUM + extra, abs=0.002)


@KEYS
def test_a_battery_with_solar_panels_saves_the_start(key):
    battery = {"name": "roof", "bus": "a", "power_mw": 10, "energy_mwh": 20, "initial": 0, "efficiency": 0.81}
    market = without_battery({}).with_keys(batteries=[battery | {"solar_mw": 1}])
    assert cost_of(market, key) == pytest.approx(20 * (3 * 99 + 105 + 4 / 0.81), abs=0.002)


@KEYS
def test_a_plant_with_a_heat_tank_saves_the_start(key):
    plant = {
        "name": "works",
        "bus": "a",
        "power_mw": 10,
        "fuel_per_mwh": 20,
        "tank_mwh": 1,
        "initial": 0,
        "drawn_mw": 0,
    }
    assert cost_of(without_battery({}).with_keys(chp_plants=[plant]), key) == pytest.approx(
        20 * 405 + 50 * 5, abs=0.002
    )


@pytest.mark.slow
def test_chains_accept_the_plan_of_a_battery_with_wear(tmp_path):
    run = town(WEAR).with_keys(day_ahead=True, strict=True).run(tmp_path)
    assert run.totals["production_cost_eur"] == pytest.approx(OPTIMUM + 0.05, abs=0.01)


@KEYS
def test_a_pumped_reservoir_spills_to_take_the_minimum_of_a_unit(key):
    market = market_of({"a": "town"}, {"coal": ("a", "coal", 40, 100, 1, 20)}, {"demand:a": [30, 30, 90]})
    tables = {
        "stores": rows([*STORE_COLUMNS, "inflow_mw"], lake=("a", 20, 10, 10, 1, 1, 15)),
        "commitment/units": rows(["must_run"], coal=(True,)),
    }
    result = market.with_tables(**tables).with_keys(**{key: True}).study().simulate()
    assert result.dispatch["coal"].tolist() == pytest.approx([40, 40, 80], abs=1e-4)
    assert result.prices["a"].tolist() == pytest.approx([0, 0, 20], abs=0.01)


@KEYS
def test_heat_that_is_left_over_does_not_lower_the_price(key):
    plant = {
        "name": "works",
        "bus": "a",
        "power_mw": 20,
        "fuel_per_mwh": 40,
        "tank_mwh": 50,
        "initial": 0,
        "drawn_mw": 0,
    }
    result = without_battery({}).with_keys(chp_plants=[plant], **{key: True}).study().simulate()
    assert result.prices["a"].tolist() == pytest.approx([20, 20, 100, 20], abs=0.01)


@pytest.mark.heavy(keep=["1-commitment", "0.001234-commitment"])
@KEYS
@pytest.mark.parametrize("size", [1, 0.001234])
def test_a_line_that_fills_a_store_for_the_next_day_has_a_price(key, size):
    """The first day has 17 hours. Each MWh that the full line brings replaces 0.9 MWh of oil on the next day."""
    units = {"coal": ("a", "coal", 0, 100 * size, 0, 20), "oil": ("b", "oil", 0, 100 * size, 0, 80)}
    series = {"demand:a": [30 * size] * 30, "demand:b": [0] * 20 + [50 * size] * 10}
    market = market_of({"a": "A", "b": "B"}, units, series, {"ab": ("a", "b", 0.1, 10 * size)}, {"coal": 10 * size})
    market = market.with_tables(stores=rows(STORE_COLUMNS, battery=("b", 1000 * size, 50 * size, 50 * size, 0.9, 1)))
    result = market.with_keys(devices={"flexible_share": 0}, **{key: True}).study().simulate()
    assert result.prices["b"].tolist() == pytest.approx([72] * 20 + [80] * 10, abs=0.01)


def evening_peak(demand_mw):
    """Coal just suffices beside the battery, so any price from 20 to 60 is optimal. A stored MWh costs 20 / 0.8."""
    units = {"coal": ("a", "coal", 0, 100, 0, 20), "gas": ("a", "gas", 0, 100, 0, 60)}
    market = market_of({"a": "A"}, units, {"demand:a": demand_mw, "available:gas": 100})
    market = market.with_tables(stores=rows(STORE_COLUMNS, battery=("a", 100, 50, 50, 0.8, 1)))
    return market.with_keys(devices={"flexible_share": 0})


@pytest.mark.slow
def test_a_store_remembers_the_cost_of_its_energy_after_a_forecast_error():
    market = evening_peak([50, 120, 110, 50]).with_tables(actual=hourly({"available:gas": [100, 90, 90, 90]}))
    prices = market.with_keys(day_ahead=True).study().simulate().prices
    assert prices["a"].tolist() == pytest.approx([20, 25, 25, 20], abs=0.01)


@pytest.mark.slow
def test_a_store_remembers_the_cost_of_its_energy_after_midnight():
    prices = evening_peak([50] * 17 + [120, 110, 50]).with_keys(commitment=True).study().simulate().prices
    assert prices["a"].tolist() == pytest.approx([20] * 17 + [25, 25, 20], abs=0.01)
