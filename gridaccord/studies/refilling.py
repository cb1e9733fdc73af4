"""Lets stores end a study with their first energy, so that selling it is no benefit.

An ordinary study estimates the worth of that energy at its own prices. The sale itself lowers these prices, and so does
a project. The difference of two such estimates can exceed the benefit. The first water of a reservoir is even free,
so a higher dam would get its additional water as a gift.
"""

from __future__ import annotations

from dataclasses import replace

from gridaccord.scenario.scenario import Scenario
from gridaccord.scenario.stores import Battery
from topology.grid import ELECTRICITY, Case, StoreRow

_LEVELS_AND_INFLOW = ("min_mwh", "max_mwh", "inflow_mw")


def with_first_energy_kept(scenario: Scenario, case: Case, other: Case) -> Case:
    """Return the case in which each store that only shifts electricity is refilled, unless it has a last level.

    So is each reservoir that begins with another energy in the `other` study.
    """
    rows = () if scenario.idle_stores and not scenario.commitment else (*case.stores, *case.batteries)
    of_case = (row.id for row in rows if row.initial_mwh > row.min_mwh and _only_shifts(row, case))
    batteries = (
        battery.resource
        for battery in scenario.stores.values()
        if isinstance(battery, Battery) and battery.plans_ahead and battery.initial and not battery.min_final
    )
    reservoirs = _reservoirs_with_other_water(case, other) | _reservoirs_with_other_water(other, case)
    return replace(
        case,
        refilled=case.refilled.union(of_case, batteries, (row.id for row in rows if row.id in reservoirs)),
        free_energy_stores=tuple(store_id for store_id in case.free_energy_stores if store_id not in reservoirs),
    )


def _reservoirs_with_other_water(case: Case, other: Case) -> set[str]:
    first_mwh = {row.id: row.initial_mwh for row in other.stores}
    return {
        row.id
        for row in case.stores
        if row.inflow_mw > 0 or ("inflow_mw", row.id) in case.table.columns
        if not row.cyclic and row.initial_mwh != first_mwh.get(row.id, 0.0)
    }


def _only_shifts(row: StoreRow, case: Case) -> bool:
    """A stock of fuel, or a reservoir with an inflow, may be meant to run down."""
    has_series = any((quantity, row.id) in case.table.columns for quantity in _LEVELS_AND_INFLOW)
    is_electric = case.grid.carrier_of.get(row.bus) == ELECTRICITY
    return is_electric and row.charge_mw > 0 and not (row.cyclic or row.inflow_mw or has_series)
