"""Debts and free money, and whether a limit is near. Status, metrics, alerts and the operator's page all read these."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass

from coordinator.escrow.protocol.admission import exposure
from coordinator.escrow.protocol.types import HUB, NEUTRAL
from coordinator.extensions.treasury.balances import direct_debts_micro
from coordinator.extensions.treasury.surplus import recent_bills
from coordinator.interval.chain import exchange_before_v10
from coordinator.interval.chain.hub import INTERVAL_HUB
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import INTERVAL_REGION, RegionIntervals
from coordinator.interval.chain.region.sealing import cover_micro
from coordinator.ledger.formats.records import ACCOUNT, account_owner
from coordinator.ledger.machine import accounts
from coordinator.ledger.machine.registry import present_name
from coordinator.ledger.machine.view import View

NOTICE_DAYS = 3
"""An owner is warned this long before its money runs out, so that a bank transfer can arrive after a weekend."""
_DAY_S = 86_400
_BILLS_MAX = 2_000


@dataclass(frozen=True, slots=True)
class RegionCover:
    """A member of a hub, in micro-units. `debt` is negative for a creditor. Each coupling reserves `needed`.

    With suspended intervals, the debt can exceed the limit. A creditor's claim counts only once it is covered.
    The two warnings ignore `reserved`, so that they do not come and go with each interval.
    """

    region: str
    asset: str
    limit: int
    debt: int
    reserved: int
    needed: int

    @property
    def free(self) -> int:
        return max(0, self.limit - self.debt - self.reserved)

    @property
    def is_used_up(self) -> bool:
        """Whether the region can no longer be coupled, or pay."""
        return self.limit - self.debt < max(1, self.needed)

    @property
    def is_low(self) -> bool:
        """Whether half of the usable limit is gone, or one more interval could use it up."""
        usable = self.limit - self.needed
        return 2 * self.debt >= usable or self.debt + self.needed > usable


@dataclass(frozen=True, slots=True)
class AccountCover:
    """An account in a region, in micro-units. `debt` is the sum of its unpaid bills. It should have `needed` free."""

    owner: str
    asset: str
    balance: int
    credit_limit: int
    debt: int
    needed: int

    @property
    def free(self) -> int:
        return max(0, self.balance + self.credit_limit - self.debt)

    @property
    def is_low(self) -> bool:
        return self.free < self.needed


def region_covers(view: View) -> list[RegionCover]:
    """Return the cover of each member of a hub, in each asset."""
    market = HubIntervals.of(view)
    books = market.escrow
    needed: dict[tuple[str, str], int] = {}
    if any(view.items(INTERVAL_HUB.prefix)):
        for number in market.members(market.first_open_s):
            region = market.parameters.regions[number]
            if books.region(region) is not None:
                needed[region, market.parameters.asset] = market.collateral_of(number) + exchange_before_v10.collateral(
                    market
                )
    direct = Counter[tuple[str, str]]()
    for (debtor, _, asset), amount in direct_debts_micro(view).items():
        direct[debtor, asset] += amount
    covers = []
    for region, asset in sorted({*books.limits(), *books.positions(), *needed}):
        if region != HUB:
            position = books.position(region, asset)
            debt = direct[region, asset] - position
            reserved = exposure(books, region, asset) + position
            limit = books.limit(region, asset)
            covers.append(RegionCover(region, asset, limit, debt, reserved, needed.get((region, asset), 0)))
    return covers


def account_covers(view: View, spending_micro: Mapping[str, int]) -> list[AccountCover]:
    """Return the cover of each account in a region, given the `expected_spending_micro` of its owners.

    The neutral account's debt is what it has failed to pay owners.
    """
    debts = Counter[tuple[str, str]]()
    for (owner, asset), amount in accounts.open_bills(view).items():
        debts[owner if amount < 0 else NEUTRAL.decode(), asset] += abs(amount)
    needed = _needed_micro(view, spending_micro) if any(view.items(INTERVAL_REGION.prefix)) else {}
    covers = []
    for key in sorted({*(account_owner(key) for key, _ in view.items(ACCOUNT)), *debts, *needed}):
        account = accounts.account(view, *key)
        covers.append(AccountCover(*key, account.balance, account.credit_limit, debts[key], needed.get(key, 0)))
    return covers


def expected_spending_micro(view: View) -> dict[str, int]:
    """Return what each paying owner spends in `NOTICE_DAYS` like the last one. This reads a day of bills."""
    bills = recent_bills(RegionIntervals.of(view), _DAY_S, _BILLS_MAX)
    spent = Counter[str]()
    for positions in bills.values():
        for position in positions:
            spent[present_name(view, position.payer)] -= position.credited
    billed_s = sum(interval.duration_s for interval in bills)
    return {owner: amount * NOTICE_DAYS * _DAY_S // billed_s for owner, amount in (+spent).items()}


def _needed_micro(view: View, spending_micro: Mapping[str, int]) -> dict[tuple[str, str], int]:
    """Return what each paying owner needs for its bills, and to go on sealing offers."""
    books = RegionIntervals.of(view)
    asset = books.parameters.asset
    needed = {(owner, asset): amount + cover_micro(books, owner) for owner, amount in spending_micro.items()}
    needed[NEUTRAL.decode(), asset] = accounts.account(view, NEUTRAL.decode(), asset).credit_limit // 4
    return needed
