"""Stores with a negative inflow, an infinite size or no reservoir bid for themselves, as do those behind links."""

from math import inf

import pytest

import gridaccord as ga
from tests.gridaccord.markets.support.pypsa_networks import town
from tests.topology.pypsa.support import HOURS, WITHOUT_ADVICE, network_at

pytestmark = [pytest.mark.slow, WITHOUT_ADVICE]


def test_unusual_stores_need_no_plan():
    """The town takes 30 MW, at a price of 20 and then 60. The stores move all purchases to the first hour."""
    network = network_at()
    network.set_snapshots(HOURS[:2])
    network.add("Bus", "town")
    network.add("Load", "town", bus="town", p_set=30.0)
    network.add("Generator", "grid", bus="town", p_nom=100, marginal_cost=[20, 60])
    network.add("StorageUnit", ["river", "vehicle"], bus="town", p_nom=10, max_hours=[0, 2], inflow=[3, -1])
    network.add("Store", "cavern", bus="town", e_nom=inf)
    result = ga.Study(network, plan="never", strict=True).simulate()
    assert result.totals["total_cost"] == pytest.approx(2 * (30 - 3 + 1) * 20, abs=0.01)


def with_cavern(scale=1.0):
    """The cavern fills at full power for two hours, and the turbine has its full power in the hour at 80."""
    network = town(100 * scale, periods=5)
    network.add("Generator", "plant", bus="town", p_nom=500 * scale, marginal_cost=[10, 20, 30, 80, 70])
    network.add("Bus", "tank", carrier="H2")
    network.add("Store", "cavern", bus="tank", e_nom=1000 * scale)
    network.add("Link", "electrolyser", bus0="town", bus1="tank", p_nom=20 * scale, efficiency=0.7)
    network.add("Link", "turbine", bus0="tank", bus1="town", p_nom=16 * scale, efficiency=0.6)
    return network


@pytest.mark.heavy(keep=["1000"])
@pytest.mark.parametrize("scale", [1e-4, 1, 1000])
def test_a_store_sets_the_price_of_its_bus_while_its_links_have_their_full_power(scale):
    """The last MWh of hydrogen gives 0.6 MWh at 70. The cavern is never full, so this value holds in all hours."""
    prices = ga.Study(with_cavern(scale)).simulate().prices
    assert prices["tank"].tolist() == pytest.approx([0.6 * 70] * 5, abs=1e-3)


@pytest.mark.parametrize("keys", [{}, {"day_ahead": True}])
def test_a_store_that_no_link_fills_sets_the_price_of_its_bus_while_it_is_idle(keys):
    """All water is used at 70, and a MWh of it gives 0.6 MWh."""
    network = town(100, periods=3)
    network.add("Generator", "plant", bus="town", p_nom=500, marginal_cost=[10, 70, 20])
    network.add("Bus", "lake", carrier="water")
    network.add("Store", "lake", bus="lake", e_nom=100, e_initial=50)
    network.add("Link", "turbine", bus0="lake", bus1="town", p_nom=60, efficiency=0.6)
    prices = ga.Study(network, **keys).simulate().prices
    assert prices["lake"].tolist()[:2] == pytest.approx([0.6 * 70] * 2, abs=1e-3)


def test_a_store_takes_more_from_another_store_than_from_its_links():
    """The well gives all hydrogen in the first hour, so that the turbine runs in the other four."""
    network = with_cavern()
    network.add("StorageUnit", "well", bus="tank", p_nom=100, max_hours=0, inflow=[64, 0, 0, 0, 0])
    cost = ga.Study(network).simulate().totals["production_cost"]
    assert cost == pytest.approx(100 * 210 - 16 * 0.6 * 200, abs=0.01)
