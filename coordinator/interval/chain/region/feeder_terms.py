"""Admits a feeder to the region in which it bids, lets it leave, and reads both sides' terms from genesis.

Only the parent's validators admit a feeder. The hub and the other regions never hear of it. Either side can end the
bidding. The feeder keeps its resource and its account then, because energy may still flow over its tie-line.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from dataclasses import replace

from coordinator.consensus.errors import DecodeError
from coordinator.interval.chain.hub_genesis import read_penalties
from coordinator.interval.chain.region.books import NAME, RegionIntervals
from coordinator.interval.chain.region.connections import put_resource
from coordinator.interval.chain.region.feeder_books import (
    FEEDER_KIND,
    PARENT,
    PARENT_KEY,
    Feeder,
    Parent,
    feeder_mail,
    feeder_of,
    parent_mail,
    parent_of,
    put_feeder,
)
from coordinator.interval.chain.region.routing import return_unconfirmed
from coordinator.interval.chain.region_records import Resource
from coordinator.interval.statements.grids import GridChange
from coordinator.interval.statements.letters import Departure, NewFeeder
from coordinator.ledger.errors import GenesisError, Rejected
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.genesis_section import SMALL, hash_of, number_of, objects_of, text_of
from coordinator.ledger.machine.registry import add_participant
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context
from topology.grid import feeder_resource
from topology.pickup import PowerRange

FEEDER = "feeder"
FEEDERS = "feeders"
DEPARTURE = "departure"
_KEY_DOMAIN = b"gridaccord/v1/interval/account of a feeder\x00"


def admit_feeder(context: Context, content: bytes) -> None:
    """Let a feeder bid in the region, or change its limits. A quorum of the region's validators makes this change."""
    books = RegionIntervals(context)
    terms = NewFeeder.decode(content)
    name = feeder_resource(terms.name)
    if terms.lost_w:
        _secure_losses(books, terms.head, terms.lost_w)
    if feeder := feeder_of(books, terms.name):
        _renew(books, feeder, terms)
    elif books.resource(name) is not None:
        raise Rejected("name_taken", f"the region already has a resource {name}; give the feeder another name")
    else:
        _open_account(books, terms)
    put_resource(books, name, Resource(terms.head, name, FEEDER_KIND, -terms.withdraws_w, terms.injects_w))


def _secure_losses(books: RegionIntervals, head: str, lost_w: PowerRange) -> None:
    """Add a feeder's losses to the region's grid for good. Each bid narrows them, so they need never shrink."""
    if not Rule.PICKUP.applies(books.context.view):
        raise DecodeError("a feeder states no loss before protocol version 10")
    if all(one.change.lost_w != (head, *lost_w) for one in books.grids.planned()):
        # A name of its own keeps each such change in the state, where auditors find it.
        change = GridChange(f"feeder-losses-{books.grids.count + 1}", books.first_open_s, lost_w=(head, *lost_w))
        books.grids.add(change, books.first_open_s, 0)


def _renew(books: RegionIntervals, feeder: Feeder, terms: NewFeeder) -> None:
    """Give a known feeder a new collateral, and take back the region's notice."""
    known = feeder.terms
    # Other keys would hand the feeder's account to somebody else.
    if (known.head, known.epoch_length, known.public_keys) != (terms.head, terms.epoch_length, terms.public_keys):
        problem = f"feeder {terms.name} was admitted with another head or other validators"
        raise Rejected("name_taken", f"{problem}; a new chain needs another name")
    accounts.set_credit_limit(books.context.view, books.parameters.asset, feeder.resource, terms.collateral)
    put_feeder(books, replace(feeder, terms=terms))
    if (mail := feeder_mail(books, terms.name)).sent.leaves:
        mail.send(leaves=False)


def give_notice(context: Context, content: bytes) -> None:
    """End the bidding of one of the region's feeders, or the region's own. A quorum of its validators does this."""
    books = RegionIntervals(context)
    departure = Departure.decode(content)
    parent = parent_of(books)
    if feeder_of(books, departure.name) is not None:
        mail = feeder_mail(books, departure.name)
    elif parent is not None and parent.name == departure.name:
        mail = parent_mail(books)
    else:
        raise Rejected("unknown_feeder", f"{departure.name!r} is neither a feeder of this region nor its parent")
    mail.send(leaves=departure.leaves)
    if not mail.is_with_parent:
        return_unconfirmed(mail)


def _open_account(books: RegionIntervals, terms: NewFeeder) -> None:
    """Register a feeder and its account. Only proven letters act for the account, so it needs no key."""
    view = books.context.view
    parent = parent_of(books)
    if feeder_of(books, terms.name) is not None or terms.name in (books.escrow.region, parent and parent.name):
        raise Rejected("name_taken", f"the name {terms.name!r} is in use in this region; give the feeder another name")
    if not terms.epoch_length or len({*terms.public_keys}) < len(terms.public_keys):
        raise Rejected("bad_chain", f"feeder {terms.name} needs a positive epoch length, and a key for each validator")
    name = feeder_resource(terms.name)
    add_participant(view, name, hashlib.sha256(_KEY_DOMAIN + name.encode()).digest())
    accounts.set_credit_limit(view, books.parameters.asset, name, terms.collateral)
    put_feeder(books, Feeder(terms, name))


def initialize_feeders(books: RegionIntervals, section: Mapping[str, object]) -> None:
    """Write the region's parent and first feeders. Genesis lists their resources like all others."""
    feeders = objects_of(section, FEEDERS, NAME, "name, head, epoch_length, validators and collateral")
    parent = section.get(PARENT)
    if isinstance(parent, dict):
        known = Parent(
            text_of(parent, "name", NAME),
            text_of(parent, "head", NAME),
            parent.get("is_feeder") is True,
            read_penalties(parent),
            number_of(parent, "market_closure_s", NAME, least=0, most=SMALL),
        )
        books.records.put(PARENT_KEY, known.encode())
    elif parent is not None:
        raise GenesisError(f"{NAME}: `{PARENT}` must be an object with the keys name and head")
    for entry in feeders:
        keys = entry.get("validators")
        terms = NewFeeder(
            text_of(entry, "name", NAME),
            text_of(entry, "head", NAME),
            number_of(entry, "epoch_length", NAME),
            tuple(hash_of(key, "validators", NAME) for key in (keys if isinstance(keys, list) else [keys])),
            number_of(entry, "collateral", NAME, least=0),
        )
        _open_account(books, terms)
