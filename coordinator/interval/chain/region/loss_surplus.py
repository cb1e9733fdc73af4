"""Returns the surplus of marginal loss prices to a region's consumers.

Losses grow with the square of the flow, so prices for marginal losses collect about twice what the losses cost. The
schedule states the difference. With the interval's first bill, it goes to the owners in proportion to their electric
demand. Later versions of the bill change the shares (`charges`), and the region then declares its demand again.

The sum covers the day-ahead market and real time, can have either sign, and is pooled with all connected regions.
An excluded region shares in it too, because it pays the price at its border.
The cost of the room for the stated losses of bidding feeders is taken from that sum, even if the market has no losses.

Key                    entry
sold_losses            SoldInterval of the last gate whose positions have paid for losses
loss_pool/<interval>   the Contribution without its sums; kept until the first bill
feeder_room/<interval> present if such room has a price, so that the region expects a deficit; kept like the schedule
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace

from coordinator.escrow.chain.money import money, set_sum
from coordinator.interval.chain.region.books import LOSS_SURPLUS_KEY, RegionIntervals
from coordinator.interval.chain.region.charges import Reason, charges, demands_wh, share, withdrawals_wh
from coordinator.interval.chain.region.pools import book_transfer, contribute, contributed, transfers_in
from coordinator.interval.chain.region.sheet_books import is_on_sheet, own_line
from coordinator.interval.chain.region_records import Position
from coordinator.interval.statements.pools import Contribution, Pool, PoolPart, signed_shares_micro
from coordinator.interval.statements.schedules import Schedule
from coordinator.interval.statements.shipments import Shipment, within_int64
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Hash, Record
from coordinator.ledger.machine.versions import Rule
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.scheduling.pricing.sharing import SoldLosses
from topology.units import W_PER_MW

LOSS_POOL_KEY = b"loss_pool/"
FEEDER_ROOM_KEY = b"feeder_room/"
SOLD_LOSSES_KEY = b"sold_losses"


@dataclass(frozen=True, slots=True)
class SoldInterval(Record):
    """The losses of an interval's positions. With a `digest`, they count only if the hub settles that result."""

    interval: Interval
    losses: SoldLosses
    digest: Hash | None


def sold_losses_of(books: RegionIntervals, interval: Interval, schedule: Schedule) -> SoldLosses | None:
    """Return the losses of the positions that count with a schedule."""
    sold = books.records.find(SOLD_LOSSES_KEY, SoldInterval)
    settled = schedule.for_positions.digest if schedule.for_positions else None
    return sold.losses if sold and sold.interval == interval and sold.digest in (None, settled) else None


def keep_loss_surplus(
    books: RegionIntervals, interval: Interval, surplus_micro: int, shared_among: tuple[str, ...] = ()
) -> None:
    """Note an interval's surplus until its first bill."""
    if not books.applies(Rule.SHARED_BY_DEMAND, interval):
        surplus_micro = _surplus_before_v6(surplus_micro)
    set_sum(books.records, LOSS_SURPLUS_KEY + interval.encode(), within_int64(surplus_micro))
    if shared_among or is_on_sheet(books, interval):
        books.records.put(LOSS_POOL_KEY + interval.encode(), Contribution(Pool.LOSSES, shared_among, ()).encode())


def pool_loss_surplus(books: RegionIntervals, interval: Interval, positions: Mapping[str, Position]) -> None:
    """Ship the surplus and the demand of an interval. Only a sheet takes them more than once."""
    if pool := books.records.find(LOSS_POOL_KEY + interval.encode(), Contribution):
        books.records.delete(LOSS_POOL_KEY + interval.encode())
        surplus_micro = money(books.records, LOSS_SURPLUS_KEY + interval.encode())
    elif pool := contributed(books, interval, Pool.LOSSES):
        surplus_micro = sum(part.amount_micro for part in pool.parts)
    else:
        return
    demand_wh = demands_wh(books, interval, positions)
    worth = sum(energy_wh * positions[name].price for name, energy_wh in demand_wh.items())
    worth_micro = worth // (W_PER_MW << PRICE_BITS)
    has_feeder_room = books.records.get(FEEDER_ROOM_KEY + interval.encode()) is not None
    part = PoolPart.of_losses(surplus_micro, sum(demand_wh.values()), worth_micro, has_feeder_room=has_feeder_room)
    contribute(books, interval, replace(pool, parts=(part,)))


def pass_on_loss_transfers(books: RegionIntervals, shipments: Iterable[Shipment]) -> None:
    """Change the owners' refunds by the hub's transfers."""
    for transfer in transfers_in(shipments, Pool.LOSSES):
        interval = transfer.interval
        demand_wh = withdrawals_wh(books, interval, books.positions(interval))
        more_micro = transfer.received_micro
        if (pool := contributed(books, interval, Pool.LOSSES)) and demand_wh.total():
            # A region that had no demand in its first bill has not refunded its own surplus yet.
            more_micro = sum(part.amount_micro for part in pool.parts)
            more_micro += own_line(books, interval).result.shared_micro.get((Pool.LOSSES, transfer.subject), 0)
            more_micro -= sum(line.amount for line in charges(books, Reason.LOSS_REFUND, interval).values())
        passed_on_micro = share(books, Reason.LOSS_REFUND, interval, demand_wh, more_micro)
        book_transfer(books, replace(transfer, passed_on_micro=passed_on_micro))


def refund_loss_surplus(books: RegionIntervals, interval: Interval, withdrawn_wh: Counter[str]) -> dict[str, int]:
    """Return each owner's part of an interval's surplus, and forget the surplus."""
    key = LOSS_SURPLUS_KEY + interval.encode()
    surplus_micro = money(books.records, key)
    if not surplus_micro:
        return {}
    set_sum(books.records, key, 0)
    owners = sorted(+withdrawn_wh)
    refunds_micro = signed_shares_micro(surplus_micro, [withdrawn_wh[owner] for owner in owners])
    return dict(zip(owners, refunds_micro, strict=True))


def _surplus_before_v6(surplus_micro: int) -> int:
    """Return only a positive sum. A negative one stays with the neutral account."""
    return max(0, surplus_micro)
