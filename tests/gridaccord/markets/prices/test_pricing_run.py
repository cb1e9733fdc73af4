"""A few watts never set a price: neither those of rounding, nor those by which a market misses a plan."""

import pandas as pd
import pytest

import gridaccord as ga
from coordinator.ledger.machine.versions import Rule
from tests.gridaccord.markets.feeders.test_stores import with_losses
from tests.gridaccord.markets.prices.test_known_faults import AREAS, RIGID, WAYS, result_of
from tests.gridaccord.markets.support.markets import market_of, rows
from tests.gridaccord.markets.support.private_stage import plan_privately
from tests.gridaccord.markets.support.store_markets import lane_market, lost_profits, store_market

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.DiagnosticWarning")]
STORE_COLUMNS = ["bus", "max_mwh", "charge_mw", "discharge_mw", "charge_efficiency"]


def street(houses=8, spare_w=0, load_w=10_000.6, oil_mw=1):
    """The loads are rounded up, so they take more than the wind that is sized for them."""
    buses = [f"house{number}" for number in range(houses)]
    units = {"wind": ("a", "wind", 0, (houses * load_w + spare_w) / 1e6, 0, 20), "oil": ("b", "oil", 0, oil_mw, 0, 300)}
    lines = {f"to-{bus}": ("a", bus, 0.1, 1) for bus in (*buses, "b")}
    series = {f"demand:{bus}": [load_w / 1e6] * 2 for bus in buses}
    return market_of(AREAS | dict.fromkeys(buses, "north"), units, series, lines).with_keys(**RIGID)


@pytest.mark.heavy(keep=["8-study", "8-coupled", "200-study", "200-coupled"])
@pytest.mark.parametrize(("houses", "way"), [*((8, way) for way in WAYS), (200, "study"), (200, "coupled")])
def test_rounded_loads_do_not_call_the_next_offer(houses, way, tmp_path):
    assert result_of(street(houses), way, tmp_path).prices["a"].tolist() == pytest.approx([20] * 2)


@pytest.mark.parametrize(
    ("houses", "keys"),
    [(8, {}), (200, {}), (200, {"commitment": True}), (8, {"day_ahead": True}), (200, {"day_ahead": True})],
    ids=str,
)
def test_rounded_loads_set_no_price_in_a_plan(houses, keys):
    battery = rows(STORE_COLUMNS, battery=("a", 0.01, 0.01, 0.01, 0.9)).assign(initial_mwh=0)
    result = street(houses).with_tables(stores=battery).with_keys(**keys).study().simulate()
    assert result.prices["a"].tolist() == pytest.approx([20] * 2, abs=0.01)
    if "day_ahead" in keys:
        assert result.day_ahead_prices["a"].tolist() == pytest.approx([20] * 2, abs=0.01)


@pytest.mark.parametrize(
    ("sizes", "price"),
    [
        pytest.param({"houses": 200, "load_w": 500.6}, 20, id="small loads"),
        pytest.param({"houses": 100, "oil_mw": 0.01}, 20, id="a small next offer"),
        pytest.param({"houses": 200, "spare_w": -200}, 300, id="more than rounding explains"),
    ],
)
def test_a_consortium_counts_the_rounded_loads_of_all_regions_in_its_sale(sizes, price, monkeypatch):
    plan_privately(monkeypatch)
    result = street(**sizes).with_keys(day_ahead=True).study().simulate()
    assert result.day_ahead_prices["b"].tolist() == pytest.approx([price] * 2)


@pytest.mark.heavy
def test_chains_accept_a_sale_whose_price_ignores_rounded_loads(tmp_path):
    market = street(130).with_keys(day_ahead=True, organizations=1, devices={"flexible_share": 0, "meters": 132})
    run = market.study().run(output=tmp_path / "run", in_process=True)
    assert run.verified, [*run.verification.failures]
    assert {*run.tables["positions"].to_pandas()["price_eur_per_mwh"]} == {20}


def test_groups_count_the_rounded_loads_of_their_regions():
    market = street()
    buses = market.tables["buses"].assign(area=["north", "south", *["east", "west"] * 4])
    result = market.with_tables(buses=buses).with_keys(groups=2).study().simulate(coupled=True)
    assert result.prices["a"].tolist() == pytest.approx([20] * 2)


@pytest.mark.parametrize("scale", [1, 0.01])
def test_a_small_market_has_the_prices_of_its_ramps(scale):
    """One more MW of lignite in the third hour saves oil in the fourth. Its ramp also has to hold the reserve."""
    units = {"coal": (0, 200, 20), "lignite": (0, 100, 24), "gas": (60, 100, 40), "oil": (0, 500, 80)}
    units = {name: ("a", "gas", low * scale, high * scale, 0, cost) for name, (low, high, cost) in units.items()}
    series = {"demand:a": [demand_mw * scale for demand_mw in (520, 200, 200, 280)]}
    rules = rows(["ramp_up_mw_per_h", "min_up_h"], coal=(80 * scale, None), lignite=(20 * scale, None), gas=(None, 2))
    tables = {
        "commitment/units": rules.assign(ramp_down_mw_per_h=rules.ramp_up_mw_per_h, on_before=[True, True, False]),
        "commitment/reserves": rows(["required_mw"], all=(30 * scale,)),
        "commitment/reserve_offers": pd.DataFrame({"up_mw": None}, ["coal", "lignite", "gas"]),
    }
    market = market_of({"a": "north"}, units, series, starts={"gas": 500 * scale}).with_tables(**tables)
    result = market.with_keys(commitment=True, **RIGID).study().simulate()
    assert result.prices["a"].tolist() == pytest.approx([80, -40, -24, 80], abs=0.01)


@pytest.mark.parametrize("way", ["study", "coupled"])
def test_watts_that_rounding_cannot_explain_set_the_price(way, tmp_path):
    assert result_of(street(spare_w=-10), way, tmp_path).prices["a"].tolist() == pytest.approx([300] * 2)


def test_a_chain_without_the_pricing_run_still_verifies(monkeypatch, tmp_path):
    monkeypatch.setattr(Rule.PRICING_RUN, "since", 11)
    assert street().run(tmp_path).prices["a"].tolist() == pytest.approx([300] * 2)


@pytest.mark.parametrize(("size_mw", "more_mw", "price"), [(8000, 0, 20 / 0.9), (1000, 0, 20 / 0.9), (8000, 0.01, 300)])
def test_the_rounded_ratio_of_a_large_converter_sets_no_price(size_mw, more_mw, price):
    units = {"coal": ("a", "coal", 0, 20_000, 0, 20), "boiler": ("b", "oil", 0, 5000, 0, 300)}
    market = market_of(dict.fromkeys("ab", "north"), units, {"demand:b": [0.9 * size_mw + more_mw]})
    heater = rows(["from_bus", "to_bus", "max_mw", "efficiency"], heater=("a", "b", size_mw, 0.9))
    buses = market.tables["buses"].assign(carrier=["electricity", "heat"])
    result = market.with_tables(buses=buses, converters=heater).with_keys(**RIGID).study().simulate()
    assert result.prices["b"].item() == pytest.approx(price)


@pytest.mark.parametrize("keys", [{}, {"commitment": True}, {"day_ahead": True}], ids=str)
def test_the_energy_in_a_reservoir_widens_no_tolerance(keys):
    """Gas makes 2 kW in one hour. The island allows for rounded converters, but 600 MW explain only 144 W."""
    units = {"coal": ("a", "coal", 0, 600, 0, 20), "gas": ("a", "gas", 0, 800, 0, 70), "oil": ("b", "oil", 0, 9, 0, 90)}
    market = market_of(dict.fromkeys("ab", "north"), units, {"demand:a": [1700] * 20 + [1600.002] + [1700] * 27})
    lake = ga.Battery(name="lake", bus="a", power_mw=1000, energy_mwh=200_000, initial=0.5, min_final=0)
    result = market.with_keys(stores=[lake], **RIGID, **keys).study().simulate()
    assert result.dispatch["gas"].iloc[20] == pytest.approx(0.002)
    assert result.prices["a"].tolist() == pytest.approx([70] * 48)


@pytest.mark.heavy(
    keep=[
        "two stores share a cable",
        "in a feeder that bids",
        "two stores share a voltage",
        "the sale has the limits of real time",
        "one store at a cable",
        "one store at a voltage",
    ]
)
@pytest.mark.parametrize(
    ("seed", "keys", "way"),
    [
        pytest.param(12, {}, "study", id="two stores share a cable"),
        pytest.param(12, {}, "run", id="in a run"),
        pytest.param(20, {"bid_in_parent": ["village"]}, "study", id="in a feeder that bids"),
        pytest.param(43, {}, "study", id="two stores share a voltage"),
        pytest.param(9, {"day_ahead": True}, "study", id="the sale has the limits of real time"),
        pytest.param(1000, {"day_ahead": True}, "study", id="the sale has the limits of the plan"),
        pytest.param(9, {}, "study", id="one store at a cable"),
        pytest.param(3, {}, "study", id="one store at a voltage"),
    ],
)
def test_stores_just_inside_a_limit_regret_nothing(seed, keys, way, tmp_path):
    market = lane_market(seed).with_keys(voltage=True, **keys)
    result = result_of(market, way, tmp_path)
    lost = lost_profits(market, result.prices, result.dispatch)
    for name, store in market.tables["stores"].iterrows():
        assert lost[name] < 0.18 * store.discharge_mw


@pytest.mark.heavy(keep=["keys0-study", "keys1-study"])
@pytest.mark.parametrize(
    ("keys", "way"), [({}, "study"), ({"bid_in_parent": ["town"]}, "study"), ({"bid_in_parent": ["town"]}, "run")]
)
def test_a_store_that_is_empty_a_little_early_keeps_its_price(keys, way, tmp_path):
    """The feeder's chord costs 40.13 instead of 40, so the store buys 1 kW less in three hours. Oil at 80 fills in."""
    result = result_of(with_losses(store_market(37)).with_keys(**keys), way, tmp_path)
    assert result.prices["c"].iloc[-1] == pytest.approx(50, abs=0.01)


def lossy_loop(units, series, lines, store):
    """Return one region with `day_ahead`. A unit has its bus, size and cost, and a line ends with its resistance."""
    units = {name: (bus, "gas", 0, size_mw, 0, cost) for name, (bus, size_mw, cost) in units.items()}
    areas = {bus: "north" for line in lines for bus in line[:2]}
    market = market_of(areas, units, series, {line[0] + line[1]: line[:4] for line in lines})
    branches = market.tables["branches"].assign(resistance_pu=[line[4] for line in lines])
    market = market.with_tables(branches=branches, stores=rows(STORE_COLUMNS, battery=store))
    return market.with_keys(losses=True, day_ahead=True, **RIGID)


def test_a_battery_beside_sold_reserve_has_its_price_in_real_time():
    """The battery fills at 15.568 with an efficiency of 0.9, and is marginal in the last two hours."""
    units = {"coal": ("a", 400, 15), "lignite": ("b", 50, 30), "gas": ("c", 100, 50), "turbine": ("c", 100, 60)}
    units |= {"oil_b": ("b", 400, 90), "oil_c": ("c", 500, 80), "sun": ("f", 60, 1)}
    series = {"demand:b": [90, 90, 140, 110], "demand:c": [200, 200, 250, 200], "demand:f": [30, 10, 20, 30]}
    lines = [("a", "b", 0.1, 150, 0.01), ("b", "c", 0.2, 500, 0.02), ("a", "c", 0.1, 200, 0.01)]
    lines += [("c", "f", 0.1, 50, 0.02)]
    market = lossy_loop(units, series | {"available:sun": [20, 20, 60, 0]}, lines, ("f", 20, 40, 40, 0.9))
    holders = dict.fromkeys(["coal", "lignite", "gas", "turbine"]) | {"battery": 0}
    reserve = {"commitment/reserves": rows(["required_mw"], all=(30,))}
    reserve["commitment/reserve_offers"] = pd.DataFrame({"up_mw": pd.Series(holders)})
    result = market.with_tables(**reserve).study().simulate()
    assert result.prices["f"].iloc[2:].tolist() == pytest.approx([15.568 / 0.9] * 2, abs=0.01)


def test_watts_beyond_a_used_ramp_do_not_reach_the_floor(monkeypatch):
    """A consortium's rehearsed losses are 741 W too high in the third hour, in which both ramps are used up."""
    plan_privately(monkeypatch)
    units = {"coal": ("a", 400, 25), "lignite": ("b", 100, 30), "gas": ("b", 200, 50), "turbine": ("b", 100, 45)}
    units |= {"oil_b": ("b", 400, 90), "oil_c": ("c", 500, 100)}
    series = {"demand:a": [50] * 4, "demand:b": [90, 170, 50, 80], "demand:c": [200, 300, 100, 150]}
    lines = [("a", "b", 0.1, 150, 0.02), ("b", "c", 0.1, 200, 0.01), ("a", "c", 0.2, 150, 0.005)]
    ramps = rows(["ramp_up_mw_per_h", "ramp_down_mw_per_h"], coal=(60, 60), lignite=(20, 20))
    market = lossy_loop(units, series, lines, ("c", 100, 50, 50, 0.9)).with_tables(**{"commitment/units": ramps})
    assert market.study().simulate().prices["a"].tolist() == pytest.approx([25, 48.459, 1.541, 25], abs=0.05)
