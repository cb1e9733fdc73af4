"""Shows a chain's debts and free money in the node's status and metrics, and words the warnings about them.

Any member may read alerts and metrics, but a region's accounts are private. So neither names another owner.
"""

from __future__ import annotations

from collections.abc import Iterator
from weakref import WeakKeyDictionary

from coordinator.escrow.chain.handlers import ESCROW_HUB, ESCROW_REGION
from coordinator.escrow.protocol.types import NEUTRAL
from coordinator.extensions.treasury.cover import (
    NOTICE_DAYS,
    AccountCover,
    account_covers,
    expected_spending_micro,
    region_covers,
)
from coordinator.extensions.treasury.surplus import surplus_micro
from coordinator.interval.chain.hub import INTERVAL_HUB
from coordinator.interval.chain.hub_debts import DEBT_KEY
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.recovery import RECOVERY
from coordinator.interval.chain.region.suspension import open_micro
from coordinator.ledger.formats.codec import INT64_MAX
from coordinator.ledger.formats.records import ACCOUNT
from coordinator.ledger.machine.accounts import OWED
from coordinator.ledger.machine.genesis import Genesis
from coordinator.ledger.machine.view import View
from coordinator.market.offers import MICRO
from coordinator.node.cross_chain.following import FollowedChain
from coordinator.node.hosting.host import ChainHost
from coordinator.node.setup.metrics import NodeMetrics
from gridaccord_base.grouping import grouped
from protos.gridaccord.v1 import service_pb2 as pb
from topology.series import SECONDS_PER_HOUR

_SOURCES = (ESCROW_HUB.prefix, INTERVAL_HUB.prefix + DEBT_KEY, RECOVERY.prefix, ACCOUNT, OWED)
_SHORT_ACCOUNTS_MAX = 20
_RECORD = "let the payee run `gridaccord bank record`"
_REFILL_NEUTRAL = "collect the debts that `gridaccord status` shows, or let the issuer raise its `credit_limit`"


class Money:
    """The money on a chain in one state. Spending is estimated once in each hour of the market, since that is slow."""

    def __init__(self, genesis: Genesis, view: View, earlier: Money | None) -> None:
        self.chain = genesis.name
        self._sources = [view.tree.part(prefix) for prefix in _SOURCES]
        self.surplus_micro = surplus_micro(view)
        self.unsettled_micro = open_micro(RegionIntervals.of(view))
        self.regions = region_covers(view) if genesis.has_module(ESCROW_HUB.name) else []
        topic = RegionIntervals.of(view).scheduled_topic
        self._hour: int = 0 if topic is None else topic.interval.start_s // SECONDS_PER_HOUR
        estimate = earlier._spending_micro if earlier and earlier._hour == self._hour else None
        self._spending_micro: dict[str, int] = estimate or expected_spending_micro(view)
        covers = account_covers(view, self._spending_micro) if genesis.has_module(ESCROW_REGION.name) else []
        self.debtors = sorted((cover for cover in covers if cover.debt), key=lambda cover: -cover.debt)
        self.low = [cover for cover in covers if cover.is_low and not cover.debt]
        self._by_owner = grouped((cover.owner, cover) for cover in covers)

    def is_current(self, view: View) -> bool:
        """Return whether a later state has the same money."""
        is_same = all(view.tree.part(key) is part for key, part in zip(_SOURCES, self._sources, strict=True))
        return is_same and open_micro(RegionIntervals.of(view)) == self.unsettled_micro

    def warnings(self) -> Iterator[tuple[str, str, str]]:
        """Yield the kind, text and subject of each alert."""
        for cover in (cover for cover in self.regions if cover.is_low):
            left = f"{max(0, cover.limit - cover.debt) / MICRO:,.2f} {cover.asset}"
            problem = f"region {cover.region} has {left} left under its limit of {cover.limit / MICRO:,.2f}"
            if cover.needed:
                effect = "is not coupled without" if cover.is_used_up else "each coupling needs"
                problem += f", and {effect} {cover.needed / MICRO:,.2f}"
            remedy = "raise the limit with `gridaccord signal HOME region` on the hub"
            if cover.debt > 0:
                remedy = f"pay what `gridaccord bank statement` lists and {_RECORD}, or {remedy}"
            yield "collateral_used_up" if cover.is_used_up else "collateral_low", f"{problem}: {remedy}", cover.region
        remedy = f"find the owners in `gridaccord status`, ask them to pay the region at the bank, and {_RECORD}"
        for kind, covers, problem in (
            ("unpaid_bills", self.debtors, "unpaid bills"),
            ("funds_low", self.low, f"money for less than {NOTICE_DAYS} days"),
        ):
            owners = sum(cover.owner != NEUTRAL.decode() for cover in covers)
            if owners < len(covers):
                subject = f"the neutral account of {self.chain}"
                yield kind, f"{subject} is short of money: {_REFILL_NEUTRAL}", subject
            if owners:
                count = f"{owners:,} accounts" if owners > 1 else "an account"
                yield kind, f"chain {self.chain} has {count} with {problem}: {remedy}", self.chain

    def fill_regions(self, status: pb.ChainStatus) -> None:
        """Add the members of a hub to its status."""
        for cover in self.regions:
            status.collateral.add(
                region=cover.region,
                asset=cover.asset,
                limit_micro=cover.limit,
                debt_micro=min(cover.debt, INT64_MAX),
                reserved_micro=min(cover.reserved, INT64_MAX),
                free_micro=min(cover.free, INT64_MAX),
                low=cover.is_low,
            )

    def fill_accounts(self, status: pb.ChainStatus, *organizations: str) -> None:
        """Add the organizations' accounts, the neutral account, and the first of those that are short of money."""
        short = [*self.debtors, *self.low]
        listed = dict.fromkeys((*self._usual_accounts(*organizations), *short[:_SHORT_ACCOUNTS_MAX]))
        status.surplus_micro = self.surplus_micro
        status.unsettled_micro = max(-INT64_MAX, min(self.unsettled_micro, INT64_MAX))
        status.more_short_accounts = sum(cover not in listed for cover in short)
        for cover in listed:
            status.accounts.add(
                owner=cover.owner,
                asset=cover.asset,
                balance_micro=cover.balance,
                debt_micro=min(cover.debt, INT64_MAX),
                free_micro=min(cover.free, INT64_MAX),
                low=cover.is_low or cover.debt > 0,
            )

    def show(self, metrics: NodeMetrics, organization: str) -> None:
        """Set the chain's metrics."""
        for region in self.regions:
            labels = (self.chain, region.region, region.asset)
            metrics.region_debt.labels(*labels).set(region.debt / MICRO)
            metrics.region_limit.labels(*labels).set(region.limit / MICRO)
            metrics.free_collateral.labels(*labels).set(region.free / MICRO)
        for account in self._usual_accounts(organization):
            metrics.free_money.labels(self.chain, account.owner, account.asset).set(account.free / MICRO)
        if self._by_owner:
            metrics.unpaid_bills.labels(self.chain).set(sum(cover.debt for cover in self.debtors) / MICRO)
            metrics.surplus.labels(self.chain).set(self.surplus_micro / MICRO)

    def _usual_accounts(self, *organizations: str) -> list[AccountCover]:
        neutral = self._by_owner.get(NEUTRAL.decode(), [])
        # The state has no entry for an empty account.
        empty = (AccountCover(name, cover.asset, 0, 0, 0, 0) for name in organizations for cover in neutral)
        stored = (cover for name in organizations for cover in self._by_owner.get(name, ()))
        own = {(cover.owner, cover.asset): cover for cover in (*empty, *stored)}
        return [*own.values(), *neutral]


_latest: WeakKeyDictionary[ChainHost | FollowedChain, Money] = WeakKeyDictionary()


def money_of(chain: ChainHost | FollowedChain) -> Money:
    """Return the money in a chain's durable state. It is computed again only after money has moved."""
    money = _latest.get(chain)
    if money is None or not money.is_current(chain.durable_state.view):
        _latest[chain] = Money(chain.genesis, chain.durable_state.view, money)
    return _latest[chain]
