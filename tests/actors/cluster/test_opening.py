"""A run waits for nodes that are opening large ledgers, but not for failed ones and not for ever."""

from __future__ import annotations

import asyncio
import math
from pathlib import Path
from types import SimpleNamespace

from ray.exceptions import RayActorError

from actors.backends.ray_backend import RayBackend
from actors.cluster.machines.machine import MachineLost
from actors.cluster.settings import Cluster


def wait_for(answers: dict[str, list], deadline: float) -> None:
    """Wait for nodes that use up these answers to `is_serving`."""

    async def wait(answer):
        if isinstance(answer, Exception):
            raise answer
        return answer

    backend = RayBackend(Cluster(), Path())
    for name, own in answers.items():
        backend._validators[name, 0] = SimpleNamespace(is_serving=SimpleNamespace(remote=lambda own=own: own.pop(0)))
        backend._machines[name, 0] = SimpleNamespace(wait=wait)
    asyncio.run(backend._opened(deadline))


def test_each_node_is_asked_until_it_serves_or_has_failed():
    answers = {"alpha": [False, RayActorError()], "bravo": [MachineLost("gone")], "charlie": [False, False, True]}
    wait_for(answers, math.inf)
    assert not any(answers.values())


def test_no_node_is_awaited_after_the_deadline():
    answers = {"alpha": [False]}
    wait_for(answers, -math.inf)
    assert answers == {"alpha": [False]}
