"""A run reports validators that do not start."""

from __future__ import annotations

import asyncio
import json
import socket
from pathlib import Path

import pytest

from benchmarks.cluster import CHAIN, Cluster
from coordinator.node.network import node_calls
from coordinator.node.network.node_calls import NodeCalls

pytestmark = pytest.mark.slow


@pytest.mark.processes
def test_a_chain_is_ready_without_one_node_and_names_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Regression: a run with three of four validators of each chain gave no warning."""

    async def absent(cluster: Cluster) -> tuple[str, ...]:
        calls = NodeCalls(cluster.home("alpha"), CHAIN)
        try:
            return await calls.ready()
        finally:
            await calls.close()

    with Cluster(tmp_path) as cluster:
        assert asyncio.run(absent(cluster)) == ()
        cluster.kill("delta")
        monkeypatch.setattr(node_calls, "_GATHER_S", 1.0)
        assert asyncio.run(absent(cluster)) == ("delta",)


@pytest.mark.processes
def test_the_log_of_a_node_names_a_port_that_is_in_use(tmp_path: Path) -> None:
    with Cluster(tmp_path) as cluster, socket.socket() as taken:
        asyncio.run(cluster.ready())
        cluster.kill("delta")
        # If the node had accepted a connection, that still holds the port after the kill.
        taken.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        taken.bind(("127.0.0.1", cluster.ports["delta"]))
        taken.listen()
        cluster.start("delta")
        assert cluster.processes["delta"].wait(300) != 0
        events = [json.loads(line) for line in cluster.log("delta").splitlines() if line.startswith("{")]
        (last,) = (event for event in events if event["level"] == "error")
        assert last["event"] == "failed"
        assert str(cluster.ports["delta"]) in last["reason"]
