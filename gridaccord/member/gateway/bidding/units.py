"""The offer of a unit that is switched on and off, or has ramps. The `RunningUnit` of studies makes it.

A study clears each interval on trial to see whether units must leave their plans. A gateway cannot, because the other
offers are sealed. It offers that power at a price beyond the day-ahead price instead, and so lets the market decide.
"""

from __future__ import annotations

from dataclasses import replace
from typing import NamedTuple

from actors.fleet.bidders import ANCHOR_W, as_curve, as_output
from actors.fleet.plan import Position
from actors.fleet.production import per_mwh
from actors.fleet.store_offers import HELD_MICRO_PER_MWH, USUAL_RULES
from coordinator.extensions.day_ahead.books import Instruction, Models
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.topics import Interval
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import Step
from coordinator.scheduling import unit_steps
from coordinator.scheduling.bands import Band, within
from coordinator.scheduling.model import Output, State, Unit, UnitPlan
from gridaccord.member.gateway.bidding.market import DAY_S, Market, is_usual, period_of
from gridaccord.simulation.two_settlement.operating import RunningUnit
from gridaccord.simulation.two_settlement.schedules import Schedule, next_power_w

ROUNDING_W = USUAL_RULES.tolerance_w
_LONGEST_S = 7 * DAY_S
_BEYOND_MICRO_PER_MWH = 2 * HELD_MICRO_PER_MWH
"""Reserve is called before any unit leaves its plan."""


class Bid(NamedTuple):
    """The offer of a resource without a strategy, and the true `cost` from which a strategy makes its own."""

    offer: Curve
    cost: Curve


class PlannedUnit:
    """A unit before the gate of one interval. `output` is what it can produce then, if it can run."""

    def __init__(self, market: Market, models: Models, output: Output | None, sold: Position | None) -> None:
        (self._unit,) = models.assets.units
        self._market = market
        self._name = self._unit.name
        self._sold = sold
        self._period_s = models.assets.duration_s
        self._parts = max(self._period_s // market.interval.duration_s, 1)
        self._running = RunningUnit(0, market.interval.duration_s, self._parts, is_fast_start=False)
        self._instructions: dict[int, Instruction] = {}
        if self._sold and (day := market.day_of(self._name)):
            self._place = (market.interval.start_s - models.day.start_s) // market.interval.duration_s
            self._read_instructions(models.day)
            prices = [price << PRICE_BITS for price in day.prices[day.sold[self._name].site]]
            self._begin(day.unit_plans[self._name], prices, output)
        else:
            self._place = 0
            has_to_run = self._unit.has_to_run(period_of(models, market.interval.start_s))
            self._unit = replace(self._unit, outputs=(output,), must_run=has_to_run, must_run_in=())
            latest = market.latest(self._name)
            self._begin(UnitPlan((False,), (0,), (0,)), [latest.price if latest else 0], output)

    def _read_instructions(self, day: Interval) -> None:
        duration_s = self._market.interval.duration_s
        for instruction in self._market.day_ahead.instructions(day):
            if instruction.resource == self._name:
                for start_s in range(instruction.start_s, instruction.end_s, duration_s):
                    self._instructions[(start_s - day.start_s) // duration_s] = instruction

    def _begin(self, plan: UnitPlan, prices: list[int], output: Output | None) -> None:
        running = self._running
        instruction = self._instructions.get(self._place)
        self._output = (instruction.output if instruction else None) or output
        model = unit_steps.in_parts(
            replace(self._unit, outputs=(self._output,)), self._period_s, self._market.interval.duration_s
        )
        running.begin_day(0, model, plan, is_continued=False)
        running.follow(self._schedule(plan), 0)
        instructed_on = {place: instruction.on for place, instruction in self._instructions.items()}
        running.go_to(self._place, self._state(model), instructed_on)
        places = range(self._place, len(prices) * self._parts)
        running.bidder.course.positions.update(
            {place: Position(0, prices[place // self._parts], 0) for place in places}
        )
        if self._sold:
            running.bidder.course.positions[self._place] = self._sold

    def _schedule(self, plan: UnitPlan) -> Schedule:
        """Return the plan, followed by the next day's plan or by the first power of its own look-ahead."""
        day = self._market.day_of(self._name) if self._sold else None
        following = self._market.day_at(day.planned.day.end_s) if day else None
        if following and (later := following.unit_plans.get(self._name)):
            return Schedule(self._unit, "", plan.on + later.on, plan.power_w + later.power_w)
        return Schedule(self._unit, "", plan.on + plan.on[-1:], plan.power_w + next_power_w(self._unit, plan))

    def _state(self, model: Unit) -> State:
        """Return the state in which the schedules so far leave the unit."""
        market = self._market
        if market.last_scheduled is None and not self._place:
            return model.before
        previous = market.shifted(-1)
        is_on = self._was_on(previous)
        power_w = max(market.power_w(self._name, previous), self._output.min_w if self._output else 0)
        lasted = unit_steps.memory(model)
        for count, interval in enumerate(market.earlier(min(lasted * previous.duration_s, _LONGEST_S))):
            if market.region.is_settled(interval):
                break
            if self._was_on(interval) != is_on:
                lasted = count
                break
            if interval.start_s == market.parameters.opens_s and count + 1 == self._place:
                lasted = self._place + model.before.intervals * (model.before.on == is_on)
        return State(is_on, lasted, (power_w, power_w) if is_on else None)

    def _was_on(self, interval: Interval) -> bool:
        """A unit without a minimum may be on without power."""
        if self._market.power_w(self._name, interval) > ROUNDING_W:
            return True
        if self._output is None or self._output.min_w:
            return False
        day = self._market.day_at(interval.start_s)
        plan = day.unit_plans.get(self._name) if day else None
        return plan.on[day.period(interval.start_s)] if day and plan else self._unit.must_run

    def bid(self, *, stands_by: bool) -> Bid:
        """Return the offer. A unit that `stands_by` may be called although its plan leaves it off."""
        running = self._running
        place = self._place
        running.open(0 if self._sold and (self._parts > 1 or not self._sold.held) else None)
        instruction = self._instructions.get(place)
        if instruction and (not instruction.on or instruction.setpoint_w is not None):
            return self._instructed(instruction)
        if self._is_still_needed or (running.is_on and not self._sold):
            running.switch(True, is_released=True)
        cost = running.bidder.cost(place)
        if not (running.is_on or (stands_by and running.may_switch)):
            return Bid(cost, cost)
        offer = running.bidder.offer(place) if running.is_on else cost
        standby = None if running.is_on else running.expected_offer(USUAL_RULES)
        running.switch(True, is_released=True)
        reach = running.bidder.cost(place)
        if standby is not None:
            reach = as_curve(within(as_output(standby), Band(0, reach.highest_w)))
        if self._sold is None:
            return Bid(reach, reach)
        return Bid(_extended(offer, reach, self._sold.price >> PRICE_BITS), cost)

    def _instructed(self, instruction: Instruction) -> Bid:
        """Stop the unit or hold it at a setpoint, as fast as its ramps and minimum times allow."""
        running = self._running
        running.switch(running.is_on and (instruction.on or not running.may_be_off), is_released=True)
        reach = running.bidder.cost(self._place)
        power_w = min(max((instruction.setpoint_w or 0) * instruction.on, reach.fixed_w), reach.highest_w)
        curve = as_curve(within(as_output(reach), Band(power_w, power_w)))
        return Bid(curve, curve)

    @property
    def _is_still_needed(self) -> bool:
        """Whether a unit runs without a plan, and the last market wanted it for more than its fixed minimum."""
        running = self._running
        latest = self._market.latest(self._name)
        if latest is None or self._output is None or not running.state.on or running.is_wanted(self._place):
            return False
        if not unit_steps.may_be_on(running.model, running.state, self._place):
            return False
        was_planned = self._market.planned_w(self._name, self._market.shifted(-1).start_s)
        if self._sold and (was_planned or latest.price <= self._sold.price):
            return False
        was_called = latest.price > 0 and abs(latest.power_w - self._output.min_w) > ANCHOR_W
        return was_called or running.gains_by_running(per_mwh(latest.price))


def _extended(offer: Curve, reach: Curve, price_micro_per_mwh: int) -> Curve:
    """Add the rest of a unit's reach to its offer, so that it is taken last, and not at the day-ahead price."""
    below = within(as_output(reach), Band(reach.fixed_w, offer.fixed_w))
    above = within(as_output(reach), Band(offer.highest_w, reach.highest_w))
    # A plan that expected a shortage is no reason to ask for the price cap.
    prices = [price_micro_per_mwh if is_usual(price_micro_per_mwh) else 0, *(price for _, price in offer.steps)]
    lowest = max(min(prices) - _BEYOND_MICRO_PER_MWH, USUAL_RULES.price_floor_micro_per_mwh)
    highest = min(max(prices) + _BEYOND_MICRO_PER_MWH, USUAL_RULES.price_cap_micro_per_mwh)
    steps = (
        *(Step(width_w, min(price, lowest)) for width_w, price in below.steps),
        *offer.steps,
        *(Step(width_w, max(price, highest)) for width_w, price in above.steps),
    )
    return replace(reach if below.steps else offer, steps=steps)
