"""The price of a feeder's limit counts the marginal losses once. Small changes of the supply give the true prices."""

import pandas as pd
import pytest

from coordinator.ledger.machine.versions import Rule
from tests.gridaccord.markets.support.markets import market_of

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.DiagnosticWarning")]

WAYS = {
    "direct": {},
    "coupled": {},
    "bidding": {"bid_in_parent": ["street"]},
    "groups": {"groups": 2},
    "commitment": {"commitment": True},
    "day_ahead": {"day_ahead": True},
}


def street(demand_mw, roof_mw, free_mw=0.0, rating_mva=0.16, highest_pu=1.2):
    """Return a long cable behind a transformer. `free_mw` is a further supply at the station."""
    areas = {"east": "east", "grid": "north", "station": "street", "far": "street"}
    lines = {
        "tie": ("east", "grid", 0.001, 100),
        "transformer": ("grid", "station", 0.23, rating_mva),
        "cable": ("station", "far", 0.08, 1),
    }
    units = {
        "plant": ("grid", "gas", -50, 50, 0, 100),
        "roof": ("far", "solar", 0, roof_mw, 0, 0),
        "diesel": ("station", "oil", 0, 1, 0, 1000),
        "gift": ("station", "solar", 0, 0.001 + free_mw, 0, -500),
    }
    market = market_of(areas, units, {"demand:far": [demand_mw]}, lines)
    branches = market.tables["branches"]
    tables = {
        "system": pd.DataFrame({"key": ["base_mva"], "value": [1]}),
        "branches": branches.assign(resistance_pu=branches.reactance_pu * [0, 0.4, 2.5]),
        "ac/buses": pd.DataFrame({"min_voltage_pu": 0.8, "max_voltage_pu": highest_pu}, ["station", "far"]),
        "ac/units": pd.DataFrame({"voltage_pu": 1}, ["plant"]),
    }
    return market.with_tables(**tables).with_keys(voltage=True, losses=True, commitment=False)


def cost(market):
    return market.study().simulate().totals["total_cost"]


def prices(market, way):
    return market.with_keys(**WAYS[way]).study().simulate(**{"coupled": True} if way == "coupled" else {}).prices


@pytest.mark.parametrize("way", WAYS)
def test_energy_is_free_behind_a_full_transformer_while_a_roof_is_curtailed(way):
    assert prices(street(0.001, 0.3), way)["station"].item() == pytest.approx(0, abs=0.5)


@pytest.mark.parametrize("way", WAYS)
def test_the_end_of_a_cable_pays_the_diesel_and_its_losses(way):
    saved_per_mwh = (cost(street(0.19, 0.001)) - cost(street(0.19, 0.009))) / 0.008
    assert 1080 < saved_per_mwh < 1120
    assert prices(street(0.19, 0.005), way)["far"].item() == pytest.approx(saved_per_mwh, rel=0.01)


def test_a_voltage_limit_has_the_price_of_a_further_supply():
    def sunny(free_mw):
        return street(0.001, 0.3, free_mw, rating_mva=1, highest_pu=1.07)

    saved_per_mwh = (cost(sunny(0)) - cost(sunny(0.02))) / 0.02 - 500
    assert 50 < saved_per_mwh < 80
    assert prices(sunny(0.01), "direct")["station"].item() == pytest.approx(saved_per_mwh, abs=0.5)


@pytest.mark.parametrize(("since", "price"), [(10, 0), (11, -6.6)], ids=["version 10", "version 9"])
@pytest.mark.parametrize("way", ["direct", "bidding"])
def test_a_run_proves_the_price_of_its_version(way, since, price, monkeypatch, tmp_path):
    monkeypatch.setattr(Rule.PRICING_RUN, "since", since)
    result = street(0.001, 0.3).with_keys(**WAYS[way]).run(tmp_path)
    assert result.prices["station"].item() == pytest.approx(price, abs=0.5)
