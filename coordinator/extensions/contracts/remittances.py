"""Moves contract payments between regions, for parties whose home region is not the region of the meter.

A party's home region is where it keeps its money. A contract, however, is always paid on the chain of its meter. That
chain adds up what each party from another region gains and loses in an interval. If the party has gained, the chain
sends the money to the home region. If the party has lost, the chain asks the home region to debit the party's account.
The party must have allowed such debits beforehand.

A message between regions is called a shipment. Shipped money passes through the regions' neutral accounts, and the hub
settles the totals once per interval. A party may have taken a new name (a pseudonym) since it accepted the contract.
Shipments still use the name in the contract, because the other region does not know the pseudonym.

Either region can be a bidding feeder, which goes by its address (`region/routing.py`).

Transactions  allow_debits   lets another region take money from the signer's account, up to a limit
              remit          pays a participant of another region or feeder from the signer's account

Key                            entry
abroad/<region> 0x00 <party>   the gain of a party since its last shipment, in micro-units
allowed/<region> 0x00 <party>  the sum that <region> may still take from the party's account
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from itertools import islice
from typing import Annotated

from coordinator.consensus.errors import DecodeError
from coordinator.escrow.chain.money import money, money_key, set_sum
from coordinator.escrow.protocol.types import NEUTRAL, REGION_BYTES_MAX, AssetName
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.feeder_accounts import present_interval
from coordinator.interval.chain.region.routing import Router, is_congested, refuse_silent_feeder
from coordinator.interval.statements.shipments import ADDRESS_BYTES_MAX, Batch, Cargo, Route, Shipment, is_address
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import INT64_MAX, Int64, Record, Size
from coordinator.ledger.formats.records import checked_name
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.registry import participant_of, present_name
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context, Records

ALLOW = "allow_debits"
REMIT = "remit"
ABROAD, _ALLOWED = b"abroad/", b"allowed/"


@dataclass(frozen=True, slots=True)
class Allowance(Record):
    """The content of `allow_debits`: a cap on total future debits, in micro-units. A cap of 0 forbids them."""

    region: Annotated[str, Size(1, ADDRESS_BYTES_MAX)]
    amount: Int64


@dataclass(frozen=True, slots=True)
class Remittance(Record):
    """The content of `remit`: micro-units for the participant `to` of a region, or of a feeder like `south/village`."""

    region: Annotated[str, Size(1, ADDRESS_BYTES_MAX)]
    to: str
    asset: AssetName
    amount: Int64


def check_address(address: str) -> None:
    """Raise DecodeError if a text is too long for a region, unless it is the address of a feeder."""
    if len(address.encode()) > REGION_BYTES_MAX and not is_address(address):
        raise DecodeError(f"{address!r} is no address; write a region, or a feeder like south/village")


def allow(records: Records, party: str, allowance: Allowance) -> None:
    """Let a region debit a party's account."""
    check_address(allowance.region)
    if allowance.amount < 0:
        raise Rejected("bad_amount", f"the amount is {allowance.amount}; it must be 0 or more")
    set_sum(records, money_key(_ALLOWED, allowance.region.encode(), party), allowance.amount)


def allowed_micro(records: Records, region: str, party: str) -> int:
    """Return the sum that a region may still take from a party's account."""
    return money(records, money_key(_ALLOWED, region.encode(), party))


def on_allow(context: Context, content: bytes) -> None:
    """Carry out `allow_debits`."""
    allow(context.records, context.signer, Allowance.decode(content))


def count(records: Records, region: str, party: str, gain: int) -> None:
    """Add `gain` to a party's next shipment, if the party keeps its money in another region."""
    if region:
        key = money_key(ABROAD, region.encode(), party)
        set_sum(records, key, money(records, key) + gain)


def on_remit(context: Context, content: bytes) -> None:
    """Carry out `remit`."""
    books = RegionIntervals(context)
    wanted = Remittance.decode(content)
    if not is_address(wanted.region):
        raise Rejected("bad_name", f"{wanted.region!r} is no address; write a region, or a feeder like south/village")
    if wanted.asset != books.parameters.asset:
        raise Rejected("other_currency", f"payments between these chains are in {books.parameters.asset}")
    if is_congested(books):
        raise Rejected("too_many", "too many shipments wait for the chain above; try again later")
    router = Router(books)
    router.collect(context.signer, wanted.amount)
    shipment = _addressed(books, Cargo.MONEY, wanted.region, checked_name(wanted.to), wanted.amount)
    shipment = shipment.on(replace(shipment.route, payer=context.signer))
    refuse_silent_feeder(books, shipment)
    router.send(shipment)
    router.report()


def _addressed(books: RegionIntervals, cargo: Cargo, address: str, party: str, amount: int) -> Shipment:
    # A contract may name any text as its region. The hub then returns the money.
    has_feeders = is_address(address) and Rule.BIDDING_FEEDERS.applies(books.context.view)
    region, *feeders = address.split("/") if has_feeders else (address,)
    return Shipment(cargo, region, party, amount, present_interval(books), route=Route(tuple(feeders)))


def ship(context: Context, most: int) -> None:
    """Send shipments to the home regions of up to `most` parties.

    If a party has gained money, send the gain to its home region. If the party has lost money, ask the home region to
    debit the party's account.
    """
    router = Router(RegionIntervals(context))
    for key, _ in islice(context.records.items(ABROAD), most):
        region, _, party = key[len(ABROAD) :].decode().rpartition("\0")
        gain = money(context.records, key)
        request = _addressed(router.books, Cargo.DEBIT, region, party, min(abs(gain), INT64_MAX))
        if gain > 0:
            _send_money(router, request, gain)
        else:
            router.send(request)
        context.records.delete(key)
    router.report()


def on_delivered(context: Context, payload: bytes) -> None:
    """Pay out the money that has arrived, and honour debit requests up to each party's allowance."""
    router = Router(RegionIntervals(context))
    for shipment in Batch.decode(payload).shipments:
        if shipment.cargo is Cargo.MONEY:
            router.pay_out(shipment.party, shipment.amount)
        elif shipment.cargo is Cargo.DEBIT and len(shipment.sender.encode()) <= ADDRESS_BYTES_MAX:
            key = money_key(_ALLOWED, shipment.sender.encode(), present_name(context.view, shipment.party))
            allowed = money(context.records, key)
            reply = replace(shipment, route=Route(shipment.route.origin))
            set_sum(context.records, key, allowed - _send_money(router, reply, allowed))
    router.report()


def _send_money(router: Router, request: Shipment, most: int) -> int:
    """Send up to the requested amount, without touching money needed for unpaid bills. Return the amount sent."""
    view, asset, neutral = router.books.context.view, router.books.parameters.asset, NEUTRAL.decode()
    owner = present_name(view, request.party)
    free = accounts.after_bills(view, owner, asset)
    amount = min(request.amount, most, free, INT64_MAX - accounts.balance(view, neutral, asset))
    party = participant_of(view, owner)
    if amount <= 0 or party is None or party.frozen:
        return 0
    router.collect(owner, amount)
    router.send(replace(request, cargo=Cargo.MONEY, amount=amount))
    return amount
