"""An event loop that never waits: when all tasks do, it moves its clock to the next timer."""

from __future__ import annotations

import asyncio
import math
import selectors
import signal
from collections.abc import Callable
from concurrent.futures import Executor, Future
from contextlib import ExitStack
from contextvars import Context
from functools import partial
from typing import Any

from actors.virtual_time.clock import Clock
from actors.virtual_time.processes import PROCESS


class _Finished(Future[Any]):
    """The result of work that has been done at once. It needs no lock, which would take longer than most such work."""

    def __init__(self, result: object) -> None:
        self._value = result

    def __repr__(self) -> str:
        return f"<finished with {self._value!r}>"

    def done(self) -> bool:
        return True

    def running(self) -> bool:
        return False

    def cancel(self) -> bool:
        return False

    def cancelled(self) -> bool:
        return False

    def exception(self, timeout: float | None = None) -> None:
        return None

    def result(self, timeout: float | None = None) -> Any:
        return self._value

    def add_done_callback(self, fn: Callable[[Future[Any]], object]) -> None:
        fn(self)


class InlineExecutor(Executor):
    """Stands for a thread, but does each piece of work at once. Real threads would finish in any order."""

    def submit(self, work: Callable[..., Any], /, *arguments: Any, **options: Any) -> Future[Any]:
        try:
            return _Finished(work(*arguments, **options))
        except Exception as error:
            failed: Future[Any] = Future()
            failed.set_exception(error)
            return failed


class _ClockSelector(selectors.SelectSelector):
    """Moves the clock by the time for which a real selector would wait."""

    def __init__(self, clock: Clock) -> None:
        super().__init__()
        self._clock = clock

    def select(self, timeout: float | None = None) -> list[Any]:
        if timeout is None:
            raise RuntimeError("all simulated tasks wait for each other")
        if timeout:
            self._clock.advance(timeout)
        return []


class SimulatedLoop(asyncio.SelectorEventLoop):
    """Gives tasks and signal handlers to the process that makes them, and holds the tasks of paused processes."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._real_signals = ExitStack()
        super().__init__(_ClockSelector(clock))

    def time(self) -> float:
        return self._clock.monotonic_s()

    def call_at(self, when: float, callback: Any, *args: Any, context: Context | None = None) -> asyncio.TimerHandle:  # type: ignore[override]
        due_s = self._clock.tick_at(when) if math.isfinite(when) else when
        return super().call_at(due_s, callback, *args, context=context)

    def call_soon(self, callback: Any, *args: Any, context: Context | None = None) -> asyncio.Handle:  # type: ignore[override]
        process = None if context is None else context.get(PROCESS)
        if process is None or process.held is None:
            return super().call_soon(callback, *args, context=context)
        process.held.append(partial(self.call_soon, callback, *args, context=context))
        return asyncio.Handle(callback, args, self, context)

    # The loop never sleeps, so nobody has to wake it.
    call_soon_threadsafe = asyncio.SelectorEventLoop.call_soon

    def create_task(self, coro: Any, **options: Any) -> asyncio.Task[Any]:
        task = super().create_task(coro, **options)
        if process := PROCESS.get(None):
            process.tasks[task] = None
            task.add_done_callback(process.tasks.pop)
        return task

    def run_in_executor(self, executor: Any, func: Any, *args: Any) -> asyncio.Future[Any]:  # type: ignore[override]
        return super().run_in_executor(InlineExecutor(), func, *args)

    def add_signal_handler(self, sig: int, callback: Any, *args: Any) -> None:  # type: ignore[override]
        """Let a simulated process handle simulated signals, and any other caller the real ones."""
        if process := PROCESS.get(None):
            process.signal_handlers[sig] = partial(callback, *args)
        else:
            earlier = signal.signal(sig, lambda *_: callback(*args))
            self._real_signals.callback(signal.signal, sig, earlier or signal.SIG_DFL)

    def close(self) -> None:
        self._real_signals.close()
        super().close()
