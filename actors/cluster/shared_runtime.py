"""The timeouts and threads of nodes that share a process."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import Executor, Future
from typing import Any

from actors.cluster.cpu_accounts import TimedThreads
from actors.virtual_time.loop import InlineExecutor
from coordinator.runtime import Runtime, runtime

_NODES_IN_USUAL_TIMEOUT = 4
"""All nodes connect at once. If handshakes expire while they wait, their repetitions leave no time to finish any."""
_NODES_IN_USUAL_PAUSE = 16


class SharedRuntime(Runtime):
    """The runtime of one node, or of the gateways, in a process with so many `nodes`."""

    shares_process = True

    def __init__(self, nodes: int) -> None:
        self._nodes = nodes

    def timeout_s(self, usual_s: float) -> float:
        return usual_s * max(1, self._nodes / _NODES_IN_USUAL_TIMEOUT)

    def pause_s(self, usual_s: float) -> float:
        return usual_s * max(1, self._nodes / _NODES_IN_USUAL_PAUSE)

    def new_thread(self, name: str) -> Executor:
        return TimedThreads(1, name)


class SmallRuntime(SharedRuntime):
    """A small node computes in the event loop, because handing its work to threads takes longer than the work.

    The loop must not wait for the disk. It writes only followed chains, whose last blocks a node can fetch again.
    Validated chains keep their threads, which have the default runtime and sync each commit.
    """

    syncs_commits = False

    def new_thread(self, name: str) -> Executor:
        return InlineExecutor()

    def new_disk_thread(self, name: str) -> Executor:
        return super().new_thread(name)


class HelperThreads(TimedThreads):
    """The threads of `asyncio.to_thread`. Small nodes get none, because SQLite ties a connection to its thread."""

    def submit(self, work: Callable[..., Any], /, *arguments: Any, **options: Any) -> Future[Any]:
        if isinstance(runtime(), SmallRuntime):
            return InlineExecutor().submit(work, *arguments, **options)
        return super().submit(work, *arguments, **options)
