"""After a forecast error, stores count on an idle unit only if its start pays."""

import pandas as pd
import pytest

from tests.gridaccord.markets.support.feeder_days import feeder_day
from tests.gridaccord.markets.support.markets import hourly, market_of, rows

pytestmark = pytest.mark.filterwarnings("ignore::gridaccord.StudyWarning")


def lake_and_gas(first_demand_mw, start_cost, **rules):
    """Return three hours, of which the first two need 10 MW beyond coal. The lake has the energy for one of them.

    The plan keeps the lake for the second hour. There, oil would cost 1,500, and gas its start and 800: 20 MW at 50,
    less the 10 MW of coal that its minimum displaces.
    """
    units = {
        "coal": ("a", "coal", 0, 100, 0, 20),
        "import": ("a", "gas", 0, 20, 0, 60),
        "gas": ("a", "gas", 20, 50, 0, 50),
        "oil": ("a", "oil", 0, 200, 0, 150),
    }
    series = {
        "demand:a": [110, 110, 90],
        "available:import": [20, 0, 0],
        "available:gas": [0, 50, 50],
        "marginal_cost:oil": [140, 150, 150],
    }
    tables = {
        "stores": rows(["bus", "max_mwh", "initial_mwh", "charge_mw", "discharge_mw"], lake=("a", 10, 10, 0, 10)),
        "commitment/units": pd.DataFrame({"on_before": False, **rules}, ["gas"]),
        "actual": hourly({"demand:a": [first_demand_mw, 110, 90]}),
    }
    return market_of({"a": "north"}, units, series, starts={"gas": start_cost}).with_tables(**tables)


@pytest.mark.parametrize(
    ("first_demand_mw", "start_cost", "rules", "cost"),
    [
        pytest.param(110.001, 1000, {}, 2600.06 + 2000 + 1800, id="a kilowatt changes no plan"),
        pytest.param(130, 300, {}, 3200 + 3100 + 1800, id="the start saves oil in the first hour"),
        pytest.param(130, 1000, {}, 4600 + 2000 + 1800, id="the start costs too much"),
        pytest.param(130, 300, {"min_up_h": 2}, 4600 + 2000 + 1800, id="the minimum time costs too much"),
        pytest.param(130, 300, {"quick": False}, 4600 + 2000 + 1800, id="a slow unit will not start"),
    ],
)
def test_the_lake_serves_the_hour_in_which_it_saves_most(first_demand_mw, start_cost, rules, cost):
    result = lake_and_gas(first_demand_mw, start_cost, **rules).with_keys(day_ahead=True).study().simulate()
    assert result.totals["production_cost"] == pytest.approx(cost, abs=0.01)


@pytest.mark.slow
@pytest.mark.heavy(keep=["9"])
@pytest.mark.sample(1, keep=[9, 14])
@pytest.mark.parametrize("seed", range(30))
def test_a_tiny_forecast_error_has_a_tiny_cost(seed):
    """With seeds 9 and 14, stores that count on any power of an idle unit lose 215 and 521."""
    market = feeder_day(seed, day_ahead=True)
    demand_mw = market.tables["series"]["demand:b"].to_numpy() + 0.001
    result = market.with_tables(actual=hourly({"demand:b": demand_mw})).study().simulate()
    assert 0 < result.totals["forecast_error_cost"] < len(demand_mw) * 0.001 * result.prices["b"].max()
