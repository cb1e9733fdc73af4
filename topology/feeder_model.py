"""The AC model of a feeder in integers, with its tap changers and inverters.

A `DcNetwork` carries these models. `topology.ac.feeders` builds them.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Collection, Sequence
from dataclasses import dataclass, fields, replace
from enum import IntEnum
from functools import cached_property
from math import ldexp
from typing import NamedTuple

import numpy as np

from topology.arrays import BoolArray, IntArray, component_labels
from topology.units import UNLIMITED_W

PU_BITS, SHUNT_BITS, FEEDER_LIMIT = 48, 10, 1 << 56
UPPER, LOWER, CURRENT = range(3)
"""The kinds of bounds in a feeder."""
PER_POSITION = 1000


class Tap(NamedTuple):
    """A tap changer that keeps the voltage of a feeder's `bus` in a band. See `topology.grid.TapChanger`.

    It moves by `lowest` to `highest` notches from its saved position. Each adds `step` to the turns, and `raising` is
    the direction that raises the voltage. `start` and `notch` are in thousandths of a position.
    """

    branch: str
    bus: int
    min_pu: int
    max_pu: int
    step: int
    lowest: int
    highest: int
    at_to_bus: int
    raising: int
    start: int
    notch: int
    initial: int | None = None
    """The notches at which the interval begins. They are state, and no part of the grid. None is the saved position."""

    def position(self, notches: int) -> float:
        return (self.start + notches * self.notch) / PER_POSITION

    def beginning_at(self, position: float | None) -> Tap:
        """Return the tap changer at the notch nearest to a position, or else at its saved position."""
        notches = 0 if position is None else round((position * PER_POSITION - self.start) / self.notch)
        return self._replace(initial=min(max(notches, self.lowest), self.highest))

    @property
    def hunting_pu(self) -> int:
        """How much wider each side of the band must be, so that no step can jump over it."""
        return max(0, abs(self.step) * 5 // 4 - (self.max_pu - self.min_pu)) // 2

    def following(self, notches: int, voltage_pu: int, widening_pu: int) -> int:
        """Return the notches after one action of the controller."""
        missing_pu = min(max(voltage_pu, self.min_pu - widening_pu), self.max_pu + widening_pu) - voltage_pu
        count = 1 if self.notch == PER_POSITION else 1 + abs(missing_pu) // abs(self.step)
        direction = self.raising * ((missing_pu > 0) - (missing_pu < 0))
        return min(max(notches + direction * count, self.lowest), self.highest)


class Control(IntEnum):
    """The reactive power follows the market's set point, the voltage, or the active power."""

    RANGE = 0
    VOLTAGE = 1
    POWER = 2


class Inverter(NamedTuple):
    """A unit or store whose reactive power varies. A power of None means that it has made no offer.

    A curve has its `var` at ascending `inputs`, in W or 2**-48 pu. A range has its least, default and most `var`.
    """

    id: str
    resource: str
    bus: int
    has_minimum: int
    control: Control
    inputs: tuple[int, ...]
    var: tuple[int, ...]

    def is_off(self, power_w: int | None) -> bool:
        return bool(self.has_minimum) and not power_w

    def range_var(self, power_w: int | None) -> tuple[int, ...]:
        """Return the least, the default and the highest set point."""
        if self.control is not Control.RANGE or self.is_off(power_w):
            return 0, 0, 0
        return self.var[1:2] * 3 if power_w is None else self.var

    def curve_var(self, value: int) -> int:
        after = bisect_right(self.inputs, value)
        if not 0 < after < len(self.inputs):
            return self.var[max(after - 1, 0)]
        left, right = self.inputs[after - 1 : after + 1]
        return (self.var[after - 1] * (right - value) + self.var[after] * (value - left)) // (right - left)


class Settings(NamedTuple):
    """The notches of each tap changer of a feeder, and the reactive power that each inverter injects."""

    notches: tuple[int, ...] = ()
    reactive_var: tuple[int, ...] = ()


@dataclass(frozen=True, eq=False)
class Feeder:
    """The AC model of a part of the grid whose voltage is held at one bus, the head. The head is the first bus.

    It names buses and branches by id, so that a region can keep it although the head is in another region. A complex
    array has the real parts in row 0. Admittances are as in `topology.ac.circuit`, and `turns` is 1 / ratio. Voltages
    and turns are in 2**-48, and shunts in 2**-10 VA. A bus injects `fixed_var`, less `var_per_w` (in 2**-24) for each
    watt that its loads take. Its `inverters` add their own reactive power.

    Bounds are numbered: the upper voltage of each bus, the lower one, the current at each tail, and at each head.
    """

    bus_ids: tuple[str, ...]
    branch_ids: tuple[str, ...]
    held_pu: int
    ends: IntArray
    series_va: IntArray
    end_fine: IntArray
    turns: IntArray
    rating_va: IntArray
    shunt_fine: IntArray
    limit_pu: IntArray
    fixed_var: IntArray
    var_per_w: IntArray
    taps: tuple[Tap, ...] = ()
    inverters: tuple[Inverter, ...] = ()
    load_model: IntArray | None = None
    """A row for each share of a `LoadModel` in 2**-24, then its conductance and the bus's whole shunt in W."""
    has_ac_losses: bool = True
    """False on chains without `Rule.FEEDER_LOSSES`, which buy only resistance * flow**2. It is no part of the grid."""
    guessed_minimum_pu: IntArray | None = None
    """The lowest voltage that a bus should keep if no demand is shed for it. It is 0 where the case states a limit."""

    @cached_property
    def with_guessed_minimums(self) -> Feeder:
        """The feeder whose lower limits include the guessed ones."""
        if self.guessed_minimum_pu is None:
            return self
        highest_pu, lowest_pu = self.limit_pu
        return replace(self, limit_pu=np.array([highest_pu, np.maximum(lowest_pu, self.guessed_minimum_pu)]))

    def is_guessed(self, bound: int) -> bool:
        """Return whether a bound is the lower voltage of a bus with a guessed minimum."""
        if self.guessed_minimum_pu is None or self.kinds[bound] != LOWER:
            return False
        return bool(self.guessed_minimum_pu[bound - len(self.bus_ids)])

    @property
    def has_controls(self) -> bool:
        return bool(self.taps or self.inverters)

    @cached_property
    def has_ranges(self) -> bool:
        return any(inverter.control is Control.RANGE for inverter in self.inverters)

    @cached_property
    def inverter_buses(self) -> IntArray:
        return np.array([inverter.bus for inverter in self.inverters], dtype=np.int64)

    def tapped(self, notches: Sequence[int]) -> Feeder:
        """Return the feeder with its taps fixed at these notches."""
        turns, series_va, end_fine = (array.copy() for array in (self.turns, self.series_va, self.end_fine))
        for tap, count in zip(self.taps, notches, strict=True):
            branch = self.branch_ids.index(tap.branch)
            factor = (1 << PU_BITS) + count * tap.step
            if tap.at_to_bus:
                turns[:, branch] = turns[:, branch].astype(object) * factor >> PU_BITS
                for admittance in (series_va, end_fine):
                    admittance[:, branch] = (admittance[:, branch].astype(object) << 2 * PU_BITS) // factor**2
            else:
                turns[:, branch] = (turns[:, branch].astype(object) << PU_BITS) // factor
        return replace(self, turns=turns, series_va=series_va, end_fine=end_fine, taps=())

    def fixed_at(self, settings: Settings) -> Feeder:
        """Return a feeder without controls that equals this one at these settings."""
        if not self.has_controls:
            return self
        fixed_var = self.fixed_var.copy()
        np.add.at(fixed_var, self.inverter_buses, np.array(settings.reactive_var, dtype=np.int64))
        return replace(self.tapped(settings.notches), fixed_var=fixed_var, inverters=())

    @property
    def name(self) -> str:
        return f"feeder of bus {self.bus_ids[1]}"

    @cached_property
    def kinds(self) -> IntArray:
        """The kind of each bound."""
        return np.repeat([UPPER, LOWER, CURRENT], [len(self.bus_ids), len(self.bus_ids), self.ends.size])

    @cached_property
    def is_limited(self) -> BoolArray:
        """False for the bounds of the head, and of branches without a rating."""
        return np.append(np.tile(np.arange(len(self.bus_ids)) > 0, 2), np.tile(self.rating_va < UNLIMITED_W, 2))

    def _branch_of(self, bound: int) -> int:
        return (bound - self.limit_pu.size) % len(self.branch_ids)

    def rating_of(self, bound: int) -> int:
        """Return the limit of a current in VA."""
        return int(self.rating_va[self._branch_of(bound)])

    def label(self, bound: int) -> str:
        """Return the name of a bound in results and errors."""
        if self.kinds[bound] == CURRENT:
            return f"current of branch {self.branch_ids[self._branch_of(bound)]}"
        side, bus = divmod(bound, len(self.bus_ids))
        limit_pu = ldexp(self.limit_pu[side, bus], -PU_BITS)
        return f"bus {self.bus_ids[bus]} at {('most', 'least')[side]} {limit_pu:.4g} pu"

    def columns(self) -> dict[str, object]:
        """Return the fields as names, whole numbers and flat lists."""
        values = {one.name: getattr(self, one.name) for one in fields(self)}
        del values["has_ac_losses"]
        values = {key: value for key, value in values.items() if value is not None}
        for kind in ("taps", "inverters"):
            if controls := values.pop(kind):
                values[kind] = len(controls)
                for place, control in enumerate(controls):
                    data = (item for item in control._asdict().items() if item[0] != "initial")
                    values |= {f"{kind}_{place}_{key}": value for key, value in data}
        return {key: one if isinstance(one, int | str) else np.ravel(one).tolist() for key, one in values.items()}

    def without(self, branch_ids: Collection[str]) -> Feeder:
        """Return the feeder without these branches.

        If that cuts off buses, they balance themselves. They then count as held through the same, idle branches.
        """
        kept = np.flatnonzero([one not in branch_ids for one in self.branch_ids])
        tails, heads = self.ends[:, kept]
        if len(kept) == len(self.branch_ids) or component_labels(tails, heads, len(self.bus_ids)).any():
            return self
        arrays = {key: getattr(self, key)[..., kept] for key in ("ends", "series_va", "end_fine", "turns", "rating_va")}
        taps = tuple(tap for tap in self.taps if tap.branch not in branch_ids)
        return replace(self, branch_ids=tuple(self.branch_ids[place] for place in kept), taps=taps, **arrays)
