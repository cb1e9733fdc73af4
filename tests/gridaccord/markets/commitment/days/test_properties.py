"""Each check notices a result that was doctored to violate it, and names the place."""

import re
from copy import deepcopy
from functools import cache

import numpy as np
import pytest

from tests.gridaccord.markets.commitment.days import properties
from tests.gridaccord.markets.commitment.days.drawing import random_days
from tests.gridaccord.markets.commitment.days.studies import simulated

pytestmark = pytest.mark.slow
EXACT = 8
OUTAGE = 9


@cache
def true_result(seed):
    return simulated(random_days(seed))


def assert_noticed(check, seed, changes, pattern):
    """`changes` has a new value for a frame, a column and an interval."""
    days = random_days(seed)
    result = deepcopy(true_result(seed))
    assert not re.search(pattern, "\n".join(check(days, result)))
    for (name, column, number), value in changes.items():
        getattr(result, name).loc[days.times[number], column] = value
    assert re.search(pattern, "\n".join(check(days, result)))


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("check", "frame", "column", "value", "pattern"),
    [
        ("optimal_cost", "dispatch", "oil-a", 0.3, r"\+.*% from the optimum"),
        ("optimal_cost", "dispatch", "oil-a", -0.1, r"-.*% from the optimum"),
        ("optimal_cost", "dispatch", "oil-a", 0.3, "production_cost is"),
        ("prices_kept", "prices", "a", 7, "interval 3, bus a"),
        ("unit_limits", "dispatch", "wind", 1, "interval 3, wind: .* available"),
        ("unit_limits", "dispatch", "coal", 0.001, "interval 3, coal: .* below its minimum"),
        ("unit_limits", "dispatch", "coal", 1, "interval 3, coal: .* ramp"),
        ("demand_served", "dispatch", "load-a", 0, "interval 3, load-a: .* as forecast"),
        ("demand_served", "dispatch", "load-a", 0, "but shed_mwh is"),
        ("true_scarcity", "prices", "a", 10_000, "interval 3, bus a"),
        ("no_loss", "payments", "coal", -1000, "day 0, coal"),
        ("no_refund", "payments", "coal", 1000, "day 0, coal"),
        ("uplift_paid", "payments", "load-a", 0, "day 0, all resources"),
        ("same_money", "payments", "coal", 9e6, r"day 0, coal: it gets \d{7}"),
    ],
)
def test_a_wrong_figure_is_noticed(check, frame, column, value, pattern):
    assert_noticed(getattr(properties, check), EXACT, {(frame, column, 3): value}, pattern)


@pytest.mark.parametrize(
    ("check", "frame", "value", "pattern"),
    [
        ("store_limits", "dispatch", -1, "beyond its power"),
        ("store_limits", "dispatch", 1, "does not have"),
        ("store_limits", "stored", 9, "beyond its capacity"),
        ("store_limits", "stored", 0.001, "its balance gives"),
        ("store_limits", "spilled", 0.001, "no part of its inflow"),
        ("store_limits", "energy_values", np.nan, "no value"),
        ("missing_energy", "dispatch", 1, "as forecast"),
        ("missing_energy", "dispatch", 1, "missing_mwh is"),
    ],
)
def test_a_wrong_figure_of_a_battery_is_noticed(check, frame, value, pattern):
    name = random_days(EXACT).stores[0].resource
    assert_noticed(getattr(properties, check), EXACT, {(frame, name, 3): value}, f"interval 3, {name}: .*{pattern}")


def test_a_stop_within_the_minimum_time_is_noticed():
    changes = {("dispatch", "coal", number): power_mw for number, power_mw in enumerate([0.1, 0, 0.1, 0])}
    assert_noticed(properties.unit_limits, EXACT, changes, "coal: .* minimum time")


@pytest.mark.heavy
def test_shedding_beside_an_idle_unit_is_noticed():
    days = random_days(OUTAGE)
    for unit in (unit for unit in days.units if unit.name not in days.surprises.outages):
        changes = {("dispatch", unit.name, number): 0 for number in range(days.count)}
        changes["dispatch", f"load-{unit.bus}", days.count - 1] = 0
        assert_noticed(properties.demand_served, OUTAGE, changes, f"interval {days.count - 1}, .* while {unit.name}")


@pytest.mark.heavy
def test_a_refund_for_an_outage_is_noticed():
    """The unit buys its position back at 900, but pays nothing."""
    days = random_days(OUTAGE)
    (unit,) = (unit for unit in days.units if unit.name in days.surprises.outages)
    changes = {
        ("positions", unit.name, days.foreseen): unit.max_mw,
        ("prices", unit.bus, days.foreseen): 900,
        ("payments", unit.name, days.foreseen): 0,
    }
    assert_noticed(properties.no_refund, OUTAGE, changes, f"{unit.name}: its uplift")


@pytest.mark.heavy
def test_an_answer_before_the_outage_is_noticed():
    assert_noticed(properties.no_foresight, OUTAGE, {("dispatch", "oil-a", 0): 1}, "interval 0, oil-a")
