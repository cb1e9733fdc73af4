"""Money: accounts, escrows, minting and burning.

Amounts and balances are int64 micro-units of an asset. A change that would overflow a balance is rejected. The totals
of minted and burned money have 128 bits, so even a sum of 2^64 amounts cannot overflow them.

Each function here either completes or raises Rejected before it writes anything. After each call, and for each
asset of a chain, accounts + escrows = minted - burned. The rounding account is an ordinary account, except that its
balance may fall below zero without limit.
"""

from __future__ import annotations

from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import INT64_MAX, INT64_MIN
from coordinator.ledger.formats.records import Account, Asset, Escrow, checked_asset
from coordinator.ledger.machine.registry import QUORUM as QUORUM
from coordinator.ledger.machine.registry import ROUNDING_OWNER as ROUNDING_OWNER
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import View

OWED = b"interval_region/owed/"
"""The prefix under which a market keeps its open bills. From protocol version 4 on, no debit takes the money that an
owner needs for them, whichever module makes it."""


def account(view: View, owner: str, asset: str) -> Account:
    """Return an account. An account that was never used is empty."""
    return view.find(Account.key(owner, asset), Account) or Account()


def balance(view: View, owner: str, asset: str) -> int:
    """Return the balance in micro-units."""
    return account(view, owner, asset).balance


def available(view: View, owner: str, asset: str) -> int:
    """Return the balance plus the credit limit, less `withheld`, in micro-units. The owner can spend this much."""
    found = account(view, owner, asset)
    return found.balance + found.credit_limit - withheld(view, owner, asset)


def open_bill(view: View, owner: str, asset: str) -> int:
    """Return what the market still owes an owner, in micro-units. It is negative if the owner is in debt."""
    return int.from_bytes(view.get(OWED + owner.encode() + b"\0" + asset.encode()) or b"", signed=True)


def withheld(view: View, owner: str, asset: str) -> int:
    """Return how much an owner must keep for its unpaid bills, in micro-units."""
    debt = -open_bill(view, owner, asset)
    return debt if debt > 0 and Rule.DEBTS_FIRST.applies(view) else 0


def after_bills(view: View, owner: str, asset: str) -> int:
    """Return how much an owner could spend after paying its bills, under any protocol version."""
    entry = account(view, owner, asset)
    return entry.balance + entry.credit_limit + min(0, open_bill(view, owner, asset))


def open_bills(view: View) -> dict[tuple[str, str], int]:
    """Return each `open_bill` that is not zero, by owner and asset."""
    owed = {}
    for key, value in view.items(OWED):
        owner, _, asset = key.removeprefix(OWED).decode().rpartition("\0")
        owed[owner, asset] = int.from_bytes(value, signed=True)
    return owed


def asset_of(view: View, name: str) -> Asset:
    """Return an asset of this chain. Raises Rejected if there is none with this name."""
    found = view.find(Asset.key(checked_asset(name)), Asset)
    if found is None:
        raise Rejected("unknown_asset", f"this chain has no asset {name}; use an asset from the genesis document")
    return found


def escrow_of(view: View, escrow_id: bytes) -> Escrow | None:
    """Return an escrow, or None."""
    return view.find(Escrow.key(escrow_id), Escrow)


def transfer(view: View, asset: str, payer: str, payee: str, amount: int) -> None:
    """Move money between two owners."""
    _positive(amount)
    asset_of(view, asset)
    if payer == payee:
        raise Rejected("same_account", f"{payer} cannot pay itself; name another owner")
    paid = _debited(view, payer, asset, amount)
    received = _credited(view, payee, asset, amount)
    _store(view, payer, asset, paid)
    _store(view, payee, asset, received)


def mint(view: View, asset: str, owner: str, amount: int) -> None:
    """Create money for an owner, either as a new issue or to match money burned on another chain."""
    _positive(amount)
    record = asset_of(view, asset)
    received = _credited(view, owner, asset, amount)
    view.put(Asset.key(asset), Asset(record.issuer, record.minted + amount, record.burned).encode())
    _store(view, owner, asset, received)


def burn(view: View, asset: str, owner: str, amount: int) -> None:
    """Remove some of an owner's money from the chain."""
    _positive(amount)
    record = asset_of(view, asset)
    paid = _debited(view, owner, asset, amount)
    _count_burned(view, asset, record, amount)
    _store(view, owner, asset, paid)


def lock(view: View, escrow_id: bytes, asset: str, owner: str, amount: int) -> None:
    """Move money into escrow under a new id."""
    _positive(amount)
    asset_of(view, asset)
    if escrow_of(view, escrow_id) is not None:
        raise Rejected("escrow_exists", f"there is an escrow {escrow_id.hex()} already; use another id")
    paid = _debited(view, owner, asset, amount)
    _store(view, owner, asset, paid)
    view.put(Escrow.key(escrow_id), Escrow(owner, asset, amount).encode())


def refund(view: View, escrow_id: bytes) -> Escrow:
    """Pay an escrow back to its owner."""
    escrow = _existing(view, escrow_id)
    return release(view, escrow_id, escrow.owner)


def release(view: View, escrow_id: bytes, payee: str) -> Escrow:
    """Pay the money in an escrow to `payee`, who need not be its owner."""
    escrow = _existing(view, escrow_id)
    received = _credited(view, payee, escrow.asset, escrow.amount)
    view.delete(Escrow.key(escrow_id))
    _store(view, payee, escrow.asset, received)
    return escrow


def release_part(view: View, escrow_id: bytes, payee: str, amount: int) -> None:
    """Pay some or all of an escrow to `payee`. The rest stays locked."""
    escrow = _existing(view, escrow_id)
    if not 0 < amount <= escrow.amount:
        raise Rejected("bad_amount", f"the amount is {amount}; it must be from 1 to {escrow.amount}")
    _store(view, payee, escrow.asset, _credited(view, payee, escrow.asset, amount))
    if amount == escrow.amount:
        view.delete(Escrow.key(escrow_id))
    else:
        view.put(Escrow.key(escrow_id), Escrow(escrow.owner, escrow.asset, escrow.amount - amount).encode())


def burn_escrow(view: View, escrow_id: bytes) -> Escrow:
    """Remove an escrow from the chain, because the money is paid out on another chain."""
    escrow = _existing(view, escrow_id)
    _count_burned(view, escrow.asset, asset_of(view, escrow.asset), escrow.amount)
    view.delete(Escrow.key(escrow_id))
    return escrow


def set_credit_limit(view: View, asset: str, owner: str, limit: int) -> None:
    """Set how far an account may fall below zero. Raises Rejected if the account already owes more."""
    asset_of(view, asset)
    if not 0 <= limit <= INT64_MAX:
        raise Rejected("bad_amount", f"the credit limit is {limit}; it must be 0 or more and fit int64")
    changed = Account(balance(view, owner, asset), limit)
    _check_limit(changed, owner)
    _store(view, owner, asset, changed)


def _existing(view: View, escrow_id: bytes) -> Escrow:
    escrow = escrow_of(view, escrow_id)
    if escrow is None:
        raise Rejected("no_escrow", f"there is no escrow {escrow_id.hex()}")
    return escrow


def _positive(amount: int) -> None:
    if not 0 < amount <= INT64_MAX:
        raise Rejected("bad_amount", f"the amount is {amount}; it must be positive and fit int64")


def _sum(left: int, right: int, name: str) -> int:
    total = left + right
    if not INT64_MIN <= total <= INT64_MAX:
        raise Rejected("overflow", f"{name} would be {total}, which does not fit int64")
    return total


def _changed(view: View, owner: str, asset: str, amount: int) -> Account:
    before = account(view, owner, asset)
    return Account(_sum(before.balance, amount, f"the balance of {owner}"), before.credit_limit)


def _debited(view: View, owner: str, asset: str, amount: int) -> Account:
    after = _changed(view, owner, asset, -amount)
    if (debt := withheld(view, owner, asset)) and after.balance + after.credit_limit < debt:
        raise Rejected("insufficient_balance", f"{owner} must first pay {debt} micro-units of unpaid bills")
    _check_limit(after, owner)
    return after


def _credited(view: View, owner: str, asset: str, amount: int) -> Account:
    return _changed(view, owner, asset, amount)


def _check_limit(after: Account, owner: str) -> None:
    if owner != ROUNDING_OWNER and after.balance < -after.credit_limit:
        missing = -after.credit_limit - after.balance
        raise Rejected("insufficient_balance", f"{owner} lacks {missing} micro-units")


def _count_burned(view: View, asset: str, record: Asset, amount: int) -> None:
    view.put(Asset.key(asset), Asset(record.issuer, record.minted, record.burned + amount).encode())


def _store(view: View, owner: str, asset: str, changed: Account) -> None:
    key = Account.key(owner, asset)
    if changed == Account():
        view.delete(key)
    else:
        view.put(key, changed.encode())
