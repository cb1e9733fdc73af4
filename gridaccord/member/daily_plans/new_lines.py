"""The lines that new terms add, rebuild or remove, as changes of a forecast and of a region's earlier grid."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import replace

from coordinator.interval.statements.grids import BranchChange, GridChange, Limits
from coordinator.interval.validator.changed_grid import lines_of
from coordinator.interval.validator.changed_public import ends_of_links, ends_of_ties
from coordinator.interval.validator.region_party import RegionKnowledge
from gridaccord.scenario.cases import MarketInterval
from topology.grid import Branch, Case, Grid, Ratings
from topology.regions import Interconnection, link_name, tie_name
from topology.units import W_PER_MW


class AgreedLines:
    """Gives a forecast the lines between regions that each interval's terms have, where the terms differ.

    `case` has a branch for each version of such a tie-line. `ties` has these versions, by their ids in `case`.
    The buses of a link are private, so the forecast itself must list a new link.
    """

    def __init__(
        self, case: Case, agreed: Mapping[int, Interconnection], out_at: Callable[[int], Collection[str]]
    ) -> None:
        """`agreed` has the lines from each time on. `out_at` returns those with an announced outage at a time."""
        grid = case.grid
        self._agreed = agreed
        self._out_at = out_at
        self._ties_from = {from_s: [*_ties(public, grid)] for from_s, public in agreed.items()}
        versions = dict.fromkeys(tie for ties in self._ties_from.values() for tie in ties)
        # A forecast may have other ids than the terms, so a tie-line replaces all branches between its buses.
        corridors = {_ends(tie) for tie in versions if any(tie not in ties for ties in self._ties_from.values())}
        self.ties = {
            f"{tie.id} (version {place})": tie for place, tie in enumerate(versions) if _ends(tie) in corridors
        }
        self.buses = {bus for ends in corridors for bus in ends}
        self._replaced = [branch.id for branch in grid.branches if _ends(branch) in corridors]
        self._links = [
            link.id for link in grid.links if len({link.id in public.link_ids for public in agreed.values()}) > 1
        ]
        added = (replace(tie, id=name) for name, tie in self.ties.items())
        self.case = replace(case, grid=replace(grid, branches=(*grid.branches, *added))) if self.ties else case

    def forecast_in(self, timed: MarketInterval) -> MarketInterval:
        """Return an interval of the forecast in which only the lines of its terms are in service."""
        if not (self.ties or self._links):
            return timed
        from_s = max((from_s for from_s in self._agreed if from_s <= timed.start_s), default=min(self._agreed))
        out = self._out_at(timed.start_s)
        changes = dict(timed.changes) | {("branch_in_service", name): 0.0 for name in self._replaced}
        for name, tie in self.ties.items():
            changes["branch_in_service", name] = float(tie in self._ties_from[from_s] and tie_name(tie.id) not in out)
        for link in self._links:
            changes["link_in_service", link] = float(
                link in self._agreed[from_s].link_ids and link_name(link) not in out
            )
        return replace(timed, changes=changes)


def _ends(branch: Branch) -> frozenset[str]:
    return frozenset((branch.from_bus, branch.to_bus))


def _ties(public: Interconnection, grid: Grid) -> Iterator[Branch]:
    """Yield the tie-lines between buses of a grid, as branches without losses."""
    for place, name in enumerate(public.tie_ids):
        w_per_rad = public.tie_susceptance_w_per_rad.item(place)
        tie = Branch(
            name,
            public.boundary_ids[public.tie_from[place]],
            public.boundary_ids[public.tie_to[place]],
            resistance_pu=0.0,
            reactance_pu=grid.base_mva * W_PER_MW / w_per_rad,
            shift_deg=math.degrees(-public.tie_shift_flow_w.item(place) / w_per_rad),
            ratings=Ratings(public.tie_flow_max_w.item(place) / W_PER_MW),
            reverse=Ratings(-public.tie_flow_min_w.item(place) / W_PER_MW),
        )
        if _ends(tie) <= grid.bus_position.keys():
            yield tie


def rebuilding(before: RegionKnowledge, after: RegionKnowledge) -> GridChange:
    """Return the change that gives a region's grid its later buses and branches, and the later limits at its border."""
    old_lines = lines_of(before.grid.network)
    new_lines = lines_of(after.grid.network)
    branches = [BranchChange(name, in_service=False) for name in old_lines if name not in new_lines]
    branches += (
        BranchChange(name, limits=line.limits, model=line.model)
        for name, line in new_lines.items()
        if line != old_lines.get(name)
    )
    branches += (BranchChange(name, limits=limits) for name, limits in _rerated(*map(_tie_limits, (before, after))))
    buses = tuple(sorted({*after.grid.network.bus_ids} - {*before.grid.network.bus_ids}))
    links = _rerated(_link_limits(before), _link_limits(after))
    return GridChange("new terms", 0, buses=buses, branches=tuple(branches), links=links)


def _rerated(before: Mapping[str, Limits], after: Mapping[str, Limits]) -> tuple[tuple[str, Limits], ...]:
    return tuple((name, limits) for name, limits in after.items() if limits != before.get(name, limits))


def _tie_limits(known: RegionKnowledge) -> dict[str, Limits]:
    public = known.public.interconnection
    normal_w = public.tie_flow_min_w, public.tie_flow_max_w
    security = public.tie_security
    emergency_w = normal_w if security is None else (security.flow_min_w, security.flow_max_w)
    return {
        name: Limits(*(column.item(place) for column in (*normal_w, *emergency_w)))
        for place, (name, regions) in enumerate(ends_of_ties(public).items())
        if known.grid.index in regions
    }


def _link_limits(known: RegionKnowledge) -> dict[str, Limits]:
    public = known.public.interconnection
    return {
        name: Limits(*(public.link_min_w.item(place), public.link_max_w.item(place)) * 2)
        for place, (name, regions) in enumerate(ends_of_links(public).items())
        if known.grid.index in regions
    }
