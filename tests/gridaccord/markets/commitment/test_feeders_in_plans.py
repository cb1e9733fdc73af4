"""A plan sees a bidding feeder as one curve at its head. A feeder with rules or reserve joins it as a region."""

import pandas as pd
import pytest
from pandas.testing import assert_frame_equal

from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.charges import Reason, charged_intervals, charges
from coordinator.interval.chain.region.feeder_books import feeder_with_account
from coordinator.market.offers import MICRO
from gridaccord.audit.run_ledgers import open_view
from gridaccord.planning.market import market_of as scenario_market
from gridaccord.planning.market_stages import DayPlanner
from gridaccord.planning.schedules.planning import plans_for_chains
from gridaccord.results.run_grid import open_run
from tests.gridaccord.markets.support.feeder_days import town
from tests.gridaccord.markets.support.markets import hourly, market_of, rows
from tests.gridaccord.markets.support.payers import unit

MW = 1_000_000
STORE_COLUMNS = ["bus", "max_mwh", "initial_mwh", "charge_mw", "discharge_mw"]


def in_memory(market):
    study = market.study()
    return scenario_market(study.scenario, study.case, on_chains=False)


def planned(market):
    (day,) = DayPlanner(in_memory(market)).planned_days()
    return day


def curves(day):
    offers = (offer for own in day.inputs["M"].offers for offer in own if offer.id == "feeder-F")
    return [(offer.fixed_w / MW, [(w / MW, price / MICRO) for w, price in offer.steps]) for offer in offers]


def running(day):
    return {unit.name: plan.on for _, unit, plan in day.units}


def test_a_plan_has_the_regions_of_the_hub_and_a_curve_for_each_feeder():
    day = planned(town())
    assert [*plans_for_chains(day)] == ["N", "M"]
    assert {(offer.id, offer.bus) for offer in day.inputs["M"].offers[0]} == {("load-m", "m"), ("feeder-F", "m")}
    assert curves(day) == [(-10, [(4, 1), (3, 60)])] * 2
    # 2 MW from the street's engine are cheaper than a start.
    assert running(day) == {"unit-coal": (True, True), "unit-gas": (False, False)}
    assert [*in_memory(town()).plans] == ["N", "M", "F", "S"]


def test_switching_inside_a_feeder_changes_its_curve_and_not_the_grid_of_the_plan():
    day = planned(town(**{"branch_in_service:fg": [1, 0]}))
    assert curves(day) == [(-10, [(4, 1), (3, 60)]), (-10, [(3, 60)])]
    assert running(day)["unit-gas"] == (False, True)
    first, second = day.stage.networks
    assert first is second
    assert {*first.site_ids} & {"f", "g", "s"} == set()


def lane(units, series, rating_mw, starts=None):
    """Return coal at 20 and oil at 90, with a lane that bids behind one cable."""
    units = {"coal": unit("grid", 0, 100, 20), "oil": unit("grid", 0, 100, 90)} | units
    lines = {"cable": ("grid", "lane", 0.1, rating_mw)}
    return market_of({"grid": "grid", "lane": "lane"}, units, series, lines, starts).with_keys(bid_in_parent=["lane"])


def engine_in_lane(peak_mw):
    series = {"demand:grid": [90, peak_mw, 90], "demand:lane": [3] * 3}
    return lane({"engine": unit("lane", 8, 10, 40)}, series, 20, {"engine": 500})


def test_a_street_with_rules_joins_the_plan_together_with_its_feeder():
    rules = pd.DataFrame({"on_before": False, "min_up_h": [1, 5]}, ["gas", "engine"])
    day = planned(town(**{"demand:m": [46, 30]}).with_tables(**{"commitment/units": rules}))
    assert [*plans_for_chains(day)] == ["N", "M", "F", "S"]
    assert running(day)["unit-engine"] == (True, True)


@pytest.mark.parametrize("mode", ["commitment", "day_ahead"])
def test_a_unit_in_a_feeder_keeps_its_minimum(mode):
    """Coal lacks 3 MW. Oil gives them for 270, and the engine would cost 500 + 8 * 40 - 5 * 20."""
    result = engine_in_lane(100).with_keys(**{mode: True}).study().simulate()
    assert result.totals["production_cost"] == pytest.approx(5990, abs=0.01)
    assert result.dispatch["engine"].tolist() == [0, 0, 0]
    assert not result.diagnostics


@pytest.mark.slow
@pytest.mark.parametrize("keys", [{"commitment": True}, {"day_ahead": True, "forecast_errors": {"demand": 0.01}}])
def test_a_unit_in_a_feeder_is_started_and_paid_as_in_one_market(keys):
    market = engine_in_lane(106).with_tables(**{"commitment/starts": rows(["cost"], engine=[100])}).with_keys(**keys)
    bidding, whole = (one.study().simulate() for one in (market, market.with_keys(bid_in_parent=[])))
    assert bidding.dispatch["engine"].iloc[1] >= 8
    for frame in ("dispatch", "prices", "payments"):
        assert_frame_equal(getattr(bidding, frame), getattr(whole, frame), check_like=True, atol=1e-3, obj=frame)
    assert bidding.regions.congestion_rent.abs().max().max() < 0.01


def shares_of_uplift(result):
    """Return what the consumers on each chain have paid, without its feeders, by the charges in its ledger."""
    folder = open_run(result.folder)
    shares = {}
    for chain in (*folder.regions, *folder.feeders):
        with open_view(chain.path) as view:
            books = RegionIntervals.of(view)
            reason = Reason.SHARE_OF_SIDE_PAYMENTS
            lines = [pair for at in charged_intervals(books, reason) for pair in charges(books, reason, at).items()]
            own_micro = sum(line.amount for owner, line in lines if not feeder_with_account(books, owner))
            shares[books.escrow.region] = -own_micro / MICRO
    return shares


def figures_by_region(result):
    return result.tables["figures"].to_pandas().groupby(["figure", "region"])["value"].sum()


@pytest.mark.slow
@pytest.mark.heavy
@pytest.mark.parametrize("lane_mw", [3, 0])
def test_all_consumers_of_a_run_share_the_start_of_a_unit_in_a_feeder(tmp_path, lane_mw):
    """The engine gives 9 MW at its own price of 40, so its start of 100 is uplift."""
    series = {"demand:grid": [90, 109 - lane_mw, 90], "demand:lane": [lane_mw] * 3}
    market = lane({"engine": unit("lane", 8, 10, 40)}, series, 20, {"engine": 100}).with_keys(commitment=True)
    result = market.run(tmp_path)
    assert result.dispatch["engine"].tolist() == pytest.approx([0, 9, 0], abs=1e-4)
    of_lane = 100 * 3 * lane_mw / (289 + 2 * lane_mw)
    assert shares_of_uplift(result) == pytest.approx({"grid": 100 - of_lane, "lane": of_lane}, abs=0.01)
    figures = figures_by_region(result)
    assert figures["production_cost"].sum() == pytest.approx((280 + 2 * lane_mw) * 20 + 9 * 40 + 100, abs=0.01)
    assert figures["side_payments"].tolist() == pytest.approx([0, 100], abs=0.01)
    assert figures["congestion_rent"].tolist() == pytest.approx([0, 0], abs=0.01)
    assert not result.diagnostics


def town_with_starts():
    """Return a town whose demand needs gas, and 2 MW from the street's engine, at its price of 60.

    Gas earns 10 * 50 of its start of 800, and the engine nothing of its start of 120. So the uplift is 420.
    """
    market = town(**{"demand:n": [20, 20], "demand:m": [10, 76]})
    starts = rows(["cost"], gas=[800], engine=[120])
    rules = pd.DataFrame({"on_before": False}, ["gas", "engine"])
    return market.with_tables(**{"commitment/starts": starts, "commitment/units": rules})


@pytest.mark.heavy
def test_the_uplift_of_a_street_reaches_the_consumers_of_another_region(tmp_path):
    market = town_with_starts()
    result = market.run(tmp_path)
    demand_mwh = pd.Series({"N": 40, "M": 86, "F": 16, "S": 4})
    assert shares_of_uplift(result) == pytest.approx((420 * demand_mwh / 146).to_dict(), abs=0.01)
    study = market.study().simulate()
    for figure in ("side_payments", "congestion_rent"):
        expected = study.regions[figure].sum().to_dict()
        assert figures_by_region(result)[figure].to_dict() == pytest.approx(expected, abs=0.01)


def test_a_generator_in_a_feeder_holds_reserve_if_the_case_names_it():
    market = town(**{"demand:m": [43, 43]}).with_tables(**{"commitment/series": hourly({"reserve:all": [3, 3]})})
    named = market.with_tables(**{"commitment/reserve_offers": rows(["up_mw"], engine=[2])})
    assert running(planned(named)) == {
        "unit-coal": (True, True),
        "unit-gas": (False, False),
        "unit-engine": (True,) * 2,
    }


def reserve_in_lane(units, **tables):
    """At the peak, coal and oil have 15 MW left, so the lane must hold the other 5 MW of the reserve."""
    market = lane(units | {"oil": unit("grid", 0, 10, 90)}, {"demand:grid": [40, 90], "demand:lane": [5, 5]}, 40)
    return market.with_tables(**{"commitment/series": hourly({"reserve:all": [20, 20]})}, **tables)


HOLDERS = {
    "generator": lambda: reserve_in_lane({"engine": unit("lane", 0, 12, 200)}),
    "battery": lambda: reserve_in_lane({}, stores=rows(STORE_COLUMNS, battery=("lane", 60, 0, 12, 12))),
}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("holder", "mode"), [("generator", "commitment"), ("generator", "day_ahead"), ("battery", "day_ahead")]
)
def test_a_resource_in_a_feeder_holds_reserve_by_default_as_in_one_market(holder, mode):
    market = HOLDERS[holder]().with_keys(**{mode: True})
    bidding, whole = (one.study().simulate() for one in (market, market.with_keys(bid_in_parent=[])))
    assert "plan-shortfall" not in {diagnostic.code for diagnostic in bidding.diagnostics}
    assert bidding.totals["total_cost"] == pytest.approx(whole.totals["total_cost"], abs=0.01)
    for frame in ("prices", "reserve_prices", "payments"):
        assert_frame_equal(getattr(bidding, frame), getattr(whole, frame), check_like=True, atol=1e-3, obj=frame)


@pytest.mark.heavy(keep=["generator-commitment"])
@pytest.mark.parametrize(("holder", "mode"), [("generator", "commitment"), ("battery", "day_ahead")])
def test_a_run_holds_reserve_in_a_feeder_by_default(holder, mode, tmp_path):
    result = HOLDERS[holder]().with_keys(**{mode: True}).run(tmp_path)
    assert "plan-shortfall" not in {diagnostic.code for diagnostic in result.diagnostics}
    assert result.totals["production_cost_eur"] == pytest.approx((45 + 95) * 20, abs=0.01)


@pytest.mark.slow
def test_a_battery_in_a_feeder_holds_reserve():
    """Without the battery, oil would have to replace coal at the peak, and reserve would cost 90 - 20."""
    market = lane({"gas": unit("grid", 0, 10, 60)}, {"demand:grid": [40, 95], "demand:lane": [5, 5]}, 40)
    tables = {
        "stores": rows(STORE_COLUMNS, battery=("lane", 60, 0, 30, 30)),
        "commitment/reserves": rows(["required_mw"], all=[20]),
        "commitment/reserve_offers": rows(["up_price"], coal=[0], gas=[0], battery=[0]),
    }
    result = market.with_tables(**tables).with_keys(day_ahead=True).study().simulate()
    assert result.reserve_prices["all"].tolist() == pytest.approx([0, 0], abs=0.01)
    assert result.totals["production_cost"] == pytest.approx(145 * 20, abs=0.01)


@pytest.mark.slow
def test_a_reserve_for_the_area_of_a_feeder_is_held_there():
    reserves = rows(["required_mw", "area"], local=[1, "S"])
    result = town().with_tables(**{"commitment/reserves": reserves}).with_keys(day_ahead=True).study().simulate()
    assert result.reserves["engine"].tolist() == pytest.approx([1, 1], abs=0.01)


@pytest.mark.slow
@pytest.mark.parametrize("starts", [None, {"oil": 1}], ids=["plain", "committed"])
def test_the_sale_has_a_price_at_which_a_battery_in_a_feeder_stays_idle(starts):
    """Demand just fills coal, so the sale alone allows 20 to 90. Below 0.9 * 90, the battery would buy for the peak."""
    market = lane({}, {"demand:grid": [95, 120], "demand:lane": [5, 5]}, 40, starts)
    stores = rows([*STORE_COLUMNS, "charge_efficiency"], battery=("lane", 10, 0, 10, 10, 0.9))
    result = market.with_tables(stores=stores).with_keys(day_ahead=True).study().simulate()
    assert result.day_ahead_prices["grid"].tolist() == pytest.approx([81, 90], abs=0.01)
