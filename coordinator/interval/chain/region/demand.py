"""Tells which resources count as demand when charges are shared. This never changes for a resource.

Key               entry
is_demand/<name>  one byte, if the resource's present kind may say otherwise
"""

from __future__ import annotations

from coordinator.interval.chain.region.books import RegionIntervals
from coordinator.interval.statements.pools import KINDS_WITHOUT_DEMAND
from coordinator.ledger.machine.versions import Rule

_IS_DEMAND = b"is_demand/"


def is_demand(books: RegionIntervals, name: str) -> bool:
    if (stored := books.records.get(_IS_DEMAND + name.encode())) is not None:
        return any(stored)
    resource = books.resource(name)
    return resource is None or resource.kind not in KINDS_WITHOUT_DEMAND


def put_is_demand(books: RegionIntervals, name: str, counts: bool) -> None:
    books.records.put(_IS_DEMAND + name.encode(), bytes([counts]))


def keep_is_demand(books: RegionIntervals, name: str) -> None:
    """Store whether a resource counts as demand. Call this before its kind changes."""
    if Rule.SHARED_BY_DEMAND.applies(books.context.view):
        put_is_demand(books, name, is_demand(books, name))
