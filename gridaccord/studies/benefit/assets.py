"""How much the elements that a project adds, changes or removes are used, and what they earn."""

from __future__ import annotations

from typing import NamedTuple

import pandas as pd

from gridaccord.figures.tables import LEAST_SHADOW_PRICE_PER_MWH
from gridaccord.inputs.variants.keys import Change
from gridaccord.simulation.result import line_columns
from gridaccord.studies.study_folder.overview import StoredStudy
from topology.composites import circuits_named
from topology.grid import Branch, Case
from topology.terminals import link_terminals

_FULL_SHARE = 0.999
_COARSE_FROM = 1000


class Use(NamedTuple):
    """`energy_mwh` is what a line or link carries in both directions, what a store injects, or a unit's energy.

    `utilization` relates that to full power all the time. `full_hours` is the time at full power, or at a limit.
    `earnings` are the congestion rent of a line or link at LMPs, or the profit of a unit or store.
    """

    energy_mwh: float
    utilization: float | None
    full_hours: float
    earnings: float


def action_of(change: Change) -> str:
    return "add" if change.add else "change" if change.change else "remove"


def described(change: Change, case: Case) -> str:
    """Return an entry of `changes` in words. `case` has its element."""
    name = f"{change.kind} {change.id}"
    if change.change:
        return f"{name} with {', '.join(f'{key} {_shown(value)}' for key, value in change.values.items())}"
    if change.kind == "store":
        store = next(store for store in case.stores if store.id == change.id)
        size = f"{_shown(store.discharge_mw)} MW and {_shown(store.max_mwh)} MWh at {store.bus}"
    elif change.kind == "unit":
        unit = next(unit for unit in case.grid.resources if unit.id == change.id)
        size = f"{_shown(max(unit.max_mw, -unit.min_mw))} MW{' of demand' * (-unit.min_mw > unit.max_mw)} at {unit.bus}"
    else:
        from_bus, to_bus, rating_mw = _line(change, case)
        size = f"{f'{_shown(rating_mw)} MW' if rating_mw else 'no limit'} from {from_bus} to {to_bus}"
    return f"{'new' if change.add else 'no'} {name}: {size}"


def use_of(change: Change, case: Case, study: StoredStudy) -> Use:
    """Return the use of an element in a study whose `case` has it."""
    hours = study.intervals["hours"]
    if change.kind in ("line", "link"):
        from_bus, to_bus, size_mw = _line(change, case)
        is_link = change.kind == "link"
        columns = [line_columns(case.grid)[1][change.id]] if is_link else [line.id for line in _circuits(change, case)]
        flow_mw = study.table("flows")[columns].sum(axis=1)
        lmp = study.table("lmp")
        from_price = lmp[from_bus]
        to_price = lmp[to_bus]
        own_lmp = study.table("own_lmp")
        near, far = (f"link-{end}" for end in link_terminals(change.id))
        if is_link and near in own_lmp:
            # Its outage is secured. With losses, it ends at an extra bus, whose price follows that of the far terminal.
            from_price = own_lmp[near]
            to_price = to_price if to_bus in case.grid.link_ends else own_lmp[far]
        earnings = (flow_mw * (to_price - from_price) * hours).sum()
        power_mw = flow_mw.abs()
        is_full = (study.shadow_prices[columns] >= LEAST_SHADOW_PRICE_PER_MWH).any(axis=1)
    else:
        dispatch = study.table("dispatch")
        column, size_mw = _resource(change, case, dispatch.columns)
        earnings = study.table("profits")[column].sum()
        power_mw = dispatch[column].clip(lower=0) if change.kind == "store" else dispatch[column].abs()
        is_full = pd.Series(False, hours.index)
    energy_mwh = float((power_mw * hours).sum())
    if size_mw:
        is_full |= power_mw >= _FULL_SHARE * size_mw
    utilization = energy_mwh / (size_mw * float(hours.sum())) if size_mw else None
    return Use(energy_mwh, utilization, float(hours[is_full].sum()), float(earnings))


def _line(change: Change, case: Case) -> tuple[str, str, float | None]:
    if change.kind == "link":
        link = next(link for link in case.grid.links if link.id == change.id)
        return link.from_bus, link.to_bus, max(link.max_mw, -link.min_mw)
    circuits = _circuits(change, case)
    return circuits[0].from_bus, circuits[0].to_bus, sum(line.ratings.normal_mw or 0 for line in circuits) or None


def _circuits(change: Change, case: Case) -> list[Branch]:
    circuits = circuits_named(case.grid, change.id)
    return [line for line in circuits if line.in_service] or circuits


def _resource(change: Change, case: Case, columns: pd.Index) -> tuple[str, float]:
    """Return the column of a unit or store in the results, and its highest power."""
    if change.kind == "store":
        store = next(store for store in case.stores if store.id == change.id)
        return store.resource if store.resource in columns else store.id, store.discharge_mw
    unit = next(unit for unit in case.grid.resources if unit.id == change.id)
    name = case.grid.resource_names[unit.id]
    return name if name in columns else unit.id, max(unit.max_mw, -unit.min_mw)


def _shown(value: object) -> str:
    if not isinstance(value, float | int):
        return str(value)
    return f"{round(value, 1) if abs(value) >= _COARSE_FROM else value:,.10g}"
