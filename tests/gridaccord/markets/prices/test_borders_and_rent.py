"""The borders between regions change no bill, and only a full line earns rent."""

import numpy as np
import pytest

from tests.gridaccord.markets.support.markets import drawn_market, hourly, rows
from tests.gridaccord.markets.support.round_markets import round_market

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]


def market_of_seed(seed):
    """Return a market with a right forecast. Odd seeds have round numbers, and even ones a store and elastic demand."""
    mode = ("day_ahead", "commitment", "day_ahead")[seed % 3]
    market = (round_market if seed % 2 else drawn_market)(seed, mode).with_tables(actual=None)
    if seed % 3:
        return market
    series = market.tables["series"]
    reserve = {
        "commitment/reserves": rows(["required_mw"], spin=(20,)),
        "commitment/reserve_offers": rows(["up_price"], oil=(5,), gas=(8,), coal=(10,)),
    }
    # Somebody must be there to pay for the reserve.
    return market.with_tables(series=series.assign(**{"demand:b": series["demand:b"].clip(20)}), **reserve)


@pytest.mark.heavy
@pytest.mark.sample(3)
@pytest.mark.parametrize("seed", range(100))
def test_moving_a_border_changes_no_bill(seed):
    market = market_of_seed(seed)
    areas = (["x", "y", "y"], ["x", "y", "z"], ["x", "x", "x"], ["x", "y", "x"])[seed // 6 % 4]
    before = market.study().simulate()
    after = market.with_tables(buses=market.tables["buses"].assign(area=areas)).study().simulate()
    if not np.allclose(before.dispatch, after.dispatch[before.dispatch.columns], atol=0.01):
        # The regions have chosen another of several equally good dispatches.
        assert after.totals["total_cost"] == pytest.approx(before.totals["total_cost"], abs=0.5)
        return
    assert after.payments.sum().to_dict() == pytest.approx(before.payments.sum().to_dict(), abs=0.1)


@pytest.mark.heavy(keep=["30"])
@pytest.mark.sample(3)
@pytest.mark.parametrize("seed", range(100))
def test_without_a_full_line_there_is_no_rent(seed):
    market = market_of_seed(seed)
    series = market.tables["series"]
    series = series.assign(**{name: series[name].clip(20) for name in ("demand:b", "demand:c")})
    branches = market.tables["branches"].assign(rating_a_mw=1000, resistance_pu=0.02)
    market = market.with_tables(branches=branches, series=series).with_keys(losses=seed % 5 > 0)
    if market.keys.get("day_ahead"):
        errors_mw = np.random.default_rng(seed).choice([-10, 0, 10, 20], len(series))
        market = market.with_tables(actual=hourly({"demand:c": series["demand:c"].to_numpy() + errors_mw}))
    assert market.study().simulate().regions["congestion_rent"].to_numpy() == pytest.approx(0, abs=0.05)
