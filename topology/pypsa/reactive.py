"""The reactive data of a PyPSA network. Most networks are made for DC studies, so defaults count as not given."""

from __future__ import annotations

import math
from collections.abc import Mapping

import numpy as np

from topology.arrays import FloatArray
from topology.grid import BusData, ReactiveData, UnitData
from topology.pypsa.elements import Element, Elements
from topology.pypsa.snapshots import Snapshots
from topology.varying import REACTIVE_DEMAND


def reactive_of(
    elements: Elements,
    snapshots: Snapshots,
    units: Mapping[str, Element],
    branches: Mapping[str, Element],
    base_mva: float,
) -> ReactiveData:
    """Return the data of the buses, and of these units and branches by their ids. Add the series of reactive demand.

    Other series count with their mean.
    """
    data = ReactiveData()
    for name, bus in elements.buses.items():
        low, high = bus.row["v_mag_pu_min"], bus.row["v_mag_pu_max"]
        if low > 0 or math.isfinite(high):
            usual = BusData()
            data.buses[name] = BusData(None, 0.0, float(low), float(high if high < math.inf else usual.max_voltage_pu))
    loads = elements.of("loads")
    if any(one.result("q_set").any() for one in loads):
        demand_mvar: dict[str, FloatArray] = {name: np.zeros(1) for name in elements.buses}
        for load in loads:
            name = load.text("bus")
            demand_mvar[name] = demand_mvar[name] - load["sign"] * load.result("q_set")
            snapshots.add(REACTIVE_DEMAND, name, demand_mvar[name])
        for name, values in demand_mvar.items():
            data.add(name, float(values.mean()))
    for shunt in elements.of("shunt_impedances"):
        data.add(shunt.text("bus"), shunt_mvar=_mean(shunt, "b_pu"))
    for name, unit in units.items():
        if unit.text("control") in ("PV", "Slack"):
            data.units[name] = UnitData(_mean(elements.buses[unit.text("bus")], "v_mag_pu_set"))
        elif power_mvar := _mean(unit, "q_set"):
            data.units[name] = UnitData.fixed(_mean(unit, "sign") * power_mvar)
    data.charging_pu.update({name: b / base_mva for name, one in branches.items() if (b := _mean(one, "b_pu"))})
    return data


def _mean(element: Element, attribute: str) -> float:
    return float(element.result(attribute).mean())
