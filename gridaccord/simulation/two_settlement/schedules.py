"""What a plan says about each unit, and the offers that it leads the market to expect."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from coordinator.market.offers import MarketRules, Offer
from coordinator.scheduling import unit_steps
from coordinator.scheduling.bands import Band, own_limits, within
from coordinator.scheduling.costs import cost_micro_per_h, start_cost_micro, switches
from coordinator.scheduling.disclosure import disclosed_order
from coordinator.scheduling.horizon import joined
from coordinator.scheduling.model import MILLION, Output, State, Unit, UnitPlan
from gridaccord.planning.schedules.planning import PlannedDay
from gridaccord.scenario.cases import MarketInterval
from gridaccord.scenario.shares import Responding


class Standby(NamedTuple):
    """An idle unit that may run: its output, the cost of its start and stop, and its minimum up time in periods."""

    output: Output
    switching_cost_micro: int
    min_up: int

    @staticmethod
    def of(unit: Unit, state: State, output: Output, min_up: int) -> Standby:
        """Return the terms of a unit after this state. A unit that only puts off its stop needs no start."""
        if state.on:
            return Standby(output, 0, 1)
        return Standby(output, start_cost_micro(unit, state.intervals) + unit.stop_cost_micro, min_up)

    def relaxed(self, rules: MarketRules) -> Output:
        """Return the output from 0 W on, at the average cost of full power."""
        high_w = self.output.max_w
        average = cost_micro_per_h(self.output, high_w) * MILLION // high_w
        return Output(0, ((high_w, rules.capped(average)),))


class Expected(NamedTuple):
    """A period: its forecast with the known outages, and the offers of all resources but stores.

    Of the planned units, those that are `idle` but may start offer any power at their average cost.
    """

    interval: MarketInterval
    offers: list[Offer]
    running: set[str]
    idle: Mapping[str, Standby]
    responding: Responding = Responding()


class Schedule(NamedTuple):
    """A unit in the periods of a plan. `unit` and `on` include the look-ahead, and `power_w` at most its start."""

    unit: Unit
    site: str
    on: tuple[bool, ...]
    power_w: Sequence[int]

    def target_w(self, place: int, parts: int) -> int | None:
        """Return the planned power in an interval of real time, on a straight line between the middles of periods.

        `place` counts these intervals from the start of the plan. None means that the plan does not tell.
        """
        period, part = divmod(place, parts)
        offset = (part + 0.5) / parts - 0.5
        neighbour = period + (offset > 0) - (offset < 0)
        if not self._has_power(period):
            return None
        neighbour = neighbour if self._has_power(neighbour) else period
        return round(self.power_w[period] + abs(offset) * (self.power_w[neighbour] - self.power_w[period]))

    def _has_power(self, period: int) -> bool:
        return 0 <= period < len(self.power_w) and self.on[period]

    def running_output(self, period: int) -> Output:
        """Return what the unit can reach in a period in which it runs, if it keeps to the plan before."""
        unit = self.unit
        low_w, high_w = own_limits(unit, self.on, period)
        if 0 < period <= len(self.power_w) and self.on[period - 1]:
            last_w = self.power_w[period - 1]
            reach = unit_steps.ramped((last_w, last_w), unit.ramp_up_w, unit.ramp_down_w)
            low_w = max(low_w, min(reach.low_w, high_w))
            high_w = min(high_w, reach.high_w)
        return within(unit.output(period) or Output(0), Band(low_w, max(high_w, low_w)))

    def standby(self, period: int) -> Standby | None:
        """Return the terms on which an idle unit could run in a period, or None if it cannot."""
        unit = self.unit
        output = unit.output(period) or Output(0)
        high_w = min(output.max_w, unit.start_w)
        since = max((number for number, _ in switches(unit, self.on[:period])), default=-unit.before.intervals)
        state = State(self.on[period - 1] if period else unit.before.on, period - since)
        if high_w < max(output.min_w, 1) or not unit_steps.may_be_on(unit, state, period):
            return None
        return Standby.of(unit, state, within(output, Band(output.min_w, high_w)), unit.min_up)


def schedules(day: PlannedDay) -> Iterator[Schedule]:
    """Yield the schedule of each planned unit."""
    for region, inputs in day.inputs.items():
        planned = day.stage.planned[region]
        decision = next(decision for decision in planned.turn.decisions if decision.region == region)
        on = dict(zip(disclosed_order(inputs), decision.on, strict=False))
        assets = joined(inputs.assets, inputs.ahead.assets) if inputs.ahead else inputs.assets
        for unit, plan in zip(assets.units, planned.plan.units, strict=True):
            yield Schedule(unit, inputs.site_of[unit.name], on[unit.name], plan.power_w + next_power_w(unit, plan))


def next_power_w(unit: Unit, plan: UnitPlan) -> tuple[int, ...]:
    """Return the first power of the look-ahead, if it limits the range in which the day ends."""
    last = unit.output(len(plan.on) - 1)
    if plan.end_w is None or last is None:
        return ()
    low_w, high_w = plan.end_w
    power_w = plan.power_w[-1]
    # Each side of the range is half of the ramp that the plan leaves unused. Reserve narrows only the lower side.
    if high_w < last.max_w:
        rise_w = 2 * (high_w - power_w) - unit.ramp_down_w
    else:
        rise_w = unit.ramp_up_w - 2 * (power_w - low_w)
    return (power_w + min(max(rise_w, -unit.ramp_down_w), unit.ramp_up_w),)
