"""A link with losses carries power in one direction, by every way in."""

from dataclasses import replace

import numpy as np
import pytest

from coordinator.ledger.machine.versions import Rule
from coordinator.scheduling.pricing import step
from gridaccord.simulation.incidents.log import IncidentLog
from tests.gridaccord.markets.support.markets import market_of, rows
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import raised
from topology.csv_folder import write_csv_folder

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.DiagnosticWarning")]
WAYS = ("study", "coupled", "run")
WIND_MW = 10 + 10 / 0.9


def linked(units, series, max_mw=50, **more):
    market = market_of({"a": "north", "b": "south"}, units, series, **more)
    links = rows(["from_bus", "to_bus", "min_mw", "max_mw", "efficiency"], cable=("a", "b", -max_mw, max_mw, 0.9))
    return market.with_tables(links=links).with_keys(devices={"flexible_share": 0})


def windy(cost=-10, demand_mw=10):
    return linked({"wind": ("a", "wind", 0, 200, 0, cost)}, {"demand:a": [10, 10], "demand:b": demand_mw})


def with_battery(market):
    columns = ["bus", "max_mwh", "initial_mwh", "charge_mw", "discharge_mw"]
    return market.with_tables(stores=rows(columns, battery=("b", 2, 0, 5, 5)))


def result_of(market, way, folder):
    return market.run(folder) if way == "run" else market.study().simulate(coupled=way == "coupled")


def assert_each_hour(frame, expected):
    assert frame[[*expected]].to_numpy() == pytest.approx(np.tile([*expected.values()], (2, 1)), abs=1e-3)


@pytest.mark.heavy(keep=["-10-study", "-10-coupled", "0-study", "0-coupled"])
@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("cost", [-10, 0])
def test_wind_serves_only_the_demand_and_its_losses(cost, way, tmp_path):
    result = result_of(windy(cost), way, tmp_path)
    assert_each_hour(result.dispatch, {"wind": WIND_MW})
    assert_each_hour(result.prices, {"a": cost, "b": cost / 0.9})


@pytest.mark.heavy(keep=["study", "coupled"])
@pytest.mark.parametrize("way", WAYS)
def test_a_link_does_not_burn_a_surplus(way, tmp_path):
    series = {"demand:a": [10, 10], "demand:b": 9, "must_take:river": 25}
    result = result_of(linked({"river": ("a", "hydro", 0, 100, 0, 10)}, series, 100), way, tmp_path)
    assert_each_hour(result.dispatch, {"river": 20})
    assert_each_hour(result.prices, {"a": -10_000})


@pytest.mark.heavy(keep=["study", "coupled"])
@pytest.mark.parametrize("way", WAYS)
def test_the_weaker_direction_gets_its_turn_if_the_stronger_one_is_useless(way, tmp_path):
    """Most waste is at a, but only the 2 MW that b has to spare are worth sending."""
    units = {"wind": ("a", "wind", 0, 200, 0, -10), "sun": ("b", "solar", 0, 3, 0, -12)}
    result = result_of(linked(units, {"demand:a": [10, 10], "demand:b": 1}), way, tmp_path)
    assert_each_hour(result.dispatch, {"wind": 10 - 1.8, "sun": 3})
    assert_each_hour(result.prices, {"a": -10, "b": -9})


@pytest.mark.heavy(keep=["False-study", "False-coupled", "True-study", "True-coupled"])
@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("day_ahead", [False, True])
def test_a_link_to_an_idle_island_carries_nothing(day_ahead, way, tmp_path):
    result = result_of(windy(demand_mw=0).with_keys(day_ahead=day_ahead), way, tmp_path)
    assert_each_hour(result.dispatch, {"wind": 10})


def test_clear_and_its_central_check_agree(tmp_path):
    write_csv_folder(windy().study().case, tmp_path / "case")
    cleared = gridaccord("clear", tmp_path / "case", "--check", "--json").json
    assert (cleared["objective"], cleared["central"]["objective"]) == pytest.approx([-10 * WIND_MW] * 2)


@pytest.mark.heavy(
    keep=[
        "{}-study",
        "{}-coupled",
        "{'commitment': True}-study",
        "{'commitment': True}-coupled",
        "{'day_ahead': True}-study",
        "{'day_ahead': True}-coupled",
    ]
)
@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("keys", [{}, {"commitment": True}, {"day_ahead": True}], ids=str)
def test_a_battery_plans_with_the_true_prices(keys, way, tmp_path):
    """Wind is cheaper in the second hour, so the battery waits. With waste, b would have the same price in both."""
    series = {"demand:a": [10, 10], "demand:b": 10, "marginal_cost:wind": [-10, -30]}
    market = with_battery(linked({"wind": ("a", "wind", 0, 200, 0, -10)}, series)).with_keys(**keys)
    result = result_of(market, way, tmp_path)
    assert result.dispatch["wind"].tolist() == pytest.approx([WIND_MW, WIND_MW + 2 / 0.9], abs=0.01)
    assert result.prices["b"].tolist() == pytest.approx([-10 / 0.9, -30 / 0.9], abs=0.01)


@pytest.mark.parametrize("coupled", [False, True])
def test_the_day_ahead_market_sells_no_waste(coupled):
    result = windy().with_keys(day_ahead=True).study().simulate(coupled=coupled)
    assert_each_hour(result.day_ahead_prices, {"a": -10, "b": -10 / 0.9})
    assert_each_hour(result.dispatch, {"wind": WIND_MW})


def test_a_plan_starts_no_unit_whose_minimum_only_waste_could_take():
    units = {"coal": ("a", "coal", 25, 100, 0, 10), "oil": ("a", "oil", 0, 100, 0, 90)}
    market = linked(units, {"demand:a": [10, 10], "demand:b": 9}, 100, starts={"coal": 1})
    result = market.with_keys(commitment=True).study().simulate()
    assert_each_hour(result.dispatch, {"coal": 0, "oil": 20})


@pytest.mark.parametrize(("south", "price"), [("south", -10 / 0.9), ("north", -10)])
def test_zones_trade_no_waste(south, price):
    market = windy()
    market = market.with_tables(buses=market.tables["buses"].assign(area=["north", south]))
    result = market.with_keys(pricing="zonal").study().simulate()
    assert_each_hour(result.prices, {"a": -10, "b": price})
    assert_each_hour(result.dispatch, {"wind": WIND_MW})


def test_a_chain_without_the_rule_still_verifies(monkeypatch, tmp_path):
    monkeypatch.setattr(Rule.LINK_DIRECTIONS, "since", 11)
    assert_each_hour(windy().run(tmp_path).dispatch, {"wind": 28.5})


def test_regions_refuse_a_day_ahead_result_that_closes_a_useful_link(monkeypatch):
    all_open = step.link_directions

    def closing_forward(disclosure, rules):
        directions = all_open(disclosure, rules)
        return replace(directions, is_closed=directions.is_closed | [True, False], has_swapped=~directions.has_swapped)

    units = {"wind": ("a", "wind", 0, 200, 0, 5), "oil": ("b", "oil", 0, 200, 0, 90)}
    monkeypatch.setattr(step, "link_directions", closing_forward)
    with pytest.raises(Exception, match="closes link cable without a reason"):
        linked(units, {"demand:a": [10, 10], "demand:b": 10}).with_keys(day_ahead=True).study().simulate()


def test_a_stored_study_of_an_earlier_release_keeps_its_warning():
    log = IncidentLog()
    log.add_records([{"kind": "BOTH_WAYS", "times": [[0, ""]], "sizes": {"cable": 35}, "peak": 35, "causes": {}}])
    assert raised("link-both-ways", [notice.text for notice in log.notices()]).subjects == ("cable",)
