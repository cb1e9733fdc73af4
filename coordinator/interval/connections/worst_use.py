"""Finds limits at which a feeder keeps its voltages and currents, whatever each connection does within them.

Each bound has a worst use of its own: those who load it use their limit, and those who relieve it do nothing. That is
not always full use, because an export can lower the voltage of another branch, or relieve a line of a mesh. Each pass
solves the AC power flow at the worst uses, and shares the room anew along the slopes there.

Inverters keep their set points, and tap changers and curves act.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np

from coordinator.interval.connections.sharing import Claim, shared
from topology.ac.feeder_flow import ONE_PU, FeederFlow
from topology.ac.feeder_state import ControlledFlow
from topology.ac.newton import NoSolutionError, Solution
from topology.arrays import BoolArray, FloatArray, IntArray, component_labels
from topology.feeder_model import CURRENT, LOWER, UPPER, Control, Tap
from topology.units import RATIO_BITS

_MOST_PASSES = 10
_SETTLED = 2**-8
"""The passes end at safe limits that the next pass would change by less than this share."""
_SLOPE_BITS, _ROOM_BITS = 16, 14
"""Slopes and rooms are rounded this coarsely, so that the last digits of a power flow do not reach the limits."""
_LEAST_USE_W = 64
"""A current of 0 has no direction, and so no slopes."""
_RESERVE_BITS = 11
"""2**-11 of each room stays free, so that the passes arrive on the safe side. After the last pass, that doubles."""


class InverterUse(NamedTuple):
    """An inverter's scheduled power, or None without an offer, and its set point."""

    power_w: int | None
    set_var: int


@dataclass(frozen=True)
class Uses:
    """The powers that can vary, each between `least_w` and its limit. A limit below `least_w` is used in full.

    1 W of a use injects `injects` W at its `bus`, and adds `demands` W to the demand that sets the reactive power. No
    limit is below `first_w`.
    """

    bus: IntArray
    injects: FloatArray
    demands: FloatArray
    least_w: FloatArray
    first_w: FloatArray
    inverters: Sequence[InverterUse] = ()


class _Rows(NamedTuple):
    """Bounds of the feeder, each as a linear function around the uses `at_w`. A positive slope takes up the margin."""

    bound: IntArray
    limit: FloatArray
    margin: FloatArray
    slope: FloatArray
    at_w: FloatArray

    def of(self, chosen: BoolArray | IntArray) -> _Rows:
        return _Rows._make(column[chosen] for column in self)

    def worst_w(self, least_w: FloatArray, limit_w: FloatArray) -> FloatArray:
        return np.where(self.slope > 0, limit_w, least_w)

    def worst_margin(self, least_w: FloatArray, limit_w: FloatArray) -> FloatArray:
        return np.asarray(self.margin - (self.slope * (self.worst_w(least_w, limit_w) - self.at_w)).sum(axis=1))


def _joined(parts: Sequence[_Rows]) -> _Rows:
    return _Rows(*(np.concatenate(column) for column in zip(*parts, strict=True)))


def safe_limits_w(flow: FeederFlow, uses: Uses, claims: Sequence[Claim], guess_w: FloatArray) -> FloatArray:
    """Return a limit for each use. If the feeder breaks a bound even at `first_w`, no limit makes that worse."""
    feeder, limit_w, safe_w = _Feeder(flow, uses), np.maximum(guess_w, uses.first_w), uses.first_w
    for number in range(_MOST_PASSES + _RESERVE_BITS):
        try:
            rows = feeder.rows(limit_w)
        except NoSolutionError:
            limit_w = (limit_w + safe_w) // 2
            continue
        least_w = np.minimum(uses.least_w, limit_w)
        room = rows.worst_margin(least_w, uses.first_w)
        is_safe = (rows.worst_margin(least_w, limit_w) >= np.minimum(room, 0)).all()
        safe_w = limit_w if is_safe else safe_w
        reserve = 2.0 ** (max(number + 1 - _MOST_PASSES, 0) - _RESERVE_BITS)
        limit_w = shared(np.maximum(rows.slope, 0), _rounded(room * (1 - reserve)), uses.first_w, claims)
        if is_safe and (number >= _MOST_PASSES or (np.abs(limit_w - safe_w) <= _SETTLED * safe_w + 1).all()):
            break
    return safe_w


def _rounded(room: FloatArray) -> FloatArray:
    mantissa, exponent = np.frexp(room)
    return np.asarray(np.floor(np.ldexp(np.rint(np.ldexp(mantissa, _ROOM_BITS)), exponent - _ROOM_BITS)))


class _Feeder:
    def __init__(self, flow: FeederFlow, uses: Uses) -> None:
        self._flow, self._uses, self._buses = flow, uses, len(flow.circuit.bus_ids)
        self._bounds = np.flatnonzero(flow.feeder.is_limited)
        self._var_per_w = uses.demands * flow.feeder.var_per_w[uses.bus] / (1 << RATIO_BITS)
        self._last: Solution | None = None
        self._controlled = ControlledFlow(flow)
        self._notches: list[set[int]] = [set() for _ in flow.feeder.taps]
        """The notches at which each tap changer has stood so far."""

    def rows(self, limit_w: FloatArray) -> _Rows:
        """Return each bound around its worst use, or around full use if the difference cannot matter."""
        moving = self._moving_taps()
        rows = self._worst_rows(limit_w)
        return rows if moving == self._moving_taps() else self.rows(limit_w)

    def _moving_taps(self) -> list[Tap]:
        return [tap for tap, notches in zip(self._flow.feeder.taps, self._notches, strict=True) if len(notches) > 1]

    def _worst_rows(self, limit_w: FloatArray) -> _Rows:
        least_w = np.minimum(self._uses.least_w, limit_w)
        rows = self._at_full_use(least_w, limit_w)
        guessed = np.abs(rows.slope * (rows.worst_w(least_w, limit_w) - rows.at_w)).sum(axis=1)
        is_close = (guessed > 0) & (rows.worst_margin(least_w, limit_w) < 2 * guessed)
        close, parts = rows.of(is_close), [rows.of(~is_close)]
        worst_w, place = np.unique(close.worst_w(least_w, limit_w), axis=0, return_inverse=True)
        parts += [self._around(use_w, close.bound[place == number]) for number, use_w in enumerate(worst_w)]
        return _joined(parts)

    def _at_full_use(self, least_w: FloatArray, limit_w: FloatArray) -> _Rows:
        """Return the bounds around full export and full import.

        A voltage needs only one of the two. A current needs both, with the least and the most reactive demand.
        """
        injects, bounds = self._uses.injects, self._bounds
        full_w, kinds = np.maximum(limit_w, least_w + _LEAST_USE_W * np.abs(injects)), self._flow.feeder.kinds[bounds]
        is_current = kinds == CURRENT

        def around(is_used: BoolArray, chosen: BoolArray) -> _Rows:
            return self._around(np.where(is_used, full_w, least_w), bounds[chosen])

        out, into = around(injects > 0, kinds != LOWER), around(injects <= 0, kinds != UPPER)
        parts = [out, into]
        if is_current.any() and (self._var_per_w * (full_w - least_w))[injects == 0].any():
            parts += [around(injects >= 0, is_current), around(injects < 0, is_current)]
        # If a current has the same direction at both, some other use may still reverse it.
        out, into = (one.of(self._flow.feeder.kinds[one.bound] == CURRENT) for one in (out, into))
        into = into.of((out.slope * into.slope).sum(axis=1) > 0)
        return _joined([*parts, into._replace(margin=2 * into.limit - into.margin, slope=-into.slope)])

    def _reserve_for_taps(self, solution: Solution) -> FloatArray:
        """Return the margin that each bound lacks just before a tap changer moves, at the edge of its band."""
        feeder = self._flow.feeder
        shift_pu = np.zeros((2, self._buses))
        for tap in self._moving_taps():
            parallel = [other.branch for other in feeder.taps if other.bus == tap.bus]
            from_bus, to_bus = feeder.ends[:, ~np.isin(feeder.branch_ids, parallel)]
            part = component_labels(from_bus, to_bus, self._buses)
            voltage_pu = abs(solution.voltage_pu[tap.bus]) * ONE_PU
            to_edges_pu = np.array([tap.max_pu - voltage_pu, voltage_pu - tap.min_pu]) + tap.hunting_pu
            behind_pu = np.outer(to_edges_pu.clip(0, abs(tap.step)) / ONE_PU, part == part[tap.bus])
            shift_pu = np.maximum(shift_pu, behind_pu)
        return np.append(shift_pu, shift_pu[1, feeder.ends] * feeder.rating_va)

    def _around(self, use_w: FloatArray, bounds: IntArray) -> _Rows:
        """Return some bounds at these uses. An inverter with a Q(P) curve may give all of its bus's power, or none."""
        uses = self._uses
        generation_w = np.bincount(uses.bus, (uses.injects + uses.demands) * use_w, self._buses)
        powers_w = dict.fromkeys(
            tuple(
                share * round(generation_w[inverter.bus]) if inverter.control is Control.POWER else use.power_w
                for inverter, use in zip(self._flow.feeder.inverters, uses.inverters, strict=True)
            )
            for share in (0, 1)
        )
        rows = _joined([self._solved(use_w, bounds, inverter_w) for inverter_w in powers_w])
        worse = rows.margin.reshape(len(powers_w), len(bounds)).argmin(axis=0)
        return rows.of(worse * len(bounds) + np.arange(len(bounds)))

    def _solved(self, use_w: FloatArray, bounds: IntArray, inverter_w: Sequence[int | None]) -> _Rows:
        """Solve the power flow. Return some of its bounds, scaled so that the largest slope of each is 2**16."""
        uses, flow = self._uses, self._flow
        injection_w, demand_w = (
            np.bincount(uses.bus, one * use_w, self._buses).astype(np.float64) for one in (uses.injects, uses.demands)
        )
        set_var = [inverter.set_var for inverter in uses.inverters]
        solution, settings = self._controlled.solve(injection_w, demand_w, inverter_w, set_var, self._last)
        self._last = solution
        for seen, notches in zip(self._notches, settings.notches, strict=True):
            seen.add(notches)
        reserve = self._reserve_for_taps(solution)[bounds]
        of_bus = flow.slopes(solution, bounds)[:, uses.bus]
        slope = of_bus.real * uses.injects - of_bus.imag * self._var_per_w
        largest = np.abs(slope).max(axis=1)
        scale = 2**_SLOPE_BITS / np.where(largest > 0, largest, 1)
        at_w = np.broadcast_to(use_w, slope.shape)
        limit, margin = flow.limit[bounds] * scale, (flow.margins(solution)[bounds] - reserve) * scale
        return _Rows(bounds, limit, margin, np.rint(slope * scale[:, None]), at_w)
