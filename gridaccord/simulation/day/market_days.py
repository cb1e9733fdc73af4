"""A market in two stages. Each day is planned and sold from the state in which real time has left the day before."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

import numpy as np

from actors.fleet.bidders import HELD_MICRO_PER_MWH, Committed, Strategic, as_curve, as_output
from actors.fleet.plan import Course, Position
from actors.fleet.production import operation
from coordinator.commitment.bands import begun
from coordinator.commitment.costs import (
    day_cost_micro,
)
from coordinator.commitment.disclosure import RegionDay
from coordinator.commitment.model import SECONDS_PER_HOUR, Output, Unit
from coordinator.commitment.pricing.refinement import with_focus
from coordinator.commitment.pricing.settlement import payments
from coordinator.commitment.stage import Say, quiet
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.topics import Interval
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import Offer
from gridaccord.scenario.cases import MarketInterval
from gridaccord.scenario.day_ahead.inputs import committed_units, days, region_days
from gridaccord.scenario.day_ahead.planning import PlannedDay
from gridaccord.simulation.commitment import DayAccounts, Operated
from gridaccord.simulation.commitment import RealDay as RealDay
from gridaccord.simulation.commitment import Sold as Sold
from gridaccord.simulation.day.operating import RunningStore, RunningUnit, Trial, loses_by_running, switch_quick_units
from gridaccord.simulation.setting import Setting
from topology.arrays import FloatArray

_QUICK_H = 3.0
"""Unless its rules say otherwise, a unit is quick if neither of its minimum times is longer."""
TOTALS = (
    "planned_cost",
    "forecast_error_cost",
    "day_ahead_payments",
    "reserve_payments",
    "reserve_cost",
    "quick_starts",
)
_SAME_MICRO_PER_MWH = 2 * HELD_MICRO_PER_MWH


class _Shared(list):  # type: ignore[type-arg]
    """A list whose entries never change, so that copies of a simulation can share them."""

    def __deepcopy__(self, memo: object) -> _Shared:
        return _Shared(self)


class TwoStages:
    """The state of both stages in one simulation. `bidders` make the real-time offers of the units with a position.

    `planned` has the days so far, and `passed` those that have ended. `asked` has the costs for which strategies have
    offered a day ahead, by their resource and by the number of the day's first interval.
    """

    def __init__(self, setting: Setting, strategic: Iterable[str], say: Say = quiet) -> None:
        market, tables = setting.market, setting.tables
        assert market.ahead is not None
        self._setting, self._say, self._days = setting, say, days(market.ahead.intervals)
        self._parts = len(market.intervals) // len(market.ahead.intervals)
        self._place = {name: place for place, name in enumerate(tables.names)}
        duration_s, rules = market.intervals[0].duration_s, committed_units(market.case).values()
        self.units = {
            market.case.grid.resource_names[one.id]: RunningUnit(
                duration_s, is_quick=max(one.min_up_h, one.min_down_h) <= _QUICK_H if one.quick is None else one.quick
            )
            for one in rules
        }
        planned = market.parameters.planned_in(market.intervals[0])
        self.stores = {
            name: RunningStore(duration_s, market.parameters.rules) for name in planned if name not in self.units
        }
        self._running: dict[str, RunningUnit | RunningStore] = {**self.units, **self.stores}
        self.bidders = {name: Committed(tables.curves[name], Course()) for name in strategic if name in tables.curves}
        self.bidders |= {name: one.bidder for name, one in self._running.items()}
        self.planned: list[PlannedDay] = _Shared()
        self.accounts = DayAccounts(self.planned, tables.names, tables.sites, market)
        self.asked: dict[str, dict[int, tuple[tuple[Interval, Curve], ...]]] = {}
        self._sums, self._planned_flexed_cost = dict.fromkeys(TOTALS, 0.0), 0.0
        self._numbers, self._opened = range(0), -1

    @property
    def passed(self) -> list[RealDay]:
        return self.accounts.passed

    def open(self, number: int, strategies: Mapping[str, Strategic], tried: Trial) -> None:
        """Decide what can run in the next interval. If a day begins, plan and sell it first."""
        if number not in self._numbers:
            self._begin_day(strategies)
        self._opened, site = number, self._setting.site
        for unit in self.units.values():
            unit.open()
        switch_quick_units(((unit, site[self._place[name]]) for name, unit in self.units.items()), tried)

    def _begin_day(self, strategies: Mapping[str, Strategic]) -> None:
        market, periods = self._setting.market, self._days[len(self.planned)]
        assert market.ahead is not None
        expected, true = market.ahead.intervals[periods.start : periods.stop], dict[str, RegionDay]()
        is_continued = bool(self.planned) and self.planned[-1].intervals[-1].end_s == expected[0].start_s
        self._numbers = numbers = range(periods.start * self._parts, periods.stop * self._parts)

        def begin(day: RegionDay) -> RegionDay:
            true[day.region] = day
            return self._with_strategies(self._in_real_state(day) if is_continued else day, expected, strategies)

        heading = f"day {len(self.planned) + 1} of {len(self._days)}: "
        self.planned.append(day := market.ahead.planned_day(periods, begin, lambda line: self._say(heading + line)))
        intervals, rules = market.intervals[numbers.start : numbers.stop], market.parameters.rules
        focus_w = {name: own for one in day.stage.planned.values() for name, own in (one.focus_w or {}).items()}
        self._note_positions(day, {region: with_focus(own, focus_w, rules) for region, own in true.items()})
        real = region_days(
            market.case, intervals, market.region_of_site, [()] * len(intervals), rules, market.parameters.segments
        )
        # With the steps of the day before, a unit keeps its position if the forecast was right.
        in_parts = {name: [power_w for power_w in own for _ in range(self._parts)] for name, own in focus_w.items()}
        models = {unit.name: unit for one in real.values() for unit in with_focus(one, in_parts, rules).assets.units}
        for _, unit, plan in day.units:
            model = replace(models[unit.name], start_w=unit.start_w, stop_w=unit.stop_w)
            is_free = not loses_by_running(unit)
            planned_on = [is_on or is_free for is_on in plan.on for _ in range(self._parts)]
            self.units[unit.name].begin_day(numbers.start, model, planned_on, is_continued=is_continued)
        for store in (store for one in real.values() for store in one.assets.stores):
            self.stores[store.name].begin_day(numbers.start, store, is_continued=is_continued)

    def _in_real_state(self, day: RegionDay) -> RegionDay:
        states = (self.units[unit.name].state for unit in day.assets.units)
        in_periods = (replace(one, intervals=max(one.intervals // self._parts, 1)) for one in states)
        stores = (
            replace(one, initial_wh=min(self.stores[one.name].bidder.energy_wh, one.max_wh))
            for one in day.assets.stores
        )
        units = map(begun, day.assets.units, in_periods)
        return replace(day, assets=replace(day.assets, units=tuple(units), stores=tuple(stores)))

    def _with_strategies(
        self, day: RegionDay, expected: Sequence[MarketInterval], strategies: Mapping[str, Strategic]
    ) -> RegionDay:
        """Return a day with the offers of strategies. Its look-ahead keeps the true costs."""

        def offered(name: str, period: int, cost: Curve) -> Curve:
            interval = Interval(expected[period].start_s, expected[period].duration_s)
            asked = self.asked.setdefault(name, {})
            asked[self._numbers.start] = (*asked.get(self._numbers.start, ()), (interval, cost))
            return strategies[name].offer_ahead(interval, cost)

        def offering(unit: Unit) -> Unit:
            costs = enumerate(map(unit.output, range(day.assets.count)))
            outputs = (one and as_output(offered(unit.name, period, as_curve(one))) for period, one in costs)
            return replace(unit, outputs=tuple(outputs))

        units = tuple(offering(unit) if unit.name in strategies else unit for unit in day.assets.units)
        offers = [
            [
                offered(one.id, period, Curve.of(one)).offer(one.id, one.bus) if one.id in strategies else one
                for one in given
            ]
            for period, given in enumerate(day.offers)
        ]
        curved = {name: own for name, own in day.curved.items() if name not in strategies}
        return replace(day, assets=replace(day.assets, units=units), offers=offers, curved=curved)

    def _note_positions(self, day: PlannedDay, true: Mapping[str, RegionDay]) -> None:
        """Tell each bidder what it has sold, and add up what the positions would cost."""
        duration_s = day.intervals[0].duration_s
        self._planned_costs = np.zeros(2)
        for region, own in true.items():
            priced = day.priced[region]
            prices, sold = dict(priced.prices), {one.name: one for one in priced.positions}
            costs = [{one.id: Curve.of(one) for one in given} for given in own.offers]
            for period, (timed, curves) in enumerate(zip(day.intervals, costs, strict=True)):
                done = operation((name, curve, sold[name].power_w[period]) for name, curve in curves.items())
                self._planned_costs += (done.production_cost * timed.hours, done.flexed_cost * timed.hours)
            offered = {unit.name: unit for unit in day.inputs[region].assets.units}
            for unit, plan in zip(own.assets.units, day.stage.planned[region].plan.units, strict=True):
                true_unit = replace(unit, before=offered[unit.name].before)
                self._planned_costs[0] += (
                    day_cost_micro(true_unit, plan.on, sold[unit.name].power_w, duration_s) * day.scale
                )
                for period, curves in enumerate(costs):
                    curves[unit.name] = as_curve(unit.output(period) or Output(0))
            for period, curves in enumerate(costs):
                paid = payments(priced, period * duration_s, duration_s, lambda _: 0)
                for name in self.bidders.keys() & sold.keys():
                    power_w, price = sold[name].power_w[period], prices[sold[name].site][period]
                    reserve_per_h = paid[name].reserve * SECONDS_PER_HOUR // duration_s
                    most_w = curves[name].highest_w if name in curves else 0
                    position = Position(power_w, price << PRICE_BITS, most_w, reserve_per_h)
                    if name in offered and (power_w or sold[name].up_w[period]):
                        position = self._held(position, offered[name].output(period) or Output(0))
                    numbers = self._numbers[period * self._parts : (period + 1) * self._parts]
                    self.bidders[name].course.positions.update(dict.fromkeys(numbers, position))

    def _held(self, position: Position, offered: Output) -> Position:
        """Return a position that says whether the unit would rather have sold more or less at its price."""
        price, rules = position.price >> PRICE_BITS, self._setting.market.parameters.rules
        least_w, most_w = (
            offered.min_w + sum(width_w for width_w, asked in offered.steps if asked < price + slack)
            for slack in (-_SAME_MICRO_PER_MWH, _SAME_MICRO_PER_MWH)
        )
        floor, cap = rules.price_floor_micro_per_mwh, rules.price_cap_micro_per_mwh
        limited = min(max(price, floor + HELD_MICRO_PER_MWH), cap - HELD_MICRO_PER_MWH)
        held = (position.power_w > most_w) - (position.power_w < least_w)
        return replace(position, held=held, held_micro_per_mwh=limited) if held else position

    def close(self, power_w: FloatArray) -> Operated | None:
        """End the interval. If it ends the day, return how the units have run."""
        self._sums["quick_starts"] += sum(unit.starts_unplanned for unit in self.units.values())
        for name, running in self._running.items():
            running.close(round(power_w[self._place[name]]))
        if self._opened != self._numbers[-1]:
            return None
        self._sums["planned_cost"] += self._planned_costs[0]
        self._planned_flexed_cost += self._planned_costs[1]
        units = ((region, self.units[unit.name]) for region, unit, _ in self.planned[-1].units)
        return [(region, unit.model, unit.operated) for region, unit in units]

    def totals(self, real_cost: float) -> dict[str, float]:
        """Return the sums that only two stages have. `real_cost` is that of production and of flexed demand."""
        error_cost = real_cost - self._sums["planned_cost"] - self._planned_flexed_cost
        return {**self._sums, **self.accounts.totals, "forecast_error_cost": error_cost}

    def offers(self, *, are_stores_fixed: bool = False) -> dict[int, dict[str, Offer]]:
        """Return the offers of planned resources so far, before ramps and positions, by the start of the interval."""
        curves = {name: one.bidder.curves for name, one in self._running.items()}
        if are_stores_fixed:
            curves |= {name: [Curve(power_w, ()) for power_w in one.power_w] for name, one in self.stores.items()}
        sites, intervals = self._setting.tables.sites, self._setting.market.intervals[: self._opened + 1]
        return {
            timed.start_s: {name: own[number].offer(name, sites[self._place[name]]) for name, own in curves.items()}
            for number, timed in enumerate(intervals)
        }
