"""The nodes of a run as tasks on the clock and the network of `benchmarks.week`.

Nodes, gateways and ledgers are the real ones. Work takes no time, so the load of the machine changes no result.
"""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from datetime import datetime
from functools import partial
from math import ceil
from types import SimpleNamespace
from unittest.mock import patch

from actors.validators.node_thread import NodeThread
from benchmarks.week.network import Network
from benchmarks.week.processes import Clock, Process, simulated_time
from gridaccord.runs.runner.run_folder import RunFolder
from tests.support.shortcuts import shortcuts

_LONGEST_S = 1200
"""A run that is stuck fails after this simulated time. Its nodes would make empty blocks for ever."""
_PAUSE_S = 5
"""The simulated time before a run continues."""


class _NodeTask(NodeThread):
    """A node in the caller's event loop."""

    def start(self) -> None:
        self._process = Process(self._home.settings.organization, self.serve)

    async def close(self) -> None:
        if not self._process.main.done():
            await asyncio.sleep(0)  # A node that has just been started must first take its first step.
            self._stopping.set()
        try:
            await self._process.main
        except Exception as error:
            self._failed(error)


@contextmanager
def simulated_nodes(folder: RunFolder) -> Iterator[Callable[[Coroutine], None]]:
    """Let `LocalBackend` start simulated nodes. Return what runs the driver beside them, in place of `asyncio.run`."""
    clock = Clock(_start_s(folder))
    dates = SimpleNamespace(now=lambda zone: datetime.fromtimestamp(clock.now_s(), zone))
    with (
        shortcuts(),
        simulated_time(clock) as loop,
        Network().installed(),
        patch("actors.backends.local_backend.NodeThread", _NodeTask),
        patch("gridaccord.runs.runner.events.datetime", dates),
    ):
        yield partial(_run_driver, loop)


def _start_s(folder: RunFolder) -> int:
    """Return the present time, or a later one if the clock of an earlier part of the run has gone ahead."""
    lines = folder.events.read_text(encoding="utf-8").splitlines() if folder.events.exists() else []
    ends_s = [datetime.fromisoformat(json.loads(line)["at"]).timestamp() + _PAUSE_S for line in lines[-1:]]
    return ceil(max([time.time(), *ends_s]))


def _run_driver(loop: asyncio.AbstractEventLoop, work: Coroutine) -> None:
    async def main() -> None:
        async with asyncio.timeout(_LONGEST_S):
            await Process("driver", lambda: work).main

    try:
        loop.run_until_complete(main())
    finally:
        while left := asyncio.all_tasks(loop):
            for task in left:
                task.cancel()
            loop.run_until_complete(asyncio.wait(left, timeout=1))
        loop.run_until_complete(loop.shutdown_asyncgens())
