"""Roofs fill the transformer of a street for most of a day. Its batteries plan for the prices that the market finds."""

import numpy as np
import pandas as pd
import pytest

from tests.gridaccord.markets.support.markets import market_of, rows
from tests.gridaccord.markets.support.store_markets import STORE_COLUMNS, lost_profits

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.DiagnosticWarning")]


def sunny_street(seed):
    """Return ten houses with roofs behind a transformer of 160 kVA. Four have a battery."""
    random = np.random.default_rng(seed)
    houses = [f"house{number}" for number in range(10)]
    areas = {"grid": "north", "station": "north"} | dict.fromkeys(houses, "north")
    lines = {"transformer": ("grid", "station", 0.23, 0.16)}
    units = {"plant": ("grid", "gas", -50, 50, 0, 50)}
    series = {"marginal_cost:plant": np.repeat([40, 21, 9, 4, 11, 33, 190], 4)}
    sun = np.sin(np.linspace(0.7, 2.9, 28))
    for number, house in enumerate(houses):
        parent = houses[number - 1] if number % 4 else "station"
        lines[house] = (parent, house, 10 ** random.uniform(-3, -1.2), 0.19)
        units[f"roof{number}"] = (house, "solar", 0, 0.03, 0, 0)
        series[f"available:roof{number}"] = (sun * random.uniform(0.02, 0.03)).round(6)
        series[f"demand:{house}"] = random.uniform(0.001, 0.005, len(sun)).round(6)
    sizes_mw = dict(zip(houses[::3], random.uniform(0.02, 0.07, 4).round(3), strict=True))
    stores = {house: (house, 8 * mw, 0, mw, mw, 0.95, 0.95) for house, mw in sizes_mw.items()}
    market = market_of(areas, units, series, lines)
    branches = market.tables["branches"]
    tables = {
        "system": pd.DataFrame({"key": ["base_mva"], "value": [1]}),
        "buses": market.tables["buses"].assign(demand_mw=[0, 0, *[0.003] * len(houses)]),
        "branches": branches.assign(resistance_pu=branches.reactance_pu * [0.4, *[2.5] * len(houses)]),
        "stores": rows(STORE_COLUMNS, **stores),
        "ac/buses": pd.DataFrame({"demand_mvar": 0.001, "min_voltage_pu": 0.9, "max_voltage_pu": 1.1}, houses),
        "ac/units": pd.DataFrame({"voltage_pu": 1}, ["plant"]),
    }
    return market.with_tables(**tables).with_keys(voltage=True, losses=True, commitment=False)


@pytest.mark.heavy(keep=["4"])
@pytest.mark.parametrize("seed", range(5))
def test_batteries_fill_the_transformer_in_the_evening_and_regret_little(seed):
    market = sunny_street(seed)
    result = market.study().simulate()
    assert result.dispatch["plant"][-8:].max() < -0.158
    # Energy comes from a curtailed roof, or from the hours that pay 4. The LMPs have a tolerance of 0.4 % of 190.
    batteries = market.tables["stores"].index
    prices = result.prices[batteries][4:].to_numpy()
    assert -0.76 < prices.min() < prices.max() < 4 / 0.95**2
    lost = lost_profits(market, result.prices, result.dispatch)
    assert max(lost[name] for name in batteries) < 0.1
