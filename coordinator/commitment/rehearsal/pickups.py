"""A region's responders, and the power that its outages take from each island. Neither reveals a line or a bus."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

import numpy as np

from coordinator.commitment.disclosure import FACTOR_ONE, Loss, Pickup, RegionDay, site_aliases
from coordinator.commitment.rehearsal.coupling import Rehearsed, site_position
from coordinator.commitment.rehearsal.known_grid import link_factors
from coordinator.market.offers import Offer
from coordinator.market.sites import values_at_sites
from topology.arrays import FloatArray, to_whole
from topology.lost_infeed import cut_off_buses


def disclosed_pickups(day: RegionDay, intervals: Sequence[Rehearsed]) -> tuple[Pickup, ...]:
    """Return the `pickups` of a region's disclosure, given a rehearsal of its day and its look-ahead."""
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
        losses = _losses(rehearsed, outages[id(rehearsed.grid)], position, sites, span.offers[place])
        # The order of the outages must tell nothing about the grid.
        pickups.append(Pickup(tuple(responders), tuple(sorted(losses, key=Loss.encode))))
    return tuple(pickups) if any(pickup.responders or pickup.losses for pickup in pickups) else ()


def _lost_sites(rehearsed: Rehearsed) -> Iterator[tuple[str, int, FloatArray]]:
    """Yield the public name of each outage, an island, and what that loses for each W at each site."""
    network = rehearsed.grid.network
    terminals = {terminal.id for terminal in network.terminals}
    shared = rehearsed.public.interconnection.shared_outages
    island_of_bus = rehearsed.island_of_bus
    for joint in (*network.joint_outages, *shared):
        is_lost = np.isin(network.bus_ids, [*terminals.intersection(joint.choices[0])])
        if joint.cut_off:
            is_cut_off = cut_off_buses(network, joint)
            failing = joint.places(network.branch_ids)
            # After switching, another line may keep the part supplied.
            if (is_cut_off[network.from_bus[failing]] != is_cut_off[network.to_bus[failing]]).any():
                is_lost |= is_cut_off
        name = joint.name if joint in shared or rehearsed.grid.joined else ""
        for island in np.unique(island_of_bus[is_lost]).tolist():
            yield name, island, values_at_sites(network, (is_lost & (island_of_bus == island)).astype(np.float64))


def _losses(
    rehearsed: Rehearsed,
    outages: Sequence[tuple[str, int, FloatArray]],
    position: Mapping[str, int],
    sites: Sequence[str],
    offers: Sequence[Offer],
) -> Iterator[Loss]:
    fixed_w = np.zeros(len(rehearsed.grid.network.site_ids))
    for offer in offers:
        fixed_w[position.get(offer.bus, 0)] += offer.fixed_w
    places = [position.get(site, 0) for site in sites]
    link_count = len(rehearsed.public.interconnection.link_ids)
    for name, island, at_sites in outages:
        factors = to_whole(
            np.append(at_sites[places], link_factors(rehearsed.grid, at_sites[None], link_count)) * FACTOR_ONE
        )
        terms = tuple((place, factors.item(place)) for place in np.flatnonzero(factors).tolist())
        lost_w = round(float(at_sites @ fixed_w))
        if terms or lost_w:
            yield Loss(name, island, terms, lost_w)
