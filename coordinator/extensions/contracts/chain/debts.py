"""Moves money between the two sides of a contract, and keeps what one of them cannot pay as a debt.

A guest keeps its money in another region, and usually has no credit here. Its debt is paid as soon as money arrives.

Key                                   entry
guest_debt/<debtor> 0x00 <contract>   present while a guest owes money under this contract
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace

from coordinator.escrow.chain.money import money, set_sum
from coordinator.extensions.contracts import remittances
from coordinator.extensions.contracts.chain.books import (
    CONTRACT,
    ID_BYTES,
    PASSED,
    Contract,
    Debt,
    collateral_id,
    gate_s,
    own_contract,
    put_contract,
)
from coordinator.extensions.contracts.pseudonyms import DEFAULTS
from coordinator.extensions.contracts.terms import RENT
from coordinator.interval.chain.region import (
    Paid,
    RegionIntervals,
)
from coordinator.interval.chain.region.recovery import RENT_EVENT
from coordinator.interval.chain.region_records import Position
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import INT64_MAX
from coordinator.ledger.formats.records import ACCOUNT, account_owner
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.registry import count, present_name
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context, View

_GUEST_DEBT = b"guest_debt/"


def on_pay_debt(context: Context, content: bytes) -> None:
    wanted = Debt.decode(content).contract
    found = own_contract(context, wanted)
    with reporting_rent(context):
        paid = move(context, wanted, found, 0)
    if paid.owed == found.owed:
        raise Rejected("insufficient_balance", f"{abs(found.owed)} micro-units are owed; nothing could be paid")
    put_contract(context, wanted, paid)


@contextmanager
def reporting_rent(context: Context) -> Iterator[None]:
    """Emit an event with the change in the neutral account's balance during the `with` block.

    Transmission rights are paid from this account.
    """
    books = RegionIntervals(context)
    before = accounts.balance(context.view, RENT, books.parameters.asset)
    yield
    received = accounts.balance(context.view, RENT, books.parameters.asset) - before
    if received and books.gate is not None:
        context.emit(RENT_EVENT, Paid(books.gate, max(-INT64_MAX, min(received, INT64_MAX))).encode())


def defaulted(context: Context, found: Contract) -> Contract:
    """Record that the debtor has failed to pay. Each contract counts against the debtor at most once."""
    if found.problem != "unpaid":
        debtor = found.terms.payer if found.owed > 0 else found.terms.payee
        count(context.view, present_name(context.view, debtor), DEFAULTS)
    return replace(found, problem="unpaid")


def move(context: Context, contract: bytes, found: Contract, amount: int) -> Contract:
    """Pay `amount` plus any earlier debt. The money comes from the debtor's account first, then from collateral."""
    terms, asset, due = found.terms, RegionIntervals(context).parameters.asset, found.owed + amount
    debtor, creditor = (terms.payer, terms.payee) if due > 0 else (terms.payee, terms.payer)
    missing = _transfer(context.view, asset, debtor, creditor, abs(due), collateral_id(contract, debtor))
    owed = missing if due > 0 else -missing
    # Only money that was really paid can be forwarded to the creditor's home region, so leave out what is still owed.
    payer_gain, payee_gain = min(0, owed) - min(0, found.owed) - amount, amount - max(0, owed) + max(0, found.owed)
    remittances.count(context.records, terms.payer_region, terms.payer, payer_gain)
    remittances.count(context.records, terms.payee_region, terms.payee, payee_gain)
    if missing and (terms.payer_region if due > 0 else terms.payee_region):
        _note_guest_debt(context, debtor, contract)
    is_older = owed * found.owed > 0
    return replace(found, owed=owed, since_s=found.since_s if is_older else gate_s(context) if owed else 0)


def _note_guest_debt(context: Context, debtor: str, contract: bytes) -> None:
    """Note that a debt is to be collected as soon as the debtor's money arrives from another region."""
    if Rule.GUEST_DEBTS.applies(context.view):
        context.records.put(_guest_debts(present_name(context.view, debtor)) + contract, b"\x01")


def _guest_debts(debtor: str) -> bytes:
    return _GUEST_DEBT + debtor.encode() + b"\0"


def collect_from_guests(context: Context) -> None:
    """Pay the debts of the guests whose accounts have changed in this block."""
    touched = context.view.touched if any(context.records.items(_GUEST_DEBT)) else ()
    for debtor in sorted({account_owner(key)[0] for key in touched if key.startswith(ACCOUNT)}):
        for key, _ in context.records.items(_guest_debts(debtor)):
            context.records.delete(key)
            contract = key[-ID_BYTES:]
            if (found := context.records.find(CONTRACT + contract, Contract)) and found.owed:
                put_contract(context, contract, move(context, contract, found, 0))


def move_with_suppliers(
    context: Context, contract: bytes, found: Contract, amount: int, at: Interval, positions: Mapping[str, Position]
) -> Contract:
    """Like `move`, but the debtor's supplier advances the money, and the creditor's supplier takes what arrives.

    Debts stay between the two sides. Their invoices deduct all that has not passed through a supplier.
    """
    terms = found.terms

    def pass_on(side: str, cost: int) -> None:
        supplier = next((position.supplier for position in positions.values() if position.owner == side), "")
        if supplier and not (terms.payer_region if side == terms.payer else terms.payee_region):
            giver, taker = (supplier, side) if cost > 0 else (side, supplier)
            missing = _transfer(context.view, RegionIntervals(context).parameters.asset, giver, taker, abs(cost), b"")
            key = PASSED + at.encode() + contract + side.encode()
            set_sum(context.records, key, money(context.records, key) + cost - (missing if cost > 0 else -missing))

    debtor, creditor = (terms.payer, terms.payee) if amount > 0 else (terms.payee, terms.payer)
    pass_on(debtor, abs(amount))
    moved = move(context, contract, found, amount)
    unpaid = max(0, moved.owed - found.owed if amount > 0 else found.owed - moved.owed)
    pass_on(creditor, min(0, unpaid - abs(amount)))
    return moved


def _transfer(view: View, asset: str, debtor: str, creditor: str, amount: int, collateral: bytes) -> int:
    """Transfer as much as an account and its collateral allow, and return the shortfall."""
    debtor, creditor = present_name(view, debtor), present_name(view, creditor)
    if amount <= 0 or debtor == creditor:
        return 0
    try:
        accounts.transfer(view, asset, debtor, creditor, amount)
    except Rejected:
        return _transfer_part(view, asset, debtor, creditor, amount, collateral)
    return 0


def _transfer_part(view: View, asset: str, debtor: str, creditor: str, amount: int, collateral: bytes) -> int:
    """Pay as much as possible, first from the account and then from collateral. Return the shortfall."""
    possible = min(amount, INT64_MAX, INT64_MAX - accounts.balance(view, creditor, asset))
    free = min(possible, max(0, accounts.available(view, debtor, asset)))
    if free:
        accounts.transfer(view, asset, debtor, creditor, free)
    escrow = accounts.escrow_of(view, collateral)
    if free == possible or escrow is None:
        return amount - free
    taken = min(possible - free, escrow.amount)
    accounts.release_part(view, collateral, creditor, taken)
    return amount - free - taken
