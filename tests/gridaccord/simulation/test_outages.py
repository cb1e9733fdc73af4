"""Real time answers outages and surpluses, and makes no scarcity of its own. All values are worked out by hand."""

import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.planning.market import market_of
from tests.gridaccord.simulation.stages import series, two_areas
from tests.gridaccord.simulation.test_two_stages import WIND, assert_columns, simulated

SLOW = {"min_up_h": 4, "min_down_h": 4, "on_before": True}
PLANTS = {"coal": ("north", 40, 100, 20), "gas": ("south", 40, 100, 40)}
GAS_IS_OFF = {"coal": SLOW, "gas": SLOW | {"on_before": False}}


def from_hour(hour, frames):
    """Return a case whose series begin at another hour of the day."""
    return frames | {name: frames[name].shift(hour - 8, freq="h") for name in ("series", "actual") if name in frames}


def over_midnight(actual):
    """Coal serves 80 MW from 22:00 to 03:00. Slow gas is off, and oil would prevent any shortage."""
    units = PLANTS | {"oil": ("south", 0, 100, 300)}
    return from_hour(22, two_areas(units, {"demand:south": [80] * 5}, actual, rules=GAS_IS_OFF, starts={"gas": 500}))


@pytest.mark.heavy
def test_a_unit_stays_on_if_another_fails_at_its_planned_stop():
    forecast = {"demand:south": [160] * 3 + [80] * 5}
    actual = {"unit_in_service:coal": [1] * 3 + [0] * 5}
    result = simulated(two_areas(PLANTS, forecast, actual, rules=dict.fromkeys(PLANTS, SLOW)))
    assert_columns(result.positions, gas=[60] * 3 + [0] * 5)
    assert_columns(result.dispatch, gas=[60] * 3 + [80] * 5)


@pytest.mark.heavy
def test_a_long_outage_sheds_nothing_and_the_second_day_is_sold_without_the_unit():
    actual = {"unit_in_service:coal": [1] * 4 + [0] * 44}
    frames = two_areas(PLANTS, {"demand:south": [80] * 48}, actual, rules=GAS_IS_OFF, starts={"gas": 500})
    result = simulated(from_hour(0, frames))
    assert_columns(result.positions, coal=[80] * 24 + [0] * 24)
    assert result.totals[["shed_mwh", "production_cost"]].tolist() == [0, 80 * (4 * 20 + 44 * 40) + 500]


@pytest.mark.heavy(keep=["actual0-0"])
@pytest.mark.parametrize(
    ("actual", "coal_mw"),
    [
        ({"unit_in_service:coal": [1, 0, 0, 0, 0]}, 0),
        ({"available:coal": [100, 50, 50, 50, 50]}, 40),
        ({"rating:north-south": [1000, 50, 50, 50, 50]}, 40),
        ({"branch_in_service:north-south": [1, 0, 0, 0, 0]}, 0),
    ],
)
def test_a_slow_unit_replaces_what_is_out_and_the_next_plan_knows(actual, coal_mw):
    result = simulated(over_midnight(actual))
    assert_columns(result.dispatch, coal=[80, *[coal_mw] * 4], gas=[0, *[80 - coal_mw] * 4])
    assert_columns(result.positions, coal=[80, 80, *[coal_mw] * 3])


@pytest.mark.heavy
def test_a_plan_foresees_neither_an_outage_nor_a_return():
    result = simulated(over_midnight({"unit_in_service:coal": [1, 1, 0, 0, 0]}))
    assert_columns(result.positions, coal=[80] * 5)
    result = simulated(over_midnight({"unit_in_service:coal": [0, 0, 0, 0, 1]}))
    assert_columns(result.positions, coal=[80, 80, 0, 0, 0])
    assert_columns(result.dispatch, coal=[0, 0, 0, 0, 80], gas=[80, 80, 80, 80, 0])


@pytest.mark.heavy(keep=["8"])
@pytest.mark.parametrize("hour", [8, 22])
def test_a_unit_does_not_stop_if_an_outage_needs_it_within_its_minimum_down_time(hour):
    units = PLANTS | {"hydro": ("south", 0, 60, 30)}
    forecast = {"demand:south": [190, 90, 90, 130]}
    frames = two_areas(units, forecast, {"unit_in_service:hydro": [1, 0, 0, 0]}, rules=dict.fromkeys(PLANTS, SLOW))
    result = simulated(from_hour(hour, frames))
    assert result.positions["gas"].iloc[1] == 0
    assert_columns(result.dispatch, gas=[40] * 4, coal=[100, 50, 50, 90])


@pytest.mark.slow
def test_a_unit_ramps_up_in_time_for_a_peak_that_an_outage_leaves_to_it():
    units = {"coal": ("north", 0, 100, 20), "hydro": ("south", 0, 90, 30), "gas": ("south", 10, 100, 40)}
    rules = {"gas": {"must_run": True, "ramp_up_mw_per_h": 30}}
    forecast = {"demand:south": [90, 90, 90, 185]}
    result = simulated(two_areas(units, forecast, {"unit_in_service:hydro": [1, 0, 0, 0]}, rules=rules))
    assert_columns(result.dispatch, gas=[10, 25, 55, 85])
    assert_columns(result.prices, south=[20, 20, 20, 40])


@pytest.mark.slow
@pytest.mark.parametrize(("min_down_h", "last_mw"), [(0, 100), (4, 0)])
def test_a_unit_stops_rather_than_run_below_its_minimum(min_down_h, last_mw):
    units = {"turbine": ("south", 60, 200, 20), "gas": ("south", 0, 200, 50)}
    rules = {"turbine": {"min_down_h": min_down_h}}
    result = simulated(two_areas(units, {"demand:south": [100] * 4}, {"demand:south": [100, 40, 40, 100]}, rules=rules))
    assert_columns(result.dispatch, turbine=[100, 0, 0, last_mw], gas=[0, 40, 40, 100 - last_mw])
    assert_columns(result.prices.iloc[:3], south=[20, 50, 50])


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
def test_a_unit_does_not_stop_for_a_surplus_if_demand_would_then_be_shed():
    units = {"coal": ("south", 60, 200, 20), "gas": ("south", 0, 99, 50)}
    frames = two_areas(units, {"demand:south": [100] * 3}, {"demand:south": [100, 40, 100]}, rules={"coal": SLOW})
    assert_columns(simulated(frames).dispatch, coal=[100, 40, 100])


class Withholding(ga.Strategy):
    def offer(self, unit):
        return unit.cost if unit.stage == "day_ahead" else []


@pytest.mark.slow
def test_a_slow_unit_starts_if_a_strategy_withholds_power():
    frames = two_areas(PLANTS, {"demand:south": [90] * 2}, rules=GAS_IS_OFF)
    assert_columns(simulated(frames, {"coal": Withholding}).dispatch, coal=[40, 40], gas=[50, 50])


@pytest.mark.slow
def test_drawn_errors_come_on_top_of_an_outage():
    result = simulated(over_midnight({"unit_in_service:coal": [1, 0, 0, 0, 0]}), forecast_errors={"demand": 0.03})
    demand_mw = result.actuals["demand:south"]
    assert demand_mw.nunique() == 5
    assert_columns(result.dispatch, gas=[0, *demand_mw.iloc[1:]])


@pytest.mark.slow
@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize("before", [{}, {"power_before_mw": 70}])
def test_quarter_hours_make_no_scarcity_where_ramps_can_follow_the_hours(before):
    rules = {"coal": {"ramp_up_mw_per_h": 40, "ramp_down_mw_per_h": 40} | before}
    frames = two_areas({"coal": ("south", 40, 200, 20)}, {"demand:south": [100, 130, 160, 130]}, rules=rules)
    result = simulated(frames, real_time_minutes=15)
    assert_columns(result.prices, south=[20] * 16)
    assert result.dispatch["coal"].diff().abs().max() == 7.5
    assert result.totals[["shed_mwh", "production_cost"]].tolist() == [0, 520 * 20]
    assert result.forecasts.equals(result.actuals)


@pytest.mark.heavy(keep=["60"])
@pytest.mark.parametrize("minutes", [60, 15])
def test_a_ramp_that_the_plan_uses_up_does_not_set_the_price_of_lost_load(minutes):
    units = WIND | {"coal": ("north", 0, 200, 20)}
    rules = {"coal": {"ramp_up_mw_per_h": 30, "must_run": True}}
    frames = two_areas(units, {"demand:south": 100, "available:wind": [110, 110, 20] * 3}, rules=rules)
    result = simulated(frames, real_time_minutes=minutes)
    assert result.totals["shed_mwh"] == 0
    assert result.prices["south"].max() < 60.01


def at_limits():
    """Demand is just the maximum of coal, then its minimum, and then its maximum with the minimum of gas."""
    return two_areas(PLANTS, {"demand:south": [100] * 3 + [40] * 3 + [140] * 2}, rules=GAS_IS_OFF)


@pytest.mark.slow
def test_real_time_keeps_the_day_ahead_price_if_no_unit_is_marginal():
    result = simulated(at_limits())
    assert_columns(result.prices, south=result.day_ahead_prices["south"].tolist())
    assert result.dispatch["coal"].tolist() == [100] * 3 + [40] * 3 + [100] * 2


def with_hand_over():
    """Gas runs for an hour. Coal can make room for its minimum within an hour, but not within a part of one."""
    rules = {unit: {"ramp_up_mw_per_h": 40, "ramp_down_mw_per_h": 40} for unit in PLANTS}
    return two_areas(PLANTS, {"demand:south": [90, 120, 90, 60]}, rules=rules)


@pytest.mark.slow
def test_a_start_or_stop_takes_as_many_short_intervals_as_the_other_ramps_need():
    with pytest.warns(UserWarning, match="gradual start or stop of gas"):
        result = simulated(with_hand_over(), real_time_minutes=15)
    assert_columns(result.prices, south=[20] * 16)
    assert result.dispatch["coal"].diff().abs().max() <= 10
    assert result.dispatch["gas"].iloc[[0, 7, -1]].tolist() == [0, 40, 0]
    assert result.profits["gas"].sum() == pytest.approx(0, abs=0.01)


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
@pytest.mark.parametrize("quick", [True, False])
def test_a_needless_unit_stops_although_no_ramp_replaces_it_in_one_interval(quick):
    rules = {"coal": {"ramp_up_mw_per_h": 40}, "gas": {"quick": quick}}
    result = simulated(two_areas(PLANTS, {"demand:south": [110, 90, 90]}, rules=rules), real_time_minutes=15)
    assert result.dispatch["gas"].iloc[-1] == result.totals["shed_mwh"] == 0


@pytest.mark.parametrize(("first", "hours"), [("2025-03-29 20:00", [4, 23, 5]), ("2025-10-25 20:00", [4, 25, 3])])
def test_market_days_begin_at_local_midnight(first, hours):
    forecast = {"demand:south": [80] * 32}
    frames = two_areas(PLANTS, forecast) | {"series": series(forecast, first=pd.Timestamp(first, tz="Europe/Berlin"))}
    study = ga.Study(frames, commitment=True)
    assert [*map(len, market_of(study.scenario, study.case, with_plans=False).days)] == hours
