"""Puts a whole process on the simulated clock. Nodes ask their runtime, but gateways and commands ask Python."""

from __future__ import annotations

import asyncio
import datetime
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

from actors.virtual_time.clock import Clock
from actors.virtual_time.computer import SimulatedComputer
from actors.virtual_time.loop import InlineExecutor

_READERS_OF_DATES = (
    "gridaccord.cli.consortium.amending",
    "gridaccord.cli.consortium.certificates",
    "gridaccord.cli.consortium.creation",
)


@contextmanager
def simulated_time(clock: Clock, seed: int = 0) -> Iterator[asyncio.AbstractEventLoop]:
    """Return the event loop of a simulated computer. Meanwhile, `time` shows its clock, and threads work at once."""

    class Dates(datetime.datetime):
        @classmethod
        def now(cls, tz: datetime.tzinfo | None = None) -> Any:
            return datetime.datetime.fromtimestamp(clock.now_s(), tz)

    module_of_dates = SimpleNamespace(**vars(datetime) | {"datetime": Dates})
    computer = SimulatedComputer(clock, seed)
    with ExitStack() as stack:
        stack.enter_context(computer.in_use())
        stack.enter_context(patch.multiple("time", time=clock.now_s, time_ns=clock.now_ns, monotonic=clock.monotonic_s))
        stack.enter_context(patch.object(ThreadPoolExecutor, "submit", InlineExecutor.submit))
        for module in _READERS_OF_DATES:
            stack.enter_context(patch(f"{module}.datetime", module_of_dates))
        yield stack.enter_context(closing(computer.new_event_loop()))


@contextmanager
def outside_event_loop() -> Iterator[None]:
    """Let this thread run another event loop, while the loop and the task that it is running stand still."""
    with ExitStack() as back:
        if loop := asyncio._get_running_loop():
            if task := asyncio.current_task():
                asyncio._leave_task(loop, task)
                back.callback(asyncio._enter_task, loop, task)
            asyncio._set_running_loop(None)
            back.callback(asyncio._set_running_loop, loop)
        yield
