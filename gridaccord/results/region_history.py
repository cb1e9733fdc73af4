"""The intervals on a region's chain: offers, schedules, and all versions of the bills."""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from fractions import Fraction
from functools import cached_property
from math import ceil
from typing import Any

from coordinator.consensus.signing import Ed25519Scheme
from coordinator.escrow.chain.chains import ESCROW_EVENT
from coordinator.escrow.protocol.types import NEUTRAL, SettlementId, Verdict
from coordinator.escrow.protocol.types import Event as EscrowEvent
from coordinator.escrow.protocol.types import Receipt as EscrowReceipt
from coordinator.escrow.protocol.types import decode_event as decode_escrow_event
from coordinator.extensions.contracts import origin
from coordinator.extensions.contracts.origin import Certificates
from coordinator.extensions.day_ahead.books import (
    FITTED_EVENT,
    SETTLED_EVENT,
    SHARES_EVENT,
    Settled,
    SettledLine,
    SidePayment,
)
from coordinator.extensions.day_ahead.history import DayAheadHistory
from coordinator.extensions.day_ahead.settling import reserve_charges
from coordinator.extensions.day_ahead.uplift import with_transfers
from coordinator.extensions.treasury.surplus import SURPLUS_EVENT, PaidOut
from coordinator.interval.chain.region import BILLED_EVENT, NAME, NEW_RULES_EVENT, OFFERS, Billed, Paid, RegionIntervals
from coordinator.interval.chain.region.books import (
    EXCHANGED_EVENT,
    LOSS_REFUND_EVENT,
    OFFER_KEY,
    ROOM_EVENT,
    STANDING_EVENT,
)
from coordinator.interval.chain.region.charges import BILL, Reason
from coordinator.interval.chain.region.demand import is_demand
from coordinator.interval.chain.region.feeder_accounts import MISMATCH_EVENT
from coordinator.interval.chain.region.letters import BID_EVENT, FEEDER_LETTER, BidOfFeeder, FromFeeder
from coordinator.interval.chain.region.pools import POOLED_EVENT, Pooled
from coordinator.interval.chain.region.recovery import RECOVERED_EVENT, RENT_EVENT
from coordinator.interval.chain.region.routing import REMITTED_EVENT, Remitted
from coordinator.interval.chain.region.sealing import OPEN, UNOPENED_EVENT, counted_offers
from coordinator.interval.chain.region.sites import has_former_sites
from coordinator.interval.chain.region.suspension import ADJUSTED_EVENT, UNSETTLED_EVENT
from coordinator.interval.chain.region_records import NewRules, Parameters, Resource, read_parameters
from coordinator.interval.statements.letters import Letter, OwnCurve
from coordinator.interval.statements.pools import Pool
from coordinator.interval.statements.responders import PlannedShare, PlannedShares
from coordinator.interval.statements.schedules import Bill as MeteredBill
from coordinator.interval.statements.schedules import Curve, Metered, Offers, Schedule, Scheduled, TieMeters
from coordinator.interval.statements.sheets import Borders
from coordinator.interval.statements.shipments import Batch, Shipment
from coordinator.interval.statements.signed import STATEMENT, Statement
from coordinator.interval.statements.sites import Site
from coordinator.interval.statements.suspension import Suspension
from coordinator.interval.statements.topics import ALONE, FILLS_GAP, Amount, Interval, Step, Topic
from coordinator.interval.validator.changed_grid import with_dc_losses
from coordinator.interval.validator.region_party import losses_of_feeders
from coordinator.ledger.formats.codec import remembering
from coordinator.ledger.formats.receipt import Event, Receipt
from coordinator.ledger.formats.state_tree import tree_of
from coordinator.ledger.machine.accounts import balance
from coordinator.ledger.machine.genesis import Format2Genesis, Genesis, machine_of, start
from coordinator.ledger.machine.meter_log import logs
from coordinator.ledger.machine.state import LedgerState
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import View
from coordinator.ledger.storage.database import first_height, snapshot_height
from coordinator.migration import predecessor
from coordinator.node.setup.modules import MODULES
from gridaccord.audit.feeder_gaps import FeederGaps
from gridaccord.audit.ledger_blocks import LedgerBlock, blocks_of
from gridaccord.audit.run_ledgers import ChainFile, read_view
from gridaccord.results.feeder_mail import FeederMail
from protos.gridaccord.v1 import ledger_pb2 as pb
from topology.grid import ELECTRICITY, feeder_resource
from topology.pickup import LossesAtHeads, PowerRange
from topology.regions import RegionGrid
from topology.units import RATIO_BITS

CertificateUse = origin.Transfer | origin.Claim | origin.Reissue
_USES: Mapping[str, type[CertificateUse]] = {
    origin.TRANSFER: origin.Transfer,
    origin.CLAIM: origin.Claim,
    origin.REISSUE: origin.Reissue,
}


@remembering(2**13)
def _shared(value: object) -> Any:
    """Return an equal value that was read recently, or else this one. All names and many rows repeat each interval."""
    return value


@dataclass(frozen=True, slots=True)
class ScheduleSet:
    """A schedule that the region's validators have signed, with the height and time of its block."""

    schedule: Schedule
    attempt: int
    height: int
    time_ms: int
    imbalance_spread: int
    """The margin between LMP and imbalance price when the schedule was set. All bills of the interval use it."""

    @property
    def is_alone(self) -> bool:
        """True if the region cleared its own market."""
        return self.attempt == ALONE

    @property
    def suspension(self) -> Suspension | None:
        """The terms on which the region's market was suspended, or None if it was not."""
        return self.schedule.suspension if self.is_alone else None

    @property
    def has_dispatch(self) -> bool:
        """False if the schedule only gives the suspension price to an interval that was missed or had no offers."""
        return self.suspension is None or bool(self.suspension.exports)


@dataclass(frozen=True, slots=True)
class Bill:
    """A version of an interval's bill. `paid_micro` is the money that this version moved, as recorded on the chain.

    The rows follow from the readings in the region's blocks up to `readings_height`.
    """

    interval: Interval
    version: int
    rows: tuple[Metered, ...]
    paid_micro: int
    readings_height: int
    height: int
    time_ms: int
    operator: str | None = None
    """The operator of the grid at that time, whose feeder meters count."""


@dataclass
class RegionHistory:
    """A region's history. Offers, gate closures and schedules are keyed by interval. Bills are listed oldest first."""

    name: str
    view: View
    """The state after the last block."""
    parameters: Parameters
    """The region's parameters as of the last block passed to `add_block`."""
    resources: Mapping[str, Resource]
    offers: dict[Interval, dict[str, Curve]] = field(default_factory=dict)
    gates: dict[Interval, int] = field(default_factory=dict)
    """The times of gate closure in ms."""
    schedules: dict[Interval, ScheduleSet] = field(default_factory=dict)
    bills: list[Bill] = field(default_factory=list)
    recovered_micro: int = 0
    """The net sum that owners paid to the neutral account, apart from their bills.

    The sum includes money that covered the account's deficits, and penalties for sealed offers that were never opened.
    It also includes payments for transmission rights and for contracts between regions.
    """
    applied: set[SettlementId] = field(default_factory=set)
    """The settlements for which this chain has applied the hub's decision."""
    certificate_uses: list[tuple[str, CertificateUse]] = field(default_factory=list)
    """The transactions about certificates of origin, each with its signer."""
    delivered: list[Shipment] = field(default_factory=list)
    """The shipments from other regions."""
    gaps: set[Interval] = field(default_factory=set)
    """The intervals with a bill that is marked as `FILLS_GAP`."""
    unopened: set[Interval] = field(default_factory=set)
    """The intervals with a sealed offer that was never opened."""
    exchanged_micro: dict[Interval, int] = field(default_factory=dict)
    """The amounts that the region has accepted for metered exchange, in intervals without a sheet."""
    forecasts: dict[Interval, set[str]] = field(default_factory=dict)
    """The resources whose offers the chain has made."""
    planned_shares: dict[Interval, tuple[PlannedShare, ...]] = field(default_factory=dict)
    stated_losses_w: dict[Interval, dict[str, PowerRange]] = field(default_factory=dict)
    """The losses in the bids of feeders, by resource."""
    first_borders: Borders | None = None
    """The first borders in a schedule. They also hold for earlier intervals on sheets, whose schedules had none."""
    tie_readings: dict[Interval, tuple[Metered, ...]] = field(default_factory=dict)
    """The last readings that the region has stated for its ends of tie-lines."""
    income_micro: Counter[Interval] = field(default_factory=Counter)
    """The income that the neutral account has counted for the hub's results, or in expectation of them."""
    registered: dict[str, int] = field(default_factory=dict)
    """The heights at which devices were registered after genesis."""
    loss_refunds_micro: dict[Interval, int] = field(default_factory=dict)
    room_paid_micro: dict[Interval, int] = field(default_factory=dict)
    """The surplus of loss prices that consumers got back."""
    day_ahead: DayAheadHistory = field(default_factory=DayAheadHistory)
    snapshot_height: int = 0
    """If the ledger began as a snapshot, the history has only what is needed to check the bills after this height."""
    deficits_micro: dict[Interval, int] = field(default_factory=dict)
    """The deficit of the neutral account that the owners of each interval have covered."""
    adjustments_micro: Counter[Interval] = field(default_factory=Counter)
    """The sum that the traders of each interval without a coupling have got beyond their bills."""
    payouts: list[tuple[int, PaidOut]] = field(default_factory=list)
    """The payouts of a surplus, each after the number of bills that came before it."""
    pooled: dict[tuple[Pool, Interval], list[Pooled]] = field(default_factory=dict)
    """The transfers for shared charges, by their interval or day."""
    feeder_gaps: FeederGaps = field(default_factory=FeederGaps)
    feeder_rows: dict[str, dict[Interval, Scheduled]] = field(default_factory=dict)
    """The instructions to the feeders that bid in this region, by their resources."""
    curves: dict[Interval, Curve] = field(default_factory=dict)
    """The curves that this region has signed, if it bids in a parent."""
    mail: FeederMail = field(default_factory=FeederMail)
    incomplete_until_s: int | None = None
    """If the history begins amid the blocks, the end of the last interval whose offers it lacks. Otherwise None."""

    @staticmethod
    def empty(name: str, genesis: Genesis, view: View) -> RegionHistory:
        """Return a history without blocks. `view` is the state after the last block."""
        modules = genesis.content["modules"]
        assert isinstance(modules, dict), "genesis has been decoded"
        books = RegionIntervals.of(view)
        # The rules of a chain of format 2 never changed.
        first = books.parameters if isinstance(genesis, Format2Genesis) else read_parameters(modules[NAME], NAME)
        return RegionHistory(name, view, first, books.resources(), feeder_gaps=FeederGaps.empty(name, view))

    def take_over(self, first: LedgerState) -> None:
        """Begin with the offers, unbilled schedules and neutral account that genesis took from an earlier chain."""
        books = RegionIntervals.of(first.view)
        self._take_offers(books)
        for interval in books.scheduled():
            rows = tuple(
                Scheduled(name, one.power_w, one.price, room_micro=one.room_micro)
                for name, one in books.positions(interval).items()
            )
            spread = books.parameters.imbalance_spread
            self.schedules[interval] = ScheduleSet(Schedule(0, rows), 0, 0, first.header.time_ms, spread)
        self.recovered_micro += balance(first.view, NEUTRAL.decode(), books.parameters.asset) - books.total_owed()

    def resume(self, height: int, first: View) -> None:
        """Begin with the state of a snapshot."""
        books = RegionIntervals.of(first)
        self.snapshot_height, self.parameters = height, books.parameters
        self.registered = {name: log.registered_height for name, log in logs(first).items()}
        self._take_offers(books)

    def _take_offers(self, books: RegionIntervals) -> None:
        for interval in {Interval.of_key(key.removeprefix(OFFER_KEY)) for key, _ in books.records.items(OFFER_KEY)}:
            self.offers[interval] = books.offers(interval)
            self.stated_losses_w[interval] = books.stated_losses_w(interval)

    def losses_at_heads(self, interval: Interval) -> LossesAtHeads:
        """Return the losses with which the region has cleared an interval."""
        stated_w = self.stated_losses_w.get(interval, {})
        return losses_of_feeders(self.offers.get(interval, ()), self.resources, stated_w)

    def sorted_offers(self, interval: Interval) -> dict[str, Curve]:
        """Return the offers of an interval, sorted by resource name as in the chain's state."""
        found = self.offers.get(interval, {})
        return {name: found[name] for name in sorted(found, key=str.encode)}

    def since(self, from_s: int) -> RegionHistory:
        """Return the history without the offers, schedules, bills and plans that begin before a time."""
        day_ahead = self.day_ahead
        return replace(
            self,
            offers=_since(self.offers, from_s),
            stated_losses_w=_since(self.stated_losses_w, from_s),
            schedules=_since(self.schedules, from_s),
            bills=[bill for bill in self.bills if bill.interval.start_s >= from_s],
            day_ahead=replace(
                day_ahead, days=_since(day_ahead.days, from_s), settled=_since(day_ahead.settled, from_s)
            ),
        )

    def without(self, feeders: Collection[str]) -> RegionHistory:
        """Return the history without the resources as which these feeders bid."""
        hidden = {resource for resource, name in self.feeder_gaps.feeders.items() if name in feeders}
        if not hidden:
            return self
        schedules = {}
        for interval, signed in self.schedules.items():
            rows = tuple(row for row in signed.schedule.rows if row.resource not in hidden)
            schedules[interval] = replace(signed, schedule=replace(signed.schedule, rows=rows))
        offers = {
            interval: {name: curve for name, curve in curves.items() if name not in hidden}
            for interval, curves in self.offers.items()
        }
        bills = [
            replace(bill, rows=tuple(row for row in bill.rows if row.resource not in hidden)) for bill in self.bills
        ]
        resources = {name: resource for name, resource in self.resources.items() if name not in hidden}
        return replace(self, resources=resources, offers=offers, schedules=schedules, bills=bills)

    def owner_in(self, interval: Interval, name: str) -> str:
        """Return who is billed for a resource in an interval: its present owner, if the chain has forgotten it."""
        position = RegionIntervals.of(self.view).position(interval, name)
        return self.resources[name].owner if position is None else position.owner

    def is_on_sheet(self, interval: Interval) -> bool:
        """Return whether the region declares an interval for a sheet of the hub."""
        return self.first_borders is not None and self.first_borders.from_s <= interval.start_s

    def bills_of(self, interval: Interval) -> list[Bill]:
        """Return all versions of an interval's bill."""
        return [bill for bill in self.bills if bill.interval == interval]

    @cached_property
    def special_sites(self) -> dict[str, Site]:
        """The site of each resource that is a converter, or at a bus of another carrier than electricity."""
        return self._special_sites(None)

    def special_sites_in(self, interval: Interval) -> dict[str, Site]:
        """Return the `special_sites` under the terms of an interval."""
        return self._special_sites(interval) if has_former_sites(RegionIntervals.of(self.view)) else self.special_sites

    def _special_sites(self, interval: Interval | None) -> dict[str, Site]:
        sites = Certificates.of(self.view)
        found = {name: sites.site(resource.bus, interval) for name, resource in self.resources.items()}
        return {name: site for name, site in found.items() if site != Site()}

    def carrier_ratios(self, interval: Interval, carrier: str) -> dict[str, Fraction]:
        """Return what resources inject into a carrier per Wh of their bills, as shared charges count it.

        A resource without an entry has the ratio 1.
        """
        if not (self.special_sites and RegionIntervals.of(self.view).applies(Rule.CHARGES_BY_CARRIER, interval)):
            return {}
        ratios = {} if carrier == ELECTRICITY else dict.fromkeys(self.resources, Fraction(0))
        for name, site in self.special_sites_in(interval).items():
            shares = [Fraction(share.ratio, 1 << RATIO_BITS) for share in site.converts if share.carrier == carrier]
            ratios[name] = sum(shares, Fraction(not site.converts and site.carrier == carrier))
        return ratios

    def withdrawn_wh(self, interval: Interval, energies_wh: Mapping[str, int], carrier: str) -> dict[str, int]:
        """Return what resources with these billed energies took from a carrier, rounded up."""
        ratios = self.carrier_ratios(interval, carrier)
        return {name: max(0, ceil(-energy_wh * ratios.get(name, 1))) for name, energy_wh in energies_wh.items()}

    @cached_property
    def without_demand(self) -> frozenset[str]:
        """The resources whose withdrawals share no charges."""
        books = RegionIntervals.of(self.view)
        return frozenset(name for name in self.resources if not is_demand(books, name))

    def buys_ac_losses(self, interval: Interval) -> bool:
        return RegionIntervals.of(self.view).applies(Rule.FEEDER_LOSSES, interval)

    def as_cleared(self, grid: RegionGrid, interval: Interval) -> RegionGrid:
        """Return the region's grid with the model of losses that its chain had in an interval."""
        return grid if self.buys_ac_losses(interval) else _grid_before_v6(grid)

    def shares_by_demand(self, interval: Interval) -> bool:
        return RegionIntervals.of(self.view).applies(Rule.SHARED_BY_DEMAND, interval)

    def curves_losses(self, interval: Interval) -> bool:
        return RegionIntervals.of(self.view).applies(Rule.CURVED_LOSSES, interval)

    def demand_wh(
        self, interval: Interval, energies_wh: Mapping[str, int], carrier: str, *, at_first_bill: bool = False
    ) -> dict[str, int]:
        """Return the energy by which uplift and the surplus of losses are shared. A feeder states its own."""
        withdrawn_wh = self.withdrawn_wh(interval, energies_wh, carrier)
        if carrier == ELECTRICITY:
            stated_wh = (self.mail.demands_before_bill_wh if at_first_bill else self.mail.demands_wh).get(interval, {})
            withdrawn_wh |= {name: stated_wh[name] for name in stated_wh.keys() & withdrawn_wh.keys()}
        if not self.shares_by_demand(interval):
            return withdrawn_wh
        return {name: 0 if name in self.without_demand else energy_wh for name, energy_wh in withdrawn_wh.items()}

    def passed_on_micro(self, pool: Pool, interval: Interval) -> Counter[str]:
        """Return what owners have got from other regions, by carrier or reserve."""
        sums_micro = Counter[str]()
        for transfer in self.pooled.get((pool, interval), ()):
            sums_micro[transfer.subject] += transfer.passed_on_micro
        return sums_micro

    def has_own_positions(self, interval: Interval) -> bool:
        """Return whether a feeder's own positions count. It then keeps its parent's money for them."""
        return interval in self.schedules and self.schedules[interval].schedule.for_positions is not None

    def shared_from_parent(self) -> dict[Reason, Counter[Interval]]:
        """Return the sums of its parent that a feeder must have passed on to its owners, by reason and interval.

        A sum waits for the feeder's own bill, and the next schedule stands in for a missed interval. Without any
        metered energy, the feeder keeps the sum.
        """
        scheduled = sorted(self.schedules)
        metered = {bill.interval for bill in self.bills if any(row.energy_wh for row in bill.rows)}
        shared: dict[Reason, Counter[Interval]] = {}
        for (reason, wanted), amount_micro in self.mail.booked_micro().items():
            for interval in scheduled[bisect_left(scheduled, wanted) :][:1]:
                is_own = reason in (Reason.POSITIONS, Reason.RESERVE) and self.has_own_positions(wanted)
                if reason not in (BILL, Reason.SIDE_PAYMENT) and interval in metered and not is_own:
                    shared.setdefault(Reason(reason), Counter())[interval] += amount_micro
        return shared

    def side_payments(self, day: Interval) -> list[SidePayment]:
        """Return the lines of a planned day, after the transfers between regions, and the refunds to feeders."""
        received_micro = self.passed_on_micro(Pool.UPLIFT, day)
        if refunded_micro := self.mail.uplift_of_feeders_micro(day):
            received_micro[ELECTRICITY] -= refunded_micro
        return with_transfers(self.day_ahead.days[day].lines or (), received_micro)

    def room_payments_micro(self, interval: Interval) -> Counter[str]:
        """Return what each responder gets for its room, in both stages."""
        signed = self.schedules.get(interval)
        paid = Counter(
            {row.resource: row.room_micro for row in signed.schedule.rows if row.room_micro} if signed else {}
        )
        paid.update({line.resource: line.room for line in self.day_ahead.settled.get(interval, ()) if line.room})
        return paid

    def settled_positions(self, interval: Interval) -> list[SettledLine]:
        """Return the lines of an interval's positions, after the transfers between regions for reserve."""
        lines = self.day_ahead.settled.get(interval, [])
        transfers = self.pooled.get((Pool.RESERVE, interval), ())
        received_micro = Counter[str]()
        for transfer in (transfer for transfer in transfers if transfer.passed_on_micro):
            received_micro[transfer.subject] += transfer.received_micro
        if not (interval in self.day_ahead.settled and received_micro):
            return lines
        planned = self.day_ahead.days[
            max(day for day in self.day_ahead.days if day.start_s <= interval.start_s)
        ].planned
        assert planned.priced is not None, "only a plan with prices has positions"
        feeders_wh = self.mail.scheduled_demands_wh.get(interval, {})
        of_feeders = self.day_ahead.of_feeders.get(interval, {})
        payers = reserve_charges(RegionIntervals.of(self.view), planned, interval, feeders_wh, of_feeders)
        shares_micro = payers.shares_micro(received_micro)
        more = {sold.name: share for sold, share in zip(planned.priced.positions, shares_micro, strict=True)}
        # A feeder whose plants cover its demand has a charge, even if it has no line for a position.
        unlisted = {name for name, share in more.items() if name and share} - {line.resource for line in lines}
        lines = [*lines, *(SettledLine(name, 0, 0, 0, 0, 0) for name in sorted(unlisted))]
        return [replace(line, reserve_charge=line.reserve_charge + more[line.resource]) for line in lines]

    def for_positions_micro(self, interval: Interval) -> int:
        """Return what the neutral account has paid for the positions and reserves of an interval."""
        return sum(line.total for line in self.day_ahead.settled.get(interval, ()))

    def add_block(self, found: LedgerBlock) -> None:
        """Add the next block."""
        if self.feeder_gaps:
            self.feeder_gaps.add_block(found)
            self.mail.add_block(found, next(reversed(self.gates), None))
        for transaction, receipt in found.done():
            if not self.snapshot_height:
                self.day_ahead.add(transaction, receipt)
            if transaction.kind == OFFERS:
                self._add_offers(Offers.decode(transaction.content))
            elif transaction.kind == OPEN:
                self._add_offers(counted_offers(transaction.content, receipt))
            elif transaction.kind == FEEDER_LETTER:
                self._add_bid(FromFeeder.decode(transaction.content), receipt)
            elif transaction.kind in _USES:
                self.certificate_uses.append((transaction.signer, _USES[transaction.kind].decode(transaction.content)))
            elif transaction.kind == "register_device":
                self.registered[pb.NewDevice.FromString(transaction.content).device] = found.header.height
            elif transaction.kind == STATEMENT:
                self._add_statement(found, Statement.decode(transaction.content), receipt)
            for payout in (PaidOut.decode(event.payload) for event in receipt.events if event.kind == SURPLUS_EVENT):
                self.payouts.append((len(self.bills), payout))
                self.recovered_micro -= payout.amount
            for change in (event for event in receipt.events if event.kind == NEW_RULES_EVENT):
                self.parameters = NewRules.decode(change.payload).after
        for receipt in found.receipts:
            self._add_income(receipt.events)
        for event in (event for receipt in found.receipts for event in receipt.events):
            if event.kind == ESCROW_EVENT:
                self._add_escrow_event(decode_escrow_event(event.payload))
            elif event.kind in (STANDING_EVENT, FITTED_EVENT):
                self._add_offers(offers := Offers.decode(event.payload))
                if event.kind == STANDING_EVENT:
                    self.forecasts.setdefault(offers.interval, set()).update(name for name, _ in offers.curves)
            elif event.kind == SHARES_EVENT:
                shares = PlannedShares.decode(event.payload)
                self.planned_shares[shares.interval] = shares.units
            elif event.kind == REMITTED_EVENT:
                self.recovered_micro += Remitted.decode(event.payload).amount
            elif event.kind == LOSS_REFUND_EVENT:
                refund = Paid.decode(event.payload)
                self._add_loss_refund(refund.interval, -refund.amount)
                self.recovered_micro += refund.amount
            elif event.kind == POOLED_EVENT:
                self._add_pooled(Pooled.decode(event.payload))
            elif event.kind in (RECOVERED_EVENT, RENT_EVENT, UNOPENED_EVENT, ADJUSTED_EVENT, ROOM_EVENT):
                paid = Paid.decode(event.payload)
                self.recovered_micro += paid.amount
                if event.kind == UNOPENED_EVENT:
                    self.unopened.add(paid.interval)
                if event.kind == ROOM_EVENT:
                    self.room_paid_micro[paid.interval] = -paid.amount
                if event.kind == ADJUSTED_EVENT:
                    self.adjustments_micro[paid.interval] -= paid.amount
                if event.kind == RECOVERED_EVENT:
                    self.deficits_micro[paid.interval] = self.deficits_micro.get(paid.interval, 0) + paid.amount

    def _add_income(self, events: Sequence[Event]) -> None:
        """Add the income in a receipt, without that from the payment of positions, or from a mismatch with a feeder."""
        for event in (event for event in events if event.kind in (EXCHANGED_EVENT, UNSETTLED_EVENT, MISMATCH_EVENT)):
            income = Paid.decode(event.payload)
            settled = (Settled.decode(one.payload).interval for one in events if one.kind == SETTLED_EVENT)
            if event.kind != EXCHANGED_EVENT or income.interval not in settled:
                self.income_micro[income.interval] += -income.amount if event.kind == MISMATCH_EVENT else income.amount

    def _add_loss_refund(self, interval: Interval, amount_micro: int) -> None:
        self.loss_refunds_micro[interval] = self.loss_refunds_micro.get(interval, 0) + amount_micro

    def _add_pooled(self, transfer: Pooled) -> None:
        self.pooled.setdefault((transfer.pool, transfer.interval), []).append(transfer)
        self.recovered_micro -= transfer.passed_on_micro
        if transfer.pool is Pool.LOSSES and transfer.interval in self.schedules:
            self._add_loss_refund(transfer.interval, transfer.passed_on_micro)

    def _add_offers(self, given: Offers) -> None:
        self.offers.setdefault(given.interval, {}).update((name, _shared(curve)) for name, curve in given.curves)

    def _add_bid(self, posted: FromFeeder, receipt: Receipt) -> None:
        bids = (BidOfFeeder.decode(event.payload) for event in receipt.events if event.kind == BID_EVENT)
        if any(not bid.refusal for bid in bids):
            bid = Letter.decode(posted.letter.value or b"").bid
            assert bid is not None, "the chain has taken the letter's curve"
            self._add_offers(Offers(bid.interval, ((feeder_resource(posted.feeder), bid.curve),)))
            stated_w = self.stated_losses_w.setdefault(bid.interval, {})
            stated_w.pop(feeder_resource(posted.feeder), None)
            if bid.lost_w:
                stated_w[feeder_resource(posted.feeder)] = bid.lost_w

    def _add_escrow_event(self, event: EscrowEvent) -> None:
        if isinstance(event, EscrowReceipt) and event.verdict is Verdict.APPLIED:
            self.applied.add(event.sid)

    def _add_statement(self, found: LedgerBlock, statement: Statement, receipt: Receipt) -> None:
        header, topic, interval = found.header, statement.topic, statement.topic.interval
        if topic.step is Step.GATE:
            self.gates[interval] = header.time_ms
        elif topic.step is Step.SCHEDULE:
            schedule, spread = Schedule.decode(statement.message), self.parameters.imbalance_spread
            if topic.attempt == ALONE and schedule.suspension is not None:
                spread = 0
            self.first_borders = self.first_borders or schedule.borders
            # For tables and checks, a resource without an offer is one that has offered nothing.
            nothing = {row.resource: Curve(0, ()) for row in schedule.unoffered}
            rows = sorted((*schedule.rows, *schedule.unoffered), key=lambda row: row.resource)
            schedule = replace(schedule, rows=tuple(map(_shared_schedule, rows)), unoffered=())
            own = self.offers.get(interval, {}) | nothing
            for name in nothing:
                self.stated_losses_w.get(interval, {}).pop(name, None)
            if self.incomplete_until_s is not None and any(row.resource not in own for row in rows):
                self.incomplete_until_s = interval.end_s
                return
            self.schedules[interval] = ScheduleSet(schedule, topic.attempt, header.height, header.time_ms, spread)
            # Keep only the offers in the schedule. The chain drops an offer if its signer is not authorized, or if its
            # owner's score is too low.
            self.offers[interval] = {row.resource: own[row.resource] for row in schedule.rows}
            for row in (row for row in schedule.rows if row.resource in self.feeder_gaps.feeders):
                self.feeder_rows.setdefault(row.resource, {})[interval] = row
        elif topic.step is Step.CURVE:
            self.curves[interval] = OwnCurve.decode(statement.message).curve
        elif topic.step is Step.SHIPMENTS:
            self.delivered += Batch.decode(statement.message).shipments
        elif topic.step is Step.TIES:
            self.tie_readings[interval] = TieMeters.decode(statement.message).rows
        elif topic.step is Step.ACCEPT:
            self.exchanged_micro[interval] = Amount.decode(statement.message).amount
        elif topic.step is Step.METERED:
            if topic.attempt == FILLS_GAP:
                self.gaps.add(interval)
            bill = MeteredBill.decode(statement.message)
            (paid,) = (event for event in receipt.events if event.kind == BILLED_EVENT)
            at = (bill.readings_height, header.height, header.time_ms)
            metered = tuple(map(_shared_energy, bill.rows))
            self.bills.append(Bill(interval, topic.round, metered, _paid(paid, topic), *at, self.parameters.operator))


def _since[Value](by_interval: Mapping[Interval, Value], from_s: int) -> dict[Interval, Value]:
    return {interval: value for interval, value in by_interval.items() if interval.start_s >= from_s}


def _shared_schedule(row: Scheduled) -> Scheduled:
    return Scheduled(_shared(row.resource), row.power_w, _shared(row.price), row.reactive_var, row.room_micro)


def _shared_energy(row: Metered) -> Metered:
    shared: Metered = _shared(
        Metered(_shared(row.resource), row.energy_wh, row.substituted, row.estimated_wh, row.stuck)
    )
    return shared


def _paid(event: Event, topic: Topic) -> int:
    """Return the amount paid for a bill, as recorded in its `billed` event."""
    billed = Billed.decode(event.payload)
    assert (billed.interval, billed.version) == (topic.interval, topic.round), "the event belongs to the bill"
    return billed.paid


def read_region_history(chain: ChainFile) -> RegionHistory:
    """Read a region's chain as it is now."""
    with chain.reading() as connection:
        record = RegionHistory.empty(chain.name, chain.genesis, read_view(connection))
        if not chain.is_format_2:
            # The state has every schedule of the correction window.
            for prefix in machine_of(chain.genesis, MODULES, Ed25519Scheme()).dated:
                record.view.tree.pack(prefix)
        if height := snapshot_height(connection) if first_height(connection) > 1 else 0:
            record.resume(height, View(tree_of(connection.execute("SELECT key, value FROM snapshot_state"))))
        elif chain.genesis.has_module(predecessor.NAME):
            record.take_over(start(chain.genesis, machine_of(chain.genesis, MODULES, Ed25519Scheme())))
        for found in blocks_of(connection):
            if found.header.height > height:
                record.add_block(found)
    return record


def read_kept_history(chain: ChainFile) -> RegionHistory:
    """Read all blocks that a region's ledger has kept. The first intervals may be incomplete."""
    with chain.reading() as connection:
        record = RegionHistory.empty(chain.name, chain.genesis, read_view(connection))
        record.incomplete_until_s = 0
        record.registered = {name: log.registered_height for name, log in logs(record.view).items()}
        # The first kept block has the rules from before the first kept change.
        query = "SELECT receipt FROM receipts WHERE instr(receipt, ?) ORDER BY height, place"
        receipts = (Receipt.decode(row) for (row,) in connection.execute(query, (NEW_RULES_EVENT.encode(),)))
        changes = [event for receipt in receipts for event in receipt.events if event.kind == NEW_RULES_EVENT]
        last = RegionIntervals.of(record.view).parameters
        record.parameters = NewRules.decode(changes[0].payload).before if changes else last
        for block in blocks_of(connection):
            record.add_block(block)
    return record


def _grid_before_v6(grid: RegionGrid) -> RegionGrid:
    """A region bought only the losses of the DC model, also in its feeders."""
    return with_dc_losses(grid) if grid.network.feeders else grid
