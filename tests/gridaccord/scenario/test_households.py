"""Households of a scenario: their offers, accounts, meters and contracts."""

from __future__ import annotations

import pytest

from actors.fleet.production import unlimited_price
from coordinator.extensions.contracts.terms import Terms
from gridaccord.planning.market import ScenarioMarket, market_of
from gridaccord.runs.agreements import contracts_of
from gridaccord.scenario.case_plan import case_intervals
from gridaccord.scenario.reading import read_scenario
from gridaccord.scenario.scenario import Scenario
from gridaccord_base.errors import ConfigurationError
from tests.gridaccord.support import ROOT
from topology.case_files import read_case

EXAMPLE = ROOT / "examples" / "community" / "day.yaml"
NOON, EVENING = 3, 10


@pytest.fixture(scope="module")
def scenario() -> Scenario:
    return read_scenario(EXAMPLE)


@pytest.fixture(scope="module")
def market(scenario: Scenario) -> ScenarioMarket:
    return market_of(scenario, read_case(scenario.case))


def agreed(scenario: Scenario, market: ScenarioMarket) -> list[Terms]:
    return [one.terms() for one in contracts_of(scenario, case_intervals(market.intervals))]


def test_homes_with_solar_panels_sell_at_noon_and_buy_at_night(market: ScenarioMarket) -> None:
    curves = {home.name: home.resource.curves for home in market.parameters.homes}
    assert len(curves) == 200
    assert curves["elm-001"][NOON].highest_w > 0
    assert curves["elm-001"][0].fixed_w < 0
    assert all(curve.fixed_w < 0 for curve in curves["oak-001"])
    assert len({own[0] for own in curves.values()}) > 150, "each household has a demand of its own"
    assert unlimited_price([("load-elm-001", curves["elm-001"][NOON]), ("load-oak-001", curves["oak-001"][NOON])]) == 0


def test_households_give_up_demand_at_lower_prices_in_an_event(market: ScenarioMarket) -> None:
    home = next(one.resource for one in market.parameters.homes if one.name == "ash-001")
    lowest = [min(step.price_micro_per_mwh for step in home.curves[number].steps) for number in (EVENING - 6, EVENING)]
    assert lowest == [30_000_000, 0]


@pytest.mark.slow
def test_each_household_has_its_contracts(scenario: Scenario, market: ScenarioMarket) -> None:
    terms = agreed(scenario, market)
    sides = {(one.name, one.payer, one.payee) for one in terms}
    assert len(terms) == len(sides) == 140 + 1 + 60 + 140
    assert ("tariff of the town", "ash-007", "bravo") in sides
    member = next(one for one in terms if one.payer == "oak-036")
    assert member.payee == "village-green"
    assert (member.resources[0], len(member.resources)) == ("load-oak-036", 60)
    event = next(one for one in terms if one.payer == "alpha")
    start_s = market.intervals[EVENING].start_s
    assert (event.from_s, event.noticed_s) == (start_s, market.intervals[EVENING - 1].start_s)


@pytest.mark.parametrize(
    ("changes", "problem"),
    [
        ({"events": [{"caller": "alpha", "households": "asch", "interval": 5, "premium_per_mwh": 1}]}, "mean ash"),
        ({"events": [{"caller": "alpha", "households": "ash", "interval": 12, "premium_per_mwh": 1}]}, "which is 11"),
        ({"events": [{"caller": "alfa", "households": "ash", "interval": 5, "premium_per_mwh": 1}]}, "mean alpha"),
        ({"communities": [{"name": "green", "households": ["ash"], "price_per_mwh": 1}]}, "at most 64"),
        ({"communities": [{"name": "ash", "households": ["elm"], "price_per_mwh": 1}]}, "ash is taken"),
        ({"households": [{"name": "elm", "count": 1, "buses": ["bridg"]}]}, "mean bridge"),
        ({"households": [{"name": "alpha", "count": 1, "buses": ["bridge"]}]}, "alpha is taken"),
    ],
)
def test_mistakes_name_the_key(scenario: Scenario, changes: dict[str, object], problem: str) -> None:
    changed = Scenario.model_validate(scenario.model_dump(by_alias=True) | changes)
    with pytest.raises(ConfigurationError, match=problem):
        agreed(changed, market_of(changed, read_case(changed.case)))
