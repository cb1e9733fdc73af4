"""A plan sees a bidding feeder as one curve at its head, and nothing else of it."""

import pandas as pd
import pytest

from coordinator.market.offers import MICRO
from gridaccord.scenario.day_ahead.planning import plans_for_chains
from gridaccord.scenario.market import market_of as scenario_market
from gridaccord.scenario.market_stages import DayPlanner
from gridaccord_base.errors import ConfigurationError
from tests.gridaccord.markets.support.feeder_days import town
from tests.gridaccord.markets.support.markets import hourly, rows
from tests.support.diagnostics import codes_of, raised

MW = 1_000_000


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


def test_a_unit_in_a_feeder_is_not_committed_and_its_rules_are_reported():
    market = town()
    assert "feeder-outside-plan" not in codes_of(in_memory(market).warnings)
    rules = pd.DataFrame({"on_before": False, "min_up_h": [1, 5]}, ["gas", "engine"])
    market = market.with_tables(**{"commitment/units": rules})
    assert [*running(planned(market))] == ["unit-coal", "unit-gas"]
    assert raised("feeder-outside-plan", in_memory(market).warnings).subjects == ("engine",)


def test_a_feeder_holds_no_reserve():
    """Without `bid_in_parent`, the engine is a planned unit, because it may hold reserve."""
    market = town(**{"demand:m": [43, 43]}).with_tables(**{"commitment/series": hourly({"reserve:all": [3, 3]})})
    assert "feeder-outside-plan" not in codes_of(in_memory(market).warnings)
    assert running(planned(market.with_keys(bid_in_parent=[])))["unit-engine"] == (True, True)
    assert [*running(planned(market))] == ["unit-coal", "unit-gas"]
    named = market.with_tables(**{"commitment/reserve_offers": rows(["up_mw"], engine=[2])})
    assert raised("feeder-outside-plan", in_memory(named).warnings).subjects == ("engine",)


def test_a_reserve_for_the_area_of_a_feeder_is_refused():
    reserves = rows(["required_mw", "area"], local=[1, "F"])
    market = town().with_tables(**{"commitment/reserves": reserves}).with_keys(day_ahead=True)
    with pytest.raises(ConfigurationError, match=r"bid_in_parent: reserve local names areas in bidding feeders \(F\)"):
        in_memory(market)
