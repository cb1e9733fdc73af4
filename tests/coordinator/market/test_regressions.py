"""Markets that once broke the coupling, found by a search over thousands of random ones, or by hand."""

from __future__ import annotations

from dataclasses import replace

import pytest

from coordinator.market.errors import FixedPointRangeError
from coordinator.market.offers import MICRO, MarketRules
from protos.gridaccord.v1 import coupling_pb2 as pb
from tests.coordinator.market.test_coupling_equals_central import check_against_central
from tests.support.coupling import (
    MW,
    STANDARD_WINDOW,
    MessageByMessage,
    couple,
    generator,
    interval,
    open_session,
    small_market,
)
from tests.support.random_grids import Market, Recipe, make_market

WINDOWS = (0, MICRO // 10, 3 * MICRO)
FOUND = {
    "noise in a shadow price, scarcity beside a violated line": Recipe(
        seed=2968478361,
        buses=23,
        extra_lines=13,
        parallel=1,
        negative_reactances=3,
        shifters=2,
        islands=2,
        links=1,
        zero_capacity_lines=1,
        generating_buses=1,
        supply_over_demand=1.0,
        demand_bids=1,
        equal_prices=True,
    ),
    "noise in a shadow price, regions that fall apart": Recipe(
        seed=614527445,
        buses=14,
        extra_lines=10,
        parallel=1,
        negative_reactances=1,
        shifters=3,
        zero_capacity_lines=1,
        regions=6,
        cut="scattered",
        generators=8,
        generating_buses=5,
        supply_over_demand=0.3,
        demand_bids=3,
        fixed_injections=2,
        equal_prices=True,
    ),
    "a component of which nothing is published": Recipe(
        seed=1000263,
        buses=2,
        extra_lines=0,
        negative_reactances=2,
        islands=2,
        regions=3,
        cut="scattered",
        generators=5,
        generating_buses=3,
        supply_over_demand=3.0,
        fixed_injections=1,
    ),
}
STACKED = Recipe(
    seed=2813912137,
    buses=27,
    extra_lines=5,
    parallel=1,
    negative_reactances=3,
    shifters=1,
    islands=2,
    must_flow_links=1,
    generators=3,
    generating_buses=2,
    supply_over_demand=3.0,
    fixed_injections=3,
    negative_prices=True,
)
"""Twelve lines in series violate their limits. Negative reactances amplify this to LMPs of 36 line violation prices."""


@pytest.mark.heavy(keep=["0.2-a component of which nothing is published"])
@pytest.mark.parametrize("name", FOUND)
@pytest.mark.parametrize("share", [1.0, 0.2])
def test_four_intervals_in_a_row_are_exact(name: str, share: float) -> None:
    check_four_intervals(make_market(FOUND[name]), share)


@pytest.mark.slow
@pytest.mark.parametrize("share", [1.0, 0.2])
def test_the_cost_of_violated_lines_in_series_is_exact(share: float) -> None:
    rules = MarketRules(line_violation_micro_per_mwh=20_000 * MICRO)
    check_four_intervals(make_market(STACKED, rules), share)


def test_a_price_beyond_fixed_point_in_an_early_round_does_no_harm() -> None:
    market = make_market(STACKED)
    check_against_central(market, couple(open_session(market), market))


def test_the_error_for_a_price_beyond_fixed_point_names_the_remedy() -> None:
    market = make_market(STACKED, MarketRules(line_violation_micro_per_mwh=400_000 * MICRO))
    with pytest.raises(FixedPointRangeError, match="lower the line violation price"):
        couple(open_session(market), market)


def check_four_intervals(market: Market, share: float) -> None:
    session = open_session(market)
    check_against_central(market, couple(session, market))
    for number, width in enumerate(WINDOWS, 1):
        later = market.next_interval(number)
        window = type(STANDARD_WINDOW)(half_width_micro_per_mwh=width, largest_share=share)
        check_against_central(later, couple(session, later, number, window))


@pytest.mark.slow
def test_two_islands_without_supply_that_a_link_joins() -> None:
    market = small_market([], "AB", [], {0: 20 * MW, 1: 50 * MW}, links=[(0, 1, -30.0, 30.0)])
    session = open_session(market)
    for number in range(12):
        coupled = couple(session, market, number)
        check_against_central(market, coupled)
        assert coupled.objective == 70 * 10_000 * MICRO


def test_links_in_series_carry_the_odd_watt() -> None:
    market = small_market(
        [(0, 1, 0.1), (0, 2, 0.1), (1, 2, 0.1)],
        "AAABC",
        [generator("g", 0, (200 * MW, 20))],
        {3: 60 * MW + 1},
        links=[(3, 4, -10.0, 10.0), (1, 3, 0.0, 100.0), (2, 3, 0.0, 100.0)],
        limits_mw={2: 0.0},
    )
    coupled = couple(open_session(market), market)
    check_against_central(market, coupled)
    assert coupled.objective == pytest.approx(20 * (60 * MW + 1), abs=100)


def committed_salts(market: Market, theatre: MessageByMessage) -> list[bytes]:
    """Return the salts that a region reveals with its first submission when it publishes all steps."""
    region = theatre.regions[0]
    region.expect_prices(None)
    tables = MessageByMessage(market).tables
    region.commit(interval(), tables[0], STANDARD_WINDOW)
    return list(pb.Submission.FromString(region.submit()).intervals[0].salt_seed)


def test_a_second_commitment_for_an_interval_has_fresh_salts() -> None:
    """With equal salts, the leaves that one commitment reveals would help to guess hidden leaves of the other."""

    def market(price: int) -> Market:
        return small_market([(0, 1, 0.1)], "AB", [generator("g", 0, (50 * MW, price), (50 * MW, 30))], {1: 40 * MW})

    theatre = MessageByMessage(market(20))
    assert committed_salts(market(20), theatre) != committed_salts(market(21), theatre)


def test_the_first_interval_publishes_only_the_offers_near_the_own_price() -> None:
    offers = [generator(f"g{bus}-{n}", bus, (10 * MW, 10 * n + bus)) for bus in (0, 1) for n in range(1, 11)]
    market = small_market([(0, 1, 0.1)], "AB", offers, {0: 45 * MW, 1: 42 * MW})
    windows = (STANDARD_WINDOW, replace(STANDARD_WINDOW, reveals_first=True))
    near, whole = (couple(open_session(market), market, 0, one).outcome for one in windows)
    assert (near.agreement.published_steps, whole.agreement.published_steps) == (2, 20)
    assert near.agreement.objective == whole.agreement.objective


def test_a_low_round_limit_still_suffices_for_the_first_interval() -> None:
    offers = [generator(f"g{bus}-{n}", bus, (10 * MW, 10 * n + 100 * bus)) for bus in (0, 1) for n in range(1, 11)]
    market = small_market([(0, 1, 0.1)], "AB", offers, {0: 45 * MW, 1: 42 * MW})
    tables = MessageByMessage(market).tables
    assert open_session(market).couple(interval(), tables).rounds > 1
    assert open_session(market).couple(interval(), tables, round_limit=1).rounds == 1
