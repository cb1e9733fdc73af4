"""Moves contract payments between regions, for parties whose home region is not the region of the meter.

A party's home region is where it keeps its money. A contract, however, is always paid on the chain of its meter. That
chain adds up what each party from another region gains and loses in an interval. If the party has gained, the chain
sends the money to the home region. If the party has lost, the chain asks the home region to debit the party's account.
The party must have allowed such debits beforehand.

A message between regions is called a shipment. Shipped money passes through the regions' neutral accounts, and the hub
settles the totals once per interval. A party may have taken a new name (a pseudonym) since it accepted the contract.
Shipments still use the name in the contract, because the other region does not know the pseudonym.

Transaction   allow_debits   lets another region take money from the signer's account, up to a limit
Event         remitted       the net amount that shipments added to the neutral account

Key                            entry
abroad/<region> 0x00 <party>   the gain of a party since its last shipment, in micro-units
allowed/<region> 0x00 <party>  the sum that <region> may still take from the party's account
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from itertools import islice

from coordinator.escrow.ledger.money import money, money_key, set_sum
from coordinator.escrow.protocol.types import NEUTRAL, RegionName
from coordinator.interval.chain.region import RegionIntervals, pay
from coordinator.interval.statements.shipments import Batch, Cargo, Shipment
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import INT64_MAX, Int64, Int128, Record
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.registry import participant_of, present_name
from coordinator.ledger.machine.view import Context, Records

ALLOW, REMITTED_EVENT = "allow_debits", "remitted"
_ABROAD, _ALLOWED = b"abroad/", b"allowed/"


@dataclass(frozen=True, slots=True)
class Allowance(Record):
    """The content of `allow_debits`: a cap on total future debits, in micro-units. A cap of 0 forbids them."""

    region: RegionName
    amount: Int64


@dataclass(frozen=True, slots=True)
class Remitted(Record):
    """The event `remitted`, in micro-units. The amount is negative if the neutral account paid."""

    amount: Int128


def allow(records: Records, party: str, allowance: Allowance) -> None:
    """Let a region debit a party's account."""
    if allowance.amount < 0:
        raise Rejected("bad_amount", f"the amount is {allowance.amount}; it must be 0 or more")
    set_sum(records, money_key(_ALLOWED, allowance.region.encode(), party), allowance.amount)


def on_allow(context: Context, content: bytes) -> None:
    """Carry out `allow_debits`."""
    allow(context.records, context.signer, Allowance.decode(content))


def count(records: Records, region: str, party: str, gain: int) -> None:
    """Add `gain` to a party's next shipment, if the party keeps its money in another region."""
    if region:
        key = money_key(_ABROAD, region.encode(), party)
        set_sum(records, key, money(records, key) + gain)


def ship(context: Context, most: int) -> None:
    """Send shipments to the home regions of up to `most` parties.

    If a party has gained money, send the gain to its home region. If the party has lost money, ask the home region to
    debit the party's account.
    """
    books, received = RegionIntervals(context), 0
    for key, _ in islice(context.records.items(_ABROAD), most):
        region, _, party = key[len(_ABROAD) :].decode().rpartition("\0")
        gain, gate = money(context.records, key), books.gate
        assert gate is not None, "a contract has paid, so a gate has closed"
        request = Shipment(Cargo.DEBIT, region, party, min(abs(gain), INT64_MAX), gate)
        if gain > 0:
            received += _send_money(books, request, gain)
        else:
            books.shipments.send(request)
        context.records.delete(key)
    _report(context, received)


def on_delivered(context: Context, payload: bytes) -> None:
    """Pay out the money that has arrived, and honour debit requests up to each party's allowance."""
    books, received = RegionIntervals(context), 0
    for shipment in Batch.decode(payload).shipments:
        if shipment.cargo is Cargo.MONEY:
            pay(books, shipment.party, shipment.amount)
            received -= shipment.amount
        elif shipment.cargo is Cargo.DEBIT:
            key = money_key(_ALLOWED, shipment.region.encode(), present_name(context.view, shipment.party))
            allowed = money(context.records, key)
            sent = _send_money(books, shipment, allowed)
            set_sum(context.records, key, allowed - sent)
            received += sent
    _report(context, received)


def _send_money(books: RegionIntervals, request: Shipment, most: int) -> int:
    """Send up to the requested amount, without touching money needed for unpaid bills. Return the amount sent."""
    view, asset, neutral = books.context.view, books.parameters.asset, NEUTRAL.decode()
    owner = present_name(view, request.party)
    free = accounts.after_bills(view, owner, asset)
    amount = min(request.amount, most, free, INT64_MAX - accounts.balance(view, neutral, asset))
    party = participant_of(view, owner)
    if amount <= 0 or party is None or party.frozen:
        return 0
    accounts.transfer(view, asset, owner, neutral, amount)
    books.shipments.send(replace(request, cargo=Cargo.MONEY, amount=amount))
    return amount


def _report(context: Context, received: int) -> None:
    if received:
        context.emit(REMITTED_EVENT, Remitted(received).encode())
