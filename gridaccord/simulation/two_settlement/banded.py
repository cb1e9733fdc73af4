"""A unit in real time with `commitment` alone: where its plan leaves it off, it may run between its bands."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable
from dataclasses import replace
from typing import NamedTuple

from actors.fleet.plan import Position
from actors.fleet.strategies import Briefing
from coordinator.interval.statements.schedules import Curve
from coordinator.scheduling import unit_steps
from coordinator.scheduling.bands import Band, within
from coordinator.scheduling.model import Output, State, UnitPlan
from gridaccord.planning.schedules.planning import PlannedDay
from gridaccord.simulation.two_settlement.operating import RunningUnit
from gridaccord.simulation.two_settlement.schedules import Schedule


class UnitFacts(NamedTuple):
    """The facts about a unit that its plan lacks. `briefing` has the prices to expect at its site."""

    site: int
    is_fast_start: bool
    briefing: Briefing
    as_offered: Callable[[Curve], Curve] | None


class _WayBack(NamedTuple):
    """The power from which a unit can return to its plan, and the place at which it then has to stop, if any."""

    band: Band
    stop: int | None


class Room:
    """The demand of each interval beyond all planned minimums. Planned units cannot give way, so starts must fit in.

    `claimed_w` has the later power that each started unit cannot avoid, by the place of the interval in the day.
    """

    def __init__(self, day: PlannedDay) -> None:
        self._room_w = [
            -sum(offer.fixed_w for inputs in day.inputs.values() for offer in inputs.offers[place])
            - sum(outputs[place].min_w for outputs in day.outputs.values())
            for place in range(len(day.intervals))
        ]
        self.claimed_w: dict[str, dict[int, int]] = {}

    def surplus_w(self, name: str, later_w: dict[int, int]) -> int:
        """Return the sum of what does not fit of a unit's powers, beside the claims of the other units."""
        others = [claim for other, claim in self.claimed_w.items() if claim and other != name]
        return sum(
            max(power_w + sum(claim.get(place, 0) for claim in others) - self._room_w[place], 0)
            for place, power_w in later_w.items()
        )


class BandedUnit(RunningUnit):
    """A unit that runs in the bands of its plan. Between them, it may run as far as it can then keep the next band."""

    def __init__(
        self, facts: UnitFacts, day: PlannedDay, first: int, schedule: Schedule, plan: UnitPlan, room: Room
    ) -> None:
        """The unit of `schedule` has the true costs in the day, which begins with the interval `first`."""
        super().__init__(facts.site, day.intervals[0].duration_s, 1, is_fast_start=facts.is_fast_start)
        self.as_offered = facts.as_offered
        self._briefing = facts.briefing
        self._plan = plan
        self._room = room
        self._bands = [Band(output.min_w, output.max_w) for output in day.outputs[schedule.unit.name]]
        self.begin_day(first, schedule.unit, plan, is_continued=False)
        self.bidder.course.positions.update(dict.fromkeys(range(first, first + len(plan.on)), Position(0, 0, 0)))
        self._wanted = list(schedule.on)
        self._corridor_w = None
        self._ways_back: dict[int, _WayBack | None] = {}
        for place in reversed(range(len(plan.on))):
            self._ways_back[place] = None if plan.on[place] else self._way_back(place)

    def _way_back(self, place: int) -> _WayBack | None:
        model = self.model
        if (output := model.output(place)) is None:
            return None
        limits = Band(output.min_w, output.max_w)
        later = place + 1
        if later == len(self._plan.on):
            return _WayBack(limits, None)
        if self._plan.on[later]:
            # The ramps must reach every power of the next band, and the reserve above it.
            low_w, high_w = self._bands[later]
            top_w = high_w + self._plan.reserve_w[later]
            band = _shared(limits, Band(top_w - model.ramp_up_w, low_w + model.ramp_down_w))
            return _WayBack(band, None) if band else None
        if way := self._ways_back[later]:
            reaching = Band(way.band.low_w - model.ramp_up_w, way.band.high_w + model.ramp_down_w)
            if band := _shared(limits, reaching):
                return _WayBack(band, way.stop)
        band = _shared(limits, Band(0, model.stop_w))
        return _WayBack(band, later) if band and self._has_time_to_rest(later) else None

    def open(self, error_w: int | None = None) -> None:
        """Follow the plan. After an unplanned start, a fast-start unit runs on, and any other stops once it may."""
        place = self._place
        ran_unplanned = place > 0 and self.state.on and not self._plan.on[place - 1]
        runs_on = ran_unplanned and self._may_be_on and (not self._may_pause or (self.is_fast_start and self._has_room))
        self.switch(self._plan.on[place] or runs_on)

    def switch(self, is_on: bool, *, is_released: bool = False) -> None:
        """Let the unit run in the next interval, or not. In a shortage, it `is_released` from the room that is left."""
        super().switch(is_on, is_released=is_released)
        self._claim_room(self._curves[self._first + self._place].highest_w)

    def _claim_room(self, power_w: int) -> None:
        self._room.claimed_w[self.model.name] = self._unavoidable_w(power_w) if self.runs_unplanned else {}

    def _unavoidable_w(self, power_w: int) -> dict[int, int]:
        """Return the lowest later powers after this power in the next interval, until the unit is back in its plan."""
        model = self.model
        started = self._place - self.state.intervals * self.state.on
        later_w = {}
        for place in range(self._place + 1, len(self._plan.on)):
            state = State(True, place - started, (power_w, power_w))
            may_stop = unit_steps.may_be_off(model, state) and self._has_time_to_rest(place)
            if may_stop or (way := self._ways_back[place]) is None:
                break
            power_w = max(power_w - model.ramp_down_w, way.band.low_w)
            later_w[place] = power_w
        return later_w

    def _causes_surplus(self, power_w: int) -> bool:
        return self._room.surplus_w(self.model.name, self._unavoidable_w(power_w)) > 0

    @property
    def later_surplus_w(self) -> int:
        band = self._band() if self.is_on and not self.state.on else None
        return self._room.surplus_w(self.model.name, self._unavoidable_w(band.low_w)) if band else 0

    @property
    def _has_room(self) -> bool:
        band = self._band()
        return band is not None and not self._causes_surplus(band.low_w)

    @property
    def has_choice(self) -> bool:
        return super().has_choice and (self.is_on or self._has_room)

    @property
    def runs_unplanned(self) -> bool:
        return self.is_on and not self._plan.on[self._place]

    @property
    def may_be_off(self) -> bool:
        return not self._plan.on[self._place] and super().may_be_off

    @property
    def _may_be_on(self) -> bool:
        return self._band() is not None

    def _band(self) -> Band | None:
        """Return the power that the unit may have in the next interval, or None if it may not run."""
        model = self.model
        state = self.state
        place = self._place
        if self._plan.on[place]:
            return self._bands[place]
        if (way := self._ways_back[place]) is None or not unit_steps.may_be_on(model, state, place):
            return None
        has_time = state.on or way.stop is None or place + model.min_up <= way.stop
        return _shared(way.band, unit_steps.reach(model, state)) if has_time else None

    def _output(self, *, is_released: bool = False) -> Output:
        band = self._band()
        output = self.model.output(self._place)
        if output is None or band is None:
            return Output(0)
        if not (is_released or self._plan.on[self._place]) and self._causes_surplus(band.high_w):
            fitting_w = bisect_left(range(band.low_w + 1, band.high_w + 1), True, key=self._causes_surplus)
            band = Band(band.low_w, band.low_w + fitting_w)
        return within(output, band)

    def _expected_price_micro_per_mwh(self, number: int) -> int:
        prices = self._briefing.prices_micro_per_mwh
        return prices[number] if prices else 0

    def close(self, power_w: int) -> None:
        """End the interval. A power outside the unit's offer, as in a surplus, counts as the nearest inside."""
        self.bidder.operate(self._first + self._place, power_w, 0)
        self._claim_room(self.bidder.last_w or 0)
        super().close(self.bidder.last_w or 0)

    @property
    def revised_plan(self) -> UnitPlan:
        """After the day: the real course of a unit that has left its plan, or else that plan."""
        real = self.operated
        return self._plan if real.on == self._plan.on else replace(self._plan, on=real.on, power_w=real.power_w)


def _shared(band: Band, other: Band) -> Band | None:
    shared = Band(max(band.low_w, other.low_w), min(band.high_w, other.high_w))
    return shared if shared.low_w <= shared.high_w else None
