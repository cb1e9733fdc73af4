"""The terms of a suspension. They follow from the chains as a validator last saw them, so no messages are needed."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import replace
from statistics import median_high

import numpy as np

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.suspension import last_suspension
from coordinator.interval.statements.schedules import RESOURCE_MAX_W
from coordinator.interval.statements.suspension import BoundaryExport, Suspension
from coordinator.interval.statements.topics import Interval
from coordinator.market.fixed_point import PRICE_BITS, divide_half_even
from coordinator.market.offers import MICRO, MarketRules
from topology.arrays import IntArray
from topology.dc import DcNetwork
from topology.regions import Interconnection

FIRST_PRICE_MICRO_PER_MWH = 100 * MICRO
"""The usual price of a carrier that has never had one."""
_DAY_S = 86_400
_SAMPLES = 24


def suspension_prices(
    on_hub: HubIntervals, here: RegionIntervals, network: DcNetwork, rules: MarketRules
) -> Suspension:
    """Return the prices for the region's next schedule. The usual prices stay the same throughout a suspension."""
    usual = dict.fromkeys(network.carriers, FIRST_PRICE_MICRO_PER_MWH) | dict(last_suspension(here).usual_prices)
    last = here.scheduled_topic
    if last is not None and not here.is_suspended(last.interval):
        usual |= _median_prices(here, last.interval, network, rules)
    return Suspension(tuple(sorted(usual.items())), on_hub.parameters.suspension_price)


def _median_prices(here: RegionIntervals, last: Interval, network: DcNetwork, rules: MarketRules) -> dict[str, int]:
    """Return each carrier's median price in the day up to `last`, without prices of scarcity or suspension."""
    starts_s = range(last.start_s, max(-1, last.start_s - _DAY_S), -last.duration_s)
    day = (replace(last, start_s=start_s) for start_s in starts_s)
    traded = [interval for interval in day if here.has_prices(interval) and not here.is_suspended(interval)]
    carrier_at = dict(zip(network.bus_ids, network.carriers, strict=True))
    resources = here.resources()
    prices: defaultdict[str, list[int]] = defaultdict(list)
    for interval in traded[:: max(1, -(-len(traded) // _SAMPLES))]:
        positions = here.positions(interval)
        if not any(position.power_w or position.price for position in positions.values()):
            continue  # A price of 0 means nothing if nobody has traded.
        for name, position in positions.items():
            price = divide_half_even(position.price, 1 << PRICE_BITS)
            if resources[name].bus in carrier_at and not rules.is_scarcity(price):
                prices[carrier_at[resources[name].bus]].append(price)
    return {carrier: median_high(samples) for carrier, samples in prices.items()}


def open_ties(on_hub: HubIntervals, here: RegionIntervals, number: int, interval: Interval) -> tuple[str, ...]:
    """Return the tie-lines that are out of service, also by announcements that have not reached the hub."""
    is_open = on_hub.outages.breakers(interval.start_s)
    sequence = on_hub.outages.last_statement(number)
    while announced := here.outages.after(sequence):
        sequence, outage = announced
        if outage.from_s <= interval.start_s:
            is_open[number, outage.tie] = outage.out
    return on_hub.existing(sorted({tie for (_, tie), is_out in is_open.items() if is_out}), interval)


def boundary_exports(ties: Interconnection, region: int, held_w: IntArray | None) -> tuple[BoundaryExport, ...]:
    """Return the room at each of a region's boundary buses. `ties` has only the tie-lines in service."""
    backward_w = np.clip(ties.tie_flow_min_w, -RESOURCE_MAX_W, 0)
    forward_w = np.clip(ties.tie_flow_max_w, 0, RESOURCE_MAX_W)
    exports = []
    for place, bus in enumerate(range(ties.offsets[region], ties.offsets[region + 1])):
        lowest_w = backward_w[ties.tie_from == bus].sum() - forward_w[ties.tie_to == bus].sum()
        highest_w = forward_w[ties.tie_from == bus].sum() - backward_w[ties.tie_to == bus].sum()
        fallback_w = 0 if held_w is None else int(held_w[place])
        exports.append(BoundaryExport(int(lowest_w), int(highest_w), fallback_w, fallback_w))
    return tuple(exports)
