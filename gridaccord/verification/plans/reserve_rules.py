"""Computes how much reserve holders could deliver, and checks that their offers keep it free.

To keep the verification independent, this module reuses none of the validators' arithmetic.
"""

from __future__ import annotations

from collections.abc import Iterator

from coordinator.extensions.day_ahead.history import PlannedDay
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.topics import Interval
from coordinator.scheduling.pricing.result import Position, Priced
from gridaccord.results.interval_outcome import RULES
from gridaccord.results.region_history import RegionHistory
from gridaccord.verification.plans.market_rules import AWARD_ROUNDING_W, undeliverable_w

_NO_OFFER = Curve(0, ())


def uncovered_w(
    region: RegionHistory, day: PlannedDay, priced: Priced, interval: Interval
) -> dict[str, tuple[int, int]]:
    """Return the upward and downward reserve that the available power does not cover."""
    number = (interval.start_s - day.planned.day.start_s) // priced.duration_s
    parts = priced.duration_s // interval.duration_s
    units = {unit.name: unit for unit in day.planned.assets.units}
    unexcused = undeliverable_w(region, day.planned, priced, interval)
    missing_w = {}
    for held, offer in _holders(region, priced, number, interval):
        low_w, high_w = _range_w(offer)
        unit = units.get(held.name)
        output = unit.output(number) if unit else None
        if unit and output and min(unit.ramp_up_w, unit.ramp_down_w) // parts < output.max_w - output.min_w:
            # A slow unit has all the power of its award, unless its offer or its owner says otherwise.
            low_w = held.power_w[number] - held.down_w[number]
            if held.name not in unexcused:
                top_w = held.power_w[number] + held.up_w[number]
                high_w = max(high_w, day.derates_w.get((interval.start_s, held.name), top_w))
        up_w, down_w = _covered_w(priced, held, number, low_w, high_w)
        lacking_w = held.up_w[number] - up_w, held.down_w[number] - down_w
        if sum(lacking_w) > AWARD_ROUNDING_W:
            missing_w[held.name] = lacking_w
    return missing_w


def sold_twice(region: RegionHistory, priced: Priced, number: int, interval: Interval) -> Iterator[str]:
    """Yield the holders whose reserve the market could take at the day-ahead price."""
    prices = dict(priced.prices)
    for held, offer in _holders(region, priced, number, interval):
        up_w, down_w = _covered_w(priced, held, number, *_range_w(offer))
        price = prices[held.site][number]
        upward_from = min(price + 1, RULES.price_cap_micro_per_mwh)
        downward_from = max(price - 1, RULES.price_floor_micro_per_mwh)
        dearer_w = sum(width_w for width_w, asked in offer.steps if asked >= upward_from)
        cheaper_w = sum(width_w for width_w, asked in offer.steps if asked <= downward_from)
        if dearer_w < up_w or cheaper_w < down_w:
            yield held.name


def _holders(
    region: RegionHistory, priced: Priced, number: int, interval: Interval
) -> Iterator[tuple[Position, Curve]]:
    offers = region.offers.get(interval, {})
    for held in priced.positions:
        if held.name and (held.up_w[number] or held.down_w[number]):
            yield held, offers.get(held.name, _NO_OFFER)


def _range_w(offer: Curve) -> tuple[int, int]:
    return offer.fixed_w, offer.fixed_w + sum(step.width_w for step in offer.steps)


def _covered_w(priced: Priced, held: Position, number: int, low_w: int, high_w: int) -> tuple[int, int]:
    """Return the upward and downward reserve within a range. A firm load's position moves with its demand."""
    sold_w = held.power_w[number]
    for forecast in (bid.output(number) for bid in priced.book.bids if bid.name == held.name):
        if forecast.max_w < 0:
            sold_w = low_w + sold_w - forecast.min_w
    above = range(max(low_w, sold_w), high_w)
    below = range(max(low_w, sold_w - held.down_w[number]), min(high_w, sold_w))
    return min(len(above), held.up_w[number]), len(below)
