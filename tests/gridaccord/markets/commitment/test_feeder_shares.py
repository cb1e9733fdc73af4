"""A bidding feeder pays and gets shares as one resource, and passes them on to its demand. Amounts are by hand."""

import numpy as np
import pytest

from gridaccord.simulation.setting import Setting
from gridaccord.simulation.simulation import Simulation
from tests.gridaccord.markets.support.feeder_days import bidding, feeder_day, town, town_with_battery
from tests.gridaccord.markets.support.markets import hourly, rows

pytestmark = pytest.mark.filterwarnings("ignore::gridaccord.StudyWarning")


def busy_town(**series):
    """Gas must start, and sets the price of 50. The feeder takes 8 + 2 - 4 = 6 MW, beside the 60 MW at bus m."""
    return town(**{"demand:m": [60, 60]} | series)


def nonzero(frame):
    sums = frame.sum()
    return pytest.approx(sums[sums.abs() > 0.005].to_dict(), abs=0.01)


def rents(result):
    return nonzero(result.regions["congestion_rent"])


CABLE_RENT = {"F": 2 * 4 * (50 - 1)}


@pytest.mark.parametrize("key", ["commitment", "day_ahead"])
def test_a_feeder_pays_uplift_for_its_gross_demand(key):
    result = busy_town().with_keys(**{key: True}).study().simulate()
    of_feeder = 500 * 10 / 70
    shares = {"gas": 500, "load-m": -500 * 60 / 70, "load-f": -of_feeder * 8 / 10, "load-s": -of_feeder * 2 / 10}
    assert nonzero(result.side_payments) == shares
    assert result.payments["load-f"].sum() == pytest.approx(-2 * 8 * 50 + shares["load-f"], abs=0.01)
    assert rents(result) == CABLE_RENT


def test_a_small_load_does_not_bear_the_uplift_for_a_battery_that_charges_beside_it():
    of_feeder = 500 * 0.02 / 100.02
    result = town_with_battery().study().simulate()
    assert nonzero(result.side_payments) == {"gas": 500, "load-m": of_feeder - 500, "load-f": -of_feeder}


def test_a_feeder_pays_for_reserve_like_a_load():
    required = hourly({"reserve:all": [11, 11]})
    offers = rows(["up_price"], gas=[3], coal=[3])
    market = busy_town().with_tables(**{"commitment/series": required, "commitment/reserve_offers": offers})
    result = market.with_keys(day_ahead=True).study().simulate()
    shares = {"load-m": -66 * 60 / 70, "load-f": -66 * 8 / 70, "load-s": -66 * 2 / 70}
    assert nonzero(result.reserve_payments) == {"gas": 66, **shares}
    assert rents(result) == CABLE_RENT


def test_the_demand_of_a_feeder_gets_the_money_of_its_position():
    """In real time, the engine gives 1 MW at 60. The feeder has bought 6 MW at 50, and the street now takes 1 MW."""
    result = busy_town().with_tables(actual=hourly({"demand:m": [95, 95]})).with_keys(day_ahead=True).study().simulate()
    gain = 6 * (60 - 50)
    inside = {"wind": 4 * 1, "engine": 60, "load-f": -8 * 60 + gain * 8 / 9, "load-s": -2 * 60 + gain / 9}
    assert result.payments.iloc[0][[*inside]].to_dict() == pytest.approx(inside, abs=0.01)
    assert not result.positions[[*inside]].any(axis=None)
    assert rents(result) == {"F": 2 * 4 * (60 - 1)}
    assert result.totals["planned_cost"] == pytest.approx(500 + 2 * (50 * 20 + 16 * 50 + 4 * 1))


def test_a_small_load_does_not_bear_the_position_of_an_exporting_feeder():
    """The feeder has sold 3.99 MW at 50. The price rises to 60, at which the engine gives 1 MW."""
    market = busy_town(**{"demand:m": [70, 70], "demand:f": [0.01, 0.01], "demand:s": [0, 0]})
    actual = hourly({"demand:m": [104.99, 104.99]})
    result = market.with_tables(actual=actual).with_keys(day_ahead=True).study().simulate()
    loss = 3.99 * (60 - 50)
    inside = {"wind": 4 * 1 - loss * 4 / 5, "engine": 60 - loss / 5, "load-f": -0.01 * 60}
    assert result.payments.iloc[0][[*inside]].to_dict() == pytest.approx(inside, abs=0.01)


def test_without_demand_a_feeder_divides_by_absolute_energy():
    """The feeder has sold 4 MW of wind at 50. The price rises to 60, at which the engine gives 1 MW."""
    market = busy_town(**{"demand:m": [70, 70], "demand:f": [0, 0], "demand:s": [0, 0]})
    result = market.with_tables(actual=hourly({"demand:m": [105, 105]})).with_keys(day_ahead=True).study().simulate()
    loss = 4 * (60 - 50)
    inside = {"wind": 4 * 1 - loss * 4 / 5, "engine": 60 - loss / 5}
    assert result.payments.iloc[0][[*inside]].to_dict() == pytest.approx(inside, abs=0.01)


def test_a_feeder_adds_its_own_surplus_of_losses_to_its_share_of_the_upper_one():
    market = busy_town(**{"available:wind": [3, 3]}).with_keys(commitment=False, losses=True)
    study = market.with_tables(branches=market.tables["branches"].assign(resistance_pu=[0.02, 0.2, 0.2, 0.4])).study()
    setting = Setting(study.scenario, study.case)
    outcome = Simulation(setting).step()
    refund = dict(zip(setting.resources, outcome.loss_refund, strict=True))
    bill = dict(zip(setting.resources, outcome.price_paid * outcome.power_mw, strict=True))
    street_mw, feeder_mw = -np.array(outcome.cleared.feeder_export_w) / 1e6
    lmp = dict(zip("nmfgs", outcome.lmp, strict=True))
    assert feeder_mw > 7.05, "the feeder also buys its losses"
    upper_per_mwh = (feeder_mw * lmp["m"] - bill["load-m"] - bill["coal"] - bill["gas"]) / (60 + 8 + 2)
    own = street_mw * lmp["f"] - bill["load-f"] - bill["wind"] - feeder_mw * lmp["m"]
    feeder_per_mwh = own / (8 + 2) + upper_per_mwh
    of_street = -bill["load-s"] - street_mw * lmp["f"] + 2 * feeder_per_mwh
    expected = {"load-m": 60 * upper_per_mwh, "load-f": 8 * feeder_per_mwh, "load-s": of_street}
    assert min(upper_per_mwh, own) > 0.1
    assert {name: amount for name, amount in refund.items() if amount} == pytest.approx(expected, abs=0.01)


@pytest.mark.heavy(keep=["7"])
@pytest.mark.sample(1, keep=[3])
@pytest.mark.parametrize("seed", range(8))
def test_the_money_of_two_stages_with_stores_and_errors_adds_up(seed):
    market = bidding(feeder_day(seed, day_ahead=True, intervals=6, forecast_errors={"demand": 0.05}))
    result = market.study().simulate()
    rent = result.regions["congestion_rent"]
    assert rent.sum(axis=1).tolist() == pytest.approx((-result.payments.sum(axis=1)).tolist(), abs=0.01)
    # A feeder keeps just the rent of its own lines. Only their deviations from the sale have the prices of real time.
    sold_mw = {"e1-e2": -result.positions[["sun", "load-e2", "storage-at-e2"]].sum(axis=1)}
    sold_mw["b-e1"] = sold_mw["e1-e2"] - result.positions[["load-e1", "vehicle-vans"]].sum(axis=1)
    sold_mw["w1-s1"] = -result.positions.filter(regex="s1|elm").sum(axis=1)
    sold_mw["w1-c"] = result.positions.filter(regex="w1|engine|school").sum(axis=1) - sold_mw["w1-s1"]
    for region, lines in {"east": ["b-e1", "e1-e2"], "west": ["w1-c"], "street": ["w1-s1"]}.items():
        own = 0
        for line in lines:
            start, end = line.split("-")
            own += sold_mw[line] * (result.day_ahead_prices[end] - result.day_ahead_prices[start])
            own += (result.flows[line] - sold_mw[line]) * (result.lmp[end] - result.lmp[start])
        assert rent[region].tolist() == pytest.approx(own.tolist(), abs=0.01)
