"""The suppliers who get the bills of resources. The module for supply writes `supplier/<resource>`: Suppliers."""

from __future__ import annotations

from dataclasses import dataclass, replace

from coordinator.interval.chain.region.books import SCHEDULE_KEY, RegionIntervals
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Height, Record

SUPPLIER_KEY = b"supplier/"


@dataclass(frozen=True, slots=True)
class Suppliers(Record):
    """Each period has its start, its end, and the owner and the supplier who have agreed on it."""

    periods: tuple[tuple[Height, Height, str, str], ...] = ()


def suppliers_of(books: RegionIntervals, resource: str, owner: str, from_s: int, until_s: int) -> list[str]:
    """Return who gets an owner's bills for a resource, at any time of a period."""
    periods = (books.records.find(SUPPLIER_KEY + resource.encode(), Suppliers) or Suppliers()).periods
    return [name for start_s, end_s, party, name in periods if party == owner and start_s < until_s and from_s < end_s]


def assign_suppliers(books: RegionIntervals, interval: Interval) -> None:
    """Write the suppliers into a new schedule. No later change can then shift a bill or its corrections."""
    for key, _ in books.records.items(SUPPLIER_KEY):
        resource = key.removeprefix(SUPPLIER_KEY).decode()
        if position := books.position(interval, resource):
            for supplier in suppliers_of(books, resource, position.owner, interval.start_s, interval.start_s + 1):
                supplied = replace(position, supplier=supplier)
                books.records.put(SCHEDULE_KEY + interval.encode() + resource.encode(), supplied.encode())
