"""The variables and constraints of a unit, in MW and in whole units of money.

    switching      on - on before = start - stop
    minimum times  the starts in the last `min_up` intervals <= on; the stops in the last `min_down` intervals <= 1 - on
    power          minimum * on <= power; power + reserve <= maximum * on, and less near a start or a stop
    ramps          power + reserve - power before <= ramp up; power before - power <= ramp down

The formulation is tight: its relaxation is close to the integer optimum. See Knueven, Ostrowski and Watson, "On
mixed-integer programming formulations for the unit commitment problem", INFORMS J. Computing 32(4), 2020.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from itertools import pairwise
from typing import NamedTuple

import numpy as np

from coordinator.scheduling.check import broken_limits
from coordinator.scheduling.costs import switches, switching_costs_micro
from coordinator.scheduling.model import (
    MILLION,
    SECONDS_PER_HOUR,
    Output,
    State,
    Unit,
)
from coordinator.scheduling.programs.formulation import Formulation, Terms, times
from coordinator.scheduling.rounding import unit_plan
from topology.arrays import FloatArray

_PARTLY = 1e-6


class Weights(NamedTuple):
    """The factors of costs in each interval: of those per hour, and of starts and stops."""

    running: Sequence[float]
    switching: Sequence[float]


class UnitColumns:
    """Adds a unit to a program. `on` and `reserve` have a column for each interval, and `power` an expression.

    `decided` fixes when the unit runs. The plan leaves the share `spare` of each ramp to the market.
    A unit that `begins_anyhow` may have been on or off before, so the program bounds the cost from any state.
    """

    def __init__(
        self,
        program: Formulation,
        unit: Unit,
        count: int,
        duration_s: int,
        decided: Sequence[bool] | None,
        spare: float,
        weights: Weights | None = None,
        *,
        begins_anyhow: bool = False,
    ) -> None:
        if begins_anyhow:
            unit = replace(unit, before=State(unit.output(0) is not None, max(unit.min_up, unit.min_down)))
        self._begins_anyhow = begins_anyhow
        self._program, self._unit, self._count = program, unit, count
        self._outputs = [unit.output(number) or Output(0) for number in range(count)]
        # A unit whose limits change may need its whole ramp to follow them.
        usable = 1 - spare if len(unit.outputs) == 1 else 1
        self._up_w, self._down_w = unit.ramp_up_w * usable, unit.ramp_down_w * usable
        hours = duration_s / SECONDS_PER_HOUR
        running, self._switching = weights or Weights([hours] * count, [1.0] * count)
        self.least, self.most = possible_states(unit, count)
        if decided is not None:
            self.least = self.most = np.array(decided, dtype=np.float64)
        self.on = [
            program.column(least, most, output.min_cost_micro_per_h * weight / MILLION)
            for least, most, output, weight in zip(self.least, self.most, self._outputs, running, strict=True)
        ]
        start_cost = unit.start_costs[0][1] if unit.start_costs else 0
        self.shortest_run_cost = (start_cost + unit.min_up * hours * self._outputs[0].min_cost_micro_per_h) / MILLION
        # If nothing is left to decide, the rows that only tighten the relaxation are needless.
        self._is_fixed = bool((self.least == self.most).all()) and _keeps_times(unit, self.most.astype(bool).tolist())
        self._start, self._stop = self._fixed_switches() if self._is_fixed else self._add_switches()
        self.power: list[Terms] = []
        self.reserve: list[int] = []
        for number in range(count):
            self._add_power(number, running[number])
            if not self._is_fixed or self.most[max(number - 1, 0) : number + 1].any():
                self._add_ramps(number)

    def rounded_up(self, on: FloatArray) -> tuple[bool, ...]:
        """Return a commitment that runs whenever a relaxed one partly does, and through pauses that are too short."""
        found, last_on = (on > _PARTLY).tolist(), -1 if self._unit.before.on else None
        for number in range(self._count):
            if not found[number]:
                continue
            if last_on is not None and number - last_on <= self._unit.min_down:
                if not self.most[last_on + 1 : number].all():
                    # No unit runs through an outage. It starts after its minimum down time, for its minimum up time.
                    start = last_on + 1 + self._unit.min_down
                    run = slice(start, start + self._unit.min_up)
                    found[run] = (self.most[run] > 0).tolist()
                    found[number] = False
                    continue
                found[last_on + 1 : number] = [True] * (number - last_on - 1)
            last_on = number
        return tuple(found)

    def _fixed_switches(self) -> tuple[list[int], list[int]]:
        program, on = self._program, self.most.astype(bool).tolist()
        start, stop = [program.column(0, 0)] * self._count, [program.column(0, 0)] * self._count
        costs_micro = switching_costs_micro(self._unit, on)
        for number, _ in switches(self._unit, on):
            (start if on[number] else stop)[number] = program.column(
                1, 1, costs_micro[number] * self._switching[number] / MILLION
            )
        return start, stop

    def _add_switches(self) -> tuple[list[int], list[int]]:
        program, unit = self._program, self._unit
        self._stop = [program.column(0, 1, unit.stop_cost_micro * weight / MILLION) for weight in self._switching]
        self._start = [self._new_start(number) for number in range(self._count)]
        for number, on in enumerate(self.on):
            before = [(self.on[number - 1], -1.0)] if number else []
            was_on = 0 if number else int(unit.before.on)
            if number or not self._begins_anyhow:
                program.row([(on, 1), *before, (self._start[number], -1), (self._stop[number], 1)], was_on, was_on)
            starts = self._start[max(0, number + 1 - unit.min_up) : number + 1]
            program.row([*((one, 1) for one in starts), (on, -1)], high=0, is_lazy=True)
            stops = self._stop[max(0, number + 1 - unit.min_down) : number + 1]
            program.row([*((one, 1) for one in stops), (on, 1)], high=1, is_lazy=True)
        return self._start, self._stop

    def _new_start(self, number: int) -> int:
        """Add a start at its highest possible cost, and a rebate for each warmer start that a recent stop allows."""
        program, unit = self._program, self._unit
        longest_off = number if unit.before.on or self._begins_anyhow else number + unit.before.intervals
        costs = [pair for place, pair in enumerate(unit.start_costs) if not place or pair[0] <= longest_off]
        start = program.column(0, 1, costs[-1][1] * self._switching[number] / MILLION if costs else 0)
        for (_, warm), (cold_from, cold) in pairwise(costs):
            if stops := self._stop[max(0, number + 1 - cold_from) : max(0, number + 1 - unit.min_down)]:
                rebate = program.column(0, 1, (warm - cold) * self._switching[number] / MILLION)
                program.row([(rebate, 1), (start, -1)], high=0)
                program.row([(rebate, 1), *((stop, -1) for stop in stops)], high=0)
        return start

    def _add_power(self, number: int, hours: float) -> None:
        program, output, running = self._program, self._outputs[number], self.most[number]
        above: Terms = []
        left_w = output.min_w
        for width_w, price in output.steps if running else ():
            above.append((program.column(0, width_w / MILLION, price * hours / MILLION), 1))
            if not self._is_fixed:
                self._limit(number, above[-1:], left_w, left_w + width_w, with_reserve=False)
            left_w += width_w
        self.power.append([(self.on[number], output.min_w / MILLION), *above])
        self.reserve.append(program.column(0, running * min(self._unit.max_reserve_w, left_w - output.min_w) / MILLION))
        if running:
            self._limit(number, [*above, (self.reserve[-1], 1)], output.min_w, left_w, with_reserve=True)

    def _limit(self, number: int, terms: Terms, low_w: int, high_w: int, *, with_reserve: bool) -> None:
        """Limit the power between two levels. It is less soon after a start, and soon before a stop."""
        unit = self._unit
        ahead = min(1 if with_reserve else unit.min_up, self._count - 1 - number)
        reach_after = [unit.start_w + past * self._up_w for past in range(min(unit.min_up, number + 1))]
        reach_before = [unit.stop_w + left * self._down_w for left in range(ahead)]
        starts, stops = (
            [(column, (high_w - max(reach_w, low_w)) / MILLION) for column, reach_w in pairs if reach_w < high_w]
            for pairs in (
                zip(self._start[number::-1], reach_after, strict=False),
                zip(self._stop[number + 1 :], reach_before, strict=False),
            )
        )
        # One row can hold both only if no run is short enough to have one of the starts and one of the stops.
        together = not starts or not stops or len(starts) + len(stops) <= unit.min_up
        is_lazy = not with_reserve
        for lost in [starts + stops] if together else [starts, stops]:
            self._program.row([*terms, (self.on[number], (low_w - high_w) / MILLION), *lost], high=0, is_lazy=is_lazy)

    def _add_ramps(self, number: int) -> None:
        program, unit, now = self._program, self._unit, self._outputs[number]
        on, start, stop, reserve = self.on[number], self._start[number], self._stop[number], self.reserve[number]
        if unit.start_w < now.min_w:
            program.row([(start, 1)], high=0)
        if not number:
            if unit.before.on and unit.before.power_w:
                low_w, high_w = unit.before.power_w
                # The last band of the day before has taken its half of the spare ramp.
                up_w = (unit.ramp_up_w + self._up_w) / 2
                down_w = (unit.ramp_down_w + self._down_w) / 2
                program.row([*self.power[0], (reserve, 1)], high=(low_w + up_w) / MILLION)
                program.row([*self.power[0], (on, min(down_w - high_w, 0) / MILLION)], low=0)
            return
        before = self._outputs[number - 1]
        if unit.stop_w < before.min_w:
            program.row([(stop, 1)], high=0)
        rise = [*self.power[number], *times(-1, self.power[number - 1])]
        if self._up_w < now.max_w - before.min_w:
            start_w = min(unit.start_w, now.max_w)
            most = [(on, self._up_w), (start, start_w - self._up_w), (stop, -before.min_w)]
            program.row([*rise, (reserve, 1), *times(-1 / MILLION, most)], high=0, is_lazy=True)
        if self._down_w < before.max_w - now.min_w:
            most = [(on, self._down_w), (start, -self._down_w - now.min_w), (stop, min(unit.stop_w, before.max_w))]
            program.row([*rise, *times(1 / MILLION, most)], low=0, is_lazy=True)


def possible_states(unit: Unit, count: int) -> tuple[FloatArray, FloatArray]:
    """Return for each interval whether a unit has to run, and whether it can."""
    most = np.array([unit.output(number) is not None for number in range(count)], dtype=float)
    least, before = np.array([unit.has_to_run(number) for number in range(count)], dtype=float), unit.before
    if before.on:
        too_high = before.power_w is not None and before.power_w[1] > unit.stop_w
        least[: max(unit.min_up - before.intervals, int(too_high))] = 1
    else:
        most[: max(unit.min_down - before.intervals, 0)] = 0
    return (most if _loses_nothing_by_running(unit) else least), most


def _loses_nothing_by_running(unit: Unit) -> bool:
    """Return whether running without power is as good as being off, as it is for most wind and solar power."""
    highest_w = max((one.max_w for one in unit.outputs if one), default=0)
    return (
        unit.before.on
        and all(one and not one.min_w and one.min_cost_micro_per_h <= 0 for one in unit.outputs)
        and min(unit.start_w, highest_w) <= unit.ramp_up_w
        and min(unit.stop_w, max([highest_w, *(unit.before.power_w or ())])) <= unit.ramp_down_w
    )


def _keeps_times(unit: Unit, on: Sequence[bool]) -> bool:
    return all(lasted >= (unit.min_down if on[number] else unit.min_up) for number, lasted in switches(unit, on))


def can_follow(unit: Unit, on: tuple[bool, ...]) -> bool:
    """Return whether a unit that runs in these intervals has powers that keep all its rules."""
    return not any(broken_limits(unit, unit_plan(unit, on, [0.0] * len(on))))
