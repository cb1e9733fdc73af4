"""Collects the regions' sums of uplift, reserve and losses, and evens them out once.

A pool closes when all its regions have contributed, or else after `PATIENCE_S` among those that have. Its transfers
become debts between the regions, which `hub_debts` collects.

Key                          entry
pool/<end><digest><number>   the Shipment with a region's contribution; kept until its pool closes
pooled/<region>              the sum of all transfers to a region
"""

from __future__ import annotations

from dataclasses import replace
from hashlib import sha256

from coordinator.escrow.chain.money import money, set_sum
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_debts import replace_debts
from coordinator.interval.chain.hub_shipments import channel
from coordinator.interval.statements.pools import PoolResult, transfers_micro
from coordinator.interval.statements.shipments import Batch, Cargo, Shipment
from coordinator.interval.statements.topics import Interval

PATIENCE_S = 3 * 86_400
_POOL = b"pool/"
_POOLED = b"pooled/"
_TIME_BYTES = 9
_NUMBER_BYTES = 4


def add_contributions(books: HubIntervals, number: int, batch: Batch) -> None:
    """Store the contributions in a region's accepted batch, and close the pools that are complete."""
    for shipment in batch.shipments:
        given = shipment.contribution
        interval = shipment.interval
        if given is None or books.parameters.regions[number] not in given.regions or not is_current(books, interval):
            continue
        digest = sha256(interval.encode() + replace(given, parts=()).encode()).digest()
        prefix = _POOL + interval.end_s.to_bytes(_TIME_BYTES) + digest
        books.records.put(prefix + number.to_bytes(_NUMBER_BYTES), shipment.encode())
        if sum(1 for _ in books.records.items(prefix)) == len(given.regions):
            _close(books, prefix)


def close_overdue(books: HubIntervals) -> None:
    """Close the pools that have waited long enough."""
    while oldest := next(books.records.items(_POOL), None):
        if not _is_overdue(books, Shipment.decode(oldest[1]).interval.end_s):
            return
        _close(books, oldest[0][:-_NUMBER_BYTES])


def is_current(books: HubIntervals, interval: Interval) -> bool:
    """Return whether the hub takes contributions for an interval or a day."""
    return interval.start_s <= books.first_open_s + PATIENCE_S and not _is_overdue(books, interval.end_s)


def _is_overdue(books: HubIntervals, end_s: int) -> bool:
    return end_s < max(0, books.first_open_s - PATIENCE_S)


def _close(books: HubIntervals, prefix: bytes) -> None:
    names = books.parameters.regions
    parts = {}
    for key, value in list(books.records.items(prefix)):
        shipment = Shipment.decode(value)
        assert shipment.contribution is not None, "only contributions are stored"
        pool = shipment.contribution.pool
        parts[names[int.from_bytes(key[len(prefix) :])]] = shipment.contribution.parts
        books.records.delete(key)
    # Debts arise by subject, so that two regions which invent one take nothing from a third.
    received_micro: dict[str, list[int]] = {}
    for (region, subject), amount in transfers_micro(pool, parts, unplanned_micro_per_wh=0).items():
        number = names.index(region)
        result = PoolResult(pool, subject, money(books.records, _POOLED + region.encode()))
        set_sum(books.records, _POOLED + region.encode(), result.earlier_micro + amount)
        channel(books, number).send(
            Shipment(Cargo.POOL_RESULT, region, "pool", amount, shipment.interval, result=result)
        )
        received_micro.setdefault(subject, [0] * len(names))[number] = amount
    for amounts in received_micro.values():
        replace_debts(books, [0] * len(names), amounts)
