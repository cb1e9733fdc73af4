"""The most power that the connection of each unit and store of a case carries, in watts."""

from __future__ import annotations

import math

import numpy as np

from coordinator.interval.statements.schedules import RESOURCE_MAX_W
from topology.grid import Case, StoreRow
from topology.units import W_PER_MW


def unit_ratings_w(case: Case) -> dict[str, int]:
    """Return the most power of each unit in either direction, by the name of its resource."""
    lowest_mw = {unit: float(np.nanmin(values)) for unit, values in case.table.of_element("must_take").items()}
    return {
        case.grid.resource_names[unit.id]: whole_limit_w(max(unit.max_mw, -unit.min_mw, -lowest_mw.get(unit.id, 0.0)))
        for unit in case.grid.resources
    } | {store.resource: whole_limit_w(_rating_mw(case, store)) for store in case.unit_stores}


def _rating_mw(case: Case, store: StoreRow) -> float:
    series = (case.table.columns.get((quantity, store.id), 0.0) for quantity in ("charge_mw", "discharge_mw"))
    return max(store.charge_mw, store.discharge_mw, *(float(np.nanmax(values)) for values in series))


def whole_limit_w(limit_mw: float) -> int:
    """Round a limit up to whole watts, and cap it at the most that a chain accepts."""
    return math.ceil(min(limit_mw * W_PER_MW, RESOURCE_MAX_W))
