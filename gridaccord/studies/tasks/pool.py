"""Runs functions as Ray tasks, and yields each result as soon as it is finished.

Arguments and results travel through Ray, so other machines need no files. If a worker crashes or its machine is lost,
the task is tried again a few times. Tasks wait for a cluster that has no CPU yet, because it may be growing.
"""

from __future__ import annotations

import os
import platform
import re
import time
from collections import deque
from collections.abc import Callable, Generator, Iterator, Mapping
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Any, NamedTuple, Self

import ray
from ray.exceptions import NodeDiedError, RayError, RayTaskError
from ray.util.client import ray as ray_client

from actors.cluster.connection import alive_nodes, connected, is_own_cluster
from actors.cluster.sources import library_versions
from coordinator.commitment.stage import Say, quiet
from coordinator.node.setup.errors import ServiceError
from gridaccord.studies.tasks.machines import WATCH_S, CpuWatch
from gridaccord_base.errors import ConfigurationError

_TRIES = 3
"""Number of attempts for a task whose worker crashes."""
_LOSSES = 10
"""A task may lose this many machines. Clouds take them back at any time, but a task could also bring them down."""
_PROBE = object()
"""The key of a task that only asks the cluster for a first CPU."""
_MOST_STARTED = 2000
"""Ray gets this many tasks at a time. Those that wait make a cluster grow."""


@dataclass(frozen=True, slots=True)
class Crash:
    """Takes the place of the result of a task whose worker has crashed, or was lost, on every attempt."""

    reason: str
    remedy: str = "if memory is short, resume with fewer workers"


@dataclass(slots=True)
class _Task:
    key: Any
    name: str
    function: Callable[..., object]
    arguments: tuple[object, ...]
    cpus: int = 1
    crashes: int = 0
    losses: int = 0
    node: str | None = None
    """The machine on which the task has begun."""


class _Begun(NamedTuple):
    node: str


class _Step(NamedTuple):
    work_done: float


class TaskPool:
    """The workers within a `with` block. Ray starts when it is first needed.

    `address` is that of `connect`. At most `workers` tasks run at a time, by default one on each core. A single worker
    without a cluster is this process. `notice` gets a line for each crash, and while tasks wait for a machine.
    If the work `is_timed`, a new local cluster has a CPU for each core, whatever `workers` is.
    """

    def __init__(
        self, address: str | None = None, workers: int | None = None, notice: Say = quiet, *, is_timed: bool = False
    ) -> None:
        if workers is not None and (not isinstance(workers, int) or workers < 1):
            raise ConfigurationError(f"workers: {workers!r} is not a number of workers; give 1 or more")
        self._address = address
        self._workers = workers
        self._notice = notice
        self.is_in_process = workers == 1 and is_own_cluster(address)
        self._connection = ExitStack()
        self._waiting: deque[_Task] = deque()
        self._running: dict[Any, _Task] = {}
        self._nodes: set[str] = set()
        self._own_cpus = None if is_timed else workers
        self._cpus = CpuWatch(notice)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._connection.close()
        # A program may have a connection of its own, which would keep the tasks running.
        if ray.is_initialized():
            for reference in self._running:
                ray.cancel(reference)

    def shared(self, value: object) -> Any:
        """Return an argument that stands for a large value. Each machine gets it once, and must not change it."""
        if self.is_in_process:
            return value
        self._connect()
        return ray.put(value)

    def submit(
        self, key: object, name: str, function: Callable[..., object], *arguments: object, cpus: int = 1
    ) -> None:
        """Add a task, also while `results` is being read. Messages and Ray show its `name`.

        A long task may be a generator, which yields how much of its work it has done, and returns its result.
        The task reserves its `cpus`, or all those of the largest machine if that has fewer.
        """
        self._waiting.append(_Task(key, name, function, arguments, cpus))

    def results(self, on_step: Callable[[Any, float], None] = lambda *_: None) -> Iterator[tuple[Any, Any]]:
        """Yield the key of each task with its result or its `Crash`. `on_step` gets what generators yield.

        Raises the errors of tasks, ServiceError, ConnectionError.
        """
        for task, message in self._messages_here() if self.is_in_process else self._messages_of_workers():
            if isinstance(message, _Step):
                on_step(task.key, message.work_done)
            elif task.key is not _PROBE:
                yield task.key, message

    def _messages_here(self) -> Iterator[tuple[_Task, object]]:
        while self._waiting:
            task = self._waiting.popleft()
            for message in _messages(task.function(*task.arguments)):
                yield task, message

    def _messages_of_workers(self) -> Iterator[tuple[_Task, object]]:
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
                self._start(_Task(_PROBE, "the request for a machine", int, ()))

    def _watch_machines(self) -> Iterator[tuple[_Task, Crash]]:
        nodes = alive_nodes()
        self._cpus.update(nodes, time.monotonic())
        yield from self._leave_lost_machines({node["NodeID"] for node in nodes})

    def _leave_lost_machines(self, alive: set[str]) -> Iterator[tuple[_Task, Crash]]:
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

    def _start(self, task: _Task) -> None:
        task.node = None
        remote: Any = ray.remote(_call if _is_client() else _stream)
        # Turn off Ray's retries. They are silent, and they never end if the worker keeps running out of memory.
        remote = remote.options(num_cpus=max(1, min(task.cpus, self._cpus.most_cpus)), max_retries=0, name=task.name)
        self._running[remote.remote(library_versions(), task.function, *task.arguments)] = task

    def _receive(self, reference: Any) -> Iterator[tuple[_Task, object]]:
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
        if isinstance(message, _Begun | _Step):
            self._running[reference] = task
        if isinstance(message, _Begun):
            task.node = message.node
            self._nodes.add(message.node)
        else:
            yield task, message

    def _move(self, task: _Task) -> Iterator[tuple[_Task, Crash]]:
        task.losses += 1
        if task.losses < _LOSSES:
            self._notice(f"{task.name}: its machine was lost, so it begins again on another one")
            self._waiting.appendleft(task)
        else:
            yield task, Crash(f"its machine was lost {task.losses} times", "check the machines, and resume")

    def _retry(self, task: _Task, reason: str) -> Iterator[tuple[_Task, Crash]]:
        task.crashes += 1
        self._notice(f"{task.name}: its worker crashed on attempt {task.crashes} of {_TRIES}: {reason}")
        if task.crashes < _TRIES:
            self._waiting.appendleft(task)
        else:
            yield task, Crash(f"its worker crashed {task.crashes} times: {reason}")


def check_libraries(libraries: Mapping[str, str]) -> None:
    """Raise ServiceError if this machine has other versions of the libraries that results depend on."""
    here = library_versions()
    if others := [name for name in here if here[name] != libraries[name]]:
        problem = ", ".join(f"{name} {here[name]} instead of {libraries[name]}" for name in others)
        raise ServiceError(f"machine {platform.node()} has {problem}; install the same versions on every machine")


def usable_cores() -> int:
    """Return the number of cores on which this process may run."""
    return len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1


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
    yield from _messages(function(*arguments))


def _messages(returned: object) -> Iterator[object]:
    """Yield the steps of a task, if it is a generator, and then its result."""
    try:
        while isinstance(returned, Generator):
            yield _Step(next(returned))
    except StopIteration as end:
        returned = end.value
    yield returned
