"""Stores: the value of stored energy equals a linear program, and no dispatch within an offer leaves the bounds."""

from __future__ import annotations

import numpy as np
import pytest
from hypothesis import assume, given, settings
from hypothesis import strategies as st
from scipy.optimize import linprog

from actors.fleet import storage
from actors.fleet.errors import FleetError
from actors.fleet.plan import MILLION, Limits, PlannedStore
from actors.fleet.production import stored_price
from coordinator.market.offers import MarketRules, Offer, check_offer

HOUR_S = 3600
RULES = MarketRules()
HOURS = 8


@st.composite
def stores(draw: st.DrawFn) -> PlannedStore:
    """Return a store with limits for each hour. It is a heat pump if it gains more energy than it withdraws."""
    capacity = draw(st.integers(MILLION, 500 * MILLION))
    charge_per_mille, power = draw(st.integers(700, 1000) | st.integers(1001, 5000)), st.integers(0, 200 * MILLION)
    fuel = draw(st.none() | st.none() | st.integers(0, 150 * MILLION))
    limits = st.builds(
        Limits,
        charge_w=power,
        discharge_w=power if charge_per_mille <= 1000 and fuel is None else st.just(0),
        used_wh=st.just(0) | st.integers(-capacity // 4, capacity // 4),
        least_wh=st.just(0) | st.integers(0, capacity),
        solar_w=st.just(0) | power if fuel is None else st.just(0),
    )
    return PlannedStore(
        "store",
        tuple(draw(st.lists(limits, min_size=1, max_size=HOURS))),
        capacity,
        draw(st.integers(0, capacity)),
        charge_per_mille,
        draw(st.integers(700, 1000)),
        draw(st.integers(800_000, MILLION)),
        fuel_micro_per_mwh=fuel,
    )


prices = st.lists(st.integers(-20_000_000, 200_000_000), min_size=HOURS, max_size=HOURS)
durations = st.sampled_from((300, 900, 3600))


def can_keep_its_limits(store: PlannedStore, duration_s: int) -> bool:
    try:
        storage.check_store(store, HOURS, duration_s)
    except FleetError:
        return False
    return True


def worth(value: storage.Value, stored: int) -> float:
    """Return the value in micro-units of energy that is given in thousandths of a W*s."""
    parts = ((min(stored, high) - low, value_micro) for low, high, value_micro in value.spans if low < stored)
    return sum(length * value_micro for length, value_micro in parts) / (storage.UNITS_PER_WH * 1e6)


def best_by_program(store: PlannedStore, forecast: list[int], stored_mwh: float, last_value: float) -> float | None:
    """Return the most that a store can earn in the hours after the first, or None if it cannot keep its limits.

    The columns are the charged, the discharged and the stored energy of each hour.
    """
    count = len(forecast) - 1
    limits = [store.limits_in(number) for number in range(1, count + 1)]
    paid = np.maximum(np.array(forecast[1:], dtype=float), 0)
    if store.fuel_micro_per_mwh is not None:
        paid = store.fuel_micro_per_mwh - np.array(forecast[1:], dtype=float)
    gains, losses = store.charge_per_mille / 1000, 1000 / store.discharge_per_mille
    kept = np.eye(count) - np.eye(count, k=-1) * store.kept_ppm / MILLION
    change = np.hstack([-gains * np.eye(count), losses * np.eye(count), kept])
    left = np.array([-one.used_wh / MILLION for one in limits])
    left[0] += stored_mwh * store.kept_ppm / MILLION
    at_end = np.zeros(count)
    at_end[-1] = last_value
    bounds = [
        *((0, one.charge_w / MILLION) for one in limits),
        *((0, one.discharge_w / MILLION) for one in limits),
        *((one.least_wh / MILLION, store.capacity_wh / MILLION) for one in limits),
    ]
    found = linprog(np.concatenate([paid, -paid, -at_end]), A_ub=change, b_ub=left, bounds=bounds)
    assert found.status in (0, 2)
    return None if found.fun is None else -float(found.fun)


@pytest.mark.heavy
@given(stores(), prices)
@settings(max_examples=40, deadline=None)
def test_the_value_of_stored_energy_equals_a_linear_program(store: PlannedStore, forecast: list[int]) -> None:
    assume(can_keep_its_limits(store, HOUR_S))
    last = stored_price(forecast, store)
    value = storage.values_after(store, forecast, HOUR_S)[0]
    least = value.least / storage.UNITS_PER_WH / MILLION
    capacity = store.capacity_wh / MILLION
    lowest = best_by_program(store, forecast, least + 1e-6, last)
    assert lowest is not None, "it can still keep its limits"
    if least > store.limits[0].least_wh / MILLION + 1e-4:
        assert best_by_program(store, forecast, least - 1e-4, last) is None, "with less energy it could not"
    for share in (0.4, 1.0):
        stored = least + (capacity - least) * share
        best = best_by_program(store, forecast, stored, last)
        assert best is not None
        found = worth(value, round(stored * MILLION * storage.UNITS_PER_WH))
        assert found == pytest.approx(
            best - lowest, rel=1e-6, abs=1e-6 * abs(best) + 1e-6 * abs(lowest) + 10 * capacity + 1e3
        )


@pytest.mark.slow
@given(stores(), prices, durations, st.data())
@settings(max_examples=50, deadline=None)
def test_a_store_keeps_its_bounds_for_any_dispatch_of_its_offers(
    store: PlannedStore, forecast: list[int], duration_s: int, data: st.DataObject
) -> None:
    assume(can_keep_its_limits(store, duration_s))
    stored = store.stored_wh * storage.UNITS_PER_WH
    for number, value in enumerate(storage.values_after(store, forecast, duration_s)):
        limits, curve = store.limits_in(number), storage.offer(store, number, value, stored, duration_s)
        check_offer(Offer("store", "1", curve.fixed_w, curve.steps), RULES)
        highest_w = curve.fixed_w + sum(step.width_w for step in curve.steps)
        if store.fuel_micro_per_mwh is None:
            assert -limits.charge_w <= curve.fixed_w <= highest_w <= limits.discharge_w + limits.solar_w
        else:
            assert 0 <= curve.fixed_w <= highest_w == limits.charge_w
        power_w = data.draw(st.integers(curve.fixed_w, highest_w))
        stored = storage.stored_after(store, number, stored, power_w, duration_s)
        assert limits.least_wh * storage.UNITS_PER_WH <= stored <= store.capacity_wh * storage.UNITS_PER_WH


def test_a_battery_buys_in_the_cheap_hour_and_sells_in_the_expensive_one() -> None:
    battery = PlannedStore("battery", (Limits(10, 10),), 10, 5, 900, 900)
    cheap_then_dear = storage.values_after(battery, (10, 100), HOUR_S)
    curve = storage.offer(battery, 0, cheap_then_dear[0], 5 * storage.UNITS_PER_WH, HOUR_S)
    power_w = curve.fixed_w + sum(step.width_w for step in curve.steps if step.price_micro_per_mwh <= 10)
    assert power_w == -5, "it charges at 10 the energy that it sells at 100"
    dear_then_cheap = storage.values_after(battery, (100, 10), HOUR_S)
    curve = storage.offer(battery, 0, dear_then_cheap[0], 5 * storage.UNITS_PER_WH, HOUR_S)
    power_w = curve.fixed_w + sum(step.width_w for step in curve.steps if step.price_micro_per_mwh <= 100)
    assert power_w == 4, "it sells all its energy: 5 Wh give 4.5 Wh"


@given(st.integers(700, 1000), st.integers(0, 200_000_000), durations)
def test_losses_are_never_rounded_in_favour_of_the_store(per_mille: int, power_w: int, duration_s: int) -> None:
    store = PlannedStore("store", (Limits(1, 1),), 1, 0, per_mille, per_mille)
    energy = power_w * duration_s * 1000
    assert storage.released_by(store, power_w, duration_s) * store.discharge_per_mille >= energy * 1000
    assert storage.stored_by(store, power_w, duration_s) * 1000 <= energy * store.charge_per_mille
