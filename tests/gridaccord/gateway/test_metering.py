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
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.log import Log
from gridaccord.gateway.adapters.adapter import DeviceError
from gridaccord.gateway.ledger import interval_at
from gridaccord.gateway.metering import Meter, Metering, SigningMeter
from gridaccord.gateway.store import Store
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

    genesis: Any = field(default_factory=lambda: SimpleNamespace(chain_id=CHAIN))
    pending: PendingReadings = field(default_factory=lambda: PendingReadings(_Empty()))
    final: dict[tuple[str, int], Reading] = field(default_factory=dict)
    failures: list[str] = field(default_factory=list)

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

    def meters(self):
        return nullcontext((self.pending, MeterFacts(Chain().state.view)))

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

    now_s = 1_000_000.5

    def __init__(self, folder: Path) -> None:
        self.node, self.registers = Node(), {name: Register() for name in SIGNERS}
        self.log, self._folder = io.StringIO(), folder
        self.restart()

    def restart(self) -> None:
        self.store = Store(self._folder / "gateway.sqlite")
        meters = [Meter(name, self.registers[name], signer) for name, signer in SIGNERS.items()]
        node: Any = self.node
        self.metering = Metering(meters, PARAMETERS, node, self.store, node)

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
