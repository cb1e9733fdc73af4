"""Divides a network with investment periods into a network for each period, for the search for sizes.

The periods then share only their sizes. Any other rule that joins two periods is refused by name.
"""

from __future__ import annotations

from copy import deepcopy
from typing import Any

import numpy as np

from topology.errors import GridError
from topology.pypsa.elements import DISPATCHED, STORES, Element, Elements
from topology.pypsa.plan import constrained_by
from topology.pypsa.stores import Stores, is_cyclic

_OF_ENERGY = ("primary_energy", "operational_limit")
_CYCLIC = {"storage_units": "cyclic_state_of_charge", "stores": "e_cyclic"}
_INITIAL = {"storage_units": "state_of_charge_initial", "stores": "e_initial"}


def lives_in(element: Element, year: float) -> bool:
    return bool(element.row["build_year"] <= year < element.row["build_year"] + element.row["lifetime"])


def years_of(element: Element, network: Any) -> list[int]:
    """Return the investment periods in which an element lives."""
    return [int(year) for year in network.periods if lives_in(element, year)]


def network_of_period(network: Any, year: int) -> Any:
    """Return a copy with one year of this period. It has no limits on sizes, because these belong to the whole plan."""
    # A model holds a solver, which cannot be copied.
    period = deepcopy(network, {id(vars(network).get("_model")): None})
    period.set_snapshots(network.snapshots[network.snapshots.get_level_values(0) == year].remove_unused_levels())
    period.investment_period_weightings.loc[:, :] = 1.0
    limits = period.c.global_constraints.static
    holds = limits["type"].isin(_OF_ENERGY) & (limits["investment_period"].fillna(year) == year)
    limits.drop(limits.index[~holds], inplace=True)
    # PyPSA's limit is for all years of the period together.
    limits["constant"] /= network.investment_period_weightings.at[year, "years"]
    limits["investment_period"] = np.nan
    for kind in STORES:
        stores = period.c[kind].static
        cycles, restarts = _per_period_keys(kind)
        stores[_CYCLIC[kind]] = stores[cycles] | (stores[_CYCLIC[kind]] & ~stores[restarts])
        stores[[cycles, restarts]] = False
    if year != network.periods[0]:
        # No ramp leads into a later period.
        period.c.generators.static["p_init"] = np.nan
    return period


def check_periods(elements: Elements, stores: Stores) -> None:
    """Raise GridError if the periods share more than their sizes and the `long_cycles`."""
    network = elements.network
    if network.has_scenarios:
        problem = "sizing cannot follow scenarios together with investment periods"
        raise GridError(elements.source, "", problem, "give one scenario, and the others as weather years")
    if not (network.investment_period_weightings[["objective", "years"]] > 0).all(axis=None):
        problem = "sizing cannot follow an investment period without weight"
        raise GridError(elements.source, "", problem, "give each a positive `objective` and `years`")
    for limit in elements.of("global_constraints"):
        if limit.text("type") in _OF_ENERGY:
            _check_limit(limit, elements)
    for element in elements.of(*DISPATCHED):
        count = len(years_of(element, network))
        if count > 1 and element.is_set("e_sum_min", "e_sum_max"):
            remedy = "give a global constraint of the type operational_limit for each period"
            raise element.error("sizing cannot follow its e_sum_min or e_sum_max across investment periods", remedy)
        pays_for_switching = element["start_up_cost"].any() or element["shut_down_cost"].any()
        if count < len(network.periods) and element.row.get("committable") and pays_for_switching:
            problem = "sizing cannot follow its cost of a start or stop between investment periods"
            raise element.error(problem, "set `start_up_cost` and `shut_down_cost` to 0")
        if _carries_energy(element, network, stores) and not is_cyclic(element):
            problem = "sizing cannot follow a store that carries energy from one investment period into the next"
            raise element.error(problem, "set `{}` or `{}`".format(*_per_period_keys(element.kind)))


def long_cycles(elements: Elements, stores: Stores) -> tuple[str, ...]:
    """Return the stores whose cycle spans several periods. In the network of a period, it spans only that one."""
    return tuple(store.name for store in elements.of(*STORES) if _carries_energy(store, elements.network, stores))


def _per_period_keys(kind: str) -> tuple[str, str]:
    return f"{_CYCLIC[kind]}_per_period", f"{_INITIAL[kind]}_per_period"


def _carries_energy(store: Element, network: Any, stores: Stores) -> bool:
    if store.kind not in STORES or any(store.row[key] for key in _per_period_keys(store.kind)):
        return False
    shares = ("e_min_pu", "e_max_pu") if store.kind == "stores" else ("max_hours",)
    has_energy = store[_INITIAL[store.kind]].any() or any(store.limit(share).any() for share in shares)
    return bool(has_energy and len(years_of(store, network)) > 1 and not stores.is_boundless(store))


def _check_limit(limit: Element, elements: Elements) -> None:
    if len(elements.network.periods) > 1 and not limit.is_set("investment_period"):
        remedy = "give one for each period, with its `investment_period`"
        raise limit.error("sizing cannot follow a limit across all investment periods", remedy)
    for store in constrained_by(limit, elements):
        if store.kind not in STORES:
            continue
        # PyPSA counts the level of a store unless it is cyclic, whatever the store does in each period.
        cycles, restarts = _per_period_keys(store.kind)
        is_cyclic_in_period = store.row[cycles] or (is_cyclic(store) and not store.row[restarts])
        if is_cyclic(store) != is_cyclic_in_period or not (is_cyclic(store) or store.row[restarts]):
            remedy = f"set either `{_CYCLIC[store.kind]}` with `{cycles}`, or only `{restarts}`"
            raise store.error(f"sizing cannot follow its level in the global constraint {limit.name}", remedy)
