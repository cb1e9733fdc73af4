"""Selects the entries of a region's state that a party may read. Nothing else decides what a party gets to see.

They are the market's parameters and last gate, and the party's registration, account, debt, schedules, bills, other
charges, contracts with their payments, certificates of origin, and the proposals that need its consent. A bill belongs
to whoever owned the resource in that interval, and to its supplier.

The link of a supplier's customer opens its invoices, payments, contracts, permissions and the log of their reads. The
link of a third party opens only its permission.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import product

from coordinator.escrow.chain.money import money_key
from coordinator.extensions.contracts.chain import books as contracts
from coordinator.extensions.contracts.origin import Certificates
from coordinator.extensions.contracts.terms import RENT
from coordinator.extensions.retail import books as supply
from coordinator.extensions.retail import consent
from coordinator.extensions.retail.consent import Holder
from coordinator.extensions.retail.module import market_contracts
from coordinator.extensions.retail.records import Connection
from coordinator.interval.chain.region import books as region
from coordinator.interval.chain.region.charges import Reason, charge_key
from coordinator.interval.chain.region.sites import region_carriers
from coordinator.interval.chain.region_records import Position
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.records import Account, Participant
from coordinator.ledger.machine.agreements import AGREEMENT, Proposal
from coordinator.ledger.machine.registry import former_names
from coordinator.ledger.machine.view import View

_SCHEDULE = region.PREFIX + region.SCHEDULE_KEY
_CONTRACT, _PAID = contracts.PREFIX + contracts.CONTRACT, contracts.PREFIX + contracts.PAID


def own_keys(view: View, party: str, last: int, first_part: int = 0) -> Iterator[list[bytes]]:
    """Yield the keys of a party's entries in parts, from `first_part` on.

    Part 0 has all that belongs to no interval. Then there is one part for each of the `last` intervals. On a
    chain without a market, a party has only its registration and its proposals, which an approver needs.
    """
    names = {party, *former_names(view, party)}
    if view.get(region.PARAMETERS_PREFIX) is None:
        yield from [[Participant.key(party), *_proposed(view, names)]][first_part:]
        return
    parameters = region.RegionIntervals.of(view).parameters
    sides = names | {RENT} if party == parameters.operator else names
    terms = ((key, contracts.Contract.decode(value).terms) for key, value in _mentioning(view, _CONTRACT, sides))
    agreed = [key for key, one in terms if sides & {one.payer, one.payee}]
    if first_part == 0:
        public = [region.PREFIX + region.PARAMETERS_KEY, region.PREFIX + region.GATE_KEY]
        owed = region.PREFIX + money_key(region.OWED_KEY, party.encode(), parameters.asset)
        own = [Participant.key(party), Account.key(party, parameters.asset), owed, *agreed, *_proposed(view, names)]
        yield [key for key in (*public, *own) if view.get(key) is not None]
    intervals = list(_scheduled(view))[-last:] if last else []
    carriers = region_carriers(region.RegionIntervals.of(view))
    for interval in intervals[max(0, first_part - 1) :]:
        positions = _mentioning(view, _SCHEDULE + interval, names)
        billed = [key for key, value in positions if names & {(row := Position.decode(value)).owner, row.payer}]
        paid = (_PAID + interval + key.removeprefix(_CONTRACT) for key in agreed)
        origin = (Certificates.of(view).keys_of(name, Interval.decode(interval)) for name in sorted(names))
        charged = (
            region.PREFIX + charge_key(reason, Interval.decode(interval), name, carrier)
            for reason, name, carrier in product(Reason, sorted(names), carriers)
        )
        suspended = region.PREFIX + region.SUSPENDED_KEY + interval
        found = [key for key in (suspended, *paid, *charged) if view.get(key) is not None]
        yield billed + found + [key for keys in origin for key in keys]


def linked_keys(view: View, public_key: bytes, holder: Holder) -> list[bytes]:
    """Return the keys of the entries that the holder of a link may read."""
    keys = [consent.PREFIX + consent.KEY + public_key]
    if holder.permission:
        return [*keys, consent.PREFIX + holder.key(consent.PERMISSION, holder.permission)]
    starts = [supply.PREFIX + holder.key(kind) for kind in (supply.ACCOUNT, supply.INVOICE, supply.PAYMENT)]
    starts += [consent.PREFIX + holder.key(kind) for kind in (consent.PERMISSION, consent.READ)]
    for _, value in _mentioning(view, supply.PREFIX + supply.CONNECTION, {holder.customer}):
        meter = Connection.decode(value).meter
        own = Connection(meter, tuple(consent.Consents.of(view).supplies(holder, meter)))
        keys += [_CONTRACT + number for number in market_contracts(view, [own]) if _CONTRACT + number not in keys]
    return keys + [key for start in starts for key, _ in view.items(start)]


def _proposed(view: View, names: set[str]) -> list[bytes]:
    waiting = _mentioning(view, AGREEMENT, names)
    return [key for key, value in waiting if names & {*Proposal.decode(value).agreement.parties}]


def _mentioning(view: View, prefix: bytes, names: set[str]) -> Iterator[tuple[bytes, bytes]]:
    """Yield the entries that contain one of these names. Only those are worth decoding."""
    wanted = [name.encode() for name in names]
    return ((key, value) for key, value in view.items(prefix) if any(name in value for name in wanted))


def _scheduled(view: View) -> Iterator[bytes]:
    """Yield the encoded intervals that have a schedule, reading only one entry of each."""
    after = None
    while found := next(view.items(_SCHEDULE, after), None):
        interval = Interval.of_key(found[0].removeprefix(_SCHEDULE)).encode()
        yield interval
        after = _SCHEDULE + interval + b"\xff"
