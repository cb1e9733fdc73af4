"""The CO2 of generators and stores, as PyPSA's limits on primary energy count it.

A generator burns its power divided by its efficiency. A store that is not cyclic burns the energy by which its level
falls, including its losses.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

import numpy as np

from gridaccord_base.diagnostics import Diagnostic
from topology import codes
from topology.arrays import FloatArray
from topology.pypsa.elements import STORES, Element, Elements, divided
from topology.pypsa.operation import Operation
from topology.pypsa.snapshots import Snapshots
from topology.pypsa.stores import Stores, is_cyclic

_ZERO = np.zeros(1)


class Emission(NamedTuple):
    """The three parts of a unit's emission. For `part_load`, see `Resource.part_load_co2`."""

    t_per_mwh: FloatArray = _ZERO
    t_per_h: FloatArray = _ZERO
    part_load: tuple[tuple[float, float], ...] = ()


class EmissionReader:
    """Finds the emissions of a network's elements."""

    def __init__(self, elements: Elements, snapshots: Snapshots) -> None:
        self._elements = elements
        self._snapshots = snapshots
        self._carriers = {carrier.name: carrier for carrier in elements.of("carriers")}
        self._without_efficiency: list[str] = []

    def needs_series(self) -> bool:
        """Return whether only a series can state some emission, even if the network has a single snapshot."""
        stores = Stores(self._elements, self._snapshots)
        return any(
            not (stores.is_boundless(element) if element.kind in STORES else element["sign"].any())
            for element in self._elements.of("generators", *STORES)
            if self._of_fuel(element).any()
        )

    def warnings(self) -> Iterator[Diagnostic]:
        if self._without_efficiency:
            problem = "[generator counts|generators count] as emitting nothing where [its|their] efficiency is 0"
            yield codes.ZERO_EFFICIENCY.counted(problem, self._without_efficiency, codes.ZERO_EFFICIENCY.remedy)

    def of_content(self, store: Element) -> FloatArray:
        """Return the tonnes in each MWh of a store that bids."""
        return divided(self._of_fuel(store), store["sign"])

    def of_unit(self, element: Element, operation: Operation, *, is_planned: bool) -> Emission:
        """Return the emission of an element that becomes a unit. Its `operation` is in terms of PyPSA's `p`."""
        of_fuel = self._of_fuel(element)
        if not of_fuel.any():
            return Emission()
        efficiency = element.optional("efficiency", 1.0)
        sign = element["sign"]
        has_losses = element.kind == "storage_units" or element["standing_loss"].any()
        has_curve = "efficiency" in element.curves
        if has_losses:
            return Emission(t_per_h=of_fuel * self._depletion_mw(element, is_planned=is_planned))
        if has_curve and sign.any() and element.capacity.all():
            return self._of_curve(element, float(of_fuel[0]))
        if (~(np.abs(efficiency) > 0) & ((operation.low != 0) | (operation.high != 0))).any():
            self._without_efficiency.append(element.name)
        if sign.any():
            return Emission(divided(of_fuel, efficiency * sign))
        # An element that injects nothing runs at its cheaper limit (see `Operation.scaled`).
        power = np.where(operation.cost(operation.high) < operation.cost(operation.low), operation.high, operation.low)
        return Emission(t_per_h=divided(of_fuel * power, efficiency))

    def _of_fuel(self, element: Element) -> FloatArray:
        carrier = self._carriers.get(element.text("carrier"))
        return _ZERO if carrier is None or is_cyclic(element) else carrier.result("co2_emissions")

    def _of_curve(self, generator: Element, of_fuel: float) -> Emission:
        """PyPSA finds the fuel at each breakpoint, and joins these points by straight lines."""
        curve = generator.curves["efficiency"].dropna().query("p_pu != 0")
        power = curve["p_pu"].to_numpy() * generator.capacity[0]
        if not curve["efficiency"].all():
            self._without_efficiency.append(generator.name)
        t_per_h = divided(of_fuel * power, curve["efficiency"].to_numpy())
        power_mw = power * generator["sign"][0]
        t_per_mwh = t_per_h[-1:] / power_mw[-1]
        points = zip(power_mw.tolist(), (t_per_h - t_per_mwh * power_mw).round(9).tolist(), strict=True)
        return Emission(t_per_mwh, part_load=tuple(sorted([(0.0, 0.0), *points])))

    def _depletion_mw(self, store: Element, *, is_planned: bool) -> FloatArray:
        """Return the rate at which the level falls in each snapshot, under the plan or the store's own schedule."""
        hours = self._snapshots.store_hours
        level = "e" if store.kind == "stores" else "state_of_charge"
        power = store.result("p_set")
        gain_mw = store["inflow"] - power.clip(max=0) * store.optional("efficiency_store", 1.0)
        gain_mw = gain_mw - divided(power.clip(min=0), store.optional("efficiency_dispatch", 1.0))
        first_mwh, planned_mwh, gain_mwh, kept, most_mwh, active = np.broadcast_arrays(
            store[f"{level}_initial"],
            store.result(level),
            gain_mw * hours,
            (1 - store["standing_loss"]) ** hours,
            store.limit("e_max_pu" if store.kind == "stores" else "max_hours"),
            store.active,
        )
        begins = (np.arange(len(hours)) % store.snapshots == 0) | (np.roll(active, 1) == 0)
        network = self._elements.network
        if network.has_periods and store[f"{level}_initial_per_period"].any():
            begins |= np.resize(~network.snapshots.get_level_values(0).duplicated(), len(hours))
        lost_mwh = np.zeros(len(hours))
        after_mwh = 0.0
        for number in np.flatnonzero(active):
            before_mwh = first_mwh[number] if begins[number] else after_mwh
            # The first energy has no standing loss, and a scheduled store spills only what does not fit.
            left_mwh = before_mwh if begins[number] else before_mwh * kept[number]
            after_mwh = planned_mwh[number] if is_planned else min(left_mwh + gain_mwh[number], most_mwh[number])
            lost_mwh[number] = before_mwh - after_mwh
        return divided(lost_mwh, hours)
