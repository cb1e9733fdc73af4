"""Lets the day-ahead market shed fixed demand and curtail fixed injection, at the same prices as real time.

Such steps show the demand of each site, so regions disclose them only for intervals that cannot do without them.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from coordinator.market.offers import MarketRules
from coordinator.scheduling.disclosure import RegionDay
from coordinator.scheduling.model import Output
from coordinator.scheduling.pricing.blocks import TOLERANCE_W
from coordinator.scheduling.pricing.result import Bid, Priced, Terms


def missed_intervals(terms: Terms) -> Iterator[int]:
    """Yield the intervals in which the positions miss a balance or a limit of the grid."""
    tolerance_w = TOLERANCE_W * len(terms.parts)
    for number, cleared in enumerate(terms.intervals):
        rows = zip(terms.networks[cleared.network].rows, terms.total(number).row_w, strict=True)
        if any(not row.min_w - tolerance_w <= row_w <= row.max_w + tolerance_w for row, row_w in rows):
            yield number


def with_last_resort(day: RegionDay, numbers: tuple[int, ...], rules: MarketRules) -> RegionDay:
    """Return a day whose offers can all reach zero in these intervals."""
    offers = list(day.offers)
    for number in numbers:
        offers[number] = [_to_zero(Output.of(offer), rules).offer(offer.id, offer.bus) for offer in offers[number]]
    return replace(day, offers=offers)


def as_cleared(priced: Priced, rules: MarketRules) -> Priced:
    """Return a result whose bids have the steps of the last resort, which their owners do not register."""
    numbers = {*priced.book.last_resort_in}
    if not numbers:
        return priced
    bids = []
    for bid in priced.book.bids:
        outputs = enumerate(map(bid.output, range(len(priced.terms.intervals))))
        extended = (_to_zero(output, rules) if number in numbers else output for number, output in outputs)
        bids.append(bid if priced.book.is_sale_of_feeder(bid.name) else Bid(bid.name, tuple(extended)))
    return replace(priced, book=replace(priced.book, bids=tuple(bids), last_resort_in=()))


def _to_zero(output: Output, rules: MarketRules) -> Output:
    price = rules.value_of_lost_load_micro_per_mwh
    if output.min_w > 0:
        return replace(output, min_w=0, steps=((output.min_w, -price), *output.steps))
    if output.max_w < 0:
        return replace(output, steps=(*output.steps, (-output.max_w, price)))
    return output
