"""The starts and stops that no plan has foreseen. Trial clearings of the next interval ask for them."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple

import numpy as np

from coordinator.market.offers import MarketRules
from coordinator.market.sites import values_at_sites
from gridaccord.simulation.book import Book, shed_w
from gridaccord.simulation.clearing import Dispatch
from gridaccord.simulation.two_settlement.operating import RunningUnit
from topology.arrays import FloatArray
from topology.dc import DcNetwork

_LEAST_SAVING_PER_H = 0.01
_ROUNDING_W = 20


class Trial(NamedTuple):
    """A clearing that binds nobody. `prices` is per MWh, by site.

    `shortage_w` is the shed demand and the overloads. `surplus_w` is what units lack of their lowest power.
    """

    cost_per_h: float
    prices: FloatArray
    shortage_w: float
    surplus_w: float

    @staticmethod
    def of(book: Book, cleared: Dispatch, network: DcNetwork, rules: MarketRules) -> Trial:
        return Trial(
            cleared.objective_per_h(book, rules),
            values_at_sites(network, cleared.lmp),
            shed_w(book, cleared.power_w).sum() + sum(limit.overload_w for limit in cleared.limits),
            np.maximum(book.fixed_w - cleared.power_w, 0).sum(),
        )

    @property
    def has_surplus(self) -> bool:
        return self.surplus_w > _ROUNDING_W

    @property
    def is_balanced(self) -> bool:
        return max(self.shortage_w, self.surplus_w) <= _ROUNDING_W

    def relieves(self, before: Trial, *, may_add_surplus: bool) -> bool:
        """Return whether there is less shortage than before, or else less surplus."""
        if self.shortage_w < before.shortage_w - _ROUNDING_W:
            return may_add_surplus or self.surplus_w <= before.surplus_w + _ROUNDING_W
        return self.shortage_w <= before.shortage_w and self.surplus_w < before.surplus_w - _ROUNDING_W


Clear = Callable[[], Trial]
"""Clears the present offers of the next interval."""


def switch_units(units: Sequence[RunningUnit], clear: Clear, *, is_plan_outdated: bool) -> Trial:
    """Decide which units run in the next interval, and return the last trial.

    A plan has already weighed each start against the prices that it expects. So units switch just to save money only
    if series or offers have outdated the plan.
    """
    for unit in units:
        unit.stop_if_withheld()
    trial = continue_transitions(units, clear, clear())
    if is_plan_outdated:
        trial = switch_fast_start_units(units, clear, trial)
    return restore_balance(units, clear, trial)


def switch_fast_start_units(units: Sequence[RunningUnit], clear: Clear, trial: Trial) -> Trial:
    """Start or stop, one by one, the units that have a choice, if that lowers the cost. Return the last trial.

    A unit is tried once, and only if the price at its site speaks for it. The cheapest starts come first.
    """
    untried = [unit for unit in units if unit.has_choice]
    while wanting := [unit for unit in untried if unit.gains_by_running(trial.prices[unit.site]) != unit.is_on]:
        unit = min(wanting, key=lambda unit: unit.cost_per_mwh)
        untried.remove(unit)
        if not unit.has_choice:  # An earlier start may have taken the room for this one.
            continue
        was_on = unit.is_on
        unit.switch(not was_on)
        switched = clear()
        if switched.cost_per_h + unit.start_cost_per_h < trial.cost_per_h - _LEAST_SAVING_PER_H:
            trial = switched
        elif was_on and unit.is_overdue and (slower := _slow_down(unit, units, clear, switched)) is not switched:
            trial = slower
        else:
            unit.switch(was_on)
    return trial


def restore_balance(units: Sequence[RunningUnit], clear: Clear, trial: Trial) -> Trial:
    """Let any unit leave its plan, within its rules, to relieve a shortage or a surplus. Return the last trial.

    Running units first offer all that they can reach. Then units switch if that makes nothing worse. As a last resort,
    starts and stops take longer, and a start may cause a surplus.
    """
    trial = _switch(units, clear, _release(units, clear, trial), is_last_resort=False)
    for unit in units:
        trial = _slow_down(unit, units, clear, trial)
    return _switch(units, clear, trial, is_last_resort=True)


def continue_transitions(units: Sequence[RunningUnit], clear: Clear, trial: Trial) -> Trial:
    """Go on with the starts and stops that are overdue. Return the last trial."""
    for unit in (unit for unit in units if unit.is_overdue):
        trial = _slow_down(unit, units, clear, _release(units, clear, trial))
    return trial


def _switch(units: Sequence[RunningUnit], clear: Clear, trial: Trial, *, is_last_resort: bool) -> Trial:
    """Start the cheapest units, and then stop the dearest, as far as each relieves the imbalance."""
    if trial.is_balanced:
        return trial
    able = sorted((unit for unit in units if unit.may_switch), key=lambda unit: unit.cost_per_mwh)
    for unit in [unit for unit in able if not unit.is_on] + [unit for unit in reversed(able) if unit.is_on]:
        was_on = unit.is_on
        if trial.is_balanced or (trial.prices[unit.site] > 0) == was_on:
            continue
        unit.switch(not was_on, is_released=True)
        switched = _release(units, clear, clear())
        if is_last_resort:
            switched = _slow_down(unit, units, clear, switched)
        is_worthwhile = unit.later_surplus_w <= max(trial.shortage_w - switched.shortage_w, 0)
        if is_worthwhile and switched.relieves(trial, may_add_surplus=is_last_resort):
            trial = switched
        else:
            unit.switch(was_on, is_released=True)
    return trial


def _slow_down(unit: RunningUnit, units: Sequence[RunningUnit], clear: Clear, trial: Trial) -> Trial:
    """Spread a start or stop that the other units' ramps cannot follow. A plan gives them a whole period for it."""
    is_starting = unit.is_on
    imbalance_w = round(trial.surplus_w if is_starting else trial.shortage_w)
    if not unit.may_take_longer or imbalance_w <= _ROUNDING_W:
        return trial
    if imbalance_w > sum(other.beyond_ramp_w(is_upward=not is_starting) for other in units):
        return trial
    unit.take_longer(imbalance_w)
    if (slower := _release(units, clear, clear())).relieves(trial, may_add_surplus=False):
        return slower
    unit.switch(is_starting, is_released=True)
    return trial


def _release(units: Sequence[RunningUnit], clear: Clear, trial: Trial) -> Trial:
    """Let all running units offer what they can reach, if that relieves an imbalance."""
    if trial.is_balanced or not (restricted := [unit for unit in units if unit.is_restricted]):
        return trial
    for unit in restricted:
        unit.switch(True, is_released=True)
    if (released := clear()).relieves(trial, may_add_surplus=True):
        return released
    for unit in restricted:
        unit.switch(True)
    return trial
