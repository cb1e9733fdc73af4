"""The admittances of a connected part of a grid, with MATPOWER's model of a branch (MATPOWER manual, section 3.2).

An admittance is given as the MVA that it takes at 1 per unit, and a current as the MVA that it carries at 1 per unit.
So nothing depends on a base, and a current compares directly with a rating.
"""

from __future__ import annotations

import cmath
import math
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property

import numpy as np
import scipy.sparse as sp

from topology.arrays import ComplexArray, FloatArray, IntArray
from topology.grid import Branch, Bus, ReactiveData

COUPLER_SHARE = 1e-3
"""A bus coupler gets this share of the smallest impedance, as a reactance."""


@dataclass(frozen=True, eq=False)
class Circuit:
    """Buses, and the branches between them. `tails` and `heads` are positions in `bus_ids`.

    A branch has its complex `ratio` at the tail. Behind that lie `series_mva`, and `end_mva` to the ground at each end.
    `shunt_mva` connects each bus to the ground.
    """

    bus_ids: tuple[str, ...]
    branch_ids: tuple[str, ...]
    tails: IntArray
    heads: IntArray
    series_mva: ComplexArray
    ratio: ComplexArray
    end_mva: ComplexArray
    shunt_mva: ComplexArray

    @staticmethod
    def of(buses: Sequence[Bus], branches: Sequence[Branch], data: ReactiveData, base_mva: float) -> Circuit:
        """Return the circuit of these buses and branches. A bus's `shunt_mw` is left out: it counts as demand."""
        branches = [*map(data.ac_branch, branches)]
        position = {bus.id: place for place, bus in enumerate(buses)}
        impedance_pu = np.array([complex(one.resistance_pu, one.reactance_pu) for one in branches], dtype=complex)
        is_coupler = impedance_pu == 0
        impedance_pu[is_coupler] = 1j * COUPLER_SHARE * np.abs(impedance_pu[~is_coupler]).min(initial=1.0)
        return Circuit(
            tuple(position),
            tuple(one.id for one in branches),
            np.array([position[one.from_bus] for one in branches], dtype=np.int64),
            np.array([position[one.to_bus] for one in branches], dtype=np.int64),
            np.divide(base_mva, impedance_pu),
            np.array([cmath.rect(one.tap, math.radians(one.shift_deg)) for one in branches], dtype=complex),
            np.array([data.shunt_pu(one.id) * base_mva / 2 for one in branches], dtype=complex),
            np.array([1j * data.bus(bus.id).shunt_mvar for bus in buses], dtype=complex),
        )

    @cached_property
    def ends(self) -> IntArray:
        """The tails in row 0, and the heads in row 1."""
        return np.array([self.tails, self.heads])

    @cached_property
    def two_ports_mva(self) -> ComplexArray:
        """Entry [i, j, k] is the current into end i of branch k, for 1 per unit at its end j."""
        own, series, ratio = self.series_mva + self.end_mva, self.series_mva, self.ratio
        return np.array([[own / np.abs(ratio) ** 2, -series / ratio.conj()], [-series / ratio, own]])

    @cached_property
    def admittance_mva(self) -> sp.coo_array[np.complex128, tuple[int, int]]:
        """The bus admittance matrix. Parallel branches and shunts have their own entries, which add up."""
        buses, shape = np.arange(len(self.bus_ids)), self.two_ports_mva.shape
        rows, columns = (np.append(np.broadcast_to(ends, shape), buses) for ends in (self.ends[:, None], self.ends))
        return sp.coo_array((np.append(self.two_ports_mva, self.shunt_mva), (rows, columns)), (len(buses), len(buses)))

    def currents_mva(self, voltage_pu: ComplexArray) -> ComplexArray:
        """Return the current into each branch: at its tail in row 0, and at its head in row 1."""
        inner_pu, head_pu = voltage_pu[self.tails] / self.ratio, voltage_pu[self.heads]
        # Subtracting the voltages first keeps the rounding error of a very short branch out of the rest of the grid.
        through_mva = self.series_mva * (inner_pu - head_pu)
        tail_mva = (through_mva + self.end_mva * inner_pu) / self.ratio.conj()
        return np.array([tail_mva, self.end_mva * head_pu - through_mva])

    def loss_gradients_mw(self, voltage_pu: ComplexArray) -> FloatArray:
        """Return the derivatives of each branch's active loss. Entry [0, i, k] is by the angle at end i of branch k.

        Entry [1, i, k] is by the size of the voltage there.
        """
        at_ends_pu = np.array([voltage_pu[self.tails] / self.ratio, voltage_pu[self.heads]])
        # loss = g_series * |difference|**2 + g_end * (|tail|**2 + |head|**2)
        in_phase_mva = self.series_mva.real * (at_ends_pu - at_ends_pu[::-1]) + self.end_mva.real * at_ends_pu
        by_logarithm = 2 * at_ends_pu * in_phase_mva.conj()
        return np.array([-by_logarithm.imag, by_logarithm.real / np.abs(voltage_pu[self.ends])])

    def power_mva(self, voltage_pu: ComplexArray) -> ComplexArray:
        """Return the net injection that each bus needs for these voltages."""
        current_mva = self.shunt_mva * voltage_pu
        np.add.at(current_mva, self.ends, self.currents_mva(voltage_pu))
        return voltage_pu * current_mva.conj()
