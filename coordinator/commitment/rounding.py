"""Turns the solver's powers into a plan in whole watts that keeps every limit exactly."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from math import ceil, floor

from coordinator.commitment.bands import own_limits
from coordinator.commitment.costs import shares_micro
from coordinator.commitment.model import MILLION, SECONDS_PER_HOUR, Plan, Store, Unit, UnitPlan
from coordinator.commitment.storage import TOLERANCE_WH, energy_after, units_per_wh

_IMBALANCE_W = 10
"""Beyond this, the stores of a region use the tolerance of their energy rather than that of the balance."""


def unit_plan(unit: Unit, on: tuple[bool, ...], power_mw: Sequence[float]) -> UnitPlan:
    """Return the plan that is nearest to these powers, with all the reserve that the unit can hold."""
    limits = [own_limits(unit, on, number) for number in range(len(on))]
    low, high = [band.low_w for band in limits], [band.high_w for band in limits]
    for number in reversed(range(len(on) - 1)):
        if on[number] and on[number + 1]:
            low[number] = max(low[number], low[number + 1] - unit.ramp_up_w)
            high[number] = min(high[number], high[number + 1] + unit.ramp_down_w)
    power_w: list[int] = []
    reserve_w = []
    for number, wanted_mw in enumerate(power_mw):
        least_w, top_w = low[number], limits[number].high_w
        if number and on[number - 1] and on[number]:
            least_w, top_w = max(least_w, power_w[-1] - unit.ramp_down_w), min(top_w, power_w[-1] + unit.ramp_up_w)
        power_w.append(min(max(round(wanted_mw * MILLION), least_w), high[number], top_w))
        reserve_w.append(min(top_w - power_w[-1], unit.max_reserve_w))
    return UnitPlan(on, tuple(power_w), tuple(reserve_w))


def with_required_reserve(plans: Sequence[Plan], required_w: Sequence[int]) -> tuple[Plan, ...]:
    """Return the plans with only the required reserve. Each unit keeps the same share of what it can hold."""
    by_interval = []
    for number, least_w in enumerate(required_w):
        possible_w = [unit.reserve_w[number] for plan in plans for unit in plan.units]
        by_interval.append(shares_micro(min(least_w, sum(possible_w)), possible_w))
    by_unit = zip(*by_interval, strict=True)
    return tuple(
        replace(plan, units=tuple(replace(unit, reserve_w=next(by_unit)) for unit in plan.units)) for plan in plans
    )


def store_plan(
    store: Store, power_mw: Sequence[float], duration_s: int, excess_w: list[float] | None = None
) -> tuple[int, ...]:
    """Return the powers in whole watts, reduced where they would overfill or drain the store.

    `excess_w` has for each interval what rounding has added to other stores. This store offsets that, and updates it.
    """
    excess_w = excess_w or [0.0] * len(power_mw)
    per_wh = units_per_wh(store)
    energy = store.initial_wh * per_wh
    powers_w = []
    for number, wanted_mw in enumerate(power_mw):
        wanted_w = round(wanted_mw * MILLION, 2)
        power_w = min(max(round(wanted_w - excess_w[number]), floor(wanted_w)), ceil(wanted_w))
        power_w = min(max(power_w, -store.charge_w[number]), store.discharge_w[number])
        after = energy_after(store, number, energy, power_w, duration_s, per_wh)
        least_wh = store.final_wh if number == len(power_mw) - 1 else store.min_wh
        spare_wh = TOLERANCE_WH // 2 if abs(excess_w[number]) > _IMBALANCE_W else 0
        if power_w < 0 and (surplus := after - (store.max_wh + spare_wh) * per_wh) > 0:
            power_w = min(power_w + surplus * SECONDS_PER_HOUR * MILLION // (duration_s * store.charge_ppm * per_wh), 0)
        elif (lacking := (least_wh - spare_wh) * per_wh - after) > 0:
            power_w = max(power_w - lacking * SECONDS_PER_HOUR // (duration_s * per_wh), -store.charge_w[number])
        powers_w.append(power_w)
        excess_w[number] += power_w - wanted_w
        energy = energy_after(store, number, energy, power_w, duration_s, per_wh)
    return tuple(powers_w)
