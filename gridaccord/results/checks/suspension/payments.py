"""Recomputes the payments between regions for suspended intervals, in fractions, by the documented rules."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping
from fractions import Fraction
from itertools import accumulate, zip_longest

from coordinator.escrow.protocol.renetting import collateral_account
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.suspension import open_micro
from coordinator.interval.chain.suspension.matching import Stake
from coordinator.interval.statements.shipments import Cargo
from coordinator.interval.statements.topics import Interval
from coordinator.market.offers import MICRO
from gridaccord.results.checks.bill_rules import PRICES_PER_MICRO
from gridaccord.results.checks.verdict import Check
from gridaccord.results.collect import RunRecord
from gridaccord.results.hub_history import HubHistory, Purpose
from gridaccord.results.region_history import RegionHistory

_ROUNDING_MICRO = 2


class SuspensionPayments:
    """The check `suspension_payments` of one run."""

    def __init__(self, record: RunRecord) -> None:
        self._record = record
        self.check = Check("suspension_payments", 0.0, "micro-units")
        self.unchecked: list[str] = []

    def run(self) -> None:
        """Follow the money from the bills to the hub, and back to the regions."""
        for region in self._record.regions:
            self._region(region, self._record.hub.hub_of(region.name))
        for hub in self._record.hub.hubs.values():
            if hub.suspensions.stakes:
                self._hub(hub)

    def _region(self, region: RegionHistory, hub: HubHistory) -> None:
        books = RegionIntervals.of(region.view)
        arrived = [shipment for sender, shipment in hub.shipments.sent if sender == region.name]
        count = books.shipments.counts.sent
        if any(shipment.cargo is Cargo.BILLED for shipment in arrived[count:]):
            self.unchecked.append(
                f"sums of suspended intervals that the hub has from {region.name}, but its ledger lacks"
            )
        shipped = (*arrived[:count], *books.shipments.queued(len(arrived)))
        stated = [(shipment.interval, shipment.amount) for shipment in shipped if shipment.cargo is Cargo.BILLED]
        if books.ties.owners() and not region.snapshot_height:
            for (interval, amount), due in zip_longest(stated, _billed(region), fillvalue=(None, 0)):
                problem = f"it has stated {amount} micro-units, but its bill gives {due[1]}"
                self.check.add_condition((interval, amount) == due, interval or due[0], region.name, "sum", problem)
        forwarded = Counter(hub.shipments.forwarded.get(region.name, ()))
        for shipment, times in Counter(region.delivered).items():
            if shipment.cargo.is_of_suspension:
                is_sent = times <= forwarded[shipment]
                self.check.add_condition(is_sent, shipment.interval, region.name, "award", "the hub did not make it")
        if open_sum := round(open_micro(books) / MICRO, 2):
            state = "still expects" if open_sum > 0 else "holds back"
            reason = "; groups do not settle this with each other" if self._record.hub.parts else ""
            amount_text = f"{abs(open_sum):,.2f} {region.parameters.asset}"
            self.unchecked.append(f"{amount_text} that {region.name} {state} for suspended intervals{reason}")

    def _hub(self, hub: HubHistory) -> None:
        sums: defaultdict[tuple[Cargo, Interval], dict[str, int]] = defaultdict(Counter)
        billed = [(sender, shipment) for sender, shipment in hub.shipments.sent if shipment.cargo is Cargo.BILLED]
        answers = [(name, shipment) for name, queue in hub.shipments.forwarded.items() for shipment in queue]
        for name, shipment in (*billed, *answers):
            sums[shipment.cargo, shipment.interval][name] += shipment.amount
        history: defaultdict[tuple[Interval, str], list[int]] = defaultdict(list)
        for name, shipment in billed:
            history[shipment.interval, name].append(shipment.amount)
        received = Counter[str]()
        forgotten = 0
        for interval, in_order in hub.suspensions.stakes.items():
            stakes = dict(zip(hub.parameters.regions, in_order, strict=False))
            stated = {name: stake.stated for name, stake in stakes.items() if stake.stated is not None}
            if stated != dict(sums[Cargo.BILLED, interval]):
                forgotten += 1
                continue
            prepaid = (
                _prepaid(hub, interval)
                if any(stake.was_coupled or stake.prepaid for stake in in_order)
                else Counter[str]()
            )
            transfers = hub.transfers.get(interval, {})
            lacking = {name: stated[name] - prepaid[name] - stakes[name].carried for name in stated}
            for name, share in _received(lacking, stakes).items():
                self._carried(
                    interval,
                    name,
                    stakes[name].carried,
                    (prepaid[name], transfers.get(name, 0)),
                    history[interval, name],
                )
                due = share + stakes[name].carried
                amount = sums[Cargo.AWARD, interval][name] - sums[Cargo.SURCHARGE, interval][name] - prepaid[name]
                self.check.add_deviation(float(abs(amount - due)), interval, name, "award", _ROUNDING_MICRO)
                received[name] += amount
        if forgotten:
            self.unchecked.append(
                f"payments for suspensions, because sums came after the hub's deadline ({forgotten:,})"
            )
            return
        legs = [
            leg for netting in hub.nettings.values() if netting.purpose is Purpose.SUSPENSION for leg in netting.legs
        ]
        for name, unpaid in hub.suspensions.unpaid_micro.items():
            paid = sum(leg.amount for leg in legs if leg.account == collateral_account(name))
            self.check.add_deviation(abs(paid + unpaid - received[name]), None, name, "nettings and debts")

    def _carried(
        self, interval: Interval, region: str, carried: int, prepaid: tuple[int, int], changes: list[int]
    ) -> None:
        """Check that other intervals settle only a part of a claim or debt.

        The hub carries sums over when an interval ends, which may be before the last bill or the metered exchange.
        """
        claims = [0, *(stated - amount for stated in accumulate(changes) for amount in prepaid)]
        beyond = max(0, carried - max(claims), min(claims) - carried)
        self.check.add_deviation(beyond, interval, region, "sum from other intervals")


def _billed(region: RegionHistory) -> Iterator[tuple[Interval, int]]:
    """Yield the change that each bill makes to the sum that the region should receive for its interval."""
    metered_wh: defaultdict[Interval, dict[str, int]] = defaultdict(dict)
    stated: dict[Interval, int] = {}
    for bill in region.bills:
        interval = bill.interval
        signed = region.schedules[interval]
        if signed.schedule.suspension is None:
            continue
        metered_wh[interval].update((row.resource, row.energy_wh) for row in bill.rows)
        covered_h = Fraction(0 if signed.is_alone else interval.duration_s, 3600)
        rows = (row for row in signed.schedule.rows if row.resource in metered_wh[interval])
        worth = sum((metered_wh[interval][row.resource] - row.power_w * covered_h) * row.price for row in rows)
        total = signed.schedule.transfer + round(Fraction(worth, 10**6 * PRICES_PER_MICRO))
        if total != stated.get(interval):
            yield interval, total - stated.get(interval, 0)
        stated[interval] = total


def _prepaid(hub: HubHistory, interval: Interval) -> Counter[str]:
    """Return the sum that each region has received from the coupling and for metered exchange."""
    prepaid = Counter(hub.transfers.get(interval))
    for exchange in hub.exchanges:
        if exchange.interval == interval:
            prepaid.update(dict(zip(hub.parameters.regions, exchange.amounts, strict=True)))
    return prepaid


def _received(lacking: Mapping[str, int], stakes: Mapping[str, Stake]) -> dict[str, Fraction]:
    """Return the sum that each region receives, given what each lacks. Regions that have stated nothing are missing."""
    uncoupled = {name for name, stake in stakes.items() if not stake.was_coupled}
    claims = sum(amount for amount in lacking.values() if amount > 0)
    debts = -sum(amount for amount in lacking.values() if amount < 0)
    liable = -sum(min(0, lacking[name]) for name in uncoupled) if uncoupled <= lacking.keys() else 0
    moved = min(claims, debts + liable)
    received = {}
    for name, amount in lacking.items():
        if amount >= 0:
            received[name] = Fraction(amount * moved, claims or 1)
        else:
            surcharge = Fraction(max(0, moved - debts), liable or 1) if name in uncoupled else 0
            received[name] = amount * (Fraction(min(moved, debts), debts) + surcharge)
    return received
