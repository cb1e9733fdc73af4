"""Computes a unit's spells, broken limits, cost and revenue, by the rules in the documentation.

To keep the verification independent, this module reuses none of the validators' arithmetic.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from fractions import Fraction
from itertools import accumulate, groupby, pairwise

from coordinator.commitment.model import Output, Unit, UnitPlan
from coordinator.interval.statements.topics import Interval
from gridaccord.results.checks.bill_rules import PRICES_PER_MICRO
from gridaccord.results.region_history import RegionHistory

_MILLION, _HOUR_S = 10**6, 3600
_DELIVERED = Fraction(9, 10)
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
) -> tuple[int, int, bool]:
    """Return a unit's cost and revenue in micro-units, and whether it has delivered enough.

    If the plan `is_priced`, its intervals may be longer, the schedules say when the unit ran, and positions count.
    """
    hours, parts = Fraction(intervals[0].duration_s, _HOUR_S), len(intervals) // len(on)
    ran, per_h, revenue, earned = [is_on for is_on in on for _ in range(parts)], 0, Fraction(0), 0
    scheduled_wh = delivered_wh = Fraction(0)
    for number, interval in enumerate(intervals):
        if (interval, unit.name) in metered_wh:
            row = next(row for row in region.schedules[interval].schedule.rows if row.resource == unit.name)
            output = unit.output(number // parts)
            if is_priced:
                ran[number] = row.power_w != 0 or (ran[number] and not (output and output.min_w))
            per_h += _cost_per_h(output, row.power_w, is_endless=is_priced) if ran[number] and output else 0
            revenue += row.power_w * hours / _MILLION * row.price / PRICES_PER_MICRO
            for line in (line for line in region.day_ahead.settled.get(interval, ()) if line.resource == unit.name):
                earned += line.day_ahead + line.bought_back + line.reserve - line.reserve_cost
            scheduled_wh += row.power_w * hours
            delivered_wh += min(Fraction(metered_wh[interval, unit.name]), row.power_w * hours)
    cost, before = round(per_h * hours), replace(unit.before, intervals=unit.before.intervals * parts)
    for was_on, _, lasted in spells(replace(unit, before=before), ran)[:-1]:
        costs = [micro for least, micro in unit.start_costs if least <= max(lasted // parts, unit.start_costs[0][0])]
        cost += unit.stop_cost_micro if was_on else max(costs, default=0)
    return cost, round(revenue) + earned, delivered_wh >= _DELIVERED * scheduled_wh


def _cost_per_h(output: Output, power_w: int, *, is_endless: bool) -> int:
    """If the output `is_endless`, the price of its last step also applies beyond it."""
    edges_w = [*accumulate((width_w for width_w, _ in output.steps), initial=output.min_w)]
    edges_w[-1] = max(edges_w[-1], power_w * is_endless)
    used_w = (max(0, min(power_w, high_w) - low_w) for low_w, high_w in pairwise(edges_w))
    exact = sum(width_w * price for width_w, (_, price) in zip(used_w, output.steps, strict=True))
    return output.min_cost_micro_per_h + round(Fraction(exact, _MILLION))
