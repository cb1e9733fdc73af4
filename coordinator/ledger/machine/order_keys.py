"""Idempotency keys: a chain carries out at most one transaction for each signer and key.

As with Stripe's keys, a repetition gets the first outcome, and another order under the same key is an error. Unlike
there, a refused transaction leaves its key free, because an order that waits for approvers must be sent again. A key
also never expires: Stripe keeps one for a day and banks for months, and a later repetition would pay twice. The entries
are part of the state, so they reach mirrors and snapshots, and outlast erased blocks.

Transaction  order_keys   notes the keys that the signer has used before the chain knew keys

Key                                         entry
core/order_key/<signer> 0x00 <key's hash>   UsedKey
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from coordinator.ledger.errors import InvalidTransaction
from coordinator.ledger.formats.codec import Hash, Height, Record, Size
from coordinator.ledger.formats.transaction import OrderKey, Transaction
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context, View

ORDER_KEYS = "order_keys"
USED_KEY = b"order_key/"
"""The prefix of the entries within the core module."""
DUPLICATE = "duplicate"
DUPLICATE_DETAIL = "an earlier transaction with the same key was carried out"
KEYS_PER_TRANSACTION = 1_000


@dataclass(frozen=True, slots=True)
class UsedKey(Record):
    """The transaction that was carried out under a key. `height` is 0 if only erased blocks could confirm that."""

    key: OrderKey
    transaction: Hash
    height: Height


@dataclass(frozen=True, slots=True)
class UsedKeys(Record):
    """The content of `order_keys`."""

    keys: Annotated[tuple[UsedKey, ...], Size(1, KEYS_PER_TRANSACTION)]


def entry_of(signer: str, key: OrderKey) -> bytes:
    """Return where the state has the `UsedKey`."""
    return b"core/" + USED_KEY + signer.encode() + b"\0" + key.name


def check_knows_keys(view: View, transaction: Transaction) -> None:
    """Raise InvalidTransaction if a transaction has a key too early. Older releases cannot decode such a block."""
    if transaction.key is not None and not Rule.ORDER_KEYS.applies(view):
        raise InvalidTransaction(f"a key needs protocol version {Rule.ORDER_KEYS.since}; signal that version first")


def is_duplicate(view: View, transaction: Transaction) -> bool:
    return transaction.key is not None and view.get(entry_of(transaction.signer, transaction.key)) is not None


def use_key(view: View, signer: str, used: UsedKey) -> None:
    """Note a key as used. The first note stays."""
    entry = entry_of(signer, used.key)
    if view.get(entry) is None:
        view.put(entry, used.encode())


def on_order_keys(context: Context, content: bytes) -> None:
    """Carry out `order_keys`. The notes need no check, because they only hold back the signer's own orders."""
    for used in UsedKeys.decode(content).keys:
        use_key(context.view, context.signer, used)
