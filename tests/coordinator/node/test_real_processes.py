"""Four nodes in four processes, connected by TLS: they finalize, survive kills, and conserve money."""

from __future__ import annotations

import asyncio
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from benchmarks.cluster import ORGANIZATIONS, Cluster
from coordinator.consensus.signing import Ed25519Scheme
from coordinator.ledger.formats.sizes import MIB
from coordinator.node.network.node_calls import NodeCalls
from coordinator.node.services.proving import verify_receipt
from coordinator.node.setup.home import Home
from protos.gridaccord.v1 import service_pb2 as pb
from tests.coordinator.node.test_cluster import MONEY, PACE, balance, check_audits, pay

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with Cluster(tmp_path_factory.mktemp("cluster"), pace=PACE, epoch_length=30) as cluster:
        asyncio.run(cluster.ready())
        yield cluster


@pytest.mark.processes
def test_a_long_transaction_becomes_final_and_its_block_can_be_read_often(tmp_path: Path) -> None:
    async def scenario(cluster: Cluster) -> None:
        await cluster.ready()
        calls = NodeCalls(cluster.home("alpha"), Home(cluster.home("alpha")).settings.chains[0].name, 180.0)
        try:
            reply = await calls.send("transfer", bytes(10 * MIB))
            assert reply.code == "malformed"
            assert len(await anext(calls.blocks(reply.height))) > 10 * MIB
        finally:
            await calls.close()
        await cluster.wait_until(lambda status: status.height >= reply.height, ORGANIZATIONS)
        async with cluster.client("beta") as client:
            for _ in range(30):  # Together, these replies exceed the room of a caller.
                request = pb.BlockRequest(chain_id=cluster.chain_id, height=reply.height)
                assert len((await client.call("GetBlock", request)).block) > 10 * MIB

    with Cluster(tmp_path, pace={**PACE, "delay_ms": 2000}) as cluster:
        asyncio.run(scenario(cluster))


@pytest.mark.processes(ci="kill")
def test_a_transaction_is_final_on_every_node_and_proven(running: Cluster) -> None:
    async def scenario() -> None:
        reply = await pay(running, "alpha", "beta", 5)
        assert reply.code == ""
        await running.wait_until(lambda status: status.height >= reply.height, ORGANIZATIONS)
        genesis = Home(running.home("gamma")).genesis("hub")
        for name in ORGANIZATIONS:
            async with running.client(name, "auditor") as client:
                request = pb.TransactionRequest(chain_id=running.chain_id, digest=reply.digest)
                proof = await client.call("GetTransaction", request)
            header, receipt = verify_receipt(proof, reply.digest, genesis, Ed25519Scheme())
            assert (header.height, receipt.code) == (reply.height, "")

    asyncio.run(scenario())


@pytest.mark.processes(ci="kill")
def test_a_killed_node_comes_back_and_no_final_payment_is_lost(running: Cluster) -> None:
    async def scenario() -> None:
        paid = [await pay(running, "beta", "gamma", 7)]
        running.kill("delta", signal.SIGKILL)
        paid += [await pay(running, name, "alpha", 11) for name in ("beta", "gamma", "beta")]
        top = max(reply.height for reply in paid)
        running.start("delta")
        await running.wait_until(lambda status: status.height >= top and status.may_vote, ("delta",))
        # Without alpha, finality needs the vote of the node that came back.
        running.kill("alpha", signal.SIGKILL)
        reply = await pay(running, "delta", "gamma", 13)
        assert reply.code == ""
        running.start("alpha")
        await running.wait_until(lambda status: status.height >= reply.height, ORGANIZATIONS)
        for at in ORGANIZATIONS:
            assert sum([await balance(running, owner, at) for owner in ORGANIZATIONS]) == 4 * MONEY
            async with running.client(at, "auditor") as client:
                for one in paid:
                    request = pb.TransactionRequest(chain_id=running.chain_id, digest=one.digest)
                    assert (await client.call("GetTransaction", request)).receipt

    asyncio.run(scenario())
    check_audits(running)


@pytest.mark.processes(ci="kill")
def test_a_node_exits_cleanly_on_sigterm(running: Cluster) -> None:
    running.kill("beta", signal.SIGTERM)
    assert running.processes["beta"].returncode == 0
    running.start("beta")
    asyncio.run(running.wait_until(lambda status: status.may_vote and status.height > 0, ("beta",)))
