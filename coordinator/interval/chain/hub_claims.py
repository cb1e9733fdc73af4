"""Repayments between a region and the hub, needed when a netting was settled without the region's chain.

Normally, a netting debits or credits an account on the region's own chain. Some nettings bypass that chain, for example
because the region did not answer. Such a netting uses the region's collateral account at the hub instead, which leaves
a balance there. The region later makes a REPAY statement, in which it agrees to settle exactly this balance. The hub
then opens a netting between the region's neutral account and its collateral account. A region can make one REPAY
statement per interval. It must wait while another netting on its collateral account is undecided.

Key                entry
repaid/<number>    the interval in which the region made its last REPAY statement
"""

from __future__ import annotations

from coordinator.escrow.protocol.admission import reserve, undecided_records
from coordinator.escrow.protocol.errors import InvalidSettlement
from coordinator.escrow.protocol.hub_record import open_netting
from coordinator.escrow.protocol.renetting import collateral_account
from coordinator.escrow.protocol.types import HUB, NEUTRAL, Leg
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.statements.topics import Amount, Interval, Step, Topic, claim_nonce
from coordinator.ledger.errors import Rejected
from coordinator.ledger.machine.versions import Rule

_REPAID = b"repaid/"


def due_repayment(books: HubIntervals, number: int) -> Topic | None:
    """Return the topic of the repayment that is due from a region now, or None."""
    parameters, last, repaid = books.parameters, books.last, books.records.get(_key(number))
    name = parameters.regions[number]
    if last is None or repaid == last.encode() or not books.escrow.claim(name, parameters.asset):
        return None
    return None if _is_balance_changing(books, name) else Topic(last, Step.REPAY)


def amount_to_repay(books: HubIntervals, number: int) -> int:
    """Return the amount that the hub owes the region, in micro-units. It is negative if the region owes the hub."""
    parameters = books.parameters
    return -books.escrow.claim(parameters.regions[number], parameters.asset)


def on_repayment(books: HubIntervals, topic: Topic, number: int, message: bytes) -> None:
    """Open the netting for a region's REPAY statement. Raises Rejected."""
    name, asset, amount = books.parameters.regions[number], books.parameters.asset, amount_to_repay(books, number)
    if topic != due_repayment(books, number):
        raise Rejected("unexpected", f"{topic}: no repayment is due for {name}; a region can repay once per interval")
    if message != Amount(amount).encode():
        raise Rejected("other_message", f"the amount must be {amount} micro-units (negative if {name} pays)")
    nonce = nonce_of(books, topic.interval, name)
    legs = (Leg(HUB, collateral_account(name), asset, -amount), Leg(name, NEUTRAL, asset, amount))
    try:
        _reserve_before_v4(books, nonce, name, amount)
        books.escrow.apply(open_netting(books.escrow, nonce, tuple(sorted(legs)), books.now.height))
    except InvalidSettlement as error:
        raise Rejected("no_collateral", str(error)) from None
    books.records.put(_key(number), topic.interval.encode())


def _reserve_before_v4(books: HubIntervals, nonce: bytes, name: str, amount: int) -> None:
    """Reserve collateral for a region's repayment, as for any other payment. Later versions need none."""
    if amount < 0 and not Rule.REPAYMENT_WITHOUT_COLLATERAL.applies(books.context.view):
        books.escrow.apply(reserve(books.escrow, nonce, name, books.parameters.asset, -amount))


def nonce_of(books: HubIntervals, interval: Interval, name: str) -> bytes:
    """Return the nonce of the netting for a region's repayment."""
    return claim_nonce(interval, books.parameters.topology, books.parameters.asset, name)


def _is_balance_changing(books: HubIntervals, name: str) -> bool:
    """Return True if an undecided netting may still change the balance of the region's collateral account."""
    account = collateral_account(name)
    undecided = undecided_records(books.escrow)
    return any(leg.account == account for record in undecided for leg in record.opening.open.legs if leg.region == HUB)


def _key(number: int) -> bytes:
    return _REPAID + number.to_bytes(4, "big")
