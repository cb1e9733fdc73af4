"""The grid and the dispatch after an outage, for the AC check."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import NamedTuple

from topology.ac.power_flow import Dispatch
from topology.composites import BACK
from topology.contingencies import monitored_branches
from topology.grid import Branch, Grid, NamedOutage, Ratings


class AcOutage(NamedTuple):
    """An outage, the buses that it cuts off, and the changes of power at buses and units by the pick-up."""

    elements: NamedOutage
    cut_off: frozenset[str]
    bus_change_mw: Mapping[str, float]
    unit_change_mw: Mapping[str, float]
    lacks_power: bool

    def grid_after(self, grid: Grid) -> Grid:
        lines = (line for line in grid.branches if line.id not in self.elements.branches)
        return replace(
            grid,
            branches=tuple(line for line in lines if line.from_bus not in self.cut_off),
            links=tuple(link for link in grid.links if link.id.removesuffix(BACK) not in self.elements.links),
            resources=tuple(unit for unit in grid.resources if unit.id not in self.elements.units),
        )

    def dispatch_after(self, dispatch: Dispatch) -> Dispatch:
        return dispatch._replace(
            injection_mw={bus: mw + self.bus_change_mw.get(bus, 0.0) for bus, mw in dispatch.injection_mw.items()},
            unit_mw={unit: mw + self.unit_change_mw.get(unit, 0.0) for unit, mw in dispatch.unit_mw.items()},
        )


def with_emergency_ratings(grid: Grid) -> Grid:
    """Return the monitored branches of a grid, with the ratings that hold after an outage as their normal ones."""
    monitored = monitored_branches(grid)

    def rated(branch: Branch) -> Branch:
        reverse = branch.reverse and Ratings(grid.emergency_limit_mw(branch.reverse))
        return replace(branch, ratings=Ratings(grid.emergency_limit_mw(branch.ratings)), reverse=reverse)

    branches = grid.with_nameplate_ratings().branches
    return replace(grid, branches=tuple(rated(branch) for branch in branches if branch.id in monitored))
