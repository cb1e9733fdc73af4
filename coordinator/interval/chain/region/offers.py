"""Checks and stores the offers of owners and their agents."""

from __future__ import annotations

from collections.abc import Sequence

from coordinator.interval.chain.region.books import (
    OFFER_KEY,
    OwnOffer,
    RegionIntervals,
)
from coordinator.interval.chain.region.connections import resource_at_gate
from coordinator.interval.chain.region.feeder_books import FEEDER_KIND
from coordinator.interval.chain.region.gates import (
    check_open,
)
from coordinator.interval.statements.schedules import (
    Offers,
    check_curve,
)
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.receipt import EVENTS_MAX
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context
from coordinator.market.errors import OfferError
from coordinator.market.offers import FEEDER_ANCHORS, MarketRules
from topology.pickup import PowerRange


def on_offers(context: Context, content: bytes) -> None:
    take_offers(RegionIntervals(context), context.signer, Offers.decode(content))


def take_offers(books: RegionIntervals, signer: str, offers: Offers, lost_w: PowerRange | None = None) -> None:
    """Store offers that are not sealed, while their gate is open. A feeder states `lost_w`. Raises Rejected."""
    check_open(books, offers.interval)
    selling = [books.resource(name) for name, curve in offers.curves if curve.highest_w > 0]
    for owner in sorted({resource.owner for resource in selling if resource is not None}):
        _check_can_sell(books, owner)
    put_offers(books, signer, offers, lost_w)


def _check_can_sell(books: RegionIntervals, owner: str) -> None:
    """Raise Rejected if the score of an owner is too low for offers that inject power."""
    score, least = books.scores.score(owner), books.scores.least
    if score < least:
        problem = f"{owner} has a score of {score}, but needs {least} to sell"
        raise Rejected("low_score", f"{problem}; the score recovers a little every day")


def put_offers(books: RegionIntervals, signer: str, offers: Offers, lost_w: PowerRange | None = None) -> None:
    """Store the offers of an owner or its agent. Raises Rejected if an offer breaks the rules of the market."""
    for name, curve in offers.curves:
        resource = resource_at_gate(books, offers.interval, name)
        if resource is None or not resource.obeys(signer):
            problem = f"{signer} is neither the owner nor the agent of a resource named {name[:60]!r} in this region"
            raise Rejected("not_owner", problem)
        may_state_range = resource.kind == FEEDER_KIND and Rule.PRICING_RUN.applies(books.context.view)
        try:
            check_curve(name, resource.bus, curve, MarketRules(), anchors=FEEDER_ANCHORS if may_state_range else 1)
        except OfferError as error:
            raise Rejected("bad_offer", str(error)) from None
        if not resource.lowest_w <= curve.lowest_w <= curve.highest_w <= resource.highest_w:
            limits = f"{resource.lowest_w} to {resource.highest_w} W"
            raise Rejected("bad_offer", f"offer {name} exceeds the limits of its connection ({limits})")
        books.records.put(
            OFFER_KEY + offers.interval.encode() + name.encode(), OwnOffer(resource.owner, curve, lost_w).encode()
        )


def put_in_place(
    books: RegionIntervals, gate: Interval, offers: Sequence[tuple[str, OwnOffer]], event: str, most: int = EVENTS_MAX
) -> None:
    """Store offers that the chain makes in place of their owners. Report them in at `most` so many events."""
    for name, offer in offers:
        books.records.put(OFFER_KEY + gate.encode() + name.encode(), offer.encode())
    curves = [(name, offer.curve) for name, offer in offers]
    per_event = 1 + len(curves) // most
    for first in range(0, len(curves), per_event):
        books.context.emit(event, Offers(gate, tuple(sorted(curves[first : first + per_event]))).encode())
