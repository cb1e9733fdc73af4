"""Turns a feeder's part of a sold plan into the positions of its own resources. The parent has only seen their sum.

Each owner's bid gets the power that is best for it at the head's price. What is left of the feeder's curve has no name,
so the neutral account carries it: the losses, and the resources that have no bid.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from coordinator.market.offers import MarketRules
from coordinator.scheduling.model import Output
from coordinator.scheduling.pricing.certificate import TOLERANCE_PRICE, part_of
from coordinator.scheduling.pricing.last_resort import as_cleared
from coordinator.scheduling.pricing.result import Bid, Position, Priced


def with_bids(priced: Priced, bids: Sequence[Bid]) -> Priced:
    """Return a result at one site, whose last bid is the feeder's curve, with these bids in the place of that curve."""
    ((head, prices),) = priced.prices
    *own_bids, _ = priced.book.bids
    *positions, whole = priced.positions
    best_w = (
        _best_powers_w([bid.output(number) for bid in bids], price, whole.power_w[number])
        for number, price in enumerate(prices)
    )
    *powers_w, left_w = zip(*best_w, strict=True)
    shares = (*bids, Bid("", tuple(map(Output, left_w))))
    no_award_w = (0,) * len(prices)
    for bid, power_w in zip(shares, (*powers_w, left_w), strict=True):
        positions.append(Position(bid.name, head, power_w, no_award_w, no_award_w))
    divided = replace(priced, book=replace(priced.book, bids=(*own_bids, *shares)), positions=tuple(positions))
    # The least powers of the bids have changed, and the feeder's part in each row has not.
    before = priced.terms.parts[priced.terms.regions.index(priced.book.region)]
    after = part_of(as_cleared(divided, MarketRules()))
    fixed_w = tuple(
        tuple(fixed + old - new for fixed, old, new in zip(rows_w, first.row_w, second.row_w, strict=True))
        for rows_w, first, second in zip(priced.book.fixed_w, before, after, strict=True)
    )
    return replace(divided, book=replace(divided.book, fixed_w=fixed_w))


def _best_powers_w(outputs: Sequence[Output], price: int, total_w: int) -> list[int]:
    """Return the power of each offer at a price, and then what is left of the total. Marginal steps fill up to it."""

    def steps_w(output: Output, below: int) -> int:
        return sum(width_w for width_w, step_price in output.steps if step_price < below)

    powers_w = [output.min_w + steps_w(output, price - TOLERANCE_PRICE) for output in outputs]
    left_w = total_w - sum(powers_w)
    for place, output in enumerate(outputs):
        marginal_w = steps_w(output, price + TOLERANCE_PRICE) - steps_w(output, price - TOLERANCE_PRICE)
        more_w = max(0, min(marginal_w, left_w))
        powers_w[place] += more_w
        left_w -= more_w
    return [*powers_w, left_w]


def at_sites(priced: Priced, site_of: Mapping[str, str]) -> Priced:
    """Return a result whose positions are at their resources' own sites. Each site has the prices of the head."""
    ((head, prices),) = priced.prices
    positions = tuple(replace(sold, site=site_of.get(sold.name, head)) for sold in priced.positions)
    sites = tuple(dict.fromkeys((head, *(sold.site for sold in positions))))
    factors = tuple(tuple((*row[:1] * len(sites), *row[1:]) for row in rows) for rows in priced.book.factors)
    book = replace(priced.book, sites=sites, factors=factors)
    return replace(priced, book=book, positions=positions, prices=tuple((site, prices) for site in sites))
