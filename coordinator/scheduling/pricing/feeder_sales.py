"""A bidding feeder is on no hub. So its parent's result has it as one fixed bid at the head."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from coordinator.scheduling.model import Output
from coordinator.scheduling.pricing.result import Bid, FeederSale, Part, Position, Priced, Terms


def with_parts(terms: Terms, parts: Mapping[str, Part]) -> Terms:
    """Return the same result among other regions, without their borders."""
    regions = tuple(sorted(parts))
    return replace(terms, regions=regions, parts=tuple(parts[region] for region in regions), borders=())


def with_sale(parent: Priced, sale: FeederSale, head: str) -> Priced:
    """Return a parent's result with the position of a feeder."""
    export_w = parent.terms.balance_w(sale.part)
    no_award_w = (0,) * len(export_w)
    bid = Bid(sale.name, tuple(map(Output, export_w)))
    book = replace(parent.book, bids=(*parent.book.bids, bid), feeders=(*parent.book.feeders, sale))
    position = Position(sale.name, head, export_w, no_award_w, no_award_w)
    return replace(parent, book=book, positions=(*parent.positions, position))
