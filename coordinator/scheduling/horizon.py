"""Joins a day and its look-ahead into one horizon, and cuts the plan of a horizon back to the day."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from coordinator.scheduling.disclosure import Disclosure, RegionDay
from coordinator.scheduling.model import Assets, Store, Unit, UnitPlan
from coordinator.scheduling.reserves import Requirement, Reserves


def whole(disclosure: Disclosure) -> Disclosure:
    """Return a disclosure in which the intervals of the look-ahead follow those of the day."""
    if (ahead := disclosure.ahead) is None:
        return disclosure
    assets, periods = joined(disclosure.assets, ahead.assets), disclosure.periods + ahead.periods
    reserves = disclosure.reserves and _reserves(disclosure.reserves, ahead.requirements, ahead.assets.count)
    return replace(disclosure, assets=assets, periods=periods, ahead=None, reserves=reserves)


def joined_days(day: RegionDay, later: RegionDay) -> RegionDay:
    """Return two consecutive days of a region as one."""
    return replace(
        day,
        assets=joined(day.assets, later.assets),
        offers=[*day.offers, *later.offers],
        reserve_w=[*day.reserve_w, *later.reserve_w],
        reserves=day.reserves
        and later.reserves
        and _reserves(day.reserves, later.reserves.requirements, later.assets.count),
        weights_ppm=[*day.weights_ppm, *later.weights_ppm],
        listed_as=day.listed,
    )


def _reserves(day: Reserves, later: Sequence[Requirement], count: int) -> Reserves:
    later_w = {one.name: one.required_w for one in later}
    both = (replace(one, required_w=one.required_w + later_w.get(one.name, (0,) * count)) for one in day.requirements)
    return replace(day, requirements=tuple(both))


def joined(day: Assets, ahead: Assets) -> Assets:
    """Return the assets of both spans. The look-ahead gives only what varies with time, and the day all other rules."""
    units = (_unit(*pair, day.count, ahead.count) for pair in zip(day.units, ahead.units, strict=True))
    stores = map(_store, day.stores, ahead.stores)
    return Assets(day.count + ahead.count, day.duration_s, tuple(units), tuple(stores))


def _unit(day: Unit, ahead: Unit, count: int, more: int) -> Unit:
    outputs = (*map(day.output, range(count)), *map(ahead.output, range(more)))
    forced = [number for number in day.must_run_in if number < count] + [count + one for one in ahead.must_run_in]
    return replace(day.with_outputs(outputs), must_run_in=tuple(forced))


def _store(day: Store, ahead: Store) -> Store:
    return replace(
        day,
        charge_w=day.charge_w + ahead.charge_w,
        discharge_w=day.discharge_w + ahead.discharge_w,
        inflow_w=day.inflow_w + ahead.inflow_w,
    ).with_intervals(day.intervals + ahead.intervals)


def lasting_unit(unit: Unit) -> Unit:
    """Return the look-ahead of a unit that stays as it is in the last interval of its day."""
    return replace(unit, outputs=unit.outputs[-1:], must_run_in=())


def lasting_store(store: Store, count: int) -> Store:
    """Return the look-ahead of a store that stays as it is in the last interval of its day."""
    charge_w, discharge_w, inflow_w = (one[-1:] * count for one in (store.charge_w, store.discharge_w, store.inflow_w))
    series = tuple(values[-1:] for values in store.series)
    return replace(store, charge_w=charge_w, discharge_w=discharge_w, inflow_w=inflow_w, series=series)


def binding_part(unit: Unit, plan: UnitPlan, count: int, next_reserve_w: int) -> UnitPlan:
    """Return the first intervals of a horizon's plan, with the range in which they must end for the rest to follow.

    `next_reserve_w` is the reserve that the unit is to hold in the first interval of the look-ahead.
    """
    day, last = UnitPlan(plan.on[:count], plan.power_w[:count], plan.reserve_w[:count]), unit.output(count - 1)
    if count == len(plan.on) or last is None or not day.on[-1]:
        return day
    low_w, high_w = last.min_w, unit.stop_w
    if plan.on[count]:
        # As within a day, each of the two intervals gets half of the ramp that the plan leaves unused.
        power_w = day.power_w[-1]
        rise_w = plan.power_w[count] - power_w
        low_w = max(low_w, power_w - max(unit.ramp_up_w - next_reserve_w - rise_w, 0) // 2)
        high_w = power_w + (unit.ramp_down_w + rise_w) // 2
    return day if low_w == last.min_w and high_w >= last.max_w else replace(day, end_w=(low_w, min(high_w, last.max_w)))
