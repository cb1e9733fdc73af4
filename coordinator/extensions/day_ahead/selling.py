"""Connects what owners register for a day with prices to the day that their operator plans.

Only a registered offer gets a position. The operator's forecast stands in for the others, and binds nobody.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping
from dataclasses import replace

from coordinator.extensions.day_ahead.books import Models, names_of
from coordinator.scheduling.disclosure import RegionDay
from coordinator.scheduling.pricing.result import Bid, Priced
from coordinator.scheduling.pricing.step import bids_of
from coordinator.scheduling.reserves import Holder


def offers_to_register(day: RegionDay, site_of: Mapping[str, str]) -> tuple[list[Bid], list[Holder]]:
    """Return the bids and the offers of reserve in a forecast, as far as they are those of these resources."""
    if day.reserves is None:
        return [], []
    bids = [bid for name, (site, bid) in bids_of(day).items() if site_of.get(name) == site]
    names = {*(bid.name for bid in bids), *(name for name in names_of(day.assets) if name in site_of)}
    return bids, [one for one in day.reserves.holders if one.name in names]


def with_registered(
    day: RegionDay, models: Models, site_of: Mapping[str, str], counted_at: Callable[[str], tuple[str, ...]]
) -> RegionDay:
    """Return a day with the registered bids and offers of reserve of the resources in `site_of`.

    A holder that the forecast lacks counts for the reserves that `counted_at` gives for its site.
    """
    if day.reserves is None:
        return day
    bids = {one.name: one for one in models.bids if one.name in site_of}
    offers = []
    for number, forecast in enumerate(day.offers):
        registered = {name: bid.output(number).offer(name, site_of[name]) for name, bid in bids.items()}
        # The order decides among equally good plans, so it stays that of a study.
        offers.append(list(({offer.id: offer for offer in forecast} | registered).values()))
    expected = {one.name: one.counts_for for one in day.reserves.holders}
    holders = (
        replace(one, counts_for=expected[one.name] if one.name in expected else counted_at(site_of[one.name]))
        for one in models.holders
        if one.name in bids or one.name in day.site_of
    )
    return replace(day, offers=offers, reserves=replace(day.reserves, holders=tuple(holders)))


def only_registered(priced: Priced, models: Models, names: Container[str]) -> Priced:
    """Return a result in which only these bids have their names. They have the form in which they were registered."""
    registered = {one.name: one for one in models.bids if one.name in names}
    bids = tuple(registered.get(one.name) or replace(one, name="") for one in priced.book.bids)
    first = len(priced.positions) - len(bids)
    of_bids = (replace(own, name=bid.name) for own, bid in zip(priced.positions[first:], bids, strict=True))
    return replace(priced, book=replace(priced.book, bids=bids), positions=(*priced.positions[:first], *of_bids))
