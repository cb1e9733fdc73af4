"""Chooses the reactive power of a feeder's inverters, so that the market has to move as little active power as it can.

This is a small AC optimal power flow, solved as a sequence of linear programs. It begins at a dispatch that breaks a
bound. Moving a step costs the distance of its price from the market's, and reactive power costs almost nothing. Only
the set points are kept: the market itself then moves the active power, and sets the prices.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

import numpy as np

from topology.ac.feeder_flow import ONE_PU
from topology.ac.feeder_rows import Point
from topology.ac.feeder_state import BusPower, Tracker
from topology.arrays import FloatArray, IntArray
from topology.feeder_model import CURRENT, PER_POSITION
from topology.units import RATIO_BITS

_USUAL_PER_MWH = 100.0
"""The market's price counts as the nearest to this one that fits the accepted and the rejected steps."""
_MOVE_PER_MWH = 10.0
_REACTIVE_PER_MVARH = 0.02
_VIOLATION_PER_MWH = 1e6
_RESERVE = 2**-12
"""The set points leave this share of each bound's nominal value free, so that rounding curtails nothing."""
_SETTLED = 2**-7
_MOST_PROGRAMS = 16
_NEW_BOUNDS = 12
_SLOPE_BITS = 14
"""Slopes are rounded this coarsely, so that all machines solve the same program."""
_UNIT_W = 1024.0

Solver = Callable[[FloatArray, FloatArray, FloatArray, FloatArray], tuple[FloatArray, FloatArray]]
"""Takes c, A, b and u. It minimizes c @ x with A @ x <= b and 0 <= x <= u, and returns x and the duals."""


class FeederSteps(NamedTuple):
    """The steps in a feeder. `bus` is a position in the feeder, and `load_share` the part of loads, in 2**-24."""

    bus: IntArray
    price_per_mwh: FloatArray
    width_w: IntArray
    accepted_w: IntArray
    load_share: IntArray


class _Plan(NamedTuple):
    """Set points, the cost of all moves and remaining violations, and whether any tap changer moved on the way."""

    cost: float
    set_var: tuple[int, ...]
    moves_taps: bool = False


class _Tangents(NamedTuple):
    """Rows `slopes @ moves <= limit_w`. `scale` has the watts of each row per pu or per VA."""

    bound: IntArray
    scale: FloatArray
    slopes: FloatArray
    limit_w: FloatArray


def set_points_var(tracker: Tracker, power: BusPower, steps: FeederSteps, solver: Solver) -> tuple[int, ...]:
    """Return a set point for each inverter: the default, unless a bound is broken. Raises NoSolutionError."""
    point = Point(tracker, power)
    if not point.has_collapsed and (point.excess <= point.tolerance).all():
        return power.set_var
    search = _Search(tracker, power, steps, solver)
    plan = search.plan(point, np.zeros_like(point.margin))
    if plan.moves_taps:
        # A tap changer works against reactive power, so it can be better to stop before it moves.
        plan = min(plan, search.plan(point, _narrowing_for_taps(point)))
    return plan.set_var


def _narrowing_for_taps(point: Point) -> FloatArray:
    """Return how much narrower each bound must be, so that the tap changers keep their positions."""
    feeder = point.feeder
    narrowing = np.zeros_like(point.margin)
    for tap, notches in zip(feeder.taps, point.settings.notches, strict=True):
        if tap.notch == PER_POSITION and tap.bus:
            # A tap changer that has moved stops at the first position within its band.
            step_pu = abs(tap.step) * 7 // 8
            raised = (notches - (tap.initial or 0)) * tap.raising
            high_pu = tap.min_pu + step_pu if raised > 0 else tap.max_pu
            low_pu = tap.max_pu - step_pu if raised < 0 else tap.min_pu
            narrowing[tap.bus] = (feeder.limit_pu[0, tap.bus] - high_pu) / ONE_PU
            narrowing[len(feeder.bus_ids) + tap.bus] = (low_pu - feeder.limit_pu[1, tap.bus]) / ONE_PU
    return np.asarray(np.minimum(narrowing, point.margin).clip(0))


def _move_costs(steps: FeederSteps) -> FloatArray:
    """Return the cost of taking less of each step, and then of taking more."""
    price = steps.price_per_mwh
    at_least = price[steps.accepted_w > 1].max(initial=_USUAL_PER_MWH)
    market = price[steps.accepted_w < steps.width_w - 1].min(initial=at_least)
    return np.asarray(np.append(market - price, price - market).clip(0) + _MOVE_PER_MWH)


class _Search:
    """The columns are moves that are not negative: less of each step, more of it, less var, and more var."""

    def __init__(self, tracker: Tracker, power: BusPower, steps: FeederSteps, solver: Solver) -> None:
        self._solver = solver
        self._tracker = tracker
        self._power = power
        self._steps = steps
        self._feeder = tracker.flow.feeder
        pairs = zip(self._feeder.inverters, power.inverter_w, strict=True)
        range_var = np.array([inverter.range_var(power_w) for inverter, power_w in pairs]).T
        room = np.concatenate([steps.accepted_w, steps.width_w - steps.accepted_w, *np.diff(range_var, axis=0)])
        self._is_free = room > 0
        self._room = room[self._is_free]
        reactive_costs = np.full(2 * len(power.set_var), _REACTIVE_PER_MVARH)
        self._cost = np.append(_move_costs(steps), reactive_costs)[self._is_free]

    def plan(self, point: Point, narrowing: FloatArray) -> _Plan:
        """Return the best set points that the programs find, beginning at the market's dispatch."""
        best = _Plan(np.inf, self._power.set_var)
        if not self._room.size:
            return best
        moves = np.zeros(len(self._room))
        rows = _Tangents(np.zeros(0, np.int64), np.zeros(0), np.zeros((0, len(moves))), np.zeros(0))
        rows = self._tangents(point, moves, narrowing, rows)
        positions = {point.settings.notches}
        for _ in range(_MOST_PROGRAMS):
            cost_before = self._cost @ moves
            moves, dearest = self._solve(rows)
            point = Point(self._tracker, self._moved(moves))
            positions.add(point.settings.notches)
            rows = self._tangents(point, moves, narrowing, rows)
            if point.has_collapsed:
                continue
            cost = self._cost @ moves
            violation_w = round((-rows.scale * point.margin[rows.bound]).max(initial=0))
            penalty = 2 * violation_w * max(dearest, _USUAL_PER_MWH)
            best = min(best, _Plan(round(cost + penalty), point.power.set_var))
            if abs(cost - cost_before) + penalty <= _SETTLED * cost:
                break
        return best._replace(moves_taps=len(positions) > 1)

    def _moved(self, moves: FloatArray) -> BusPower:
        power = self._power
        steps = self._steps
        columns = np.zeros(len(self._is_free), dtype=np.int64)
        columns[self._is_free] = moves
        step_w, var = (np.diff(part.reshape(2, -1), axis=0)[0] for part in np.split(columns, [2 * len(steps.bus)]))
        injection_w = power.injection_w.copy()
        demand_w = power.demand_w.copy()
        np.add.at(injection_w, steps.bus, step_w)
        np.subtract.at(demand_w, steps.bus, step_w * steps.load_share >> RATIO_BITS)
        return power._replace(injection_w=injection_w, demand_w=demand_w, set_var=tuple((var + power.set_var).tolist()))

    def _tangents(self, point: Point, moves: FloatArray, narrowing: FloatArray, earlier: _Tangents) -> _Tangents:
        """Return the tangents here of the earlier bounds, and of the worst others."""
        feeder = self._feeder
        steps = self._steps
        margin = point.margin - narrowing - _RESERVE * point.nominal
        is_wanted = feeder.is_limited & ((margin < 0) | point.has_collapsed)
        is_wanted[earlier.bound] = False
        new = point.worst_bounds(is_wanted)[:_NEW_BOUNDS]
        bounds = np.unique(np.concatenate([earlier.bound, new, np.flatnonzero(narrowing)]))
        by_bus = point.sensitivities(bounds)
        var_per_w = feeder.var_per_w[steps.bus] * (steps.load_share / (1 << 2 * RATIO_BITS))
        by_step = by_bus.real[:, steps.bus] + by_bus.imag[:, steps.bus] * var_per_w
        by_var = by_bus.imag[:, feeder.inverter_buses]
        scale = 1 / np.abs(by_bus).max(axis=1, initial=2**-40)
        slopes = scale[:, None] * np.hstack([-by_step, by_step, -by_var, by_var])[:, self._is_free]
        slopes = np.ldexp(np.rint(np.ldexp(slopes, _SLOPE_BITS)), -_SLOPE_BITS)
        # If the dispatch has no power flow, the tangents belong to a share of it.
        power_va = self._tracker.flow.varying_va(point.power.injection_w, point.power.demand_w)
        rest = (1 - point.share) * ((by_bus @ power_va.conj()).real + by_var @ point.power.set_var)
        rows = _Tangents(bounds, scale, slopes, slopes @ moves + scale * (margin[bounds] - rest))
        # The limit of a current is a circle. Its earlier tangents stay, but may not overstate the current here.
        kept = _Tangents._make(column[feeder.kinds[earlier.bound] == CURRENT] for column in earlier)
        if not point.has_collapsed:
            exact_w = kept.slopes @ moves + kept.scale * margin[kept.bound]
            kept = kept._replace(limit_w=np.maximum(kept.limit_w, exact_w))
        return _Tangents._make(map(np.concatenate, zip(kept, rows, strict=True)))

    def _solve(self, rows: _Tangents) -> tuple[FloatArray, float]:
        """Return the cheapest moves in whole W and var, and the highest shadow price."""
        count = len(rows.bound)
        columns, duals = self._solver(
            np.append(self._cost, np.full(count, _VIOLATION_PER_MWH)),
            np.hstack([rows.slopes, -np.eye(count)]),
            np.rint(rows.limit_w) / _UNIT_W,
            np.append(self._room / _UNIT_W, np.full(count, np.inf)),
        )
        return np.rint(columns[: len(self._room)] * _UNIT_W), float(np.abs(duals).max(initial=0))
