"""`gridaccord plan --day-ahead` prints what each position earns or pays."""

import pytest

import gridaccord as ga
from coordinator.extensions.day_ahead.books import DayPlan
from coordinator.interval.statements.topics import Interval
from gridaccord.cli.plan import _market
from tests.coordinator.scheduling.markets import RESERVE, priced_day, written


@pytest.mark.slow
def test_demand_pays_for_the_reserve_that_units_hold(tmp_path):
    case = written(tmp_path, RESERVE)
    grid = ga.read_case(case).grid
    day = priced_day(case)
    plans = [
        DayPlan(Interval(0, 5 * 3600), day.inputs[region].assets, own.plan, own.reserve_w, own.priced)
        for region, own in day.stage.planned.items()
    ]
    markets = [_market(planned, planned.priced, grid) for planned in plans]
    paid = {position["name"]: position["reserve_payment"] for market in markets for position in market["positions"]}
    assert (paid["unit-coal"], paid["unit-gas"]) == (2420, 2960)
    assert paid["load-north"] + paid["load-south"] == pytest.approx(-5380, abs=1e-4)
