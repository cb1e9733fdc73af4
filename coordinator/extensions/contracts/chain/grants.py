"""Stores the claims of contracts on a bill, and grants them energy before the contracts are paid.

Only sales can make claims exceed a meter, so other contracts take part only if a sale uses one of their meters.
"""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import lru_cache

from coordinator.escrow.chain.money import money, set_money
from coordinator.extensions.contracts.chain.books import (
    CLAIMED,
    GRANTED,
    ID_BYTES,
    NAME,
    STANDING,
    TRADED,
    Contract,
    RegionContracts,
)
from coordinator.extensions.contracts.claims import Grant, Role, Standing, claims_of, granted, sold_ahead, standing_of
from coordinator.extensions.contracts.flows import pieces_in_time
from coordinator.extensions.contracts.granting import Flow
from coordinator.extensions.contracts.terms import Terms
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import BooksBroken, Rejected
from coordinator.ledger.formats.codec import Hash, Int128, Record
from coordinator.ledger.machine.registry import present_name
from coordinator.ledger.machine.view import Records, View
from gridaccord_base.grouping import grouped

SALES_MAX = 8192
"""The most sales in a region. One block must grant all claims of a time together."""
CLAIMS_PER_PAYMENT = 8
"""Granting this many claims counts as the work of one payment."""


@dataclass(frozen=True, slots=True)
class Claimed(Record):
    claims: tuple[Grant, ...]


@dataclass(frozen=True, slots=True)
class Granted(Record):
    """The id of the contract and the granted energy, for each claim of a time."""

    energies_wh: tuple[tuple[Hash, Int128], ...]


def sides_of(view: View, terms: Terms, owners: Mapping[str, str]) -> dict[str, str]:
    """Return the payer or the payee for each resource that it owns, under any of its pseudonyms."""
    sides = {present_name(view, side): side for side in (terms.payer, terms.payee)}
    return {meter: side for meter, owner in owners.items() if (side := sides.get(present_name(view, owner)))}


def new_standing(books: RegionIntervals, terms: Terms) -> Standing:
    owners = {name: resource.owner for name in terms.resources if (resource := books.resource(name))}
    return standing_of(terms, sides_of(books.context.view, terms, owners))


def has_sales(records: Records, meter: str = "") -> bool:
    """Return whether a meter, or else the region, has sales whose payments are not yet final."""
    return records.get(TRADED + meter.encode()) is not None


def add_standing(records: Records, number: bytes, terms: Terms, standing: Standing) -> None:
    if standing.role is Role.SALE and money(records, TRADED) >= SALES_MAX:
        remedy = "let large groups share in a community"
        raise Rejected("too_many", f"{terms.name}: the region has {SALES_MAX} sales, the maximum; {remedy}")
    if standing.role is not Role.FIRM:
        records.put(STANDING + number, standing.encode())
        _count(records, standing, 1)


def forget_standing(records: Records, number: bytes) -> None:
    if standing := records.find(STANDING + number, Standing):
        records.delete(STANDING + number)
        _count(records, standing, -1)


def _count(records: Records, standing: Standing, change: int) -> None:
    for meter in ("", standing.seller, standing.buyer) if standing.role is Role.SALE else ():
        set_money(records, TRADED + meter.encode(), money(records, TRADED + meter.encode()) + change)


def _time_key(at: Interval, *, is_ahead: bool = False) -> bytes:
    return at.encode() + bytes((is_ahead,))


def time_keys(books: RegionIntervals, interval: Interval) -> list[bytes]:
    """Return a key for each granting of a bill: its times without a schedule, its interval, and its positions."""
    return [*map(_time_key, (*books.gaps(interval), interval)), _time_key(interval, is_ahead=True)]


def store_claims(books: RegionIntervals, interval: Interval, number: bytes, contract: Contract) -> int:
    """Replace the claims of a contract on a bill. Return the number of times for which they were computed."""
    records = books.context.records
    terms = contract.terms
    if not (terms.covers_ppm and any(has_sales(records, meter) for meter in terms.resources)):
        return 0
    known = RegionContracts(records)
    positions = {name: row for name in terms.resources if (row := books.position(interval, name))}
    sides = sides_of(books.context.view, terms, {name: row.owner for name, row in positions.items()})
    parts = {_time_key(part.interval): part for part in pieces_in_time(books, interval, positions)}
    if sales := known.sales(interval):
        parts[_time_key(interval, is_ahead=True)] = sold_ahead(parts[_time_key(interval)], sales)
    for key, part in parts.items():
        if contract.is_in_force(part.interval) and (claims := claims_of(terms, known.standing(number), sides, part)):
            records.put(CLAIMED + key + number, Claimed(tuple(claims)).encode())
        else:
            records.delete(CLAIMED + key + number)
    return len(parts)


def grant_claims(records: Records, time_key: bytes) -> int:
    """Grant the stored claims of a time, and return their number."""
    # The order changes with the time, so that no contract gets every leftover Wh.
    entries = sorted(records.items(CLAIMED + time_key), key=lambda entry: hashlib.sha256(entry[0]).digest())
    claims = [(key[-ID_BYTES:], claim) for key, value in entries for claim in Claimed.decode(value).claims]
    if claims:
        grants = granted([claim for _, claim in claims])
        rows = tuple((number, grant.energy_wh) for (number, _), grant in zip(claims, grants, strict=True))
        records.put(GRANTED + time_key, Granted(rows).encode())
    else:
        records.delete(GRANTED + time_key)
    return len(claims)


@lru_cache(maxsize=256)
def _by_contract(entry: bytes) -> Mapping[bytes, list[int]]:
    return grouped(Granted.decode(entry).energies_wh)


def _stored(records: Records, time_key: bytes, number: bytes) -> list[Grant]:
    claimed = records.find(CLAIMED + time_key + number, Claimed)
    if claimed is None or (entry := records.get(GRANTED + time_key)) is None:
        return []
    # While a corrected bill is due, the claims may be newer than the grants.
    pairs = zip(claimed.claims, _by_contract(entry).get(number, ()), strict=False)
    return [replace(claim, energy_wh=energy_wh) for claim, energy_wh in pairs]


def grants_of(known: RegionContracts, number: bytes, at: Interval, *, is_ahead: bool = False) -> list[Grant]:
    """Return the claims of a contract at a time, with their energy. They hold once the bill is no longer due."""
    return _stored(known.records, _time_key(at, is_ahead=is_ahead), number)


def check_grants(books: RegionIntervals, known: RegionContracts) -> None:
    """Raise BooksBroken if a contract has got more than its claim, or a meter has given more than its energy."""
    paid = (interval for interval in books.scheduled() if not known.is_due(interval))
    for time_key in (key for interval in paid for key in time_keys(books, interval)):
        used_wh = Counter[Flow]()
        for key, _ in known.records.items(CLAIMED + time_key):
            for entry in _stored(known.records, time_key, key[-ID_BYTES:]):
                used_wh.update(dict.fromkeys(entry.claim.flows, entry.energy_wh))
                is_oversold = any(used_wh[flow] > entry.metered_wh[flow] for flow in entry.claim.flows)
                if is_oversold or not 0 <= entry.energy_wh <= entry.claim.energy_wh:
                    at_s = Interval.of_key(time_key).start_s
                    raise BooksBroken(f"{NAME}: {key[-ID_BYTES:].hex()} is granted too much energy at {at_s} s")
