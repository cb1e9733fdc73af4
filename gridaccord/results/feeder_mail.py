"""The money that a region's chain has received in the letters of its parent and of its bidding feeders."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field

from coordinator.escrow.chain.chains import ProvenEntry
from coordinator.extensions.contracts.remittances import REMIT, Remittance
from coordinator.interval.chain.region import BILLED_EVENT, Billed, Paid
from coordinator.interval.chain.region.charges import BILL, Reason
from coordinator.interval.chain.region.feeder_accounts import MISMATCH_EVENT
from coordinator.interval.chain.region.feeder_books import PARENT_ACCOUNT
from coordinator.interval.chain.region.feeder_uplift import REFUNDED_EVENT, RefundedUplift
from coordinator.interval.chain.region.gross_demand import DEMAND_EVENT, DemandOfFeeder
from coordinator.interval.chain.region.letters import FEEDER_LETTER, PARENT_LETTER, FromFeeder
from coordinator.interval.chain.region.routing import REMITTED_EVENT, UNCLAIMED_EVENT, Remitted
from coordinator.interval.statements.letters import Letter
from coordinator.interval.statements.shipments import Batch, Cargo, Shipment
from coordinator.interval.statements.topics import Interval
from gridaccord.audit.ledger_blocks import LedgerBlock

_PASSED_ON_AS: dict[int, Reason] = {Reason.DEFICIT: Reason.DEFICIT_OF_PARENT, Reason.SURPLUS: Reason.SURPLUS_OF_PARENT}


@dataclass
class FeederMail:
    """`received` has the shipments from each feeder, and those from the parent under `PARENT_ACCOUNT`, by number."""

    received: dict[str, dict[int, Shipment]] = field(default_factory=dict)
    remittances: list[tuple[Interval | None, str, Remittance]] = field(default_factory=list)
    """The plain payments to other chains, each with the interval of the last gate, and its payer."""
    remitted_micro: int = 0
    """The net amount that shipments have added to the neutral account."""
    unclaimed_micro: int = 0
    """The money that found neither its payee nor its payer."""
    mismatch_micro: int = 0
    """The neutral account's gain from blocks that this chain or its parent has dropped."""
    demands_wh: dict[Interval, dict[str, int]] = field(default_factory=dict)
    """The latest demand that each feeder has stated, by the name of its resource."""
    demands_before_bill_wh: dict[Interval, dict[str, int]] = field(default_factory=dict)
    scheduled_demands_wh: dict[Interval, dict[str, int]] = field(default_factory=dict)
    """The scheduled demand that each feeder has stated before the first bill. It pays for reserve."""
    refunded_uplift_micro: dict[Interval, Counter[str]] = field(default_factory=dict)
    """The uplift that the region has refunded for each day, by the resource of the feeder."""

    def add_block(self, block: LedgerBlock, gate: Interval | None) -> None:
        for transaction, _ in block.done():
            if transaction.kind == PARENT_LETTER:
                self._add_letter(PARENT_ACCOUNT, ProvenEntry.decode(transaction.content))
            elif transaction.kind == FEEDER_LETTER:
                posted = FromFeeder.decode(transaction.content)
                self._add_letter(posted.feeder, posted.letter)
            elif transaction.kind == REMIT:
                self.remittances.append((gate, transaction.signer, Remittance.decode(transaction.content)))
        for event in (event for receipt in block.receipts for event in receipt.events):
            if event.kind == REMITTED_EVENT:
                self.remitted_micro += Remitted.decode(event.payload).amount
            elif event.kind == UNCLAIMED_EVENT:
                self.unclaimed_micro += sum(shipment.amount for shipment in Batch.decode(event.payload).shipments)
            elif event.kind == MISMATCH_EVENT:
                self.mismatch_micro += Paid.decode(event.payload).amount
            elif event.kind == DEMAND_EVENT:
                stated = DemandOfFeeder.decode(event.payload)
                self.demands_wh.setdefault(stated.interval, {})[stated.resource] = stated.demand_wh
                if stated.is_scheduled and stated.interval not in self.demands_before_bill_wh:
                    self.scheduled_demands_wh.setdefault(stated.interval, {})[stated.resource] = stated.demand_wh
            elif event.kind == REFUNDED_EVENT:
                refunded = RefundedUplift.decode(event.payload)
                self.refunded_uplift_micro.setdefault(refunded.day, Counter()).update(dict(refunded.amounts_micro))
            elif event.kind == BILLED_EVENT and (bill := Billed.decode(event.payload)).version == 1:
                self.demands_before_bill_wh[bill.interval] = dict(self.demands_wh.get(bill.interval, {}))

    def _add_letter(self, sender: str, proof: ProvenEntry) -> None:
        """A letter repeats its shipments until they are confirmed."""
        if proof.value is not None:
            batch = Letter.decode(proof.value).shipments
            known = self.received.setdefault(sender, {})
            for number, shipment in enumerate(batch.shipments, batch.first):
                known.setdefault(number, shipment)

    def uplift_of_feeders_micro(self, day: Interval) -> int:
        return self.refunded_uplift_micro.get(day, Counter()).total()

    def stated_uplift_micro(self, feeder: str, day: Interval) -> int:
        """Return the highest sum that a feeder has stated for a day."""
        shipments = self.received.get(feeder, {}).values()
        return max([0, *(one.amount for one in shipments if one.cargo is Cargo.UPLIFT and one.interval == day)])

    def money_from(self, sender: str) -> list[Shipment]:
        return [shipment for shipment in self.received.get(sender, {}).values() if shipment.cargo is Cargo.MONEY]

    def booked_micro(self) -> Counter[tuple[int, Interval]]:
        """Return what the parent has paid, by interval and by `BILL`, or by the reason of the feeder's own lines."""
        booked = Counter[tuple[int, Interval]]()
        for shipment in self.received.get(PARENT_ACCOUNT, {}).values():
            if cause := shipment.cause:
                booked[_PASSED_ON_AS.get(cause.reason, cause.reason), shipment.interval] += shipment.amount
        return booked

    def billed_micro(self) -> dict[Interval, int]:
        """Return what the parent has paid for the energy of each interval."""
        return {interval: amount for (reason, interval), amount in self.booked_micro().items() if reason == BILL}
