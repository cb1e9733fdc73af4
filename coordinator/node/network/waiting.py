"""Helpers that wait for the first of several events, and find the first error of several tasks."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import ExitStack


class Notice(asyncio.Event):
    """An event for which `first_of` needs no task. A node waits for the blocks of many chains at once."""

    def __init__(self) -> None:
        super().__init__()
        self.listeners: dict[asyncio.Future[None], None] = {}
        """In the order of their arrival. The order of a set would differ between two simulations."""

    def set(self) -> None:
        super().set()
        for listener in self.listeners:
            _wake(listener)


async def first_of(events: Sequence[asyncio.Event], timeout_s: float | None) -> None:
    """Wait until one of the events is set or the timeout ends."""
    if any(event.is_set() for event in events):
        return await asyncio.sleep(0)
    loop = asyncio.get_running_loop()
    woken: asyncio.Future[None] = loop.create_future()
    with ExitStack() as stack:
        if timeout_s is not None:
            stack.callback(loop.call_later(timeout_s, _wake, woken).cancel)
        for event in events:
            if isinstance(event, Notice):
                event.listeners[woken] = None
                stack.callback(event.listeners.pop, woken)
            else:
                task = loop.create_task(event.wait())
                task.add_done_callback(lambda _: _wake(woken))
                stack.callback(task.cancel)
        return await woken


def _wake(future: asyncio.Future[None]) -> None:
    if not future.done():
        future.set_result(None)


def first_error(error: BaseException) -> BaseException:
    """Return the first error inside nested exception groups, or the error itself."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error
