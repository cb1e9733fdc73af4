"""Remembers the resources that have stopped making offers. Their gateways may be off while their power flows on.

A unit that has really failed offers 0 W. With a stepper, an operator decides that the offers are complete, so nobody
counts as silent. Nor does a feeder that has left.

Key             entry
silent/<name>   LastOffer; kept until the resource offers again, at most as long as the schedule of that offer
"""

from __future__ import annotations

from dataclasses import dataclass

from coordinator.interval.chain.region.books import RegionIntervals
from coordinator.interval.chain.region.feeder_books import has_left
from coordinator.interval.statements.suspension import SilentPower
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Record
from coordinator.ledger.machine.versions import Rule

_SILENT = b"silent/"


@dataclass(frozen=True, slots=True)
class LastOffer(Record):
    """The injection that a resource last offered, and the withdrawal that it was then scheduled for."""

    interval: Interval
    power: SilentPower


def silent_power(books: RegionIntervals, gate: Interval) -> SilentPower:
    """Return the power of all silent resources at a gate that has no schedule yet."""
    powers = [offer.power for offer in _last_offers(books, gate).values()]
    return SilentPower(sum(power.supply_w for power in powers), sum(power.demand_w for power in powers))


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
    offers = {}
    for name in books.unoffered(gate):
        offer = books.records.find(_SILENT + name.encode(), LastOffer)
        position = books.position(last.interval, name)
        if position is not None and (position.available_w or position.power_w):
            offer = LastOffer(last.interval, SilentPower(position.available_w, max(0, -position.power_w)))
        if offer is not None and not books.is_settled(offer.interval) and not has_left(books, name):
            offers[name] = offer
    return offers
