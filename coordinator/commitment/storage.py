"""The energy in a store that follows a plan."""

from __future__ import annotations

from collections.abc import Sequence

from coordinator.commitment.model import MILLION, SECONDS_PER_HOUR, Store

TOLERANCE_WH = 100
"""Powers are whole watts, so a store may miss a limit of its energy by this much."""


def energy_after_wh(store: Store, number: int, energy_wh: int, power_w: int, duration_s: int) -> int:
    """Return the energy at the end of an interval that begins with `energy_wh`."""
    gain_w = -power_w * store.charge_ppm // MILLION if power_w < 0 else -power_w * MILLION // store.discharge_ppm
    kept_wh = energy_wh * store.kept_ppm // MILLION
    without_inflow_wh = kept_wh + gain_w * duration_s // SECONDS_PER_HOUR
    with_inflow_wh = kept_wh + (gain_w + store.inflow_w[number]) * duration_s // SECONDS_PER_HOUR
    return min(with_inflow_wh, max(without_inflow_wh, store.max_wh))


def energies_wh(store: Store, power_w: Sequence[int], duration_s: int) -> list[int]:
    """Return the energy at the end of each interval."""
    found = [store.initial_wh]
    for number, power in enumerate(power_w):
        found.append(energy_after_wh(store, number, found[-1], power, duration_s))
    return found[1:]
