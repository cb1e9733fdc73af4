"""Runs functions as Ray tasks, and yields each result as soon as it is finished.

Arguments and results travel through Ray, so other machines need no files. If a worker crashes or its machine is lost,
the task is tried again a few times.
"""

from __future__ import annotations

import platform
import re
from collections import deque
from collections.abc import Callable, Generator, Iterator, Mapping
from contextlib import ExitStack
from dataclasses import dataclass
from inspect import isgeneratorfunction
from typing import Any, NamedTuple, Self, TypeVar

import ray
from ray.exceptions import RayError, RayTaskError

from actors.cluster.connection import alive_nodes, connected, is_own_cluster
from actors.cluster.sources import library_versions
from coordinator.commitment.stage import Say, quiet
from coordinator.node.setup.errors import ConfigurationError, ServiceError

_TRIES = 3
"""Number of attempts for a task whose worker crashes."""
_IDLE_S = 60.0
"""After this time without a result, check that the cluster can run tasks at all."""
_MOST_STARTED = 2000
"""Ray gets this many tasks at a time. Those that wait make a cluster grow."""
Result = TypeVar("Result")


@dataclass(frozen=True, slots=True)
class Crash:
    """Takes the place of the result of a task whose worker has crashed on every attempt."""

    reason: str


@dataclass(slots=True)
class _Task:
    key: Any
    name: str
    function: Callable[..., object]
    arguments: tuple[object, ...]
    crashes: int = 0


class _Step(NamedTuple):
    work_done: float


class TaskPool:
    """The workers within a `with` block. Ray starts when it is first needed.

    `address` is that of `connect`. At most `workers` tasks run at a time, by default one on each core. A single worker
    without a cluster is this process. `notice` gets a line for each crash.
    """

    def __init__(self, address: str | None = None, workers: int | None = None, notice: Say = quiet) -> None:
        if workers is not None and (not isinstance(workers, int) or workers < 1):
            raise ConfigurationError(f"workers: {workers!r} is not a number of workers; give 1 or more")
        self._address = address
        self._workers = workers
        self._notice = notice
        self._is_in_process = workers == 1 and is_own_cluster(address)
        self._connection = ExitStack()
        self._waiting: deque[_Task] = deque()
        self._running: dict[Any, _Task] = {}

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
        if self._is_in_process:
            return value
        self._connect()
        return ray.put(value)

    def submit(self, key: object, name: str, function: Callable[..., object], *arguments: object) -> None:
        """Add a task, also while `results` is being read. Messages and Ray show its `name`.

        A long task may be a generator, which yields how much of its work it has done, and returns its result.
        """
        self._waiting.append(_Task(key, name, function, arguments))

    def results(self, on_step: Callable[[Any, float], None] = lambda *_: None) -> Iterator[tuple[Any, Any]]:
        """Yield the key of each task with its result or its `Crash`. `on_step` gets what generators yield.

        Raises the errors of tasks, ServiceError, ConnectionError.
        """
        for task, message in self._messages_here() if self._is_in_process else self._messages_of_workers():
            if isinstance(message, _Step):
                on_step(task.key, message.work_done)
            else:
                yield task.key, message

    def _messages_here(self) -> Iterator[tuple[_Task, object]]:
        while self._waiting:
            task = self._waiting.popleft()
            result = task.function(*task.arguments)
            for message in _messages(result) if isinstance(result, Generator) else [result]:
                yield task, message

    def _messages_of_workers(self) -> Iterator[tuple[_Task, object]]:
        while self._waiting or self._running:
            while self._waiting and len(self._running) < (self._workers or _MOST_STARTED):
                self._start(self._waiting.popleft())
            ready, _ = ray.wait(list(self._running), timeout=_IDLE_S)
            if not ready:
                _check_cpus()
            for reference in ready:
                yield from self._receive(reference)

    def _connect(self) -> None:
        if not ray.is_initialized():
            self._connection.enter_context(connected(self._address, self._workers))

    def _start(self, task: _Task) -> None:
        self._connect()
        remote: Any = ray.remote(_stream if isgeneratorfunction(task.function) else _call)
        # Turn off Ray's retries. They are silent, and they never end if the worker keeps running out of memory.
        remote = remote.options(num_cpus=1, max_retries=0, name=task.name)
        self._running[remote.remote(library_versions(), task.function, *task.arguments)] = task

    def _receive(self, reference: Any) -> Iterator[tuple[_Task, object]]:
        task = self._running.pop(reference)
        try:
            message = ray.get(next(reference) if isgeneratorfunction(task.function) else reference)
        except RayTaskError as error:
            raise error.cause from None
        except RayError as error:
            task.crashes += 1
            reason = re.split(r"\n|\. ", str(error).strip())[0]
            self._notice(f"{task.name}: its worker crashed on attempt {task.crashes} of {_TRIES}: {reason}")
            if task.crashes < _TRIES:
                self._waiting.appendleft(task)
                return
            message = Crash(f"its worker crashed {task.crashes} times: {reason}")
        if isinstance(message, _Step):
            self._running[reference] = task
        yield task, message


def check_libraries(libraries: Mapping[str, str]) -> None:
    """Raise ServiceError if this machine has other versions of the libraries that results depend on."""
    here = library_versions()
    if others := [name for name in here if here[name] != libraries[name]]:
        problem = ", ".join(f"{name} {here[name]} instead of {libraries[name]}" for name in others)
        raise ServiceError(f"machine {platform.node()} has {problem}; install the same versions on every machine")


def result_of(steps: Generator[float, None, Result]) -> Result:
    """Run a long task in this process."""
    result: Result = deque(_messages(steps), maxlen=1).pop()
    return result


def _call(libraries: Mapping[str, str], function: Callable[..., Any], *arguments: object) -> Any:
    check_libraries(libraries)
    return function(*arguments)


def _stream(libraries: Mapping[str, str], function: Callable[..., Any], *arguments: object) -> Any:
    yield from _messages(_call(libraries, function, *arguments))


def _messages(steps: Generator[float, None, object]) -> Iterator[Any]:
    """Yield the steps of a long task, and then its result."""
    try:
        while True:
            yield _Step(next(steps))
    except StopIteration as end:
        yield end.value


def _check_cpus() -> None:
    """Raise ServiceError if no machine of the cluster has a CPU for a task."""
    if not any(node["Resources"].get("CPU", 0) >= 1 for node in alive_nodes()):
        raise ServiceError("no machine of the Ray cluster has a CPU for tasks; add one with `ray start --address=...`")
