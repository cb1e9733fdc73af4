"""In a run with `day_ahead`, the resources of a feeder that joins the plan have positions on the feeder's chain."""

from dataclasses import replace

import pytest
from pandas.testing import assert_frame_equal

from coordinator.extensions.day_ahead.reserve_charges import ReserveCharges
from coordinator.market.offers import MICRO, MarketRules
from coordinator.scheduling.model import CommitmentError, Output
from coordinator.scheduling.pricing.certificate import check_region
from coordinator.scheduling.pricing.result import Bid
from gridaccord.planning.market import market_of as scenario_market
from gridaccord.planning.market_stages import DayPlanner
from gridaccord.runs.day_ahead import plans_on_chains
from gridaccord_base.grouping import grouped
from tests.gridaccord.markets.commitment.test_feeders_in_plans import (
    figures_by_region,
    lane,
    shares_of_uplift,
    town_with_starts,
)
from tests.gridaccord.markets.support.feeder_days import bidding, feeder_day, town
from tests.gridaccord.markets.support.markets import hourly, rows
from tests.gridaccord.markets.support.payers import unit
from tests.support.run_records import read_run

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.StudyWarning")]


def run_like_study(market, folder):
    """Return a verified run, in which each region has the figures of the study."""
    market = market.with_keys(day_ahead=True)
    study = market.with_keys(organizations=1, devices={**market.keys.get("devices", {}), "meters": 40}).study()
    result = study.run(output=folder / "run", in_process=True)
    assert result.verified, result.verification.failures
    expected = market.study().simulate().regions
    for figure in ("production_cost", "consumer_payments", "producer_surplus", "congestion_rent", "side_payments"):
        found = figures_by_region(result)[figure].to_dict()
        assert found == pytest.approx(expected[figure].sum().to_dict(), abs=0.02), figure
    return result


def positions(result, *columns):
    """Return the sums of these columns that are not 0, by resource."""
    sums = result.tables["positions"].to_pandas().groupby("resource")[[*columns]].sum().sum(axis=1)
    return pytest.approx(sums[sums.abs() > 0.005].to_dict(), abs=0.01)


def town_with_reserves(**tables):
    """The street requires 1 MW, which its engine holds at 7. All require 3 MW, and coal or gas holds the other two."""
    reserves = rows(["required_mw", "area"], all=[3, None], local=[1, "S"])
    offers = rows(["up_price"], gas=[3], coal=[4], engine=[7])
    market = town(**{"demand:n": [20, 20], "demand:m": [10, 70]})
    return market.with_tables(**{"commitment/reserves": reserves, "commitment/reserve_offers": offers}, **tables)


def test_a_street_starts_its_unit_and_all_consumers_share_the_uplift(tmp_path):
    result = run_like_study(town_with_starts(), tmp_path)
    assert result.dispatch["engine"].tolist() == pytest.approx([0, 2], abs=1e-4)
    assert positions(result, "position_mw").expected["unit-engine"] == pytest.approx(2)
    demand_mwh = {"N": 40, "M": 86, "F": 16, "S": 4}
    assert shares_of_uplift(result) == pytest.approx(
        {name: 420 * mwh / 146 for name, mwh in demand_mwh.items()}, abs=0.01
    )
    assert not result.diagnostics


def test_a_feeder_keeps_the_rent_of_its_tie_line_in_both_stages(tmp_path):
    """The lane has sold 20 MW at 20, and its own price is 5. In the second hour, oil raises the head's LMP to 90."""
    market = lane({"engine": unit("lane", 8, 30, 5)}, {"demand:grid": [90, 90], "demand:lane": [3, 3]}, 20)
    result = run_like_study(market.with_tables(actual=hourly({"demand:grid": [90, 130]})), tmp_path)
    assert figures_by_region(result)["congestion_rent"].to_dict() == pytest.approx({"grid": 0, "lane": 600}, abs=0.01)
    assert positions(result, "day_ahead_eur", "bought_back_eur") == {"load-grid": 90 * 70, "unit-coal": -70 * 70}


@pytest.mark.heavy
def test_each_reserve_is_paid_by_the_demand_in_its_area_for_what_a_street_can_deliver(tmp_path):
    """In the first hour, the engine has only 0.4 MW. The reserve `all` then costs 4, and 3 in the second hour."""
    result = run_like_study(town_with_reserves(actual=hourly({"available:engine": [0.4, 3]})), tmp_path)
    assert positions(result, "reserve_eur") == {"unit-engine": 1.4 * 7, "unit-coal": 2 * 4, "unit-gas": 2 * 3}
    demand_mw = {"load-n": (20, 20), "load-m": (10, 70), "load-f": (8, 8), "load-s": (2, 2)}
    charges = {name: -2.4 * 4 * first / 40 - 3 * 3 * second / 100 for name, (first, second) in demand_mw.items()}
    charges["load-s"] -= 0.4 * (7 - 4) + (7 - 3)
    assert positions(result, "reserve_charge_eur") == charges
    assert result.tables["reserves"].to_pandas().query("product == 'all'")["held_mw"].sum() == pytest.approx(6)
    assert [diagnostic.code for diagnostic in result.diagnostics] == ["undelivered-reserve"]


@pytest.mark.heavy
def test_a_street_without_positions_pays_for_reserve_by_its_scheduled_demand(tmp_path):
    reserves = {"commitment/reserves": rows(["required_mw"], all=[3])}
    reserves["commitment/reserve_offers"] = rows(["up_price"], wind=[1])
    market = town().with_tables(**reserves, actual=hourly({"demand:s": [3, 1], "demand:f": [9, 7]}))
    result = run_like_study(market, tmp_path)
    of_street = -3 * (3 / (46 + 8 + 3) + 1 / (46 + 8 + 1))
    assert positions(result, "reserve_charge_eur").expected["feeder-S"] == pytest.approx(of_street, abs=0.001)


def with_losses():
    market = town_with_reserves()
    return market.with_tables(branches=market.tables["branches"].assign(resistance_pu=0.02)).with_keys(losses=True)


def test_with_a_right_forecast_the_surplus_of_losses_goes_where_it_goes_in_one_stage():
    stages = ({"day_ahead": True}, {"day_ahead": False})
    two, one = (with_losses().with_keys(**keys).study().simulate().regions for keys in stages)
    assert one["loss_refund"]["F"].sum() > 1
    for figure in ("loss_refund", "congestion_rent"):
        assert_frame_equal(two[figure], one[figure], atol=0.005, obj=figure)


def with_stores():
    offers = rows(["up_price"], gas=[3], coal=[4], engine=[1], **{"at-e2": [1]})
    reserves = {"commitment/reserves": rows(["required_mw"], all=[8]), "commitment/reserve_offers": offers}
    return bidding(feeder_day(1, intervals=6)).with_tables(**reserves)


@pytest.mark.heavy
@pytest.mark.parametrize("market", [with_losses, with_stores], ids=["losses", "stores"])
def test_a_run_with_a_wrong_forecast_has_the_figures_of_its_study(market, tmp_path):
    run_like_study(market().with_keys(forecast_errors={"demand": 0.05}), tmp_path)


def pay_of_feeders(result):
    """Return what each parent has paid for the reserve of its feeder, in each interval."""
    record = read_run(result.folder)
    settled = (lines for region in record.histories for lines in region.day_ahead.settled.values())
    paid = grouped((line.resource, line.reserve / MICRO) for lines in settled for line in lines)
    return {name: amounts for name, amounts in paid.items() if name.startswith("feeder-")}


def test_a_lying_feeder_gets_no_more_than_its_award_and_its_ledger_shows_the_lie(tmp_path, monkeypatch):
    honest = ReserveCharges.parts_of_feeder

    def lying(self, missing_w):
        return tuple(replace(part, amount_micro=-(2**100)) for part in honest(self, missing_w))

    monkeypatch.setattr(ReserveCharges, "parts_of_feeder", lying)
    market = town_with_reserves(actual=hourly({"available:engine": [0.4, 3]}))
    result = market.with_keys(day_ahead=True, organizations=1).study().run(output=tmp_path / "run", in_process=True)
    assert pay_of_feeders(result) == {"feeder-F": [7, 7], "feeder-S": [7, 7]}
    assert any("withheld pay for local" in str(failure) for failure in result.verification.failures)


@pytest.mark.heavy
def test_a_parent_pays_for_no_reserve_that_a_silent_feeder_holds(tmp_path):
    faults = [{"kind": "silent", "interval": 1, "region": "S"}]
    result = town_with_reserves().with_keys(day_ahead=True, faults=faults).run(tmp_path)
    assert pay_of_feeders(result) == {"feeder-F": [7, 0], "feeder-S": [7, 0]}


@pytest.fixture(scope="module")
def plans():
    study = town_with_reserves().with_keys(day_ahead=True).study()
    market = scenario_market(study.scenario, study.case)
    (day,) = DayPlanner(market.ahead).planned_days()
    return plans_on_chains(day, market)


def test_the_result_on_the_hub_has_only_its_regions_and_tie_lines(plans):
    terms = plans["M"].priced.terms
    assert (terms, terms.regions) == (plans["N"].priced.terms, ("M", "N"))
    assert {tie for border in terms.borders for tie, _ in border.tie_flows_w} == {"nm"}
    assert [sold.name for sold in plans["M"].priced.positions] == ["unit-gas", "load-m", "feeder-F"]


def test_the_certificate_refuses_a_feeder_whose_bid_or_awards_differ_from_its_part(plans):
    planned = plans["M"]
    book = planned.priced.book
    (sale,) = book.feeders

    def check(**changes):
        check_region(
            planned.assets, planned.plan, replace(planned.priced, book=replace(book, **changes)), MarketRules()
        )

    check()
    more_held = tuple(replace(flows, held_w=tuple(held_w + 1 for held_w in flows.held_w)) for flows in sale.part)
    for changes, problem in (
        ({"bids": (*book.bids[:-1], Bid(sale.name, (Output(0),)))}, "must have one bid"),
        ({"feeders": (sale, sale)}, "must have one bid"),
        ({"feeders": (replace(sale, part=sale.part[:1]),)}, "must have one bid"),
        ({"feeders": (replace(sale, part=more_held),)}, "do not add up"),
    ):
        with pytest.raises(CommitmentError, match=problem):
            check(**changes)
