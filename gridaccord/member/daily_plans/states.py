"""The levels of stores and the states of units as a day begins. The latest knowledge is carried forward to it."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field, replace

from actors.fleet.storage import UNITS_PER_WH, stored_after
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.topics import Interval
from coordinator.scheduling.model import MILLION, Assets, State, Unit
from gridaccord.member import codes
from gridaccord.member.daily_plans.course import Course
from gridaccord.member.daily_plans.forecast import Forecast
from gridaccord.planning.schedules.inputs import store_name
from gridaccord.scenario.stores import CaseStore
from gridaccord_base.diagnostics import Diagnostic
from topology.grid import StoreRow
from topology.series import Key

_NOTABLE_SHARE = 0.01
"""Levels that differ by this share of the capacity get a warning."""


@dataclass(frozen=True)
class Reports:
    """The news from devices, by resource: a time with the level then in Wh, and the power of a unit with a fault."""

    levels: Mapping[str, tuple[float, float]] = field(default_factory=dict)
    available_w: Mapping[str, int] = field(default_factory=dict)
    strategies: Mapping[str, Callable[[Interval, Curve], Curve]] = field(default_factory=dict)
    """Each turns a true cost into a day-ahead offer."""


class FirstStates:
    """The start of one day. `warnings` collects where the forecast and the chain disagree."""

    def __init__(self, forecast: Forecast, day: Interval, course: Course, reports: Reports) -> None:
        self._forecast = forecast
        self._day = day
        self._course = course
        self._reports = reports
        self._forecast_s = forecast.rows[0].start_s
        self.warnings: list[Diagnostic] = []

    def outages(self) -> dict[Key, float]:
        """Return the available MW of the units that have failed. As in a study, an outage is expected to last."""
        outages: dict[Key, float] = {}
        for unit, name in self._forecast.case.grid.resource_names.items():
            if name in self._reports.available_w:
                available_mw = self._reports.available_w[name] / MILLION
                outages["available", unit] = available_mw
                message = f"{name} is planned with at most {available_mw:g} MW, as its device reports"
                self.warnings.append(codes.UNIT_PLANNED_WITH_OUTAGE(message, [name]))
            elif self._course.has_failed(name):
                outages["available", unit] = 0.0
                message = f"{name} is planned as failed: it was released, and offers nothing"
                self.warnings.append(codes.UNIT_PLANNED_WITH_OUTAGE(message, [name]))
        return outages

    def levels(self, sites: Collection[str]) -> dict[str, int]:
        """Return the energy in the stores at these sites, in `UNITS_PER_WH`."""
        return {store_name(row): self._level(row) for row in self._forecast.case.stores if row.bus in sites}

    def _level(self, row: StoreRow) -> int:
        name = store_name(row)
        if name in self._reports.levels:
            time_s, energy_wh = self._reports.levels[name]
            return self._carried(row, round(time_s), energy_wh)
        earlier = self._course.last_plan(name)
        record = earlier and next((store for store in earlier.assets.stores if store.name == name), None)
        initial_wh = round(row.initial_mwh * MILLION)
        if not (earlier and record):
            return self._carried(row, self._forecast_s, initial_wh)
        continued = self._carried(row, earlier.day.start_s, record.initial_wh * max(row.charge_efficiency, 1))
        if self._forecast_s < earlier.day.start_s:
            return continued
        stated = self._carried(row, self._forecast_s, initial_wh)
        if abs(stated - continued) > _NOTABLE_SHARE * row.max_mwh * MILLION * UNITS_PER_WH:
            stated_mwh, continued_mwh = (f"{level / UNITS_PER_WH / MILLION:,.3f} MWh" for level in (stated, continued))
            if initial_wh:
                message = (
                    f"{name} begins with {stated_mwh}, by `initial_mwh`; the day before would leave {continued_mwh}"
                )
                self.warnings.append(codes.STORE_LEVEL_DIFFERS(message, [name]))
            else:
                message = (
                    f"{name} begins with {continued_mwh} from the day before, because `initial_mwh` is 0 or missing"
                )
                self.warnings.append(codes.STATE_FROM_CHAIN(message, [name], "for an empty store, give 0.000001"))
        return stated if initial_wh else continued

    def _carried(self, row: StoreRow, from_s: int, energy_wh: float) -> int:
        name = store_name(row)
        intervals = self._forecast.rows
        level = round(min(energy_wh, row.max_mwh * MILLION) * UNITS_PER_WH)
        for step in self._course.steps(from_s, self._day.start_s):
            power_w = self._course.real_w(name, step)
            if power_w is None:
                _, power_w = self._course.planned(name, step) or (False, 0)
            number = max(bisect_right(intervals, step.start_s, key=lambda timed: timed.start_s) - 1, 0)
            store = CaseStore.of(row, [intervals[number].changes]).planned([step])
            level = stored_after(store, 0, level, power_w or 0, step.duration_s)
        return max(level, 0)

    def of_units(self, assets: Assets) -> dict[str, State]:
        """Return the states of the units about which more is known than the forecast says."""
        states = {unit.name: state for unit in assets.units if (state := self._state(unit, assets.duration_s))}
        case = self._forecast.case
        for rules in case.commitment.units if self._forecast_s == self._day.start_s else ():
            name = case.grid.resource_names[rules.id]
            has_details = rules.hours_before is not None or rules.power_before_mw is not None
            if name in states and (has_details or states[name].on != rules.on_before):
                word = "on" if states[name].on else "off"
                message = f"{name} begins {word}, as the chain has it; the forecast's state is not used"
                self.warnings.append(codes.STATE_FROM_CHAIN(message, [name]))
        return states

    def _state(self, unit: Unit, period_s: int) -> State | None:
        earlier = self._course.last_plan(unit.name)
        model = earlier and next((planned for planned in earlier.assets.units if planned.name == unit.name), None)
        from_s = earlier.day.start_s if earlier else self._forecast_s
        has_failed = self._reports.available_w.get(unit.name) == 0 or self._course.has_failed(unit.name)
        if from_s == self._day.start_s and not has_failed:
            return None
        state = (model or unit).before
        lasted_s = state.intervals * (earlier.assets.duration_s if earlier else period_s)
        least_w = min((output.min_w for output in (*unit.outputs, *(model or unit).outputs) if output), default=0)
        for step in self._course.steps(from_s, self._day.start_s):
            is_on, planned_w = self._course.planned(unit.name, step) or (state.on, None)
            real_w = self._course.real_w(unit.name, step)
            if real_w is not None:
                is_on = 2 * real_w > least_w or (is_on and not least_w)
            power_w = planned_w if real_w is None else max(real_w, least_w)
            lasted_s = step.duration_s + (lasted_s if is_on == state.on else 0)
            state = State(is_on, 0, (power_w, power_w) if is_on and power_w is not None else None)
        if has_failed and state.on:
            return State(False, 1)
        return replace(state, intervals=max(lasted_s // period_s, 1))
