"""The balances that are settled at a bank, and their daily closing.

The parties on a hub are its members and its own accounts, such as those of link owners. The parties in a region are the
owners of accounts. The first block of each UTC day states their balances in events, so that a statement for a past
period needs no replay, and the state does not grow.

Event: `closing`, with a part of the balances
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass

from coordinator.escrow.chain.books import HubLedger
from coordinator.escrow.chain.handlers import ESCROW_HUB, ESCROW_REGION
from coordinator.escrow.protocol.renetting import collateral_owner
from coordinator.escrow.protocol.types import HUB, NEUTRAL
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_debts import debts_micro
from coordinator.ledger.formats.codec import Int128, Record
from coordinator.ledger.formats.records import ACCOUNT, ESCROW, Account, Escrow, account_owner
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.suspense import SUSPENSE
from coordinator.ledger.machine.view import Context, View, reading_context

NAME = "treasury"
PREFIX = NAME.encode() + b"/"
CLOSING_EVENT = "closing"
DAY_MS = 86_400_000
HUB_ACCOUNT = ":"
"""As a party, one of a hub's own accounts has this mark before its name."""
NOT_OWNERS = (NEUTRAL.decode(), accounts.ROUNDING_OWNER, accounts.QUORUM, SUSPENSE)
BALANCES_MAX = 100_000
"""A chain with more balances makes no closing, because they might not fit into a receipt."""
_BALANCES_PER_EVENT = 200


@dataclass(frozen=True, slots=True)
class Closing(Record):
    """The event `closing`. It has a part of `balances_micro`, and a part of `direct_debts_micro`."""

    rows: tuple[tuple[str, str, Int128], ...]
    direct_debts: tuple[tuple[str, str, str, Int128], ...]


def is_hub(view: View) -> bool:
    return any(view.items(ESCROW_HUB.prefix))


def is_region(view: View) -> bool:
    return any(view.items(ESCROW_REGION.prefix))


def balances_micro(view: View) -> Counter[tuple[str, str]]:
    """Return the balances by party and asset. That of an owner includes its escrows and unpaid bills."""
    return _on_hub(view) if is_hub(view) else _in_region(view)


def direct_debts_micro(view: View) -> Counter[tuple[str, str, str]]:
    """Return the debts between regions that no collateral covers yet, by debtor, creditor and asset.

    They are not part of the balances. Netting them would pass the risk of such a debt on to other regions.
    """
    books = HubIntervals.of(view)
    debts = Counter[tuple[str, str, str]]()
    for (debtor, creditor), amount in debts_micro(books).items():
        parameters = books.parameters
        if max(debtor, creditor) < len(parameters.regions):  # A debt with a larger group is paid on the hub above.
            debts[parameters.regions[debtor], parameters.regions[creditor], parameters.asset] = amount
    return debts


def _on_hub(view: View) -> Counter[tuple[str, str]]:
    books = HubLedger(reading_context(view).of_module(ESCROW_HUB.prefix))
    balances = Counter({key: amount for key, amount in books.positions().items() if key[0] != HUB})
    for (name, asset), amount in books.own_accounts().items():
        if collateral_owner(name.encode()) is None:  # A region's position includes its collateral account.
            balances[HUB_ACCOUNT + name, asset] = amount
    return balances


def _in_region(view: View) -> Counter[tuple[str, str]]:
    balances = Counter(accounts.open_bills(view))
    for key, value in view.items(ACCOUNT):
        balances[account_owner(key)] += Account.decode(value).balance
    for _, value in view.items(ESCROW):
        escrow = Escrow.decode(value)
        balances[escrow.owner, escrow.asset] += escrow.amount
    return Counter({key: amount for key, amount in balances.items() if amount and key[0] not in NOT_OWNERS})


def close_day(context: Context) -> None:
    """State all balances, if this block is the first of a day."""
    block = context.block
    is_new_day = block.height > 1 and block.time_ms // DAY_MS > block.parent_time_ms // DAY_MS
    if not is_new_day or not (is_hub(context.view) or is_region(context.view)):
        return
    rows = sorted((party, asset, amount) for (party, asset), amount in balances_micro(context.view).items())
    debts = sorted((*key, amount) for key, amount in direct_debts_micro(context.view).items())
    if len(rows) + len(debts) <= BALANCES_MAX:
        for first in range(0, max(1, len(rows), len(debts)), _BALANCES_PER_EVENT):
            part = slice(first, first + _BALANCES_PER_EVENT)
            context.emit(CLOSING_EVENT, Closing(tuple(rows[part]), tuple(debts[part])).encode())
