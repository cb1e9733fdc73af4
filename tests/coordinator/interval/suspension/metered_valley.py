"""A valley whose bills follow from registers, by the billing of a node."""

from __future__ import annotations

from collections import Counter, defaultdict
from dataclasses import replace
from datetime import UTC, datetime

from coordinator.interval.metering.billing import Billing
from coordinator.interval.statements.schedules import Bill
from coordinator.interval.statements.topics import Step, Topic
from coordinator.interval.validator.marks_before_v10 import mark_of_bill
from coordinator.ledger.formats.column import Column, SignedColumn
from coordinator.ledger.formats.envelope import Holder, KeyClaim, prove_possession
from coordinator.ledger.formats.meter_batch import MeterBatch
from coordinator.ledger.machine.accounts import balance
from coordinator.node.services.stuck_alerts import stuck_alerts
from protos.gridaccord.v1 import ledger_pb2 as pb
from tests.coordinator.interval.suspension.valley import REGION_OF, Valley, hour

METERS = {
    "hydro": "hydro.injected",
    "mill": "mill.withdrawn",
    "square": "square.withdrawn",
    "engine": "engine.injected",
    "sent": "tie-town.withdrawn",
    "received": "tie-town.injected",
}
_REGION_OF = REGION_OF | {"sent": "upland", "received": "town"}


class MeteredValley(Valley):
    def __init__(self, folder, **settings):
        super().__init__(folder, **settings)
        self._meters = [name for name in METERS if name in REGION_OF or "tie_meters" in settings]
        self._shown_wh = {METERS[name]: {hour(0).start_s: 0} for name in self._meters}
        self._billings = defaultdict(lambda: Billing(self._registers_wh, self._around_wh))
        self._seen = Counter()
        self.hours = 0
        self.net.tie_rows = lambda number, at: self._billings[self.names[number]].tie_rows(at, is_urgent=False)
        for name in self._meters:
            chain = self.chain(_REGION_OF[name])
            owner = "alice" if name in REGION_OF else "bob"
            claim = KeyClaim(Holder.DEVICE, METERS[name], owner, owner)
            possession = prove_possession(chain.signer(name), chain.chain_id, claim)
            device = pb.NewDevice(device=METERS[name], public_key=chain.key(name), possession=possession)
            assert chain.block(("register_device", device.SerializeToString()), signer=owner) == [""]

    def _registers_wh(self, devices, at_s):
        return {name: self._shown_wh[name][at_s] for name in devices if at_s in self._shown_wh[name]}

    def _around_wh(self, devices, at_s):
        return {name: {at: wh for at, wh in self._shown_wh[name].items() if abs(at - at_s) < 3600} for name in devices}

    def show(self, offers=None, **counted_kwh):
        """Trade the next hour, let the registers rise, and make all bills."""
        interval = hour(self.hours)
        self.trade(self.hours, **offers or {})
        self.hours += 1
        for name in self._meters:
            shown_wh = self._shown_wh[METERS[name]]
            shown_wh[interval.end_s] = shown_wh[interval.start_s] + 1000 * counted_kwh.get(name, 0)
            column = Column(METERS[name], interval.start_s, 3600, 0, (0,), (0,))
            batches = {0: MeterBatch(bytes(16), (SignedColumn(column, b""),))}
            self._billings[_REGION_OF[name]].on_block(replace(self.chain(_REGION_OF[name]).blocks[-1], batches=batches))
        for _ in range(5):
            if not sum(map(self._bill, self.names)):
                return
            self.wait()
        raise AssertionError("the regions keep correcting their bills")

    def _bill(self, region):
        chain = self.chain(region)
        billing = self._billings[region]
        for count in range(20):
            for final in chain.blocks[self._seen[region] :]:
                billing.on_block(final)
            self._seen[region] = len(chain.blocks)
            billing.follow_hub(self.net.hub.state.view)
            due = billing.due(chain.state.view, chain.state.header.time_ms)
            if due is None:
                return count
            mark = mark_of_bill(self.hub, self.books(region), due.interval, due.rows)
            topic = Topic(due.interval, Step.METERED, mark, due.version)
            assert chain.block(chain.statement(topic, Bill(chain.state.header.height, due.rows).encode())) == [""]
        raise AssertionError(f"{region} keeps correcting its bills")

    def billed_kwh(self, resource):
        """Return a resource's energy in each hour. Nodes that start now must want no other bills."""
        self._billings.clear()
        assert not sum(map(self._bill, self.names))
        books = self.books(REGION_OF[resource])
        return [abs(books.position(hour(number), resource).metered_wh) / 1000 for number in range(self.hours)]

    def money(self):
        """Return the owner's money in each region, and what each resource was paid in each hour."""
        owned = [balance(self.chain(region).state.view, "alice", "EUR") for region in self.names]
        resources = (name for name in self._meters if name in REGION_OF)
        return owned, [self.paid_eur(number, name) for name in resources for number in range(self.hours)]

    def alerts(self):
        now = datetime.fromtimestamp(hour(self.hours).start_s, UTC)
        return [
            alert.text
            for region, billing in self._billings.items()
            for alert in stuck_alerts(region, self.chain(region).state.view, billing.validation.lasting, now)
        ]
