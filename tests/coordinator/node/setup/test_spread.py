"""A consortium's file gives the imbalance spread in the currency per MWh."""

import pytest
from pydantic import ValidationError

from coordinator.interval.statements.schedules import credit
from coordinator.node.setup.interval_settings import IntervalSettings


def market(**keys):
    return IntervalSettings(opens="2030-01-01T00:00Z", **keys)


@pytest.mark.parametrize("given", [2.5, "2.5"])
def test_two_unscheduled_mwh_cost_twice_the_spread(given):
    spread = market(imbalance_spread_per_mwh=given).imbalance_spread
    assert credit(0, 0, 2_000_000, 3600, spread) == -5_000_000


def test_both_keys_give_the_same_terms():
    natural = market(imbalance_spread_per_mwh=5, timing="auto")
    agreed = market(imbalance_spread=5_242_880_000_000, timing="auto")
    assert natural.model_dump_json(exclude_unset=True) == agreed.model_dump_json(exclude_unset=True)


@pytest.mark.parametrize("given", [-1, "5 EUR", float("nan"), 5_242_880_000_000])
def test_an_impossible_spread_is_refused(given):
    with pytest.raises(ValidationError, match="a number from 0 to 1,000,000"):
        market(imbalance_spread_per_mwh=given)


def test_both_keys_together_are_refused():
    with pytest.raises(ValidationError, match="leave out one"):
        market(imbalance_spread_per_mwh=5, imbalance_spread=0)
