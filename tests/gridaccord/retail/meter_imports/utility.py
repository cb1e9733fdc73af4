"""A region in one process: its ledger file, a validator's checks and billing, a gateway, and the commands.

Only the network, the market's clearing and the clock are replaced.
"""

from __future__ import annotations

import asyncio
import io
import json
import time
from types import SimpleNamespace
from unittest.mock import patch

from typer.testing import CliRunner

from coordinator.escrow.protocol.types import NEUTRAL
from coordinator.interval.chain.region import OFFERS, RegionIntervals
from coordinator.interval.metering.billing import Billing
from coordinator.interval.statements.schedules import Bill, Curve, Offers, Schedule, Scheduled
from coordinator.interval.statements.topics import ALONE, Interval, Step, Topic
from coordinator.ledger.errors import InvalidReadings
from coordinator.ledger.machine.accounts import balance
from coordinator.node.readings.checks import BatchChecks
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.log import Log
from gridaccord.audit.meter_keys import meter_key
from gridaccord.audit.node_ledger import RegionLedger
from gridaccord.cli import app
from gridaccord.cli import readings as command
from gridaccord.member.gateway.adapters.adapter import DeviceError
from gridaccord.member.gateway.metering import Meter, Metering
from gridaccord.member.gateway.store import STORE_FILE, Store
from gridaccord.retail.meter_imports.own_meters import OwnMeters, time_text
from protos.gridaccord.v1 import service_pb2 as pb
from tests.coordinator.interval.interval_chain import IntervalChain
from tests.coordinator.interval.test_interval_region import region
from tests.coordinator.ledger.support import MILLION, TIME_MS

START_S = TIME_MS // 1000 + 3600
MICRO_PER_WH = 50


class Utility:
    """Bob's loads. Time is counted in intervals: `step` 3 is the end of the third one."""

    organization = "bob"

    def __init__(self, folder, monkeypatch, loads=("load",), length_s=900, offer_w=600_000, shift_s=0, **chain):
        self.folder, self.loads, self.length_s, self.offer_w, self.step = folder, loads, length_s, offer_w, 0
        self.opens_s = START_S + shift_s
        resources = [{"name": name, "bus": "1", "owner": "bob", "kind": "load"} for name in loads]
        rules = {"opens_s": self.opens_s, "duration_s": length_s, "gate_closure_s": 0, "billing_delay_s": 1}
        model = region(stepper="", resources=resources, **rules)
        self.path = folder / "ledger.sqlite"
        self.chain = IntervalChain(real=True, modules=model.modules, sections=model.sections, path=self.path, **chain)
        self.genesis, self._checks, self.refusals = self.chain.genesis, BatchChecks(), []
        self._checks.open(self.chain.store, folder / "batches.sqlite")
        settings = SimpleNamespace(chains=[SimpleNamespace(name="A")], organization="bob")
        home = SimpleNamespace(settings=settings, chain_folder=lambda name: folder)
        self._state = folder / "gateway/A"
        self._state.mkdir(parents=True)
        self.own, self.log, self._store = OwnMeters(RegionLedger(home, "A"), self, self._state), io.StringIO(), None
        monkeypatch.setattr(time, "time", lambda: self.seconds(self.step) + 2)
        monkeypatch.setattr(command, "Home", lambda path: home)
        monkeypatch.setattr(command, "_with_node", lambda home, chain, work: asyncio.run(work(self.own)))
        self.restart_node()

    def close(self):
        for part in filter(None, (self._checks, self._store, self.chain.store)):
            part.close()

    def seconds(self, step):
        return self.opens_s + round(step * self.length_s)

    def time(self, step):
        return time_text(self.seconds(step))

    @property
    def books(self):
        return RegionIntervals.of(self.chain.state.view)

    # The node.

    def restart_node(self):
        self.billing = Billing(self.chain.store.readings.registers_wh, self.chain.store.readings.around_wh)

    def block(self, *requests, batch=None, signer="bob"):
        chain = self.chain
        signed = [chain.transaction(signer, *request, ahead=place) for place, request in enumerate(requests)]
        time_ms = max(chain.state.header.time_ms + 1, int(time.time() * 1000))
        final = chain.make(*signed, batches=batch and {0: batch}, time_ms=time_ms)
        chain.store.commit([final])
        self.billing.on_block(final)
        receipt = max(final.applied.receipts, key=lambda one: one.code)
        return pb.SubmitReply(height=receipt.height, code=receipt.code, detail=receipt.detail)

    async def send(self, kind, content):
        return self.block((kind, content))

    async def send_all(self, requests):
        return self.block(*requests)

    async def deliver(self, batch):
        try:
            self._checks.accept(batch.encode(), self.chain.state, (), int(time.time()))
        except InvalidReadings as error:
            self.refusals.append(error.refusal)
            raise CallFailed("in any language", is_invalid=True, refusal=error.refusal) from None
        return self.block(("readings", batch.commitment.SerializeToString()), batch=batch)

    def clear(self, without_offer=()):
        """Give the next interval its schedule."""
        interval, price = Interval(self.seconds(self.step), self.length_s), MICRO_PER_WH * MILLION << 20
        names = sorted({*self.loads} - {*without_offer})
        offers = Offers(interval, tuple((name, Curve(-self.offer_w, ())) for name in names))
        assert not self.block((OFFERS, offers.encode()), self.chain.statement(Topic(interval, Step.GATE), b"")).code
        # The chain adds a standing offer for each silent load.
        offered = sorted({*self.loads} - {*self.books.unoffered(interval)})
        rows = tuple(Scheduled(name, -self.offer_w, price) for name in offered)
        schedule = Schedule(0, rows, tuple(Scheduled(name, 0, price) for name in self.books.unoffered(interval)))
        assert not self.block(self.chain.statement(Topic(interval, Step.SCHEDULE, ALONE), schedule.encode())).code

    def state_bill(self, interval, version, rows, flows=b""):
        message = Bill(self.chain.state.header.height, rows, flows).encode()
        assert not self.block(self.chain.statement(Topic(interval, Step.METERED, 0, version), message)).code

    def settle(self, billing=None):
        """Make all bills that are due, and return their number. One search looks at a few intervals only."""
        made = 0
        for _ in range(self.step + 1):
            while due := (billing or self.billing).due(self.chain.state.view, int(time.time() * 1000)):
                self.state_bill(due.interval, due.version, due.rows, due.flows)
                made += 1
        return made

    # The gateway.

    def start_gateway(self, devices, rollover_wh=None, adapter=None):
        if self._store:
            self._store.close()
        asyncio.run(self.own.register(self.own.unregistered(devices)))
        adapters = {name: adapter or SimpleNamespace(read=lambda name=name: self._show(name)) for name in devices}
        meters = [
            Meter(name, adapters[name], meter_key(self._state, name), (rollover_wh or {}).get(name)) for name in devices
        ]
        self._store = Store(self._state / STORE_FILE)
        self._metering = Metering(meters, self.books.parameters, self.own.ledger, self._store, self)

    def _show(self, device):
        if self._shown_wh.get(device) is None:
            raise DeviceError("no answer")
        return self._shown_wh[device]

    def read(self, shown_wh):
        self._shown_wh = shown_wh
        asyncio.run(self._metering.read(Log(self.log)))
        # Under an old version, this stands in for the gateway of its release. Today's would wait for the lift.
        with patch("gridaccord.member.gateway.metering.check_trading"):
            asyncio.run(self._metering.deliver(Log(self.log)))

    def interval(self, shown_wh=None, without_offer=(), has_schedule=True):
        """Let an interval pass, at whose end the meters show these registers."""
        if has_schedule:
            self.clear(without_offer)
        self.step += 1
        if shown_wh:
            self.read(shown_wh)
        self.settle()

    # The operator.

    def run(self, verb, *arguments, code=0):
        """Run `gridaccord readings`, make the bills that follow, and return the output."""
        result = CliRunner().invoke(
            app, ["readings", verb, str(self.folder), *map(str, arguments), "--chain", "A"], catch_exceptions=False
        )
        assert result.exit_code == code, result.output
        self.settle()
        return result.output

    def load_file(self, device, kind, values_wh, *options, code=0):
        """Import values that are keyed by the step at their end."""
        file = self.folder / "values.csv"
        file.write_text("time,Wh\n" + "".join(f"{self.time(step)},{wh}\n" for step, wh in values_wh.items()))
        form = ("--stamp", "end", "--interval-s", self.length_s) if kind == "interval" else ()
        return self.run("import", file, "--meter", device, "--kind", kind, "--register", *form, *options, code=code)

    def billed_wh(self, load="load"):
        return [-self.books.position(interval, load).metered_wh for interval in self.books.scheduled()]

    def finding(self):
        """Return what `gridaccord audit` objects to, or None."""
        result = CliRunner().invoke(app, ["audit", str(self.path), "--json", "--quiet"], catch_exceptions=False)
        return json.loads(result.stdout)["finding"]

    def check(self):
        """The audit passes, money follows energy, and a node that starts now wants no other bill."""
        assert self.finding() is None
        paid = MICRO_PER_WH * sum(sum(self.billed_wh(load)) for load in self.loads)
        assert [balance(self.chain.state.view, name, "EUR") for name in ("bob", NEUTRAL.decode())] == [-paid, paid]
        assert not self.settle(Billing(self.chain.store.readings.registers_wh, self.chain.store.readings.around_wh))
