"""The steady state of a feeder with its tap changers and inverters, at each dispatch of a clearing."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

import numpy as np

from topology.ac.controllers import VoltageCurves
from topology.ac.feeder_flow import ONE_PU, FeederFlow, Watts
from topology.ac.newton import NoSolutionError, Solution
from topology.arrays import FloatArray, IntArray
from topology.feeder_model import Control, Feeder, Settings
from topology.units import W_PER_MW

PLAUSIBLE_PU = 0.375
"""A dispatch that moves a voltage farther than this from 1 pu counts as having no power flow."""
_MOST_HALVINGS = 40
_MOST_TAP_MOVES = 100


class BusPower(NamedTuple):
    """The net injection of each bus of a feeder, and what its loads take.

    `load_share` says, in 2**-24, which part of the next watt comes from loads: row 0 for less injection, 1 for more.
    A load keeps its power factor, so its slope differs from that of a generator.

    Each inverter has its power, which is None without an offer, and a set point, which counts only within a range.
    """

    injection_w: IntArray
    demand_w: IntArray
    load_share: IntArray
    inverter_w: tuple[int | None, ...] = ()
    set_var: tuple[int, ...] = ()


class ControlledFlow:
    """Solves a feeder whose controllers act. Tap changers begin at their initial positions, and step together."""

    def __init__(self, flow: FeederFlow) -> None:
        self._feeder = flow.feeder
        self._flows = {(0,) * len(flow.feeder.taps): flow}

    def solve(
        self,
        injection_w: Watts,
        demand_w: Watts,
        inverter_w: Sequence[int | None],
        set_var: Sequence[int],
        start: Solution | None,
    ) -> tuple[Solution, Settings]:
        """Return the steady state. Raises NoSolutionError."""
        taps = self._feeder.taps
        notches = tuple(tap.initial or 0 for tap in taps)
        visited = set()
        is_hunting = False
        for _ in range(_MOST_TAP_MOVES):
            if notches not in self._flows:
                self._flows[notches] = FeederFlow(self._feeder.tapped(notches))
            start, reactive_var = _on_curves(self._flows[notches], injection_w, demand_w, inverter_w, set_var, start)
            is_hunting |= notches in visited
            visited.add(notches)
            following = tuple(
                tap.following(notch, round(abs(start.voltage_pu[tap.bus]) * ONE_PU), is_hunting * tap.hunting_pu)
                for tap, notch in zip(taps, notches, strict=True)
            )
            if following == notches:
                return start, Settings(notches, reactive_var)
            notches = following
        raise NoSolutionError("its tap changers never come to rest")


def _on_curves(
    flow: FeederFlow,
    injection_w: Watts,
    demand_w: Watts,
    inverter_w: Sequence[int | None],
    set_var: Sequence[int],
    start: Solution | None,
) -> tuple[Solution, tuple[int, ...]]:
    """Return the solution at fixed taps, and the reactive power of each inverter in whole var."""
    inverters = flow.feeder.inverters
    if not inverters:
        return flow.solve(injection_w, demand_w, start), ()
    reactive_var = np.zeros(len(inverters))
    curves = {}
    for place, (inverter, power_w) in enumerate(zip(inverters, inverter_w, strict=True)):
        if inverter.control is Control.RANGE or inverter.is_off(power_w):
            low_var, _, high_var = inverter.range_var(power_w)
            reactive_var[place] = min(max(set_var[place], low_var), high_var)
        elif inverter.control is Control.POWER:
            reactive_var[place] = inverter.curve_var(power_w or 0)
        else:
            curves[place] = inverter.bus, np.divide(inverter.inputs, ONE_PU), np.divide(inverter.var, W_PER_MW)

    def solve(curve_var: FloatArray) -> Solution:
        nonlocal start
        reactive_var[list(curves)] = curve_var
        start = flow.solve(injection_w, demand_w, start, reactive_var)
        return start

    settled_mvar = VoltageCurves(list(curves.values())).settled_mvar(lambda mvar: solve(mvar * W_PER_MW))
    return solve(np.rint(settled_mvar * W_PER_MW)), tuple(reactive_var.astype(np.int64).tolist())


class Tracker:
    """The power flow of a feeder during the passes. Each solution is the first guess for the next one.

    `settings` belong to the last solution.
    """

    def __init__(self, feeder: Feeder) -> None:
        self.flow = FeederFlow(feeder)
        self.settings = Settings()
        self._controlled = ControlledFlow(self.flow)
        self._last: tuple[object, Solution] | None = None

    def solution(self, power: BusPower, share: float = 1.0) -> Solution:
        """Return the solution at a share of this power. Raises NoSolutionError."""
        power_w = share * np.array([power.injection_w, power.demand_w])
        inverter_w = [whole_w and round(share * whole_w) for whole_w in power.inverter_w]
        set_var = [round(share * var) for var in power.set_var]
        key = power_w.tobytes(), inverter_w, set_var
        start = None
        if self._last is not None:
            if self._last[0] == key:
                return self._last[1]
            # From a point near collapse, Newton's method could find the second solution, with very low voltages.
            start = self._last[1] if np.abs(np.abs(self._last[1].voltage_pu) - 1).max() < 0.15 else None
        self._last = None
        solution, self.settings = self._controlled.solve(power_w[0], power_w[1], inverter_w, set_var, start)
        self._last = key, solution
        return solution

    def nearest(self, power: BusPower) -> tuple[Solution, float]:
        """Return the solution and 1, or else a useful solution at a share of the power. Raises NoSolutionError."""
        for share in (0.5**halvings for halvings in range(_MOST_HALVINGS)):
            with suppress(NoSolutionError):
                found = self.solution(power, share)
                if np.abs(np.abs(found.voltage_pu) - 1).max() < PLAUSIBLE_PU and not self._is_past_peak(found, power):
                    return found, share
        raise NoSolutionError("even without power, its voltages are far from 1 pu")

    def _is_past_peak(self, solution: Solution, power: BusPower) -> bool:
        """A voltage rises with the export, and then falls again. From there, slopes point away from the idle feeder."""
        margin = self.flow.margins(solution)[: len(power.injection_w)]
        worst = np.array([margin.argmin()])
        if margin[worst] >= 0:
            return False
        power_va = self.flow.varying_va(power.injection_w, power.demand_w)
        if (self.flow.slopes(solution, worst) @ power_va.conj()).real >= 0:
            return False
        # More of all power also lowers the voltage beside a busy town. Less export still helps there.
        if self.flow.slopes(solution, worst).real @ power.injection_w.clip(0) >= 0:
            return False
        idle = FeederFlow(self.flow.feeder.tapped(self.settings.notches))
        return bool(idle.margins(idle.solve(0 * power_va.real, 0 * power_va.real))[worst] >= 0)
