"""A heat pump that also cools: against values worked out by hand, and against a program over the temperature."""

import numpy as np
import pandas as pd
import pytest
from scipy.optimize import linprog

import gridaccord as ga
from coordinator.interval.statements.topics import Interval
from gridaccord.scenario.stores import HeatPump
from gridaccord_base.errors import GridAccordError
from tests.gridaccord.runs.support import scenario_file
from tests.gridaccord.support import gridaccord
from tests.support.diagnostics import codes_of, raised

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]

HEATER = {
    "name": "h",
    "bus": "a",
    "power_mw": 4,
    "cop": 4,
    "heat_capacity_mwh_per_k": 2,
    "heat_loss_mw_per_k": 0.3,
    "outside_c": [35],
    "lowest_c": [22],
    "highest_c": 26,
    "initial": 1,
}
PUMP = HEATER | {"cooling_cop": 3}
NAME = "heat-pump-h"


def case(prices, times=None):
    """Return a case in which one large unit sets these hourly prices."""
    times = pd.date_range("2030-06-03", periods=len(prices), freq="h", tz="UTC") if times is None else times
    units = [f"at-{price}" for price in sorted(set(prices))]
    available = {f"available:{unit}": [100 * (unit == f"at-{price}") for price in prices] for unit in units}
    return {
        "buses": pd.DataFrame({"area": {"a": "A"}}),
        "units": pd.DataFrame({"bus": "a", "min_mw": 0, "max_mw": 100}, units),
        "cost_polynomials": pd.DataFrame({"c0": 0, "c1": sorted(set(prices))}, units),
        "series": pd.DataFrame({"demand:a": 1, **available}, times),
    }


def simulated(prices, pump, **keys):
    return ga.Study(case(prices), heat_pumps=[pump], **keys).simulate()


def power_mw(result):
    return (-result.dispatch[NAME]).tolist()


def cheapest_cost(prices, pump):
    """Return the least cost, from a program with the heating, the cooling and the temperature of each hour."""
    count = len(prices)
    capacity = pump["heat_capacity_mwh_per_k"]
    loss = pump["heat_loss_mw_per_k"]
    same = np.eye(count)
    warming = capacity * same - (capacity - loss) * np.eye(count, k=-1)
    gains = loss * np.array(pump["outside_c"])
    gains[0] += (capacity - loss) * first_c(pump)
    solved = linprog(
        [*prices, *prices, *[0] * count],
        A_eq=np.hstack([-pump["cop"] * same, pump["cooling_cop"] * same, warming]),
        b_eq=gains,
        bounds=[(0, pump["power_mw"])] * 2 * count + [(low, pump["highest_c"]) for low in pump["lowest_c"]],
    )
    assert solved.success
    return solved.fun


def first_c(pump):
    return min(pump["lowest_c"]) + pump["initial"] * (pump["highest_c"] - min(pump["lowest_c"]))


def temperatures_c(result, pump, hours=1.0):
    """Return the temperatures that the dispatch causes, if the pump works in the modes that it has chosen."""
    intervals = [Interval(round(3600 * hours * number), round(3600 * hours)) for number in range(len(result.dispatch))]
    outside_c = np.repeat(pump["outside_c"], round(1 / hours))
    lowest_c = np.repeat(pump["lowest_c"], round(1 / hours))
    stepped = HeatPump(**pump | {"outside_c": outside_c.tolist(), "lowest_c": lowest_c.tolist()})
    inside_c = [first_c(pump)]
    for cools, now_mw, now_c in zip(stepped.building(intervals).cooling(), power_mw(result), outside_c, strict=True):
        heat_mw = now_mw * (-pump["cooling_cop"] if cools else pump["cop"])
        heat_mw += pump["heat_loss_mw_per_k"] * (now_c - inside_c[-1])
        inside_c.append(inside_c[-1] + heat_mw * hours / pump["heat_capacity_mwh_per_k"])
    return np.array(inside_c[1:])


def changing_days(seed, lowest_price=5):
    """Return the prices and the pump of two days with cold nights and hot afternoons."""
    random = np.random.default_rng(seed)
    outside_c = 22 - 15 * np.cos((np.arange(48) + random.integers(24)) * np.pi / 12) + random.uniform(-4, 4, 48)
    keys = {
        "outside_c": outside_c.round(1).tolist(),
        "lowest_c": ([19] * 6 + [22] * 18) * 2,
        "initial": random.uniform(0.4, 0.8),
        "power_mw": random.uniform(2, 4),
        "cooling_cop": random.uniform(2.5, 6),
    }
    return (5 * random.integers(lowest_price // 5, 20, 48)).tolist(), PUMP | keys


def assert_is_comfortable(result, pump, hours=1.0):
    inside_c = temperatures_c(result, pump, hours)
    assert (inside_c > np.repeat(pump["lowest_c"], round(1 / hours)) - 1e-3).all()
    assert inside_c.max() < pump["highest_c"] + 1e-3
    assert result.totals[["missing_mwh", "spilled_mwh"]].tolist() == pytest.approx([0, 0], abs=1e-3)


def test_holding_the_highest_temperature_takes_the_entering_heat_divided_by_the_efficiency():
    """0.3 MW/K x 9 K / 3."""
    result = simulated([50, 50, 50], PUMP)
    assert power_mw(result) == pytest.approx([0.9] * 3, abs=1e-4)
    assert "building-overheats" not in codes_of(result.diagnostics)


def test_a_pump_cools_ahead_of_a_dear_hour_unless_it_ignores_prices():
    """An hour keeps 85 % of the cold, so the dear hour's 0.9 MWh take 0.9 / 0.85 an hour before."""
    assert power_mw(simulated([20, 80], PUMP)) == pytest.approx([0.9 + 0.9 / 0.85, 0], abs=1e-4)
    assert power_mw(simulated([20, 80], PUMP | {"plans_ahead": False})) == pytest.approx([0.9, 0.9], abs=1e-4)


def test_a_pump_cools_no_further_than_the_lowest_temperature():
    """One degree holds 2 MWh of cold, of which 1.7 are left for the 2.7 of the next hour."""
    assert power_mw(simulated([20, 80], PUMP | {"lowest_c": 25})) == pytest.approx([4.7 / 3, 1 / 3], abs=1e-4)


@pytest.mark.parametrize("plans_ahead", [True, False])
def test_a_weak_pump_begins_early_and_one_that_is_too_weak_is_refused(plans_ahead):
    """The hot hour brings 0.3 x 14 = 4.2 MWh, and the pump removes 3."""
    weak = PUMP | {"power_mw": 1, "outside_c": [26, 40], "plans_ahead": plans_ahead}
    assert power_mw(simulated([80, 20], weak)) == pytest.approx([1.2 / 0.85 / 3, 1], abs=1e-4)
    with pytest.raises(GridAccordError, match=r"heat-pump-h: it lacks 1\.2 MWh in interval 0.*increase its power"):
        simulated([80, 20], weak | {"outside_c": [40]})


@pytest.mark.parametrize("plans_ahead", [True, False])
def test_the_last_level_counts_cold_after_cooling(plans_ahead):
    result = simulated([50, 50], PUMP | {"min_final": 0.5, "plans_ahead": plans_ahead})
    assert power_mw(result) == pytest.approx([0.9, 0.9 + 4 / 3], abs=1e-4)


def test_heat_that_the_grid_gives_no_power_for_is_missing():
    """The pump gets 0.5 of its 0.9 MW, so 0.4 x 3 MWh stay in the building."""
    tables = case([50, 50])
    tables["series"]["available:at-50"] = [0.5, 100]
    tables["series"]["demand:a"] = [0, 1]
    assert ga.Study(tables, heat_pumps=[PUMP]).simulate().totals["missing_mwh"] == pytest.approx(1.2, abs=1e-4)


@pytest.mark.sample(3)
@pytest.mark.parametrize("seed", range(30))
def test_cold_nights_and_hot_days_cost_what_the_best_plan_costs(seed):
    prices, pump = changing_days(seed)
    result = simulated(prices, pump)
    assert_is_comfortable(result, pump)
    assert temperatures_c(result, pump).max() == pytest.approx(26, abs=1e-3)
    assert np.dot(prices, power_mw(result)) == pytest.approx(cheapest_cost(prices, pump), abs=0.02)


@pytest.mark.heavy(keep=["keys0-1"])
@pytest.mark.parametrize(
    ("keys", "hours"),
    [({"commitment": True}, 1), ({"day_ahead": True}, 1), ({"day_ahead": True, "real_time_minutes": 30}, 0.5)],
)
def test_planned_days_keep_the_range_through_changes_of_mode(keys, hours):
    prices, pump = changing_days(1)
    result = simulated(prices, pump, **keys)
    assert_is_comfortable(result, pump, hours)
    cost = np.dot(np.repeat(prices, round(1 / hours)), power_mw(result)) * hours
    assert cost == pytest.approx(cheapest_cost(prices, pump), rel=1e-4 if hours == 1 else 0.1)


def test_negative_prices_drive_no_building_out_of_its_range_and_move_no_thermostat():
    prices, pump = changing_days(2, lowest_price=-60)
    assert_is_comfortable(simulated(prices, pump), pump)
    thermostat = pump | {"plans_ahead": False}
    result = simulated(prices, thermostat)
    assert_is_comfortable(result, pump)
    assert power_mw(result) == pytest.approx(power_mw(simulated([50] * 48, thermostat)), abs=1e-4)


def test_the_key_changes_nothing_in_winter():
    prices = [20, 80, 30, 90, 10, 70]
    winter = {"outside_c": [0], "lowest_c": [18, 18, 22, 22, 22, 18], "initial": 0.5, "min_final": 0.5}
    heating = simulated(prices, HEATER | winter)
    assert power_mw(simulated(prices, PUMP | winter)) == pytest.approx(power_mw(heating), abs=1e-4)
    assert "building-overheats" not in codes_of(heating.diagnostics)


def test_a_building_that_overheats_gets_a_note_that_strict_accepts():
    result = simulated([50, 50], HEATER, strict=True)
    note = raised("building-overheats", result.diagnostics)
    assert note in result.notes
    assert "warmer than 26 degrees inside; the surplus of 5.4 MWh of heat counts as spilled; to cool, set" in note
    assert power_mw(result) == [0, 0]
    assert result.totals["spilled_mwh"] == pytest.approx(5.4)


def test_a_class_of_your_own_keeps_both_modes():
    prices, pump = changing_days(0)
    common = {key: pump[key] for key in ("name", "bus", "initial")}
    parameters = {key: value for key, value in pump.items() if key not in common}
    own = common | {"class": "gridaccord.scenario.stores:HeatPump", "parameters": parameters}
    dispatch = ga.Study(case(prices), own_stores=[own]).simulate().dispatch["storage-h"]
    assert -np.dot(prices, dispatch) == pytest.approx(cheapest_cost(prices, pump), abs=0.02)


@pytest.mark.parametrize(
    ("keys", "words"),
    [
        ({"drawn_mw": 1}, "does not work with `drawn_mw`"),
        ({"lowest_c": [22, 27]}, "`lowest_c` exceeds `highest_c`"),
        ({"cooling_cop": 0}, "cooling_cop"),
    ],
)
def test_keys_that_contradict_cooling_are_refused(keys, words):
    with pytest.raises(GridAccordError, match=words):
        simulated([50, 50], PUMP | keys)


def test_typical_days_need_one_mode():
    times = pd.to_datetime([f"2030-{month}-03T0{hour}:00Z" for month in ("01", "07") for hour in range(3)])
    tables = case([50] * 6, times)
    tables["series"]["duration"] = 1
    assert power_mw(ga.Study(tables, heat_pumps=[PUMP]).simulate()) == pytest.approx([0.9] * 6, abs=1e-4)
    for keys in ({"outside_c": [0] * 3 + [40] * 3}, {"plans_ahead": False}):
        with pytest.raises(GridAccordError, match="`cooling_cop` does not work with gaps"):
            ga.Study(tables, heat_pumps=[PUMP | keys]).simulate()


@pytest.mark.heavy(keep=["True"])
@pytest.mark.parametrize("day_ahead", [False, True])
def test_a_run_heats_and_then_cools(tmp_path, day_ahead):
    """Holding 25 degrees at 5 takes 6 MW of heat. At 45, 6 MWh enter, and one degree of warming holds 2 of them."""
    pump = PUMP | {"bus": "b", "lowest_c": [25], "initial": 0, "outside_c": [5, 45]}
    keys = {"organizations": 1, "batteries": [], "heat_pumps": [pump], "devices": {"meters": 12, "flexible_share": 0}}
    scenario = scenario_file(tmp_path, intervals=2, day_ahead=day_ahead, **keys)
    ran = gridaccord("run", scenario, "-o", tmp_path / "run", "--in-process")
    assert ran.code == 0, ran.err
    dispatch = pd.read_parquet(tmp_path / "run" / "tables" / "dispatch.parquet", filters=[("resource", "==", NAME)])
    assert dispatch.power_mw.tolist() == pytest.approx([-6 / 4, -4 / 3], abs=1e-4)
