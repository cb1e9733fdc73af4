"""Adds the load sites that a region's terms lack, because its resources came to share a bus later or by older terms.

`topology.load_sites` says why a load needs a site. The sites of an interval follow from the resources that existed at
its gate closure, so all validators and auditors find the same ones. A site hangs on one bus and has no limit. It thus
changes nothing that the region has published, and the hub does not learn of it.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace

import numpy as np

from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.grids import FOREVER_S
from coordinator.interval.validator.changed_grid import NEW
from coordinator.ledger.machine.versions import Rule
from coordinator.market.offers import LOAD
from topology.ac.feeder_sites import network_with_sites
from topology.grid import load_site
from topology.load_sites import reactive_buses
from topology.regions import RegionGrid


@dataclass(frozen=True, slots=True)
class Occupancy:
    """The time from which each bus has a load, and that from which it has another resource."""

    loads_from_s: Mapping[str, int] = field(default_factory=dict)
    others_from_s: Mapping[str, int] = field(default_factory=dict)

    @staticmethod
    def of(here: RegionIntervals) -> Occupancy:
        """Return the times on a region's chain. None of them lies before its protocol version has load sites."""
        rule_from_s = here.in_force_from_s(Rule.LOAD_SITES)
        if rule_from_s is None:
            return Occupancy()
        loads_from_s: dict[str, int] = {}
        others_from_s: dict[str, int] = {}
        for name, resource in here.resources().items():
            from_s = loads_from_s if name.startswith(LOAD) else others_from_s
            connected_s = max(rule_from_s, here.connected_from_s(name))
            from_s[resource.bus] = min(connected_s, from_s.get(resource.bus, FOREVER_S))
        return Occupancy(loads_from_s, others_from_s)

    def lacking_sites(self, grid: RegionGrid, start_s: int) -> frozenset[str]:
        """Return the buses at which a load needs a site in the interval from `start_s`, although the grid has none."""
        network = grid.network
        if not network.feeders:
            return frozenset()
        ends = (*(end.bus for end in grid.link_ends), *network.link_from, *network.link_to, *network.conversions.bus)
        others = {network.bus_ids[bus] for bus in ends} | _begun(self.others_from_s, start_s)
        shared = others & _begun(self.loads_from_s, start_s) & reactive_buses(network)
        buses = {*network.bus_ids}
        return frozenset(bus for bus in shared & buses if load_site(bus) not in buses)

    def may_move_loads(self, grid: RegionGrid) -> bool:
        """Return whether a load of this grid ever offers at another site than the one at which it is registered."""
        has_site = not {*grid.network.bus_ids}.isdisjoint(map(load_site, self.loads_from_s))
        return has_site or bool(self.lacking_sites(grid, FOREVER_S))


def _begun(from_s: Mapping[str, int], start_s: int) -> set[str]:
    return {bus for bus, first_s in from_s.items() if first_s <= start_s}


def with_sites(grid: RegionGrid, buses: Collection[str]) -> RegionGrid:
    """Return a region's grid with a load site at each of these buses. It is the same object if it has them already."""
    published = grid.network
    known = {*published.bus_ids}
    lacking = sorted(bus for bus in buses if bus in known and load_site(bus) not in known)
    if not lacking:
        return grid
    return replace(
        grid,
        network=network_with_sites(published, lacking),
        buses=np.pad(grid.buses, (0, len(lacking)), constant_values=NEW),
        branches=np.pad(grid.branches, (0, len(lacking)), constant_values=NEW),
        published=published,
    )
