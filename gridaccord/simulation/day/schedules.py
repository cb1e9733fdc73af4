"""What a plan says about each unit, and the offers that it leads the market to expect."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from coordinator.commitment import unit_steps
from coordinator.commitment.bands import Band, own_limits, within
from coordinator.commitment.costs import cost_micro_per_h, switches
from coordinator.commitment.disclosure import disclosed_order
from coordinator.commitment.horizon import joined
from coordinator.commitment.model import MILLION, Output, State, Unit, UnitPlan
from coordinator.market.offers import MarketRules, Offer
from gridaccord.scenario.cases import MarketInterval
from gridaccord.scenario.day_ahead.planning import PlannedDay


class Expected(NamedTuple):
    """A period: its forecast with the known outages, and the offers of all resources but stores."""

    interval: MarketInterval
    offers: list[Offer]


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

    def standby_output(self, period: int, rules: MarketRules, *, keeps_plan: bool = False) -> Output:
        """Return the power with which an idle unit could start in a period, from 0 W on at its `standby_price`."""
        unit = self.unit
        output = unit.output(period) or Output(0)
        high_w = min(output.max_w, unit.start_w)
        since = max((number for number, _ in switches(unit, self.on[:period])), default=-unit.before.intervals)
        state = State(self.on[period - 1] if period else unit.before.on, period - since)
        if high_w < max(output.min_w, 1) or not unit_steps.may_be_on(unit, state, period):
            return Output(0)
        average = cost_micro_per_h(output, high_w) * MILLION // high_w
        return Output(0, ((high_w, standby_price(average, rules, keeps_plan=keeps_plan)),))


def standby_price(average_micro_per_mwh: int, rules: MarketRules, *, keeps_plan: bool) -> int:
    """Return the price from which an idle unit is expected to start: its average cost, or that of a shortage."""
    # The average cost hides that a start needs a whole minimum. The plan has weighed that minimum, so a market that
    # keeps its plan starts further units only in a shortage.
    return rules.price_cap_micro_per_mwh if keeps_plan else rules.capped(average_micro_per_mwh)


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
    return (low_w + unit.ramp_up_w if low_w > last.min_w else high_w - unit.ramp_down_w,)
