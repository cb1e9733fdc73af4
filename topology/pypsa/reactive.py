"""The reactive data of a PyPSA network. Most networks are made for DC studies, so defaults count as not given."""

from __future__ import annotations

import math
from collections.abc import Mapping

from topology.grid import BusData, ReactiveData, UnitData
from topology.pypsa.elements import Element, Elements


def reactive_of(
    elements: Elements, units: Mapping[str, Element], branches: Mapping[str, Element], base_mva: float
) -> ReactiveData:
    """Return the data of the buses, and of these units and branches by their ids. Series count with their mean."""
    data = ReactiveData()
    for name, bus in elements.buses.items():
        low, high = bus.row["v_mag_pu_min"], bus.row["v_mag_pu_max"]
        if low > 0 or math.isfinite(high):
            usual = BusData()
            data.buses[name] = BusData(None, 0.0, float(low), float(high if high < math.inf else usual.max_voltage_pu))
    loads = elements.of("loads")
    for load in loads if any(_mean(one, "q_set") for one in loads) else ():
        data.add(load.text("bus"), demand_mvar=-_mean(load, "sign") * _mean(load, "q_set"))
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
