"""Answers a customer who has signed its request with its own key. It gets its own data and nothing else.

Requests have the form of `coordinator.node.parties.requests`, and `coordinator.node.parties.entries` decides which
entries a customer may read. Readings are not entries. A customer may read the meters that it owns or pays for.
"""

from __future__ import annotations

import json
import secrets
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from cachetools import LRUCache, TTLCache
from starlette.exceptions import HTTPException

from coordinator.consensus.signing import Ed25519Scheme
from coordinator.interval.chain.region import RegionIntervals
from coordinator.ledger.formats.codec import INT64_MAX, Height, Record, Uint32
from coordinator.ledger.formats.records import DEVICE, Device
from coordinator.ledger.machine.registry import device_of, former_names
from coordinator.ledger.machine.state import LedgerState
from coordinator.ledger.verification.proof_file import Found, prove
from coordinator.node.network.access import Bucket
from coordinator.node.parties.excerpts import make_page
from coordinator.node.parties.requests import PARTY_CALLS_PER_S, Page, authenticate
from gridaccord.web.blocks import named_chain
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
        self._calls: LRUCache[str, Bucket] = LRUCache(4096)
        self._states: TTLCache[tuple[Chain, int], LedgerState] = TTLCache(64, ttl=60)
        """The states from which customers will want more pages."""
        self._answers: Mapping[str, Callable[[Chain, OpenLedger, str, bytes], Json]] = {
            "entries": self._entries,
            "meters": _meters,
            "readings": _readings,
            "reading": _proven_reading,
        }

    def answer(self, chain_id: str, subject: str, signed: bytes) -> Json:
        """Answer a signed request. Raises HTTPException, PeerRefused, DecodeError."""
        chain = named_chain(self._folder, chain_id)
        if subject not in self._answers or not chain.is_region:
            raise HTTPException(404, f"ask the chain of a region for one of: {', '.join(self._answers)}")
        with chain.opened() as ledger:
            view, own_id = ledger.state.view, chain.genesis.chain_id
            party, content = authenticate(signed, view, own_id, self.audience, int(time.time()), Ed25519Scheme())
            calls = self._calls.setdefault(party, Bucket(PARTY_CALLS_PER_S, _BURST))
            if calls.take():
                calls.give_back()
                raise HTTPException(429, "too many requests with this key; try again", {"Retry-After": "1"})
            return self._answers[subject](chain, ledger, party, content)

    def _entries(self, chain: Chain, ledger: OpenLedger, party: str, content: bytes) -> Json:
        page = Page.decode(content)
        state = self._states.get((chain, page.height)) if page.height else chain.provable_state(ledger)
        if state is None:
            raise HTTPException(410, "the pages took too long; load them again")
        proof, following = make_page(ledger, state, party, page)
        if following is not None:
            self._states[chain, following.height] = state
        next_page = following.encode().hex() if following else None
        return {"proof": json.loads(proof.to_json()), "next": next_page, "names": _names(ledger, party)}


def _names(ledger: OpenLedger, party: str) -> list[str]:
    return [party, *former_names(ledger.state.view, party)]


def _is_own(device: Device | None, names: list[str]) -> bool:
    return device is not None and (device.owner in names or device.account in names)


def _check_meter(ledger: OpenLedger, party: str, meter: str) -> None:
    """Raise the same error for the meters of others and for unknown ones, so that it reveals nothing."""
    if not _is_own(device_of(ledger.state.view, meter), _names(ledger, party)):
        raise HTTPException(404, "you have no meter with this name")


def _meters(chain: Chain, ledger: OpenLedger, party: str, content: bytes) -> Json:
    names = _names(ledger, party)
    likely = (item for item in ledger.state.view.items(DEVICE) if any(name.encode() in item[1] for name in names))
    own = [key.removeprefix(DEVICE).decode() for key, value in likely if _is_own(Device.decode(value), names)]
    return {"meters": own[:_METERS_MAX], "total": len(own)}


def _readings(chain: Chain, ledger: OpenLedger, party: str, content: bytes) -> Json:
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


def _proven_reading(chain: Chain, ledger: OpenLedger, party: str, content: bytes) -> Json:
    """Return the evidence for a reading. The browser derives the statement, and thus completes the proof file."""
    wanted = OneReading.decode(content)
    _check_meter(ledger, party, wanted.meter)
    for reading in ledger.readings.between(wanted.meter, wanted.start_s, min(wanted.start_s + 1, INT64_MAX)):
        height, place, leaf = ledger.readings.place_of(reading)
        if batch := ledger.readings.batch(height, place):
            found = Found(ledger.receipts(height)[place], leaf, list(batch.leaves()))
            return {"proof": json.loads(prove(ledger, "reading", (), lambda _: "", found, Ed25519Scheme()).to_json())}
    raise HTTPException(404, "this meter has no such reading, or the node has deleted it after its deadline")
