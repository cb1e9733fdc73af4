"""Nodes drop readings after the limit for late ones."""

from __future__ import annotations

import asyncio
import signal
import time
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from benchmarks.cluster import Cluster
from tests.coordinator.node.readings.test_readings import WITHIN_S, audits, batch, column, register, status, submit
from tests.support.simulation import simulated


@pytest.mark.slow
@simulated()
def test_readings_are_pruned_and_a_node_that_joins_later_reports_it(tmp_path: Path, monkeypatch) -> None:
    # A copy that arrives after its block stays this long, and its node would serve it.
    monkeypatch.setattr("coordinator.node.readings.batches._KEPT_BLOCKS", 64)
    parameters = {"late_limit_s": "4", "early_limit_s": "1"}
    with Cluster(tmp_path, pace={"delay_ms": 100, "heartbeat_ms": 50}, parameters=parameters) as cluster:

        async def scenario() -> None:
            await cluster.ready()
            await register(cluster, "alpha", "meter-1")
            start_s = int(time.time()) - 2
            reply = await submit(cluster, "alpha", batch(column(cluster, "meter-1", start_s, (5,), step_s=1)))
            assert reply.code == ""
            await until_pruned(cluster, ("alpha", "beta", "gamma"))
            cluster.kill("delta", signal.SIGTERM)
            for path in cluster.ledger("delta").parent.glob("*.sqlite*"):
                path.unlink()
            cluster.start("delta")
            height = (await status(cluster, "alpha")).height
            await cluster.wait_until(lambda one: one.height >= height and one.may_vote, ("delta",), WITHIN_S)

        asyncio.run(scenario())
        assert [(report.readings, report.readings_pruned) for report in audits(cluster)] == [(0, 1)] * 4


async def until_pruned(cluster: Cluster, names: Sequence[str]) -> None:
    await poll(lambda: all("readings pruned" in cluster.log(name) for name in names))


async def poll(condition: Callable[[], bool]) -> None:
    async with asyncio.timeout(2 * WITHIN_S):
        while not condition():
            await asyncio.sleep(0.1)
