"""Computes a unit's spells, broken limits, cost and revenue, by the rules in the documentation.

To keep the verification independent, this module reuses none of the validators' arithmetic.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from fractions import Fraction
from itertools import accumulate, groupby, pairwise
from math import ceil, floor, inf
from typing import NamedTuple

from coordinator.extensions.day_ahead.books import DayPlan
from coordinator.extensions.day_ahead.history import PlannedDay
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.versions import Rule
from coordinator.market.near_bounds import MISS_SHARE
from coordinator.market.offers import MOST_MISS_W, MarketRules
from coordinator.scheduling.model import Directive, Output, Unit, UnitPlan
from gridaccord.results.region_history import RegionHistory
from gridaccord.verification.bill_rules import PRICES_PER_MICRO

_MILLION, _HOUR_S = 10**6, 3600
_DELIVERED = Fraction(9, 10)
_INDIFFERENT_MICRO_PER_MWH = 10_000
Powers = Sequence[int | None]
"""The scheduled power in each interval of a day. It is None without a schedule, and after a release."""


def spells(unit: Unit, on: Sequence[bool]) -> list[tuple[bool, int, int]]:
    """Return each spell in one state as (on, first interval, length). The first spell has begun before the day."""
    found, first = [], 0
    for is_on, group in groupby([unit.before.on, *on]):
        count = len([*group])
        found.append((is_on, first - 1, count if first else count - 1 + unit.before.intervals))
        first += count
    return found


def excesses_w(unit: Unit, own: UnitPlan, power_w: Powers) -> Iterator[tuple[int, str, int]]:
    """Yield (interval's number, limit, excess) for each limit of a unit's power. A kept limit has no excess above 0."""
    was_on, before_w, held_w = unit.before.on, unit.before.power_w, 0
    for number, (is_on, got_w, reserve_w) in enumerate(zip(own.on, power_w, own.reserve_w, strict=True)):
        output = unit.output(number)
        if got_w is not None and is_on and output is not None:
            yield number, "minimum", output.min_w - got_w
            yield number, "maximum with reserve", got_w + reserve_w - output.min_w - sum(w for w, _ in output.steps)
            yield number, "highest reserve", reserve_w - unit.max_reserve_w
            if not was_on:
                yield number, "power at a start", got_w + reserve_w - unit.start_w
            elif before_w:
                yield number, "ramp up", got_w + reserve_w - before_w[0] - unit.ramp_up_w
                yield number, "ramp down", before_w[1] - got_w - unit.ramp_down_w
        elif got_w is not None:
            yield number, "power while off", abs(got_w) + abs(reserve_w)
            if was_on and before_w:
                yield number, "power before a stop", before_w[1] + held_w - unit.stop_w
        was_on, before_w, held_w = is_on, None if got_w is None else (got_w, got_w), reserve_w


def day_of_unit(
    region: RegionHistory,
    intervals: Sequence[Interval],
    unit: Unit,
    on: Sequence[bool],
    metered_wh: Mapping[tuple[Interval, str], int],
    *,
    is_priced: bool = False,
    wanted: Sequence[Directive] = (),
) -> tuple[int, int, bool]:
    """Return a unit's cost and revenue in micro-units, and whether it has delivered enough.

    If the plan `is_priced`, its intervals may be longer, the schedules say when the unit ran, and positions count.
    `wanted` says what the unit was to do in each of the `intervals`, after the operator's instructions.
    """
    hours = Fraction(intervals[0].duration_s, _HOUR_S)
    parts = len(intervals) // len(on)
    wanted = wanted or [Directive(is_on) for is_on in on for _ in range(parts)]
    billed, ran = _operation(region, intervals, unit, wanted, metered_wh, parts, is_priced)
    rows = billed.values()
    cost = round(sum(row.cost_per_h for row in rows) * hours) + _switching_micro(unit, ran, parts)
    revenue = round(sum(row.power_w * row.price for row in rows) * hours / _MILLION) + sum(row.earned for row in rows)
    delivered_wh = sum(min(Fraction(row.metered_wh), row.power_w * hours) for row in rows)
    return cost, revenue, delivered_wh >= _DELIVERED * sum(row.power_w for row in rows) * hours


def standby_offers(region: RegionHistory, day: PlannedDay, unit: Unit) -> dict[int, int]:
    """Return the offered price of a unit in each interval in which it was on standby, by the interval's number."""
    planned = day.planned
    if not (planned.priced and day.rules.has(Rule.CALLS_INSTRUCT)):
        return {}
    orders = [order for order in day.instructions if order.resource == unit.name]
    planned_on = planned.plan.units[planned.names.index(unit.name)].on
    prices = {}
    for number, interval in enumerate(planned.intervals_of(region.parameters.duration_s)):
        period = number * interval.duration_s // planned.assets.duration_s
        offer = region.offers.get(interval, {}).get(unit.name)
        steps = [step for step in offer.steps if step.width_w] if offer and not offer.fixed_w else []
        is_free = not (planned_on[period] or any(order.start_s <= interval.start_s < order.end_s for order in orders))
        if is_free and steps and (output := unit.output(period)) and steps[0].width_w >= output.min_w:
            prices[number] = steps[0].price_micro_per_mwh
    return prices


def own_loss_micro(
    region: RegionHistory,
    planned: DayPlan,
    unit: Unit,
    wanted: Sequence[Directive],
    metered_wh: Mapping[tuple[Interval, str], int],
    suspension_instructs: bool,
    standby: Mapping[int, int],
    has_pricing_run: bool,
) -> int:
    """Return what a unit has lost in a day by not following the market. `standby` is from `standby_offers`."""
    intervals = planned.intervals_of(region.parameters.duration_s)
    hours = Fraction(intervals[0].duration_s, _HOUR_S)
    parts = len(intervals) // planned.assets.count
    place = planned.names.index(unit.name)
    plan = planned.plan.units[place]
    sold_at = dict(planned.priced.prices)[planned.priced.positions[place].site] if planned.priced else ()
    billed, ran = _operation(region, intervals, unit, wanted, metered_wh, parts, bool(sold_at))
    wanted = _with_calls(unit, planned.assets.duration_s, parts, wanted, billed, standby)
    stays_on = [directive.on and plan.on[number // parts] for number, directive in enumerate(wanted)]
    was_on = {-1: unit.before.on} | {number: wanted[number].on and bool(row.output) for number, row in billed.items()}
    desired_range_w = {-1: unit.before.power_w}
    loss = max(0, _switching_micro(unit, ran, parts) - _switching_micro(unit, [order.on for order in wanted], parts))
    for number, row in billed.items():
        margin = round((row.power_w * row.price / _MILLION - row.cost_per_h) * hours) + row.earned
        if row.output is None or not wanted[number].on:
            loss += max(0, -margin) * ran[number]
            continue
        ceilings_w = [at_w for at_w in (plan.power_w[number // parts], wanted[number].setpoint_w) if at_w is not None]
        if suspension_instructs and region.schedules[intervals[number]].suspension is not None:
            ceilings_w.append(max(row.power_w, row.output.min_w))
        floors_w = [*ceilings_w, row.output.min_w]
        if not was_on.get(number - 1, True):
            ceilings_w.append(unit.start_w)
        elif before_w := desired_range_w.get(number - 1):
            floors_w.append(before_w[1] - unit.ramp_down_w // parts)
            ceilings_w.append(before_w[0] + unit.ramp_up_w // parts)
        if not all(later := stays_on[number + 1 :]):
            ceilings_w.append(unit.stop_w + later.index(False) * (unit.ramp_down_w // parts))
        target_w = sorted((min(ceilings_w), row.power_w, max(floors_w)))[1]
        desired_w, lost_per_h = _towards(row, row.output, target_w, sold_at[number // parts] if sold_at else None)
        desired_range_w[number] = desired_w, desired_w
        ignored_w = min(floor(row.output.min_w * MISS_SHARE), MOST_MISS_W) if has_pricing_run else 0
        if row.power_w < max(row.output.min_w - ignored_w, min(desired_w, 1)) and not (ran[number] and row.price < 0):
            per_h = desired_w * row.price / _MILLION - _cost_per_h(row.output, desired_w, is_endless=bool(sold_at))
            at_desired = round(per_h * hours) + row.earned + row.forgone
            loss += max(margin, at_desired, margin if number in standby else 0) - margin
        else:
            loss += round(lost_per_h * hours) + row.forgone
    return loss


class _Billed(NamedTuple):
    """A unit in an interval. Money is in micro-units, and `earned` is that of its position and its reserves.

    It has `forgone` the margin of the reserve that it could not deliver.
    """

    output: Output | None
    power_w: int
    price: Fraction
    metered_wh: int
    cost_per_h: int
    earned: int
    forgone: int


def _operation(
    region: RegionHistory,
    intervals: Sequence[Interval],
    unit: Unit,
    wanted: Sequence[Directive],
    metered_wh: Mapping[tuple[Interval, str], int],
    parts: int,
    is_priced: bool,
) -> tuple[dict[int, _Billed], list[bool]]:
    """Return a unit's billed intervals by their number, and whether it ran in each interval."""
    billed = {}
    ran = [directive.on for directive in wanted]
    for number, interval in enumerate(intervals):
        if (interval, unit.name) not in metered_wh:
            continue
        row = next(row for row in region.schedules[interval].schedule.rows if row.resource == unit.name)
        output = wanted[number].output or unit.output(number // parts)
        if is_priced:
            ran[number] = row.power_w != 0 or (wanted[number].on and not (output and output.min_w))
        lines = [line for line in region.day_ahead.settled.get(interval, ()) if line.resource == unit.name]
        billed[number] = _Billed(
            output,
            row.power_w,
            Fraction(row.price, PRICES_PER_MICRO),
            metered_wh[interval, unit.name],
            _cost_per_h(output, row.power_w, is_endless=is_priced) if ran[number] and output else 0,
            row.room_micro + sum(line.total - line.reserve_charge - line.reserve_cost for line in lines),
            sum(line.forgone_margin for line in lines),
        )
    return billed, ran


def _with_calls(
    unit: Unit,
    period_s: int,
    parts: int,
    wanted: Sequence[Directive],
    billed: Mapping[int, _Billed],
    standby: Mapping[int, int],
) -> list[Directive]:
    """Return the directives with the unit on from each call of the market, for as long as that call keeps it on."""
    on = {-1: unit.before.on} | {number: directive.on for number, directive in enumerate(wanted)}
    due = [number for number, directive in enumerate(wanted) if directive.on]
    hours = Fraction(max(unit.min_up * period_s, _HOUR_S), _HOUR_S)
    last_of_call: dict[int, int] = {}
    for number, row in billed.items():
        output = unit.output(number // parts)
        if on[number] or output is None or row.power_w <= 0:
            continue
        paid: int = floor(row.price)
        price = max(paid, standby.get(number, paid)) + _INDIFFERENT_MICRO_PER_MWH
        edges_w = [*accumulate((width_w for width_w, _ in output.steps), initial=output.min_w)]
        margin = max(at_w * price // _MILLION - _cost_per_h(output, at_w, is_endless=False) for at_w in edges_w)
        wait = min((later - number for later in due if later > number), default=inf)
        starts = not on[number - 1] and wait >= (unit.min_up + unit.min_down) * parts
        start_cost = min((micro for _, micro in unit.start_costs), default=0) * starts
        is_capped = price > MarketRules().price_cap_micro_per_mwh
        is_call = number in standby and (margin * hours >= start_cost or is_capped)
        if not is_call and number - 1 not in last_of_call:
            continue
        last = last_of_call.get(number - 1, number if on[number - 1] else number + unit.min_up * parts - 1)
        if is_call or margin >= 0 or any(cost <= price for _, cost in output.steps):
            ramping = ceil(Fraction(max(row.power_w - unit.stop_w, 0), max(unit.ramp_down_w // parts, 1)))
            last = max(last, number + 1 + ramping)
        if number <= last or wait < unit.min_down * parts:
            on[number] = True
            last_of_call[number] = last
    return [directive._replace(on=on[number]) for number, directive in enumerate(wanted)]


def _towards(row: _Billed, output: Output, target_w: int, sold_at: int | None) -> tuple[int, Fraction]:
    """Move from the schedule towards a power for as long as that pays. Return the power, and the gain per hour."""
    desired_w = max(row.power_w, output.min_w)
    gain = Fraction(0)
    edges_w = [*accumulate((width_w for width_w, _ in output.steps), initial=output.min_w)]
    if sold_at is not None:
        edges_w[-1] = max(edges_w[-1], row.power_w, target_w)
    for (low_w, high_w), (_, cost) in zip(pairwise(edges_w), output.steps, strict=True):
        more_w = min(max(target_w, low_w), high_w) - min(max(row.power_w, low_w), high_w)
        if more_w * (row.price - cost) > abs(more_w) * _INDIFFERENT_MICRO_PER_MWH:
            desired_w += more_w
            gain += more_w * (row.price - (cost if more_w < 0 or sold_at is None else min(cost, sold_at)))
    return desired_w, gain / _MILLION


def _switching_micro(unit: Unit, on: Sequence[bool], parts: int) -> int:
    before = replace(unit.before, intervals=unit.before.intervals * parts)
    cost = 0
    for was_on, _, lasted in spells(replace(unit, before=before), on)[:-1]:
        costs = [micro for least, micro in unit.start_costs if least <= max(lasted // parts, unit.start_costs[0][0])]
        cost += unit.stop_cost_micro if was_on else max(costs, default=0)
    return cost


def _cost_per_h(output: Output, power_w: int, *, is_endless: bool) -> int:
    """If the output `is_endless`, the price of its last step also applies beyond it."""
    edges_w = [*accumulate((width_w for width_w, _ in output.steps), initial=output.min_w)]
    edges_w[-1] = max(edges_w[-1], power_w * is_endless)
    used_w = (max(0, min(power_w, high_w) - low_w) for low_w, high_w in pairwise(edges_w))
    exact = sum(width_w * price for width_w, (_, price) in zip(used_w, output.steps, strict=True))
    return output.min_cost_micro_per_h + round(Fraction(exact, _MILLION))
