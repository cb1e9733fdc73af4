"""The net export and the price that a region expects if all regions trade. Stand-ins for absent regions use them."""

from __future__ import annotations

from collections.abc import Iterator
from statistics import median_low

from coordinator.extensions.day_ahead.stand_ins import Trade
from coordinator.interval.statements.topics import Interval
from coordinator.interval.validator.region_party import RegionKnowledge
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MarketRules
from coordinator.scheduling.model import Assets
from coordinator.scheduling.pricing.last_resort import missed_intervals
from gridaccord.member.daily_plans.course import Course
from gridaccord.member.daily_plans.forecast import RegionForecast
from gridaccord.planning.schedules.inputs import SECONDS_PER_DAY
from gridaccord_base.errors import GridAccordError


def expected_trades(
    forecast: RegionForecast, course: Course, known: RegionKnowledge, day: Interval, assets: Assets, *, is_whole: bool
) -> list[Trade]:
    """Return the trade in each interval of a day, or nothing if the region cannot tell.

    It comes from a study of the forecast if that has the whole grid, and otherwise from recent schedules.
    """
    studied = _studied(forecast, known, assets) if is_whole else []
    return studied or list(_recalled(course, range(day.start_s, day.end_s, assets.duration_s), known.rules))


def _studied(forecast: RegionForecast, known: RegionKnowledge, assets: Assets) -> list[Trade]:
    """Return nothing if the forecast cannot balance the grid. It need not have the units and lines of others."""
    grid = known.grid
    try:
        priced = forecast.studied({unit.name: unit.before for unit in assets.units}).priced[grid.name]
    except GridAccordError:
        return []
    if priced.book.last_resort_in or list(missed_intervals(priced.terms)):
        return []
    boundary = {grid.network.bus_ids[bus] for bus in grid.boundary}
    prices = zip(*(prices for site, prices in priced.prices if site in boundary), strict=True)
    part = priced.terms.parts[priced.terms.regions.index(grid.name)]
    trades = [Trade(flows.export_w, median_low(at_border)) for flows, at_border in zip(part, prices, strict=True)]
    return trades if all(_is_usual(trade, known.rules) for trade in trades) else []


def _recalled(course: Course, starts_s: range, rules: MarketRules) -> Iterator[Trade]:
    """Yield the trade of the latest coupled schedule at the same time of day, or else at the nearest."""
    trades = {}
    for start_s, rows in course.schedules.items():
        price = median_low(row.price for row in rows.values()) >> PRICE_BITS
        trade = Trade(sum(row.power_w for row in rows.values()), price)
        if start_s not in course.suspended_s and _is_usual(trade, rules):
            trades[start_s % SECONDS_PER_DAY] = trade
    for start_s in starts_s if trades else ():
        apart_s = {at_s: min((start_s - at_s) % SECONDS_PER_DAY, (at_s - start_s) % SECONDS_PER_DAY) for at_s in trades}
        yield trades[min(apart_s, key=apart_s.__getitem__)]


def _is_usual(trade: Trade, rules: MarketRules) -> bool:
    return rules.price_floor_micro_per_mwh < trade.price < rules.price_cap_micro_per_mwh
