"""No reading is lost or doubled: after a kill, a full disk, a lost reply or a broken meter."""

from __future__ import annotations

import asyncio
import io
import time
from contextlib import nullcontext
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from coordinator.consensus.signing import Ed25519Scheme, Ed25519Signer
from coordinator.interval.chain.region_records import Parameters
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import InvalidReadings, StoreFull
from coordinator.ledger.formats.column import Column, Reading, sign_column
from coordinator.ledger.formats.meter_batch import MeterBatch
from coordinator.ledger.machine.meter_log import MeterFacts
from coordinator.ledger.machine.readings import PendingReadings, ReadingRules, check_places, check_signature
from coordinator.ledger.machine.versions import NEWEST_VERSION
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.log import Log
from gridaccord.audit.node_ledger import interval_at
from gridaccord.member.gateway.adapters.adapter import DeviceError
from gridaccord.member.gateway.alerts import Alerts
from gridaccord.member.gateway.metering import Meter, Metering, SigningMeter
from gridaccord.member.gateway.store import Store
from protos.gridaccord.v1 import service_pb2 as pb
from tests.coordinator.ledger.support import Chain

CHAIN = bytes(32)
PARAMETERS = Parameters("EUR", bytes(32), "", "", 0, 60, 0, 0, 10, 0)
SIGNERS = {name: Ed25519Signer(name.encode().ljust(32, b".")) for name in ("a.injected", "b.withdrawn")}


class _Empty:
    """An index without readings."""

    def before(self, device: str, start_s: int) -> None: ...

    def after(self, device: str, start_s: int) -> None: ...

    def between(self, device: str, start_s: int, end_s: int) -> list[Reading]:
        return []


@dataclass
class Node:
    """Checks batches like a node. It fails as `failures` say: before or after it has stored the batch."""

    genesis: Any = field(default_factory=lambda: SimpleNamespace(chain_id=CHAIN, name="town"))
    pending: PendingReadings = field(default_factory=lambda: PendingReadings(_Empty()))
    final: dict[tuple[str, int], Reading] = field(default_factory=dict)
    failures: list[str] = field(default_factory=list)
    version: int = NEWEST_VERSION

    async def deliver(self, batch: MeterBatch) -> pb.SubmitReply:
        failure = self.failures.pop(0) if self.failures else ""
        if failure == "before":
            raise CallFailed("unavailable", is_transient=True)
        try:
            for signed in batch.columns:
                check_signature(signed, SIGNERS[signed.column.device].public_key, CHAIN, Ed25519Scheme())
            check_places(batch, self.pending, ReadingRules(), int(time.time()))
        except InvalidReadings as error:
            raise CallFailed(f"127.0.0.1:1: failed_precondition: {error}", refusal=error.refusal) from None
        self.final |= {(reading.device, reading.start_s): reading for reading in batch.readings()}
        if failure == "after":
            raise CallFailed("deadline_exceeded", is_transient=True)
        return pb.SubmitReply()

    def last_block_s(self) -> float:
        return time.time()

    def meters(self):
        return nullcontext((self.pending, MeterFacts(Chain(version=self.version).state.view)))

    def final_readings(self, places: list[tuple[str, int]]) -> dict[tuple[str, int], Reading]:
        return {place: self.final[place] for place in places if place in self.final}


@dataclass
class Register:
    """A meter whose register grows by 1 Wh with each reading."""

    register_wh: int = 0
    problem: str = ""

    def read(self) -> int:
        if self.problem:
            raise DeviceError(self.problem)
        self.register_wh += 1
        return self.register_wh

    def write(self, power_w: int) -> None: ...


class Site:
    """A gateway's meters. `restart` starts it again as after a kill: only its file is left."""

    now_s = 999_960.5
    """Half a second after 1970-01-12T13:46:00."""
    parameters = PARAMETERS

    def __init__(self, folder: Path) -> None:
        self.node, self.registers = Node(), {name: Register() for name in SIGNERS}
        self.log, self._folder = io.StringIO(), folder
        self.restart()

    def restart(self) -> None:
        self.store = Store(self._folder / "gateway.sqlite")
        meters = [Meter(name, self.registers[name], signer) for name, signer in SIGNERS.items()]
        node: Any = self.node
        self.alerts = Alerts()
        self.metering = Metering(meters, self.parameters, node, self.store, node, alerts=self.alerts)

    def look(self, later_s: float) -> str:
        """Let the gateway work once after some time, and return its alerts."""
        self.now_s += later_s
        asyncio.run(self.metering.read(Log(self.log)))
        self.deliver()
        return " ".join(alert.text for alert in self.alerts.current)

    def read(self) -> None:
        """Read the meters at the end of the next interval."""
        self.now_s += PARAMETERS.duration_s
        asyncio.run(self.metering.read(Log(self.log)))

    def deliver(self) -> None:
        asyncio.run(self.metering.deliver(Log(self.log)))

    def check(self, count: int) -> None:
        """Check that each register value became final, exactly once."""
        for name in SIGNERS:
            values = [reading.register_wh for (device, _), reading in sorted(self.node.final.items()) if device == name]
            assert values == list(range(1, count + 1))
        assert not self.store.waiting_readings(10)


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Site:
    made = Site(tmp_path)
    monkeypatch.setattr(time, "time", lambda: made.now_s)
    return made


@pytest.mark.parametrize("failure", ["before", "after"])
def test_readings_are_final_once_although_the_call_fails_and_the_gateway_is_killed(site: Site, failure: str) -> None:
    site.node.failures = [failure]
    site.read()
    with pytest.raises(CallFailed):
        site.deliver()
    site.restart()
    site.read()
    site.deliver()
    site.check(2)


def test_a_meter_is_read_once_an_interval(site: Site) -> None:
    site.read()
    site.restart()
    asyncio.run(site.metering.read(Log(site.log)))
    site.deliver()
    site.check(1)


def test_readings_wait_in_memory_while_the_disk_is_full(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(columns: object) -> None:
        raise StoreFull("no room")

    with monkeypatch.context() as full:
        full.setattr(site.store, "add_readings", fail)
        with pytest.raises(StoreFull):
            site.read()
    site.read()
    site.deliver()
    site.check(2)


def test_a_reading_with_the_signature_of_its_meter_is_forwarded_unchanged(site: Site) -> None:
    signer, source = SIGNERS["b.withdrawn"], SimpleNamespace()
    meter = SigningMeter("b.withdrawn", source, signer.public_key)
    site.now_s += PARAMETERS.duration_s
    interval = interval_at(PARAMETERS, site.now_s - PARAMETERS.duration_s)
    column = Column("b.withdrawn", interval.start_s, interval.duration_s, 0, (interval.end_s * 1000,), (7,))
    signed = sign_column(signer, CHAIN, column)
    source.message = signed.envelope.encode().hex
    assert meter.read(interval, CHAIN) == signed
    assert meter.read(Interval(interval.end_s, interval.duration_s), CHAIN) is None, "the next reading may still come"
    with pytest.raises(DeviceError, match="a reading of b"):
        replace(meter, device="c.withdrawn").read(interval, CHAIN)
    for wrong in (sign_column(SIGNERS["a.injected"], CHAIN, column).envelope.encode().hex(), "12.5"):
        source.message = lambda wrong=wrong: wrong
        with pytest.raises(DeviceError, match="not a signed reading of this meter"):
            meter.read(interval, CHAIN)


def test_a_broken_meter_holds_up_no_other(site: Site) -> None:
    site.read()
    site.deliver()
    site.registers["a.injected"].register_wh = -10
    site.read()
    site.deliver()
    assert sorted(device for device, _ in site.node.final) == ["a.injected", "b.withdrawn", "b.withdrawn"]
    assert "readings refused" in site.log.getvalue()
    site.registers["b.withdrawn"].problem = "no answer"
    site.read()
    assert '"meter not read", "device": "b.withdrawn", "reason": "no answer"' in site.log.getvalue()
    site.restart()
    assert len(site.store.waiting_readings(10)) == 2, "refused readings are sent again after a restart"


@pytest.mark.parametrize(("length_s", "latest_s"), [(20, 5), (120, 12), (3600, 60)])
def test_a_gateway_that_starts_late_does_not_backdate_its_reading(site: Site, length_s: int, latest_s: int) -> None:
    site.parameters = replace(PARAMETERS, opens_s=999_960, duration_s=length_s)
    site.restart()
    assert not site.look(latest_s)
    site.check(0)
    site.restart()
    assert not site.look(length_s - 1)
    site.check(1)


@pytest.mark.parametrize(("answer_s", "is_in_time"), [(5, True), (6, False), (30, False)])
def test_a_register_that_is_asked_in_time_but_answers_late_does_not_count(site: Site, answer_s, is_in_time) -> None:
    def read_slowly() -> int:
        site.now_s += answer_s
        return 7

    meter = Meter("b.withdrawn", SimpleNamespace(read=read_slowly), SIGNERS["b.withdrawn"])
    site.metering = Metering([meter], PARAMETERS, site.node, site.store, site.node, alerts=site.alerts)
    site.look(0)
    assert [reading.register_wh for reading in site.node.final.values()] == ([7] if is_in_time else [])
    assert ("13:46:00+00:00, none within 6 s" in site.look(1)) != is_in_time


@pytest.mark.parametrize(("problem", "counts"), [("", [2, 2]), ("no answer", [0, 3])])
def test_a_slow_meter_does_not_keep_another_one_unread(site: Site, monkeypatch, problem, counts) -> None:
    """Each meter takes 4 s, so only the first one of a round is in time."""

    def read_slowly(register: Register) -> int:
        site.now_s += 4
        return read(register)

    read = Register.read
    monkeypatch.setattr(Register, "read", read_slowly)
    monkeypatch.setattr("gridaccord.member.gateway.metering.READERS", 1)
    site.registers["a.injected"].problem = problem
    for _ in range(4):
        site.look(0)
        site.now_s += 60 - 8
    assert [sum(device == name for device, _ in site.node.final) for name in SIGNERS] == counts


def test_a_meter_that_is_always_too_slow_does_not_always_come_first(site: Site, monkeypatch) -> None:
    def read_slowly() -> int:
        site.now_s += 7
        return 7

    site.registers["a.injected"].read = read_slowly
    monkeypatch.setattr("gridaccord.member.gateway.metering.READERS", 1)
    for _ in range(4):
        site.look(0)
        site.now_s += 60 - 7
    assert [device for device, _ in site.node.final] == ["b.withdrawn"] * 2


def test_a_dropped_register_has_an_alert_although_the_next_one_follows_at_once(site: Site) -> None:
    delays_s = [60, 0]

    def read() -> int:
        site.now_s += delays_s.pop(0)
        return 7

    meter = Meter("b.withdrawn", SimpleNamespace(read=read), SIGNERS["b.withdrawn"])
    site.metering = Metering([meter], PARAMETERS, site.node, site.store, site.node, alerts=Alerts(Log(site.log)))
    site.look(0)
    site.look(1)
    assert len(site.node.final) == 1
    assert "no reading came from b.withdrawn (at 1970-01-12T13:46:00+00:00" in site.log.getvalue()


def test_an_unread_meter_has_an_alert_until_its_next_reading(site: Site) -> None:
    site.registers["b.withdrawn"].problem = "no answer"
    assert not site.look(0), "it may still answer in time"
    assert not site.look(5)
    alert = site.look(1)
    assert "no reading came from b.withdrawn (at 1970-01-12T13:46:00+00:00, no answer): check the meter" in alert
    site.registers["b.withdrawn"].problem = ""
    assert site.look(53) == alert
    assert not site.look(1)
    assert not site.look(10)


def test_a_signing_meter_without_new_readings_has_an_alert(site: Site) -> None:
    signer = SIGNERS["b.withdrawn"]
    old = sign_column(signer, CHAIN, Column("b.withdrawn", 0, 60, 0, (60_000,), (7,)))
    meter = SigningMeter("b.withdrawn", SimpleNamespace(message=old.envelope.encode().hex), signer.public_key)
    site.metering = Metering([meter], PARAMETERS, site.node, site.store, site.node, alerts=site.alerts)
    assert not site.look(0)
    assert not site.look(59)
    assert "b.withdrawn (at 1970-01-12T13:46:00+00:00, none within 60 s)" in site.look(1)


def test_a_refused_meter_has_an_alert_until_a_reading_passes(site: Site) -> None:
    site.registers["a.injected"].register_wh = 2**32 - 2
    alert = site.look(0)
    assert "the chain refuses the readings of a.injected" in alert
    assert "4294967295 Wh, which no working meter sends): repair the meter" in alert
    site.restart()
    assert site.look(10) == alert
    site.registers["a.injected"].register_wh = 5
    assert not site.look(50)
    site.restart()
    assert not site.look(10), "the old reading is refused again, but the meter works"


def test_deliveries_that_fail_for_a_minute_have_an_alert(site: Site) -> None:
    for later_s, count in ((0, 0), (59, 0), (1, 1)):
        site.now_s += later_s
        site.metering.alerts.show_delivery(CallFailed("unavailable"))
        assert len(site.alerts.current) == count
    assert "no readings since 1970-01-12T13:46:00+00:00 (unavailable): check the node" in site.alerts.current[0].text
    site.metering.alerts.show_delivery(None)
    assert not site.alerts.current


def test_readings_wait_while_the_chain_raises_its_version(site: Site) -> None:
    """Version 4 would refuse these start times."""
    site.parameters = replace(PARAMETERS, opens_s=7)
    site.node.version = 4
    site.restart()
    for later_s in (7, 60):
        with pytest.raises(CallFailed, match="once its nodes have lifted it"):
            site.look(later_s)
    assert not site.node.final
    site.node.version = NEWEST_VERSION
    assert not site.look(60)
    site.check(3)


@pytest.mark.parametrize("restarts", [True, False])
def test_a_reading_by_a_clock_that_was_ahead_blocks_no_other_and_is_never_billed(site: Site, restarts: bool) -> None:
    site.look(60)
    site.now_s += 180
    site.read()
    site.now_s -= 240
    if restarts:
        site.restart()
    site.look(0)
    assert [site.look(60) for _ in range(4)] == [""] * 4
    assert [one.register_wh for one in site.node.final.values() if one.device == "a.injected"] == [1, 3, 4, 5, 6]


@pytest.mark.parametrize("delivered", [0, 1])
def test_a_clock_that_is_behind_costs_no_waiting_reading(site: Site, delivered: int) -> None:
    for _ in range(delivered):
        site.look(60)
    site.read()
    site.look(-7200)
    site.look(7260)
    site.check(delivered + 2)


@pytest.mark.parametrize("chain_runs", [True, False])
def test_a_clock_that_falls_back_among_waiting_readings_deletes_none(site: Site, chain_runs: bool) -> None:
    site.look(60)
    stopped_s = site.now_s
    site.node.last_block_s = lambda: site.now_s + 360 if chain_runs else stopped_s
    for _ in range(5):
        site.read()
    site.now_s -= 360
    for _ in range(3):
        site.read()
    site.look(240)
    site.check(7)
