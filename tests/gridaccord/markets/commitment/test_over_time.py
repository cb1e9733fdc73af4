"""Starts, ramps, weights and budgets that reach beyond one interval or one day."""

import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.studies.study_folder.folder import StudyFolder
from gridaccord_base.errors import ConfigurationError
from tests.gridaccord.markets.support.markets import market_of, rows
from tests.gridaccord.markets.support.private_stage import plan_privately
from tests.gridaccord.markets.support.pypsa_networks import town

pytestmark = pytest.mark.filterwarnings("ignore")
KEYS = pytest.mark.parametrize("key", ["commitment", "day_ahead"])
BATTERY = ["bus", "max_mwh", "charge_mw", "discharge_mw", "charge_efficiency"]


def ramping(demand_mw):
    units = {"coal": ("a", "coal", 0, 200, 1, 20), "gas": ("a", "gas", 0, 200, 0.4, 70)}
    market = market_of({"a": "town"}, units, {"demand:a": demand_mw}).with_keys(commitment=True)
    return market.with_tables(**{"commitment/units": rows(["ramp_up_mw_per_h", "must_run"], coal=(10, True))})


@pytest.mark.parametrize(("demand_mw", "prices"), [([50, 80, 80], [-80, 70, 70]), ([50, 60, 70], [20, 20, 20])])
@pytest.mark.parametrize("stores", [None, rows(BATTERY, battery=("a", 1, 0, 1, 0.9))])
def test_a_ramp_has_a_price_only_if_a_faster_one_would_save(demand_mw, prices, stores):
    result = ramping(demand_mw).with_tables(stores=stores).study().simulate()
    assert result.prices["a"].tolist() == pytest.approx(prices, abs=1e-4)
    assert result.dispatch["coal"].tolist() == pytest.approx([50, 60, 70], abs=1e-5)
    assert "prices-without-ramps" not in [diagnostic.code for diagnostic in result.diagnostics]


@pytest.mark.parametrize("pricing", ["zonal", "flow-based"])
def test_a_zone_has_the_price_of_a_ramp(pricing):
    result = ramping([50, 80, 80]).with_keys(pricing=pricing).study().simulate()
    assert "prices-without-ramps" not in [diagnostic.code for diagnostic in result.diagnostics]
    assert result.prices["a"].tolist() == pytest.approx([-80, 70, 70], abs=1e-4)
    assert result.lmp["a"].tolist() == pytest.approx([-80, 70, 70], abs=1e-4)
    assert result.payments["coal"].sum() == pytest.approx(-80 * 50 + 70 * (60 + 70), abs=0.01)


def test_the_stage_of_a_consortium_finds_the_price_of_a_ramp(monkeypatch):
    plan_privately(monkeypatch)
    result = ramping([50, 80, 80]).study().simulate()
    assert result.prices["a"].tolist() == pytest.approx([-80, 70, 70], abs=1e-4)
    assert "prices-without-ramps" not in [diagnostic.code for diagnostic in result.diagnostics]


def test_a_rule_that_pays_for_offers_does_not_pay_the_price_of_a_ramp():
    result = ramping([50, 80, 80]).with_keys(pricing="pay-as-bid").study().simulate()
    assert result.lmp["a"].tolist() == pytest.approx([-80, 70, 70], abs=1e-4)
    assert result.payments["coal"].tolist() == pytest.approx([20 * 50, 20 * 60, 20 * 70], abs=0.01)


def in_steps(market, step):
    series = market.tables["series"]
    return market.with_tables(
        series=series.set_axis(pd.date_range("2030-01-07", periods=len(series), freq=step, tz="UTC"))
    )


def slow_start(step="6h", count=28):
    units = {"coal": ("a", "coal", 400, 800, 1, 46), "gas": ("a", "gas", 0, 800, 0.4, 50)}
    market = market_of({"a": "town"}, units, {"demand:a": [800] * count}, starts={"coal": 120_000})
    return in_steps(market, step).with_keys(commitment=True)


@pytest.mark.heavy(keep=["keys0-417600-417600"])
@pytest.mark.parametrize(
    ("keys", "miss", "error"),
    [({}, 417_600, 417_600), ({"look_ahead_h": 168}, 0, 0), ({"look_ahead_h": 72, "part_days": 2}, 0, 0)],
)
def test_a_slow_start_is_found_or_within_the_error(tmp_path, keys, miss, error):
    result = slow_start().with_keys(**keys).study().simulate(output=tmp_path / "study", workers=1)
    assert result.totals["total_cost"] == pytest.approx(800 * 168 * 46 + 120_000 + miss)
    assert StudyFolder(tmp_path / "study").cost_errors()["horizon"] == pytest.approx(error, abs=1)


@pytest.mark.parametrize(("keys", "starts"), [({}, False), ({"look_ahead_h": 12}, False), ({"look_ahead_h": 24}, True)])
def test_a_tiny_battery_does_not_change_the_look_ahead(keys, starts):
    """The start pays back after 37.5 hours. The battery can shift 0.1 MWh, which is worth less than 1."""
    market = slow_start(count=8).with_keys(**keys)
    cost = 800 * 48 * 46 + 120_000 if starts else 800 * 48 * 50
    for own in (market, market.with_tables(stores=rows(BATTERY, battery=("a", 0.1, 0.1, 0.1, 0.8)))):
        assert own.study().simulate().totals["total_cost"] == pytest.approx(cost, abs=1)


def test_a_look_ahead_of_too_many_intervals_is_refused():
    with pytest.raises(ConfigurationError, match="give at most 75 hours"):
        slow_start("15min", 480).with_keys(look_ahead_h=168).study().simulate()


@KEYS
def test_a_store_carries_energy_into_a_day_that_counts_more(key):
    series = {"demand:a": [50] * 4, "weight": [12, 12, 36, 36]}
    market = market_of({"a": "town"}, {"coal": ("a", "coal", 10, 200, 1, 20)}, series)
    market = in_steps(market, "12h").with_tables(stores=rows(BATTERY, battery=("a", 60, 10, 10, 0.8)))
    totals = market.with_keys(**{key: True}).study().simulate().totals
    assert totals["production_cost"] == pytest.approx(20 * (50 * 96 + 60 / 0.8 - 3 * 60))


@pytest.mark.heavy(keep=["1000-commitment", "1000-day_ahead"])
@KEYS
@pytest.mark.parametrize("searched_up_to", [0, 1000])
def test_a_budget_holds_with_a_start_and_a_ramp_over_midnight(monkeypatch, key, searched_up_to):
    monkeypatch.setattr("gridaccord.simulation.budget_horizon.SEARCHED_UP_TO", searched_up_to)
    network = town(100, periods=4, step_h=12)
    rules = {"committable": True, "p_min_pu": 0.1, "start_up_cost": 500, "up_time_before": 0, "ramp_limit_up": 0.2}
    network.add(
        "Generator",
        "coal",
        bus="town",
        p_nom=100,
        marginal_cost=20,
        ramp_limit_start_up=0.2,
        e_sum_max=12 * 200,
        **rules,
    )
    network.add("Generator", "gas", bus="town", p_nom=100, marginal_cost=[40, 50, 60, 70])
    result = ga.Study(network, **{key: True}).simulate()
    assert result.dispatch["coal"].sum() == pytest.approx(200, abs=1e-3)
    optimum = 500 + 12 * (20 * 200 + 40 * 80 + 50 * 60 + 60 * 40 + 70 * 20)
    assert -0.1 < result.totals["production_cost"] - optimum < 0.1 + result.totals["plan_gap_cost"]
    if searched_up_to:
        assert result.dispatch["coal"].tolist() == pytest.approx([20, 40, 60, 80], abs=1e-3)


def test_a_heat_pump_and_a_tank_that_just_meet_the_demand_set_no_price_of_scarcity():
    market = market_of({"a": "town", "heat": "town"}, {"gas": ("a", "gas", 0, 100, 0.4, 30)}, {"demand:heat": [22, 42]})
    market = market.with_tables(
        buses=market.tables["buses"].assign(carrier=["electricity", "heat"]),
        converters=rows(["from_bus", "to_bus", "max_mw", "efficiency"], pump=("a", "heat", 10, 3.2)),
        stores=rows(BATTERY, tank=("heat", 10, 10, 10, 1)),
    )
    assert market.study().simulate().prices["heat"].tolist() == pytest.approx([30 / 3.2] * 2, abs=0.001)
