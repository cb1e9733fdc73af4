"""Turns the solver's powers into a plan in whole watts that keeps every limit exactly."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from math import ceil, floor
from typing import NamedTuple

from coordinator.scheduling.bands import own_limits
from coordinator.scheduling.costs import shares_micro
from coordinator.scheduling.model import (
    ALL_USED,
    MILLION,
    SECONDS_PER_HOUR,
    Plan,
    Powers,
    Store,
    Unit,
    UnitPlan,
    Unused,
)
from coordinator.scheduling.storage import TOLERANCE_WH, energy_after, spillable_w, units_per_wh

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


class StoreFlows(NamedTuple):
    """A store in a solution, in MW in each interval. It discharges less than 0 while it charges."""

    discharged: Sequence[float]
    solar: Sequence[float]
    spilled: Sequence[float]

    def unused(self, store: Store, duration_s: int) -> Unused:
        """Return the unused power in whole watts. Only a sealed store or one with costs spills before it is full."""
        intervals = store.intervals
        spills_early = not store.burns_fuel and (store.is_sealed or any(any(now.prices) for now in intervals))
        spilled_w = tuple(
            min(max(round(spilled_mw * MILLION), 0), spillable_w(store, number, duration_s))
            for number, spilled_mw in enumerate(self.spilled if spills_early else ())
        )
        pairs = zip(intervals, self.solar, strict=True)
        curtailed_w = tuple(now.solar_w - min(max(round(used_mw * MILLION), 0), now.solar_w) for now, used_mw in pairs)
        return Unused(spilled_w if any(spilled_w) else (), curtailed_w if any(curtailed_w) else ())

    def rounded(self, store: Store, duration_s: int, excess_w: list[float]) -> tuple[Powers, Unused]:
        """Return the store's plan at its meter. `excess_w` is as in `store_plan`."""
        unused = self.unused(store, duration_s)
        if store.burns_fuel:
            return tuple(-own_w for own_w in store_plan(store, self.discharged, duration_s)), unused
        own = enumerate(store_plan(store, self.discharged, duration_s, excess_w, unused))
        return tuple(own_w + store.at(number).solar_w - unused.at(number)[1] for number, own_w in own), unused


def store_plan(
    store: Store,
    power_mw: Sequence[float],
    duration_s: int,
    excess_w: list[float] | None = None,
    unused: Unused = ALL_USED,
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
        now = store.at(number)
        spilled_w, _ = unused.at(number)
        after = energy_after(store, number, energy, power_w, duration_s, per_wh, spilled_w)
        least_wh = store.final_wh if number == len(power_mw) - 1 else now.min_wh
        spare_wh = TOLERANCE_WH // 2 if abs(excess_w[number]) > _IMBALANCE_W else 0
        surplus = after - (now.max_wh + spare_wh) * per_wh
        if surplus > 0 and power_w >= 0 and store.is_sealed:
            more_w = surplus * SECONDS_PER_HOUR * now.discharge_ppm // (duration_s * MILLION * per_wh)
            power_w = min(power_w + more_w, store.discharge_w[number])
        elif surplus > 0 and power_w < 0:
            power_w = min(power_w + surplus * SECONDS_PER_HOUR * MILLION // (duration_s * now.charge_ppm * per_wh), 0)
        elif (lacking := (least_wh - spare_wh) * per_wh - after) > 0:
            power_w = max(power_w - lacking * SECONDS_PER_HOUR // (duration_s * per_wh), -store.charge_w[number])
        powers_w.append(power_w)
        excess_w[number] += power_w - wanted_w
        energy = energy_after(store, number, energy, power_w, duration_s, per_wh, spilled_w)
    return tuple(powers_w)
