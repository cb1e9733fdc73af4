"""The laws of pricing rules: who keeps the money that a rule leaves, and what redispatch may change."""

import numpy as np
import pytest

import gridaccord as ga
from tests.gridaccord.markets.support.figures import assert_same, simulated
from tests.gridaccord.markets.support.markets import drawn_market, market_of

SEEDS = range(4)
ONE_STAGE = ["plain", "commitment"]


def without_stores(seed, mode):
    """Stores plan and offer differently under each rule."""
    return drawn_market(seed, mode).with_tables(stores=None)


@pytest.mark.heavy(keep=["0-plain"])
@pytest.mark.parametrize("mode", ONE_STAGE)
@pytest.mark.parametrize("seed", SEEDS)
def test_a_rule_that_returns_the_lmps_changes_nothing(seed, mode):
    market = without_stores(seed, mode)
    assert_same(simulated(market, lambda auction: ga.Settlement(auction.lmp)), simulated(market))


def test_the_rent_of_a_rule_with_lmps_stays_with_the_full_line():
    """Only a-c is full, at 60 MW and a shadow price of 60. Region y lies on the loop."""
    units = {"coal": ("a", "coal", 0, 200, 0, 10), "gas": ("c", "gas", 0, 200, 0, 50)}
    lines = {ends: (*ends, 0.1, most_mw) for ends, most_mw in {"ab": 100, "bc": 100, "ac": 60}.items()}
    study = market_of({"a": "x", "b": "y", "c": "x"}, units, {"demand:c": [150] * 2}, lines).study()
    result = study.simulate(pricing=lambda auction: ga.Settlement(auction.lmp.clip(max=3000)))
    assert result.regions["congestion_rent"].sum().to_dict() == pytest.approx({"x": 7200, "y": 0}, abs=0.01)


@pytest.mark.heavy(keep=["1-plain"])
@pytest.mark.parametrize("mode", ONE_STAGE)
@pytest.mark.parametrize("seed", SEEDS)
def test_pay_as_bid_leaves_no_region_a_rent_or_a_deficit(seed, mode):
    figures = simulated(drawn_market(seed, mode), "pay-as-bid")
    for region in ("north", "south"):
        assert figures["congestion_rent", region] == pytest.approx(0, abs=0.01)
    assert figures["operator_deficit", ""] == pytest.approx(0, abs=0.01)


def paid_as_bid(series, **keys):
    units = {"coal": ("a", "coal", 0, 100, 0, 20), "gas": ("a", "gas", 0, 100, 0, 50)}
    market = market_of({"a": "Z", "b": "Z"}, units, series, {"ab": ("a", "b", 0.1, 500)})
    return market.with_keys(pricing="pay-as-bid", **keys).study().simulate()


@pytest.mark.slow
def test_pay_as_bid_nets_a_surplus_at_another_bus_as_at_the_same_bus():
    """The sellers ask 4,500 for 150 MW, which is 30 per MWh."""
    apart = paid_as_bid({"demand:a": [170] * 2, "demand:b": [-20] * 2})
    netted = paid_as_bid({"demand:a": [150] * 2})
    assert apart.payments.iloc[0].to_dict() == pytest.approx(
        {"coal": 2000, "gas": 2500, "load-a": -5100, "load-b": 600}, abs=0.01
    )
    assert apart.prices.to_numpy() == pytest.approx(netted.prices.to_numpy())


def test_pay_as_bid_pays_a_surplus_at_most_its_lmp():
    """Gas must give 50 MW, and coal adds 10. Their mean price of 45 exceeds the LMP of 20."""
    result = paid_as_bid({"demand:a": [80] * 2, "demand:b": [-20] * 2, "must_take:gas": [50] * 2})
    assert result.payments["load-b"].tolist() == pytest.approx([20 * 20] * 2, abs=0.01)


def test_pay_as_bid_pays_a_household_for_its_solar_energy():
    """Coal is the only seller, so all energy is worth 20."""
    roof = {"name": "roof", "count": 1, "buses": ["b"], "solar_kw": 5, "flexible_share": 0}
    result = paid_as_bid({"demand:a": [50] * 24}, households=[roof])
    power_mw = result.dispatch["load-roof-001"]
    assert power_mw.min() < 0 < power_mw.max()
    assert result.payments["load-roof-001"].tolist() == pytest.approx((20 * power_mw).tolist(), abs=1e-6)


@pytest.mark.slow
def test_the_region_whose_dear_unit_is_called_pays_for_redispatch():
    """Both zones have a price of 20. After an outage, only 60 of the 100 MW could cross, so gas at 60 gives 40 MW."""
    units = {"coal": ("n", "coal", 0, 200, 0, 20), "gas": ("s", "gas", 0, 200, 0, 60)}
    lines = dict.fromkeys(("one", "two"), ("n", "s", 0.1, 60))
    market = market_of({"n": "N", "s": "S"}, units, {"demand:s": [100] * 2}, lines)
    result = market.with_keys(pricing="zonal", security="n-1").study().simulate()
    assert result.regions["congestion_rent"].iloc[0].to_dict() == pytest.approx({"N": 0, "S": -1600}, abs=0.01)


@pytest.mark.heavy(keep=["1-plain"])
@pytest.mark.parametrize("mode", ONE_STAGE)
@pytest.mark.parametrize("seed", SEEDS)
def test_redispatch_changes_no_surplus_of_one_zone_and_costs_what_the_grid_costs(seed, mode):
    """The market of a single zone is that of a grid without limits. The narrow lines often make the gas unit start."""
    market = without_stores(seed, mode)
    market = market.with_tables(buses=market.tables["buses"].assign(area="all"))
    free, narrow = (market.with_tables(branches=market.tables["branches"].assign(rating_a_mw=mw)) for mw in (1e4, 15))
    expected = simulated(free)
    zonal = simulated(narrow, "zonal")
    for unit in ("wind", "coal", "gas", "oil", "diesel"):
        assert np.sum(zonal["profits", unit]) == pytest.approx(np.sum(expected["profits", unit]), abs=0.05)
    assert zonal["redispatch_cost", ""] > 100
    added_cost = zonal["total_cost", ""] - expected["total_cost", ""]
    assert -zonal["operator_surplus", ""] == pytest.approx(added_cost, abs=0.05)


@pytest.mark.heavy(keep=["1-zonal-False"])
@pytest.mark.parametrize("commitment", [False, True])
@pytest.mark.parametrize("pricing", ["zonal", "flow-based"])
@pytest.mark.parametrize("zones", [1, 12])
def test_a_marginal_store_sets_the_zonal_price(zones, pricing, commitment):
    """The battery gives the last 5 MW. It has bought them at 20, and loses a tenth. The lines are never full."""
    buses = [f"b{number}" for number in range(12)]
    areas = {bus: f"z{number % zones}" for number, bus in enumerate(buses)}
    units = {"coal": ("b0", "coal", 0, 115, 0, 20), "gas": ("b0", "gas", 0, 100, 0, 45)}
    lines = {bus: ("b0", bus, 0.1, 500) for bus in buses[1:]}
    market = market_of(areas, units, {f"demand:{bus}": [8, 10] for bus in buses}, lines)
    stores = [ga.Battery(name="b", bus="b0", power_mw=10, energy_mwh=10, initial=0)]
    result = market.with_keys(pricing=pricing, commitment=commitment, stores=stores).study().simulate()
    assert result.prices["b11"].tolist() == pytest.approx([20, 20 / 0.9], abs=1e-3)
    assert result.profits.sum().to_dict() == pytest.approx({"coal": 115 * 20 / 9, "gas": 0, "battery-b": 0}, abs=0.05)


@pytest.mark.heavy(keep=["0-plain"])
@pytest.mark.parametrize("mode", ONE_STAGE)
@pytest.mark.parametrize("seed", SEEDS)
def test_without_congestion_a_store_sells_at_the_same_zonal_and_nodal_price(seed, mode):
    market = drawn_market(seed, mode)
    market = market.with_tables(branches=market.tables["branches"].assign(rating_a_mw=1e4))
    nodal, zonal = (market.study().simulate(pricing=rule) for rule in ("nodal", "zonal"))
    sells = nodal.dispatch["storage-lake"] > 0.01
    assert sells.any()
    assert zonal.prices[sells].to_numpy() == pytest.approx(nodal.prices[sells].to_numpy(), abs=0.01)


@pytest.mark.slow
@pytest.mark.parametrize("pricing", ["nodal", "zonal", "flow-based"])
def test_the_last_mw_sets_zonal_and_nodal_prices_alike(pricing):
    """At 100 MW, every price from 20 to 90 fits the dispatch."""
    units = {"coal": ("a", "coal", 0, 100, 0, 20), "oil": ("a", "oil", 0, 100, 0, 90)}
    market = market_of({"a": "Z"}, units, {"demand:a": [100, 100.0003, 200, 0, 100]})
    assert market.study().simulate(pricing=pricing).prices["a"].tolist() == pytest.approx([20, 90, 90, 20, 20])


def behind_a_line(units, demand_mw, starts):
    lines = {"ns": ("n", "s", 0.1, 100)}
    market = market_of({"n": "Z", "s": "Z"}, units, {"demand:s": [demand_mw] * 4}, lines, starts)
    return market.with_keys(commitment=True, pricing="zonal").study().simulate()


@pytest.mark.slow
def test_the_operator_pays_for_a_start_that_redispatch_needs():
    """For four hours, 50 MW of gas at 60 replace coal at 20."""
    units = {"coal": ("n", "coal", 0, 200, 0, 20), "gas": ("s", "gas", 20, 100, 0, 60)}
    totals = behind_a_line(units, 150, {"gas": 3000}).totals
    figures = totals[["redispatch_cost", "consumer_payments", "side_payments", "unit_profits"]]
    assert figures.tolist() == pytest.approx([200 * 40 + 3000, 600 * 20, 0, 0], abs=0.01)


@pytest.mark.slow
def test_a_unit_pays_back_a_start_that_redispatch_saves():
    """Coal costs 30, and sells 400 MWh at the price of 50. Wind fills the line, so it never runs."""
    sizes = {"wind": ("n", 0, 100, 1), "coal": ("n", 30, 100, 30), "gas": ("s", 0, 300, 50)}
    units = {name: (bus, name, least_mw, most_mw, 0, cost) for name, (bus, least_mw, most_mw, cost) in sizes.items()}
    result = behind_a_line(units, 250, {"coal": 2000})
    assert [result.profits["coal"].sum(), result.totals["redispatch_cost"]] == pytest.approx([6000] * 2, abs=0.01)
