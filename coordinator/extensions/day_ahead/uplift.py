"""Uplift, or side payments: consumers cover what a region's units have lost in a day by following the market.

A unit follows the market if it runs when the plan, the operator or a call says so, and leaves its planned power only
where the price, a ramp or the operator leads it away. Any other loss is its own.
Studies and chains both close a day with `day_lines`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from types import MappingProxyType

from coordinator.extensions.day_ahead.books import DayPlan, Deliveries, Delivery, Instruction, SidePayment
from coordinator.extensions.day_ahead.calls import INDIFFERENT_MICRO_PER_MWH, called_intervals
from coordinator.interval.statements.pools import PoolPart, signed_shares_micro
from coordinator.interval.statements.sites import Site
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.near_bounds import own_tolerance_w
from coordinator.market.offers import MOST_MISS_W
from coordinator.scheduling.bands import Band, within
from coordinator.scheduling.costs import (
    as_operated,
    cost_micro_per_h,
    day_cost_micro,
    shares_micro,
    switching_costs_micro,
)
from coordinator.scheduling.model import MILLION, NO_LIMIT_W, SECONDS_PER_HOUR, Output
from coordinator.scheduling.pricing.settlement import amount_micro
from coordinator.scheduling.pricing.sharing import planned_uplift_micro
from topology.grid import ELECTRICITY

DELIVERED_PERCENT = 90


def day_lines(
    planned: DayPlan,
    billed: Sequence[Deliveries | None],
    withdrawn_wh: Mapping[str, int],
    instructions: Sequence[Instruction] = (),
    released: Container[str] = (),
    *,
    operator: str = "",
    carrier_of: Mapping[str, str] = MappingProxyType({}),
    other_withdrawn_wh: Mapping[str, Mapping[str, int]] = MappingProxyType({}),
    most_miss_w: int = MOST_MISS_W,
) -> list[SidePayment]:
    """Return the debit of each consumer, and then the credit of each unit that had a schedule. They sum to zero.

    `billed` has an entry for each interval of real time. If nobody has withdrawn energy, the `operator` pays.
    A unit supplies electricity, unless `carrier_of` names another carrier. The consumers of that carrier then pay, by
    their energy in `other_withdrawn_wh`. Joint products share a converter's uplift by their value.
    `most_miss_w` is that of the market's rules.
    """
    others = {*carrier_of.values(), *other_withdrawn_wh} - {ELECTRICITY}
    withdrawn = {ELECTRICITY: withdrawn_wh}
    withdrawn |= {carrier: other_withdrawn_wh.get(carrier, {}) for carrier in sorted(others)}
    credits = []
    for place, unit in enumerate(planned.assets.units):
        if any(deliveries := _deliveries(billed, place)):
            line = _UnitDay(planned, place, deliveries, instructions, most_miss_w).credit()
            amount = 0 if unit.name in released else line.amount
            carrier = carrier_of.get(unit.name, ELECTRICITY)
            credits.append(replace(line, amount=amount, carrier=carrier, product_values=_day_values(deliveries)))
    debits: list[SidePayment] = []
    for carrier, own_wh in withdrawn.items():
        debits += _debits(credits, carrier, own_wh if any(own_wh.values()) else {operator: 1}, own_wh)
    return [*debits, *credits]


def day_lines_before_v4(
    planned: DayPlan, billed: Sequence[Deliveries | None], withdrawn_wh: Mapping[str, int], released: Container[str]
) -> list[SidePayment]:
    """Return the lines of a day whose uplift covers every loss of a unit, but only if somebody has withdrawn energy."""
    credits = []
    for place, unit in enumerate(planned.assets.units):
        if any(deliveries := _deliveries(billed, place)):
            line = _UnitDayBeforeV4(planned, place, deliveries, (), 0).credit()
            is_due = any(withdrawn_wh.values()) and unit.name not in released
            credits.append(line if is_due else replace(line, amount=0))
    return [*_debits(credits, ELECTRICITY, withdrawn_wh, withdrawn_wh), *credits]


def _deliveries(billed: Sequence[Deliveries | None], place: int) -> list[Delivery | None]:
    return [interval.units[place] if interval else None for interval in billed]


def _debits(
    credits: Sequence[SidePayment], carrier: str, weights: Mapping[str, int], withdrawn_wh: Mapping[str, int]
) -> Iterator[SidePayment]:
    """Yield the shares of a carrier's uplift, by the weight of each payer."""
    total = sum(line.by_carrier().get(carrier, 0) for line in credits)
    for payer, share in zip(weights, shares_micro(total, [*weights.values()]), strict=True):
        if share or withdrawn_wh.get(payer):
            yield SidePayment(payer, -share, withdrawn_wh=withdrawn_wh.get(payer, 0), carrier=carrier)


def carrier_prices(schedule: Iterable[tuple[Site, int, int]]) -> dict[str, int]:
    """Return a region's mean price of each carrier. `schedule` has the site, power and price of each resource."""
    traded_w = Counter[str]()
    worth = Counter[str]()
    for site, power_w, price in schedule:
        if not site.converts:
            # An idle resource weighs a watt, so that its price counts if nobody trades.
            traded_w[site.carrier] += abs(power_w) or 1
            worth[site.carrier] += (abs(power_w) or 1) * price
    return {carrier: worth[carrier] // traded_w[carrier] for carrier in traded_w}


def product_values(site: Site, power_w: int, prices: Mapping[str, int]) -> tuple[tuple[str, int], ...]:
    """Return the value of each joint product in micro-units per hour, or nothing unless all have a price.

    No product alone causes a joint cost, so cost accounting divides it by sales value: output * price.
    """
    if len(site.outputs) < 2 or not site.outputs.keys() <= prices.keys():
        return ()
    output_w = site.by_carrier(power_w)
    return tuple((name, output_w[name] * prices[name] // (MILLION << PRICE_BITS)) for name in sorted(site.outputs))


def _day_values(deliveries: Sequence[Delivery | None]) -> tuple[tuple[str, int], ...]:
    """Return the products that had a positive value over the day, with that value."""
    values = Counter[str]()
    for delivery in filter(None, deliveries):
        values.update(dict(delivery.product_values))
    return tuple(sorted((+values).items()))


def uplift_parts(
    planned: DayPlan,
    lines: Sequence[SidePayment],
    instructed: Container[str] = (),
    corrected_wh: Mapping[str, int] = MappingProxyType({}),
) -> tuple[PoolPart, ...]:
    """Return a region's parts of the pool, by carrier. `corrected_wh` replaces the demand in the lines.

    An operator has `instructed` some units for its own grid. Their uplift is shared only as far as the plan explains
    it, just as system operators charge a commitment for local reliability to the local demand.
    """
    if planned.sharing is None:
        return ()
    explained_micro = planned_uplift_micro(planned.assets, planned.plan, planned.priced, planned.sharing.lowest_price)
    most_micro = {name: most for name, most in zip(planned.names, explained_micro, strict=False) if name in instructed}
    shared = [line.by_carrier(most_micro.get(line.resource)) for line in lines if line.resource]
    parts = []
    for carrier in sorted({line.carrier for line in lines} | corrected_wh.keys()):
        shared_micro = sum(by_carrier.get(carrier, 0) for by_carrier in shared)
        demand_wh = corrected_wh.get(carrier, sum(line.withdrawn_wh for line in lines if line.carrier == carrier))
        parts.append(PoolPart(carrier, -shared_micro, demand_wh, planned.sharing.uplift_micro))
    return tuple(parts)


def with_transfers(lines: Sequence[SidePayment], received_micro: Mapping[str, int]) -> list[SidePayment]:
    """Return a day's lines after its payers have got the transfers from other regions, which are given by carrier."""
    after = list(lines)
    for carrier, amount in received_micro.items():
        payers = {place: line for place, line in enumerate(lines) if line.carrier == carrier and not line.resource}
        total = sum(line.amount for line in payers.values()) + amount
        # Only the operator's line has no energy, and it stands alone.
        shares = signed_shares_micro(total, [line.withdrawn_wh or 1 for line in payers.values()])
        for place, share in zip(payers, shares, strict=True):
            after[place] = replace(lines[place], amount=share)
    return after


class _UnitDay:
    """A planned unit in the intervals of real time. A `rate` is money per time, as W times a fixed-point price."""

    def __init__(
        self,
        planned: DayPlan,
        place: int,
        deliveries: Sequence[Delivery | None],
        instructions: Sequence[Instruction],
        most_miss_w: int,
    ) -> None:
        self._most_miss_w = most_miss_w
        self._deliveries = deliveries
        self._duration_s = planned.day.duration_s // len(deliveries)
        self._parts = len(deliveries) // planned.assets.count
        self._plan = planned.plan.units[place]
        self._planned_on = [is_on for is_on in self._plan.on for _ in range(self._parts)]
        self._unit = planned.assets.units[place]
        self._directives = planned.directives(self._unit.name, self._duration_s, instructions)
        self._wanted = [directive.on for directive in self._directives]
        for number in [*called_intervals(self._unit, planned.assets.duration_s, self._parts, self._wanted, deliveries)]:
            self._wanted[number] = True
        self._ran = self._planned_on
        self._day_ahead_prices: Sequence[int] = ()
        if planned.priced is not None:
            power_w = [delivery.power_w if delivery else None for delivery in deliveries]
            self._unit, self._ran = as_operated(self._unit, self._plan.on, power_w, self._directives)
            self._day_ahead_prices = dict(planned.priced.prices)[planned.priced.positions[place].site]

    def credit(self) -> SidePayment:
        """Return the unit's line. An interval without a schedule has no cost of production."""
        duration_s = self._duration_s
        scheduled = [delivery for delivery in self._deliveries if delivery]
        outputs = (self._unit.output(number) if delivery else None for number, delivery in enumerate(self._deliveries))
        power_w = [delivery.power_w if delivery else 0 for delivery in self._deliveries]
        cost = day_cost_micro(replace(self._unit, outputs=tuple(outputs)), self._ran, power_w, duration_s)
        revenue = self._micro(sum(delivery.power_w * delivery.price for delivery in scheduled))
        revenue += sum(delivery.earned for delivery in scheduled)
        uplift = max(0, cost - revenue)
        if uplift:
            uplift = max(0, uplift - sum(self._own_losses_micro()))
        delivered_ws = sum(min(row.metered_wh * SECONDS_PER_HOUR, row.power_w * duration_s) for row in scheduled)
        has_delivered = 100 * delivered_ws >= DELIVERED_PERCENT * sum(power_w) * duration_s
        return SidePayment(scheduled[-1].owner, uplift if has_delivered else 0, self._unit.name, cost, revenue)

    def _own_losses_micro(self) -> Iterator[int]:
        """Yield what the unit has lost by not following the market: with starts and stops, and in each interval."""
        unit = self._unit
        yield max(0, sum(switching_costs_micro(unit, self._ran)) - sum(switching_costs_micro(unit, self._wanted)))
        reach = self._reach(unit.before.power_w) if unit.before.on else Band(0, unit.start_w)
        for number, delivery in enumerate(self._deliveries):
            output = unit.output(number)
            if delivery is None:
                reach = self._reach(None)
            elif output is None or not self._wanted[number]:
                yield max(0, -self._margin_micro(number, delivery)) if self._ran[number] else 0
                reach = Band(0, unit.start_w)
            else:
                desired_w, loss_micro = self._deviation(number, delivery, output, reach)
                yield loss_micro
                reach = self._reach((desired_w, desired_w))

    def _deviation(self, number: int, delivery: Delivery, output: Output, reach: Band) -> tuple[int, int]:
        """Return the power of a unit that follows the market, and what the unit has lost by having another one."""
        period = number // self._parts
        power_w = max(delivery.power_w, output.min_w)
        planned_w = self._plan.power_w[period]
        setpoint_w = self._directives[number].setpoint_w
        ordered_w: tuple[int, ...] = (planned_w,) if setpoint_w is None else (planned_w, setpoint_w)
        if delivery.is_instructed:
            # A suspension price is no LMP, so it cannot tell where the market has led the unit.
            ordered_w = (*ordered_w, power_w)
        least_w = min(*ordered_w, reach.high_w, self._most_before_stop_w(number))
        most_w = max(*ordered_w, reach.low_w, output.min_w)
        target_w = min(max(power_w, least_w), most_w)
        direction = 1 if target_w > power_w else -1
        desired_w = power_w
        lost_rate = 0
        for width_w, cost in within(output, Band(*sorted((power_w, target_w)))).steps:
            if direction * (delivery.price - (cost << PRICE_BITS)) > INDIFFERENT_MICRO_PER_MWH << PRICE_BITS:
                # Power that was sold below its cost earns uplift only if it is delivered.
                worth = min(cost, self._day_ahead_prices[period]) if direction > 0 and self._day_ahead_prices else cost
                desired_w += direction * width_w
                lost_rate += direction * width_w * (delivery.price - (worth << PRICE_BITS))
        # The market may take a few watts from a minimum without a negative price, as the pricing run ignores them.
        lowest_w = output.min_w - int(own_tolerance_w(0, output.min_w, self._most_miss_w))
        is_short = delivery.power_w < lowest_w or (not delivery.power_w and desired_w > 0)
        is_curtailed = self._ran[number] and delivery.price < 0
        if not is_short or is_curtailed:
            return desired_w, self._micro(lost_rate) + delivery.forgone_margin
        desired_margin = self._micro(desired_w * delivery.price - _cost_rate(output, desired_w)) + delivery.earned
        desired_margin += delivery.forgone_margin
        # If the market has called less than the minimum, the unit counts as if it had sold its minimum.
        due_margin = max(0, desired_margin) if delivery.standby_price is None else desired_margin
        return desired_w, max(0, due_margin - self._margin_micro(number, delivery))

    def _margin_micro(self, number: int, delivery: Delivery) -> int:
        output = self._unit.output(number)
        cost_rate = _cost_rate(output, delivery.power_w) if output and self._ran[number] else 0
        return self._micro(delivery.power_w * delivery.price - cost_rate) + delivery.earned

    def _reach(self, before_w: tuple[int, int] | None) -> Band:
        """Return the power that the ramps reach from anywhere in a range."""
        if before_w is None:
            return Band(0, NO_LIMIT_W)
        low_w = before_w[1] - self._unit.ramp_down_w // self._parts
        return Band(low_w, before_w[0] + self._unit.ramp_up_w // self._parts)

    def _most_before_stop_w(self, number: int) -> int:
        """Return the most power from which the unit can make its next stop, whether planned or instructed."""
        for later in range(number + 1, len(self._wanted)):
            if not (self._wanted[later] and self._planned_on[later]):
                return self._unit.stop_w + (later - number - 1) * (self._unit.ramp_down_w // self._parts)
        return NO_LIMIT_W

    def _micro(self, rate: int) -> int:
        return amount_micro(rate, self._duration_s, PRICE_BITS)


class _UnitDayBeforeV4(_UnitDay):
    def _own_losses_micro(self) -> Iterator[int]:
        """Yield nothing, because uplift covered every loss."""
        yield from ()


def _cost_rate(output: Output, power_w: int) -> int:
    return cost_micro_per_h(output, power_w) * MILLION << PRICE_BITS
