"""An area's price is its demand-weighted average LMP in all commands."""

from __future__ import annotations

import pytest

from actors.fleet.area_price import PricedDemand, scheduled_lmp, weighted_lmp
from coordinator.interval.statements.schedules import Scheduled
from coordinator.market.fixed_point import PRICE_BITS

MILLION = 1_000_000


def at(resource: str, power_mw: int, price: int) -> Scheduled:
    return Scheduled(resource, power_mw * MILLION, price * MILLION << PRICE_BITS)


def test_demand_weighs_prices_and_a_charging_battery_does_not() -> None:
    rows = [at("load-a", -30, 20), at("load-b", -10, 60), at("unit-g", 50, 5), at("battery-hill", -10, 1)]
    assert scheduled_lmp(rows) == PricedDemand(30.0, 40.0)


def test_an_area_without_demand_has_the_plain_mean_and_one_without_resources_no_price() -> None:
    assert scheduled_lmp([at("unit-g", 50, 10), at("unit-h", 0, 20)]) == PricedDemand(15.0, 0)
    assert scheduled_lmp([]) == PricedDemand(None, 0)


def test_an_average_of_averages_is_the_average_of_everything() -> None:
    hours = [[PricedDemand(10.0, 1.0), PricedDemand(20.0, 3.0)], [PricedDemand(40.0, 4.0)], [PricedDemand(None, 0.0)]]
    by_hour = [PricedDemand(weighted_lmp(hour), sum(part.demand for part in hour)) for hour in hours]
    assert weighted_lmp(by_hour) == pytest.approx(weighted_lmp(part for hour in hours for part in hour))
    assert weighted_lmp(by_hour) == pytest.approx(28.75)
