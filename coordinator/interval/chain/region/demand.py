"""Tells which resources count as demand when charges are shared. This never changes for a resource.

Key               entry
is_demand/<name>  one byte, if the resource's present kind may say otherwise
"""

from __future__ import annotations

from coordinator.interval.chain.region.books import RegionIntervals
from coordinator.interval.statements.pools import KINDS_WITHOUT_DEMAND

_IS_DEMAND = b"is_demand/"


def is_demand(books: RegionIntervals, name: str) -> bool:
    if (stored := books.records.get(_IS_DEMAND + name.encode())) is not None:
        return any(stored)
    resource = books.resource(name)
    return resource is None or resource.kind not in KINDS_WITHOUT_DEMAND


def put_is_demand(books: RegionIntervals, name: str, counts: bool) -> None:
    books.records.put(_IS_DEMAND + name.encode(), bytes([counts]))
