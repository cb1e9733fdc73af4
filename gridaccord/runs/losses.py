"""Lets a run go on without a feeder whose validators are lost. The loss of any other chain ends the run."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Any

from coordinator.node.setup.errors import CallFailed
from gridaccord.runs.events import Events


class Losses:
    """The feeders that a run has lost. `parents` has the parent of each feeder."""

    def __init__(self, parents: Mapping[str, str], events: Events, logs: Path) -> None:
        self.feeders: set[str] = set()
        self._parents = parents
        self._events = events
        self._logs = logs
        self._steps = defaultdict[str, set[asyncio.Future[Any]]](set)

    async def unless_lost[Result](self, region: str, step: Callable[[], Awaitable[Result]]) -> Result | None:
        """Return the result of a region's step, or None for a lost feeder. Raises CallFailed for another region."""
        if region in self.feeders:
            return None
        work = asyncio.ensure_future(step())
        self._steps[region].add(work)
        try:
            await asyncio.wait([work])
            return None if region in self.feeders and work.cancelled() else work.result()
        except CallFailed as error:
            if not error.is_transient:
                raise
            if region not in self._parents:
                remedy = f"see {self._logs}, and continue with --resume once over two thirds of its validators run"
                raise CallFailed(f"chain {region} makes no progress; {remedy}", is_transient=True) from error
            self._lose(region, "its chain makes no progress")
            return None
        finally:
            self._steps[region].remove(work)
            work.cancel()

    def _lose(self, feeder: str, reason: str) -> None:
        """Give up a feeder, and the feeders below it, which would wait for its instructions forever."""
        if feeder not in self.feeders:
            self.feeders.add(feeder)
            self._events.add("feeder_lost", region=feeder, reason=reason)
            for work in self._steps[feeder]:
                work.cancel()
            for below in (name for name, parent in self._parents.items() if parent == feeder):
                self._lose(below, f"its parent {feeder} is lost")
