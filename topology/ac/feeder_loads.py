"""The loads of a feeder that depend on the voltage, in integers. The power flow and its proof share these values."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray

from topology.arrays import FloatArray
from topology.feeder_model import Feeder
from topology.grid import Bus, LoadModel, ReactiveData
from topology.units import RATIO_BITS, W_PER_MW


def load_model_of(buses: Sequence[Bus], data: ReactiveData) -> FloatArray | None:
    """Return a feeder's `load_model` before rounding, or None if each bus behind its head has a constant power."""
    if not any(bus.id in data.loads for bus in buses[1:]):
        return None
    columns = np.array([(*data.loads.get(bus.id, LoadModel()), bus.shunt_mw) for bus in buses])
    return np.asarray(columns * [*[1 << RATIO_BITS] * 4, W_PER_MW, W_PER_MW]).T


def dependent_va(feeder: Feeder, demand_w: NDArray[Any]) -> NDArray[Any]:
    """Return the W (row 0) and var (row 1) with a constant current and a constant impedance; (2, 2, buses)."""
    assert feeder.load_model is not None, "the feeder has such loads"
    model = feeder.load_model.astype(object)
    conductance_w, shunt_w = model[4:]
    # The schedule of a load includes the shunt of its bus.
    load_w = demand_w.astype(np.int64).astype(object) - shunt_w
    active_w = model[:2] * load_w >> RATIO_BITS
    active_w[1] += conductance_w
    return np.array([active_w, model[2:4] * load_w * feeder.var_per_w.astype(object) >> 2 * RATIO_BITS])


def beyond_watt(feeder: Feeder, voltage_pu: NDArray[Any]) -> NDArray[Any]:
    """Return the further W (row 0) and the var (row 1) that 1 W of demand takes at these voltages, all in 2**-24."""
    var_per_w = feeder.var_per_w.astype(voltage_pu.dtype)
    if feeder.load_model is None:
        return np.array([0 * var_per_w, var_per_w])
    unit = 1 << RATIO_BITS
    rises = np.array([voltage_pu - unit, voltage_pu**2 // unit - unit])
    active, reactive = (feeder.load_model[:4].astype(voltage_pu.dtype).reshape(2, 2, -1) * rises).sum(axis=1) // unit
    return np.array([active, var_per_w + var_per_w * reactive // unit])
