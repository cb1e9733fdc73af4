"""The reactive data of a PyPSA network. Most networks are made for DC studies, so defaults count as not given."""

from __future__ import annotations

import math
from collections.abc import Container, Mapping
from dataclasses import replace

import numpy as np

from topology.account import Account, Use
from topology.arrays import FloatArray
from topology.grid import BusData, DemandPart, ReactiveData, UnitData
from topology.pypsa.elements import Element, Elements, compact
from topology.pypsa.snapshots import Snapshots
from topology.varying import REACTIVE_DEMAND, SET_POINT, UNIT_MVAR

_HOLDING = ("PV", "Slack")
_T_MODEL_SHARE = 0.002
"""The T model of a usual transformer changes its impedance by less than this share."""


class ReactiveReader:
    """Reads the reactive data, and adds its series to the snapshots. `account` gets what the model lacks."""

    def __init__(self, elements: Elements, snapshots: Snapshots, trusts_defaults: bool) -> None:
        self.account = Account()
        self._elements = elements
        self._snapshots = snapshots
        self._trusts_defaults = trusts_defaults
        self._data = ReactiveData()

    def read(
        self,
        units: Mapping[str, Element],
        stores: Mapping[str, Element],
        branches: Mapping[str, Element],
        base_mva: float,
    ) -> ReactiveData:
        """Return the data of the buses, and of these elements by their ids."""
        self._add_buses()
        for name, unit in units.items():
            self._add_unit(name, unit)
        for name, store in stores.items():
            self._add_store(name, store, units)
        for name, branch in branches.items():
            self._add_branch(name, branch, base_mva)
        return self._with_parts({*units, *stores})

    def _lack(self, kind: str, name: str) -> None:
        self.account.add(Use.AC_ONLY, kind, "", [name])

    def _add_buses(self) -> None:
        data = self._data
        for name, bus in self._elements.buses.items():
            low, high = bus.row["v_mag_pu_min"], bus.row["v_mag_pu_max"]
            if math.isfinite(high):
                data.buses[name] = BusData(None, 0.0, float(low), float(high))
            elif low > 0:
                data.buses[name] = BusData(None, 0.0, float(low))
                data.without_limits.add(name)
                data.with_minimum.add(name)
        loads = self._elements.of("loads")
        if self._trusts_defaults or any(load.result("q_set").any() for load in loads):
            demand_mvar: dict[str, FloatArray] = {name: np.zeros(1) for name in self._elements.buses}
            for load in loads:
                name = load.text("bus")
                demand_mvar[name] = demand_mvar[name] - load["sign"] * load.result("q_set")
                self._snapshots.add(REACTIVE_DEMAND, name, demand_mvar[name])
            for name, values in demand_mvar.items():
                data.add(name, float(values.mean()))
        for shunt in self._elements.of("shunt_impedances"):
            data.add(shunt.text("bus"), shunt_mvar=_mean(shunt, "b_pu"))
            if _mean(shunt, "g"):
                self._lack("conductance of shunts", shunt.name)

    def _add_unit(self, name: str, unit: Element) -> None:
        if unit.text("control") in _HOLDING:
            quantity = SET_POINT
            values = self._elements.buses[unit.text("bus")].result("v_mag_pu_set")
            self._data.units[name] = UnitData(float(values.mean()))
        else:
            quantity = UNIT_MVAR
            values = unit["sign"] * unit.result("q_set")
            power_mvar = _mean(unit, "sign") * _mean(unit, "q_set")
            if power_mvar or self._trusts_defaults or values.any():
                self._data.units[name] = UnitData.fixed(power_mvar)
        is_impossible = quantity == SET_POINT and any(UnitData(end).problem() for end in (values.min(), values.max()))
        if not is_impossible:
            self._snapshots.vary(quantity, name, values)
        elif len(compact(values)) > 1:
            self._lack("series of set points", name)

    def _add_store(self, name: str, store: Element, units: Container[str]) -> None:
        """PyPSA's power flow passes over the `control` of a store."""
        power_mvar = compact(store["sign"] * store.result("q_set"))
        if not power_mvar.any():
            return
        if len(power_mvar) > 1 or name in units:
            self._lack("q_set of stores that bid", name)
        else:
            self._data.units[name] = UnitData.fixed(float(power_mvar[0]))

    def _add_branch(self, name: str, branch: Element, base_mva: float) -> None:
        row = branch.row
        ratio = float(row.get("tap_ratio") or 1.0)
        if self._elements.buses[branch.text("bus0")].text("carrier") == "DC":
            self._lack("direct current in lines", name)
        is_at_bus1 = row.get("tap_side") == 1
        shunt_pu = complex(*np.nan_to_num([row["g_pu"], row["b_pu"]])) / base_mva / (ratio**2 if is_at_bus1 else 1)
        if shunt_pu or ratio != 1 or self._trusts_defaults:
            self._data.charging_pu[name] = shunt_pu.imag
        if shunt_pu.real:
            self._data.conductance_pu[name] = shunt_pu.real
        if ratio != 1:
            self._data.ratios[name] = 1 / ratio if is_at_bus1 else ratio
        impedance_pu = complex(row["r_pu"], row["x_pu"]) * base_mva
        if branch.text("model") == "t" and abs(impedance_pu * shunt_pu) / 4 > _T_MODEL_SHARE:
            self._lack("T model of transformers with a large magnetizing current", name)

    def _with_parts(self, taken: Container[str]) -> ReactiveData:
        """Return the data with the loads that feed in, and share their bus with a load that does not."""
        demand_mw = {load: -load["sign"] * load.result("p_set") for load in self._elements.of("loads")}
        consuming = {load.text("bus") for load, values in demand_mw.items() if values.min() >= 0 and values.any()}
        parts = {}
        columns: dict[tuple[str, str], FloatArray] = {}
        for load, values in demand_mw.items():
            if values.min() < 0 and load.text("bus") in consuming:
                name = f"load {load.name}" if load.name in taken else load.name
                demand_mvar = -load["sign"] * load.result("q_set")
                parts[name] = DemandPart(load.text("bus"), float(values.mean()), float(demand_mvar.mean()), "load")
                columns |= {("demand", name): values, (REACTIVE_DEMAND, name): demand_mvar}
        return replace(self._data, parts=parts, part_series=self._snapshots.apart(columns))


def _mean(element: Element, attribute: str) -> float:
    return float(element.result(attribute).mean())
