"""The prices and the congestion rent of an interval.

Both depend only on the schedule, so a corrected bill does not change them.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from coordinator.escrow.protocol.netting import WATT_SECONDS_PER_MWH
from coordinator.interval.chain.region_records import Position
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Height, Int64, Int128, Record, Uint32
from coordinator.ledger.machine.versions import Rule
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.offers import LOAD

if TYPE_CHECKING:  # Scenarios have contracts, but must not load the chains.
    from coordinator.interval.chain.region import RegionIntervals


_DAY_S = 86_400


@dataclass(frozen=True, slots=True)
class Mark(Record):
    """The price for valuing forward contracts in one interval, in micro-units per MWh.

    The region has one mean price per interval. `price` is the average of yesterday's mean prices (UTC). Days without
    schedules are skipped. On the very first day, `price` is the mean price of the first interval.

    `total` adds up today's mean prices so far, and `count` counts them. Tomorrow's `price` is `total // count`.
    """

    start_s: Height = 0
    price: Int64 = 0
    total: Int128 = 0
    count: Uint32 = 0

    def following(self, start_s: int, mean: int) -> Mark:
        """Return the mark of the next interval, given that interval's mean price."""
        if self.count and start_s // _DAY_S == self.start_s // _DAY_S:
            return Mark(start_s, self.price, self.total + mean, self.count + 1)
        return Mark(start_s, self.total // self.count if self.count else mean, mean, 1)


@dataclass(frozen=True, slots=True)
class Prices(Record):
    """The prices and the congestion rent of one interval.

    `mean` is the region's mean price, and `mark` is the price for valuing forward contracts. Both are in micro-units
    per MWh. `earlier` is the previous interval's `Mark`.

    `rent` is the congestion rent. `wanted` is the amount needed to pay all transmission rights in full. Both are in
    micro-units.
    """

    mean: Int64
    mark: Int64 = 0
    earlier: Mark | None = None
    rent: Int128 = 0
    wanted: Int128 = 0

    def funded(self, amount: int) -> int:
        """Return the payout of a transmission right. If the rent is too small, all payouts are cut in proportion."""
        return amount * self.rent // self.wanted if amount > 0 and self.wanted > self.rent else amount


def mean_price(rows: Collection[Position]) -> int:
    """Return the mean price of the region, weighted by scheduled demand, in micro-units per MWh."""
    demand_w = [max(0, -row.power_w) for row in rows]
    weights = demand_w if any(demand_w) else [1] * len(rows)
    total = sum(weight * row.price for weight, row in zip(weights, rows, strict=True))
    return total // (sum(weights) or 1) >> PRICE_BITS


def bus_prices(books: RegionIntervals, interval: Interval, positions: Mapping[str, Position]) -> dict[str, int]:
    """Return the price at each bus where a resource has a schedule, in micro-units per MWh."""
    names = [*positions]
    if books.applies(Rule.LOAD_SITES, interval):
        # A load may have the price of its site, so any other resource at its bus overrides it.
        names.sort(key=lambda name: not name.startswith(LOAD))
    return {found.bus: positions[name].price >> PRICE_BITS for name in names if (found := books.resource(name))}


def congestion_rent(interval: Interval, rows: Collection[Position], transfer: int) -> int:
    """Return the money that is left after all scheduled energy and room is paid for, in micro-units.

    `transfer` is the amount that the region receives from the other regions.
    """
    worth = sum(row.power_w * row.price for row in rows) * interval.duration_s
    room_micro = sum(row.room_micro for row in rows)
    return max(0, transfer - room_micro + -worth // (WATT_SECONDS_PER_MWH << PRICE_BITS))
