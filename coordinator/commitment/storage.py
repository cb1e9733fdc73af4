"""The energy in a store that follows a plan."""

from __future__ import annotations

from collections.abc import Sequence

from coordinator.commitment.model import MILLION, SECONDS_PER_HOUR, Store

TOLERANCE_WH = 100
"""Powers are whole watts, so a store may miss a limit of its energy by this much."""


def units_per_wh(store: Store) -> int:
    """Return how finely a plan counts a store's energy."""
    return MILLION * SECONDS_PER_HOUR if store.has_fine_energy else 1


def energy_after(store: Store, number: int, energy: int, power_w: int, duration_s: int, per_wh: int) -> int:
    """Return the energy at the end of an interval. Both energies have `per_wh` units in a Wh."""
    charged = -power_w * per_wh
    gain = charged * store.charge_ppm // MILLION if power_w < 0 else charged * MILLION // store.discharge_ppm
    kept = energy * store.kept_ppm // MILLION
    without_inflow = kept + gain * duration_s // SECONDS_PER_HOUR
    with_inflow = kept + (gain + store.inflow_w[number] * per_wh) * duration_s // SECONDS_PER_HOUR
    return min(with_inflow, max(without_inflow, store.max_wh * per_wh))


def energy_after_wh(store: Store, number: int, energy_wh: int, power_w: int, duration_s: int) -> int:
    """Return the energy at the end of an interval that begins with `energy_wh`."""
    return energy_after(store, number, energy_wh, power_w, duration_s, 1)


def energies_wh(store: Store, power_w: Sequence[int], duration_s: int) -> list[int]:
    """Return the energy at the end of each interval."""
    per_wh = units_per_wh(store)
    energies = [store.initial_wh * per_wh]
    for number, power in enumerate(power_w):
        energies.append(energy_after(store, number, energies[-1], power, duration_s, per_wh))
    return [energy // per_wh for energy in energies[1:]]
