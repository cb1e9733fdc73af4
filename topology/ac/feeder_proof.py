"""Checks in integers that a dispatch keeps a feeder within its bounds, and that the rows with a price are true there.

Floating point only finds the `Witness`. The check needs sums, products and whole square roots:

1. The head has its set point, and at every other bus V * conj(Y V) equals the injection. So V are the true voltages.
2. For each row, the witness has a complex slope m at each bus: the real part for 1 W, and the imaginary part for 1 var.
   It satisfies the transposed equations of the power flow, Y^T (m * conj(V)) + conj(m * Y V) = g c. The row limits the
   size of c V, and g is the row's scale, turned against c V. These equations have one solution, so m is true.
3. The row's slopes are near m, and its slack equals the true margin of its bound.
4. No bound is broken, except as far as a row of its kind that declares a violation.
5. Y and the injections are those of the stated settings, and each controller would keep its setting at V.

A load that depends on the voltage adds its extra demand D(|V|) to equation 1, and Re(conj(m) D') conj(V) / |V| to 2.
For slopes at held losses, each end of a branch has its m less the mean real part of both ends' m.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from math import isqrt
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from topology.ac.feeder_controls import faults_of_settings
from topology.ac.feeder_flow import ONE_PU
from topology.ac.feeder_loads import beyond_watt, dependent_va
from topology.ac.feeder_rows import (
    MARGIN_BITS,
    REACTIVE_SHARE,
    ROUNDING_W,
    SLOPE_BITS,
    Row,
    is_cautious,
    largest_scale,
    slope_miss,
    slope_tolerance,
)
from topology.ac.feeder_state import PLAUSIBLE_PU, BusPower, Tracker
from topology.arrays import ComplexArray, IntArray
from topology.feeder_model import CURRENT, LOWER, PU_BITS, SHUNT_BITS, Feeder, Settings
from topology.units import RATIO_BITS

_Exact = NDArray[Any]
"""Python's integers, which cannot overflow."""
VOLTAGE_UNITS = 4
"""The voltages of two machines may differ by this many last digits, and still both pass."""
_LEAST_MISS = 1 << (PU_BITS - 4)
"""Each equation may miss by 1/16 VA, and by what the last digits of a voltage or a slope cause at its bus."""
_VOLTAGE_DIGITS, _SLOPE_DIGITS = 4 * VOLTAGE_UNITS, 256 * VOLTAGE_UNITS
_TURN_BITS = 12


class Witness(NamedTuple):
    """The voltage of each bus, and m and g of each row. The first axis has the real and the imaginary part, in 2**-48.

    `turn` is g without the row's scale.
    """

    voltage_pu: IntArray
    slopes: IntArray
    turn: IntArray


class Fault(NamedTuple):
    place: str
    problem: str


def witness_of(
    tracker: Tracker, power: BusPower, rows: Sequence[Row], settings: Settings, *, holds_losses: bool
) -> Witness:
    """Return the witness of a dispatch at these settings. Raises NoSolutionError."""
    if tracker.flow.feeder.has_controls:
        tracker = Tracker(tracker.flow.feeder.fixed_at(settings))
    flow, bounds = tracker.flow, np.array([row.bound for row in rows], dtype=np.int64)
    # The slopes of a solution belong to the point before its last step, so it takes one more.
    solution = flow.solve(power.injection_w, power.demand_w, tracker.solution(power))
    upright, scale = np.exp(-1j * np.angle(solution.voltage_pu[0])), np.array([row.scale for row in rows])
    voltage_pu = fixed_parts(solution.voltage_pu * upright)
    voltage_pu[:, 0] = flow.feeder.held_pu, 0
    slopes = flow.slopes(solution, bounds, holds_losses=holds_losses) * scale[:, None] / (1 << SLOPE_BITS)
    turn = flow.sign[bounds] * np.exp(-1j * np.angle(flow.phasors(solution)[bounds] * upright))
    return Witness(voltage_pu, fixed_parts(slopes), fixed_parts(turn))


def fixed_parts(values: ComplexArray) -> IntArray:
    """Return the real and the imaginary parts, in 2**-48."""
    return np.asarray(np.rint(np.array([values.real, values.imag]).clip(-1024, 1024) * ONE_PU), dtype=np.int64)


@dataclass(frozen=True)
class _Complex:
    """Complex integers. A product drops 48 binary places."""

    real: _Exact
    imag: _Exact

    @staticmethod
    def of(parts: IntArray, bits: int = 0) -> _Complex:
        return _Complex(*(parts.astype(object) << bits))

    def __add__(self, other: _Complex) -> _Complex:
        return _Complex(self.real + other.real, self.imag + other.imag)

    def __sub__(self, other: _Complex) -> _Complex:
        return _Complex(self.real - other.real, self.imag - other.imag)

    def __mul__(self, other: _Complex) -> _Complex:
        real, imag = self.real * other.real - self.imag * other.imag, self.real * other.imag + self.imag * other.real
        return _Complex(real >> PU_BITS, imag >> PU_BITS)

    def __getitem__(self, places: IntArray) -> _Complex:
        return _Complex(self.real[places], self.imag[places])

    def times(self, factors: _Exact) -> _Complex:
        return _Complex(self.real * factors, self.imag * factors)

    def conjugate(self) -> _Complex:
        return _Complex(self.real, -self.imag)

    def sizes(self) -> _Exact:
        return np.array([*map(isqrt, self.real**2 + self.imag**2)], dtype=object)

    def summed(self, places: IntArray, count: int) -> _Complex:
        total = np.zeros((2, count), dtype=object)
        np.add.at(total[0], places, self.real)
        np.add.at(total[1], places, self.imag)
        return _Complex(*total)

    @staticmethod
    def joined(*parts: _Complex) -> _Complex:
        return _Complex(np.concatenate([one.real for one in parts]), np.concatenate([one.imag for one in parts]))


class Proof:
    """The stated voltages of a feeder, and what follows from them. `margin` is for each bound, in 2**-48 pu or VA."""

    def __init__(
        self, feeder: Feeder, power: BusPower, witness: Witness, settings: Settings, *, holds_losses: bool
    ) -> None:
        self._holds_losses = holds_losses
        self._controlled = feeder
        self._settings = settings
        feeder = feeder.fixed_at(settings)
        self._feeder, self._power, self._witness, self._buses = feeder, power, witness, len(feeder.bus_ids)
        self._series = _Complex.of(feeder.series_va, PU_BITS)
        self._end, self._shunt = (
            _Complex.of(one, PU_BITS - SHUNT_BITS) for one in (feeder.end_fine, feeder.shunt_fine)
        )
        self._turns, self._voltage = _Complex.of(feeder.turns), _Complex.of(witness.voltage_pu)
        at_ends = self._into_branches(self._voltage[feeder.ends.ravel()], self._turns)
        self._end_current = at_ends
        self._current = self._at_buses(at_ends, self._voltage)
        self._phasors = _Complex.joined(self._voltage, self._voltage, at_ends)
        self._sizes, self._sign = self._phasors.sizes(), np.where(feeder.kinds == LOWER, -1, 1).astype(object)
        self._nominal = np.append(np.ones(2 * self._buses, np.int64), np.tile(feeder.rating_va, 2)).astype(object)
        limit = np.append(feeder.limit_pu.astype(object), self._nominal[2 * self._buses :] << PU_BITS)
        self.margin: _Exact = self._sign * (limit - self._sizes)
        rounding = (feeder.kinds == CURRENT) * (ROUNDING_W << PU_BITS)
        self._allowed = (self._nominal << (PU_BITS - MARGIN_BITS)) + rounding.astype(object)
        self._strength = np.zeros(self._buses, dtype=object)
        np.add.at(self._strength, feeder.ends.ravel(), np.tile(np.abs(feeder.series_va).sum(axis=0), 2).astype(object))

    def _dependent(self, of_current: _Exact, of_impedance: _Exact) -> _Complex:
        """Return the sum of the demand with a constant current and with a constant impedance, each times a factor."""
        parts_va = dependent_va(self._feeder, self._power.demand_w)
        return _Complex(*(parts_va[:, 0] * of_current + parts_va[:, 1] * of_impedance))

    def _into_branches(self, at_ends: _Complex, turns: _Complex) -> _Complex:
        """Return the currents at all tails, then at all heads. Conjugate `turns` give the transposed admittances."""
        tail, head = (at_ends[places] for places in np.arange(len(at_ends.real)).reshape(2, -1))
        inner = tail * turns
        through = self._series * (inner - head)
        return _Complex.joined((through + self._end * inner) * turns.conjugate(), self._end * head - through)

    def _at_buses(self, at_ends: _Complex, voltage: _Complex) -> _Complex:
        return at_ends.summed(self._feeder.ends.ravel(), self._buses) + self._shunt * voltage

    def _missed(self, miss: _Complex, digits: int) -> list[str]:
        """Return the buses whose equation does not hold. The head has none."""
        is_missed = np.maximum(np.abs(miss.real), np.abs(miss.imag)) > _LEAST_MISS + self._strength * digits
        return [f"bus {self._feeder.bus_ids[bus]}" for bus in np.flatnonzero(is_missed) if bus]

    def faults_of_voltages(self) -> Iterator[Fault]:
        """Yield the buses whose stated voltage is not the true one."""
        feeder = self._feeder
        injection_w = self._power.injection_w.astype(object)
        demand_w = self._power.demand_w.astype(object)
        if self._witness.voltage_pu[:, 0].tolist() != [feeder.held_pu, 0]:
            yield Fault(f"bus {feeder.bus_ids[0]}", "its stated voltage is not its set point")
        var = (feeder.fixed_var.astype(object) << RATIO_BITS) - demand_w * feeder.var_per_w.astype(object)
        miss = self._voltage * self._current.conjugate() - _Complex(injection_w << PU_BITS, var << PU_BITS - RATIO_BITS)
        if feeder.load_model is not None:
            size_pu = self._sizes[: self._buses]
            miss += self._dependent(size_pu - (1 << PU_BITS), (size_pu**2 >> PU_BITS) - (1 << PU_BITS))
        for bus in self._missed(miss, _VOLTAGE_DIGITS):
            yield Fault(bus, "the stated voltages do not fit its AC balance")
        is_far = np.abs(self._sizes[: self._buses] - (1 << PU_BITS)) > int(PLAUSIBLE_PU * ONE_PU)
        for place in np.flatnonzero(is_far):
            yield Fault(f"bus {feeder.bus_ids[place]}", "its stated voltage is no operating point of a grid")

    def faults_of_settings(self) -> Iterator[Fault]:
        """Yield the tap changers and inverters whose stated setting is not allowed."""
        voltage_pu = self._sizes[: self._buses].tolist()
        return map(
            Fault._make, faults_of_settings(self._controlled, self._settings, voltage_pu, self._power.inverter_w)
        )

    def faults_of_bounds(self, rows: Sequence[Row]) -> Iterator[Fault]:
        """Yield the broken bounds, given the rows that are proven. The worst row of a kind excuses its kind."""
        kinds, excused = self._feeder.kinds, np.zeros(CURRENT + 1, dtype=object)
        for bound in (row.bound for row in rows):
            excused[kinds[bound]] = max(excused[kinds[bound]], -(self.margin[bound] // self._nominal[bound]))
        is_broken = -self.margin > excused[kinds] * self._nominal + self._allowed
        for bound in np.flatnonzero(is_broken & self._feeder.is_limited).tolist():
            unit = "VA" if kinds[bound] == CURRENT else "pu"
            yield Fault(self._feeder.label(bound), f"is broken: it has {self._sizes[bound] / ONE_PU:.6g} {unit}")

    def faults_of_row(self, number: int, row: Row, slack_w: int, passes: int) -> Iterator[Fault]:
        """Yield what is wrong with a row, given its limit less its value. `number` is its place in the witness."""
        feeder, label = self._feeder, self._feeder.label(row.bound)
        slopes, bits = _Complex.of(self._witness.slopes[:, number]), PU_BITS - SLOPE_BITS
        if not self._are_true(row, slopes, _Complex.of(self._witness.turn[:, number, None])):
            yield Fault(label, "the witness of its slopes does not fit the stated voltages")
        w_per_w, var_per_w = beyond_watt(feeder, self._sizes[: self._buses] >> PU_BITS - RATIO_BITS)
        of_loads = slopes.real * w_per_w + slopes.imag * var_per_w
        true = (slopes.real + (of_loads * self._power.load_share.astype(object) >> 2 * RATIO_BITS)) >> bits
        miss = slope_miss(row.slopes, true[0], true[1], passes)
        # Where more injection does not relieve the bound either, the slope for less is as true.
        miss = np.where(true[1] >= -slope_tolerance(0), np.minimum(miss, np.abs(row.slopes - true[0])), miss)
        for bus in np.flatnonzero(miss > slope_tolerance(passes)):
            yield Fault(label, f"its slope at bus {feeder.bus_ids[bus]} is off by {miss[bus] / (1 << SLOPE_BITS):.3g}")
        largest = max(np.abs(row.slopes).max(), (np.abs(slopes.imag).max() >> bits) // REACTIVE_SHARE)
        if largest < 1 << (SLOPE_BITS - 2) and row.scale < largest_scale(feeder, row.bound):
            yield Fault(label, "its scale is too small, which makes a violation cheap")
        true_w, allowed_w = (row.scale * one[row.bound] >> PU_BITS + SLOPE_BITS for one in (self.margin, self._allowed))
        may_be_narrow = is_cautious(self._controlled, passes) and -2 * ROUNDING_W <= slack_w < true_w
        if abs(slack_w - true_w) > allowed_w + ROUNDING_W and not may_be_narrow:
            yield Fault(label, f"its row leaves {slack_w} W, but the stated voltages leave {true_w} W")

    def _are_true(self, row: Row, slopes: _Complex, turn: _Complex) -> bool:
        bound, size, ends = np.array([row.bound]), self._sizes[row.bound], self._feeder.ends.ravel()
        turned = (turn * self._phasors[bound]).times(self._sign[bound])
        if slopes.sizes()[0] or max(abs(turned.real[0] - size), abs(turned.imag[0])) >= size >> _TURN_BITS:
            return False
        pull = _Complex(*(part * row.scale >> SLOPE_BITS for part in (turn.real, turn.imag)))
        weighted = slopes * self._voltage.conjugate()
        at_ends, miss = weighted[ends], (slopes * self._current).conjugate()
        if self._holds_losses:
            mean = np.tile(slopes.real[self._feeder.ends].sum(axis=0) // 2, 2)
            of_losses = _Complex(mean, 0 * mean)
            at_ends -= of_losses * self._voltage[ends].conjugate()
            miss -= (of_losses * self._end_current).conjugate().summed(ends, self._buses)
        if self._feeder.kinds[row.bound] == CURRENT:
            at_ends -= pull.summed(bound - 2 * self._buses, len(ends))
        else:
            miss -= pull.summed(bound % self._buses, self._buses)
        miss += self._at_buses(self._into_branches(at_ends, self._turns.conjugate()), weighted)
        if self._feeder.load_model is not None:
            inverse_pu = (1 << 2 * PU_BITS) // np.maximum(self._sizes[: self._buses], 1)
            of_loads = (slopes.conjugate() * self._dependent(inverse_pu, np.full_like(inverse_pu, 2 << PU_BITS))).real
            miss += _Complex(of_loads, 0 * of_loads) * self._voltage.conjugate()
        return not self._missed(miss, _SLOPE_DIGITS)
