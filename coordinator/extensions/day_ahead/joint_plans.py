"""Divides a region's plan, which also has the resources that its feeders have registered, into one for each chain.

In the joint plan, these resources stand at their feeder's head. Dividing changes no power and no price. The region's
chain divides the plan after it has checked it, so an operator cannot give a feeder other positions than its owners'.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from itertools import compress
from operator import sub

from coordinator.extensions.day_ahead.books import DayPlan, name_in_parent
from coordinator.market.fixed_point import divide_half_even
from coordinator.market.offers import MarketRules
from coordinator.scheduling.disclosure import FACTOR_ONE
from coordinator.scheduling.model import Plan
from coordinator.scheduling.pricing.certificate import part_of
from coordinator.scheduling.pricing.feeder_sales import with_parts, with_sale
from coordinator.scheduling.pricing.last_resort import as_cleared
from coordinator.scheduling.pricing.result import Book, FeederSale, Flows, Numbers, Part, Priced
from coordinator.scheduling.pricing.sharing import Sharing, planned_uplift_micro
from topology.grid import feeder_resource


def divided(joint: DayPlan) -> tuple[DayPlan, dict[str, DayPlan]]:
    """Return the region's own plan, and that of each feeder. With prices, each feeder's curve must have a position."""
    if not joint.feeders:
        return joint, {}
    own = replace(joint, feeders=())
    of_feeders = {}
    for feeder in joint.feeders:
        own, of_feeders[feeder] = _without_feeder(own, feeder)
    if own.sharing:
        uplifts_micro = (
            (feeder, sum(planned_uplift_micro(plan.assets, plan.plan, plan.priced, own.sharing.lowest_price)))
            for feeder, plan in of_feeders.items()
            if plan.assets.units
        )
        own = replace(own, sharing=replace(own.sharing, feeders_micro=tuple(uplifts_micro)))
    return own, of_feeders


def _without_feeder(joint: DayPlan, feeder: str) -> tuple[DayPlan, DayPlan]:
    prefix = name_in_parent(feeder, "")

    def name_below(name: str) -> str | None:
        if name == feeder_resource(feeder):
            return ""
        return name.removeprefix(prefix) if name.startswith(prefix) else None

    own = _selected(joint, lambda name: name if name_below(name) is None else None)
    below = _selected(replace(joint, shares=()), name_below)
    # The region goes on stating all the reserve that it requires.
    below = replace(below, reserve_w=(0,) * joint.assets.count, sharing=joint.sharing and _alone(joint.sharing, feeder))
    if own.priced is None or below.priced is None:
        return own, below
    assert joint.priced is not None, "its parts have prices"
    head = below.priced.positions[-1].site
    sold = _at_head(below.priced, feeder, head)
    book = own.priced.book
    rest = replace(own.priced, book=replace(book, fixed_w=_differences(book.fixed_w, sold.book.fixed_w)))
    part = _part(sold)
    whole = tuple(map(sold.terms.total, range(joint.assets.count)))
    terms = with_parts(sold.terms, {feeder: part, rest.book.region: _less(whole, part)})
    # The sale takes the rounding, so that the region's part stays the one that the hub gets.
    sale = FeederSale(feeder_resource(feeder), terms.digest, _less(_part(joint.priced), _part(rest)))
    return replace(own, priced=with_sale(rest, sale, head)), replace(below, priced=replace(sold, terms=terms))


def _alone(sharing: Sharing, feeder: str) -> Sharing:
    """Return how a feeder shares charges. Its positions stand at the head, so they have bought no losses inside."""
    return Sharing((feeder,), sharing.uplift_micro, lowest_price=sharing.lowest_price)


def _selected(joint: DayPlan, new_name: Callable[[str], str | None]) -> DayPlan:
    """Return a plan with only the resources that get a new name."""

    def kept(names: Iterable[str]) -> list[bool]:
        return [new_name(name) is not None for name in names]

    def name_of(name: str) -> str:
        return new_name(name) or ""

    models = joint.models.selected(new_name)
    units = compress(joint.plan.units, kept(unit.name for unit in joint.assets.units))
    stores = compress(joint.plan.store_plans, kept(store.name for store in joint.assets.stores))
    prices = joint.plan_prices
    if prices:
        prices = replace(prices, micro_per_mwh=tuple(compress(prices.micro_per_mwh, kept(joint.names))))
    priced = joint.priced
    if priced:
        book = priced.book
        bids = compress(book.bids, kept(bid.name for bid in book.bids))
        positions = compress(priced.positions, kept(sold.name for sold in priced.positions))
        book = replace(
            book,
            bids=tuple(replace(bid, name=name_of(bid.name)) for bid in bids),
            reserves=replace(book.reserves, holders=models.holders),
        )
        priced = replace(
            priced, book=book, positions=tuple(replace(sold, name=name_of(sold.name)) for sold in positions)
        )
    return replace(joint, assets=models.assets, plan=Plan.of(units, [*stores]), priced=priced, plan_prices=prices)


def _at_head(priced: Priced, feeder: str, head: str) -> Priced:
    """Return the result of a feeder's resources. It has one site, and nothing else of the parent's grid."""
    book = priced.book
    terms = priced.terms
    place = book.sites.index(head)
    factors = tuple(
        tuple((row[place], *[0] * len(network.links)) for row in rows)
        for rows, network in zip(book.factors, terms.networks, strict=True)
    )
    bids = as_cleared(priced, MarketRules()).book.bids
    fixed_w = []
    for number, cleared in enumerate(terms.intervals):
        least_w = sum(bid.output(number).min_w for bid in bids)
        fixed_w.append(tuple(divide_half_even(row[0] * least_w, FACTOR_ONE) for row in factors[cleared.network]))
    nothing_w = (0,) * len(terms.intervals)
    requirements = tuple(replace(required, required_w=nothing_w) for required in book.reserves.requirements)
    reserves = replace(book.reserves, requirements=requirements)
    other_w = tuple((0,) * len(rows_w) for rows_w in fixed_w)
    own = Book(feeder, book.bids, reserves, (head,), factors, tuple(fixed_w), other_w, book.last_resort_in)
    return Priced(own, terms, priced.positions, ((head, dict(priced.prices)[head]),))


def _part(priced: Priced) -> Part:
    return part_of(as_cleared(priced, MarketRules()))


def _differences(first: Iterable[Numbers], second: Iterable[Numbers]) -> tuple[Numbers, ...]:
    return tuple(tuple(map(sub, *pair)) for pair in zip(first, second, strict=True))


def _less(whole: Part, part: Part) -> Part:
    def lists(flows: Flows) -> tuple[Numbers, ...]:
        return flows.row_w, flows.link_prices, flows.required_w, flows.held_w

    return tuple(
        Flows(first.export_w - second.export_w, *_differences(lists(first), lists(second)))
        for first, second in zip(whole, part, strict=True)
    )
