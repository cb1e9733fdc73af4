"""Adds, changes and removes stores."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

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
from topology.grid import Case, StoreRow
from topology.series import SECONDS_PER_HOUR
from topology.validation import store_remedy

_WHOLE_SHARE = 0.999


def with_store(case: Case, change: Change) -> Case:
    """Return the case after an entry about a store. Raises GridError."""
    original = original_of(case.stores, change) or StoreRow(change.id, "", 0.0, 0.0, 0.0)
    if original.cyclic and change.initial_mwh is not None:
        raise refusal(f"store {original.id} is cyclic, so a study chooses its first energy", "leave out `initial_mwh`")
    factor = size_factor(change.max_mwh, original.max_mwh)
    store = original._replace(id=change.id, **scaled(original, factor, "initial_mwh", "min_mwh") | change.values)
    if remedy := store_remedy(store, case.grid):
        raise refusal(f"store {store.id} is not valid", remedy)
    case = with_reserve_data(case, change, size_factor(change.discharge_mw, original.discharge_mw))
    case = with_ac_data(case, change, "units", "ranges", "curves", "stores")
    if store.id in case.reactive.stores:
        case = replace(case, reactive=replace(case.reactive, stores={**case.reactive.stores, store.id: store}))
    factors: Factors = {**dict.fromkeys(change.values), "min_mwh": factor, "max_mwh": factor}
    others = tuple(other for other in case.stores if other.id != store.id)
    stores = others if change.remove else with_element(case.stores, store)
    warnings = (*case.warnings, *_gifts(change, original, store), *_doubts_about_power(case, change, original, store))
    return with_columns(replace(case, stores=stores, warnings=warnings), change, factors)


def free_energy_warning(store_id: str) -> str:
    problem = f"`changes` alter the first energy of store {store_id}, which is free and so counts in a saving"
    return f"{problem}; to leave it out, let each store end as it began, with the series `min_mwh`"


def _gifts(change: Change, original: StoreRow, store: StoreRow) -> list[str]:
    """Return a warning if an entry brings or takes first energy. A study values it only in a store that can charge."""
    before_mwh = 0.0 if change.add else original.initial_mwh
    after_mwh = 0.0 if change.remove else store.initial_mwh
    return [] if store.charge_mw or store.cyclic or before_mwh == after_mwh else [free_energy_warning(store.id)]


def _doubts_about_power(case: Case, change: Change, original: StoreRow, store: StoreRow) -> Iterator[str]:
    """A `Store` of PyPSA has neither a power nor losses. The reader gives it the power that fills it in one step."""
    if change.original is None:
        return
    shortest_h = min(case.table.durations_s, default=0) / SECONDS_PER_HOUR
    kept = [
        f"`{key}`"
        for key in ("charge_mw", "discharge_mw")
        if key not in change.values and getattr(original, key) * shortest_h >= _WHOLE_SHARE * original.max_mwh
    ]
    if kept and store.max_mwh > original.max_mwh:
        problem = f"store {store.id} keeps a power that only suited {original.max_mwh:,g} MWh in one interval"
        yield f"{problem}; if it has no limit of its own, as a `Store` of PyPSA, give a higher {' and '.join(kept)}"
    carrier_of = case.grid.carrier_of
    has_efficiency = change.charge_efficiency is not None or change.discharge_efficiency is not None
    if carrier_of.get(store.bus) != carrier_of.get(original.bus) and not has_efficiency:
        problem = f"store {store.id} lacks the converters at bus {original.bus}, and so their losses"
        yield f"{problem}; give `charge_efficiency` and `discharge_efficiency`"
