"""Describes a store in the records of the day-ahead stage, which regions exchange and chains check."""

from __future__ import annotations

from dataclasses import replace

import numpy as np

from actors.fleet.plan import Limits, Physics, PlannedStore
from actors.fleet.storage import UNITS_PER_WH
from coordinator.scheduling.check import STORE_PRICE_MAX
from coordinator.scheduling.model import (
    MILLION,
    NO_LIMIT_W,
    SECONDS_PER_HOUR,
    Assets,
    Store,
    StoreInterval,
    Worth,
)
from coordinator.scheduling.programs.periods import StoreLimits
from coordinator.scheduling.storage import energy_after, spillable_w, units_per_wh
from gridaccord.scenario.store_sites import planned_prices, store_limits


def with_spillway(store: PlannedStore) -> PlannedStore:
    """Return a store that may spill its inflow before it is full, if it can use that room to pump.

    A plan may count on this room for the minimum of a unit. A sealed store follows such a plan.
    """
    pumps = any(
        limits.used_wh < 0 < min(limits.charge_w, limits.discharge_w) and not limits.solar_w for limits in store.limits
    )
    if not pumps or len({physics.capacity_wh for physics in store.physics}) != 1:
        return store
    return replace(store, limits=tuple(replace(limits, is_sealed=True) for limits in store.limits))


def record_of(store: PlannedStore, numbers: range, duration_s: int) -> Store:
    """Return a store in some intervals of a day."""
    limits = [*map(store.limits_in, numbers)]
    intervals = [_interval(store, number) for number in numbers]
    final_wh = intervals[-1].min_wh
    # A call of reserve may take the energy that the store keeps only for the end of the day.
    intervals[-1] = intervals[-1]._replace(min_wh=min(now.min_wh for now in intervals[-2:]))
    first = intervals[0]
    is_sealed = limits[0].is_sealed
    # A sealed store may begin with more energy than it can keep.
    max_wh = max(*(now.max_wh for now in intervals), _recorded(store, store.capacity_wh) * is_sealed)
    return Store(
        store.name,
        min(now.min_wh for now in intervals),
        max_wh,
        min(_recorded(store, store.stored_wh), max_wh),
        final_wh,
        tuple(min(at.charge_w, NO_LIMIT_W) for at in limits),
        tuple(min(at.discharge_w, NO_LIMIT_W) for at in limits),
        tuple(min(_recorded(store, -at.used_wh * SECONDS_PER_HOUR / duration_s), NO_LIMIT_W) for at in limits),
        min(first.charge_ppm, MILLION),
        first.discharge_ppm,
        first.kept_ppm,
        has_fine_energy=True,
        kinks=limits[0].costs.kinks,
        burns_fuel=store.direction > 0,
        is_sealed=is_sealed,
    ).with_intervals(intervals)


def _interval(store: PlannedStore, number: int) -> StoreInterval:
    limits = store.limits_in(number)
    physics = store.physics_in(number)
    charge, discharge, spill, holding = planned_prices(store, number)
    prices = charge, discharge, round(spill * energy_per_recorded(store)), round(holding * energy_per_recorded(store))
    return StoreInterval(
        _recorded(store, min(limits.least_wh, physics.capacity_wh)),
        _recorded(store, physics.capacity_wh),
        _recorded(store, physics.charge_ppm),
        physics.discharge_ppm,
        physics.kept_ppm,
        limits.solar_w,
        *(min(max(price, -STORE_PRICE_MAX), STORE_PRICE_MAX) for price in prices),
    )


def beginning_at(record: Store, store: PlannedStore, level: int) -> Store:
    """Return a record that begins at a real level."""
    return replace(record, initial_wh=min(_recorded(store, max(level, 0) // UNITS_PER_WH), record.max_wh))


def ending_at(record: Store, store: PlannedStore, level_wh: int) -> Store:
    """Return a record that ends with this energy or more."""
    return replace(record, final_wh=max(record.final_wh, min(_recorded(store, level_wh), record.at(-1).max_wh)))


def with_reachable_limits(assets: Assets) -> Assets:
    """Return assets whose stores can keep their limits: a plan leaves out the use that full power cannot cover.

    Rounding causes this if a store must charge at full power from midnight on. So does a shortage on the day before.
    Likewise, a sealed store gets room for the energy that it cannot discharge in time.
    """
    return replace(assets, stores=tuple(_reachable(record, assets.duration_s) for record in assets.stores))


def _reachable(record: Store, duration_s: int) -> Store:
    per_wh = units_per_wh(record)
    fullest = emptiest = record.initial_wh * per_wh
    inflow_w = list(record.inflow_w)
    intervals = record.intervals
    for number, now in enumerate(intervals):
        least = record.least_wh(number) * per_wh
        if record.is_sealed:
            spilled_w = spillable_w(record, number, duration_s)
            emptiest = max(
                energy_after(record, number, emptiest, record.discharge_w[number], duration_s, per_wh, spilled_w), least
            )
            intervals[number] = now._replace(max_wh=max(now.max_wh, -(-emptiest // per_wh)))
        fullest = energy_after(record, number, fullest, -record.charge_w[number], duration_s, per_wh)
        fullest = min(fullest, intervals[number].max_wh * per_wh)
        if fullest < least:
            inflow_w[number] += (least - fullest) * SECONDS_PER_HOUR // (duration_s * per_wh) + 1
            fullest = least
    return replace(record, inflow_w=tuple(inflow_w)).with_intervals(intervals)


def recorded_worth(store: PlannedStore, worth: Worth, day_end_price: int = 0, weight: float = 1.0) -> Worth:
    """Return a terminal value in the energy of a store's record. Its steps count `weight` times."""
    steps = (
        (_recorded(store, width_wh), round(price * weight * energy_per_recorded(store)))
        for width_wh, price in worth.steps
    )
    return Worth(
        _recorded(store, worth.least_wh),
        tuple(step for step in steps if step[0]),
        round(day_end_price * energy_per_recorded(store)),
    )


def in_periods(store: PlannedStore, count: int, parts: int) -> PlannedStore:
    """Return a store of real time in the `count` periods of the plans, each of which has `parts` intervals."""
    if parts == 1:
        return store
    fine = store_limits([store], range(count * parts))
    merged = StoreLimits.joined([fine.merged(rows) for rows in np.arange(count * parts).reshape(count, parts)])
    limits = np.hstack([merged.charge_w, merged.discharge_w, merged.used_wh, merged.least_wh, merged.solar_w])
    shares = np.hstack([merged.charge_efficiency, merged.discharge_efficiency, merged.kept])
    physics = tuple(Physics(*map(round, row)) for row in np.hstack([merged.most_wh, shares * MILLION]).tolist())
    # Costs are series of the case, which has its own stores in the forecast. So no store with costs comes here.
    return replace(
        store,
        limits=tuple(Limits(*map(round, row)) for row in limits.tolist()),
        kept_ppm=physics[0].kept_ppm,
        physics=() if store.is_price_taker else physics,
    )


def energy_per_recorded(store: PlannedStore) -> float:
    """A record has no efficiency above 1. It counts the heat of a heat pump as the electricity that makes it."""
    return max(store.physics_in(0).charge_ppm / MILLION, 1)


def _recorded(store: PlannedStore, energy: float) -> int:
    return round(energy / energy_per_recorded(store))
