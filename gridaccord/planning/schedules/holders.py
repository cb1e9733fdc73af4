"""Lets dispatchable generators hold reserve, by adding the rows that the case's folder `commitment` could have.

Otherwise the planned units would hold all reserve beside idle headroom, and energy and reserve would be too dear.
"""

from __future__ import annotations

from collections.abc import Container
from dataclasses import replace

from gridaccord.planning.schedules.inputs import committed_units, default_rules, unplanned_holders
from gridaccord.planning.schedules.outages import renewables
from gridaccord.planning.schedules.reserves import counted_for, named_holders, reserve_rows
from topology.grid import ELECTRICITY, LINK_LOSSES, RESERVE, Case, ReserveOffer

_NOT_DISPATCHABLE = ("wind", "solar", "renewable", LINK_LOSSES)


def with_default_holders(case: Case, *, is_bought: bool, connected: Container[str] | None = None) -> Case:
    """Return the case in which each dispatchable generator holds reserve, unless the case names its holders.

    A region of a consortium gives the names of its `connected` resources, because it can add only these.
    """
    commitment = case.commitment
    named = named_holders(case)
    dispatchable = _dispatchable(case)
    if connected is not None:
        dispatchable = {unit for unit in dispatchable if case.grid.resource_names[unit] in connected}
    if is_bought:
        if named or not reserve_rows(case):
            return case
        # In a consortium, other regions may hold a reserve for which this one has only wind or sun.
        holders = sorted(dispatchable | unplanned_holders(case) if connected is None else dispatchable)
        return replace(case, commitment=replace(commitment, reserve_offers=tuple(map(ReserveOffer, holders))))
    # A market that buys no reserve holds only that of the whole grid, and only in the units of its plans.
    if not any(
        commitment.series.get(RESERVE, [row.required_mw for row in commitment.reserves if row.id == RESERVE[1]])
    ):
        return case
    most_mw = {offer.id: offer.up_mw for offer in commitment.reserve_offers}
    unplanned = (named or dispatchable).difference(committed_units(case))
    added = (
        rules._replace(max_reserve_mw=most_mw.get(unit))
        for unit, rules in default_rules(case).items()
        if unit in unplanned and most_mw.get(unit) != 0
    )
    return replace(case, commitment=replace(commitment, units=(*commitment.units, *added)))


def _dispatchable(case: Case) -> set[str]:
    """Return the unplanned generators that count for a reserve, and whose power does not follow the weather."""
    grid = case.grid
    excluded = {unit for _, unit in renewables(grid, case.table.columns)}
    excluded.update(case.table.of_element("must_take"), committed_units(case))
    return {
        unit.id
        for unit in grid.resources
        if unit.in_service and unit.min_mw == 0 < unit.max_mw and grid.carrier_of.get(unit.bus) == ELECTRICITY
        if unit.id not in excluded and unit.kind.lower() not in _NOT_DISPATCHABLE
        if counted_for(case, unit.id, unit.bus)
    }
