"""The market's calls of units that their plan leaves off. For uplift, a call counts as an instruction to run.

A unit is on **standby** if it offers no fixed power, and at least its minimum at one price. So the market alone decides
whether it starts. The price must also pay for the start, or else the owner has chosen the loss.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from coordinator.extensions.day_ahead.books import STANDBY_KEY, DayAhead, DayPlan, Delivery
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Int64, Record
from coordinator.ledger.machine.versions import Rule
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MarketRules
from coordinator.scheduling.model import MILLION, SECONDS_PER_HOUR, Output, Unit

INDIFFERENT_MICRO_PER_MWH = 10_000
"""Within this distance of the price, a step may be taken or left."""


@dataclass(frozen=True, slots=True)
class _Standby(Record):
    """The name of each unit on standby, and its price in micro-units per MWh. The schedule deletes the offers."""

    prices: tuple[tuple[str, Int64], ...] = ()


def note_standby(books: DayAhead, planned: DayPlan, gate: Interval, offers: Mapping[str, Curve]) -> None:
    """Note the units whose final offers put them on standby, unless the operator has instructed them."""
    if planned.priced is None or not books.rules(planned.day).has(Rule.CALLS_INSTRUCT):
        return
    period = (gate.start_s - planned.day.start_s) // planned.assets.duration_s
    instructed = {one.resource for one in books.instructions(planned.day) if one.start_s <= gate.start_s < one.end_s}
    prices = []
    for unit, own in zip(planned.assets.units, planned.plan.units, strict=True):
        offer = offers.get(unit.name)
        output = unit.output(period)
        if own.on[period] or unit.name in instructed or output is None or offer is None or offer.fixed_w:
            continue
        first = next((step for step in offer.steps if step.width_w), None)
        if first is not None and first.width_w >= output.min_w:
            prices.append((unit.name, first.price_micro_per_mwh))
    if prices:
        books.records.put(STANDBY_KEY + planned.day.encode() + gate.encode(), _Standby(tuple(prices)).encode())


def standby_prices(books: DayAhead, day: Interval, interval: Interval) -> dict[str, int]:
    """Return the price of each unit that was on standby in an interval, in micro-units per MWh."""
    return dict((books.records.find(STANDBY_KEY + day.encode() + interval.encode(), _Standby) or _Standby()).prices)


def called_intervals(
    unit: Unit, period_s: int, parts: int, wanted: Sequence[bool], deliveries: Sequence[Delivery | None]
) -> Iterator[int]:
    """Yield each interval of real time in which a unit runs because of a call. A period has `parts` such intervals.

    A call lasts for the minimum up time, and while the unit has no time to rest before its next start. After each
    interval whose price wants the unit, it lasts for one more, and then until the unit has ramped down.
    """
    was_wanted = unit.before.on
    call_ends = None
    for number, delivery in enumerate(deliveries):
        output = unit.output(number // parts)
        if wanted[number] or output is None or delivery is None or delivery.power_w <= 0:
            was_wanted = wanted[number]
            call_ends = None
            continue
        paid = delivery.price >> PRICE_BITS
        # A suspension price can be below the offer that the market has taken.
        price = INDIFFERENT_MICRO_PER_MWH + (
            paid if delivery.standby_price is None else max(paid, delivery.standby_price)
        )
        margin_micro_per_h = _best_margin_micro_per_h(output, price)
        saves_start = was_wanted or any(wanted[number + 1 : number + (unit.min_up + unit.min_down) * parts])
        start_micro = 0 if saves_start else min((cost for _, cost in unit.start_costs), default=0)
        # Fast-start pricing spreads a start over the minimum up time, or over the first hour.
        spread_s = max(unit.min_up * period_s, SECONDS_PER_HOUR)
        pays_start = margin_micro_per_h * spread_s >= start_micro * SECONDS_PER_HOUR
        is_call = delivery.standby_price is not None and (pays_start or price > MarketRules().price_cap_micro_per_mwh)
        if is_call and call_ends is None:
            call_ends = number + (1 if was_wanted else unit.min_up * parts)
        if call_ends is not None:
            if is_call or margin_micro_per_h >= 0 or any(cost <= price for _, cost in output.steps):
                ramp_intervals = -(-max(delivery.power_w - unit.stop_w, 0) // max(unit.ramp_down_w // parts, 1))
                call_ends = max(call_ends, number + 2 + ramp_intervals)
            if number < call_ends or any(wanted[number + 1 : number + unit.min_down * parts]):
                yield number
            else:
                call_ends = None
        was_wanted = call_ends is not None


def _best_margin_micro_per_h(output: Output, price_micro_per_mwh: int) -> int:
    """Return revenue less cost at the power that suits a price best."""
    above = sum(width_w * max(price_micro_per_mwh - cost, 0) for width_w, cost in output.steps)
    return (output.min_w * price_micro_per_mwh + above) // MILLION - output.min_cost_micro_per_h
