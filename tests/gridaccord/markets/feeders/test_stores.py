"""The anchors of stores reach the price through a feeder's curve, so both laws of prices hold."""

import pytest

from tests.gridaccord.markets.prices.test_equilibrium import bidders, check_equilibrium, check_small_moves, stages
from tests.gridaccord.markets.support.store_markets import lost_profits, store_market

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")]
SEEDS = range(100)
FULL_LINE_AND_OPEN_PRICE = 40
"""Only a store behind a full tie-line can choose among the parent's optimal prices here."""


@pytest.mark.sample(2, keep=[62, FULL_LINE_AND_OPEN_PRICE])
@pytest.mark.parametrize("seed", SEEDS)
def test_nobody_regrets_the_prices_and_a_cent_moves_them_little(seed, tmp_path):
    market = store_market(seed).with_keys(bid_in_parent=["town"])
    way = "hub" if seed % 3 == 0 else "central"
    honest = stages(market, way, tmp_path)
    check_equilibrium(market, honest)
    check_small_moves(honest, stages(market, way, tmp_path, bidders(seed, market)))


def test_stores_behind_a_full_line_bound_the_price_of_the_parent():
    """The feeder just fills its tie-line, so any price from 50 to 80 is optimal. Its stores idle only from 72 on."""
    market = store_market(FULL_LINE_AND_OPEN_PRICE)
    result = market.with_keys(bid_in_parent=["town"]).study().simulate()
    assert 72 - 1e-4 <= result.prices["c"].iloc[2] <= 80
    assert max(lost_profits(market, result.prices, result.dispatch).values()) < 0.01


def with_losses(market):
    at_full_load = 0.02 * 100 / market.tables["units"].max_mw["wind"]
    branches = market.tables["branches"].assign(resistance_pu=at_full_load)
    return market.with_tables(branches=branches).with_keys(losses=True)


@pytest.mark.heavy(keep=["30", "40"])
@pytest.mark.sample(1, keep=[37, FULL_LINE_AND_OPEN_PRICE])
@pytest.mark.parametrize("seed", SEEDS)
def test_stores_save_what_they_save_in_one_program(seed):
    market = with_losses(store_market(seed)) if seed % 2 else store_market(seed)

    def cost(**keys):
        return market.with_keys(**keys).study().simulate().totals["total_cost"]

    central = cost(regions="1")
    saving = cost(regions="1", idle_stores=True) - central
    assert cost(bid_in_parent=["town"]) - central <= 0.05 * max(saving, 0) + (1e-3 if seed % 2 else 1e-6) * central
