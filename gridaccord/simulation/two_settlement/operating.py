"""The units of a day-ahead plan in real time: when a unit runs, and what power each of them can have.

`number` counts the intervals of the simulation, and `place` those of the day. Both have the length of real time.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace

from actors.fleet.bidders import ANCHOR_W, Committed, as_curve, as_output, held
from actors.fleet.minimums import NOTHING, is_withheld, narrowed
from actors.fleet.plan import Course, Position
from coordinator.interval.statements.schedules import Curve
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MarketRules, Step
from coordinator.scheduling import unit_steps
from coordinator.scheduling.bands import Band, within
from coordinator.scheduling.costs import start_cost_micro
from coordinator.scheduling.model import MILLION, SECONDS_PER_HOUR, Output, State, Unit, UnitPlan
from gridaccord.planning.schedules.actual import RAMP_TOLERANCE_W
from gridaccord.simulation.two_settlement.schedules import Schedule, Standby
from topology.grid import UnitRules

_FAST_START_H = 3.0
_RAMP_ROOM_W = 1000
"""Corridors, starts and stops leave this much of a ramp unused if they can, so that some unit is marginal."""


def is_fast_start(rules: UnitRules) -> bool:
    """Return whether a unit may start in real time just to save money."""
    return max(rules.min_up_h, rules.min_down_h) <= _FAST_START_H if rules.quick is None else rules.quick


class RunningUnit:
    """A unit that starts and stops as scheduled, as far as its real state allows, unless it is told to `switch`.

    `model` has the actual limits of the whole day. Decisions use only those of the next interval.
    If the unit has a strategy, `as_offered` turns its cost in that interval into its offer.
    """

    def __init__(self, site: int, duration_s: int, parts: int, *, is_fast_start: bool) -> None:
        """A period of the plans has `parts` intervals."""
        self.site = site
        self._duration_s = duration_s
        self._parts = parts
        self.is_fast_start = is_fast_start
        self._curves: dict[int, Curve] = {}
        self._on: list[bool] = []
        self.bidder = Committed(self._curves, Course())
        self.as_offered: Callable[[Curve], Curve] | None = None
        self.is_on = False
        self.may_start = True
        """False if a new plan has refused further starts in the next interval."""
        self._transition = 0
        """1 if the unit is on its way up to its minimum in the next interval, and -1 if on its way down from it."""
        self.last_transition = 0

    def begin_day(self, first: int, model: Unit, sold: UnitPlan, *, is_continued: bool) -> None:
        """`model` describes the intervals of real time, from the one with the number `first` on."""
        self.state: State = self.state if is_continued else model.before
        if not is_continued and self._parts > 1 and self.state.power_w and sold.on[0]:
            # The case gives the power a whole period earlier, so the unit has had time to reach its position.
            self.state = replace(self.state, power_w=(sold.power_w[0], sold.power_w[0]))
        self.model = replace(model, before=self.state)
        self._first = first
        self._sold_on = sold.on
        self._wanted: list[bool] = []
        self._on = []
        self._power_w: list[int] = []
        self.bidder.last_w = self.state.power_w[0] if self.state.power_w else None
        before_w = self.bidder.course.before_w if first else self.bidder.last_w
        ramps_w = (model.ramp_up_w, model.ramp_down_w)
        self.bidder.course = replace(self.bidder.course, ramps_w=ramps_w, before_w=before_w)

    def follow(self, schedule: Schedule, first: int) -> None:
        """Take a schedule that begins with the interval of this number."""
        self._schedule = schedule
        self._scheduled_from = first - self._first
        self._runs_for_free = unit_steps.runs_for_free(schedule.unit)
        wanted = [is_on or self._runs_for_free for is_on in schedule.on for _ in range(self._parts)]
        self._wanted[self._scheduled_from :] = wanted

    def go_to(self, place: int, state: State, instructed_on: Mapping[int, bool]) -> None:
        """Skip to a place of the day, in a real state. An operator's instructions, by place, replace the schedule."""
        self.state = state
        self.bidder.last_w = state.power_w[0] if state.power_w else None
        self._on = [False] * place
        self._power_w = [0] * place
        self._wanted = [instructed_on.get(number, is_on) for number, is_on in enumerate(self._wanted)]

    def is_wanted(self, place: int) -> bool:
        """Return whether the schedule or the unit's rules ask it to run at a place of the day."""
        return self._wanted[place] or self.model.has_to_run(place)

    @property
    def _place(self) -> int:
        return len(self._on)

    @property
    def position(self) -> Position:
        """What the unit has sold for the next interval."""
        return self.bidder.course.positions[self._first + self._place]

    @property
    def state_in_periods(self) -> State:
        """The state for a plan that begins with the present period."""
        return replace(self.state, intervals=max((self.state.intervals - self._place % self._parts) // self._parts, 1))

    @property
    def operated(self) -> UnitPlan:
        """When the unit has run in this day, and at what power."""
        return UnitPlan(tuple(self._on), tuple(self._power_w), (0,) * len(self._on))

    @property
    def starts_unplanned(self) -> bool:
        """Whether the unit starts although the day-ahead plan leaves it off."""
        is_due = self._sold_on[self._place // self._parts] or self._runs_for_free or self.model.has_to_run(self._place)
        return self.is_on and not self.state.on and not is_due

    @property
    def starts_beyond_schedule(self) -> bool:
        """True if the unit starts although its latest schedule leaves it off."""
        return self.is_on and not self.state.on and not self.is_wanted(self._place)

    def open(self, error_w: int | None) -> None:
        """Decide about the next interval without regard to its prices.

        Given the system's forecast error, the unit keeps to a corridor from which it can follow its schedule.
        """
        place = self._place
        if self.as_offered:
            running = as_curve(self._output(is_released=True)) if self._may_be_on else NOTHING
            self.bidder.course.running[self._first + place] = running
        self._corridor_w = None if error_w is None else self._corridor(error_w)
        if self.is_wanted(place):
            self.switch(self._may_be_on)
        else:
            runs_unplanned = (
                self.is_fast_start and place > 0 and not self._wanted[place - 1] and not self.last_transition
            )
            self.switch(self.state.on and self._may_be_on and (runs_unplanned or not self._may_pause))

    def switch(self, is_on: bool, *, is_released: bool = False) -> None:
        """Let the unit run in the next interval, or not. One that `is_released` takes no heed of its later schedule."""
        number = self._first + self._place
        self.is_on = is_on
        self._is_released = is_released
        self._transition = 0
        self._curves[number] = as_curve(self._output(is_released=is_released)) if is_on else NOTHING
        corridor_w = self._corridor_w if is_on and not is_released else None
        if corridor_w != self.position.corridor_w:
            self.bidder.course.positions[number] = replace(self.position, corridor_w=corridor_w)

    def anchor(self) -> None:
        """Let the unit keep the day-ahead price in the next interval."""
        self.bidder.course.positions[self._first + self._place] = replace(self.position, anchors=True)

    @property
    def is_overdue(self) -> bool:
        """Whether a start or stop has begun earlier, or has been put off for half a period."""
        if not self.may_take_longer:
            return False
        earlier = max(self._place - self._parts // 2, 0)
        was_needed = (
            self.is_fast_start and max(self._power_w[earlier:], default=0) > self._output().min_w + _RAMP_ROOM_W
        )
        return bool(self.last_transition) or (not was_needed and self._wanted[earlier] == self.is_on)

    @property
    def may_take_longer(self) -> bool:
        """Whether the unit is starting or stopping, and may spread that over intervals shorter than a period."""
        if self._parts == 1 or self._transition:
            return False
        return self._may_be_on and (self.is_on != self.state.on or (self.is_on and self.last_transition > 0))

    def take_longer(self, imbalance_w: int) -> None:
        """Run below the minimum: a starting unit by about the system's surplus, a stopping one with its shortage."""
        output = self._output()
        is_starting = self.is_on
        power_w = output.min_w - imbalance_w - _RAMP_ROOM_W if is_starting else imbalance_w + _RAMP_ROOM_W
        if 0 < power_w < output.min_w:
            self.switch(True, is_released=True)
            self._curves[self._first + self._place] = Curve(power_w, (), output.min_cost_micro_per_h)
            self._transition = 1 if is_starting else -1

    @property
    def later_surplus_w(self) -> int:
        """The sum of the later powers that a start leaves without a taker. With positions, a new plan weighs these."""
        return 0

    def beyond_ramp_w(self, *, is_upward: bool) -> int:
        """Return the power that the unit cannot reach in the next interval, but later."""
        limits = self._curves[self._first + self._place]
        reach = self.bidder.cost(self._first + self._place)
        return limits.highest_w - reach.highest_w if is_upward else reach.fixed_w - limits.fixed_w

    @property
    def is_restricted(self) -> bool:
        """Whether the unit offers less than it can reach, for the sake of its later schedule."""
        if not self.is_on or self._is_released:
            return False
        return self._corridor_w is not None or self._output() != self._output(is_released=True)

    @property
    def may_switch(self) -> bool:
        """Whether the unit may do the opposite of `is_on` in the next interval."""
        if self._transition or not (self.is_on or self.state.on or self.may_start or self.is_wanted(self._place)):
            return False
        return self._may_pause if self.is_on else self._may_be_on and not self._is_withheld

    @property
    def _is_withheld(self) -> bool:
        if self.as_offered is None:
            return False
        cost = as_curve(self._output())
        return is_withheld(self.as_offered(cost), cost)

    def stop_if_withheld(self) -> None:
        """Stop a unit that offers nothing, unless its schedule or its rules keep it running."""
        if self.as_offered and self.is_on and not self.is_wanted(self._place) and self.may_switch and self._is_withheld:
            self.switch(False)

    @property
    def has_choice(self) -> bool:
        """Whether prices decide if the unit runs in the next interval."""
        return self.is_fast_start and not self._wanted[self._place] and self.may_switch

    @property
    def may_be_off(self) -> bool:
        """Whether the unit's rules let it be off in the next interval."""
        return unit_steps.may_be_off(self.model, self.state) and not self.model.has_to_run(self._place)

    @property
    def _may_pause(self) -> bool:
        """Whether the unit may be off, and can then be back for the next interval in which it is scheduled."""
        return self.may_be_off and (not self.state.on or self._has_time_to_rest(self._place))

    def _has_time_to_rest(self, stop: int) -> bool:
        return not any(self._wanted[stop + 1 : stop + self.model.min_down])

    @property
    def _may_be_on(self) -> bool:
        return unit_steps.may_be_on(self.model, self.state, self._place)

    @property
    def standby(self) -> Standby | None:
        """The terms on which the unit could run in the next interval, or None if it runs anyway or cannot."""
        if self.is_on or not self.may_switch or not (output := self._offered()).max_w:
            return None
        return Standby.of(self.model, self.state, output, self._schedule.unit.min_up)

    def expected_offer(self, rules: MarketRules) -> Curve:
        """Return the offer for the next interval. An idle unit that may start counts with its average cost."""
        if (standby := self.standby) is None:
            if self.as_offered:
                cost = self.bidder.cost(self._first + self._place)
                return held(narrowed(self.as_offered(cost), cost), self.position)
            return self.bidder.offer(self._first + self._place)
        average_micro_per_mwh = round(self.cost_per_mwh * MILLION)
        return Curve(0, (Step(standby.output.max_w, rules.capped(average_micro_per_mwh)),))

    def gains_by_running(self, price_per_mwh: float) -> bool:
        """Return whether running at a price earns more than the `start_cost_per_h`."""
        margin_per_h = _best_margin_micro_per_h(self._offered(), price_per_mwh * MILLION) / MILLION
        return margin_per_h > 0 and margin_per_h > self.start_cost_per_h

    @property
    def cost_per_mwh(self) -> float:
        """The average cost at full power, with the `start_cost_per_h`."""
        output = self._offered()
        cost_micro_per_h = output.min_cost_micro_per_h + sum(width * price for width, price in output.steps) / MILLION
        return (cost_micro_per_h + self.start_cost_per_h * MILLION) / max(output.max_w, 1)

    @property
    def start_cost_per_h(self) -> float:
        """What a start costs, amortized over its first hour.

        This includes the stop, and the losses at expected prices for as long as the unit then has to run. If it would
        run until its planned start, that start is saved.
        """
        if self.state.on:
            return 0.0
        model, place, hours = self.model, self._place, self._duration_s / SECONDS_PER_HOUR
        spread, end = max(SECONDS_PER_HOUR // self._duration_s, 1), place + model.min_up
        cost_micro: float = start_cost_micro(model, self.state.intervals) + model.stop_cost_micro
        if any(self._wanted[place + 1 : end + model.min_down]):
            cost_micro, end = 0, self._wanted.index(True, place + 1)
        for later in range(place + spread, end):
            known = min(later, len(self._sold_on) * self._parts - 1)
            price = self._expected_price_micro_per_mwh(self._first + known)
            cost_micro -= min(_best_margin_micro_per_h(model.output(place) or Output(0), price), 0) * hours
        return cost_micro / MILLION / (spread * hours)

    def _expected_price_micro_per_mwh(self, number: int) -> int:
        return self.bidder.course.positions[number].price >> PRICE_BITS

    def close(self, power_w: int) -> None:
        """End the interval. The bidder must have been operated."""
        if self.position.anchors and abs(power_w - self.position.power_w) <= ANCHOR_W:
            power_w = self.position.power_w
        self.last_transition = self._transition
        self.may_start = True
        self._on.append(self.is_on)
        self._power_w.append(power_w)
        last_w = self.bidder.last_w or 0
        self.state = unit_steps.after(self.state, (last_w, last_w) if self.is_on else None)

    def _offered(self) -> Output:
        output = self._output()
        if self.as_offered is None:
            return output
        offer = as_output(self.as_offered(as_curve(output)))
        return within(offer, Band(max(offer.min_w, output.min_w), output.max_w)) if offer.max_w else offer

    def _output(self, *, is_released: bool = False) -> Output:
        """Return the power of the running unit. Unless it is released, it can make its next stop from there."""
        model = self.model
        output = model.output(self._place) or Output(0)
        high_w = output.max_w if self.state.on else min(output.max_w, model.start_w)
        if not is_released and model.stop_w < high_w and (stop := self._next_stop()) is not None:
            reach_w = self.state.power_w[1] - model.ramp_down_w if self.state.power_w else 0
            high_w = min(high_w, max(model.stop_w + (stop - self._place - 1) * model.ramp_down_w, reach_w))
        return output if high_w == output.max_w else within(output, Band(output.min_w, max(high_w, output.min_w)))

    def _next_stop(self) -> int | None:
        """Return the first later place of the day at which the schedule and the minimum times let the unit stop."""
        place = self._place
        if not self._wanted[place] and (self.is_fast_start or self.model.has_to_run(place)):
            return None
        still_on = max(self.model.min_up - self.state.intervals * self.state.on, 1)
        places = range(place + still_on, len(self._sold_on) * self._parts)
        return next((stop for stop in places if not self._wanted[stop] and self._has_time_to_rest(stop)), None)

    def _corridor(self, error_w: int) -> tuple[int, int] | None:
        """Return the power from which the unit reaches its next planned power, widened by the forecast error."""
        model = self.model
        output = model.output(self._place) or Output(0)
        if min(model.ramp_up_w, model.ramp_down_w) + error_w >= output.max_w - output.min_w:
            return None
        now_w = self._schedule.target_w(self._place - self._scheduled_from, self._parts)
        next_w = self._schedule.target_w(self._place - self._scheduled_from + 1, self._parts)
        if now_w is None or next_w is None:
            return None
        low_w = min(next_w - model.ramp_up_w + _RAMP_ROOM_W, now_w - RAMP_TOLERANCE_W // 2)
        high_w = max(next_w + model.ramp_down_w - _RAMP_ROOM_W, now_w + RAMP_TOLERANCE_W // 2)
        return low_w - error_w, high_w + error_w


def _best_margin_micro_per_h(output: Output, price_micro_per_mwh: float) -> float:
    gain = sum(width_w * max(price_micro_per_mwh - price, 0) for width_w, price in output.steps)
    return (output.min_w * price_micro_per_mwh + gain) / MILLION - output.min_cost_micro_per_h
