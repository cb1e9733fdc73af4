"""An owner pays or receives these charges besides the bills of its resources. The chain keeps a line for each.

Some sums are shared by energy. Their shares follow corrected bills, so that nobody pays for another's late readings.

Key                               entry
charge/<reason><interval><owner>  Charge; kept like the schedule

A share by another carrier than electricity has a line of its own. Its key ends in 0x00 and the carrier's hash.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from enum import IntEnum
from hashlib import sha256

from coordinator.escrow.chain.money import money_key, set_sum
from coordinator.escrow.protocol.types import NEUTRAL
from coordinator.interval.chain.region.books import OWED_KEY, RegionIntervals
from coordinator.interval.chain.region.demand import feeder_demands, is_demand
from coordinator.interval.chain.region.feeder_accounts import present_interval
from coordinator.interval.chain.region.feeder_books import feeder_mail, feeder_with_account
from coordinator.interval.chain.region.sites import has_carriers, site_of_resource
from coordinator.interval.chain.region_records import Position
from coordinator.interval.statements.shipments import Cargo, Cause, Shipment, within_int64
from coordinator.interval.statements.sites import Site
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import INT64_MAX, Height, Int128, Record
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.registry import present_name
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import View
from coordinator.scheduling.costs import shares_micro
from topology.grid import ELECTRICITY

CHARGE_KEY = b"charge/"
BILL = 0
"""In place of a `Reason`: the amount is the bill of a resource."""
_BEFORE_CARRIER = b"\0"


class Reason(IntEnum):
    DEFICIT = 1
    LOSS_REFUND = 2
    SIDE_PAYMENT = 3
    SHARE_OF_SIDE_PAYMENTS = 4
    UNOPENED_OFFER = 5
    POSITIONS = 6
    RESERVE = 7
    SURPLUS = 8
    ADJUSTMENT = 9
    DEFICIT_OF_PARENT = 10
    SURPLUS_OF_PARENT = 11
    ROOM = 12

    @property
    def text(self) -> str:
        return self.name.lower().replace("_", " ")

    @property
    def prefix(self) -> bytes:
        return CHARGE_KEY + bytes([self])


@dataclass(frozen=True, slots=True)
class Charge(Record):
    """`amount` is what the owner receives, in micro-units. A share is for `energy_wh` from `from_s` to its interval."""

    amount: Int128
    from_s: Height
    energy_wh: Int128 = 0


def pay(
    books: RegionIntervals,
    owner: str,
    amount: int,
    reason: int = Reason.ADJUSTMENT,
    interval: Interval | None = None,
    from_s: int | None = None,
    subject: str = ELECTRICITY,
) -> None:
    """Pay or charge an owner, as `settle` does. If the owner is a feeder, also ship the amount with its cause.

    A feeder with positions of its own needs the name of the reserve for which it is charged, as the `subject`.
    """
    settle(books, owner, amount)
    # A feeder also waits for a bill of 0.
    if (amount or reason == BILL) and (feeder := feeder_with_account(books, owner)):
        interval = interval or present_interval(books)
        cause = Cause(reason, interval.start_s if from_s is None else from_s)
        feeder_mail(books, feeder).ship(
            Shipment(Cargo.BOOKED, feeder, "account", within_int64(amount), interval, carrier=subject, cause=cause)
        )


def settle(books: RegionIntervals, owner: str, amount: int) -> None:
    """Transfer an amount between the neutral account and an owner, together with any earlier unpaid bills.

    A positive amount goes to the owner. The payer pays as much as it can, and owes the rest.
    """
    view, asset, neutral = books.context.view, books.parameters.asset, NEUTRAL.decode()
    owner = present_name(view, owner)
    due = amount + books.owed(owner)
    payer, payee = (neutral, owner) if due > 0 else (owner, neutral)
    key = money_key(OWED_KEY, owner.encode(), asset)
    books.records.delete(key)  # This frees the money that was withheld for the debt.
    if not due or _transferred(view, asset, payer, payee, abs(due)):
        return
    part = _pay_in_part(view, asset, payer, payee, abs(due))
    set_sum(books.records, key, due - part if due > 0 else due + part)


def _pay_in_part(view: View, asset: str, payer: str, payee: str, amount: int) -> int:
    """Transfer as much of an amount as the payer can cover, and return that part."""
    if not Rule.DEBTS_FIRST.applies(view):
        return 0
    part = min(amount, accounts.available(view, payer, asset), INT64_MAX)
    return part if _transferred(view, asset, payer, payee, part) else 0


def _transferred(view: View, asset: str, payer: str, payee: str, amount: int) -> bool:
    try:
        accounts.transfer(view, asset, payer, payee, amount)
    except Rejected:
        return False
    return True


def charge_key(reason: Reason, interval: Interval, owner: str = "", carrier: str = ELECTRICITY) -> bytes:
    ending = b"" if carrier == ELECTRICITY else _BEFORE_CARRIER + sha256(carrier.encode()).digest()[:8]
    return reason.prefix + interval.encode() + owner.encode() + ending


def charges(
    books: RegionIntervals, reason: Reason, interval: Interval, carrier: str | None = None
) -> dict[str, Charge]:
    """Return the lines of an interval by owner: those of one carrier, or else their sums over all carriers."""
    prefix = charge_key(reason, interval)
    lines: dict[str, Charge] = {}
    for key, value in books.records.items(prefix):
        owner = key[len(prefix) :].partition(_BEFORE_CARRIER)[0].decode()
        if carrier is None or key == charge_key(reason, interval, owner, carrier):
            line = Charge.decode(value)
            if known := lines.get(owner):
                line = replace(line, amount=line.amount + known.amount, energy_wh=line.energy_wh + known.energy_wh)
            lines[owner] = line
    return lines


def charged_intervals(books: RegionIntervals, reason: Reason, first: Interval | None = None) -> Iterator[Interval]:
    """Yield the intervals that have lines, from `first` on."""
    return books.intervals_under(reason.prefix, None if first is None else charge_key(reason, first))


def note(
    books: RegionIntervals, reason: Reason, interval: Interval, owner: str, paid: Charge, carrier: str = ELECTRICITY
) -> None:
    """Add what has been paid to an owner's line."""
    if not Rule.SHARES_FOLLOW_CORRECTIONS.applies(books.context.view):
        return
    known = books.records.find(key := charge_key(reason, interval, owner, carrier), Charge)
    books.records.put(key, replace(paid, amount=paid.amount + (known.amount if known else 0)).encode())


def share(
    books: RegionIntervals,
    reason: Reason,
    interval: Interval,
    energies_wh: Mapping[str, int],
    more: int = 0,
    carrier: str = ELECTRICITY,
    *,
    from_s: int | None = None,
) -> int:
    """Share the sum of an interval's lines and `more` anew, and pay the differences. Return what the owners got."""
    lines = charges(books, reason, interval, carrier)
    total, owners = sum(line.amount for line in lines.values()) + more, sorted(lines.keys() | energies_wh.keys())
    weights_wh = [max(0, energies_wh.get(owner, 0)) for owner in owners]
    if not any(weights_wh):
        weights_wh = [lines[owner].energy_wh if owner in lines else 0 for owner in owners]
    from_s = min([interval.start_s if from_s is None else from_s, *(line.from_s for line in lines.values())])
    sign = 1 if total > 0 else -1
    due = {}
    for owner, energy_wh, amount in zip(owners, weights_wh, shares_micro(abs(total), weights_wh), strict=True):
        due[owner] = sign * amount - (lines[owner].amount if owner in lines else 0)
        key = charge_key(reason, interval, owner, carrier)
        if total and energy_wh:
            books.records.put(key, Charge(sign * amount, from_s, energy_wh).encode())
        elif owner in lines:
            books.records.delete(key)
    # Payers come first, so that the neutral account has the money for the others.
    for owner in sorted(filter(due.__getitem__, due), key=due.__getitem__):
        pay(books, owner, due[owner], reason, interval, from_s)
    return sum(due.values())


def withdrawals_wh(
    books: RegionIntervals, interval: Interval, positions: Mapping[str, Position], carrier: str = ELECTRICITY
) -> Counter[str]:
    """Return the sum of `demands_wh` for each payer."""
    by_owner = Counter[str]()
    for name, energy_wh in demands_wh(books, interval, positions, carrier).items():
        by_owner[positions[name].payer] += energy_wh
    return by_owner


def demands_wh(
    books: RegionIntervals, interval: Interval, positions: Mapping[str, Position], carrier: str = ELECTRICITY
) -> dict[str, int]:
    """Return each resource's demand for a carrier. The withdrawal of some resources, such as stores, is no demand."""
    if not books.applies(Rule.SHARED_BY_DEMAND, interval):
        return _demands_before_v6(books, interval, positions, carrier)
    withdrawn_wh = _withdrawn_wh(books, interval, positions, carrier)
    for name, stated in feeder_demands(books, interval).items() if carrier == ELECTRICITY else ():
        if name in positions and positions[name].version:
            withdrawn_wh[name] = stated.latest_wh
    return {name: energy_wh if energy_wh and is_demand(books, name) else 0 for name, energy_wh in withdrawn_wh.items()}


def _withdrawn_wh(
    books: RegionIntervals, interval: Interval, positions: Mapping[str, Position], carrier: str
) -> dict[str, int]:
    is_mixed = has_carriers(books)
    electric = Site()
    by_resource = {}
    for name, position in positions.items():
        site = site_of_resource(books, name, interval) if is_mixed else electric
        by_resource[name] = site.withdrawn(position.metered_wh, carrier)
    return by_resource


def follow_withdrawals(books: RegionIntervals, interval: Interval, more_wh: Mapping[str, int], carrier: str) -> None:
    """Share anew the sums that go by withdrawn energy, because each payer has taken `more_wh` in an interval."""
    for reason in (Reason.LOSS_REFUND, Reason.SHARE_OF_SIDE_PAYMENTS) if any(more_wh.values()) else ():
        last = next(charged_intervals(books, reason, interval), interval)
        lines = charges(books, reason, last, carrier)
        if any(line.from_s <= interval.start_s for line in lines.values()):
            energies_wh = Counter({owner: line.energy_wh for owner, line in lines.items()})
            energies_wh.update(more_wh)
            share(books, reason, last, energies_wh, carrier=carrier)


def _demands_before_v6(
    books: RegionIntervals, interval: Interval, positions: Mapping[str, Position], carrier: str
) -> dict[str, int]:
    """Count any withdrawal as demand. Before version 5, it also counts as electricity, whatever its carrier."""
    if books.applies(Rule.CHARGES_BY_CARRIER, interval):
        return _withdrawn_wh(books, interval, positions, carrier)
    return {name: Site().withdrawn(position.metered_wh, carrier) for name, position in positions.items()}
