"""Devices follow the local time of their case, whichever part of it is simulated, and in whichever steps."""

import warnings

import pandas as pd
import pytest

import gridaccord as ga
from gridaccord.planning.market import market_of

PUMP = {"name": "h", "bus": "a", "power_mw": 20, "heat_capacity_mwh_per_k": 10, "heat_loss_mw_per_k": 1, "initial": 0}
CAR = {"name": "v", "bus": "a", "power_mw": 1, "energy_mwh": 9, "used_mwh": 1, "arrives": 18, "leaves": 7}
QUARTERS = {"day_ahead": True, "real_time_minutes": 15}
THIRD_DAY = {"start": "2030-01-09T00:00:00+00:00"}


def case(hours, zone="UTC", start="2030-01-07"):
    return {
        "buses": pd.DataFrame({"area": {"a": "A"}}),
        "units": pd.DataFrame({"bus": "a", "min_mw": -1, "max_mw": 500}, ["grid"]),
        "cost_polynomials": pd.DataFrame({"c0": 0, "c1": 40}, ["grid"]),
        "series": pd.DataFrame({"demand:a": 0.01}, pd.date_range(start, periods=hours, freq="h", tz=zone)),
    }


def market(tables, **keys):
    study = ga.Study(tables, **keys)
    return market_of(study.scenario, study.case, on_chains=False, with_plans=False)


def entries(count, tables, **keys):
    """Return the entry of a list that each interval gets, and the warnings."""
    battery = ga.Battery(name="b", bus="a", power_mw=1, energy_mwh=1, solar_mw=list(range(count)))
    made = market(tables, stores=[battery], **keys)
    return [limits.solar_w // 10**6 for limits in made.parameters.stores[0].store.limits], made.notes


def times(values, count):
    return [value for value in values for _ in range(count)]


@pytest.mark.heavy(keep=["keys1-used_mwh1"])
@pytest.mark.parametrize(("keys", "used_mwh"), [({}, [80, 80, 240]), (THIRD_DAY, [240]), (QUARTERS, [80, 80, 240])])
def test_a_heat_pump_gets_the_weather_of_its_day(keys, used_mwh):
    """The cold day needs 30 K x 1 MW/K x 24 h / 3."""
    study = ga.Study(case(72), heat_pumps=[PUMP | {"outside_c": [10] * 48 + [-10] * 24}], **keys)
    with warnings.catch_warnings(action="error"):
        power_mw = study.simulate().dispatch["heat-pump-h"]
    assert list(-24 * power_mw.resample("D").mean()) == pytest.approx(used_mwh, abs=0.01)


@pytest.mark.parametrize(
    ("count", "keys", "expected"),
    [
        (72, THIRD_DAY, range(48, 72)),
        (72, THIRD_DAY | QUARTERS, times(range(48, 72), 4)),
        (288, THIRD_DAY | QUARTERS, range(192, 288)),
        (24, {"start": "2030-01-09T06:00:00+00:00"}, range(6, 24)),
        (24, QUARTERS, times(range(24), 4) * 3),
        (96, QUARTERS, [*range(96)] * 3),
        (5, THIRD_DAY | {"intervals": 5}, range(5)),
        (20, THIRD_DAY | QUARTERS | {"intervals": 5}, range(20)),
        (5, {"intervals": 7}, [0, 1, 2, 3, 4, 0, 1]),
    ],
)
def test_the_length_of_a_list_gives_its_meaning(count, keys, expected):
    assert entries(count, case(72), **keys) == ([*expected], ())


@pytest.mark.parametrize(
    ("count", "keys", "first", "reading"),
    [
        (
            24,
            {"start": "2030-01-07T06:00:00+00:00", "intervals": 24},
            6,
            "a day in steps of 60 minutes, not as",
        ),
        (5, THIRD_DAY, 3, "steps of 60 minutes from the start of the case, not as one for each simulated interval"),
        (400, QUARTERS, 0, "steps of 15 minutes from the start of the case, not as steps of 60 minutes"),
    ],
)
def test_a_list_with_two_meanings_gets_a_warning(count, keys, first, reading):
    found, (warning,) = entries(count, case(72), **keys)
    assert found[0] == first
    assert warning.startswith(f"batteries[0]: the {count} values of `solar_mw` are read as {reading}")


@pytest.mark.parametrize(
    ("start", "first_day"), [("2030-03-31", [0, 1, *range(3, 24)]), ("2030-10-27", [0, 1, 2, *range(2, 24)])]
)
def test_a_daily_list_and_a_car_follow_a_clock_change(start, first_day):
    hours = [*first_day, *range(24)]
    tables = case(len(hours), "Europe/Berlin", start)
    assert entries(24, tables) == (hours, ())
    assert entries(len(hours), tables) == ([*range(len(hours))], ())
    (site,) = market(tables, vehicles=[CAR | {"local_time": True}]).parameters.stores
    assert [limits.charge_w > 0 for limits in site.store.limits] == [not 7 <= hour < 18 for hour in hours]


@pytest.mark.parametrize(
    ("zone", "local_time", "leaves", "warns"),
    [
        ("UTC", None, 7, False),
        ("Europe/Berlin", None, 8, True),
        ("Europe/Berlin", False, 8, False),
        ("Europe/Berlin", True, 7, False),
    ],
)
def test_the_hours_of_a_car_stay_in_utc_unless_it_says_otherwise(zone, local_time, leaves, warns):
    made = market(case(24, zone), vehicles=[CAR | {"local_time": local_time}])
    assert [limits.used_wh for limits in made.parameters.stores[0].store.limits].index(10**6) == leaves
    assert ["add `local_time: true`" in note for note in made.notes] == [True] * warns


@pytest.mark.parametrize("zone", ["UTC", "Australia/Sydney", "America/Los_Angeles", "Asia/Kolkata"])
def test_the_sun_of_households_peaks_at_local_noon(zone):
    group = {"name": "e", "count": 1, "buses": ["a"], "solar_kw": 5, "demand_kw": 0}
    (home,) = market(case(24, zone), households=[group]).parameters.homes
    solar_w = [curve.highest_w for curve in home.resource.curves]
    assert solar_w.index(max(solar_w)) == 12


@pytest.mark.heavy(keep=["200-48"])
@pytest.mark.parametrize(("count", "hours"), [(200, 48), (1, 9600)])
def test_households_have_their_mean_demand(count, hours):
    """The mean of 9,600 random demands has a standard error of 0.8 %."""
    homes = market(case(hours), households=[{"name": "e", "count": count, "buses": ["a"]}]).parameters.homes
    demand_w = [-curve.fixed_w for home in homes for curve in home.resource.curves]
    assert sum(demand_w) / len(demand_w) == pytest.approx(500, rel=0.02)
