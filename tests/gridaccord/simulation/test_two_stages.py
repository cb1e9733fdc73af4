"""A market in two stages: what is sold a day ahead, what then happens, and who pays for the difference."""

from copy import deepcopy
from itertools import groupby

import numpy as np
import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.planning.market import market_of
from gridaccord.planning.market_stages import forecast_and_actual
from tests.gridaccord.simulation.stages import random_days, series, two_areas, windy, with_reserve
from tests.gridaccord.simulation.support import Markup

WIND = {"wind": ("north", 0, 200, 0)}


def simulated(frames, strategies=None, **keys):
    return ga.Study(frames, day_ahead=True, **keys).simulate(strategies)


def assert_columns(frame, **wanted):
    for name, values in wanted.items():
        assert frame[name.replace("_", "-")].tolist() == pytest.approx(values, abs=0.01), name


@pytest.mark.slow
def test_only_deviations_are_settled_at_the_real_time_price():
    result = simulated(windy())
    assert_columns(result.day_ahead_prices, north=[20, 20, 50, 20], south=[50] * 4)
    assert_columns(result.positions, wind=[70, 90, 30, 60], coal=[50, 30, 70, 60], gas=[70, 70, 90, 70], oil=[0] * 4)
    assert_columns(result.prices, north=[20, 50, 2, 90], south=[50, 50, 50, 90])
    assert_columns(result.dispatch, wind=[70, 30, 120, 5], coal=[50, 70, 0, 70], gas=[70, 90, 70, 110])
    assert_columns(result.day_ahead_payments, wind=[1400, 1800, 1500, 1200], load_north=[-800, -800, -2000, -800])
    assert_columns(result.real_time_payments, wind=[0, -3000, 180, -4950], oil=[0, 0, 0, 450], load_south=[0] * 4)
    paid = {"wind": -1870, "coal": 9060, "gas": 18600, "oil": 450, "load-north": -4400, "load-south": -30000}
    assert result.payments.sum().to_dict() == pytest.approx(paid)
    totals = result.totals[["planned_cost", "production_cost", "forecast_error_cost", "operator_surplus"]]
    assert totals.tolist() == pytest.approx([19700, 21700, 2000, 7200 + 960])
    assert result.forecasts["available:wind"].tolist() == [70, 90, 30, 60]
    assert result.actuals["available:wind"].tolist() == [70, 30, 140, 5]


@pytest.mark.slow
def test_a_right_forecast_leaves_reserve_uncalled_and_keeps_the_prices():
    result = simulated(with_reserve())
    assert_columns(result.reserve_prices, all=[0, 30, 70, 40, 40])
    assert_columns(result.reserve_payments, coal=[0, 450, 1050, 0, 920], gas=[0, 600, 1400, 480, 480], oil=[0] * 5)
    assert result.reserve_payments.sum(axis=1).tolist() == pytest.approx([0] * 5, abs=1e-4)
    for prices in (result.day_ahead_prices, result.prices):
        assert_columns(prices, north=[50, 50, 90, 90, 60], south=[50, 50, 90, 90, 90])
    assert_columns(result.dispatch, coal=[100, 85, 85, 100, 77], gas=[30, 45, 80, 88, 88])
    assert result.totals["production_cost"] == pytest.approx(31970, abs=0.01)


@pytest.mark.slow
def test_reserve_is_called_before_demand_is_shed():
    """At 10:00, oil has 50 MW left, and the reserve of 35 MW has to give 30."""
    result = simulated(with_reserve({"demand:north": [40, 40, 75, 60, 15], "demand:south": [95, 95, 200, 140, 170]}))
    assert result.totals["shed_mwh"] == 0
    assert result.dispatch.iloc[2][["coal", "gas"]].sum() == pytest.approx(85 + 80 + 30)
    assert_columns(result.prices.iloc[2:3], south=[90])
    assert result.totals["production_cost"] <= 31970 + 50 * 90 + 15 * 20 + 20 * 50


@pytest.mark.slow
@pytest.mark.parametrize(
    ("minutes", "coal_mw"), [(60, [50, 70, 90, 70]), (30, [50, 60, 70, 80, 90, 100, 90, 80])], ids=["hours", "halves"]
)
def test_a_unit_ramps_from_its_last_output(minutes, coal_mw):
    units = WIND | {"coal": ("north", 0, 200, 20), "gas": ("south", 0, 200, 50)}
    rules = {"coal": {"ramp_up_mw_per_h": 20, "ramp_down_mw_per_h": 20, "must_run": True}}
    forecast = {"demand:south": 150, "available:wind": [100] * 4}
    result = simulated(
        two_areas(units, forecast, {"available:wind": [100, 0, 0, 100]}, rules=rules), real_time_minutes=minutes
    )
    assert_columns(result.dispatch, coal=coal_mw)
    assert_columns(result.positions, coal=[50] * len(coal_mw))
    assert result.day_ahead_payments["coal"].sum() == pytest.approx(4 * 50 * 20)


@pytest.mark.slow
def test_a_unit_stays_high_for_a_ramp_that_the_plan_needs():
    units = WIND | {"coal": ("north", 0, 200, 20)}
    rules = {"coal": {"ramp_up_mw_per_h": 30, "must_run": True}}
    result = simulated(two_areas(units, {"demand:south": 100, "available:wind": [100, 100, 20]}, rules=rules))
    assert_columns(result.dispatch, coal=[20, 50, 80])
    assert result.totals["shed_mwh"] == pytest.approx(0, abs=1e-3)


def calm(rules, start_cost=300, oil_cost=None):
    """The wind fails at 09:00, and the plan has left the turbine off."""
    units = WIND | {"turbine": ("south", 20, 80, 60)} | ({"oil": ("south", 0, 80, oil_cost)} if oil_cost else {})
    forecast, actual = {"demand:south": 100, "available:wind": [120] * 5}, {"available:wind": [120, 50, 120, 120, 120]}
    rules = {"turbine": {"on_before": False} | rules}
    return simulated(two_areas(units, forecast, actual, rules=rules, starts={"turbine": start_cost}))


@pytest.mark.slow
def test_a_quick_unit_starts_runs_its_minimum_time_and_is_kept_from_a_loss():
    result = calm({"min_up_h": 2})
    assert_columns(result.dispatch, turbine=[0, 50, 20, 0, 0])
    assert result.totals[["quick_starts", "shed_mwh", "production_cost"]].tolist() == [1, 0, 300 + 70 * 60]
    assert result.side_payments.sum().to_dict() == pytest.approx({"wind": 0, "turbine": 1500, "load-south": -1500})
    assert result.profits["turbine"].sum() == pytest.approx(0)
    assert result.payments.to_numpy().sum() == pytest.approx(0)


@pytest.mark.heavy(keep=["rules0-50"])
@pytest.mark.parametrize(
    ("rules", "oil_mwh"),
    [
        ({"quick": False}, 50),
        ({"min_up_h": 4}, 50),
        ({"min_up_h": 4, "quick": True}, 0),
        ({"min_down_h": 3, "hours_before": 1}, 50),
    ],
)
def test_only_a_quick_unit_that_has_rested_starts_to_save_money(rules, oil_mwh):
    assert calm(rules, oil_cost=900).dispatch["oil"].sum() == oil_mwh


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
@pytest.mark.parametrize(("rules", "shed_mwh"), [({"min_up_h": 4}, 0), ({"min_down_h": 3, "hours_before": 1}, 50)])
def test_any_unit_that_has_rested_starts_before_demand_is_shed(rules, shed_mwh):
    assert calm(rules).totals["shed_mwh"] == shed_mwh


@pytest.mark.slow
@pytest.mark.parametrize(("start_cost", "starts"), [(1400, 1), (1600, 0)])
def test_a_quick_unit_starts_only_if_that_saves_money(start_cost, starts):
    """Its 50 MWh are 1,500 cheaper than oil."""
    assert calm({}, start_cost, oil_cost=90).totals["quick_starts"] == starts


@pytest.mark.heavy
def test_the_next_day_is_planned_from_the_real_output():
    units = WIND | {"coal": ("north", 0, 200, 20), "gas": ("south", 0, 200, 50)}
    rules = {"coal": {"ramp_up_mw_per_h": 40, "ramp_down_mw_per_h": 10, "must_run": True}}
    forecast, actual = {"demand:south": 150, "available:wind": [100] * 18}, [*[100] * 15, 0, 100, 100]
    result = simulated(two_areas(units, forecast, {"available:wind": actual}, rules=rules))
    assert_columns(result.dispatch.iloc[14:], coal=[50, 90, 80, 70])
    assert_columns(result.positions.iloc[14:], coal=[50, 50, 80, 70])


@pytest.mark.slow
def test_an_outage_cuts_a_unit_off_and_it_buys_its_position_back():
    units = {"coal": ("north", 30, 100, 20), "gas": ("south", 0, 200, 50)}
    rules = {"coal": {"ramp_down_mw_per_h": 10, "min_down_h": 2}}
    frames = two_areas(units, {"demand:south": [120] * 4}, {"unit_in_service:coal": [1, 0, 1, 1]}, rules=rules)
    result = simulated(frames)
    assert_columns(result.dispatch, coal=[100, 0, 0, 100])
    assert_columns(result.real_time_payments, coal=[0, -5000, -5000, 0])


def bypassed():
    """Before midnight, the line fails, and the operator closes a spare line. Neither is in the forecast."""
    frames = two_areas({"coal": ("north", 0, 200, 20), "gas": ("south", 0, 200, 50)}, {"demand:south": [100] * 2})
    line = frames["branches"].assign(in_service=True)
    actual = {"branch_in_service:north-south": [0, 0], "branch_in_service:spare": [1, 1]}
    return frames | {
        "branches": pd.concat([line, line.assign(id="spare", in_service=False)], ignore_index=True),
        "series": series({"demand:south": [100] * 2}, first="2030-01-01T23:00Z"),
        "actual": series(actual, first="2030-01-01T23:00Z"),
    }


@pytest.mark.slow
def test_the_next_plan_knows_the_switch_that_bypasses_an_outage():
    result = simulated(bypassed())
    assert_columns(result.day_ahead_prices, south=[20, 20])
    assert_columns(result.positions, coal=[100, 100], gas=[0, 0])


@pytest.mark.slow
def test_a_store_helps_with_the_energy_that_it_has():
    store = pd.DataFrame(
        {"bus": "south", "max_mwh": 30, "charge_mw": 20, "discharge_mw": 20, "initial_mwh": 30}, ["lake"]
    )
    forecast = {"demand:south": 100, "available:wind": [120] * 3}
    result = simulated(two_areas(WIND, forecast, {"available:wind": [80, 80, 120]}, stores=store))
    assert result.dispatch.filter(like="lake").iloc[:2, 0].tolist() == pytest.approx([20, 10], abs=1e-3)
    assert result.totals["shed_mwh"] == pytest.approx(10, abs=1e-3)


class Cautious(ga.Strategy):
    """Sells half of its forecast a day ahead."""

    def __init__(self):
        self.seen, self.profits = [], []

    def offer(self, unit):
        self.seen.append((unit.stage, unit.forecast_mw, unit.available_mw, unit.position_mw, unit.day_ahead_price))
        return [(mw / 2 if unit.stage == "day_ahead" else mw, price) for mw, price in unit.cost]

    def operate(self, result):
        self.profits.append(result.profit)


@pytest.mark.slow
def test_a_strategy_sees_forecasts_and_offers_in_both_stages():
    result = simulated(windy(), {"wind": Cautious})
    strategy = result.strategies["wind"]
    assert strategy.seen[:4] == [("day_ahead", mw, mw, 0, None) for mw in (70, 90, 30, 60)]
    assert strategy.seen[4:6] == [("real_time", 70, 70, 35, 50), ("real_time", 90, 30, 45, 50)]
    assert_columns(result.positions, wind=[35, 45, 15, 30])
    assert strategy.profits == pytest.approx(result.profits["wind"].tolist())


@pytest.mark.slow
def test_a_mark_up_of_a_planned_unit_moves_prices_but_not_costs():
    result = simulated(with_reserve(), {"oil": Markup(5)})
    assert_columns(result.day_ahead_prices, south=[50, 50, 95, 95, 95])
    assert result.totals[["planned_cost", "production_cost"]].tolist() == pytest.approx([31970] * 2, abs=0.01)


@pytest.mark.heavy
def test_errors_follow_the_seed_and_have_the_stated_size():
    frames = two_areas(WIND, {"demand:south": 10, "available:wind": [50] * 4000})

    def drawn(seed, **errors):
        study = ga.Study(frames, day_ahead=True, seed=seed, forecast_errors=errors)
        return forecast_and_actual(market_of(study.scenario, study.case, on_chains=False, with_plans=False))[1]

    first = drawn(1, available=0.2, demand=0.05, hours=2)
    wind = first["available:wind"]
    assert (wind.mean(), wind.std(), first["demand:south"].std()) == pytest.approx((50, 10, 0.5), rel=0.06)
    assert np.corrcoef(wind[2:], wind[:-2])[0, 1] == pytest.approx(0.37, abs=0.06)
    again = drawn(1, available=0.2, hours=2)
    assert (again["available:wind"].tolist(), again["demand:south"].std()) == (wind.tolist(), 0)
    assert drawn(2, available=0.2, hours=2)["available:wind"].tolist() != wind.tolist()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("minutes", "wind_mw"), [(None, [10, 20, 30, 40, 50, 50]), (60, [20, 140 / 3]), (30, [40 / 3, 80 / 3, 130 / 3, 50])]
)
def test_real_time_has_the_steps_of_the_actual_values_or_their_means(minutes, wind_mw):
    units, actual = WIND | {"gas": ("south", 0, 200, 50)}, {"available:wind": [10, 20, 30, 40, 50, 50]}
    frames = two_areas(units, {"demand:south": 100, "available:wind": [60, 60]}, actual, minutes=20)
    result = simulated(frames, real_time_minutes=minutes)
    assert_columns(result.dispatch, wind=wind_mw)
    assert result.totals["production_cost"] == pytest.approx(50 * (200 - 200 / 3))


@pytest.mark.parametrize(
    ("actual", "keys", "message"),
    [
        (series({"available:wind": [70, 30]}), {}, "actual.csv: no values cover the interval at 2025-04-07 10:00"),
        (series({"available:wnd": [70] * 4}), {}, "actual.csv.*'available:wnd' names no element"),
        (series({"available:wind": [70, None, 3, 4], "south": 1}), {}, "actual.csv: available of wind has no value at"),
        (series({"demand:south": [150_000] * 4}), {}, "actual.csv: .*look like kW"),
        (series({"available:wind": [70] * 240}, minutes=1), {}, "to use their means, set real_time_minutes"),
        (None, {"real_time_minutes": 25}, "real_time_minutes: 25 does not fit"),
        (None, {"pricing": "zonal"}, "`pricing: zonal` does not work with `day_ahead`"),
        (None, {"minimums": "kept"}, "`minimums: kept` does not work with `day_ahead`"),
    ],
)
def test_bad_input_is_refused_by_name(actual, keys, message):
    with pytest.raises(ga.GridAccordError, match=message):
        simulated(windy() | ({} if actual is None else {"actual": actual}), **keys)


def test_unused_actual_values_get_a_warning():
    with pytest.warns(UserWarning, match=r"actual.csv\) are not used; they are for a market with `day_ahead`"):
        assert ga.Study(windy()).simulate().totals["production_cost"] == 19700
    with pytest.raises(ga.GridAccordError, match="needs `day_ahead`"):
        ga.Study(windy(), forecast_errors={"demand": 0.1})


@pytest.mark.slow
def test_a_copy_of_an_environment_has_its_own_real_time():
    environment = ga.Study(with_reserve(), day_ahead=True).environment(["oil"])
    environment.reset(options={"start": 2})
    other = deepcopy(environment)
    rewards = [
        sum(one.step({"oil": mark_up})[1]["oil"] for _ in range(3)) for one, mark_up in ((other, 0), (environment, 0))
    ]
    assert rewards == pytest.approx([400, 400], abs=0.1)


def assert_within_rules(frames, result, per_h):
    """Check ramps, minimums, minimum times and the store's energy, without the product's own checks."""
    for unit, rules in frames["commitment/units"].iterrows():
        power_mw, limits = result.dispatch[unit].to_numpy(), frames["units"].loc[unit]
        is_on = power_mw > 0
        # In shorter intervals, a start or a stop may pass below the minimum for a part of an hour.
        is_low = is_on & (power_mw < limits["min_mw"] - 1e-5)
        assert all(len([*spell]) < per_h for was_low, spell in groupby(is_low) if was_low), unit
        assert power_mw.max() <= limits["max_mw"]
        steps_mw, ramp_mw = np.abs(np.diff(power_mw)), rules["ramp_up_mw_per_h"]
        assert (steps_mw[is_on[1:] & is_on[:-1]] <= ramp_mw / per_h + 1e-5).all(), unit
        assert (steps_mw <= max(ramp_mw, limits["min_mw"]) + 1e-5).all(), unit
        for was_on, count in [(key, len([*same])) for key, same in groupby(is_on)][1:-1]:
            assert count >= per_h * rules["min_up_h" if was_on else "min_down_h"], unit
    lake_mw = result.dispatch.filter(like="lake").iloc[:, 0]
    energy_mwh = 20 - np.where(lake_mw > 0, lake_mw / 0.9, lake_mw * 0.9).cumsum() / per_h
    assert -1e-3 <= energy_mwh.min() <= energy_mwh.max() <= 40 + 1e-3


def assert_money_sums_to_zero(result, per_h):
    """All that resources pay beyond what they receive is the rent of the line, in both stages."""
    north = [one for one in result.positions if one in ("wind", "g0", "g2", "g4", "load-north")]
    sold_mw, sent_mw = result.positions[north].sum(axis=1), result.flows["north-south"]
    ahead, real = (one["south"] - one["north"] for one in (result.day_ahead_prices, result.prices))
    rent = (sold_mw * ahead + (sent_mw - sold_mw) * real).sum() / per_h
    assert result.payments.to_numpy().sum() + rent == pytest.approx(0, abs=0.5)
    assert (result.profits.filter(regex=r"^g\d").sum() > -0.01).all()


@pytest.mark.heavy
@pytest.mark.filterwarnings("ignore::gridaccord.api.studies.StudyWarning")
@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(2))
def test_random_days_keep_all_rules(seed):
    frames, per_h = random_days(seed), 1 + seed % 2 * 3
    right = simulated(frames)
    assert right.totals["shed_mwh"] == pytest.approx(0, abs=1e-3)
    assert right.totals["forecast_error_cost"] <= 0.002 * right.totals["planned_cost"]
    errors = {"available": 0.5, "demand": 0.1, "hours": 3}
    wrong = simulated(frames, seed=seed, forecast_errors=errors, real_time_minutes=60 // per_h)
    for result, count in ((right, 1), (wrong, per_h)):
        assert_within_rules(frames, result, count)
        assert_money_sums_to_zero(result, count)
