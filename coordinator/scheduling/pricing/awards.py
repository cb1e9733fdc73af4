"""Keeps awarded reserve free in real time until the market calls it. Studies and chains share this rule.

The top of a holder's offer is its upward reserve, and costs more than the day-ahead price. The bottom is its downward
reserve, and costs less. So only a price beyond the day-ahead price calls reserve, whatever the holder has asked.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from itertools import pairwise
from typing import NamedTuple

from coordinator.market.offers import MarketRules
from coordinator.scheduling.bands import Band
from coordinator.scheduling.model import Output
from coordinator.scheduling.pricing.result import Priced

_CALL_MICRO_PER_MWH = 1000
"""The market calls reserve if the real-time price differs from the day-ahead price by this much."""
_CALL_DIVISOR = 100
"""With rehearsed losses, a day-ahead price can be off by this part of itself. Such an error must call no reserve."""
_SLIVER_W = 10
"""This power beside the reserve has nearly the day-ahead price, so the price keeps the reserve's opportunity cost."""
_CUT_STEPS_MAX = 252
"""An offer may have 256 steps, and the edges of its reserve add four. A longer offer is held in whole steps."""


class Award(NamedTuple):
    """A holder's position and reserve in one period, and the day-ahead price at its site in micro-units per MWh.

    Only a load with firm demand has `expected_lowest_w`: its power in the forecast if it gives up nothing.
    Real time calls the award only if its price passes the day-ahead price by more than `price_doubt`.
    """

    position_w: int
    up_w: int
    down_w: int
    price: int
    expected_lowest_w: int | None = None
    price_doubt: int = 0

    def covered_w(self, available: Band) -> tuple[int, int]:
        """Return the upward and the downward reserve that fit into the available power. The position comes first."""
        position_w = self.position_w
        if self.expected_lowest_w is not None:
            # A load has promised to give up a part of its demand, however high that demand turns out.
            position_w += available.low_w - self.expected_lowest_w
        up_w = min(self.up_w, available.high_w - max(position_w, available.low_w))
        down_w = min(position_w, available.high_w) - max(position_w - self.down_w, available.low_w)
        return max(up_w, 0), max(down_w, 0)


def awards_in(priced: Priced, period: int) -> dict[str, Award]:
    """Return the awards of a region's holders in a period."""
    prices = dict(priced.prices)
    bids = {bid.name: bid for bid in priced.book.bids}
    awards = {}
    for sold in priced.positions:
        if sold.name and (sold.up_w[period] or sold.down_w[period]):
            award = Award(sold.power_w[period], sold.up_w[period], sold.down_w[period], prices[sold.site][period])
            # Where reserve has no price, other holders have room, and the doubt would only raise the price of energy.
            if priced.terms.has_rehearsed_losses and any(priced.terms.intervals[period].reserve_prices):
                award = award._replace(price_doubt=abs(award.price) // _CALL_DIVISOR)
            if sold.name in bids and (expected := bids[sold.name].output(period)).max_w < 0:
                award = award._replace(expected_lowest_w=expected.min_w)
            awards[sold.name] = award
    return awards


def with_free_reserve(offer: Output, award: Award, rules: MarketRules) -> Output:
    """Return an offer with the same power, whose reserve the market takes only beyond the day-ahead price."""
    up_w, down_w = award.covered_w(Band(offer.min_w, offer.max_w))
    up_from_w = offer.max_w - up_w
    down_to_w = offer.min_w + down_w
    floor = rules.price_floor_micro_per_mwh + _CALL_MICRO_PER_MWH
    cap = rules.price_cap_micro_per_mwh - _CALL_MICRO_PER_MWH
    day_ahead_price = min(max(award.price, floor), cap)
    above = day_ahead_price + _CALL_MICRO_PER_MWH
    below = day_ahead_price - _CALL_MICRO_PER_MWH
    calls_up = rules.capped(above + award.price_doubt)
    calls_down = rules.capped(below - award.price_doubt)

    # In a pricing run, an anchor keeps the day-ahead price, and slivers would only pull it aside.
    has_anchor = any(not width_w for width_w, _ in offer.steps)
    sliver_w = 0 if has_anchor and rules.most_miss_w else _SLIVER_W

    def held_price(part: Band, price: int) -> int:
        if down_w and part.low_w < down_to_w + sliver_w:
            price = min(price, calls_down if part.low_w < down_to_w else above)
        if up_w and part.high_w > up_from_w - sliver_w:
            price = max(price, calls_up if part.high_w > up_from_w else below)
        return price

    edges_w = {down_to_w, down_to_w + sliver_w, up_from_w - sliver_w, up_from_w}
    steps: list[tuple[int, int]] = []
    for parts, asked in _cut_steps(offer, edges_w if len(offer.steps) <= _CUT_STEPS_MAX else set()):
        widths_w: dict[int, int] = {}
        for part in parts:
            price = held_price(part, asked)
            widths_w[price] = widths_w.get(price, 0) + part.high_w - part.low_w
        steps += ((width_w, price) for price, width_w in widths_w.items())
    return replace(offer, steps=tuple(steps))


def _cut_steps(offer: Output, edges_w: set[int]) -> Iterator[tuple[list[Band], int]]:
    """Yield the parts of each step between these edges, and the step's price."""
    begin_w = offer.min_w
    for width_w, price in offer.steps:
        end_w = begin_w + width_w
        inside_w = sorted(edge_w for edge_w in edges_w if begin_w < edge_w < end_w)
        yield [Band(*ends_w) for ends_w in pairwise((begin_w, *inside_w, end_w))], price
        begin_w = end_w
