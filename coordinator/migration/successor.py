"""The genesis document of the chain that takes over from a chain of format 2.

The document follows from the old ledgers alone. Organizations that hold the same blocks get the same bytes, so each
can migrate by itself and compare the new chain id with the others. For that reason, no default of today is used here.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass
from typing import Any

from coordinator.consensus.errors import DecodeError
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.escrow.chain.handlers import ESCROW_REGION
from coordinator.escrow.protocol.types import NEUTRAL
from coordinator.interval.chain import hub_books
from coordinator.interval.chain.region import books as region
from coordinator.interval.chain.region_records import Position
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.records import (
    DEVICE,
    KEY,
    KEY_SIZE,
    MISCONDUCT,
    PARTICIPANT,
    REPUTATION,
    Device,
    Participant,
)
from coordinator.ledger.machine.genesis import Genesis, decode_genesis, encode_genesis, machine_of, start
from coordinator.ledger.machine.registry import CURRENT, PENDING, committee
from coordinator.ledger.machine.state import Module
from coordinator.ledger.machine.versions import VERSION_2
from coordinator.ledger.machine.view import View
from coordinator.ledger.storage.store import Store
from coordinator.migration import predecessor
from coordinator.migration.closing import GO_ON, MigrationError, closing_books
from coordinator.migration.codes import PENDING_AT_MIGRATION
from coordinator.migration.state import TranslatedState
from gridaccord_base.diagnostics import Diagnostic
from gridaccord_base.text import count_of

_CARRIED = (
    *(PARTICIPANT, KEY, REPUTATION, MISCONDUCT),
    *(hub_books.PREFIX + key for key in (b"breaker/", b"outages/", b"held/")),
    *(region.PREFIX + key for key in (b"breaker/", region.OFFER_KEY, region.SCHEDULE_KEY)),
)
_LATER_MODULES = {
    "sealing": {"opening_s": 30, "penalty": 10**9},
    "contracts": {"grace_s": 14 * 86_400, "payments_per_block": 200, "agreed": [], "debits": []},
    "origin": {
        "kinds": ["wind", "pv", "rtpv", "csp", "hydro"],
        "reserve_ppm": 50_000,
        "sites": {},
        "loss_ppm": 150_000,
    },
}
"""A market gains the modules that move no money unless a participant uses them."""


@dataclass(frozen=True, slots=True)
class Successor:
    """A chain of format 2, the genesis of its successor, and what operators should know about the change."""

    old: Store
    genesis: Genesis
    notes: tuple[Diagnostic, ...]


def successor_of(old: Store, hub: Successor | None, modules: Sequence[Module]) -> Successor:
    """Return the successor of an audited chain. A region needs that of its hub. Raises MigrationError."""
    view, tip = View(TranslatedState(old.state.tree)), old.state.header
    _check_at_rest(old, view)
    books, content = closing_books(old, hub.old if hub else None), json.loads(old.genesis.encoded)
    content |= {"time_ms": tip.time_ms, "version": VERSION_2, "accounts": [], **_members(view)}
    content["parameters"]["salt"] = hashlib.sha256(old.genesis.encoded + tip.digest).hexdigest()
    sections = content["modules"]
    if hub_books.NAME in sections:
        _continue_hub(sections[hub_books.NAME], old)
    if hub is not None:
        # A region's own rules open its neutral account.
        content["participants"] = [one for one in content["participants"] if one["name"] != NEUTRAL.decode()]
        _continue_region(sections, view, hub)
    fresh = _started(content, modules, old)[1]
    sections[predecessor.NAME] = {
        "chain_id": tip.chain_id.hex(),
        "height": tip.height,
        "tip": tip.digest.hex(),
        "accounts": [{"owner": owner, "asset": asset, **asdict(one)} for (owner, asset), one in books.accounts.items()],
        "amounts": [
            {"book": book, "name": name, "asset": asset, "amount": amount}
            for (book, name, asset), amount in books.amounts.items()
            if amount
        ],
        "entries": [
            {"key": key.hex(), "value": value.hex()} for key, value in _carried(view) if fresh.get(key) != value
        ],
    }
    return Successor(old, _started(content, modules, old)[0], (*books.notes, *_left_behind(old, view)))


def _check_at_rest(old: Store, view: View) -> None:
    if view.get(hub_books.PREFIX + b"transfers") is not None:
        raise MigrationError(f"{old.path}: an interval is agreed, but its payments have not begun; {GO_ON}")
    for key, value in view.items(b"escrow_hub/region/"):
        _is_active, is_frozen = value[KEY_SIZE : KEY_SIZE + 2]
        if is_frozen:
            problem = f"the hub has frozen region {key.decode().rpartition('/')[2]} for signing two histories"
            raise MigrationError(f"{old.path}: {problem}; its books cannot be trusted, so agree on new ones by hand")


def _members(view: View) -> dict[str, list[dict[str, str]]]:
    validators = dict(committee(view, CURRENT).members)
    others = {key[len(PARTICIPANT) :].decode(): Participant.decode(value) for key, value in view.items(PARTICIPANT)}
    devices = {key[len(DEVICE) :].decode(): Device.decode(value) for key, value in view.items(DEVICE)}
    return {
        "validators": [{"name": name, "public_key": key.hex()} for name, key in validators.items()],
        "participants": [
            {"name": name, "public_key": one.public_key.hex()} for name, one in others.items() if name not in validators
        ],
        "devices": [{"name": name, **asdict(one), "public_key": one.public_key.hex()} for name, one in devices.items()],
    }


def _ended_s(hub: Store) -> int:
    last = hub.state.tree.get(hub_books.PREFIX + b"last")
    return 0 if last is None else Interval.decode(last).end_s


def _continue_hub(section: dict[str, Any], old: Store) -> None:
    section["opens_s"] = max(section["opens_s"], _ended_s(old))
    section |= {"step_s": section.pop("step_blocks"), "absent_s": section.pop("absent_blocks"), "links": []}
    if meters := section.get("tie_meters"):
        meters |= {"patience_s": meters.pop("blocks"), "unbilled_per_mille": 80}


def _continue_region(sections: dict[str, Any], view: View, hub: Successor) -> None:
    keys = [key.hex() for key in hub.genesis.validators.public_keys]
    sections[ESCROW_REGION.name] |= {"hub_chain_id": hub.genesis.chain_id.hex(), "hub_validators": keys}
    if region.NAME not in sections:
        return
    section, books = sections[region.NAME], region.RegionIntervals.of(view)
    section["opens_s"] = max(section["opens_s"], _ended_s(hub.old), *(one.end_s for one in books.scheduled()))
    resources = books.resources()
    for entry in section["resources"]:
        entry["kind"] = resources[entry["name"]].kind
    operator = next((one["owner"] for one in (*section.get("ties", ()), *section["resources"])), "")
    section |= {"operator": operator, "billing_delay_s": 3600, "links": [], "suspects": None, "least_score": 0}
    sections |= _LATER_MODULES


def _carried(view: View) -> Iterator[tuple[bytes, bytes]]:
    """Yield the entries that go on as they are. Of the schedules, these are the ones that still wait for a bill."""
    for prefix in _CARRIED:
        for key, value in view.items(prefix):
            if prefix != region.PREFIX + region.SCHEDULE_KEY or not Position.decode(value).version:
                yield key, value


def _left_behind(old: Store, view: View) -> Iterator[Diagnostic]:
    if committee(view, PENDING) != committee(view, CURRENT):
        yield PENDING_AT_MIGRATION("a change of validators had not taken effect", [old.genesis.name], "signal it again")
    if waiting := sum(1 for _ in old.state.tree.items(hub_books.PREFIX + b"exchange/")):
        message = count_of(waiting, "[interval|intervals] lacked tie-line readings; exchange stays paid as scheduled")
        yield PENDING_AT_MIGRATION(message, [old.genesis.name])


def _started(content: dict[str, Any], modules: Sequence[Module], old: Store) -> tuple[Genesis, View]:
    try:
        genesis = decode_genesis(encode_genesis(content))
        return genesis, start(genesis, machine_of(genesis, modules, Ed25519Scheme())).view
    except DecodeError as error:
        raise MigrationError(f"{old.path}: no chain can start from its books: {error}") from None
