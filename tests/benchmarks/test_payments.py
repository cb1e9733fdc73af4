"""The comparison with Prescient accepts a difference only for a rule or a true tie."""

import pytest

from benchmarks.payments import EQUAL, TIE, UNEXPLAINED, verdicts
from benchmarks.prescient_markets import PrescientDay
from tests.benchmarks.tiny_inputs import prescient_markets


@pytest.fixture
def day(tmp_path):
    return PrescientDay(*prescient_markets(tmp_path).iterdir())


@pytest.mark.parametrize(
    ("more_mw", "more_cost", "verdict"), [(50, 1000, TIE), (50, 999, UNEXPLAINED), (0, 1000, UNEXPLAINED)]
)
def test_more_revenue_is_a_tie_only_for_more_power_at_its_cost(day, more_mw, more_cost, verdict):
    ours = day.market()
    ours.power_mw.loc[0, "coal"] += more_mw
    ours.money.loc["coal", ["revenue", "cost", "uplift"]] += [1000, more_cost, 5]
    found = verdicts(day, {EQUAL: ours})
    assert found[found != EQUAL].to_dict() == {("revenue", "coal"): verdict, ("uplift", "coal"): UNEXPLAINED}


def test_a_rule_explains_only_the_differences_that_vanish_with_it(day):
    own = day.market()
    own.bus_prices.loc[[0, 1], "1"] = 21
    with_rule = day.market()
    with_rule.bus_prices.loc[[1, 2], "1"] = 21
    found = verdicts(day, {EQUAL: own, "starts": with_rule})
    assert found["price"].tolist()[:4] == ["starts", UNEXPLAINED, UNEXPLAINED, EQUAL]
