"""The energy in a store that follows a plan."""

from __future__ import annotations

from collections.abc import Sequence

from coordinator.scheduling.model import ALL_USED, MILLION, SECONDS_PER_HOUR, Assets, Plan, Store, Unused

TOLERANCE_WH = 100
"""Powers are whole watts, so a store may miss a limit of its energy by this much."""


def units_per_wh(store: Store) -> int:
    """Return how finely a plan counts a store's energy."""
    return MILLION * SECONDS_PER_HOUR if store.has_fine_energy else 1


def power_range_w(store: Store, number: int) -> tuple[int, int]:
    """Return the lowest and the highest injection in an interval."""
    if store.burns_fuel:
        return 0, store.charge_w[number]
    return -store.charge_w[number], store.discharge_w[number] + store.at(number).solar_w


def discharged_w(store: Store, number: int, power_w: int, unused: Unused) -> int:
    """Return the power that the store itself gives while its meter injects `power_w`. It is negative for charging."""
    return -power_w if store.burns_fuel else power_w - store.at(number).solar_w + unused.at(number)[1]


def spillable_w(store: Store, number: int, duration_s: int) -> int:
    """Return the most that a store may spill: its inflow, the energy that no longer fits, and heat for its cooler."""
    now = store.at(number)
    before_wh = store.at(number - 1).max_wh if number else store.initial_wh
    shrunk_wh = 0 if store.is_sealed else max(before_wh - now.max_wh, 0)
    cooled_w = -(-store.charge_w[number] * now.charge_ppm // MILLION) * store.burns_fuel
    return max(store.inflow_w[number], 0) - (-shrunk_wh * SECONDS_PER_HOUR // duration_s) + cooled_w


def energy_after(
    store: Store, number: int, energy: int, power_w: int, duration_s: int, per_wh: int, spilled_w: int = 0
) -> int:
    """Return the energy after an interval in which the store discharges `power_w`, and spills at least `spilled_w`.

    Both energies have `per_wh` units in a Wh.
    """
    now = store.at(number)
    charged = -power_w * per_wh
    gain = charged * now.charge_ppm // MILLION if power_w < 0 else charged * MILLION // now.discharge_ppm
    kept = energy * now.kept_ppm // MILLION
    highest, lowest = (
        kept + (gain + (store.inflow_w[number] - lost_w) * per_wh) * duration_s // SECONDS_PER_HOUR
        for lost_w in (spilled_w, spillable_w(store, number, duration_s))
    )
    return min(highest, max(lowest, now.max_wh * per_wh))


def energies_wh(store: Store, power_w: Sequence[int], duration_s: int, unused: Unused = ALL_USED) -> list[int]:
    """Return the energy at the end of each interval."""
    per_wh = units_per_wh(store)
    energies = [store.initial_wh * per_wh]
    for number, power in enumerate(power_w):
        own_w = discharged_w(store, number, power, unused)
        energies.append(energy_after(store, number, energies[-1], own_w, duration_s, per_wh, unused.at(number)[0]))
    return [energy // per_wh for energy in energies[1:]]


def last_energies_wh(assets: Assets, plan: Plan) -> list[int]:
    """Return the energy with which each store ends a plan."""
    pairs = zip(assets.stores, plan.store_plans, strict=True)
    return [energies_wh(store, power_w, assets.duration_s, unused)[-1] for store, (power_w, unused) in pairs]
