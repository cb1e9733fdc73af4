"""Final readings survive the kill of real processes, at any moment."""

from __future__ import annotations

import asyncio
import random
import signal
import time
from collections.abc import Iterator

import pytest

from benchmarks.cluster import ORGANIZATIONS, Cluster
from coordinator.node.setup.errors import CallFailed
from tests.coordinator.node.readings.test_readings import (
    MINUTE_S,
    PACE,
    WITHIN_S,
    at_height,
    batch,
    column,
    delivered_before,
    readings,
    register,
    status,
    submit,
)

pytestmark = pytest.mark.slow

PAST_S = int(time.time()) // MINUTE_S * MINUTE_S - 20 * 86_400


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with Cluster(tmp_path_factory.mktemp("readings"), pace=PACE) as cluster:
        asyncio.run(cluster.ready())
        yield cluster


@pytest.mark.processes
@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(2))
def test_final_readings_survive_kills(running: Cluster, seed: int) -> None:
    rng, before, final = random.Random(seed), readings(running), 0
    name = f"killed-{seed}"

    async def until_killed(start: int) -> int:
        done = 0
        while True:
            try:
                await submit(
                    running, "alpha", batch(column(running, name, PAST_S + 60 * (start + done), (start + done,)))
                )
            except CallFailed as error:
                assert "delivered before" in str(error) or "unavailable" in str(error) or "cancelled" in str(error)
                if "delivered before" not in str(error):
                    return done
            done += 1

    async def scenario() -> int:
        await register(running, "alpha", name)
        done = 0
        for _ in range(3):
            work = asyncio.create_task(until_killed(done))
            await asyncio.sleep(rng.uniform(0.1, 1.0))
            running.kill("alpha", signal.SIGKILL)
            done += await work
            running.start("alpha")
            await running.wait_until(lambda one: one.may_vote and one.height > 0, ("alpha",), WITHIN_S)
        # The last kill interrupted a reading. Deliver it now, or it could become final during the next test.
        assert await delivered_before(running, "alpha", batch(column(running, name, PAST_S + 60 * done, (done,))))
        reply = await submit(running, "beta", batch(column(running, name, PAST_S + 86_400, (10**6,))))
        await at_height(running, reply.height)
        return done + 2

    final = asyncio.run(scenario())
    assert readings(running) - before == final, f"seed {seed}"


@pytest.mark.processes
def test_all_nodes_recover_after_being_killed_at_once(running: Cluster) -> None:
    """After the restart, each batch is either final or can be submitted again. The chain never lacks a batch."""
    before = readings(running)

    async def attempt(name: str, at: str) -> None:
        try:
            await submit(running, at, batch(column(running, name, PAST_S, (1, 2))))
        except CallFailed as error:
            assert "unavailable" in str(error) or "cancelled" in str(error), error

    async def scenario() -> None:
        names = [f"all-{at}" for at in ORGANIZATIONS]
        await register(running, "alpha", *names)
        work = [asyncio.create_task(attempt(name, at)) for name, at in zip(names, ORGANIZATIONS, strict=True)]
        await asyncio.sleep(0.15)
        for at in ORGANIZATIONS:
            running.processes[at].kill()
        await asyncio.gather(*work)
        for at in ORGANIZATIONS:
            running.processes[at].wait(WITHIN_S)
            running.start(at)
        await running.wait_until(lambda one: one.may_vote and one.height > 0, ORGANIZATIONS, WITHIN_S)
        for name in names:
            assert await delivered_before(running, "beta", batch(column(running, name, PAST_S, (1, 2))))
        await at_height(running, (await status(running, "beta")).height)

    asyncio.run(scenario())
    assert readings(running) == before + 8
