"""Keeps the terms of a region's suspensions, and the sum that it still expects from other regions.

Key                       entry
suspension                the Suspension of the last schedule at suspension prices
suspended/<interval>      present if the interval has suspension prices; these, with `has_own_compensation`
unsettled_sum             the sum of all open amounts

Events
unsettled   just before `billed`, with the part of the bill's payments that other regions are to bear
adjusted    an interval, and the sum that owners have paid for its adjustment
"""

from __future__ import annotations

from coordinator.escrow.chain.money import money, set_sum
from coordinator.interval.chain.region.books import SUSPENDED_KEY, RegionIntervals
from coordinator.interval.statements.schedules import Schedule
from coordinator.interval.statements.suspension import Suspension
from coordinator.interval.statements.topics import ALONE, Topic

UNSETTLED_EVENT = "unsettled"
ADJUSTED_EVENT = "adjusted"
WITHOUT_PRICES = b"\x01"
_LAST = b"suspension"
_SUM = b"unsettled_sum"


def open_micro(books: RegionIntervals) -> int:
    """Return the sum that the region expects beyond the hub's awards. It is negative if the region holds money back."""
    return money(books.records, _SUM)


def last_suspension(books: RegionIntervals) -> Suspension:
    """Return the terms of the last schedule at suspension prices. They are empty if there was none."""
    return books.records.find(_LAST, Suspension) or Suspension()


def add_open(books: RegionIntervals, amount_micro: int) -> None:
    set_sum(books.records, _SUM, open_micro(books) + amount_micro)


def note_suspension(books: RegionIntervals, topic: Topic, schedule: Schedule) -> None:
    """Store the terms of a new schedule, if the region has made it alone."""
    terms = schedule.suspension
    if terms is None or topic.attempt != ALONE:
        return
    books.records.put(_LAST, terms.encode())
    # Owners may read this entry, so it has only the prices.
    prices = Suspension(terms.usual_prices, terms.fixed_price).encode()
    books.records.put(SUSPENDED_KEY + topic.interval.encode(), prices if terms.has_own_compensation else WITHOUT_PRICES)
