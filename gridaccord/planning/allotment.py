"""The share of the budgets that each unit has in each interval, and the offers that follow from that share.

A unit adds the shadow prices of its budgets to its offer. At these prices, it often ties with another unit, and the
market could choose either. So the unit asks a little less up to its planned power, and a little more above that power.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from itertools import pairwise
from math import ceil
from typing import NamedTuple

from actors.fleet.plan import PlannedStore
from coordinator.interval.statements.schedules import Curve
from coordinator.market.offers import MarketRules, Step
from coordinator.scheduling.costs import cost_micro_per_h
from coordinator.scheduling.model import Assets, Output, Unit, Worth
from coordinator.scheduling.programs.feasibility import is_possible
from gridaccord_base.copies import SharedByCopies
from gridaccord_base.diagnostics import Diagnostic
from topology.arrays import IntArray
from topology.series import SECONDS_PER_HOUR
from topology.units import W_PER_MW

_HELD_MICRO_PER_MWH = 500
"""This is less than a store asks for leaving its plan, so units and not stores absorb any deviation."""
_SLIVER_W = 4
"""These watts on both sides of the planned power have the exact price, which they set if the unit is marginal."""
_UNWANTED_PER_MWH = 1000
"""A unit that is to be off costs this much more for each MW of its size. So only a shortage starts it."""


class Outline(NamedTuple):
    """The units that run in an interval, and the energy that each store must have afterwards, with its water value."""

    running: frozenset[str]
    worths: Mapping[str, Worth]
    power_w: Mapping[str, int]
    """The power of the running units, if the program has their ramps."""


class Shares(NamedTuple):
    """The planned power and the mark-up of each unit in one interval.

    `co2_price_part` is the interval's term in the mean shadow price of CO2, or None without such a limit.
    """

    power_w: IntArray
    mark_up_micro_per_mwh: IntArray
    co2_price_part: float | None


class LastLevel(NamedTuple):
    """The energy with which a store in a budget ends, and the `shadow` among its costs in the last interval."""

    level_wh: int
    shadow_micro: int


@dataclass(frozen=True, eq=False)
class Allotment(SharedByCopies):
    """`shares` is by the start of the interval. `places` has the entry of each unit in them, by its resource."""

    places: Mapping[str, int]
    shares: Mapping[int, Shares]
    prices: tuple[float, ...]
    """The shadow price of each budget of the case. It is negative if the lower limit binds."""
    last_levels: Mapping[str, LastLevel] = field(default_factory=dict)
    firmness: float = 0.0
    """Leaving the planned power costs this further share of the mark-up."""
    outline: Mapping[int, Outline] = field(default_factory=dict)
    """With committed units: the course of the whole period, by the start of the interval."""
    gap_cost: float = 0.0
    """The most that another commitment could save within the budgets, beyond the gaps of the days."""
    warnings: tuple[Diagnostic, ...] = ()

    def between(self, start_s: int, end_s: int) -> Allotment:
        """Return the allotment of the intervals in this time."""
        shares = {time_s: own for time_s, own in self.shares.items() if start_s <= time_s < end_s}
        return replace(self, shares=shares, outline={time_s: self.outline[time_s] for time_s in shares if self.outline})

    def committed(self, assets: Assets, first_s: int, rules: MarketRules, *, is_ahead: bool) -> Assets:
        """Return the assets of a plan from this time on, whose units run as in the `outline` if they can."""
        if not self.outline:
            return assets
        numbers = range(assets.count)

        def steered(unit: Unit) -> Unit:
            is_on = [unit.name in self.outline[first_s + number * assets.duration_s].running for number in numbers]
            outputs = [*map(unit.output, numbers)]
            for number, output in enumerate(outputs):
                if output and not is_on[number]:
                    extra_micro = output.max_w * _UNWANTED_PER_MWH
                    outputs[number] = replace(output, min_cost_micro_per_h=output.min_cost_micro_per_h + extra_micro)
            # Ramps tie the end of a look-ahead to the later days, which the plan cannot see.
            last_w = self.outline[first_s + numbers[-1] * assets.duration_s].power_w.get(unit.name)
            if is_ahead and outputs[-1] and last_w is not None:
                outputs[-1] = _held_at(outputs[-1], last_w, rules)
            unit = replace(unit, outputs=tuple(outputs))
            forced = replace(unit, must_run_in=tuple(at for at in numbers if is_on[at] or at in unit.must_run_in))
            return forced if is_ahead or is_possible(forced, assets.count, assets.duration_s) else unit

        return replace(assets, units=tuple(map(steered, assets.units)))

    def in_parts(self, parts: int, duration_s: int) -> Allotment:
        """Return the allotment for real time, which divides each interval into `parts` of this duration."""
        shares = {
            start_s + part * duration_s: own._replace(co2_price_part=own.co2_price_part and own.co2_price_part / parts)
            for start_s, own in self.shares.items()
            for part in range(parts)
        }
        # The shadow is a cost per hour of the last interval, which is now shorter.
        levels = {name: LastLevel(level_wh, shadow * parts) for name, (level_wh, shadow) in self.last_levels.items()}
        return replace(self, shares=shares, last_levels=levels)

    def mark_up_micro(self, name: str, start_s: int) -> int:
        """Return the price per MWh that any resource adds to its offer in an interval."""
        return int(self.shares[start_s].mark_up_micro_per_mwh[self.places[name]]) if name in self.places else 0

    def offer(self, name: str, start_s: int, cost: Curve, rules: MarketRules) -> Curve:
        """Return the offer of any resource in an interval, given its offer without budgets."""
        if (place := self.places.get(name)) is None:
            return cost
        planned_w = self.shares[start_s].power_w.item(place)
        mark_up = self.mark_up_micro(name, start_s)
        held = _HELD_MICRO_PER_MWH + round(self.firmness * abs(mark_up))
        cap = rules.price_cap_micro_per_mwh
        steps = []
        left_w = cost.fixed_w
        for width_w, price in cost.steps:
            # No offer may exceed the cap. So a unit withholds power that is dearer and not planned.
            right_w = left_w + width_w if price + mark_up <= cap else min(left_w + width_w, planned_w)
            inner_w = (min(max(planned_w + side * _SLIVER_W, left_w), right_w) for side in (-1, 1))
            for side, (low_w, high_w) in enumerate(pairwise((left_w, *inner_w, right_w)), start=-1):
                if high_w > low_w:
                    steps.append(Step(high_w - low_w, rules.capped(price + mark_up + side * held)))
            left_w += width_w
        beyond_plan_w = abs(cost.fixed_w - planned_w) - abs(planned_w)
        fixed_micro_per_h = (rules.capped(mark_up) * cost.fixed_w + min(held, cap) * beyond_plan_w) // W_PER_MW
        return Curve(cost.fixed_w, tuple(steps), cost.fixed_cost_micro_per_h + fixed_micro_per_h)

    def limited(self, store: PlannedStore, count: int, duration_s: int) -> PlannedStore:
        """Return a store that ends all `count` intervals with its planned energy, if that counts in a budget."""
        if store.name not in self.last_levels:
            return store
        level_wh, shadow_micro = self.last_levels[store.name]
        leeway_wh = ceil(_SLIVER_W * duration_s / SECONDS_PER_HOUR)
        *limits, last = (replace(store.limits_in(number), is_sealed=True) for number in range(count))
        least_wh = max(last.least_wh, level_wh - leeway_wh)
        last = replace(last, least_wh=least_wh, costs=last.costs._replace(shadow=shadow_micro))
        return replace(store, limits=(*limits, last)).ending_below(max(level_wh + leeway_wh, least_wh), count)


def _held_at(output: Output, power_w: int, rules: MarketRules) -> Output:
    """Return an output with the same cost at this power. Less power has the price floor, and more the price cap."""
    power_w = min(max(power_w, output.min_w), output.max_w)
    steps = (
        (power_w - output.min_w, rules.price_floor_micro_per_mwh),
        (output.max_w - power_w, rules.price_cap_micro_per_mwh),
    )
    held = Output(output.min_w, tuple(step for step in steps if step[0]))
    return replace(held, min_cost_micro_per_h=cost_micro_per_h(output, power_w) - cost_micro_per_h(held, power_w))
