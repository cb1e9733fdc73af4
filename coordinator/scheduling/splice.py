"""Divides a day's plan, and replaces its rest. `passed` counts the intervals that stay as they were planned."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from coordinator.scheduling.bands import Band, bands, begun, state_after
from coordinator.scheduling.model import Assets, Plan, Store, Unit, UnitPlan, Unused
from coordinator.scheduling.storage import energies_wh


def during(assets: Assets, numbers: range) -> Assets:
    """Return the assets in some intervals of their day. They keep their first state."""

    def unit_during(unit: Unit) -> Unit:
        forced = tuple(number - numbers.start for number in unit.must_run_in if number in numbers)
        return replace(unit.with_outputs([*map(unit.output, numbers)]), must_run_in=forced)

    def store_during(store: Store) -> Store:
        part = slice(numbers.start, numbers.stop)
        return replace(
            store,
            final_wh=store.least_wh(numbers[-1]),
            charge_w=store.charge_w[part],
            discharge_w=store.discharge_w[part],
            inflow_w=store.inflow_w[part],
        ).with_intervals(store.intervals[part])

    units = tuple(map(unit_during, assets.units))
    return Assets(len(numbers), assets.duration_s, units, tuple(map(store_during, assets.stores)))


def first_part(assets: Assets, plan: Plan, passed: int) -> Plan:
    """Return the plan of the first intervals of a day. Each unit ends it within its former band."""
    units = []
    for unit, own in zip(assets.units, plan.units, strict=True):
        low_w, high_w = bands(unit, own)[passed - 1]
        end_w = (low_w, high_w) if own.on[passed - 1] else None
        units.append(UnitPlan(own.on[:passed], own.power_w[:passed], own.reserve_w[:passed], end_w))
    stores = [
        (power_w[:passed], Unused(unused.spilled_w[:passed], unused.curtailed_w[:passed]))
        for power_w, unused in plan.store_plans
    ]
    return Plan.of(units, stores)


def continuing(rest: Assets, day: Assets, plan: Plan, passed: int, *, is_exact: bool) -> Assets:
    """Return the assets of the `rest` of a day, which begin in the state that its plan has reached.

    If the forecast `is_exact`, each unit has its planned power then. Otherwise it may have any power in its band.
    """
    triples = zip(rest.units, day.units, plan.units, strict=True)
    units = (_continuing_unit(*unit, passed, is_exact=is_exact) for unit in triples)
    stores = []
    for later, store, (power_w, unused) in zip(rest.stores, day.stores, plan.store_plans, strict=True):
        levels_wh = [store.initial_wh, *energies_wh(store, power_w, day.duration_s, unused)]
        stores.append(replace(later, initial_wh=min(max(levels_wh[passed], 0), later.max_wh)))
    return replace(rest, units=tuple(units), stores=tuple(stores))


def _continuing_unit(later: Unit, unit: Unit, plan: UnitPlan, passed: int, *, is_exact: bool) -> Unit:
    if not passed:
        return begun(later, unit.before)
    past = UnitPlan(plan.on[:passed], plan.power_w[:passed], plan.reserve_w[:passed])
    state = state_after(unit, past)
    power_w = past.power_w[-1]
    low_w, high_w = Band(power_w, power_w) if is_exact else bands(unit, plan)[passed - 1]
    if high_w + past.reserve_w[-1] > unit.stop_w:
        # The limit of a stop also holds for the reserve before it.
        later = replace(later, must_run_in=tuple(sorted({0, *later.must_run_in})))
    return begun(later, replace(state, power_w=state.power_w and (low_w, high_w)))


def spliced(plan: Plan, passed: int, rest: Plan) -> Plan:
    """Return the plan of the whole day. It keeps all rules if its `rest` was made for the `continuing` assets."""

    def joined(old: Sequence[int], new: Sequence[int], count: int) -> tuple[int, ...]:
        return (*(old[:passed] or [0] * passed), *(new or [0] * count)) if old or new else ()

    units = (
        UnitPlan(
            old.on[:passed] + new.on,
            old.power_w[:passed] + new.power_w,
            old.reserve_w[:passed] + new.reserve_w,
            new.end_w,
        )
        for old, new in zip(plan.units, rest.units, strict=True)
    )
    stores = []
    for (old_w, old), (new_w, new) in zip(plan.store_plans, rest.store_plans, strict=True):
        unused = Unused(
            joined(old.spilled_w, new.spilled_w, len(new_w)), joined(old.curtailed_w, new.curtailed_w, len(new_w))
        )
        stores.append((old_w[:passed] + new_w, unused))
    return Plan.of(units, stores)
