"""A battery can cover a peak of 5 MW, and so avoid a start that costs 5,000."""

import pytest

from tests.gridaccord.markets.support.markets import market_of, rows
from tests.support.diagnostics import raised

pytestmark = pytest.mark.filterwarnings("ignore")
COAL = {"coal": ("a", "coal", 0, 105, 1, 20)}
GAS = {"gas": ("a", "gas", 30, 60, 0.4, 23)}
STORE_COLUMNS = ["bus", "max_mwh", "charge_mw", "discharge_mw", "charge_efficiency", "discharge_efficiency"]
OPTIMUM = 20 * (405 + 5 / 0.81)
WEAR = {"discharge_per_mwh:battery": 0.01}


def town(series, has_gas=True):
    series = {"demand:a": [100, 100, 110, 100], **series}
    market = market_of({"a": "town"}, COAL | GAS if has_gas else COAL, series, starts=has_gas and {"gas": 5000})
    return market.with_tables(stores=rows(STORE_COLUMNS, battery=("a", 20, 10, 10, 0.9, 0.9)))


@pytest.mark.parametrize("key", ["commitment", "day_ahead"])
@pytest.mark.parametrize(("market", "cost"), [(town({}), OPTIMUM), (town(WEAR, has_gas=False), OPTIMUM + 0.05)])
def test_a_plan_is_exact_without_a_cost_or_without_a_start(market, cost, key):
    result = market.with_keys(**{key: True}, strict=True).study().simulate()
    assert result.totals["total_cost"] == pytest.approx(cost, abs=0.01)


@pytest.mark.parametrize("key", ["commitment", "day_ahead"])
@pytest.mark.parametrize("series", [WEAR, {"charge_efficiency:battery": [0.9, 0.9, 0.9, 0.89]}])
def test_a_plan_that_cannot_move_the_battery_is_inexact(series, key):
    result = town(series).with_keys(**{key: True}).study().simulate()
    diagnostic = raised("store-outside-plan", result.diagnostics)
    assert (diagnostic.kind, diagnostic.subjects) == ("inexact_result", ("storage-battery",))


@pytest.mark.slow
def test_a_run_marks_such_a_plan_too(tmp_path):
    assert raised("store-outside-plan", town(WEAR).with_keys(commitment=True).run(tmp_path).diagnostics)
