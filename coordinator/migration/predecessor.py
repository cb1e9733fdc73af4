"""The section `predecessor` of a genesis document: the chain that this one continues, and what it takes over.

"predecessor": {
 "chain_id": "<hex>", "height": 492, "tip": "<hex>",         # the last block of the earlier chain
 "accounts": [{"owner": "bravo", "asset": "EUR", "balance": -5, "credit_limit": 9}],       # micro-units
 "amounts": [{"book": "interval_region/owed/", "name": "bravo", "asset": "EUR", "amount": -7}],
 "entries": [{"key": "<hex>", "value": "<hex>"}]}            # other entries of the state, such as retired keys
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from coordinator.escrow.chain.money import money_key
from coordinator.ledger.errors import GenesisError
from coordinator.ledger.formats.codec import INT64_MIN
from coordinator.ledger.formats.records import Account, Asset
from coordinator.ledger.formats.state_tree import KEY_MAX, VALUE_MAX
from coordinator.ledger.machine.accounts import asset_of
from coordinator.ledger.machine.genesis_section import hash_of, number_of, objects_of, text_of
from coordinator.ledger.machine.state import Module
from coordinator.ledger.machine.view import Context, View

NAME = "predecessor"
POSITIONS, HUB_ACCOUNTS, CLAIMS = "escrow_hub/position/", "escrow_hub/account/", "escrow_hub/claim/"
BOOKS = (POSITIONS, HUB_ACCOUNTS, CLAIMS, "escrow_region/suspense/", "interval_region/owed/")
"""The prefixes of the debts and credits that the state keeps outside accounts."""


def _genesis(context: Context, section: Mapping[str, object]) -> None:
    view = context.view
    for name in ("chain_id", "tip"):
        context.records.put(name.encode(), hash_of(section.get(name), name, NAME))
    for entry in objects_of(section, "accounts", NAME, "owner, asset, balance and credit_limit"):
        _open_account(view, entry)
    for entry in objects_of(section, "amounts", NAME, "book, name, asset and amount"):
        book, name, asset = (text_of(entry, key, NAME) for key in ("book", "name", "asset"))
        if book not in BOOKS:
            raise GenesisError(f"{NAME}: there is no book {book}")
        amount = number_of(entry, "amount", NAME, least=INT64_MIN)
        _put(view, money_key(book.encode(), name.encode(), asset), amount.to_bytes(8, "big", signed=True))
    for entry in objects_of(section, "entries", NAME, "key and value"):
        try:
            key, value = (bytes.fromhex(str(entry.get(part))) for part in ("key", "value"))
        except ValueError:
            raise GenesisError(f"{NAME}: the key and the value of each entry must be hexadecimal") from None
        _put(view, key, value)


def _open_account(view: View, entry: Mapping[str, object]) -> None:
    """Open an account. Its balance counts as minted, or as burned if it is negative, so that the books add up."""
    owner, name = text_of(entry, "owner", NAME), text_of(entry, "asset", NAME)
    balance, asset = number_of(entry, "balance", NAME, least=INT64_MIN), asset_of(view, name)
    _put(view, Account.key(owner, name), Account(balance, number_of(entry, "credit_limit", NAME, least=0)).encode())
    totals = replace(asset, minted=asset.minted + max(balance, 0), burned=asset.burned + max(-balance, 0))
    view.put(Asset.key(name), totals.encode())


def _put(view: View, key: bytes, value: bytes) -> None:
    if len(key) > KEY_MAX or len(value) > VALUE_MAX:
        raise GenesisError(f"{NAME}: the entry {key[:40]!r} is too large")
    view.put(key, value)


PREDECESSOR = Module(NAME, {}, genesis=_genesis)
"""It must come after the modules whose entries it writes."""
