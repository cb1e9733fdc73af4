"""The flows on controllable links, from the hub's agreements."""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from actors.fleet.production import per_mwh
from coordinator.market.coupling.public import PublicNetwork
from gridaccord.figures.tables import link_shadow_prices
from gridaccord.results.hub_history import EndedInterval
from gridaccord.results.interval_outcome import flow_columns
from gridaccord.results.run_grid import RunLedgers
from gridaccord.results.tables import Row
from topology.arrays import FloatArray, IntArray
from topology.composites import END, LOSSES
from topology.dc import DcNetwork


def price_differences(public: PublicNetwork, link_end_price: IntArray) -> FloatArray:
    """Return the price per MWh at the end of each link, less that at its start."""
    difference = np.zeros(len(public.interconnection.link_ids))
    for end, price in zip(public.link_ends, link_end_price.tolist(), strict=True):
        difference[end.link] += end.sign * per_mwh(price)
    return difference


def link_rows(folder: RunLedgers, ended: EndedInterval) -> Iterator[Row]:
    """Yield an interval's rows of the table `links`."""
    if ended.agreement is None or not len(ended.agreement.outcome.link_w):
        return
    public = ended.public(folder.public).without_ties(ended.ties_out)
    links = public.interconnection
    outcome = ended.agreement.outcome
    difference = price_differences(public, outcome.link_end_price)
    shadow_prices = link_shadow_prices(outcome.link_w, (links.link_min_w, links.link_max_w), difference)
    grids = [folder.grid_in(first.index, ended.interval) for first in folder.grids]
    bus_at = {
        (grid.name, end.link, end.sign): _real_bus(grid.network, end.bus) for grid in grids for end in grid.link_ends
    }
    for link, name in enumerate(links.link_ids):
        from_region = links.region_names[links.link_from_region[link]]
        to_region = links.region_names[links.link_to_region[link]]
        if not (ended.agreement.covers(from_region) and ended.agreement.covers(to_region)):
            continue
        buses = (bus_at.get((from_region, link, -1)), bus_at.get((to_region, link, 1)))
        flow = flow_columns(outcome.link_w[link], links.link_min_w[link], links.link_max_w[link], shadow_prices[link])
        yield (ended.interval.start_s * 1000, name, *buses, from_region, to_region, *flow)


def _real_bus(network: DcNetwork, bus: int) -> str:
    """Return the id of a bus. The extra bus of a lossy link stands for the bus that its converter feeds."""
    name = network.bus_ids[bus]
    conversions = network.conversions
    if name.endswith(END) and (converter := name.removesuffix(END) + LOSSES) in conversions.ids:
        bus = int(conversions.bus[conversions.converter == conversions.ids.index(converter)][-1])
    return network.real_id[network.bus_ids[bus]]
