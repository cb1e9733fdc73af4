"""Runs programs such as nodes and gateways side by side in one thread, on a simulated clock.

Work takes no time: the clock moves only when every task waits. The load of the machine therefore changes no result.
"""

from __future__ import annotations

import asyncio
import datetime
import selectors
import signal
from collections.abc import Callable, Coroutine, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from contextvars import Context, ContextVar, copy_context
from functools import partial
from math import ceil
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

from coordinator.node.chain.slow_blocks import SlowBlocks

_NS = 10**9
_READERS_OF_DATES = (
    "coordinator.node.node",
    "coordinator.node.network.access",
    "coordinator.node.setup.founding.first_files",
    "coordinator.node.setup.members",
    "gridaccord.cli.consortium.amending",
    "gridaccord.cli.consortium.certificates",
    "gridaccord.cli.consortium.creation",
)
PROCESS = ContextVar["Process"]("process")
"""The process to which the running task belongs."""


class Clock(selectors.SelectSelector):
    """The time of day, and the monotonic time. The event loop moves both when it has nothing to do."""

    def __init__(self, start_s: int) -> None:
        super().__init__()
        self._monotonic_ns = 0
        self._offset_ns = start_s * _NS

    def select(self, timeout: float | None = None) -> list[Any]:
        assert timeout is not None, "all tasks wait for each other"
        self._monotonic_ns += max(1, ceil(timeout * _NS))  # Tasks may wait for less than a nanosecond.
        return []

    def monotonic_ns(self) -> int:
        return self._monotonic_ns

    def monotonic_s(self) -> float:
        return self._monotonic_ns / _NS

    def now_ns(self) -> int:
        return self._monotonic_ns + self._offset_ns

    def now_s(self) -> float:
        return self.now_ns() / _NS

    async def skip_to(self, time_s: int) -> None:
        """Go to a time. The time of day skips the whole seconds, as if all computers were suspended."""
        seconds, rest_ns = divmod(max(0, time_s * _NS - self.now_ns()), _NS)
        self._offset_ns += seconds * _NS
        await asyncio.sleep(rest_ns / _NS)


class Process:
    """A program that runs at an organization."""

    def __init__(
        self,
        organization: str,
        main: Callable[[], Coroutine[Any, Any, None]],
        loop: asyncio.AbstractEventLoop | None = None,
    ) -> None:
        self.organization = organization
        self._loop = loop or asyncio.get_running_loop()
        self.held: list[Callable[[], object]] | None = None
        """The steps that wait while the process is paused, or None if it is not paused."""
        self.is_killed = False
        """True if the process can no longer reach a node or a device."""
        self.signal_handlers: dict[int, Callable[[], object]] = {}
        self.tasks: set[asyncio.Task[Any]] = set()
        self.context = copy_context()
        self.context.run(PROCESS.set, self)
        self.main = self.start_task(main())

    def start_task(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        return self.context.run(self._loop.create_task, work)

    def pause(self) -> None:
        self.held = self.held or []

    def resume(self) -> None:
        held = self.held or []
        self.held = None
        for step in held:
            step()

    async def end(self) -> None:
        """Send SIGTERM, or cancel a killed program. Raises the error with which the program has ended."""
        if not self.is_killed:
            self.signal_handlers[signal.SIGTERM]()
            await self.main
        while self.tasks:
            for task in self.tasks:
                task.cancel()
            await asyncio.wait(self.tasks, timeout=0.01)


class _Loop(asyncio.SelectorEventLoop):
    """Gives tasks and signal handlers to the process that makes them, and holds the tasks of paused processes."""

    def call_soon(self, callback: Any, *args: Any, context: Context | None = None) -> asyncio.Handle:  # type: ignore[override]
        process = None if context is None else context.get(PROCESS)
        if process is None or process.held is None:
            return super().call_soon(callback, *args, context=context)
        process.held.append(partial(self.call_soon, callback, *args, context=context))
        return asyncio.Handle(callback, args, self, context)

    def create_task(self, coro: Any, **options: Any) -> asyncio.Task[Any]:
        task = super().create_task(coro, **options)
        if process := PROCESS.get(None):
            process.tasks.add(task)
            task.add_done_callback(process.tasks.discard)
        return task

    def add_signal_handler(self, sig: int, callback: Any, *args: Any) -> None:  # type: ignore[override]
        PROCESS.get().signal_handlers[sig] = partial(callback, *args)

    call_soon_threadsafe = asyncio.SelectorEventLoop.call_soon


def _run_at_once(_: ThreadPoolExecutor, work: Callable[..., Any], /, *arguments: Any, **options: Any) -> Future[Any]:
    future = Future[Any]()
    try:
        future.set_result(work(*arguments, **options))
    except Exception as error:
        future.set_exception(error)
    return future


@contextmanager
def simulated_time(clock: Clock) -> Iterator[asyncio.AbstractEventLoop]:
    """Return an event loop with this clock. Meanwhile, `time` shows the clock, and thread pools work at once."""

    class Dates(datetime.datetime):
        @classmethod
        def now(cls, tz: datetime.tzinfo | None = None) -> Any:
            return datetime.datetime.fromtimestamp(clock.now_s(), tz)

    module_of_dates = SimpleNamespace(**vars(datetime) | {"datetime": Dates})
    with ExitStack() as stack:
        stack.enter_context(patch.multiple("time", time=clock.now_s, time_ns=clock.now_ns, monotonic=clock.monotonic_s))
        stack.enter_context(patch.object(ThreadPoolExecutor, "submit", _run_at_once))
        stack.enter_context(patch.object(SlowBlocks.__init__, "__defaults__", (clock.monotonic_ns,)))
        for module in _READERS_OF_DATES:
            stack.enter_context(patch(f"{module}.datetime", module_of_dates))
        loop = _Loop(clock)
        stack.callback(loop.close)
        yield loop
