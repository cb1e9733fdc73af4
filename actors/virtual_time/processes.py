"""Programs such as nodes and gateways, as groups of tasks in one event loop. Each can be paused, ended or killed."""

from __future__ import annotations

import asyncio
import signal
from collections.abc import Callable, Coroutine
from contextvars import ContextVar, copy_context
from typing import Any

PROCESS = ContextVar["Process"]("process")
"""The process to which the running task belongs."""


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
        self.tasks: dict[asyncio.Task[Any], None] = {}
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
