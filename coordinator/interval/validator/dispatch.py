"""Converts a region's offers to the input of the market solver, and the market result to a schedule in whole watts."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

import numpy as np

from coordinator.escrow.protocol.netting import WATT_SECONDS_PER_MWH
from coordinator.interval.chain.region_records import Resource
from coordinator.interval.statements.positions import RoomPrice
from coordinator.interval.statements.schedules import Curve, FeederRoom, Scheduled, ScheduledLosses
from coordinator.interval.statements.shipments import within_int64
from coordinator.interval.statements.voltages import FeederVoltages, PricedRow, ScheduledVoltages
from coordinator.market.clearing import Clearing
from coordinator.market.fixed_point import PRICE_BITS, divide_half_even, from_fixed
from coordinator.market.offers import MarketRules, StepKind, TabulatedBook, build_book, sheddable_w, tabulate
from coordinator.market.sites import price_at_sites
from coordinator.scheduling.pricing.settlement import amount_micro
from coordinator.scheduling.pricing.sharing import SoldLosses
from coordinator.scheduling.pricing.sold_power import SoldPower
from topology.arrays import FloatArray, IntArray, sums_by
from topology.dc import DcNetwork
from topology.grid import offering_site, terminal_site
from topology.pickup import Responder


@dataclass(frozen=True, slots=True)
class Offered:
    """A region's offers as a table of offer steps. The arrays have one entry per offer, in the order of the offers."""

    network: DcNetwork
    table: TabulatedBook
    bus: IntArray
    fixed_w: IntArray
    sheddable_w: IntArray


def offered(
    offers: Mapping[str, Curve], resources: Mapping[str, Resource], network: DcNetwork, rules: MarketRules
) -> Offered:
    """Return the offers as a table of offer steps, each with an amount of power and a price.

    An offer is impossible if its bus is not in the region's grid, or if it would run a converter in reverse. Such an
    offer is replaced by an empty one, so that the other offers can still be cleared.
    """
    position = {site: place for place, site in enumerate(network.site_ids)}

    def is_possible(curve: Curve, site: str) -> bool:
        return site in position and (position[site] < network.bus_count or curve.fixed_w >= 0)

    site_of = {name: offering_site(name, resources[name].bus, position) for name in offers}
    book = [
        curve.offer(name, site_of[name])
        if is_possible(curve, site_of[name])
        else Curve(0, ()).offer(name, network.bus_ids[0])
        for name, curve in offers.items()
    ]
    table = tabulate(build_book(book, {}, position, rules), rules)
    bus = np.array([position[offer.bus] for offer in book], dtype=np.int64)
    fixed = np.array([offer.fixed_w for offer in book], dtype=np.int64)
    return Offered(
        network, table, bus, fixed, np.array([sheddable_w(o.fixed_w, o.steps) for o in book], dtype=np.int64)
    )


def known_prices(
    prices: Mapping[str, int], resources: Mapping[str, Resource], site_ids: Sequence[str]
) -> FloatArray | None:
    """Return the price at each site (bus or converter) in micro-units per MWh.

    `prices` has the price of each resource, in 2**-20 micro-units per MWh. A site without a known price gets the mean
    price of the other sites. Return None if no price is known.
    """
    if not prices:
        return None
    sites = {*site_ids}
    at_site = {offering_site(name, resources[name].bus, sites): price for name, price in prices.items()}
    mean = sum(at_site.values()) // len(at_site)
    return from_fixed(np.array([at_site.get(site, mean) for site in site_ids], dtype=np.int64), PRICE_BITS)


def scheduled(offers: Offered, clearing: Clearing) -> tuple[Scheduled, ...]:
    """Return each resource's net injection and the price at its site.

    For a converter, return the power that it draws instead of a net injection.
    """
    book = offers.table.book
    power = scheduled_power_w(offers, clearing.accepted_w)
    price = price_at_sites(offers.network, clearing.price)[offers.bus]
    set_var = clearing.voltages.set_points_var if clearing.voltages else {}
    return tuple(
        Scheduled(name, power_w, lmp, reactive_var=set_var.get(name))
        for name, power_w, lmp in zip(book.offer_ids, power.tolist(), price.tolist(), strict=True)
    )


def room_rents_exact(
    prices: Sequence[RoomPrice], responders: Sequence[Responder], sold: SoldPower | None
) -> Counter[str]:
    """Return the price of room times the power that each responder has not `sold` a day ahead, by its terminal."""
    highest_w = {responder.terminal: responder.highest_w for responder in responders}
    rents = Counter[str]()
    price_at = Counter[str]()
    for room in prices:
        price_at[room.terminal] += room.price
        sold_w = sold.with_room_w(room.terminal, room.sold_pickup_w) if sold else 0
        rents[room.terminal] += room.price * (highest_w.get(room.terminal, 0) - sold_w)
    for terminal, price in price_at.items():
        if sold and terminal in highest_w:
            rents[terminal] = max(rents[terminal], sold.least_rent_exact(terminal, highest_w[terminal], price))
    return rents


def feeder_room_cost(
    prices: Sequence[RoomPrice],
    responders: Sequence[Responder],
    sold: SoldPower | None,
    rows: Sequence[Scheduled],
    offers: Mapping[str, Curve],
    duration_s: int,
) -> FeederRoom:
    """Return what a region pays for the room for the losses of feeders, beyond what the prices at terminals collect.

    cost = day-ahead cost + real-time payment - shadow price * (power - position)

    A responder that is neither offering power nor scheduled forfeits its day-ahead payment.
    """
    offering = {name for name, curve in offers.items() if curve.highest_w}
    power_w = {terminal_site(row.resource): row.power_w for row in rows if row.power_w or row.resource in offering}
    position_w = dict(sold.site_w) if sold else {}
    own = [room for room in prices if room.is_for_feeders]
    collected = sum(room.price * (power_w.get(room.terminal, 0) - position_w.get(room.terminal, 0)) for room in own)
    day_ahead = sum(cost for terminal, cost in sold.feeder_room if terminal in power_w) if sold else 0
    cost_exact = (day_ahead << PRICE_BITS) + room_rents_exact(own, responders, sold).total() - collected
    return FeederRoom(within_int64(amount_micro(cost_exact, duration_s, PRICE_BITS)))


def with_room(rows: Sequence[Scheduled], rents_exact: Mapping[str, int], duration_s: int) -> tuple[Scheduled, ...]:
    """Return the rows with the payments for room. `rents_exact` is by terminal, in W times a fixed-point price."""
    return tuple(
        replace(row, room_micro=within_int64(amount_micro(rent, duration_s, PRICE_BITS)))
        if (rent := rents_exact.get(terminal_site(row.resource)))
        else row
        for row in rows
    )


def scheduled_power_w(offers: Offered, accepted_w: IntArray) -> IntArray:
    """Return the power of each resource, given the accepted power of each step.

    Shed demand is divided among the resources at the bus, in proportion to their inflexible demand. Curtailment is
    divided in proportion to their fixed injection.
    """
    power = offers.fixed_w.copy()
    np.add.at(power, offers.table.book.offer, offers.table.accepted_by_row(accepted_w))
    shed_w, curtailed_w = _recourse_w(offers, accepted_w)
    power += _shared(offers.sheddable_w, offers.bus, shed_w)
    power -= _shared(np.maximum(offers.fixed_w, 0), offers.bus, curtailed_w)
    return power


def priced(resources: Mapping[str, Resource], network: DcNetwork, clearing: Clearing) -> tuple[Scheduled, ...]:
    """Return a schedule of 0 and the price at its site for each resource whose site is in the region's grid."""
    if not resources:
        return ()
    prices = dict(zip(network.site_ids, price_at_sites(network, clearing.price).tolist(), strict=True))
    site_of = {name: offering_site(name, resource.bus, prices) for name, resource in resources.items()}
    return tuple(Scheduled(name, 0, prices[site]) for name, site in site_of.items() if site in prices)


def scheduled_losses(clearing: Clearing, duration_s: int) -> ScheduledLosses | None:
    """Return the losses of a region's clearing as its schedule states them, or None if the market has no losses."""
    losses = clearing.losses
    if losses is None:
        return None
    surplus = divide_half_even(losses.surplus_exact() * duration_s, WATT_SECONDS_PER_MWH << PRICE_BITS)
    lists = (losses.around_w, losses.near_w, losses.limit_w, losses.passes, losses.loss_w, losses.shadow_price)
    around_w, near_w, limit_w, passes, loss_w, shadow_price = (tuple(values.tolist()) for values in lists)
    return ScheduledLosses(surplus, around_w, near_w, limit_w, passes, loss_w, shadow_price)


def sold_surplus_micro(
    sold: SoldLosses, clearing: Clearing, lines: Sequence[str], buses: Sequence[str], duration_s: int
) -> int:
    """Return what the positions of one interval add to the surplus of losses in a clearing."""
    assert clearing.losses is not None, "the schedule has losses"
    line_prices = dict(zip(lines, clearing.losses.line_price(len(lines)).tolist(), strict=True))
    lmps = dict(zip(buses, clearing.price.tolist(), strict=True))
    return within_int64(sold.added_surplus_micro(0, line_prices, lmps, duration_s))


def scheduled_voltages(clearing: Clearing) -> ScheduledVoltages | None:
    """Return the voltages of a region's clearing as its schedule states them, or None if it has no feeders."""
    if (voltages := clearing.voltages) is None:
        return None
    feeders, outcomes = [], zip(voltages.shadow_price.tolist(), voltages.violation_w.tolist(), strict=True)
    for one in voltages.feeders:
        assert one.witness is not None, "a clearing states its voltages"
        rows = (
            PricedRow(row.bound, row.scale, (*row.slopes.tolist(),), row.limit_w, *next(outcomes)) for row in one.rows
        )
        real_pu, imaginary_pu = map(tuple, one.witness.voltage_pu.tolist())
        stated = FeederVoltages(one.feeder.bus_ids[1], one.passes, real_pu, imaginary_pu, tuple(rows), *one.settings)
        feeders.append(replace(stated, holds_losses=one.holds_losses and bool(one.rows)))
    taps = (
        (tap.branch, tap.start + notches * tap.notch)
        for placed in voltages.feeders
        for tap, notches in zip(placed.feeder.taps, placed.settings.notches, strict=True)
        if tap.initial is not None
    )
    return ScheduledVoltages(tuple(feeders), tuple(taps))


def _recourse_w(offers: Offered, accepted_w: IntArray) -> tuple[IntArray, IntArray]:
    """Return the shed demand and the curtailed fixed injection at each bus."""
    steps, buses = offers.table.steps, len(offers.table.book.injection_w)
    is_shed, is_fixed = steps.kind == StepKind.SHED, steps.kind == StepKind.CURTAILABLE
    shed = sums_by(steps.bus[is_shed], accepted_w[is_shed], buses)
    curtailed = sums_by(steps.bus[is_fixed], (steps.width_w - accepted_w)[is_fixed], buses)
    return shed, curtailed


def _shared(weight: IntArray, bus: IntArray, total_w: IntArray) -> IntArray:
    """Share each bus's total among its resources in proportion to their weights.

    The rounding remainder goes to the first resources.
    """
    shares = np.zeros_like(weight)
    for place in np.flatnonzero(total_w).tolist():
        here = np.flatnonzero((bus == place) & (weight > 0))
        whole, left = int(weight[here].sum()), int(total_w[place])
        for row in here.tolist():
            shares[row] = int(weight[row]) * int(total_w[place]) // whole
            left -= int(shares[row])
        for row in here.tolist():
            more = min(left, int(weight[row]) - int(shares[row]))
            shares[row] += more
            left -= more
    return shares
