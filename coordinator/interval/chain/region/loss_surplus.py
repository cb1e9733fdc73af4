"""Returns the surplus of marginal loss prices to a region's consumers.

Losses grow with the square of the flow, so prices for marginal losses collect about twice what the losses cost. The
schedule states the difference. With the interval's first bill, it goes to the owners of resources in proportion to the
electricity that they withdrew. Later versions of the bill change the shares (`charges`), but not their sum. At negative
prices there is a deficit instead, which stays on the neutral account like any other.
"""

from __future__ import annotations

from collections import Counter

from coordinator.commitment.costs import shares_micro
from coordinator.escrow.ledger.money import money, set_sum
from coordinator.interval.chain.region.books import LOSS_SURPLUS_KEY, RegionIntervals
from coordinator.interval.statements.topics import Interval


def keep_loss_surplus(books: RegionIntervals, interval: Interval, surplus_micro: int) -> None:
    """Note an interval's surplus until its first bill."""
    set_sum(books.records, LOSS_SURPLUS_KEY + interval.encode(), max(0, surplus_micro))


def refund_loss_surplus(books: RegionIntervals, interval: Interval, withdrawn_wh: Counter[str]) -> dict[str, int]:
    """Return each owner's part of an interval's surplus, and forget the surplus."""
    key = LOSS_SURPLUS_KEY + interval.encode()
    surplus_micro = money(books.records, key)
    if not surplus_micro:
        return {}
    set_sum(books.records, key, 0)
    owners = sorted(+withdrawn_wh)
    return dict(zip(owners, shares_micro(surplus_micro, [withdrawn_wh[owner] for owner in owners]), strict=True))
