"""The rows of prices and flows for an organization that lacks some regions. Values that it cannot know are null."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from actors.fleet.area_price import scheduled_lmp, scheduled_loss_mw
from actors.fleet.production import per_mwh
from actors.fleet.roles import Identity
from coordinator.interval.statements.topics import Interval
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.offers import MICRO
from coordinator.market.sites import electric_shares
from gridaccord.results.collect.own_flows import RegionFlows, region_flows
from gridaccord.results.hub_history import EndedInterval, HubHistory
from gridaccord.results.interval_outcome import connected, flow_columns, rules_of, suspended_outcome
from gridaccord.results.region_history import RegionHistory
from gridaccord.results.run_grid import RunLedgers
from gridaccord.results.tables import Row
from topology.dc import DcNetwork
from topology.grid import ELECTRICITY, INSIDE

Identities = Mapping[str, Mapping[str, Identity]]
"""What each resource is, by its region and name."""
TableParts = Iterator[tuple[str, Iterable[Row]]]
"""Names of tables, each with some further rows. Read these rows before the next part."""


class TieFlow(NamedTuple):
    """A tie-line with its two ends, and the `flow_columns` of an interval."""

    name: str
    buses: tuple[str, str]
    regions: tuple[str, str]
    flow: Row


def own_rows(
    folder: RunLedgers,
    hub: HubHistory,
    regions: Sequence[RegionHistory],
    identities: Identities,
    feeders: Collection[str] = (),
) -> TableParts:
    """Yield the rows of the tables `regions`, `prices` and `flows`. Only buses with a resource have a price.

    The demand of these `feeders` has rows of its own.
    """
    for first, region in zip(folder.grids, regions, strict=True):
        own = region.without(feeders)
        for interval, stated in sorted(region.schedules.items()):
            grid = folder.grid_in(first.index, interval)
            network = grid.network
            resources = connected(region, network, interval).resources
            prices = {resources[row.resource].bus: per_mwh(row.price) for row in stated.schedule.rows}
            # Without old blocks, a change of the grid may be unknown.
            if stated.suspension is not None and not folder.kept_from_ms:
                _, at_buses = suspended_outcome(grid, region, interval, stated.suspension, rules_of(folder))
                prices = dict(zip(network.bus_ids, at_buses.tolist(), strict=True))
            carriers = dict(zip(network.bus_ids, network.carriers, strict=True))
            price_rows = (
                (interval.start_s * 1000, region.name, bus, carrier, prices[bus], None, None, None, None)
                for bus, carrier in carriers.items()
                if bus in prices and carrier != INSIDE
            )
            yield "prices", price_rows
            electric = [price for bus, price in prices.items() if carriers.get(bus) == ELECTRICITY]
            lmps = electric or [*prices.values()]
            yield "regions", [region_row(own, network, interval, lmps, identities[region.name])]
    for flows in region_flows(folder, hub, regions):
        yield "flows", _flow_rows(flows)


def region_row(
    region: RegionHistory,
    network: DcNetwork,
    interval: Interval,
    lmps: Sequence[float],
    identities: Mapping[str, Identity],
) -> Row:
    """Return a region's row in the table `regions`, given the prices at its buses."""
    schedule = region.schedules[interval].schedule
    of_site = electric_shares(network)
    shares = {name: of_site.get(resource.bus, 1.0) for name, resource in region.resources.items()}
    price = scheduled_lmp(schedule.rows, shares, identities)
    extremes = (min(lmps, default=None), max(lmps, default=None))
    loss_mw = scheduled_loss_mw(schedule)
    refund = region.loss_refunds_micro.get(interval, 0) / MICRO
    return (interval.start_s * 1000, region.name, price.lmp, *extremes, price.demand, loss_mw, refund)


def agreed_ties(first: PublicNetwork, ended: EndedInterval) -> Iterator[TieFlow]:
    """Yield each tie-line in service with its agreed flow."""
    if ended.agreement is None:
        return
    public = ended.public(first).without_ties(ended.ties_out)
    ties = public.interconnection
    agreed = ended.agreement.outcome
    for tie, flow_w in enumerate(public.tie_flow_w(agreed.boundary_angle).tolist()):
        ends = [ties.tie_from[tie], ties.tie_to[tie]]
        from_region, to_region = (ties.region_names[number] for number in ties.boundary_region[ends])
        if not ended.agreement.covers(from_region, to_region):
            continue
        shadow_price = abs(per_mwh(int(agreed.tie_shadow_price[tie])))
        columns = flow_columns(flow_w, ties.tie_flow_min_w[tie], ties.tie_flow_max_w[tie], shadow_price)
        from_bus, to_bus = (ties.boundary_ids[end] for end in ends)
        yield TieFlow(ties.tie_ids[tie], (from_bus, to_bus), (from_region, to_region), columns)


def _flow_rows(flows: RegionFlows) -> Iterator[Row]:
    network = flows.grid.network
    for branch, name in enumerate(network.branch_ids):
        buses = (network.bus_ids[network.from_bus[branch]], network.bus_ids[network.to_bus[branch]])
        limits_w = (network.flow_min_w[branch], network.flow_max_w[branch])
        columns = flow_columns(flows.flow_w[branch], *limits_w, flows.shadow_price[branch])
        yield (flows.interval.start_s * 1000, name, *buses, flows.region.name, *columns)
