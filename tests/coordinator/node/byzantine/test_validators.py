"""One of four validators breaks the protocol in several ways. The others still finalize, with limited memory."""

from __future__ import annotations

import asyncio
import json
import signal
import statistics
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from benchmarks.cluster import ORGANIZATIONS, Cluster
from coordinator.consensus.evidence import decode_evidence
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.ledger.machine.misconduct import COUNTER, offences
from coordinator.ledger.machine.registry import reputation
from coordinator.ledger.proofs.audit import audit
from coordinator.ledger.storage.store import Store
from coordinator.node.setup.modules import MODULES
from protos.gridaccord.v1 import service_pb2 as pb
from tests.support.simulation import simulated

pytestmark = pytest.mark.slow

PACE = {"delay_ms": 100, "heartbeat_ms": 100}
CULPRIT = "delta"
HONEST = tuple(name for name in ORGANIZATIONS if name != CULPRIT)
SCRIPT = ("-m", "tests.coordinator.node.byzantine.validators")
WARM_S, ATTACK_S = 0.5, 2.5
SIMULATED_ATTACK_S = 1.5
MODES = ("equivocate", "replay", "flood", "garbage")
P50_MAX_S = 0.7
"""Three delays and a leader's timeout."""
GROWTH_MAX = 48 * 2**20


@contextmanager
def running_cluster(folder: Path) -> Iterator[Cluster]:
    with Cluster(folder, pace=PACE, epoch_length=100_000) as cluster:
        asyncio.run(cluster.ready())
        yield cluster


def resident_bytes(cluster: Cluster, name: str) -> int:
    """Return the resident memory of a node's process."""
    lines = Path(f"/proc/{cluster.processes[name].pid}/status").read_text(encoding="ascii").splitlines()
    (kib,) = (line.split()[1] for line in lines if line.startswith("VmRSS"))
    return int(kib) * 1024


async def pay(cluster: Cluster, number: int, sequence: int) -> float:
    """Return the seconds until a payment is final. Payments use the honest nodes in turn."""
    started = time.monotonic()
    async with cluster.client(HONEST[number % len(HONEST)]) as client:
        reply = await client.call("Submit", cluster.request(cluster.transfer("beta", sequence, "gamma")), 60.0)
    assert reply.code == ""
    return time.monotonic() - started


async def next_sequence(cluster: Cluster, at: str) -> int:
    """Return beta's next sequence number according to a node, which may be behind."""
    async with cluster.client(at, "auditor") as client:
        request = pb.ParticipantRequest(chain_id=cluster.chain_id, participant="beta")
        return int((await client.call("GetParticipant", request)).next_sequence)


async def pay_for(cluster: Cluster, seconds: float) -> list[float]:
    """Submit payments one after another for this time, and return their latencies."""
    sequence = max([await next_sequence(cluster, name) for name in HONEST])
    until, latencies = time.monotonic() + seconds, list[float]()
    while time.monotonic() < until:
        latencies.append(await pay(cluster, len(latencies), sequence + len(latencies)))
    return latencies


def connections(cluster: Cluster) -> dict[str, int]:
    """Return how often each honest node has connected to the culprit."""
    shown = f'"event": "connected", "node": "{{}}", "peer": "{CULPRIT}"'
    return {name: cluster.log(name).count(shown.format(name)) for name in HONEST}


def become(cluster: Cluster, mode: str) -> None:
    """Restart the culprit in another mode, and wait until all other nodes are connected to it."""
    cluster.kill(CULPRIT, signal.SIGTERM)
    before, deadline = connections(cluster), time.monotonic() + 60
    cluster.start(CULPRIT, mode, program=SCRIPT)
    while not all(now > before[name] for name, now in connections(cluster).items()):
        assert time.monotonic() < deadline, "\n".join(cluster.log(name)[-1000:] for name in ORGANIZATIONS)
        assert cluster.processes[CULPRIT].poll() is None, cluster.log(CULPRIT)[-3000:]
        time.sleep(0.05)


def check_survival(running: Cluster, mode: str) -> None:
    for name in HONEST:
        assert running.processes[name].poll() is None, running.log(name)[-3000:]
        if mode == "garbage":
            assert f'"refused", "node": "{name}", "peer": "{CULPRIT}", "reason": ' in running.log(name)


@pytest.mark.processes
def test_the_honest_validators_finalize_with_limited_memory(tmp_path: Path) -> None:
    with running_cluster(tmp_path) as running:
        for mode in MODES:
            become(running, mode)
            asyncio.run(pay_for(running, WARM_S))
            before = {name: resident_bytes(running, name) for name in HONEST}
            asyncio.run(pay_for(running, ATTACK_S))
            growth = {name: resident_bytes(running, name) - before[name] for name in HONEST}
            assert max(growth.values()) < GROWTH_MAX, (mode, growth)
            assert [running.processes[name].poll() for name in HONEST] == [None] * 3, mode


@simulated()
def test_payments_stay_quick_audits_pass_and_only_the_culprit_is_convicted(tmp_path: Path) -> None:
    with running_cluster(tmp_path) as running:
        for mode in MODES:
            become(running, mode)
            assert statistics.median(asyncio.run(pay_for(running, SIMULATED_ATTACK_S))) < P50_MAX_S, mode
            check_survival(running, mode)
        check_convictions(running)


def check_convictions(running: Cluster) -> None:
    """Only equivocation can produce evidence."""
    top = asyncio.run(height(running))
    asyncio.run(running.wait_until(lambda status: status.height >= top, HONEST, 60.0))
    for name in ORGANIZATIONS:
        running.kill(name, signal.SIGTERM)
    for name in HONEST:
        report = audit(running.ledger(name), MODULES, Ed25519Scheme(), chain_id=running.chain_id)
        assert report.finding is None, f"{name}: {report.finding}"
        store = Store.open(running.ledger(name))
        view = store.state.view
        store.close()
        found = offences(view, f"{CULPRIT}-validator")
        assert found, f"{name}: {running.log(name)[-3000:]}"
        assert len(found) <= len(HONEST), "one conviction per epoch, unless nodes submit evidence at once"
        assert reputation(view, f"{CULPRIT}-validator", COUNTER) == len(found)
        assert all(not offences(view, f"{honest}-validator") for honest in HONEST)
        lines = [json.loads(line) for line in running.log(name).splitlines() if '"peer fault"' in line]
        proven = [decode_evidence(bytes.fromhex(line["evidence"])) for line in lines if line["evidence"]]
        assert proven, f"{name} has not logged its evidence"


async def height(cluster: Cluster) -> int:
    async with cluster.client("alpha", "auditor") as client:
        return int((await client.call("GetStatus", pb.StatusRequest())).chains[0].height)
