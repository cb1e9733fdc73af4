"""Adds, changes and removes stores."""

from __future__ import annotations

from collections.abc import Container, Iterator
from dataclasses import replace

from gridaccord.inputs.variants import codes
from gridaccord.inputs.variants.columns import Factors, with_columns
from gridaccord.inputs.variants.elements import (
    original_of,
    refusal,
    scaled,
    size_factor,
    with_ac_data,
    with_element,
    with_reserve_data,
)
from gridaccord.inputs.variants.keys import Change
from gridaccord_base.diagnostics import Diagnostic
from topology.grid import Case, StoreRow
from topology.validation import store_remedy


def with_store(case: Case, change: Change) -> Case:
    """Return the case after an entry about a store. Raises GridError."""
    original = original_of(case.stores, change) or StoreRow(change.id, "", 0.0, 0.0, 0.0)
    if original.cyclic and change.initial_mwh is not None:
        raise refusal(f"store {original.id} is cyclic, so a study chooses its initial level", "leave out `initial_mwh`")
    factor = size_factor(change.max_mwh, original.max_mwh)
    store = original._replace(id=change.id, **scaled(original, factor, "initial_mwh", "min_mwh") | change.values)
    if remedy := store_remedy(store, case.grid):
        raise refusal(f"store {store.id} is not valid", remedy)
    power_factor = size_factor(change.discharge_mw, original.discharge_mw)
    case = with_reserve_data(case, change, power_factor)
    costs = {name: cost for name, cost in case.store_costs.items() if name != store.id}
    if original.id in case.store_costs and not change.remove:
        costs[store.id] = case.store_costs[original.id].resized(store.id, power_factor or 1.0)
    case = with_ac_data(case, change, "units", "ranges", "curves", "stores")
    if store.id in case.reactive.stores:
        case = replace(case, reactive=replace(case.reactive, stores={**case.reactive.stores, store.id: store}))
    factors: Factors = {**dict.fromkeys(change.values), "min_mwh": factor, "max_mwh": factor}
    others = tuple(other for other in case.stores if other.id != store.id)
    stores = others if change.remove else with_element(case.stores, store)
    derived = tuple(key for key in case.derived_powers.get(original.id, ()) if key not in change.values)
    with_free_energy = (store.id,) if _alters_free_energy(change, original, store) else ()
    case = replace(
        case,
        stores=stores,
        store_costs=costs,
        warnings=(*case.warnings, *_doubts_about_power(case, change, original, store, derived)),
        derived_powers={**case.derived_powers, store.id: () if change.remove else derived},
        free_energy_stores=tuple(dict.fromkeys((*case.free_energy_stores, *with_free_energy))),
    )
    return with_columns(case, change, factors)


def free_energy_warnings(case: Case, refilled: Container[str] = ()) -> Iterator[Diagnostic]:
    """Yield a warning for each store with free energy. The `refilled` resources must end as they began."""
    kept = {row.id for row in case.stores if row.resource in refilled}
    for store_id in case.free_energy_stores:
        if store_id in kept:
            continue
        problem = f"`changes` alter the initial energy of store {store_id}, which is free and so counts in a saving"
        yield codes.FREE_INITIAL_ENERGY(problem, [store_id], f"to leave it out, {codes.FREE_INITIAL_ENERGY.remedy}")


def _alters_free_energy(change: Change, original: StoreRow, store: StoreRow) -> bool:
    """Return whether an entry brings or takes first energy. A study values it only in a store that can charge."""
    before_mwh = 0.0 if change.add else original.initial_mwh
    after_mwh = 0.0 if change.remove else store.initial_mwh
    return not (store.charge_mw or store.cyclic) and before_mwh != after_mwh


def _doubts_about_power(
    case: Case, change: Change, original: StoreRow, store: StoreRow, derived: tuple[str, ...]
) -> Iterator[Diagnostic]:
    """A `Store` of PyPSA has neither a power nor losses. Its `derived` powers fill it in one interval."""
    if change.original is None:
        return
    if derived and store.max_mwh > original.max_mwh:
        problem = f"store {store.id} keeps a power that only suited {original.max_mwh:,g} MWh in one interval"
        keys = " and ".join(f"`{key}`" for key in derived)
        remedy = f"a `Store` of PyPSA has no limit of its own, so give a higher {keys}"
        yield codes.RESIZED_STORE_KEEPS_POWER(problem, [store.id], remedy)
    carrier_of = case.grid.carrier_of
    has_efficiency = change.charge_efficiency is not None or change.discharge_efficiency is not None
    if carrier_of.get(store.bus) != carrier_of.get(original.bus) and not has_efficiency:
        problem = f"store {store.id} lacks the converters at bus {original.bus}, and so their losses"
        yield codes.STORE_WITHOUT_CONVERTERS(problem, [store.id], codes.STORE_WITHOUT_CONVERTERS.remedy)
