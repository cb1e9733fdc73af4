"""Runs the tasks of a pool on Ray.

Arguments and results travel through Ray, so other machines need no files. If a worker crashes or its machine is lost,
the task is tried again a few times. Tasks wait for a cluster that has no CPU yet, because it may be growing.
"""

from __future__ import annotations

import re
import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack
from typing import Any, NamedTuple

import ray
from ray.exceptions import NodeDiedError, RayError, RayTaskError
from ray.util.client import ray as ray_client

from actors.cluster.address import is_own_cluster
from actors.cluster.connection import alive_nodes, connected
from actors.cluster.sources import library_versions
from coordinator.scheduling.stage import Say
from gridaccord.studies.tasks.machines import WATCH_S, CpuWatch
from gridaccord.studies.tasks.task import Crash, Step, Task, check_libraries, messages_of, usable_cores

_TRIES = 3
"""Number of attempts for a task whose worker crashes."""
_LOSSES = 10
"""A task may lose this many machines. Clouds take them back at any time, but a task could also bring them down."""
_PROBE = object()
"""The key of a task that only asks the cluster for a first CPU."""
_MOST_STARTED = 2000
"""Ray gets this many tasks at a time. Those that wait make a cluster grow."""


class _Begun(NamedTuple):
    node: str


class RayQueue:
    """Starts at most `workers` tasks at a time. Ray starts when it is first needed, with `own_cpus` if it is local."""

    def __init__(self, address: str | None, workers: int | None, own_cpus: int | None, notice: Say) -> None:
        is_local = is_own_cluster(address) and not ray.is_initialized()
        self.width = workers or (usable_cores() if is_local else None)
        self._address = address
        self._workers = workers
        self._own_cpus = own_cpus
        self._notice = notice
        self._connection = ExitStack()
        self._waiting: deque[Task] = deque()
        self._running: dict[Any, Task] = {}
        self._nodes: set[str] = set()
        self._cpus = CpuWatch(notice)

    def close(self) -> None:
        self._connection.close()
        # A program may have a connection of its own, which would keep the tasks running.
        if ray.is_initialized():
            for reference in self._running:
                ray.cancel(reference)

    def shared(self, value: object) -> Any:
        self._connect()
        return ray.put(value)

    def add(self, task: Task, *, is_next: bool) -> None:
        self._waiting.insert(0 if is_next else len(self._waiting), task)

    def messages(self) -> Iterator[tuple[Task, object]]:
        return ((task, message) for task, message in self._all_messages() if task.key is not _PROBE)

    def _all_messages(self) -> Iterator[tuple[Task, object]]:
        watch_s = time.monotonic()
        while self._waiting or self._running:
            self._connect()
            if time.monotonic() >= watch_s:
                yield from self._watch_machines()
                watch_s = time.monotonic() + WATCH_S
            self._start_waiting()
            for reference in ray.wait(list(self._running), timeout=WATCH_S)[0]:
                yield from self._receive(reference)

    def _start_waiting(self) -> None:
        while self._waiting and len(self._running) < (self._workers or _MOST_STARTED):
            if self._cpus.most_cpus or self._waiting[0].cpus == 1:
                self._start(self._waiting.popleft())
            elif self._running:
                return
            else:
                # The size of the machines is unknown, and a cluster does not grow for a task that fits none of them.
                self._start(Task(_PROBE, "the request for a machine", int, ()))

    def _watch_machines(self) -> Iterator[tuple[Task, Crash]]:
        nodes = alive_nodes()
        self._cpus.update(nodes, time.monotonic())
        yield from self._leave_lost_machines({node["NodeID"] for node in nodes})

    def _leave_lost_machines(self, alive: set[str]) -> Iterator[tuple[Task, Crash]]:
        """Ray knows of a cut or frozen machine within seconds, but goes on waiting for its tasks."""
        has_lost = not self._nodes <= alive
        self._nodes = alive
        if not has_lost or _is_client():
            return
        for reference, task in reversed(list(self._running.items())):
            if task.node in alive:
                continue
            ray.cancel(reference)
            del self._running[reference]
            if task.node:
                yield from self._move(task)
            else:
                # It may have been on its way to that machine.
                self._waiting.appendleft(task)

    def _connect(self) -> None:
        if not ray.is_initialized():
            self._connection.enter_context(connected(self._address, self._own_cpus))

    def _start(self, task: Task) -> None:
        task.node = None
        remote: Any = ray.remote(_call if _is_client() else _stream)
        # Turn off Ray's retries. They are silent, and they never end if the worker keeps running out of memory.
        remote = remote.options(num_cpus=max(1, min(task.cpus, self._cpus.most_cpus)), max_retries=0, name=task.name)
        self._running[remote.remote(library_versions(), task.function, *task.arguments)] = task

    def _receive(self, reference: Any) -> Iterator[tuple[Task, object]]:
        task = self._running.pop(reference)
        try:
            message = ray.get(reference if _is_client() else next(reference))
        except RayTaskError as error:
            raise error.cause from None
        except RayError as error:
            if isinstance(error, NodeDiedError) or task.node not in (None, *(one["NodeID"] for one in alive_nodes())):
                yield from self._move(task)
            else:
                yield from self._retry(task, re.split(r"\n|\. ", str(error).strip())[0])
            return
        if isinstance(message, _Begun | Step):
            self._running[reference] = task
        if isinstance(message, _Begun):
            task.node = message.node
            self._nodes.add(message.node)
        else:
            yield task, message

    def _move(self, task: Task) -> Iterator[tuple[Task, Crash]]:
        task.losses += 1
        if task.losses < _LOSSES:
            self._notice(f"{task.name}: its machine was lost, so it begins again on another one")
            self._waiting.appendleft(task)
        else:
            yield task, Crash(f"its machine was lost {task.losses} times", "check the machines, and resume")

    def _retry(self, task: Task, reason: str) -> Iterator[tuple[Task, Crash]]:
        task.crashes += 1
        self._notice(f"{task.name}: its worker crashed on attempt {task.crashes} of {_TRIES}: {reason}")
        if task.crashes < _TRIES:
            self._waiting.appendleft(task)
        else:
            yield task, Crash(f"its worker crashed {task.crashes} times: {reason}")


def reserved_cpus() -> float:
    """Return the cores that the calling task has reserved. A Ray node may claim more CPUs than it has cores."""
    context: Any = ray.get_runtime_context()
    claimed = next(node["Resources"]["CPU"] for node in alive_nodes() if node["NodeID"] == context.get_node_id())
    return float(context.get_assigned_resources()["CPU"] * min(1, usable_cores() / claimed))


def _is_client() -> bool:
    """Return whether the address is `ray://...`. A task can then send nothing but its result."""
    return bool(ray_client.is_connected())  # type: ignore[no-untyped-call]


def _call(*arguments: Any) -> Any:
    return deque(_stream(*arguments), maxlen=1).pop()


def _stream(libraries: Mapping[str, str], function: Callable[..., object], *arguments: object) -> Any:
    check_libraries(libraries)
    yield _Begun(ray.get_runtime_context().get_node_id())
    yield from messages_of(function(*arguments))
