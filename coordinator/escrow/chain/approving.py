"""Dual control of payments between regions. The paying region enforces it with its vote."""

from __future__ import annotations

from dataclasses import dataclass

from coordinator.escrow.chain.books import RegionLedger
from coordinator.escrow.protocol.proofs import ProvenEvent
from coordinator.escrow.protocol.records import MovementKind, RegionTransition
from coordinator.escrow.protocol.region_record import Moment, on_hub_event
from coordinator.escrow.protocol.types import Leg, Opened, decode_event
from coordinator.ledger.formats.codec import Record
from coordinator.ledger.machine import approvals
from coordinator.ledger.machine.approvals import Order

PAYMENT = "escrow_open"


@dataclass(frozen=True, slots=True)
class Legs(Record):
    """The content of a payment's order. It lacks the nonce and the deadline, which differ in each attempt."""

    legs: tuple[Leg, ...]


class _Unapproved(RegionLedger):
    """The books of a region in which a payer's signature does not suffice."""

    def authorises(self, account: bytes, message: bytes, signature: bytes) -> bool:
        return False


def payment_order(region: str, owner: str, legs: tuple[Leg, ...]) -> Order:
    """Return the order of an owner whose account in a region pays some of these legs."""
    debits = (leg for leg in legs if (leg.region, leg.account) == (region, owner.encode()) and leg.amount < 0)
    return Order(owner, PAYMENT, tuple((leg.asset, -leg.amount) for leg in debits), Legs(legs).encode())


def with_approvals(books: RegionLedger, proven: ProvenEvent, moment: Moment) -> RegionTransition:
    """Process an event of the hub. If a payment lacks approval, queue its orders, and vote NO."""
    view = books.context.view
    block = books.context.block
    transition = on_hub_event(books, proven, moment)
    payers = sorted({item.account.decode() for item in transition.movements if item.kind is MovementKind.LOCK})
    controlled = [payer for payer in payers if approvals.control_of(view, payer)]
    if not controlled:
        return transition
    event = decode_event(proven.event)
    assert isinstance(event, Opened), "only an OPEN locks money"
    before = view.tree
    orders = [payment_order(books.region, payer, event.opening.open.legs) for payer in controlled]
    held = [order for order in orders if not approvals.release(view, block, order)]
    if not held:
        return transition
    view.tree = before
    for order in held:
        approvals.enqueue(view, block, order)
    return on_hub_event(_Unapproved(books.context), proven, moment)
