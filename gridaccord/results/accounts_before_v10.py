"""Follows a hub's accounts of the intervals without a sheet. The hub deletes old ones, so each block is read."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field

from coordinator.interval.chain.before_v10.accounts import accounts_around
from coordinator.interval.chain.before_v10.matching import Stake
from coordinator.interval.chain.exchange_before_v10 import EXCHANGE_EVENT, AmountsDue
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.statements.shipments import Shipment
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.versions import Rule
from gridaccord.audit.ledger_blocks import LedgerBlock


@dataclass
class Accounts:
    """The hub's accounts for the energy that flowed beyond what a coupling paid for."""

    stakes: dict[Interval, tuple[Stake, ...]] = field(default_factory=dict)
    """The last state of each account for which a region has stated a sum."""
    deviations_from_s: int | None = None
    """The start of the first interval whose deviations the hub settles."""
    billed: set[Interval] = field(default_factory=set)
    """The intervals for which a region has stated a sum."""

    def follow(
        self,
        books: HubIntervals,
        entry: LedgerBlock,
        ended: Iterable[Interval],
        arrived: Iterable[tuple[str, Shipment]],
    ) -> None:
        """Read the state after a block, given the intervals that it has ended, and the shipments that it has taken."""
        changed = {one.interval for _, one in arrived if one.cargo.is_of_bill and not books.has_sheet(one.interval)}
        self.billed |= changed
        changed.update(interval for interval in ended if not books.has_sheet(interval))
        events = (event for receipt in entry.receipts for event in receipt.events)
        changed.update(AmountsDue.decode(event.payload).interval for event in events if event.kind == EXCHANGE_EVENT)
        while changed:
            accounts = accounts_around(books, changed.pop())
            changed -= accounts.keys()
            self.stakes |= {
                interval: account.stakes for interval, account in accounts.items() if interval in self.billed
            }
        if self.deviations_from_s is None and Rule.DEVIATIONS.applies(books.context.view):
            self.deviations_from_s = books.first_open_s
