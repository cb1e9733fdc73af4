"""Checks the money of bidding feeders: their accounts in their parents, and the payments that pass between chains."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator

from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.feeder_accounts import mismatch_micro
from coordinator.interval.chain.region.feeder_books import PARENT_ACCOUNT, Mail, feeder_mail, parent_mail
from coordinator.interval.statements.shipments import Cargo, Shipment
from coordinator.interval.statements.topics import Interval
from gridaccord.results.collect import RunRecord
from gridaccord.results.region_history import RegionHistory
from gridaccord.verification.bill_rules import credit_micro
from gridaccord.verification.region_money import MICRO_UNITS
from gridaccord.verification.verdict import Check
from gridaccord_base.grouping import grouped
from topology.grid import feeder_resource

_Payment = tuple[str, str, str, int, Interval]
"""A payment keeps these on its whole way: the sender's address, the payer, the party, the amount and the interval."""


class FeederMoneyChecks:
    """The checks between the chains of one run. Each feeder's own bills have been checked like those of any region."""

    def __init__(self, record: RunRecord) -> None:
        self._record = record
        self._unchecked = Counter[str]()
        self.accounts = Check("feeder_accounts", 0.0, MICRO_UNITS)
        self.payments = Check("feeder_payments", 0.0, MICRO_UNITS)

    @property
    def checks(self) -> tuple[Check, ...]:
        """The checks that had something to check."""
        return tuple(check for check in (self.accounts, self.payments) if check.checked)

    @property
    def unchecked(self) -> list[str]:
        return [f"{what} ({count:,})" for what, count in self._unchecked.items() if count]

    def run(self) -> None:
        record = self._record
        histories = {region.name: region for region in record.histories}
        below = grouped((feeder.parent, feeder.history) for feeder in record.feeders)
        for parent in (region for region in record.histories if region.name in below):
            credited = _credited_micro(parent)
            for feeder in below[parent.name]:
                self._account(parent, feeder, credited.get(feeder_resource(feeder.name), {}))
        for region in (region for region in record.histories if region.feeder_gaps):
            self._passes_all_on(region)
        self._payments_keep_their_amounts(histories)

    def _account(self, parent: RegionHistory, feeder: RegionHistory, credited: dict[Interval, int]) -> None:
        """Check that the feeder has booked the parent's bills, and that the two accounts for each other cancel."""
        books = RegionIntervals.of(parent.view), RegionIntervals.of(feeder.view)
        down = feeder_mail(books[0], feeder.name)
        up = parent_mail(books[1])
        if down.channel.is_outdated(up.channel) or up.channel.is_outdated(down.channel) or feeder.mail.mismatch_micro:
            self._unchecked["the account of a feeder whose ledger and its parent's are of different times"] += 1
            return
        self.accounts.add_deviation(abs(mismatch_micro(*books)), None, feeder.name, f"account in {parent.name}")
        billed = Counter(feeder.mail.billed_micro())
        for shipment in _under_way(down, up):
            if shipment.cause and not shipment.cause.reason:
                billed[shipment.interval] += shipment.amount
        for interval in sorted(billed.keys() | credited.keys()):
            miss = abs(billed[interval] - credited.get(interval, 0))
            self.accounts.add_deviation(miss, interval, feeder.name, f"bill of {parent.name}")
        travelling = (*_under_way(down, up), *_under_way(up, down))
        count = sum(shipment.cargo in (Cargo.MONEY, Cargo.DEBIT) for shipment in travelling)
        self._unchecked["a payment between a feeder and its parent that is still under way"] += count

    def _passes_all_on(self, region: RegionHistory) -> None:
        """Check that a neutral account has kept nothing of the payments, besides what it has sent to the hub."""
        kept_micro = region.mail.remitted_micro
        if not region.feeder_gaps.parent:
            channel = RegionIntervals.of(region.view).shipments
            sent = [shipment for sender, shipment in self._record.hub.shipments.sent if sender == region.name]
            if not channel.counts.confirmed <= len(sent) <= channel.counts.sent:
                self._unchecked["the payments of a region whose ledger and its hub's are of different times"] += 1
                return
            waiting = (*channel.queued(len(sent)), *channel.held.queued(0))
            kept_micro += _money_micro(region.delivered) - _money_micro((*sent, *waiting))
        missing_micro = abs(kept_micro) + region.mail.unclaimed_micro
        self.payments.add_deviation(missing_micro, None, region.name, "payments that pass its neutral account")

    def _payments_keep_their_amounts(self, histories: dict[str, RegionHistory]) -> None:
        """Check that each payment out of a feeder reaches the later chains on its way unchanged, and at most once."""
        addresses = self._record.addresses
        departed = Counter[_Payment]()
        sightings: list[tuple[str, Counter[_Payment]]] = []
        known = set()
        for feeder in self._record.feeders:
            if (address := addresses.get(feeder.name)) is None:
                continue
            known.add(address)
            upwards = histories[feeder.parent].mail.money_from(feeder.name)
            departed.update(_payments((address, shipment) for shipment in upwards if not shipment.route.origin))
            downwards = feeder.history.mail.money_from(PARENT_ACCOUNT)
            sightings.append((feeder.parent, _payments((address, shipment) for shipment in upwards)))
            sightings.append((feeder.name, _payments((shipment.region, shipment) for shipment in downwards)))
        sightings.append(("", _payments(self._record.hub.shipments.sent)))
        for region, payments in sightings:
            for payment, count in payments.items():
                sender, payer, party, _, interval = payment
                if sender in known:
                    problem = f"{sender} has not sent this amount"
                    element = f"payment of {payer or party}"
                    self.payments.add_condition(count <= departed[payment], interval, region, element, problem)


def _credited_micro(parent: RegionHistory) -> dict[str, dict[Interval, int]]:
    """Return the credit of each feeder's resource by the latest version of its bills."""
    credited: dict[str, dict[Interval, int]] = {}
    for bill in parent.bills:
        spread = parent.schedules[bill.interval].imbalance_spread
        for row in (row for row in bill.rows if row.resource in parent.feeder_rows):
            plan = parent.feeder_rows[row.resource][bill.interval]
            amount = credit_micro(plan.power_w, row.energy_wh, bill.interval.duration_s, plan.price, spread)
            credited.setdefault(row.resource, {})[bill.interval] = amount
    return credited


def _under_way(sender: Mail, receiver: Mail) -> Iterator[Shipment]:
    return sender.channel.queued(receiver.channel.counts.received)


def _money_micro(shipments: Iterable[Shipment]) -> int:
    return sum(shipment.amount for shipment in shipments if shipment.cargo is Cargo.MONEY)


def _payments(shipments: Iterable[tuple[str, Shipment]]) -> Counter[_Payment]:
    """Count the payments that have not turned back. Each shipment comes with the address before its `origin`."""
    return Counter(
        ("/".join((first, *one.route.origin)), one.route.payer, one.party, one.amount, one.interval)
        for first, one in shipments
        if one.cargo is Cargo.MONEY and not one.route.returns
    )
