"""Prices that change from step to step: those that a supplier has sent, and those of the chain's own market."""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from coordinator.extensions.contracts.prices import mean_price
from coordinator.extensions.retail.books import SupplyBooks
from coordinator.extensions.retail.profiles import Calendar
from coordinator.extensions.retail.records import DAY_S, STEP_S
from coordinator.extensions.retail.tariffs import MARKET, NO_PRICE
from coordinator.interval.chain.region.books import PARAMETERS_KEY, SCHEDULE_KEY, RegionIntervals
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import Rejected
from coordinator.market.fixed_point import PRICE_BITS
from topology.arrays import IntArray


def series_prices(books: SupplyBooks, owner: str, name: str, currency: str, calendar: Calendar) -> IntArray:
    """Return the price of each step in micro-units per MWh, or `NO_PRICE`. Raises Rejected."""
    if name.startswith(MARKET):
        return _market_prices(RegionIntervals.of(books.records.view), name.removeprefix(MARKET), currency, calendar)
    prices = np.full(len(calendar), NO_PRICE)
    for from_s, until_s in calendar.months_s:
        month = prices[calendar.steps(from_s, until_s)]
        if series := books.series(owner, name, from_s):
            month[: len(series.prices)] = series.prices[: len(month)]
    return prices


def step_means(spans: IntArray, edges_s: IntArray) -> IntArray:
    """Return the mean price over the time of each step, or `NO_PRICE` unless all of that time has a price.

    `spans` has rows with a start, an end and a price. They are in the order of time, and do not overlap.
    """
    if not len(spans):
        return np.full(len(edges_s) - 1, NO_PRICE)
    from_s, until_s, prices = spans.T
    rows = np.maximum(np.searchsorted(from_s, edges_s, "right") - 1, 0)
    left_s = until_s[rows] - edges_s.clip(from_s[rows], until_s[rows])

    def sums(values: IntArray) -> IntArray:
        up_to_edges: IntArray = np.cumsum(values * (until_s - from_s))[rows] - values[rows] * left_s
        return np.diff(up_to_edges)

    means = (sums(prices.astype(object)) // STEP_S).astype(np.int64)
    return np.where(sums(np.ones_like(prices)) == STEP_S, means, NO_PRICE)


def check_market(market: RegionIntervals, currency: str, remedy: str) -> None:
    if market.records.get(PARAMETERS_KEY) is None:
        raise Rejected("no_market", f"this chain has no market; {remedy}, or use a region's node (--node)")
    if (asset := market.parameters.asset).upper() != currency:
        raise Rejected("no_market", f"the market's prices are in {asset}, not {currency}; {remedy}")


def _market_prices(market: RegionIntervals, resource: str, currency: str, calendar: Calendar) -> IntArray:
    check_market(market, currency, "give a file of prices")
    spans = list(_priced_spans(market, resource, int(calendar.edges_s[0]), int(calendar.edges_s[-1])))
    return step_means(np.array(spans, np.int64).reshape(-1, 3), calendar.edges_s)


def _priced_spans(market: RegionIntervals, resource: str, begin_s: int, end_s: int) -> Iterator[tuple[int, int, int]]:
    """Yield the start, the end and the price of the times that the market's bills cover."""
    for from_s, interval in billed_spans(market, begin_s, end_s):
        if not resource:
            yield from_s, interval.end_s, mean_price(market.positions(interval).values())
        elif position := market.position(interval, resource):
            yield from_s, interval.end_s, position.price >> PRICE_BITS


def billed_spans(market: RegionIntervals, begin_s: int, end_s: int) -> Iterator[tuple[int, Interval]]:
    """Yield the scheduled intervals of a period and of the day before, each after the time at which its bill begins."""
    after = SCHEDULE_KEY + max(0, begin_s - DAY_S).to_bytes(8)
    while entry := next(market.records.items(SCHEDULE_KEY, after), None):
        interval = Interval.of_key(entry[0][len(SCHEDULE_KEY) :])
        period = market.period(interval)
        from_s = interval.start_s if period is None else period.from_s
        if from_s >= end_s:
            return
        yield from_s, interval
        after = SCHEDULE_KEY + interval.encode() + b"\xff"
