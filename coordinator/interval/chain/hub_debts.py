"""The debts between a hub's members for all that their transfers have not paid. They never lapse.

At the end of each interval, one netting moves them to the collateral accounts, as far as each debtor has free
collateral. `hub_claims` does the rest. Each debt has its own creditor, so two regions that invent a debt between them
take nothing from a third. In a group, the number after the last member stands for the larger group.

Key                                  entry
suspension_debt/<debtor><creditor>   the debt between the regions with these numbers, in micro-units
"""

from __future__ import annotations

import hashlib
import struct
from collections import Counter
from collections.abc import Sequence

from coordinator.escrow.chain.money import money, set_sum
from coordinator.escrow.protocol.admission import exposure
from coordinator.escrow.protocol.errors import InvalidSettlement
from coordinator.escrow.protocol.hub_record import open_netting
from coordinator.escrow.protocol.renetting import collateral_account
from coordinator.escrow.protocol.types import AMOUNT_MAX, HUB, LEGS_MAX, Leg
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.statements.groups import LARGER_GROUP
from coordinator.interval.statements.topics import Interval
from coordinator.scheduling.costs import shares_micro

DEBT_KEY = b"suspension_debt/"
_PAIR = struct.Struct(">II")
_PAID_MAX = AMOUNT_MAX // (4 * LEGS_MAX)
"""The most that a region pays in one netting. It keeps the total of all regions within int64."""


def suspension_nonce(interval: Interval) -> bytes:
    """Return the nonce of the netting at the end of an interval."""
    return hashlib.sha256(b"gridaccord/v1/escrow/suspension\x00" + interval.encode()).digest()


def debts_micro(books: HubIntervals) -> dict[tuple[int, int], int]:
    """Return the unpaid debts by the numbers of debtor and creditor."""
    return {_PAIR.unpack(key[len(DEBT_KEY) :]): money(books.records, key) for key, _ in books.records.items(DEBT_KEY)}


def unpaid_micro(books: HubIntervals, number: int) -> int:
    """Return the sum that other regions still owe a region. It is negative if the region owes them."""
    return _received(debts_micro(books))[number]


def replace_debts(books: HubIntervals, before: Sequence[int], after: Sequence[int]) -> None:
    """Replace the debts of a result. Both lists have the sum that each member receives, and the same total."""
    if sum(before):  # The other side of these sums is in forgotten intervals.
        changes = _in_pairs([new - old for old, new in zip(before, after, strict=True)])
    else:
        changes = _in_pairs(after)
        changes.subtract(_in_pairs(before))
    for (debtor, creditor), amount in changes.items():
        _add(books, debtor, creditor, amount)


def collect_debts(books: HubIntervals, interval: Interval) -> None:
    """Pay all that free collateral covers. If too many settlements are still open, wait for the next interval."""
    asset = books.parameters.asset
    debts = debts_micro(books)
    payments: dict[tuple[int, int], int] = {}
    for debtor in sorted({debtor for debtor, _ in debts}):
        owed = {pair: amount for pair, amount in debts.items() if pair[0] == debtor}
        total = max(0, min(sum(owed.values()), _free_micro(books, debtor), _PAID_MAX))
        payments.update(zip(owed, shares_micro(total, [*owed.values()]), strict=True))
    sums = _received(payments).items()
    legs = sorted(Leg(HUB, _account(books, number), asset, amount) for number, amount in sums if amount)
    if legs:
        try:
            books.escrow.apply(open_netting(books.escrow, suspension_nonce(interval), tuple(legs), books.now.height))
        except InvalidSettlement:
            return
    for (debtor, creditor), amount in payments.items():
        _add(books, debtor, creditor, -amount)


def _free_micro(books: HubIntervals, number: int) -> int:
    """Return a debtor's free collateral. The hub above a group collects what the larger group owes."""
    regions = books.parameters.regions
    asset = books.parameters.asset
    if number == len(regions):
        return _PAID_MAX
    return books.escrow.limit(regions[number], asset) - exposure(books.escrow, regions[number], asset)


def _account(books: HubIntervals, number: int) -> bytes:
    regions = books.parameters.regions
    return collateral_account(regions[number]) if number < len(regions) else b"owner/" + LARGER_GROUP.encode()


def collect_debt(books: HubIntervals, nonce: bytes, debtor: str, creditor: str, amount: int) -> None:
    """Pay a part of one debt, for which a bank payment has just made room. Raises InvalidSettlement."""
    regions = books.parameters.regions
    sums = ((debtor, -amount), (creditor, amount))
    legs = sorted(Leg(HUB, collateral_account(name), books.parameters.asset, part) for name, part in sums)
    books.escrow.apply(open_netting(books.escrow, nonce, tuple(legs), books.now.height))
    _add(books, regions.index(debtor), regions.index(creditor), -amount)


def _in_pairs(received: Sequence[int]) -> Counter[tuple[int, int]]:
    """Divide each payer's sum among the receivers, in proportion to what these still lack."""
    lacking = {number: amount for number, amount in enumerate(received) if amount > 0}
    pairs = Counter[tuple[int, int]]()
    for debtor, amount in enumerate(received):
        if amount < 0:
            for creditor, share in zip(lacking, shares_micro(-amount, [*lacking.values()]), strict=True):
                pairs[debtor, creditor] = share
                lacking[creditor] -= share
    return pairs


def _received(payments: dict[tuple[int, int], int]) -> Counter[int]:
    sums = Counter[int]()
    for (debtor, creditor), amount in payments.items():
        sums[debtor] -= amount
        sums[creditor] += amount
    return sums


def _add(books: HubIntervals, debtor: int, creditor: int, amount: int) -> None:
    """Add to a debt, and set it off against the debt in the other direction."""
    forward = DEBT_KEY + _PAIR.pack(debtor, creditor)
    backward = DEBT_KEY + _PAIR.pack(creditor, debtor)
    balance = money(books.records, forward) - money(books.records, backward) + amount
    set_sum(books.records, forward, max(0, balance))
    set_sum(books.records, backward, max(0, -balance))
