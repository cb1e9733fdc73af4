"""Connects resources to the grid, and changes their owners, agents and limits."""

from __future__ import annotations

from dataclasses import replace

from coordinator.interval.chain.region.books import (
    NEW_OWNER_EVENT,
    OFFER_KEY,
    RESOURCE_KEY,
    SEALING_NAME,
    SINCE_KEY,
    RegionIntervals,
)
from coordinator.interval.chain.region.demand import keep_is_demand
from coordinator.interval.chain.region.gates import (
    are_offers_final,
    horizon_end_s,
)
from coordinator.interval.chain.region_records import (
    Mandate,
    NamedResource,
    Resource,
    check_connection,
)
from coordinator.interval.statements.topics import (
    Interval,
)
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.records import checked_name
from coordinator.ledger.machine.registry import is_pseudonym, participant_of, present_name
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context, Records

AT_GATE = b"at_gate/"
"""The prefix, in the module for sealed offers, of resources that changed while offers were being opened."""


def change_resource(context: Context, content: bytes) -> None:
    named = NamedResource.decode(content)
    put_resource(RegionIntervals(context), checked_name(named.name), named.resource)


def connect(context: Context, content: bytes) -> None:
    """Register or change a resource, if its current owner, its new owner and the grid operator have agreed."""
    books, named = RegionIntervals(context), NamedResource.decode(content)
    before = books.resource(named.name)
    needed = {books.parameters.operator, named.resource.owner, before.owner if before else named.resource.owner}
    missing = sorted(needed - {*context.parties})
    if missing:
        problem = f"{missing[0]} must agree as well" if missing[0] else "it needs a grid operator, and there is none"
        raise Rejected("not_party", f"connection {named.name[:60]}: {problem}")
    if before is not None and is_pseudonym(before.owner) and _is_sold(books, before, named.resource):
        _check_standing(books, before.owner)
    put_resource(books, checked_name(named.name), named.resource)


def on_mandate(context: Context, content: bytes) -> None:
    books, mandate = RegionIntervals(context), Mandate.decode(content)
    resource = books.resource(mandate.resource)
    if resource is None or resource.owner != context.signer:
        raise Rejected("not_owner", f"{context.signer} owns no resource {mandate.resource[:60]!r} in this region")
    if is_opening(books):
        # Mandates cannot change while sealed offers are being opened. Otherwise an owner could read its competitors'
        # offers, and then cancel its agent's offers by withdrawing the mandate.
        raise Rejected("gate_closed", "a mandate cannot change while sealed offers are being opened; try again later")
    if mandate.agent and participant_of(context.view, mandate.agent) is None:
        raise Rejected("unknown_participant", f"agent {mandate.agent[:60]!r} is not registered")
    put_resource(books, mandate.resource, replace(resource, agent=mandate.agent))


def _is_sold(books: RegionIntervals, before: Resource, after: Resource) -> bool:
    """Return whether a resource changes hands. A new pseudonym of the same owner does not count."""
    return present_name(books.context.view, before.owner) != present_name(books.context.view, after.owner)


def _check_standing(books: RegionIntervals, owner: str) -> None:
    """Raise Rejected if a pseudonymous owner has unpaid bills or too low a score.

    Such an owner could otherwise start afresh by selling its resource to a new pseudonym of its own.
    """
    if books.owed(owner) < 0 or not books.scores.can_sell(owner):
        remedy = "to change your pseudonym, use `new_pseudonym` first; to sell the resource, ask the validators"
        raise Rejected("bad_standing", f"{owner} has unpaid bills or too low a score; {remedy}")


def put_resource(books: RegionIntervals, name: str, resource: Resource) -> None:
    if participant_of(books.context.view, resource.owner) is None:
        raise Rejected("unknown_participant", f"resource {name}: its owner {resource.owner[:60]!r} is not registered")
    if name in books.ties:
        raise Rejected("name_taken", f"{name} is a tie-line; a resource needs another name, because both have meters")
    before = books.resource(name)
    check_connection(name, resource, before)
    if before is None:
        _note_first_interval(books, name)
    elif before != resource:
        _prepare_change(books, name, before, resource)
    books.records.put(RESOURCE_KEY + name.encode(), resource.encode())


def _note_first_interval(books: RegionIntervals, name: str) -> None:
    """Store from when on a new resource gets bills, also without an offer."""
    if books.gate is None or not Rule.BILLS_WITHOUT_OFFERS.applies(books.context.view):
        return
    first = Interval(books.first_open_s, books.parameters.duration_s)
    books.records.put(SINCE_KEY + name.encode(), first.encode())


def _prepare_change(books: RegionIntervals, name: str, before: Resource, after: Resource) -> None:
    """Keep what must outlast the change of a resource, withdraw its offers, and announce a new owner."""
    if before.kind != after.kind:
        keep_is_demand(books, name)
    _keep_for_opening(books, name, before)
    _withdraw_offers(books, name)
    if _is_sold(books, before, after):
        books.context.emit(NEW_OWNER_EVENT, name.encode())


def is_opening(books: RegionIntervals) -> bool:
    """Return whether the gate is closed, but some offers are still sealed."""
    return books.gate is not None and not are_offers_final(books.context.view, books.gate)


def resource_at_gate(books: RegionIntervals, interval: Interval, name: str) -> Resource | None:
    """Return a resource as it counts for the offers of an interval. Changes after gate closure do not count."""
    return _sealing(books).find(AT_GATE + interval.encode() + name.encode(), Resource) or books.resource(name)


def _keep_for_opening(books: RegionIntervals, name: str, before: Resource) -> None:
    if not Rule.OFFERS_BIND_AT_GATE.applies(books.context.view):
        return
    if books.gate is not None and is_opening(books):
        key = AT_GATE + books.gate.encode() + name.encode()
        if _sealing(books).get(key) is None:
            _sealing(books).put(key, before.encode())


def _sealing(books: RegionIntervals) -> Records:
    return Records(books.context.view, SEALING_NAME.encode() + b"/")


def _withdraw_offers(books: RegionIntervals, name: str) -> None:
    """Delete a resource's offers for open intervals.

    The offers might exceed the resource's new limits, or come from its former owner.
    """
    length = books.parameters.duration_s
    for start_s in range(books.first_open_s, horizon_end_s(books), length):
        books.records.delete(OFFER_KEY + Interval(start_s, length).encode() + name.encode())
