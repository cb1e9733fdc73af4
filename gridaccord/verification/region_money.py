"""The checks of the money that need only the ledger of one region: its bills, shared sums and contracts."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping
from fractions import Fraction
from math import floor

from coordinator.extensions.treasury.surplus import PaidOut
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.charges import Reason, charged_intervals, charges
from coordinator.interval.chain.region.demand import stated_demand_wh
from coordinator.interval.chain.region.sites import region_carriers
from coordinator.interval.statements.pools import Pool
from coordinator.interval.statements.schedules import Schedule, ScheduledLosses
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.versions import Rule
from gridaccord.audit.run_ledgers import ChainFile
from gridaccord.results.region_history import Bill, RegionHistory
from gridaccord.verification.bill_rules import credit_micro
from gridaccord.verification.contract_rules import settled_intervals
from gridaccord.verification.economy import (
    check_contracts,
)
from gridaccord.verification.energy import check_energy
from gridaccord.verification.verdict import Check
from topology.grid import ELECTRICITY

MICRO_UNITS = "micro-units"
WH = "Wh"


class RegionMoneyChecks:
    """The checks within some regions."""

    def __init__(self) -> None:
        self.bills = Check("bills", 0.0, MICRO_UNITS)
        self.paid = Check("bills_paid", 0.0, MICRO_UNITS)
        self.metered = Check("metered_energy", 0.0, WH)
        self.contracts = Check("contracts", 0.0, MICRO_UNITS)

    def add(self, other: RegionMoneyChecks) -> None:
        """Add the results of other regions."""
        self.bills.add(other.bills)
        self.paid.add(other.paid)
        self.metered.add(other.metered)
        self.contracts.add(other.contracts)

    def check_bills(self, region: RegionHistory) -> None:
        """Check that the bills follow from schedule, price and billed energy."""
        books = RegionIntervals.of(region.view)
        credited = defaultdict[Interval, dict[str, int]](dict)
        for bill in region.bills:
            self._bill(region, bill, credited[bill.interval])
        for interval in region.schedules:
            for name, position in books.positions(interval).items():
                own = credited[interval].get(name, 0)
                self.bills.add_deviation(abs(position.credited - own), interval, region.name, name)

    def check_region(self, chain: ChainFile, region: RegionHistory) -> None:
        self.check_bills(region)
        for bill in (bill for bill in region.bills if bill.version == 1):
            room_micro = sum(row.room_micro for row in region.schedules[bill.interval].schedule.rows)
            if miss := room_micro - region.room_paid_micro.get(bill.interval, 0):
                self.paid.add_deviation(abs(miss), bill.interval, region.name, "room of responders")
            schedule = region.schedules[bill.interval].schedule
            if schedule.losses or schedule.feeder_room:
                billed_wh = {row.resource: row.energy_wh for row in bill.rows}
                due = _loss_surplus_micro(region, bill.interval, schedule)
                due *= any(region.demand_wh(bill.interval, billed_wh, ELECTRICITY, at_first_bill=True).values())
                due += region.passed_on_micro(Pool.LOSSES, bill.interval).total()
                refund = region.loss_refunds_micro.get(bill.interval, 0)
                self.paid.add_deviation(abs(refund - due), bill.interval, region.name, "surplus of loss prices")
        self._shares(region)
        self._payouts(region)
        check_energy(self.metered, chain, region)
        check_contracts(self.contracts, region, settled_intervals(region))

    def _shares(self, region: RegionHistory) -> None:
        """Check that the lines of shared sums add up to what was moved, and follow the energy of the latest bills."""
        books = RegionIntervals.of(region.view)
        shared: list[tuple[Reason, str, Mapping[Interval, int]]] = [
            (Reason.DEFICIT, ELECTRICITY, {interval: -amount for interval, amount in region.deficits_micro.items()}),
            (Reason.LOSS_REFUND, ELECTRICITY, region.loss_refunds_micro),
        ]
        shared += [(Reason.SHARE_OF_SIDE_PAYMENTS, carrier, {}) for carrier in region_carriers(books)]
        from_parent = region.shared_from_parent()
        shared += [(reason, ELECTRICITY, {}) for reason in from_parent.keys() - {reason for reason, *_ in shared}]
        for reason, carrier, own in shared:
            moved = Counter(own)
            moved.update(from_parent.get(reason, {}) if carrier == ELECTRICITY else {})
            if reason is Reason.SHARE_OF_SIDE_PAYMENTS and moved:
                moved.update(_own_uplift_micro(region))
            retained = [
                one for one in moved if books.applies(Rule.SHARES_FOLLOW_CORRECTIONS, one) and not books.is_settled(one)
            ]
            for interval in sorted({*charged_intervals(books, reason), *retained}):
                lines = charges(books, reason, interval, carrier)
                total = sum(line.amount for line in lines.values())
                if interval in retained:
                    self.paid.add_deviation(abs(total - moved[interval]), interval, region.name, reason.text)
                from_s, energies_wh = min((line.from_s for line in lines.values()), default=0), Counter[str]()
                spanned = (
                    [one for one in region.schedules if from_s <= one.start_s <= interval.start_s] if total else []
                )
                for one in spanned:
                    positions = books.positions(one)
                    metered_wh = {name: position.metered_wh for name, position in positions.items()}
                    for name, energy_wh in _counted_wh(region, one, metered_wh, reason, carrier).items():
                        energies_wh[positions[name].owner] += abs(energy_wh)
                is_whole = energies_wh.total() and not region.snapshot_height and not books.is_settled(spanned[0])
                for owner in energies_wh.keys() | lines.keys() if is_whole else ():
                    due = Fraction(total * energies_wh[owner], energies_wh.total())
                    miss = floor(abs(due - (lines[owner].amount if owner in lines else 0)))
                    self.paid.add_deviation(miss, interval, region.name, f"{reason.text} of {owner}")

    def _payouts(self, region: RegionHistory) -> None:
        """Check that each surplus went to the owners by the energy that had been billed by then."""
        books = RegionIntervals.of(region.view)
        for last in sorted({payout.last for _, payout in region.payouts if not books.is_settled(payout.last)}):
            payouts = [(count, payout) for count, payout in region.payouts if payout.last == last]
            paid = Counter({owner: line.amount for owner, line in charges(books, Reason.SURPLUS, last).items()})
            miss = abs(paid.total() - sum(payout.amount for _, payout in payouts))
            self.paid.add_deviation(miss, last, region.name, "payout of the surplus")
            first = Interval(min(payout.from_s for _, payout in payouts), last.duration_s)
            if region.snapshot_height or books.is_settled(first):
                continue  # The owners of that time are no longer known.
            shares = [_surplus_shares(region, region.bills[:count], payout) for count, payout in payouts]
            for owner in sorted(set(paid).union(*shares)):
                due = sum((share[owner] for share in shares if owner in share), Fraction())
                miss = abs(due - paid[owner]) // len(payouts)
                self.paid.add_deviation(miss, last, region.name, f"surplus of {owner}")

    def _bill(self, region: RegionHistory, bill: Bill, credited: dict[str, int]) -> None:
        """Check the money paid for a bill. A corrected bill must pay only the difference from its previous version."""
        interval, moved = bill.interval, 0
        plans = {row.resource: row for row in region.schedules[interval].schedule.rows}
        for row in bill.rows:
            plan = plans[row.resource]
            spread = region.schedules[interval].imbalance_spread
            amount = credit_micro(plan.power_w, row.energy_wh, interval.duration_s, plan.price, spread)
            moved += amount - credited.get(row.resource, 0)
            credited[row.resource] = amount
        self.paid.add_deviation(abs(moved - bill.paid_micro), interval, region.name, f"bill, version {bill.version}")


def _own_uplift_micro(feeder: RegionHistory) -> dict[Interval, int]:
    """Return what a feeder's consumers get by its own plans, which is mostly negative, by each day's last interval."""
    sums_micro = {}
    for day in feeder.day_ahead.days:
        shares = (line for line in feeder.side_payments(day) if not line.resource and line.carrier == ELECTRICITY)
        if amount_micro := sum(line.amount for line in shares):
            sums_micro[max(one for one in feeder.schedules if one.start_s < day.end_s)] = amount_micro
    return sums_micro


def _loss_surplus_micro(region: RegionHistory, interval: Interval, schedule: Schedule) -> int:
    """Return the surplus of loss prices that goes back to a region's demand, less the cost of the room for feeders."""
    if schedule.losses and not region.shares_by_demand(interval):
        return _loss_surplus_before_v6_micro(schedule.losses)
    return schedule.surplus_micro


def _loss_surplus_before_v6_micro(losses: ScheduledLosses) -> int:
    return max(0, losses.surplus)


def _surplus_shares(region: RegionHistory, bills: list[Bill], payout: PaidOut) -> dict[str, Fraction]:
    spanned = (bill for bill in bills if bill.interval.start_s >= payout.from_s)
    latest_wh = {(bill.interval, row.resource): row.energy_wh for bill in spanned for row in bill.rows}
    energies_wh = Counter[str]()
    for (interval, resource), energy_wh in latest_wh.items():
        energies_wh[region.owner_in(interval, resource)] += abs(energy_wh)
    total_wh = energies_wh.total()
    return {owner: Fraction(payout.amount * energy_wh, total_wh) for owner, energy_wh in (+energies_wh).items()}


def _counted_wh(
    region: RegionHistory, interval: Interval, metered_wh: Mapping[str, int], reason: Reason, carrier: str
) -> Mapping[str, int]:
    """Return the energies by which a sum must be shared."""
    if reason in (Reason.DEFICIT, Reason.DEFICIT_OF_PARENT, Reason.SURPLUS_OF_PARENT):
        return metered_wh
    demand_wh = region.demand_wh(interval, metered_wh, carrier)
    if not region.feeder_gaps.parent or carrier != ELECTRICITY:
        return demand_wh
    injected_wh = region.withdrawn_wh(interval, {name: -wh for name, wh in metered_wh.items()}, ELECTRICITY)
    withdrawn_wh = region.withdrawn_wh(interval, metered_wh, ELECTRICITY)
    imported_wh = sum(withdrawn_wh.values()) - sum(injected_wh.values())
    if reason is Reason.POSITIONS:
        return injected_wh if imported_wh < 0 else withdrawn_wh
    excess_wh = imported_wh - sum(demand_wh.values())
    is_stated = stated_demand_wh(RegionIntervals.of(region.view), interval) is not None
    if reason not in (Reason.SHARE_OF_SIDE_PAYMENTS, Reason.RESERVE) or excess_wh <= 0 or is_stated:
        return demand_wh
    # Before protocol version 10, stores bear what a feeder imports beyond its demand.
    others_wh = sum(withdrawn_wh.values()) - sum(demand_wh.values())
    return {name: demand_wh[name] or excess_wh * energy_wh // others_wh for name, energy_wh in withdrawn_wh.items()}
