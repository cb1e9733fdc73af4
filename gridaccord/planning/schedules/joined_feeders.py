"""Finds the bidding feeders that join the plans as regions, because one curve cannot state their rules or reserve.

Such a feeder still bids one curve in each interval. Its units offer the bands of the plan there.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from gridaccord.planning.schedules.inputs import committed_units
from gridaccord.planning.schedules.reserves import named_holders, reserve_rows
from topology.bidding_feeders import BiddingFeeder
from topology.grid import Case, load_name


def resources_with_rules(case: Case, store_buses: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Yield the id and the site of each unit with rules of commitment, and of each named holder of reserve.

    `store_buses` has the stores besides those of the case, by the names of their resources.
    """
    wanted = {*committed_units(case), *named_holders(case)}
    resources = [(unit.id, unit.bus) for unit in case.grid.resources]
    resources += ((store.id, store.bus) for store in case.stores)
    resources += ((load_name(bus.id), bus.id) for bus in case.grid.buses)
    return (pair for pair in (*resources, *store_buses.items()) if pair[0] in wanted)


def feeders_with_rules(
    case: Case,
    store_buses: Mapping[str, str],
    stand_ins: Container[str],
    region_of_site: Mapping[str, str],
    feeders: Sequence[BiddingFeeder],
) -> frozenset[str]:
    """Return the feeders with `resources_with_rules` or with the area of a reserve, and the feeders above them.

    The case must have its default holders. `stand_ins` has the ids of further units that hold reserve.
    """
    names = {feeder.name for feeder in feeders}
    upper_areas = {bus.area for bus in case.grid.buses if region_of_site[bus.id] not in names}
    areas = {area for row in reserve_rows(case) for area in row.areas} - upper_areas
    sites = [site for _, site in resources_with_rules(case, store_buses)]
    sites += (unit.bus for unit in case.grid.resources if unit.id in stand_ins)
    sites += (bus.id for bus in case.grid.buses if bus.area in areas)
    return with_parents((region_of_site[site] for site in sites), feeders)


def with_parents(regions: Iterable[str], feeders: Sequence[BiddingFeeder]) -> frozenset[str]:
    """Return the feeders among these regions, and all feeders above them. `feeders` has children first."""
    found = set(regions)
    for feeder in feeders:
        if feeder.name in found:
            found.add(feeder.parent)
    return frozenset(feeder.name for feeder in feeders if feeder.name in found)


def with_unplanned_feeders(case: Case, region_of_site: Mapping[str, str], regions: Iterable[str]) -> Case:
    """Return the case in which no resource of these regions holds reserve by default."""
    unplanned = set(regions)
    sites = frozenset(site for site, region in region_of_site.items() if region in unplanned)
    return replace(case, commitment=replace(case.commitment, unplanned_sites=sites)) if sites else case
