"""The stores that follow the look-ahead, and their limits as arrays."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np

from actors.fleet.plan import PlannedStore
from coordinator.scheduling.model import Kinks
from coordinator.scheduling.programs.periods import StoreLimits
from topology.arrays import FloatArray
from topology.grid import Device
from topology.units import W_PER_MW


@dataclass(frozen=True, slots=True)
class StoreSite:
    """A store and its bus."""

    bus: str
    store: PlannedStore

    @property
    def kinks(self) -> Kinks:
        return self.store.limits_in(0).costs.kinks

    @property
    def device(self) -> Device:
        """The widest range of its injection."""
        charge_w = max(limits.charge_w for limits in self.store.limits)
        discharge_w = max(limits.discharge_w + limits.solar_w for limits in self.store.limits)
        # A plant with a heat tank injects while it charges.
        withdrawn_w, injected_w = (discharge_w, charge_w) if self.store.direction > 0 else (charge_w, discharge_w)
        return Device(self.store.name, self.bus, -withdrawn_w / W_PER_MW, injected_w / W_PER_MW, self.store.name)


def store_limits(stores: Sequence[PlannedStore], numbers: Sequence[int]) -> StoreLimits:
    """Return the limits in the intervals with these numbers."""
    table = np.array([_row(store, number) for number in numbers for store in stores], dtype=np.float64)
    return StoreLimits.of_table(table.reshape(len(numbers), len(stores), len(StoreLimits._fields)))


def first_energies_wh(sites: Sequence[StoreSite]) -> FloatArray:
    return np.array([site.store.stored_wh for site in sites], dtype=np.float64)


def planned_prices(store: PlannedStore, number: int) -> tuple[int, int, int, int]:
    """Return the prices of charging, discharging, spilling and holding. They include fuel and budgets."""
    costs = store.limits_in(number).costs
    return costs.charge + (store.fuel_micro_per_mwh or 0), costs.discharge, costs.spill, costs.holding + costs.shadow


def _row(store: PlannedStore, number: int) -> tuple[int, ...]:
    limits = store.limits_in(number)
    amounts = limits.charge_w, limits.discharge_w, limits.solar_w, limits.used_wh, limits.least_wh
    costs = *planned_prices(store, number), limits.costs.fixed
    return *amounts, *store.physics_in(number), *costs, store.direction > 0, limits.is_sealed


def followers(sites: Sequence[StoreSite]) -> list[StoreSite]:
    """Return the stores that follow the look-ahead. Their order breaks ties, so it depends on their data alone."""
    following = (site for site in sites if not site.store.is_price_taker)
    return sorted(following, key=lambda site: (site.bus, site.store.stored_wh, _row(site.store, 0)))
