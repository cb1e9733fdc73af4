"""Gives a bidding feeder the day-ahead surplus from the losses on its tie-lines.

The sale treats a feeder like any region, so its parent buys the losses at the head's end of a tie-line. But the feeder
owns the line, and gets the head's price for the whole flow. So it has the money, and must make the refund.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from math import ldexp
from operator import add, sub

from coordinator.scheduling.pricing.result import LossFlow, Terms
from coordinator.scheduling.pricing.sharing import SoldLosses
from gridaccord.planning.schedules.planning import PlannedDay
from topology.bidding_feeders import BiddingFeeder
from topology.dc import RESISTANCE_BITS, DcNetwork


def sold_losses_by_owner(
    day: PlannedDay, network: DcNetwork, region_of_site: Mapping[str, str], feeders: Sequence[BiddingFeeder]
) -> dict[str, SoldLosses]:
    """Return the losses that the positions of each region have paid for."""
    plans = day.stage.planned.items()
    sold = {region: plan.sharing.losses for region, plan in plans if plan.sharing and plan.sharing.losses}
    parent_of = {feeder.name: feeder.parent for feeder in feeders if feeder.name in sold}
    if not parent_of or network.resistance is None:
        return sold
    place_of = {line: place for place, line in enumerate(network.branch_ids)}
    for parent in sorted({*parent_of.values()}):
        priced = day.priced[parent]
        for end in (end for end in priced.loss_flows if end.line in place_of):
            line = place_of[end.line]
            for bus in (network.from_bus[line], network.to_bus[line]):
                if parent_of.get(owner := region_of_site[network.bus_ids[bus]]) == parent:
                    rents = _rents(priced.terms, end, ldexp(network.resistance.item(line), -RESISTANCE_BITS))
                    sold[owner] = replace(sold[owner], surplus=tuple(map(add, sold[owner].surplus, rents)))
                    sold[parent] = replace(sold[parent], surplus=tuple(map(sub, sold[parent].surplus, rents)))
    return sold


def _rents(terms: Terms, end: LossFlow, resistance_per_w: float) -> list[int]:
    """Return what the end of a tie-line earns in each interval: price of losses * marginal losses * sold flow."""
    rents = []
    for cleared, border, around_w in zip(terms.intervals, terms.borders, end.flow_w, strict=False):
        rows = zip(terms.networks[cleared.network].rows, cleared.row_prices, strict=True)
        price = -sum(shadow_price for row, shadow_price in rows if row.name == end.row)
        rents.append(round(price * resistance_per_w * around_w * dict(border.tie_flows_w).get(end.line, 0)))
    return rents
