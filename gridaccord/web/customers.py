"""Answers a customer who has signed its request with its own key. It gets its own data and nothing else.

Requests have the form of `coordinator.node.parties.requests`, and `coordinator.node.parties.entries` decides which
entries a customer may read. Readings are not entries. A participant may read the meters that it owns or pays for,
and those of its connection for the time in which it was its own.
If the key is that of a link, `holders` answers.
"""

from __future__ import annotations

import json
import secrets
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache, partial
from typing import NamedTuple

from cachetools import LRUCache, TTLCache
from starlette.exceptions import HTTPException

from coordinator.consensus.signing import Ed25519Scheme
from coordinator.extensions.retail import books as supply
from coordinator.extensions.retail import consent
from coordinator.extensions.retail.books import SupplyBooks
from coordinator.extensions.retail.consent import Consents, Holder
from coordinator.extensions.retail.records import Connection
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region import books as region
from coordinator.interval.conduct.meter_names import parse_register_name
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import INT64_MAX, Height, Record, Uint32
from coordinator.ledger.formats.column import Reading
from coordinator.ledger.formats.records import DEVICE, Device, KeyHolder
from coordinator.ledger.machine.registry import device_of, former_names
from coordinator.ledger.machine.state import LedgerState
from coordinator.ledger.machine.view import View
from coordinator.ledger.proofs.proof_file import Found, proof_of_receipt
from coordinator.node.network.access import Bucket
from coordinator.node.parties.entries import linked_keys
from coordinator.node.parties.excerpts import make_page
from coordinator.node.parties.requests import PARTY_CALLS_PER_S, Page, checked_request, party_with
from gridaccord.audit.node_ledger import interval_at
from gridaccord.web.blocks import named_chain
from gridaccord.web.holders import Recording, Visit
from gridaccord.web.ledgers import Chain, Folder, Json, OpenLedger

_METERS_MAX, _READINGS_MAX, _BURST = 1000, 3000, 40


@dataclass(frozen=True, slots=True)
class Readings(Record):
    """A request for a meter's readings of the `last` intervals."""

    meter: str
    last: Uint32


@dataclass(frozen=True, slots=True)
class OneReading(Record):
    """A request for the proof of a reading."""

    meter: str
    start_s: Height


class Customers:
    """The customers of a folder's regions. They sign for `audience`, so no node accepts their requests."""

    def __init__(self, folder: Folder) -> None:
        self.audience = secrets.token_bytes(32)
        self._folder = folder
        self._calls: LRUCache[bytes, Bucket] = LRUCache(4096)
        self._states: TTLCache[tuple[Chain, int], LedgerState] = TTLCache(64, ttl=60)
        """The states from which customers will want more pages."""

    def answer(self, chain_id: str, subject: str, signed: bytes) -> Json | Recording:
        """Answer a signed request. Raises HTTPException, PeerRefused, Rejected, DecodeError."""
        chain, now_s = named_chain(self._folder, chain_id), int(time.time())
        request = checked_request(signed, chain.genesis.chain_id, self.audience, now_s, Ed25519Scheme())
        with chain.opened() as ledger:
            view, key, content = ledger.state.view, request.public_key, request.content
            # Anybody can name a participant's key in a permission, so the participant comes first.
            holder = None if view.get(KeyHolder.key(key)) else Consents.of(view).holder(key, now_s)
            party = "" if holder else party_with(view, key)
            calls = self._calls.setdefault(key, Bucket(PARTY_CALLS_PER_S, _BURST))
            if calls.take():
                calls.give_back()
                raise HTTPException(429, "too many requests with this key; try again", {"Retry-After": "1"})
            answers: dict[str, Callable[[bytes], Json | Recording]] = {}
            if holder:
                visit = Visit(holder, ledger, self._folder.of_supplier(chain, holder.supplier), now_s)
                answers = {"about": visit.about, "page": visit.page, "series": visit.series}
                answers["consent"] = partial(visit.checked, key)
                answers["entries"] = partial(self._entries, chain, ledger, holder.customer, (key, holder))
            elif chain.is_region:
                answers = {name: partial(one, ledger, party) for name, one in _OF_METERS.items()}
                answers["entries"] = partial(self._entries, chain, ledger, party, None)
            if subject not in answers:
                raise HTTPException(404, f"with this key, ask this chain for one of: {', '.join(answers) or 'nothing'}")
            return answers[subject](content)

    def _entries(
        self, chain: Chain, ledger: OpenLedger, party: str, link: tuple[bytes, Holder] | None, content: bytes
    ) -> Json:
        page = Page.decode(content)
        state = self._states.get((chain, page.height)) if page.height else chain.provable_state(ledger)
        if state is None or (link and state.view.get(consent.PREFIX + consent.KEY + link[0]) is None):
            raise HTTPException(410, "the pages took too long; load them again")
        proof, following = make_page(ledger, state, party, page, linked_keys(state.view, *link) if link else None)
        if following is not None:
            self._states[chain, following.height] = state
        next_page, names = following.encode().hex() if following else None, [] if link else _names(ledger, party)
        return {"proof": json.loads(proof.to_json()), "next": next_page, "names": names}


def _names(ledger: OpenLedger, party: str) -> list[str]:
    return [party, *former_names(ledger.state.view, party)]


def _is_own(view: View, name: str, device: Device | None, names: list[str]) -> bool:
    """The account of a device never changes. If a supplier has tenants at a meter, only their links open it."""
    if device is None or device.owner in names:
        return device is not None
    resource = (parse_register_name(name) or (name,))[0]
    return device.account in names and not SupplyBooks.of(view).connection(resource).supplies


class _Tenancy:
    """When the readings of a meter are a party's, although somebody else runs the meter.

    The chain keeps no list of a connection's owners. It has contracts of supply and the owner in each bill, so a
    reading without either is nobody's. A household thus never sees those of the households before and after it.
    """

    def __init__(self, view: View, meter: str, device: Device, names: list[str]) -> None:
        self._market, self._names = RegionIntervals.of(view), names
        self._parameters = self._market.parameters
        self._resource = (parse_register_name(meter) or ("",))[0]
        self._supplies = SupplyBooks.of(view).connection(self._resource).supplies
        self._own = [one for one in self._supplies if one.party in names and one.operator == device.owner]
        self._was_owner = cache(self._is_billed)
        resource = self._market.resource(self._resource)
        is_owner = resource is not None and resource.owner in names
        self.until_s = INT64_MAX if is_owner else max((one.until_s for one in self._own), default=0)
        """No later reading is the party's. It is 0 for a stranger."""

    def covers(self, reading: Reading) -> bool:
        """The register at a move belongs to both households."""
        return self._is_own_at(reading.end_s - 1) or self._is_own_at(reading.end_s)

    def _is_own_at(self, at_s: int) -> bool:
        contract = next((one for one in self._supplies if one.overlaps(at_s, at_s + 1)), None)
        if contract is not None:
            return contract in self._own
        return at_s >= self._parameters.opens_s and self._was_owner(interval_at(self._parameters, at_s))

    def _is_billed(self, interval: Interval) -> bool:
        position = self._market.position(interval, self._resource)
        return position is not None and position.owner in self._names


class _Access(NamedTuple):
    """The readings of a meter that a party may see. They all begin before `until_s`."""

    until_s: int
    covers: Callable[[Reading], bool]


def _access(view: View, meter: str, names: list[str]) -> _Access | None:
    if (device := device_of(view, meter)) is None:
        return None
    if _is_own(view, meter, device, names):
        return _Access(INT64_MAX, lambda reading: True)
    tenancy = _Tenancy(view, meter, device, names)
    return _Access(tenancy.until_s, tenancy.covers) if tenancy.until_s else None


def _checked_access(ledger: OpenLedger, party: str, meter: str) -> _Access:
    """Raise the same error for the meters of others and for unknown ones, so that it reveals nothing."""
    if (access := _access(ledger.state.view, meter, _names(ledger, party))) is None:
        raise HTTPException(404, "you have no meter with this name")
    return access


def _meters(ledger: OpenLedger, party: str, content: bytes) -> Json:
    view, names = ledger.state.view, _names(ledger, party)

    def likely(prefix: bytes) -> list[tuple[bytes, bytes]]:
        """Only entries that contain a name of the party are worth decoding."""
        found = (item for item in view.items(prefix) if any(name.encode() in item[1] for name in names))
        return [(key.removeprefix(prefix), value) for key, value in found]

    connections = {name for name, _ in likely(region.PREFIX + region.RESOURCE_KEY)}
    connections |= {Connection.decode(value).meter.encode() for _, value in likely(supply.PREFIX + supply.CONNECTION)}
    meters = {name for name, _ in likely(DEVICE)}
    meters |= {key.removeprefix(DEVICE) for name in connections for key, _ in view.items(DEVICE + name + b".")}
    own = [name for name in map(bytes.decode, sorted(meters)) if _access(view, name, names)]
    return {"meters": own[:_METERS_MAX], "total": len(own)}


def _readings(ledger: OpenLedger, party: str, content: bytes) -> Json:
    wanted = Readings.decode(content)
    access = _checked_access(ledger, party, wanted.meter)
    newest = ledger.readings.before(wanted.meter, access.until_s)
    span_s = min(wanted.last, _READINGS_MAX) * RegionIntervals.of(ledger.state.view).parameters.duration_s
    found = ledger.readings.between(wanted.meter, newest.start_s - span_s, access.until_s) if newest else ()
    rows = [
        {"start_s": one.start_s, "end_s": one.end_s, "register_wh": str(one.register_wh), "version": one.version}
        for one in found[-_READINGS_MAX:]
        if access.covers(one)
    ]
    return {"readings": rows}


def _proven_reading(ledger: OpenLedger, party: str, content: bytes) -> Json:
    """Return the evidence for a reading. The browser derives the statement, and thus completes the proof file."""
    wanted = OneReading.decode(content)
    access = _checked_access(ledger, party, wanted.meter)
    readings = ledger.readings.between(wanted.meter, wanted.start_s, min(wanted.start_s + 1, INT64_MAX))
    for reading in filter(access.covers, readings):
        height, place, leaf = ledger.readings.place_of(reading)
        if batch := ledger.readings.batch(height, place):
            found = Found(ledger.receipts(height)[place], leaf, list(batch.leaves()))
            return {"proof": json.loads(proof_of_receipt(ledger, "reading", (), found).to_json())}
    raise HTTPException(404, "this meter has no such reading, or the node has deleted it after its deadline")


_OF_METERS = {"meters": _meters, "readings": _readings, "reading": _proven_reading}
