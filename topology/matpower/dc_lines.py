"""Turns the DC lines of a case file into controllable links.

A DC line that sends P delivers P - LOSS0 - LOSS1 * P (MATPOWER manual, section 7.6.3). LOSS0 becomes a constant
withdrawal at the receiving bus. A line with LOSS1 or with a cost gets a converter (see `topology.composites`).
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

import numpy as np

from topology import codes
from topology.composites import BACK, Mix, lossy_link
from topology.grid import Case, ControllableLink, CostRow
from topology.matpower.tables import Table


def lossless_links(dcline: Table, unlimited_mw: float) -> Iterator[ControllableLink]:
    """Yield a link for each row."""
    ends = zip(dcline.ids("F_BUS"), dcline.ids("T_BUS"), strict=True)
    rows = zip(ends, dcline.limits(unlimited_mw), dcline.column("BR_STATUS"), dcline.optional("PF"), strict=True)
    for row, (buses, limits, status, saved_mw) in enumerate(rows, start=1):
        yield ControllableLink(f"dc{row}", *buses, *limits, in_service=status > 0, saved_mw=saved_mw)


def with_losses_and_costs(case: Case, dcline: Table, costs: Sequence[CostRow]) -> Case:
    """Return the case with the losses and costs of its links, which come from `lossless_links`."""
    grid, losses = case.grid, list(zip(dcline.column("LOSS0"), dcline.column("LOSS1"), strict=True))
    bus_of = {bus.id: bus for bus in grid.buses}
    cost_of = {cost.resource: cost for cost in costs if any(cost.polynomial) or any(per_h for _, per_h in cost.points)}
    mixes: list[Mix] = []
    added: list[CostRow] = []
    reversible = []
    for link in grid.links:
        row = int(link.id.removeprefix("dc"))
        (fixed_mw, share), parts = losses[row - 1], []
        if link.in_service:
            if not 0 <= share < 1:
                raise dcline.error(row, f"LOSS1 is {share:g}", "give the share that is lost, from 0 to less than 1")
            head = bus_of[link.to_bus]
            bus_of[head.id] = replace(head, shunt_mw=head.shunt_mw + fixed_mw)
            if share or link.id in cost_of:
                parts = list(lossy_link(link, 1 - share, bus_of[link.from_bus], head))
            if share and link.min_mw < 0:
                reversible.append(link.id)
        if link.id in cost_of:
            added += [_directed(cost_of[link.id], part, is_first=part is parts[0]) for part in parts]
        mixes += parts or [Mix((), (), links=(link,))]
    grid = replace(
        grid,
        buses=(*bus_of.values(), *(bus for one in mixes for bus in one.inside)),
        resources=(*grid.resources, *(unit for one in mixes for unit in one.units)),
        links=tuple(link for one in mixes for link in one.links),
        converters=tuple(converter for one in mixes for converter in one.converters),
    )
    problem = "DC [line also loses|lines also lose] power in reverse, where MATPOWER's formula would gain power"
    warnings = (codes.FORMAT_CONVENTION.counted(problem, reversible),) if reversible else ()
    return replace(case, grid=grid, costs=(*case.costs, *added), warnings=case.warnings + warnings)


def _directed(cost: CostRow, part: Mix, *, is_first: bool) -> CostRow:
    """Return the cost of one direction of a line. Only the first direction bears the cost at 0 MW."""
    unit, sign = part.units[0].id, -1 if part.links[0].id.endswith(BACK) else 1
    if cost.points:
        idle = 0.0 if is_first else float(np.interp(0.0, *np.array(cost.points).T))
        return CostRow(unit, points=tuple(sorted((sign * mw, per_h - idle) for mw, per_h in cost.points)))
    constant, *others = (value * sign**power for power, value in enumerate(cost.polynomial))
    return CostRow(unit, polynomial=(constant if is_first else 0.0, *others))
