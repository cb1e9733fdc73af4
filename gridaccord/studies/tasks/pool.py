"""Runs functions in this process or as Ray tasks, and yields each result as soon as it is finished."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, Self

from actors.cluster.address import is_own_cluster
from coordinator.scheduling.stage import Say, quiet
from gridaccord.studies.tasks.task import Step, Task, messages_of
from gridaccord_base.errors import ConfigurationError

if TYPE_CHECKING:
    from gridaccord.studies.tasks.ray_queue import RayQueue


class _LocalQueue:
    """Runs one task after the other in this process."""

    def __init__(self) -> None:
        self.width: int | None = 1
        self._waiting: deque[Task] = deque()

    def close(self) -> None:
        self._waiting.clear()

    def shared(self, value: object) -> Any:
        return value

    def add(self, task: Task, *, is_next: bool) -> None:
        self._waiting.insert(0 if is_next else len(self._waiting), task)

    def messages(self) -> Iterator[tuple[Task, object]]:
        while self._waiting:
            task = self._waiting.popleft()
            for message in messages_of(task.function(*task.arguments)):
                yield task, message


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
        self.is_in_process = workers == 1 and is_own_cluster(address)
        self._queue: _LocalQueue | RayQueue
        if self.is_in_process:
            self._queue = _LocalQueue()
        else:
            # Importing Ray and gRPC takes longer than a small study.
            from gridaccord.studies.tasks import ray_queue

            self._queue = ray_queue.RayQueue(address, workers, None if is_timed else workers, notice)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._queue.close()

    @property
    def width(self) -> int | None:
        """The most tasks that run at a time. It is None for a cluster that may grow."""
        return self._queue.width

    def shared(self, value: object) -> Any:
        """Return an argument that stands for a large value. Each machine gets it once, and must not change it."""
        return self._queue.shared(value)

    def submit(
        self,
        key: object,
        name: str,
        function: Callable[..., object],
        *arguments: object,
        cpus: int = 1,
        is_next: bool = False,
    ) -> None:
        """Add a task, also while `results` is being read. Messages and Ray show its `name`.

        A long task may be a generator, which yields how much of its work it has done, and returns its result.
        The task reserves its `cpus`, or all those of the largest machine if that has fewer.
        One that `is_next` goes before those that wait.
        """
        self._queue.add(Task(key, name, function, arguments, cpus), is_next=is_next)

    def results(self, on_step: Callable[[Any, float], None] = lambda *_: None) -> Iterator[tuple[Any, Any]]:
        """Yield the key of each task with its result or its `Crash`. `on_step` gets what generators yield.

        Raises the errors of tasks, ServiceError, ConnectionError.
        """
        for task, message in self._queue.messages():
            if isinstance(message, Step):
                on_step(task.key, message.work_done)
            else:
                yield task.key, message
