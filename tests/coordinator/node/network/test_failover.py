"""A gateway continues with another node if its own goes silent, and peers notice the silence."""

import asyncio
import os
import signal
from contextlib import aclosing, contextmanager

import pytest

from benchmarks.cluster import CHAIN, Cluster
from benchmarks.processes import SERVE
from coordinator.node.network.client import Client
from coordinator.node.network.node_calls import NodeCalls
from coordinator.node.setup.errors import CallFailed
from examples.unattended.files import copy_settings, write_forecasts
from protos.gridaccord.v1 import ledger_pb2
from protos.gridaccord.v1 import service_pb2 as pb
from tests.coordinator.node.readings.test_readings import PACE, PAST_S, at_height, batch, column, register
from tests.gridaccord.support import gridaccord
from tests.support.simulation import START_S, launch, simulated

pytestmark = pytest.mark.slow


@pytest.fixture
def real_cluster(tmp_path):
    with Cluster(tmp_path, pace={**PACE, "heartbeat_ms": 500}) as running:
        asyncio.run(running.ready())
        yield running


@pytest.fixture
def cluster(tmp_path):
    with simulated(), Cluster(tmp_path, pace=PACE) as running:
        asyncio.run(running.ready())
        yield running


@contextmanager
def frozen(cluster, name):
    os.kill(cluster.processes[name].pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(cluster.processes[name].pid, signal.SIGCONT)


def with_gateway(cluster, work, **options):
    async def go():
        calls = NodeCalls(cluster.home("alpha"), CHAIN, **options)
        try:
            async with asyncio.timeout(120):
                await work(calls)
        finally:
            await calls.close()

    asyncio.run(go())


@pytest.mark.processes
def test_calls_streams_and_peers_leave_a_frozen_node(real_cluster):
    """Only real connections show that gRPC's pings notice the silence."""
    cluster = real_cluster

    async def work(calls):
        async with cluster.client("alpha") as direct, aclosing(calls.blocks(1)) as blocks:
            stream = direct.stream(pb.StreamRequest(chain_id=cluster.chain_id))
            await anext(stream)
            seen = [await anext(blocks)]
            with frozen(cluster, "alpha"):
                content = ledger_pb2.Transfer(to="beta", asset="EUR", amount=1).SerializeToString()
                reply = await calls.send("transfer", content)
                seen += [await anext(blocks) for _ in range(reply.height - 1)]
                assert reply.code == ""
                assert [height for height, block in enumerate(seen, 1) if content in block] == [reply.height]
                with pytest.raises(CallFailed, match="unavailable"):
                    _ = [reply async for reply in stream]
                while [peer.name for peer in (await calls.status()).peers if not peer.connected] != ["alpha"]:
                    await asyncio.sleep(0.2)

    with_gateway(cluster, work)


def test_a_stream_gives_up_if_the_chain_has_no_quorum(cluster):
    async def work(calls):
        with pytest.raises(CallFailed, match="makes no progress; check that over two thirds"):
            _ = [block async for block in calls.blocks(1)]

    cluster.kill("gamma")
    cluster.kill("delta")
    with_gateway(cluster, work, standstill_s=1)


def test_a_gateway_waits_for_the_only_validator_of_its_region(tmp_path):
    """Meanwhile, the other nodes answer, but they lack the chain."""

    async def last_height():
        calls = NodeCalls(tmp_path / "nodes" / "town", "town")
        asking = asyncio.ensure_future(calls.last_height())
        await asyncio.sleep(10)
        assert not asking.done()
        launch([*SERVE, str(tmp_path / "nodes" / "town")], tmp_path / "town.log")
        try:
            return await asking
        finally:
            await calls.close()

    with simulated():
        copy_settings(tmp_path, START_S + 3600)
        write_forecasts(tmp_path, range(START_S, START_S + 7200, 3600))
        assert gridaccord("init", tmp_path / "consortium.yaml", "-o", tmp_path / "nodes").code == 0
        launch([*SERVE, str(tmp_path / "nodes" / "coast")], tmp_path / "coast.log")
        assert asyncio.run(last_height()) >= 0


def test_readings_count_as_delivered_if_only_the_reply_was_lost(cluster, monkeypatch):
    submit, lost = Client.submit_readings, []

    async def lose_first_reply(*arguments):
        lost.append(await submit(*arguments))
        await at_height(cluster, lost[0].height)
        raise CallFailed("the link is cut", is_transient=True)

    async def work(calls):
        await register(cluster, "alpha", "meter")
        readings = column(cluster, "meter", PAST_S, [5])
        reply = await calls.deliver(batch(readings))
        assert [(reply.digest, reply.code)] == [(one.digest, "") for one in lost]
        with pytest.raises(CallFailed, match="delivered before"):
            await calls.deliver(batch(readings))

    monkeypatch.setattr(Client, "submit_readings", lose_first_reply)
    with_gateway(cluster, work)
