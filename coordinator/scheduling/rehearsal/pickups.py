"""A region's responders, and the power that its outages take from each island. Neither reveals a line or a bus."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

import numpy as np

from coordinator.market.offers import Offer
from coordinator.market.sites import values_at_sites
from coordinator.scheduling.disclosure import (
    FACTOR_ONE,
    GridState,
    Loss,
    Pickup,
    PrivateRows,
    RegionDay,
    site_aliases,
)
from coordinator.scheduling.rehearsal.coupling import Rehearsed, site_position
from coordinator.scheduling.rehearsal.known_grid import link_factors
from gridaccord_base.grouping import grouped
from topology.arrays import BoolArray, FloatArray, to_whole
from topology.grid import AFTER_OUTAGE
from topology.lost_infeed import cut_off_buses


class _Outage(NamedTuple):
    """An outage, and what an `island` loses for each W at each site. `failing` ends the names of its limits.

    Responders replace the power at the `replaced` buses.
    """

    public_name: str
    island: int
    at_sites: FloatArray
    failing: str
    replaced: list[int]


def disclosed_pickups(
    day: RegionDay, intervals: Sequence[Rehearsed], networks: Sequence[PrivateRows], states: Sequence[GridState]
) -> tuple[Pickup, ...]:
    """Return the `pickups` of a disclosure with these networks, given a rehearsal of the day and its look-ahead."""
    if day.is_before_v10:
        return ()
    sites = [site for site, _ in site_aliases(day)]
    # Intervals with the same lines and tie-lines have the same object as their grid.
    distinct = {id(rehearsed.grid): rehearsed for rehearsed in intervals}
    outages = {key: [*_lost_sites(rehearsed)] for key, rehearsed in distinct.items()}
    pickups = []
    for number, rehearsed in enumerate(intervals):
        span, place = day.span_of(number)
        position = site_position(rehearsed.grid)
        island = rehearsed.island_of_bus
        responders = (
            (alias, island.item(position[site]), rehearsed.shares[site])
            for alias, site in enumerate(sites)
            if site in position and rehearsed.shares.get(site)
        )
        rows = networks[states[number].network]
        losses = _losses(rehearsed, outages[id(rehearsed.grid)], rows, position, sites, span.offers[place])
        # The order of the outages must tell nothing about the grid.
        pickups.append(Pickup(tuple(responders), tuple(sorted(losses, key=Loss.encode))))
    return tuple(pickups) if any(pickup.responders or pickup.losses for pickup in pickups) else ()


def own_losses(rehearsed: Rehearsed) -> list[tuple[int, FloatArray]]:
    """Return the island of each outage inside a region, and what that island loses for each W at each site."""
    return [(outage.island, outage.at_sites) for outage in _lost_sites(rehearsed) if not outage.public_name]


def _lost_sites(rehearsed: Rehearsed) -> Iterator[_Outage]:
    """Yield each outage once for each island from which it takes power."""
    network = rehearsed.public.with_splits(rehearsed.grid)
    terminals = {terminal.id for terminal in network.terminals}
    shared = rehearsed.public.shared_outages
    island_of_bus = rehearsed.island_of_bus
    is_inner_end = np.isin(network.bus_ids, _ends_of_inner_links(rehearsed))
    for joint in (*network.joint_outages, *shared):
        is_lost = np.isin(network.bus_ids, [*terminals.intersection(joint.choices[0])])
        if joint in shared:
            is_lost |= _behind_ties(rehearsed, joint.name)
        elif joint.cut_off:
            is_lost |= cut_off_buses(network, joint)
        name = joint.name if joint in shared or rehearsed.grid.joined else ""
        branches = [branch for branch in joint.choices[0] if joint in shared or branch in network.branch_ids]
        # As in `OutageLimits`, a joint outage of one branch names it twice.
        failing_names = "+".join(branches * 2 if len(branches) == 1 else branches)
        for island in np.unique(island_of_bus[is_lost]).tolist():
            is_inside = is_lost & (island_of_bus == island)
            at_sites = values_at_sites(network, is_inside.astype(np.float64))
            yield _Outage(name, island, at_sites, failing_names, np.flatnonzero(is_inside & ~is_inner_end).tolist())


def _behind_ties(rehearsed: Rehearsed, name: str) -> BoolArray:
    """Return True for each of the region's buses that a shared outage cuts off."""
    grid = rehearsed.grid
    block = rehearsed.public.interconnection.boundary_of(grid.index)
    cut_off = [
        bus for outage in rehearsed.public.shared_infeeds.values() if outage.name == name for bus in outage.cut_off
    ]
    own = grid.boundary[np.isin(np.arange(block.start, block.stop), cut_off)]
    return np.isin(grid.network.components, grid.network.components[own])


def _ends_of_inner_links(rehearsed: Rehearsed) -> list[str]:
    """Return the terminals of the lossless links within one island. Lines take over their flow, and no responder."""
    network = rehearsed.grid.network
    ties = rehearsed.public.interconnection
    island_at = dict(zip(ties.boundary_ids, rehearsed.public.impedance.component.tolist(), strict=True))
    island_at |= zip(network.bus_ids, rehearsed.island_of_bus.tolist(), strict=True)
    terminals = (*network.terminals, *ties.shared_terminals)
    island_of = {terminal.id: island_at.get(terminal.bus) for terminal in terminals}
    return [end.id for end in terminals if end.other_end and island_of.get(end.other_end) == island_of[end.id]]


def _losses(
    rehearsed: Rehearsed,
    outages: Sequence[_Outage],
    rows: PrivateRows,
    position: Mapping[str, int],
    sites: Sequence[str],
    offers: Sequence[Offer],
) -> Iterator[Loss]:
    fixed_w = np.zeros(len(rehearsed.grid.network.site_ids))
    for offer in offers:
        fixed_w[position.get(offer.bus, 0)] += offer.fixed_w
    places = [position.get(site, 0) for site in sites]
    link_count = len(rehearsed.public.interconnection.link_ids)
    of_lines = ((place, row) for place, row in enumerate(rows.rows) if row.is_line_after_outage)
    limits_after = grouped((row.name.partition(AFTER_OUTAGE)[2], place) for place, row in of_lines)
    for name, island, at_sites, failing, replaced in outages:
        factors = to_whole(
            np.append(at_sites[places], link_factors(rehearsed.grid, at_sites[None], link_count)) * FACTOR_ONE
        )
        terms = tuple((place, factors.item(place)) for place in np.flatnonzero(factors).tolist())
        lost_w = round(float(at_sites @ fixed_w))
        if terms or lost_w:
            own_rows = limits_after.get(failing, ()) if replaced else ()
            limits = tuple((row, round(rows.site_factors.item(row, replaced[0]) * FACTOR_ONE)) for row in own_rows)
            yield Loss(name, island, terms, lost_w, limits)
