"""The units and stores of a day-ahead plan in real time: when a unit runs, and what power each of them can have.

`number` counts the intervals of the simulation, and `place` those of the day. Both have the length of real time.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace

from actors.fleet.bidders import HELD_MICRO_PER_MWH, Committed, CommittedStore, as_curve
from actors.fleet.plan import Course
from coordinator.commitment.bands import Band, within
from coordinator.commitment.costs import start_cost_micro
from coordinator.commitment.model import MILLION, SECONDS_PER_HOUR, Output, State, Store, Unit, UnitPlan
from coordinator.interval.statements.schedules import Curve
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MarketRules, Step
from topology.arrays import FloatArray

_OFF = Curve(0, ())
_LEAST_SAVING_PER_H = 0.01
Trial = Callable[[], tuple[float, FloatArray]]
"""Clears the present offers of the next interval. Returns their cost per hour, and the price per MWh at each site."""


class RunningUnit:
    """A unit that starts and stops as planned, as far as its real state allows. A quick one may also run unplanned."""

    def __init__(self, duration_s: int, *, is_quick: bool) -> None:
        self._duration_s, self._is_quick = duration_s, is_quick
        self._curves: dict[int, Curve] = {}
        self.bidder = Committed(self._curves, Course())
        self.is_on = False

    def begin_day(self, first: int, model: Unit, planned_on: Sequence[bool], *, is_continued: bool) -> None:
        """`model` and `planned_on` describe the intervals of real time, from the one with the number `first` on."""
        self.model = replace(model, before=self.state) if is_continued else model
        self.state: State = self.model.before
        self._first, self._planned_on = first, list(planned_on)
        self._wanted = [
            model.has_to_run(place) or (is_on and model.output(place) is not None)
            for place, is_on in enumerate(planned_on)
        ]
        self._on: list[bool] = []
        self._power_w: list[int] = []
        self.bidder.last_w = self.state.power_w[0] if self.state.power_w else None
        before_w = self.bidder.course.before_w if first else self.bidder.last_w
        ramps_w = (model.ramp_up_w, model.ramp_down_w)
        self.bidder.course = replace(self.bidder.course, ramps_w=ramps_w, before_w=before_w)

    @property
    def operated(self) -> UnitPlan:
        """When the unit has run in this day, and at what power."""
        return UnitPlan(tuple(self._on), tuple(self._power_w), (0,) * len(self._on))

    @property
    def starts_unplanned(self) -> bool:
        return self.is_on and not self.state.on and not self._wanted[len(self._on)]

    def open(self) -> None:
        """Decide about the next interval without regard to its prices."""
        place = len(self._on)
        if self.model.output(place) is None:
            self.switch(False)
        elif self._wanted[place]:
            self.switch(self.state.on or self._may_switch())
        else:
            runs_unplanned = self._is_quick and place > 0 and not self._wanted[place - 1]
            self.switch(self.state.on and (runs_unplanned or not self._may_switch()))

    def switch(self, is_on: bool) -> None:
        """Let the unit run in the next interval, or not."""
        self.is_on = is_on
        self._curves[self._first + len(self._on)] = as_curve(self._output()) if is_on else _OFF

    @property
    def has_choice(self) -> bool:
        """Whether the unit may either run or not in the next interval."""
        place = len(self._on)
        is_free = self._is_quick and not self._wanted[place] and self.model.output(place) is not None
        return is_free and self._may_switch()

    def gains_by_running(self, price_per_mwh: float) -> bool:
        """Return whether running at a price earns more than the `burden_per_h`."""
        margin_per_h = _best_margin_micro_per_h(self._output(), price_per_mwh * MILLION) / MILLION
        return margin_per_h > 0 and margin_per_h > self.burden_per_h

    @property
    def cost_per_mwh(self) -> float:
        """The average cost at full power, with the `burden_per_h`."""
        output = self._output()
        cost_micro_per_h = output.min_cost_micro_per_h + sum(width * price for width, price in output.steps) / MILLION
        return (cost_micro_per_h + self.burden_per_h * MILLION) / max(output.max_w, 1)

    @property
    def burden_per_h(self) -> float:
        """What a start costs, spread over its first hour.

        This includes the stop, and the losses at day-ahead prices for as long as the unit then has to run. If it would
        run until its planned start, that start is saved.
        """
        if self.state.on:
            return 0.0
        model, place, hours = self.model, len(self._on), self._duration_s / SECONDS_PER_HOUR
        spread, end = max(SECONDS_PER_HOUR // self._duration_s, 1), place + model.min_up
        cost_micro: float = start_cost_micro(model, self.state.intervals) + model.stop_cost_micro
        if (planned := _next(self._wanted, True, place)) is not None and planned - end < model.min_down:
            cost_micro, end = 0, planned
        for later in range(place + spread, end):
            known = min(later, len(self._wanted) - 1)
            price = self.bidder.course.positions[self._first + known].price >> PRICE_BITS
            cost_micro -= min(_best_margin_micro_per_h(model.output(known) or Output(0), price), 0) * hours
        return cost_micro / MILLION / (spread * hours)

    def close(self, power_w: int) -> None:
        """End the interval. The bidder must have been operated."""
        self._on.append(self.is_on)
        self._power_w.append(power_w)
        lasted, last_w = self.state.intervals if self.is_on == self.state.on else 0, self.bidder.last_w or 0
        self.state = State(self.is_on, lasted + 1, (last_w, last_w) if self.is_on else None)

    def _may_switch(self) -> bool:
        """Return whether the unit can leave its state now. A stop must not delay the next planned start."""
        model, state, place = self.model, self.state, len(self._on)
        if not state.on:
            return state.intervals >= model.min_down and (model.output(place) or Output(0)).min_w <= model.start_w
        planned = _next(self._wanted, True, place)
        is_low = state.power_w is None or state.power_w[1] <= model.stop_w
        return state.intervals >= model.min_up and is_low and (planned is None or planned - place >= model.min_down)

    def _output(self) -> Output:
        """Return the power from which the unit can still make its planned stop."""
        model, state, place = self.model, self.state, len(self._on)
        output = model.output(place) or Output(0)
        high_w = output.max_w if state.on else min(output.max_w, model.start_w)
        stop = _next(self._planned_on, False, place) if self._planned_on[place] else place + 1
        if stop is not None and (self._planned_on[place] or not (self._is_quick or self._wanted[place])):
            reach_w = state.power_w[1] - model.ramp_down_w if state.power_w else 0
            high_w = min(high_w, max(model.stop_w + (stop - place - 1) * model.ramp_down_w, reach_w))
        return output if high_w == output.max_w else within(output, Band(output.min_w, max(high_w, output.min_w)))


def loses_by_running(unit: Unit) -> bool:
    """Return whether a unit has any reason to be off. One without, such as a wind farm, runs whenever it can."""
    costs = (unit.stop_cost_micro, *(cost for _, cost in unit.start_costs))
    has_minimum = any(one.min_w or one.min_cost_micro_per_h > 0 for one in unit.outputs if one)
    return has_minimum or any(costs) or max(unit.min_up, unit.min_down) > 1


def switch_quick_units(units: Iterable[tuple[RunningUnit, int]], tried: Trial) -> None:
    """Start or stop, one by one, the units that have a choice, if that lowers the cost. Each comes with its site.

    A unit is tried once, and only if the price at its site speaks for it. The cheapest starts come first.
    """
    untried = {unit: site for unit, site in units if unit.has_choice}
    if not untried:
        return
    cost_per_h, prices = tried()
    while wanting := [unit for unit, site in untried.items() if unit.gains_by_running(prices[site]) != unit.is_on]:
        del untried[unit := min(wanting, key=lambda one: one.cost_per_mwh)]
        unit.switch(not unit.is_on)
        found = tried()
        if found[0] + unit.burden_per_h < cost_per_h - _LEAST_SAVING_PER_H:
            cost_per_h, prices = found
        else:
            unit.switch(not unit.is_on)


def _next(values: list[bool], wanted: bool, place: int) -> int | None:
    """Return the first later place that has a value."""
    try:
        return values.index(wanted, place + 1)
    except ValueError:
        return None


def _best_margin_micro_per_h(output: Output, price_micro_per_mwh: float) -> float:
    gain = sum(width_w * max(price_micro_per_mwh - price, 0) for width_w, price in output.steps)
    return (output.min_w * price_micro_per_mwh + gain) / MILLION - output.min_cost_micro_per_h


class RunningStore:
    """A store that keeps its position as far as its energy allows, unless the price is beyond all of the day ahead."""

    def __init__(self, duration_s: int, rules: MarketRules) -> None:
        self._rules = rules
        self._curves: dict[int, Curve] = {}
        self.bidder = CommittedStore(self._curves, Course(), duration_s)
        self.power_w: list[int] = []

    def begin_day(self, first: int, model: Store, *, is_continued: bool) -> None:
        """Make the offers of a day. `model` describes its intervals, from the one with the number `first` on."""
        self.bidder.course.stores[first] = model
        if not is_continued:
            self.bidder.energy_wh = model.initial_wh
        positions = [self.bidder.course.positions[first + place] for place in range(len(model.charge_w))]
        kept, prices = (
            model.charge_ppm * model.discharge_ppm / MILLION**2,
            [one.price >> PRICE_BITS for one in positions],
        )
        low, high = min(prices), max(prices)
        limits = (min(low * kept, low / kept) - HELD_MICRO_PER_MWH, max(high, high / kept) + HELD_MICRO_PER_MWH)
        floor, cap = self._rules.price_floor_micro_per_mwh, self._rules.price_cap_micro_per_mwh
        asked = [min(max(round(one), floor), cap) for one in limits]
        for place, (sold, in_w, out_w) in enumerate(zip(positions, model.charge_w, model.discharge_w, strict=True)):
            at_w = min(max(sold.power_w, -in_w), out_w)
            steps = map(Step, (at_w + in_w, out_w - at_w), asked)
            self._curves[first + place] = Curve(-in_w, tuple(one for one in steps if one.width_w))

    def close(self, power_w: int) -> None:
        """End the interval."""
        self.power_w.append(power_w)
