"""The AC power flow of a feeder, in floating point: how far it is from each of its bounds, and the slopes of these."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass, field
from functools import lru_cache

import numpy as np

from topology.ac.circuit import Circuit
from topology.ac.feeder_loads import beyond_watt, dependent_va
from topology.ac.newton import NoSolutionError, Solution, solve
from topology.arrays import ComplexArray, FloatArray, IntArray
from topology.feeder_model import CURRENT, LOWER, PU_BITS, SHUNT_BITS, Feeder
from topology.grid import UnitData
from topology.units import RATIO_BITS, W_PER_MW

ONE_PU = float(1 << PU_BITS)
Watts = FloatArray | IntArray
_MOST_KNOWN_CIRCUITS = 1024


@dataclass(frozen=True)
class _Wiring:
    """A feeder as the key of a cache. Its models in all intervals are equal, unless they switch or change a tap."""

    key: tuple[object, ...]
    feeder: Feeder = field(compare=False)

    @staticmethod
    def of(feeder: Feeder) -> _Wiring:
        arrays = feeder.ends, feeder.series_va, feeder.end_fine, feeder.turns, feeder.shunt_fine
        key = feeder.bus_ids, feeder.branch_ids, feeder.held_pu, *(array.tobytes() for array in arrays)
        return _Wiring(key, feeder)


@lru_cache(maxsize=_MOST_KNOWN_CIRCUITS)
def _circuit_at_no_load(wiring: _Wiring) -> tuple[Circuit, Solution | None]:
    """Return a feeder's circuit, and any solution without power. This first guess needs no earlier dispatch."""
    feeder = wiring.feeder
    series_mva = as_complex(feeder.series_va) / W_PER_MW
    end_mva, shunt_mva = (as_complex(one) / (W_PER_MW << SHUNT_BITS) for one in (feeder.end_fine, feeder.shunt_fine))
    from_bus, to_bus = feeder.ends
    ratio = ONE_PU / as_complex(feeder.turns)
    circuit = Circuit(feeder.bus_ids, feeder.branch_ids, from_bus, to_bus, series_mva, ratio, end_mva, shunt_mva)
    with suppress(NoSolutionError):
        return circuit, solve(circuit, np.zeros_like(shunt_mva), _held_head(feeder))
    return circuit, None


def _held_head(feeder: Feeder) -> dict[int, UnitData]:
    return {0: UnitData(feeder.held_pu / ONE_PU)}


class FeederFlow:
    """Solves one feeder. `limit` has an entry for each of its bounds, in pu or in VA."""

    def __init__(self, feeder: Feeder) -> None:
        self.feeder = feeder
        self._holds = _held_head(feeder)
        self.circuit, self._no_load = _circuit_at_no_load(_Wiring.of(feeder))
        limit = np.concatenate([feeder.limit_pu.ravel() / ONE_PU, feeder.rating_va, feeder.rating_va])
        self.sign: FloatArray = np.where(feeder.kinds == LOWER, -1.0, 1.0)
        self.limit: FloatArray = np.where(feeder.is_limited, limit, self.sign * np.inf)

    def varying_va(self, injection_w: Watts, demand_w: Watts) -> ComplexArray:
        """Return the complex injection of each bus, without its fixed reactive power."""
        return np.asarray(injection_w - 1j * demand_w * self.feeder.var_per_w / (1 << RATIO_BITS))

    def solve(
        self, injection_w: Watts, demand_w: Watts, start: Solution | None = None, inverter_var: Watts | float = 0.0
    ) -> Solution:
        """Return the solution, given each bus's net injection and what its loads take. Raises NoSolutionError."""
        power_va = self.varying_va(injection_w, demand_w) + 1j * self.feeder.fixed_var
        np.add.at(power_va.imag, self.feeder.inverter_buses, inverter_var)
        power_va[0] = 0
        dependent_mva = None
        if self.feeder.load_model is not None:
            dependent_mva = np.asarray(as_complex(dependent_va(self.feeder, demand_w)) / W_PER_MW, dtype=complex)
        power_mva = np.asarray(power_va / W_PER_MW, dtype=complex)
        return solve(self.circuit, power_mva, self._holds, start=start or self._no_load, dependent_mva=dependent_mva)

    def phasors(self, solution: Solution) -> ComplexArray:
        """Return the voltage in pu, or the current in VA, that each bound limits."""
        return np.concatenate([solution.voltage_pu, solution.voltage_pu, solution.current_mva.ravel() * W_PER_MW])

    def margins(self, solution: Solution) -> FloatArray:
        """Return how far the solution is inside each bound, in pu or in VA."""
        return np.asarray(self.sign * (self.limit - np.abs(self.phasors(solution))))

    def slopes(self, solution: Solution, bounds: IntArray, *, holds_losses: bool = False) -> ComplexArray:
        """Return the margin that each bus uses up for 1 W more (real) and 1 var more (imaginary); (bounds, buses).

        If it `holds_losses`, the watt is what remains after the losses (see `feeder_rows`).
        """
        if holds_losses and bounds.size:
            solution = solution.at_held_losses
        buses, is_current = len(self.feeder.bus_ids), self.feeder.kinds[bounds] == CURRENT
        slopes = np.zeros((len(bounds), buses), dtype=complex)
        if is_current.any():
            ends, branches = np.divmod(bounds[is_current] - 2 * buses, len(self.feeder.branch_ids))
            slopes[is_current] = solution.current_slopes(ends, branches)
        if not is_current.all():
            slopes[~is_current] = solution.voltage_slopes(bounds[~is_current] % buses) / W_PER_MW
        slopes[:, 0] = 0
        return np.asarray(self.sign[bounds, None] * slopes)

    def further_load_slopes(self, solution: Solution, slopes: ComplexArray) -> FloatArray:
        """Return what 1 W less of a load adds to these slopes, by its reactive power and its voltage dependence."""
        voltage_pu = np.abs(solution.voltage_pu) * (1 << RATIO_BITS)
        w_per_w, var_per_w = beyond_watt(self.feeder, voltage_pu) / (1 << RATIO_BITS)
        return np.asarray(slopes.real * w_per_w + slopes.imag * var_per_w)


def as_complex(parts: IntArray) -> ComplexArray:
    """Return the numbers that have these real and imaginary parts."""
    return np.asarray(parts[0] + 1j * parts[1])
