"""Answers a customer who has signed its request with its own key. It gets its own data and nothing else.

Requests have the form of `coordinator.node.parties.requests`, and `coordinator.node.parties.entries` decides which
entries a customer may read. Readings are not entries. A participant may read the meters that it owns or pays for.
If the key is that of a link, `holders` answers.
"""

from __future__ import annotations

import json
import secrets
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from cachetools import LRUCache, TTLCache
from starlette.exceptions import HTTPException

from coordinator.consensus.signing import Ed25519Scheme
from coordinator.economy import consent
from coordinator.economy.consent import Consents, Holder
from coordinator.economy.supply.books import SupplyBooks
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.conduct.meter_names import parse_register_name
from coordinator.ledger.formats.codec import INT64_MAX, Height, Record, Uint32
from coordinator.ledger.formats.records import DEVICE, Device, KeyHolder
from coordinator.ledger.machine.registry import device_of, former_names
from coordinator.ledger.machine.state import LedgerState
from coordinator.ledger.machine.view import View
from coordinator.ledger.verification.proof_file import Found, proof_of_receipt
from coordinator.node.network.access import Bucket
from coordinator.node.parties.entries import linked_keys
from coordinator.node.parties.excerpts import make_page
from coordinator.node.parties.requests import PARTY_CALLS_PER_S, Page, checked_request, party_with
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


def _check_meter(ledger: OpenLedger, party: str, meter: str) -> None:
    """Raise the same error for the meters of others and for unknown ones, so that it reveals nothing."""
    view = ledger.state.view
    if not _is_own(view, meter, device_of(view, meter), _names(ledger, party)):
        raise HTTPException(404, "you have no meter with this name")


def _meters(ledger: OpenLedger, party: str, content: bytes) -> Json:
    names = _names(ledger, party)
    likely = (item for item in ledger.state.view.items(DEVICE) if any(name.encode() in item[1] for name in names))
    devices = {key.removeprefix(DEVICE).decode(): Device.decode(value) for key, value in likely}
    own = [name for name, device in devices.items() if _is_own(ledger.state.view, name, device, names)]
    return {"meters": own[:_METERS_MAX], "total": len(own)}


def _readings(ledger: OpenLedger, party: str, content: bytes) -> Json:
    wanted = Readings.decode(content)
    _check_meter(ledger, party, wanted.meter)
    newest = ledger.readings.before(wanted.meter, INT64_MAX)
    span_s = min(wanted.last, _READINGS_MAX) * RegionIntervals.of(ledger.state.view).parameters.duration_s
    found = ledger.readings.between(wanted.meter, newest.start_s - span_s, INT64_MAX) if newest else ()
    rows = [
        {"start_s": one.start_s, "end_s": one.end_s, "register_wh": str(one.register_wh), "version": one.version}
        for one in found[-_READINGS_MAX:]
    ]
    return {"readings": rows}


def _proven_reading(ledger: OpenLedger, party: str, content: bytes) -> Json:
    """Return the evidence for a reading. The browser derives the statement, and thus completes the proof file."""
    wanted = OneReading.decode(content)
    _check_meter(ledger, party, wanted.meter)
    for reading in ledger.readings.between(wanted.meter, wanted.start_s, min(wanted.start_s + 1, INT64_MAX)):
        height, place, leaf = ledger.readings.place_of(reading)
        if batch := ledger.readings.batch(height, place):
            found = Found(ledger.receipts(height)[place], leaf, list(batch.leaves()))
            return {"proof": json.loads(proof_of_receipt(ledger, "reading", (), found).to_json())}
    raise HTTPException(404, "this meter has no such reading, or the node has deleted it after its deadline")


_OF_METERS = {"meters": _meters, "readings": _readings, "reading": _proven_reading}
