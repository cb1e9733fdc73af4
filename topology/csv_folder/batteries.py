"""Batteries that are units for a single moment, as in pandapower's `rundcopp`, and stores over time."""

from __future__ import annotations

from dataclasses import replace

from gridaccord_base.diagnostics import without
from topology import codes
from topology.account import STORE_COSTS, Account, Use
from topology.grid import Case
from topology.varying import QUANTITIES

_TIMELESS = "batteries that never get full or empty, unless a scenario gives the case several intervals"


def with_batteries_settled(case: Case) -> Case:
    """Return a case that has just been read. If it has series, its `batteries` are stores."""
    if case.series or not case.batteries:
        return with_batteries_as_stores(case)
    warning = codes.BATTERY_IN_ONE_INTERVAL.counted(_TIMELESS, [battery.id for battery in case.batteries])
    return replace(case, warnings=(*case.warnings, warning))


def with_batteries_as_stores(case: Case) -> Case:
    """Return the case with stores instead of the units of its `batteries`. One with the series of a unit stays one."""
    if not case.batteries:
        return case
    described = {name for quantity, name in case.table.columns if QUANTITIES[quantity].owner == "unit"}
    stopped = {unit.id for unit in case.grid.resources if not unit.in_service}
    stores = {battery.id: battery for battery in case.batteries if battery.id not in described | stopped}
    warnings = [*without(case.diagnostics, codes.BATTERY_IN_ONE_INTERVAL)]
    if endless := [battery.id for battery in case.batteries if battery.id in described]:
        problem = "batteries that never get full or empty, because they have series of a unit"
        warnings.append(codes.BATTERY_WITHOUT_ENERGY_LIMIT.counted(problem, endless))
    account = Account()
    priced = (cost.resource for cost in case.costs if cost.points or any(cost.polynomial))
    account.add(Use.UNUSED, STORE_COSTS, "", (name for name in priced if name in stores and case.has_costs))
    with_mvar = {name: store for name, store in stores.items() if name in case.reactive.units}
    return replace(
        case,
        grid=replace(case.grid, resources=tuple(unit for unit in case.grid.resources if unit.id not in stores)),
        costs=tuple(cost for cost in case.costs if cost.resource not in stores),
        stores=(*case.stores, *stores.values()),
        batteries=(),
        reactive=replace(case.reactive, stores={**case.reactive.stores, **with_mvar}),
        warnings=tuple(warnings),
    ).with_account(account.entries)
