"""Gives the flows that were sold a day ahead the prices of a coupled interval, so that the hub can buy them back."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import replace
from itertools import compress

from coordinator.interval.statements.positions import RoomPrice, Sales
from coordinator.market.coupling.agreement import PublicOutcome
from coordinator.market.coupling.congestion_rent import tie_shadow_prices
from coordinator.market.coupling.crossings import Crossing
from coordinator.market.coupling.public import TIE, PublicNetwork
from coordinator.market.coupling.region import SoldFlows
from coordinator.market.coupling.rows.sold_room import NO_JOINT_SALE, JointSale, SoldCall
from coordinator.market.coupling.rows.table import tie_loss_price
from coordinator.market.coupling.wire import integers
from coordinator.market.fixed_point import ANGLE_BITS, from_fixed
from coordinator.market.sites import injection_at_buses
from coordinator.scheduling.pricing.result import Border
from coordinator.scheduling.pricing.sold_power import SoldPower
from topology.grid import is_stated_loss
from topology.regions import Interconnection, RegionGrid

_DETOUR_BITS = 16
"""A factor with so few bits is the same on every machine. A radial line's factor is exact."""


def are_delivered(
    sales: Sales, public: PublicNetwork, excluded: Collection[int], keeping_plans: Collection[int]
) -> bool:
    """Return whether the excluded regions deliver all that they have sold or bought. Otherwise the sales lapse.

    Those that are `keeping_plans` deliver the flows on their tie-lines, but neither those on links nor reserve.
    """
    names = public.interconnection.region_names
    own = [sale for sale in sales.regions if sale.region in {names[number] for number in excluded}]
    if not own or sales.flows is None:
        return not own
    has_reserve = any((sale.region, sale.worth) not in sales.flows.worth for sale in own)
    idle_links = {*compress(public.interconnection.link_ids, public.links_into(excluded))}
    has_links = not idle_links.isdisjoint(dict(sales.flows.link_flows_w))
    return all(names.index(sale.region) in keeping_plans for sale in own) and not (has_reserve or has_links)


def fits_grid(sold: Border, whole: Interconnection, in_service: Interconnection) -> bool:
    """Return whether the hub can value these flows. It cannot if new terms have changed the tie-lines since."""
    ends = {whole.boundary_ids[bus] for bus in (*in_service.tie_from, *in_service.tie_to)}
    return (
        ends <= dict(sold.angles).keys()
        and dict(sold.tie_flows_w).keys() <= {*whole.tie_ids}
        and dict(sold.link_flows_w).keys() <= {*whole.link_ids}
    )


def sold_flows_of(sold: SoldPower, region: RegionGrid, ties: Interconnection) -> SoldFlows:
    """Return the positions of a region as injections at its buses, and angles at its boundary."""
    network = region.network
    site_w = sold.injections_w(
        (ties.link_ids[end.link], network.bus_ids[end.bus], end.sign) for end in region.link_ends
    )
    injection_w = injection_at_buses(network, integers(site_w[site] for site in network.site_ids))
    angle_at = dict(sold.angles)
    angle = integers(angle_at.get(network.bus_ids[bus], 0) for bus in region.boundary)
    boundary_rad = from_fixed(angle, ANGLE_BITS) if angle_at else None
    shares = sold.shares_at(network.terminals)
    return SoldFlows(injection_w, boundary_rad, dict(sold.stated_w), shares, dict(sold.islands))


def joint_sale(sales: Sales | None, ties: Interconnection) -> JointSale:
    """Return the regions and the shares of these sales, by the hub's numbers."""
    if sales is None or sales.flows is None:
        return NO_JOINT_SALE
    names = {sale.region for sale in sales.regions}
    place_of = {bus: place for place, bus in enumerate(ties.boundary_ids)}
    parts = (([place_of[bus] for bus in buses if bus in place_of], share) for buses, share in sales.flows.shares)
    return JointSale(
        frozenset(number for number, name in enumerate(ties.region_names) if name in names),
        tuple((places[0], share) for places, share in parts if places),
        tuple(
            SoldCall(ties.region_names.index(call.region), call.island, call.lost_w, call.left_shares)
            for call in sales.flows.calls
            if call.region in ties.region_names and call.left_shares
        ),
    )


def at_sold_flows(
    outcome: PublicOutcome, sold: Border | None, whole: Interconnection, ties_out: Collection[str]
) -> PublicOutcome:
    """Return the outcome with the day-ahead shares, and flows on failing lines. Unstated flows stay as they are.

    As on any other line, the sold flow on a tie-line includes its part of what was sold on the `ties_out`.
    """
    flow_w = outcome.gate_flow_w.copy()
    for place, sold_w in outcome.sold_flow_w:
        flow_w[place] = sold_w
    tie_flow_w = dict(sold.tie_flows_w) if sold else {}
    ends = zip(whole.tie_ids, whole.tie_from.tolist(), whole.tie_to.tolist(), strict=True)
    displaced = [(tie_flow_w.get(tie, 0), near, far) for tie, near, far in ends if tie in ties_out]
    for place in outcome.outages.failing_for_room if sold else ():
        if (gate := outcome.flowgates[place]).owner == TIE:
            moved = (
                sold_w * round((gate.row.item(near) - gate.row.item(far)) * (1 << _DETOUR_BITS))
                for sold_w, near, far in displaced
            )
            flow_w[place] = tie_flow_w.get(gate.branch, 0) + (sum(moved) >> _DETOUR_BITS)
    return replace(outcome.at_sold_shares, gate_flow_w=flow_w)


def room_prices(as_sold: PublicOutcome, region: int) -> Iterator[RoomPrice]:
    """Yield the limits of a region's responders that have a price. The outcome is `at_sold_flows`."""
    limits = as_sold.outages[as_sold.outages.is_priced_room].without_weights()
    flow_w = as_sold.gate_flow_w
    pickup_w = limits.combined(flow_w) - flow_w[limits.line] + limits.kept_w
    for row, line in enumerate(limits.line.tolist()):
        if (gate := as_sold.flowgates[line]).owner == region:
            is_for_feeders = is_stated_loss(as_sold.flowgates[limits.outage.item(row)].branch)
            yield RoomPrice(gate.branch, -limits.shadow_price.item(row), pickup_w.item(row), is_for_feeders)


def has_feeder_room(outcome: PublicOutcome) -> bool:
    """Return whether the room for the stated loss of a bidding feeder has a price, in any region."""
    return any(is_stated_loss(outcome.flowgates[gate].branch) for gate in outcome.outages.failing_for_room)


def at_real_time_prices(
    sold: Border, whole: Interconnection, public: PublicNetwork, outcome: PublicOutcome
) -> Iterator[Crossing]:
    """Yield all tie-lines and the links that carry sold power. `public` lacks the tie-lines out of service."""
    names = whole.region_names
    angle_at = dict(sold.angles)
    flow_w = dict(sold.tie_flows_w)
    place_of = {tie: place for place, tie in enumerate(public.interconnection.tie_ids)}
    shadow_price = tie_shadow_prices(public, outcome)
    gates = zip(outcome.flowgates, outcome.shadow_price.tolist(), strict=True)
    own_rows = [(names[gate.owner], tie_loss_price(gate, price)) for gate, price in gates if gate.is_own_sum and price]
    region_at = [names[region] for region in whole.boundary_region]
    for tie, near, far in zip(whole.tie_ids, whole.tie_from.tolist(), whole.tie_to.tolist(), strict=True):
        prices = outcome.boundary_price.item(near), outcome.boundary_price.item(far)
        crossing = Crossing((region_at[near], region_at[far]), prices, flow_w.get(tie, 0))
        if (place := place_of.get(tie)) is not None:
            own_prices = [(owner, on_ties.item(place)) for owner, on_ties in own_rows]
            crossing = crossing._replace(
                angles=(angle_at[whole.boundary_ids[near]], angle_at[whole.boundary_ids[far]]),
                susceptance_w_per_rad=public.interconnection.tie_susceptance_w_per_rad.item(place),
                shadow_price=shadow_price.item(place) + sum(price for _, price in own_prices),
                own_prices=own_prices,
            )
        yield crossing
    ends = zip(public.link_ends, outcome.link_end_price.tolist(), strict=True)
    price_at = {(end.link, end.sign): price for end, price in ends}
    for name, power_w in sold.link_flows_w:
        link = whole.link_ids.index(name)
        regions = names[whole.link_from_region[link]], names[whole.link_to_region[link]]
        yield Crossing(regions, (price_at[link, -1], price_at[link, 1]), power_w)
