"""Dispatchable generators hold reserve, unless the case names its holders. A shortage then names the others."""

import pytest

from gridaccord.planning import market as scenario_market
from tests.gridaccord.markets.support.markets import market_of, rows

pytestmark = pytest.mark.filterwarnings("ignore")


def with_reserve(coal_min_mw, required_mw):
    units = {"coal": ("a", "coal", coal_min_mw, 100, 0, 20), "gas": ("a", "gas", 0, 100, 0, 50)}
    market = market_of({"a": "A"}, units, {"demand:a": [80, 80]})
    return market.with_tables(**{"commitment/reserves": rows(["required_mw"], all=(required_mw,))}).with_keys(
        day_ahead=True
    )


def test_idle_headroom_makes_the_reserve_free():
    result = with_reserve(0, 30).study().simulate()
    assert (result.reserve_prices["all"].tolist(), result.prices["a"].tolist()) == ([0, 0], [20, 20])


@pytest.mark.slow
def test_idle_headroom_makes_the_reserve_free_on_chains(tmp_path):
    figures = with_reserve(0, 30).run(tmp_path).tables["figures"].to_pandas().dropna(subset="region")
    assert figures.groupby("figure")["value"].sum()["consumer_payments"] == pytest.approx(160 * 20, abs=0.01)


def test_a_shortage_names_the_units_that_hold_no_reserve():
    only_coal = {"commitment/reserve_offers": rows(["up_price"], coal=(0,))}
    diagnostics = with_reserve(60, 50).with_tables(**only_coal).study().simulate().diagnostics
    (message,) = (diagnostic.message for diagnostic in diagnostics if diagnostic.code == "plan-shortfall")
    assert "by up to 10.000 MW; no reserve comes from gas, because such a unit needs a row" in message


def test_a_small_store_does_not_take_the_reserve_from_generators():
    store = {"add": "store", "id": "small", "bus": "a", "max_mwh": 10, "charge_mw": 5, "discharge_mw": 5}
    result = with_reserve(0, 30).with_keys(changes=[store]).study().simulate()
    assert result.reserve_prices["all"].tolist() == [0, 0]
    assert result.totals["total_cost"] == pytest.approx(160 * 20, abs=0.01)


def beside_planned_coal(stage, available_mw=(200, 200)):
    """Coal has only 10 MW of headroom, so the idle unit must hold most of the 80 MW."""
    units = {"coal": ("a", "coal", 1, 200, 0, 20), "idle": ("a", "generator", 0, 200, 0, 60)}
    market = market_of({"a": "A"}, units, {"demand:a": [190, 190], "available:idle": available_mw})
    return market.with_tables(**{"commitment/reserves": rows(["required_mw"], all=(80,))}).with_keys(**{stage: True})


@pytest.mark.parametrize("stage", ["commitment", "day_ahead"])
@pytest.mark.parametrize("named", [{}, {"commitment/reserve_offers": rows(["up_mw"], idle=(100,))}])
def test_a_minimum_of_another_unit_changes_no_price(stage, named):
    result = beside_planned_coal(stage).with_tables(**named).study().simulate()
    assert result.prices["a"].tolist() == [20, 20]
    assert not result.reserve_prices.to_numpy().any()
    assert result.totals["consumer_payments"] == pytest.approx(7600, abs=0.01)


@pytest.mark.heavy(keep=["commitment"])
@pytest.mark.parametrize("stage", ["commitment", "day_ahead"])
def test_a_minimum_of_another_unit_changes_no_price_on_chains(tmp_path, stage):
    figures = beside_planned_coal(stage).run(tmp_path).tables["figures"].to_pandas().dropna(subset="region")
    assert figures.groupby("figure")["value"].sum()["consumer_payments"] == pytest.approx(7600, abs=0.01)


def test_a_unit_that_follows_the_weather_holds_none():
    result = beside_planned_coal("day_ahead", available_mw=(120, 150)).study().simulate()
    assert (result.reserves["idle"].tolist(), result.reserve_prices["all"].tolist()) == ([0, 0], [40, 40])


@pytest.mark.parametrize("stage", ["commitment", "day_ahead"])
def test_a_stored_run_keeps_its_holders(stage):
    study = beside_planned_coal(stage).study()
    choices = scenario_market.Choices("matpower", {}, None)
    market = scenario_market.market_of(study.scenario, study.case, choices=choices, with_plans=False)
    (day,) = (market.ahead or market).region_days(0, 2).values()
    assert not day.without_reserve
