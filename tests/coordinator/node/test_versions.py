"""An upgrade without a flag day: a consortium runs two adjacent protocol versions, and moves to the newer one."""

from __future__ import annotations

import asyncio
import subprocess
from collections.abc import Iterator
from functools import partial

import pytest

from benchmarks.cluster import ORGANIZATIONS, Cluster
from coordinator.consensus.epochs import epoch_of
from coordinator.consensus.header import Header
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.ledger.formats.block import decode_block
from coordinator.ledger.formats.transaction import Transaction, sign_transaction
from coordinator.ledger.machine.genesis import machine_of
from coordinator.ledger.machine.state import SIGNAL, Change
from coordinator.ledger.machine.versions import NEWEST_VERSION
from coordinator.ledger.proofs import audit
from coordinator.ledger.storage.keys import load_key
from coordinator.node.setup.errors import CallFailed
from coordinator.node.setup.modules import MODULES
from protos.gridaccord.v1 import ledger_pb2, service_pb2
from tests.support.simulation import simulated

pytestmark = pytest.mark.slow

SCRIPT = ("-m", "tests.coordinator.node.versioned")
PACE = {"delay_ms": 100, "heartbeat_ms": 100, "minimum_interval_ms": 50}
EPOCH_LENGTH = 20
NOW, NEXT = NEWEST_VERSION, NEWEST_VERSION + 1
NEW, OLD = ORGANIZATIONS[:3], ORGANIZATIONS[3]


@pytest.fixture
def mixed(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Yield three nodes that also support the next version, and one that does not."""
    with simulated():
        cluster = Cluster(tmp_path_factory.mktemp("versions"), pace=PACE, epoch_length=EPOCH_LENGTH)
        for name in NEW:
            cluster.start(name, program=SCRIPT)
        cluster.start(OLD, str(NOW), str(NOW), program=SCRIPT)
        asyncio.run(cluster.ready())
        yield cluster


async def signal_version(cluster: Cluster, organization: str, version: int) -> int:
    """Signal that a validator supports a version. Return the height of the signal's block."""
    name, key = f"{organization}-validator", load_key(cluster.home(organization) / "keys" / "validator.key")
    content = Change("version", ledger_pb2.Version(version=version).SerializeToString()).encode()
    async with cluster.client(organization) as client:
        request = service_pb2.ParticipantRequest(chain_id=cluster.chain_id, participant=name)
        sequence = int((await client.call("GetParticipant", request)).next_sequence)
        body = Transaction(name, sequence, 10**9, SIGNAL, content)
        signed = sign_transaction(key, cluster.chain_id, body)
        reply = await client.call("Submit", cluster.request(signed), 60.0)
    assert reply.code == "", reply.detail
    return int(reply.height)


async def header(cluster: Cluster, at: str, height: int) -> Header:
    await cluster.wait_until(lambda status: status.height >= height, (at,), 60.0)
    async with cluster.client(at, "auditor") as client:
        request = service_pb2.BlockRequest(chain_id=cluster.chain_id, height=height)
        return decode_block((await client.call("GetBlock", request)).block).header


def ended(cluster: Cluster, name: str) -> str:
    """Wait until a node has stopped with an error, and return the end of its log."""
    try:
        code = cluster.processes[name].wait(60)
    except subprocess.TimeoutExpired:
        raise AssertionError(f"{name} still runs:\n{cluster.log(name)[-3000:]}") from None
    assert code != 0
    return cluster.log(name)[-3000:]


def check_audit(cluster: Cluster, name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Audit a ledger with a program that supports both versions."""
    monkeypatch.setattr(audit, "machine_of", partial(machine_of, versions=(NOW, NEXT)))
    report = audit.audit(cluster.ledger(name), MODULES, Ed25519Scheme(), chain_id=cluster.chain_id)
    assert report.finding is None, f"{name}: {report.finding}"


def test_an_upgrade_without_a_flag_day(mixed: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    """The signals of the validators decide when the new version begins. Nodes are upgraded one by one."""
    heights = [asyncio.run(signal_version(mixed, name, NEXT)) for name in NEW]
    signalled = epoch_of(heights[-1], EPOCH_LENGTH)
    assert asyncio.run(header(mixed, "alpha", heights[-1])).version == NOW
    # The old node takes part until it learns that the epoch after the next needs the new version.
    reason = (
        f"epoch {signalled + 2} uses protocol version {NEXT}, but this software speaks only versions {NOW} to {NOW}"
    )
    reason += ": upgrade it"
    assert reason in ended(mixed, OLD)
    before = mixed.log(OLD).count(reason)
    mixed.start(OLD, str(NOW), str(NOW), program=SCRIPT)
    ended(mixed, OLD)
    assert mixed.log(OLD).count(reason) > before
    first = (signalled + 2) * EPOCH_LENGTH + 1
    versions = [asyncio.run(header(mixed, "beta", height)).version for height in (first - 1, first)]
    assert versions == [NOW, NEXT]
    mixed.start(OLD, program=SCRIPT)
    asyncio.run(mixed.wait_until(lambda status: status.height > first and status.may_vote, (OLD,), 60.0))
    # After its upgrade the old node votes: without alpha, its vote is needed.
    mixed.kill("alpha")
    with pytest.raises(CallFailed, match=f"runs version {NOW}, {NEXT}, not {NEXT + 1}; install the new release first"):
        asyncio.run(signal_version(mixed, "beta", NEXT + 1))
    seen: list[int] = []

    def has_grown(status: service_pb2.ChainStatus) -> bool:
        seen.append(status.height)
        return seen[-1] > seen[0]

    asyncio.run(mixed.wait_until(has_grown, ("beta",), 60.0))
    check_audit(mixed, "beta", monkeypatch)
    check_audit(mixed, OLD, monkeypatch)
    # A node that no longer supports the current version does not start.
    mixed.start("alpha", "98", "99", program=SCRIPT)
    assert f"uses protocol version {NEXT}, but this software speaks only versions 98 to 99" in ended(mixed, "alpha")
