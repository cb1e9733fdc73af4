"""Real time with `commitment` alone. Planned units keep their bands, and idle ones may start.

`switching` decides these starts, as it does with `day_ahead`. They become a part of the day's plan, from which uplift,
the next day's plan and the chains of a run follow. `place` counts the intervals of the day.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial

from actors.fleet.bidders import Strategic, as_output
from coordinator.interval.statements.schedules import Curve
from coordinator.market.offers import Offer
from coordinator.scheduling.model import Output, Unit
from gridaccord.planning.schedules.inputs import committed_units
from gridaccord.planning.schedules.planning import PlannedDay
from gridaccord.simulation.setting import Setting
from gridaccord.simulation.two_settlement.banded import BandedUnit, Room, UnitFacts
from gridaccord.simulation.two_settlement.operating import is_fast_start
from gridaccord.simulation.two_settlement.schedules import schedules
from gridaccord.simulation.two_settlement.switching import Trial, switch_units
from topology.arrays import FloatArray

ClearWith = Callable[[Mapping[str, Offer]], Trial]
"""Clears the offers of the open interval, in which some units have these costs instead of their planned ones."""


class RevisedPlan:
    """A day that begins with the interval `first`. It gets its `units` only once the plan is in doubt."""

    def __init__(self, day: PlannedDay, first: int) -> None:
        self._day = day
        self._first = first
        self._power_w: dict[int, Mapping[str, int]] = {}
        self._offers: dict[int, Mapping[str, Output]] = {}
        self.units: dict[str, BandedUnit] = {}

    def open(self) -> None:
        """Begin the next interval."""
        for unit in self.units.values():
            unit.open()

    def switch(self, number: int, facts_of: Callable[[str], UnitFacts], clear: ClearWith) -> None:
        """Decide which of the units that the plan leaves off run in the open interval."""
        if not self.units:
            self._add_units(number, facts_of)
            self.open()
        if any(unit.may_switch or unit.runs_unplanned for unit in self.units.values()):
            switch_units([*self.units.values()], lambda: clear(self.unplanned_costs(number)), is_plan_outdated=True)

    def _add_units(self, number: int, facts_of: Callable[[str], UnitFacts]) -> None:
        day = self._day
        room = Room(day)
        for (_, offered, plan), schedule in zip(day.units, schedules(day), strict=True):
            if all(plan.on):
                continue
            name = offered.name
            at_true_costs = schedule._replace(unit=day.true_unit(offered))
            unit = BandedUnit(facts_of(name), day, self._first, at_true_costs, plan, room)
            for place in range(number - self._first):
                unit.open()
                unit.close(self._power_w[place][name] if place in self._power_w else plan.power_w[place])
            self.units[name] = unit

    def unplanned_costs(self, number: int) -> dict[str, Offer]:
        """Return the true costs of the units that run in the open interval, although the plan leaves them off."""
        started = ((name, unit) for name, unit in self.units.items() if unit.runs_unplanned)
        place = number - self._first
        return {name: self._day.offer(name, place, as_output(unit.bidder.curves[number])) for name, unit in started}

    def close(self, number: int, power_w: Mapping[str, int], offers: Mapping[str, Output]) -> None:
        """End an interval, given the power of each planned unit, and the whole offers of those with strategies."""
        self._power_w[number - self._first] = power_w
        self._offers[number - self._first] = offers
        for name, unit in self.units.items():
            unit.close(power_w[name])

    @property
    def started(self) -> list[str]:
        """After the day: the units that have left the plan."""
        planned_on = {unit.name: plan.on for _, unit, plan in self._day.units}
        return [name for name, unit in self.units.items() if unit.operated.on != planned_on[name]]

    def revised(self) -> PlannedDay:
        """Return the plan of the day that has ended, with the starts of real time."""
        day = self._day
        if not (started := self.started):
            return day
        inputs = dict(day.inputs)
        planned = dict(day.stage.planned)
        true_outputs = dict(day.true_outputs)
        for region, own in day.inputs.items():
            units = list(own.assets.units)
            plans = list(planned[region].plan.units)
            for index, unit in enumerate(own.assets.units):
                if unit.name in started:
                    true_outputs[unit.name] = day.true_unit(unit).outputs
                    units[index] = self._as_started(unit, plans[index].on)
                    plans[index] = self.units[unit.name].revised_plan
            inputs[region] = replace(own, assets=replace(own.assets, units=tuple(units)))
            planned[region] = planned[region]._replace(plan=replace(planned[region].plan, units=tuple(plans)))
        stage = replace(day.stage, planned=planned)
        return replace(day, inputs=inputs, stage=stage, true_outputs=true_outputs).with_shared_uplift()

    def _as_started(self, previewed: Unit, planned_on: Sequence[bool]) -> Unit:
        """Return a unit with the offers on which real time has run it. Where they lack its power, it has its costs."""
        running = self.units[previewed.name]
        real = running.operated
        outputs = [previewed.output(place) for place in range(len(real.on))]
        for place, offers in self._offers.items():
            if real.on[place] and not planned_on[place] and (offer := offers.get(previewed.name)):
                has_power = real.power_w[place] <= offer.max_w
                outputs[place] = offer if has_power else running.model.output(place)
        return previewed.with_outputs(outputs)


class UnplannedStarts:
    """The starts in all days of a simulation. Lists have an entry for the real grid, and then for any zonal market.

    `costs` has the range of each started unit in the real grid, in all intervals of the days in which it was started.
    """

    def __init__(self, setting: Setting) -> None:
        self._setting = setting
        self._place = {name: place for place, name in enumerate(setting.tables.names)}
        names = setting.market.case.grid.resource_names
        self._rules = {names[unit]: rules for unit, rules in committed_units(setting.market.case).items()}
        self._plans: list[RevisedPlan] = []
        self._numbers = range(0)
        self._number = -1
        self._strategies: Mapping[str, Strategic] = {}
        self._revised: list[PlannedDay] = []
        self.costs: dict[str, dict[int, Curve]] = {}

    def open(self, number: int, numbers: range, days: Sequence[PlannedDay]) -> None:
        """Begin an interval of the day with these `numbers` and plans. After a jump, all units are as planned."""
        if number == numbers.start or number != self._number + 1:
            self._plans = [RevisedPlan(day, numbers.start) for day in days]
        self._numbers = numbers
        self._number = number
        self._revised = []
        for plan in self._plans:
            plan.open()

    def switch(self, strategies: Mapping[str, Strategic], clearings: Sequence[ClearWith]) -> None:
        """Let the idle units of each plan answer the real offers."""
        self._strategies = strategies
        for plan, clear in zip(self._plans, clearings, strict=True):
            plan.switch(self._number, self._facts, clear)

    def _facts(self, name: str) -> UnitFacts:
        return UnitFacts(
            self._setting.site.item(self._place[name]),
            is_fast_start(self._rules[name]),
            self._setting.foreknowledge.briefing(name, {}),
            partial(self._offered, name) if name in self._strategies else None,
        )

    def _offered(self, name: str, cost: Curve) -> Curve:
        return self._strategies[name].offer_beyond_ramps(self._number, cost)

    def running(self, *, is_zonal: bool = False) -> dict[str, Offer]:
        """Return the true costs of the units that run unplanned in the open interval."""
        return self._plans[-1 if is_zonal else 0].unplanned_costs(self._number) if self._plans else {}

    def close(self, powers_w: Sequence[FloatArray], offers: Mapping[str, Output]) -> None:
        """End the interval, given the power of all resources in each market, and the whole offers of strategies."""
        for plan, power_w in zip(self._plans, powers_w, strict=False):
            plan.close(self._number, {name: round(power_w[self._place[name]]) for name in self._rules}, offers)
        if self._number + 1 == self._numbers.stop and any(plan.started for plan in self._plans):
            self._revised = [plan.revised() for plan in self._plans]
            for name in self._plans[0].started:
                curves = self._plans[0].units[name].bidder.curves
                self.costs.setdefault(name, {}).update({number: curves[number] for number in self._numbers})

    def revised_before(self, number: int) -> list[PlannedDay]:
        """Return the plans of the day that has ended just before an interval, if real time has changed any of them."""
        return self._revised if number == self._number + 1 else []
