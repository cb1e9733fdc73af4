"""Alerts name a condition before it stops the node, and the remedy."""

from __future__ import annotations

import asyncio
import datetime
import io
import json
import time
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from coordinator.consensus.messages import Proposal, encode
from coordinator.interval.chain.region import OFFERS
from coordinator.interval.statements.schedules import Curve, Offers, Schedule, Scheduled
from coordinator.interval.statements.sheets import Borders
from coordinator.interval.statements.topics import ALONE, Step, Topic
from coordinator.ledger.machine.state import SIGNAL, Change
from coordinator.ledger.machine.versions import NEWEST_VERSION
from coordinator.node.hosting import attendance
from coordinator.node.services import alerts as module
from coordinator.node.setup.identity import issue, make_authority
from coordinator.node.setup.log import Log
from coordinator.node.setup.metrics import NodeMetrics
from coordinator.node.transactions.mempool import Mempool
from protos.gridaccord.v1 import ledger_pb2
from tests.coordinator.extensions.contracts.economy_support import Region
from tests.coordinator.interval.test_interval_region import FIRST, region, scheduled_region
from tests.coordinator.ledger.support import VALIDATORS, Chain
from tests.coordinator.node.cross_chain.test_following import Hub
from tests.coordinator.node.hosting.lone_chain import PARTICIPANT_SIGNER, SIGNER, running
from tests.coordinator.node.transactions.test_mempool import queue_of

NOW = datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC)


def alerts(
    folder: Path,
    chain: Chain | None = None,
    queue: Mempool | None = None,
    *,
    clock_ahead_s: float = 0.0,
    market_fault: str = "",
    now_s: float = NOW.timestamp(),
) -> list[str]:
    chain = chain or Chain()
    host: Any = SimpleNamespace(
        genesis=chain.genesis, machine=chain.machine, durable_state=chain.state, fault="", loss=""
    )
    host.effects = SimpleNamespace(missing=None)
    host.clock_ahead_s, host.mempool = clock_ahead_s, queue or queue_of(chain)
    now = datetime.datetime.fromtimestamp(now_s, datetime.UTC)
    return [alert.text for alert in module.alerts([host], [], now, folder, market_fault)]


@pytest.mark.parametrize(
    ("own_days", "authority_days", "kind", "command"),
    [(70, 999, "certificate", "request"), (999, 70, "authority", "extend")],
)
def test_the_log_warns_60_and_14_days_ahead(own_days: int, authority_days: int, kind: str, command: str) -> None:
    own = issue(make_authority("c", NOW, authority_days), SIGNER, "alpha", "alpha", (), NOW, own_days)
    stream = io.StringIO()
    reporter = module.AlertReporter(NodeMetrics(), Log(stream))
    for day in range(75):
        reporter.report(list(module.certificate_alerts(own, NOW + datetime.timedelta(days=day, seconds=1))))
    early, urgent = map(json.loads, stream.getvalue().splitlines())
    assert (early["kind"], urgent["kind"]) == (kind, f"{kind}_urgent")
    assert "expires on 2030-03-12, in 59 days" in early["reason"]
    assert "in 13 days" in urgent["reason"]
    assert f"`gridaccord tls {command}`" in urgent["reason"]


def test_one_alert_does_not_hide_another() -> None:
    stream, metrics = io.StringIO(), NodeMetrics()
    reporter = module.AlertReporter(metrics, Log(stream))
    disk = module.Alert(module.Kind.DISK, "disk")
    coast, valley = (module.Alert(module.Kind.BLOCKED, name, name) for name in ("coast", "valley"))
    counts = []
    for current in ([disk], [disk, coast], [disk, coast, valley], [disk], [coast]):
        reporter.report(current)
        counts.append(metrics.registry.get_sample_value("gridaccord_alerts", {"kind": "blocked"}))
    assert counts == [0, 1, 2, 0, 1]
    assert [json.loads(line)["reason"] for line in stream.getvalue().splitlines()] == [
        "disk",
        "coast",
        "valley",
        "coast",
    ]


def test_a_healthy_node_has_no_alerts(tmp_path: Path) -> None:
    assert alerts(tmp_path, clock_ahead_s=0.4) == []


def test_each_condition_has_a_sentence_with_the_remedy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (clock,) = alerts(tmp_path, clock_ahead_s=-3600.0)
    assert clock == "the clock is 3,600 s behind the other validators' clocks: synchronise it by NTP"
    (fault,) = alerts(tmp_path, market_fault="GATE 0.0: the grid has no bus 7")
    assert fault.endswith("the grid has no bus 7")
    monkeypatch.setattr(module, "FREE_BYTES", 2**80)
    (disk,) = alerts(tmp_path)
    assert "make room" in disk


def test_a_blocked_transaction_names_its_signer(tmp_path: Path) -> None:
    chain = Chain()
    queue = queue_of(chain)
    queue.add(chain.state, chain.pay("alice", "bob", 1, ahead=1))
    for _ in range(module.BLOCKED_BLOCKS):
        chain.make()
    now_s = chain.state.header.time_ms / 1000
    assert alerts(tmp_path, chain, queue, now_s=now_s) == []
    chain.make()
    (alert,) = alerts(tmp_path, chain, queue, now_s=now_s)
    assert "arrived at height 0: ask alice" in alert
    assert alerts(tmp_path, chain, queue, now_s=now_s + 600) == [], "a restored node is fetching old blocks"


def test_a_region_without_a_schedule(tmp_path: Path) -> None:
    chain = scheduled_region(stepper="")
    assert alerts(tmp_path, chain, now_s=FIRST.end_s + 5) == []
    (alert,) = alerts(tmp_path, chain, now_s=FIRST.end_s + 300)
    assert "has had no schedule since 1970-01-01T02:00:00+00:00" in alert
    assert alerts(tmp_path, region(stepper=""), now_s=FIRST.start_s) == []
    assert alerts(tmp_path, region(stepper=""), now_s=FIRST.end_s), "the market has never cleared"
    assert alerts(tmp_path, scheduled_region()) == [], "a stepper closes gates whatever the time is"


@pytest.mark.parametrize(
    ("borders", "missing"),
    [(None, "the other regions"), (Borders(0, ("electricity",)), "the other regions"), (Borders(0), "the hub")],
)
def test_a_region_that_clears_alone(tmp_path: Path, borders, missing) -> None:
    alone = Region()
    alone.chain.block((OFFERS, Offers(FIRST, (("load", Curve(0, ())),)).encode()), signer="bob")
    alone.state(Topic(FIRST, Step.GATE), b"")
    schedule = Schedule(0, (Scheduled("load", 0, 0),), borders=borders)
    assert alone.state(Topic(FIRST, Step.SCHEDULE, ALONE), schedule.encode()) == ""
    (alert,) = alerts(tmp_path, alone.chain)
    assert f"without {missing}" in alert
    assert "enough offers" in alert


def test_only_recent_proposals_of_validators_show_a_wrong_clock(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario() -> None:
        async with running(tmp_path) as host:
            header = replace(host.durable_state.header, height=1, time_ms=int(time.time() - 3600) * 1000)
            proposals = [encode(Proposal(0, view, 0, header, bytes(64))) for view in (1, 2)]
            monkeypatch.setattr(attendance, "_REPEATED_S", 0.0)
            for proposal in proposals:
                await host.receive(PARTICIPANT_SIGNER.public_key, proposal)
            assert host.clock_ahead_s == 0
            for proposal in proposals:
                await host.receive(SIGNER.public_key, proposal)
            assert host.clock_ahead_s >= 3600
        later_s = time.monotonic() + 600
        with monkeypatch.context() as patch:
            patch.setattr(time, "monotonic", lambda: later_s)
            assert host.clock_ahead_s == 0

    asyncio.run(scenario())


def test_a_followed_chain_announces_a_version_that_the_node_lacks(tmp_path: Path) -> None:
    hub = Hub(tmp_path, epoch_length=1000)
    change = Change("version", ledger_pb2.Version(version=NEWEST_VERSION + 1).SerializeToString()).encode()

    async def scenario() -> None:
        async with hub.followed() as chain:
            assert not list(module.alerts([], [chain], NOW, tmp_path, ""))
            hub.grow(1, *(hub.chain.transaction(name, SIGNAL, change) for name in VALIDATORS))
            await hub.until(lambda: chain.durable_state.header.height)
            (alert,) = module.alerts([], [chain], NOW, tmp_path, "")
            assert (alert.kind, alert.subject) == (module.Kind.VERSION, "north")
            assert alerts(tmp_path, hub.chain) == [alert.text], "validators get the same alert"

    asyncio.run(scenario())
