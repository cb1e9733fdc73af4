"""The rent that responders earn for the room that they keep for outages. `sites` has the site of each resource."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import MICRO
from coordinator.scheduling.pricing.sold_power import SoldPower
from gridaccord.simulation.book import Book
from gridaccord.simulation.clearing import Dispatch
from topology.arrays import FloatArray
from topology.units import W_PER_MW


def room_rents_per_h(
    sites: Sequence[str], cleared: Dispatch, sold: SoldPower | None, sold_flow_w: FloatArray | None
) -> FloatArray:
    """Return the rent of each responder's room: the shadow prices of its limits, times its unsold power."""
    per_h = np.zeros(len(cleared.power_w))
    branches = cleared.solved_network.branch_ids
    for limit in cleared.room:
        (terminal, _), *failing = limit.terms
        unsold_w = limit.limit_w
        if sold is not None and sold_flow_w is not None:
            pickup_w = sum(factor * sold_flow_w.item(branches.index(branch)) for branch, factor in failing)
            unsold_w -= sold.with_room_w(terminal, round(pickup_w))
        per_h[sites.index(terminal)] += limit.shadow_price_per_mwh * unsold_w / W_PER_MW
    return per_h if sold is None else _with_least_rents_per_h(sites, per_h, cleared, sold)


def _with_least_rents_per_h(
    sites: Sequence[str], rents_per_h: FloatArray, cleared: Dispatch, sold: SoldPower
) -> FloatArray:
    """Return the rents of room, in which no derated responder pays more for its room than that has earned."""
    per_h = rents_per_h.copy()
    price_at = Counter[str]()
    for limit in cleared.room:
        price_at[limit.terms[0][0]] += round(limit.shadow_price_per_mwh * (MICRO << PRICE_BITS))
    for responder in cleared.solved_network.shares.responders:
        if price := price_at[responder.terminal]:
            place = sites.index(responder.terminal)
            least_exact = sold.least_rent_exact(responder.terminal, responder.highest_w, price)
            per_h[place] = max(per_h.item(place), least_exact / (MICRO << PRICE_BITS) / W_PER_MW)
    return per_h


def feeder_room_per_h(
    sites: Sequence[str], cleared: Dispatch, book: Book, sold: SoldPower | None, sold_flow_w: FloatArray | None
) -> FloatArray | None:
    """Return each responder's part of `feeder_room_cost`, or None if no room for feeders has a price."""
    limits = [limit for limit in cleared.feeder_room if limit.shadow_price_per_mwh]
    day_ahead = sold.feeder_room if sold else ()
    if not (limits or day_ahead):
        return None
    position_w = dict(sold.site_w) if sold else {}
    per_h = room_rents_per_h(sites, replace(cleared, room=limits), sold, sold_flow_w)
    for limit in limits:
        terminal = limit.terms[0][0]
        deviation_w = cleared.power_w.item(sites.index(terminal)) - position_w.get(terminal, 0)
        per_h[sites.index(terminal)] -= limit.shadow_price_per_mwh * deviation_w / W_PER_MW
    is_running = (book.fixed_w + book.offered_w > 0) | (cleared.power_w != 0)
    for terminal, cost in day_ahead:
        per_h[sites.index(terminal)] += cost / MICRO / W_PER_MW * is_running[sites.index(terminal)]
    return per_h
