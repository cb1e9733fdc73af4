"""Stores inside bidding feeders save nearly as much as they do in one market over the whole grid."""

import pytest

from tests.gridaccord.markets.support.feeder_days import bidding, feeder_day
from tests.gridaccord.markets.support.markets import MODES

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::gridaccord.StudyWarning")]


def cost(result):
    assert result.totals["shed_mwh"] == 0
    return result.totals["production_cost"] + result.totals["flexed_cost"]


def check_saving(market):
    idle = cost(market.with_tables(stores=None).study().simulate())
    central = market.study().simulate()
    result = bidding(market).study().simulate()
    assert idle - cost(result) >= 0.95 * (idle - cost(central)) > 0
    assert fills_cable(result) or not fills_cable(central), "a battery stands behind a full cable"
    return fills_cable(result)


def fills_cable(result):
    return "e1-e2" in result.shadow_prices and result.shadow_prices["e1-e2"].any()


@pytest.mark.heavy(keep=["8"])
@pytest.mark.sample(2, keep=[8])
@pytest.mark.parametrize("seed", range(30))
def test_stores_do_not_herd(seed):
    """As price takers, the batteries of seed 8 would get less than half of the saving."""
    assert check_saving(feeder_day(seed)) or seed != 8


@pytest.mark.heavy(keep=["10-commitment"])
@pytest.mark.sample(2, keep=[10, 14])
@pytest.mark.parametrize("mode", ["commitment", "day_ahead"])
@pytest.mark.parametrize("seed", range(30))
def test_stores_save_starts_above(seed, mode):
    """With a forecast that knows no starts, the batteries of seed 10 would get 84 % of the saving."""
    assert check_saving(feeder_day(seed, **MODES[mode])) or seed not in (10, 14)
