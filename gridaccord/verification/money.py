"""Checks of the money: is everything paid for, and do payments sum to zero?

The amounts are computed again from the schedules, readings and agreements on the chains. The checks use
`bill_rules`, `transfer_rules`, `sheet_rules` and `declaration_rules`, not the validators' own functions.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from functools import cached_property

from coordinator.escrow.protocol.renetting import collateral_owner
from coordinator.escrow.protocol.types import HUB, NEUTRAL, Leg, Outcome
from coordinator.extensions.day_ahead.results import Result
from coordinator.extensions.treasury.balances import HUB_ACCOUNT
from coordinator.extensions.treasury.bank import recorded_payments
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.suspension import open_micro
from coordinator.interval.statements.decisions import ROUNDED_FLOWS
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.records import ESCROW, Escrow
from coordinator.ledger.machine.accounts import balance
from coordinator.ledger.machine.view import View
from coordinator.market.offers import MICRO
from gridaccord.results.collect import RunRecord
from gridaccord.results.hub_history import EndedInterval, HubHistory, Netting, Purpose
from gridaccord.results.region_history import RegionHistory
from gridaccord.verification.contract_rules import settled_intervals
from gridaccord.verification.declarations import RegionSheetChecks
from gridaccord.verification.economy import (
    check_certificates,
    check_deliveries,
    check_shipped_money,
)
from gridaccord.verification.exchange_before_v10 import check_exchange
from gridaccord.verification.hub_money import HubSheetChecks, check_debts
from gridaccord.verification.payments_before_v10 import SuspensionPayments
from gridaccord.verification.plans.market_rules import transfers_before_v5, transfers_for_positions
from gridaccord.verification.region_money import MICRO_UNITS, WH, RegionMoneyChecks
from gridaccord.verification.sheet_rules import CENT_MICRO
from gridaccord.verification.transfer_rules import (
    borders,
    room_transfers_micro,
    rounding_micro,
    sold_tie_flows_w,
    transfers_micro,
    worth_in_real_time,
)
from gridaccord.verification.verdict import Check

_ROUNDING_MAX = 64
"""An interval's transfers must sum to zero, apart from rounded flows and this many micro-units per party."""


class MoneyChecks(RegionMoneyChecks):
    """The money checks of one run. Call the method `run` to check all regions and intervals."""

    def __init__(self, record: RunRecord) -> None:
        super().__init__()
        self._record = record
        self.transfers = Check("transfers", 0.0, MICRO_UNITS)
        self.exchange = Check("metered_exchange", 0.0, MICRO_UNITS)
        self.sheets = Check("sheets", CENT_MICRO, MICRO_UNITS)
        self.zero_sum = Check("zero_sum", 0.0, MICRO_UNITS)
        self.neutral = Check("neutral_accounts", 0.0, MICRO_UNITS)
        self.certificates = Check("certificates", 0.0, WH)
        self._before_v10 = SuspensionPayments(record, self.transfers)
        self.unchecked: list[str] = []

    @cached_property
    def _signed(self) -> dict[bytes, list[Result]]:
        """The day-ahead results that regions have signed, by their digest."""
        signed: dict[bytes, list[Result]] = {}
        for result in self._record.hub.results:
            signed.setdefault(result.terms.digest, []).append(result)
        return signed

    @property
    def checks(self) -> tuple[Check, ...]:
        of_flows = (check for check in (self.sheets, self._before_v10.check) if check.checked)
        return (
            self.bills, self.paid, self.metered, self.transfers, self.exchange, *of_flows, self.zero_sum,
            self.neutral, self.contracts, self.certificates,
        )  # fmt: skip

    def run(self, of_regions: Mapping[str, RegionMoneyChecks] | None = None) -> None:
        """Check all payments in the ledgers. `of_regions` has the checks within regions, if tasks have made them."""
        hub = self._record.hub
        for ended in hub.ended:
            self._transfers(ended)
        for exchange in hub.exchanges:
            check_exchange(self.exchange, self.zero_sum, self._record, exchange)
        for part in hub.hubs.values():
            for netting in part.nettings.values():
                self._legs(part, netting)
            netted = [leg for one in part.nettings.values() if one.purpose is Purpose.SHIPMENTS for leg in one.legs]
            check_shipped_money(self.transfers, part.shipments, netted)
            self._debts(part)
        self._settlement()
        folder = self._record.folder
        for chain, region in zip((*folder.regions, *folder.feeders), self._record.histories, strict=True):
            if of_regions is None:
                self.check_region(chain, region)
            else:
                self.add(of_regions[region.name])
        for region in self._record.regions:
            self._neutral(region.view, region)
            check_certificates(self.certificates, region, settled_intervals(region), hub.shipments.sent)
            check_deliveries(self.transfers, region, hub.shipments.sent)
        for feeder in self._record.feeders:
            self._neutral_of_feeder(feeder.history)
            check_certificates(self.certificates, feeder.history, settled_intervals(feeder.history), ())

    # Between regions.

    def _settlement(self) -> None:
        """Follow the money for what has really flowed from the bills to the hubs, and back to the regions."""
        record = self._record
        gaps = Counter[str]()
        for name, hub in record.hub.hubs.items():
            of_hub = HubSheetChecks(self.sheets, record, name, hub)
            of_hub.run()
            gaps += of_hub.gaps
            if (earlier_micro := self._before_v10.check_hub(hub)) is not None:
                check_debts(self.transfers, hub, earlier_micro)
        for region in record.regions:
            hub = record.hub.hub_of(region.name)
            self._before_v10.check_region(region, hub)
            if hub.sheets.by_interval or any(map(region.is_on_sheet, region.schedules)):
                of_region = RegionSheetChecks(self.sheets, region, hub)
                of_region.run()
                gaps += of_region.gaps
            if open_sum := round(open_micro(RegionIntervals.of(region.view)) / MICRO, 2):
                state = "still expects" if open_sum > 0 else "holds back"
                amount = f"{abs(open_sum):,.2f} {region.parameters.asset}"
                self.unchecked.append(f"{amount} that {region.name} {state} for intervals that are not settled")
        self.unchecked += (*self._before_v10.unchecked, *(f"{gap} ({count:,})" for gap, count in gaps.items()))

    def _transfers(self, ended: EndedInterval) -> None:
        agreement, interval = ended.agreement, ended.interval
        if agreement is None:
            return
        public = ended.public(self._record.folder.public)
        regions, owners = transfers_micro(public, agreement.outcome, ended.ties_out, interval.duration_s)
        due = dict(regions)
        for digest in {item.for_positions.digest for item in agreement.agreed.regions if item.for_positions}:
            if result := self._result(digest, interval):
                number = (interval.start_s - result.day.start_s) // result.terms.duration_s
                if sold := result.terms.borders:
                    bought_back = worth_in_real_time(public, agreement.outcome, ended.ties_out, sold[number])
                    gates = agreement.outcome.flowgates
                    sold_w = {gates[gate].branch: flow_w for gate, flow_w in agreement.outcome.sold_flow_w}
                    sold_w |= sold_tie_flows_w(public, agreement.outcome, ended.ties_out, sold[number])
                    as_sold = agreement.outcome.at_sold_shares
                    room = room_transfers_micro(public, as_sold, ended.ties_out, interval.duration_s, sold_w)
                    more = transfers_for_positions(result.terms, number, interval.duration_s, bought_back, room)
                    due |= {name: regions[name] + amount for name, amount in more.items()}
                else:
                    at_borders = borders(public, agreement.outcome, ended.ties_out)
                    due |= transfers_before_v5(result.terms, number, interval.duration_s, at_borders, regions)
        for item in (item for item in agreement.agreed.regions if agreement.covers(item.name)):
            refund = item.for_positions.refund if item.for_positions else 0  # `PositionChecks` recomputes it.
            self.transfers.add_deviation(abs(due[item.name] + refund - item.amount), interval, item.name, "transfer")
        if agreement.known is not None:
            return  # The replay of each hub has checked its own sum.
        of_links = [item for item in agreement.agreed.owners if item.name != ROUNDED_FLOWS]
        items = (*agreement.agreed.regions, *of_links)
        left = sum(item.amount for item in items)
        of_flows = rounding_micro(public, agreement.outcome, ended.ties_out, interval.duration_s)
        is_rounding = abs(left) <= _ROUNDING_MAX * len(items) + of_flows
        problem = f"the sum is {left} micro-units, which is too far from zero to be a rounding error"
        self.zero_sum.add_condition(is_rounding, interval, "", "transfers of an agreement", problem)
        agreed = Counter({item.name: item.amount for item in of_links})
        for owner in owners.keys() | agreed.keys():
            self.transfers.add_deviation(abs(owners[owner] - agreed[owner]), interval, "", f"links of {owner}")

    def _result(self, digest: bytes, interval: Interval) -> Result | None:
        """Return the day-ahead result for which an interval has paid. All its regions must have signed it."""
        signed = [one for one in self._signed.get(digest, ()) if one.day.start_s <= interval.start_s < one.day.end_s]
        is_binding = bool(signed) and {one.region for one in signed} == {*signed[0].terms.regions}
        problem = "regions were paid for a result that not all of them have signed"
        self.transfers.add_condition(is_binding, interval, "", "day-ahead result", problem)
        return signed[0] if is_binding else None

    def _legs(self, hub: HubHistory, netting: Netting) -> None:
        total = sum(leg.amount for leg in netting.legs)
        self.zero_sum.add_deviation(abs(total), netting.interval, "", f"payments of settlement {netting.sid}")
        due = self._due(hub, netting)
        for leg in netting.legs:
            if due is not None and leg.account == NEUTRAL:
                miss = abs(leg.amount - due[leg.region])
                self.transfers.add_deviation(miss, netting.interval, leg.region, f"payment of settlement {netting.sid}")

    def _due(self, hub: HubHistory, netting: Netting) -> dict[str, int] | None:
        """Return the amount due to each member in a netting, or None if the netting is for repayments or shipments."""
        if netting.purpose is Purpose.COUPLING:
            agreement = next(
                (one.agreement for one in self._record.hub.ended if one.interval == netting.interval), None
            )
            of_regions = {} if agreement is None else {item.name: item.amount for item in agreement.agreed.regions}
            return hub.transfers[netting.interval] | of_regions
        if netting.purpose is Purpose.EXCHANGE:
            found = next(one for one in hub.exchanges if one.interval == netting.interval)
            return hub.by_region(found.amounts)
        return None

    def _debts(self, hub: HubHistory) -> None:
        """Check that settlements and bank payments explain each region's debt."""
        if hub.view is None:
            return
        due = Counter(hub.first_positions)
        committed = [netting.legs for netting in hub.nettings.values() if netting.outcome is Outcome.COMMIT]
        for leg in (leg for legs in (*committed, *hub.payments.values()) for leg in legs):
            party = (collateral_owner(leg.account) or HUB) if leg.region == HUB else leg.region
            due[party, leg.asset] += leg.amount
        for payment in (entry.payment for entry in recorded_payments(hub.view)):
            for party, amount in ((payment.payer, payment.amount), (payment.payee, -payment.amount)):
                due[HUB if party.startswith(HUB_ACCOUNT) else party, payment.asset] += amount
        books = HubIntervals.of(hub.view).escrow
        for name, asset in sorted({*due, *books.positions()}):
            miss = abs(books.position(name, asset) - due[name, asset])
            self.transfers.add_deviation(miss, None, name, f"debt in {asset} after bank payments")

    # Within a region.

    def _neutral(self, view: View, region: RegionHistory) -> None:
        """Check the balance of the region's neutral account, including its money in escrow.

        The balance must equal the money received from other regions, minus the net payments to the owners of resources.
        """
        hub = self._record.hub.hub_of(region.name)
        committed = {
            netting.sid: netting.legs for netting in hub.nettings.values() if netting.outcome is Outcome.COMMIT
        } | hub.payments
        received = sum(_amount(legs, region.name) for sid, legs in committed.items() if sid in region.applied)
        self._holds(view, region, received)

    def _neutral_of_feeder(self, feeder: RegionHistory) -> None:
        """A feeder receives what its parent has booked, and passes some of that on."""
        received = feeder.mail.booked_micro().total() + feeder.mail.mismatch_micro
        self._holds(feeder.view, feeder, received - sum(sums.total() for sums in feeder.shared_from_parent().values()))

    def _holds(self, view: View, region: RegionHistory, received: int) -> None:
        owner = NEUTRAL.decode()
        asset = region.parameters.asset
        books = RegionIntervals.of(view)
        paid = sum(bill.paid_micro for bill in region.bills) - books.total_owed() - region.recovered_micro
        paid += sum(map(region.for_positions_micro, region.day_ahead.settled))
        held = balance(view, owner, asset) + _in_escrow(view, owner, asset)
        self.neutral.add_deviation(abs(held - (received - paid)), None, region.name, "neutral account")


def _amount(legs: tuple[Leg, ...], region: str) -> int:
    return sum(leg.amount for leg in legs if leg.region == region and leg.account == NEUTRAL)


def _in_escrow(view: View, owner: str, asset: str) -> int:
    found = (Escrow.decode(value) for _, value in view.items(ESCROW))
    return sum(escrow.amount for escrow in found if (escrow.owner, escrow.asset) == (owner, asset))
