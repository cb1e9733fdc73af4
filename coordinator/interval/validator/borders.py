"""Describes the borders between the members of a hub, for its sheets: in an agreement, and in a region's schedule."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from itertools import permutations

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_ties import tie_rules
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.decisions import Transfer
from coordinator.interval.statements.sheets import Borders, End
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.versions import Rule
from coordinator.market.coupling.agreement import PublicOutcome
from coordinator.market.coupling.public import PublicLinkEnd, PublicNetwork
from gridaccord_base.grouping import grouped
from topology.grid import ELECTRICITY
from topology.regions import Interconnection, RegionGrid, link_name


def with_ends(
    transfers: Sequence[Transfer], public: PublicNetwork, outcome: PublicOutcome, excluded: Collection[int]
) -> tuple[Transfer, ...]:
    """Return each member's transfer with its ends of the tie-lines and links in service."""
    shared = public.interconnection
    ends: defaultdict[int, list[End]] = defaultdict(list)
    member_of = shared.boundary_region.tolist()
    components = public.impedance.component.tolist()
    prices = outcome.boundary_price.tolist()
    in_service = (shared.link_min_w != 0) | (shared.link_max_w != 0)
    link_prices = zip(public.link_ends, outcome.link_end_price.tolist(), strict=True)
    link_ends = [(end, price) for end, price in link_prices if in_service[end.link]]
    buses = (
        *zip(member_of, components, prices, strict=True),
        *((end.region, end.component, price) for end, price in link_ends),
    )
    proven = {component: price for member, component, price in buses if member not in excluded}
    stand_in_prices = _over_links(proven, link_ends)
    flows_w = public.tie_flow_w(outcome.boundary_angle).tolist()
    for name, near, far, flow_w in zip(
        shared.tie_names, shared.tie_from.tolist(), shared.tie_to.tolist(), flows_w, strict=True
    ):
        for bus, export_w in ((near, flow_w), (far, -flow_w)) if member_of[near] != member_of[far] else ():
            # Between excluded members alone, the agreement has no price and pays for no flow.
            is_proven = components[bus] in proven
            unpaid = End(name, 0, stand_in_prices.get(components[bus], 0))
            ends[member_of[bus]].append(End(name, export_w, prices[bus]) if is_proven else unpaid)
    # No offer sets the price at an excluded member's end of a link, so the other end stands in.
    at_other_end = {end.link: price for end, price in link_ends if end.region not in excluded}
    for end, price in link_ends:
        if shared.link_from_region[end.link] != shared.link_to_region[end.link]:
            export_w = -end.sign * int(outcome.link_w[end.link])
            stand_in = at_other_end.get(end.link, stand_in_prices.get(end.component, 0))
            name = link_name(shared.link_ids[end.link])
            ends[end.region].append(End(name, export_w, stand_in if end.region in excluded else price, is_link=True))
    return tuple(replace(transfer, ends=tuple(ends[number])) for number, transfer in enumerate(transfers))


def _over_links(proven: Mapping[int, int], link_ends: Sequence[tuple[PublicLinkEnd, int]]) -> dict[int, int]:
    """Return a price for each AC component that links join to one with a `proven` price."""
    joined = grouped((end.link, end.component) for end, _ in link_ends).values()
    prices = dict(proven)
    while reached := {
        far: prices[near]
        for pair in joined
        for near, far in permutations(pair, 2)
        if near in prices and far not in prices
    }:
        prices |= reached
    return prices


def borders_in(
    on_hub: HubIntervals,
    here: RegionIntervals,
    interval: Interval,
    grid: RegionGrid,
    whole: Interconnection,
    ties_out: Collection[str],
) -> Borders | None:
    """Return the borders of a region in an interval, or None if the interval has no sheet."""
    if on_hub.sheets_from_s is None or not on_hub.has_sheet(interval) or not Rule.SHEETS.applies(here.context.view):
        return None
    carriers = grid.network.carriers
    own = whole.boundary_of(grid.index)
    by_end = {
        name: carriers[grid.boundary[bus - own.start]]
        for name, *buses in zip(whole.tie_names, whole.tie_from.tolist(), whole.tie_to.tolist(), strict=True)
        for bus in buses
        if own.start <= bus < own.stop
    }
    links = {link_name(whole.link_ids[end.link]): carriers[end.bus] for end in grid.link_ends}
    by_end |= {name: carrier for name, carrier in links.items() if name in whole.joining_links}
    return Borders(
        on_hub.sheets_from_s,
        tuple(sorted({carrier for name, carrier in by_end.items() if name not in ties_out})),
        tuple(sorted(pair for pair in by_end.items() if pair[1] != ELECTRICITY)),
        has_meters=tie_rules(on_hub, interval) is not None,
    )
