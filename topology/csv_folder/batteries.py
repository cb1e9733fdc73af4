"""Batteries that are units in a single interval, and stores over time."""

from __future__ import annotations

from dataclasses import replace

from topology import codes
from topology.grid import Case, Resource, StoreRow
from topology.store_costs import is_convex_cost
from topology.varying import QUANTITIES


def with_batteries_settled(case: Case) -> Case:
    """Return a case that has just been read. If it has series, its `batteries` are stores."""
    return with_batteries_as_stores(case) if case.series else case


def with_batteries_for_one_hour(case: Case) -> Case:
    """Return a case of one interval, in which the unit of each battery has only the power that its content allows."""
    battery_of = {battery.id: battery for battery in case.batteries}
    units = tuple(
        _for_one_hour(unit, battery_of[unit.id]) if unit.id in battery_of and unit.in_service else unit
        for unit in case.grid.resources
    )
    if units == case.grid.resources:
        return case
    limited = [new.id for new, old in zip(units, case.grid.resources, strict=True) if new != old]
    problem = "[battery|batteries] cannot keep full power for one hour, which pandapower's `rundcopp` ignores"
    note = codes.FORMAT_CONVENTION.counted(problem, limited)
    return replace(case, grid=replace(case.grid, resources=units), warnings=(*case.warnings, note))


def _for_one_hour(unit: Resource, battery: StoreRow) -> Resource:
    idle_mwh = battery.initial_mwh * (1 - battery.loss_per_h) + battery.inflow_mw
    least_mwh = battery.initial_mwh if battery.cyclic else battery.min_mwh
    discharge_mw = max(idle_mwh - least_mwh, 0.0) * battery.discharge_efficiency
    charge_mw = max(battery.max_mwh - idle_mwh, 0.0) / battery.charge_efficiency
    min_mw, max_mw = (min(max(limit_mw, -charge_mw), discharge_mw) for limit_mw in (unit.min_mw, unit.max_mw))
    return replace(unit, min_mw=min_mw, max_mw=max_mw)


def with_batteries_as_stores(case: Case) -> Case:
    """Return the case with stores instead of the units of its `batteries`. One with the series of a unit stays one."""
    if not case.batteries:
        return case
    described = {name for quantity, name in case.table.columns if QUANTITIES[quantity].owner == "unit"}
    stopped = {unit.id for unit in case.grid.resources if not unit.in_service}
    stores = {battery.id: battery for battery in case.batteries if battery.id not in described | stopped}
    warnings = [*case.diagnostics]
    if endless := [battery.id for battery in case.batteries if battery.id in described]:
        problem = "[battery never gets|batteries never get] full or empty, because [it has|they have] series of a unit"
        warnings.append(codes.BATTERY_WITHOUT_ENERGY_LIMIT.counted(problem, endless))
    priced = (cost for cost in case.costs if cost.resource in stores and (cost.points or any(cost.polynomial)))
    costs = {} if case.costs_assumed else {cost.resource: cost for cost in priced}
    if concave := [name for name, cost in costs.items() if not is_convex_cost(cost)]:
        problem = "[battery has|batteries have] a cost that is not convex, so its lower convex envelope is used"
        warnings.append(codes.COST_NOT_CONVEX.counted(problem, concave))
    with_mvar = {name: store for name, store in stores.items() if name in case.reactive.units}
    return replace(
        case,
        grid=replace(case.grid, resources=tuple(unit for unit in case.grid.resources if unit.id not in stores)),
        costs=tuple(cost for cost in case.costs if cost.resource not in stores),
        stores=(*case.stores, *stores.values()),
        batteries=(),
        store_costs={**case.store_costs, **costs},
        reactive=replace(case.reactive, stores={**case.reactive.stores, **with_mvar}),
        warnings=tuple(warnings),
    )


def with_units_for_costs(case: Case) -> Case:
    """Return the case as its files describe it: each store with a cost also has a unit, which carries that cost."""
    if not case.store_costs:
        return case
    grid = case.grid
    units = (
        Resource(store.id, store.bus, -store.charge_mw, store.discharge_mw, grid.carrier_of[store.bus], "storage")
        for store in case.stores
        if store.id in case.store_costs
    )
    costs = (*case.costs, *case.store_costs.values())
    return replace(case, grid=replace(grid, resources=(*grid.resources, *units)), costs=costs, store_costs={})
