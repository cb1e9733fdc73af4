"""Hands the work before and after trading to the processes that have a run's nodes.

Without such processes, as in `gridaccord report`, this process calls the same functions itself.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, wait
from contextlib import redirect_stdout
from dataclasses import dataclass
from functools import cache, cached_property, partial
from itertools import cycle
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any

from actors.cluster.machines.disk import file_sizes
from coordinator.node.setup.interval_genesis import write_files
from gridaccord_base.errors import GridAccordError

if TYPE_CHECKING:
    from actors.cluster.machines.workers import Worker

_SENT_BYTES_MAX = 64 * 2**20
"""The driver holds the files of all running tasks in memory, so larger folders are read on its own machine."""


@dataclass(frozen=True)
class Task[Result]:
    """The call `function(*folders)`. A worker on another machine gets a copy of the folders, and deletes it afterwards.

    A task runs on the driver's machine, or on that of one of the `organizations`. With None, any machine may have it.
    """

    function: Callable[..., Result]
    folders: Sequence[Path] = ()
    organizations: Collection[str] | None = ()

    @cached_property
    def size_bytes(self) -> int:
        return sum(sum(file_sizes(folder).values()) for folder in self.folders)

    def run_here(self) -> Result:
        return self.function(*self.folders)

    def send_to(self, worker: Worker) -> Future[Result]:
        if worker.is_local:
            return worker.submit(self.function, *(folder.absolute() for folder in self.folders))
        return worker.submit(_with_copies, self.function, [(folder.name, _files(folder)) for folder in self.folders])


def _files(folder: Path) -> dict[str, bytes]:
    return {str(name): (folder / name).read_bytes() for name in file_sizes(folder)}


def _with_copies[Result](function: Callable[..., Result], folders: Sequence[tuple[str, Mapping[str, bytes]]]) -> Result:
    with TemporaryDirectory() as temporary:
        copies = [Path(temporary, str(number), name) for number, (name, _) in enumerate(folders)]
        for copy, (_, files) in zip(copies, folders, strict=True):
            copy.mkdir(parents=True)
            write_files(copy, files)
        return function(*copies)


def _for_each[Item, Result](function: Callable[[Item], Result], items: Sequence[Item]) -> list[Result]:
    return [*map(function, items)]


class Workers:
    """The workers of a run. They are started when they are first needed, so an error in the input never waits."""

    def __init__(
        self,
        start: Callable[[], Sequence[Worker]] = tuple,
        host_of: Callable[[str], str | None] = lambda organization: None,
        say: Callable[[str], None] = lambda line: None,
    ) -> None:
        self.started = cache(start)
        self._host_of = host_of
        self._say = say

    def map[Item, Result](
        self, function: Callable[[Item], Result], items: Iterable[Item], batch: int = 1
    ) -> list[Result]:
        """Call a function for each item, on the driver's machine. A task has `batch` items."""
        listed = [*items]
        batches = (listed[first : first + batch] for first in range(0, len(listed), batch))
        tasks = [Task(partial(_for_each, function, some)) for some in batches]
        return [result for results in self.results(tasks) for result in results]

    def results[Result](
        self, tasks: Sequence[Task[Result]], on_progress: Callable[[int], None] = lambda count: None
    ) -> list[Result]:
        """Return the results in the order of the tasks. `on_progress` gets their count. Raises what a task raises."""
        results: dict[int, Result] = {}
        # A single task would only wait for a worker.
        for number, result in self._on_workers(tasks) if len(tasks) > 1 else ():
            results[number] = result
            on_progress(len(results))
        for number, task in enumerate(tasks):
            if number not in results:
                results[number] = task.run_here()
                on_progress(len(results))
        return [results[number] for number in range(len(tasks))]

    def begin[Result](self, tasks: Sequence[Task[Result]]) -> list[Callable[[], Result]]:
        """Deal the tasks to the workers of this machine. Return a function for each, which waits for its result."""

        def result(task: Task[Result], worker: Worker, future: Future[Result]) -> Result:
            return future.result() if self._has_succeeded(future, worker) else task.run_here()

        dealt = zip(tasks, cycle(worker for worker in self.started() if worker.is_local))
        return [cache(partial(result, task, worker, task.send_to(worker))) for task, worker in dealt]

    def _on_workers[Result](self, tasks: Sequence[Task[Result]]) -> Iterator[tuple[int, Result]]:
        """Give each idle worker the first task that it may have. Yield the number and result of those that succeed."""
        idle = sorted(self.started(), key=lambda worker: not worker.is_local)
        waiting = [*range(len(tasks))]
        running: dict[Future[Result], tuple[int, Worker]] = {}
        while True:
            for worker in idle:
                number = next((number for number in waiting if self._may_have(worker, tasks[number])), None)
                if number is not None:
                    waiting.remove(number)
                    running[tasks[number].send_to(worker)] = number, worker
            if not running:
                return
            idle = []
            # Ray reports killed processes on standard output, which is reserved for the result.
            with redirect_stdout(sys.stderr):
                ended = wait(running, return_when=FIRST_COMPLETED).done
            for future in ended:
                number, worker = running.pop(future)
                if self._has_succeeded(future, worker):
                    idle.append(worker)
                    yield number, future.result()

    def _has_succeeded(self, future: Future[Any], worker: Worker) -> bool:
        """Wait for a task. Raise its error if this process would meet it too."""
        with redirect_stdout(sys.stderr):
            error = future.exception()
        if worker.is_local and isinstance(error, (GridAccordError, OSError)):
            raise error
        if error is not None:
            # The machine may be lost. If the files are at fault, the error comes again with their real paths.
            self._say(f"a worker on {worker.host} has failed, so this process does its task: {error!r:.200}")
        return error is None

    def _may_have(self, worker: Worker, task: Task[Any]) -> bool:
        if worker.is_local or task.organizations is None:
            return True
        return worker.host in map(self._host_of, task.organizations) and task.size_bytes <= _SENT_BYTES_MAX


IN_THIS_PROCESS = Workers()
