"""Remembers the resources that have stopped making offers. Their gateways may be off while their power flows on.

A unit that has really failed offers 0 W. With a stepper, an operator decides that the offers are complete, so nobody
counts as silent. Nor does a feeder that has left.

A resource without an offer gets a **standing offer** for the forecast from its meter. Until it has a fitting reading,
a silent load or feeder counts with its last scheduled withdrawal. The market counts on no injection of a silent
plant or store, because these go to their safe state.

Key             entry
silent/<name>   LastOffer; kept until the resource offers again, at most as long as the schedule of that offer
standing        the last gate whose standing offers are made
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from coordinator.interval.chain.region.books import OFFER_KEY, STANDING_EVENT, OwnOffer, RegionIntervals
from coordinator.interval.chain.region.demand import is_demand
from coordinator.interval.chain.region.feeder_books import FEEDER_KIND, has_left, parent_of
from coordinator.interval.chain.region.forecasts import forecast_w
from coordinator.interval.chain.region.gates import are_offers_final
from coordinator.interval.chain.region.offers import put_in_place
from coordinator.interval.statements.schedules import Curve
from coordinator.interval.statements.suspension import SilentPower
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Record
from coordinator.ledger.formats.receipt import EVENTS_MAX
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context

_SILENT = b"silent/"
_STANDING = b"standing"


@dataclass(frozen=True, slots=True)
class LastOffer(Record):
    """The injection that a resource last offered, and the withdrawal that it was then scheduled for."""

    ADDED = 1
    interval: Interval
    power: SilentPower
    stands_in: Interval | None = None
    """The last interval in which the resource had a standing offer."""


def make_standing_offers(context: Context) -> None:
    """Offer for the resources without an offer, once the offers of a gate are final.

    A hub's region without any offer is not coupled, because nothing there could answer a price. A feeder always bids.
    Each module that can complete the offers at the end of a block calls this, because validators then begin to clear.
    """
    books = RegionIntervals(context)
    gate = books.gate
    if gate is None or books.parameters.stepper or not books.applies(Rule.STANDING_OFFERS, gate):
        return
    if books.records.find(_STANDING, Interval) == gate or not are_offers_final(context.view, gate):
        return
    free_events = EVENTS_MAX - len(context.events)
    if not (free_events and (parent_of(books) or any(books.records.items(OFFER_KEY + gate.encode())))):
        return
    books.records.put(_STANDING, gate.encode())
    silent = _last_offers(books, gate)
    offers = []
    for name in books.unoffered(gate):
        resource = books.resource(name)
        assert resource is not None, "only registered resources lack an offer"
        last = silent.get(name)
        if last is not None and not is_demand(books, name):
            continue
        power_w = forecast_w(books, gate, name)
        if power_w is None:
            power_w = -last.power.demand_w if last else 0
        highest_w = resource.highest_w if last is None or resource.kind == FEEDER_KIND else 0
        if power_w := min(max(power_w, resource.lowest_w), highest_w):
            offers.append((name, OwnOffer(resource.owner, Curve(power_w, ()), is_forecast=True)))
            if last is not None:
                books.records.put(_SILENT + name.encode(), replace(last, stands_in=gate).encode())
    put_in_place(books, gate, offers, STANDING_EVENT, free_events)


def silent_power(books: RegionIntervals, gate: Interval) -> SilentPower:
    """Return the power that the market lacks because resources are silent, at a gate that has no schedule yet."""
    offers = _last_offers(books, gate).values()
    demand_w = sum(offer.power.demand_w for offer in offers if offer.stands_in != gate)
    return SilentPower(sum(offer.power.supply_w for offer in offers), demand_w)


def silent_resources(books: RegionIntervals) -> dict[str, SilentPower]:
    """Return the last power of each resource that has no offer in the last schedule."""
    return {key[len(_SILENT) :].decode(): LastOffer.decode(value).power for key, value in books.records.items(_SILENT)}


def silent_loads_w(books: RegionIntervals) -> dict[str, int]:
    """Return the last scheduled withdrawal of each resource that has no offer in the last schedule."""
    return {name: power.demand_w for name, power in silent_resources(books).items() if power.demand_w}


def note_silent(books: RegionIntervals, gate: Interval) -> None:
    """Update the entries. Call this just before the gate's schedule is stored."""
    due = {_SILENT + name.encode(): offer.encode() for name, offer in _last_offers(books, gate).items()}
    for key, _ in books.records.items(_SILENT):
        if key not in due:
            books.records.delete(key)
    for key, value in due.items():
        if books.records.get(key) != value:
            books.records.put(key, value)


def _last_offers(books: RegionIntervals, gate: Interval) -> dict[str, LastOffer]:
    if not Rule.SUSPENSION.applies(books.context.view):
        return {}
    last = books.scheduled_topic
    if last is None or last.interval == gate or books.parameters.stepper:
        return {}
    stored = ((key, LastOffer.decode(value)) for key, value in books.records.items(_SILENT))
    offers = {key[len(_SILENT) :].decode(): offer for key, offer in stored if offer.stands_in == gate}
    for name in books.unoffered(gate):
        offer = books.records.find(_SILENT + name.encode(), LastOffer)
        position = books.position(last.interval, name)
        if position is not None and position.is_promise:
            offer = LastOffer(last.interval, SilentPower(position.available_w, max(0, -position.power_w)))
        if offer is not None and not books.is_settled(offer.interval) and not has_left(books, name):
            offers[name] = offer
    return offers
