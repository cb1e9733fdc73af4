"""Find the longest chain of work in a run's trading: the CPU time that would remain if each node had a core.

The run is simulated. Each callback's CPU time advances the clock of its node or gateway. A callback begins no earlier
than it was scheduled, and a message carries its sender's clock. gRPC, TLS, syncs and the network's delay are left out.
"""

from __future__ import annotations

import asyncio
import time
from collections import defaultdict
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from contextvars import Context, ContextVar
from pathlib import Path
from typing import Any
from unittest.mock import patch

import gridaccord as ga
from actors.regions.region_gateway import RegionGateway
from actors.virtual_time import network
from actors.virtual_time.processes import PROCESS
from gridaccord.api.running import RunListener
from gridaccord.runs.turns import Turns

_GATEWAY = ContextVar("gateway", default="")


class VirtualCores(RunListener):
    """A clock for each node, for each gateway, and for the driver. `marks_s` has the first time of each event."""

    def __init__(self) -> None:
        self.marks_s: dict[str, float] = {}
        self._free_s = defaultdict[object, float](float)
        self._scheduled_s: dict[int, float] = {}
        self._latest_s = 0.0
        self._offset_s = -time.thread_time()

    def now_s(self) -> float:
        """Return the time of the callback that runs."""
        return self._offset_s + time.thread_time()

    def event(self, kind: str, fields: Mapping[str, object]) -> None:
        self.marks_s.setdefault(kind, self.now_s())

    def in_use(self) -> ExitStack:
        """Follow the callbacks and the simulated messages of this process, until the result is closed."""
        init: Callable[..., None] = asyncio.Handle.__init__
        run = asyncio.Handle._run
        put = network._Line.put
        take = network._Line.take

        def timed_init(handle: asyncio.Handle, *arguments: Any) -> None:
            init(handle, *arguments)
            self._scheduled_s[id(handle)] = self.now_s()

        def timed_run(handle: Any) -> None:
            scheduled_s = self._scheduled_s.pop(id(handle), 0.0)
            # A simulated timer fires only when all nodes are idle.
            ready_s = self._latest_s if isinstance(handle, asyncio.TimerHandle) else scheduled_s
            self._offset_s = max(ready_s, self._free_s[_core(handle._context)]) - time.thread_time()
            run(handle)
            ended_s = self._free_s[_core(handle._context)] = self.now_s()
            self._latest_s = max(self._latest_s, ended_s)

        async def timed_take(line: Any, call: Any) -> Any:
            sent_s, message = await take(line, call)
            self._offset_s += max(0.0, sent_s - self.now_s())
            return message

        stack = ExitStack()
        for owner, name, replacement in (
            (asyncio.Handle, "__init__", timed_init),
            (asyncio.Handle, "_run", timed_run),
            (network._Line, "put", lambda line, message: put(line, (self.now_s(), message))),
            (network._Line, "take", timed_take),
            (Turns, "trade", _in_gateway(Turns.trade, lambda turns, name: name)),
            (RegionGateway, "deliver", _in_gateway(RegionGateway.deliver, lambda gateway, _: gateway.region)),
        ):
            stack.enter_context(patch.object(owner, name, replacement))
        return stack


def _core(context: Context) -> object:
    return context.get(PROCESS) or context.get(_GATEWAY)


def _in_gateway(method: Callable[..., Any], region_of: Callable[[Any, Any], str]) -> Callable[..., Any]:
    """Let the task that calls a method belong to a region's gateway from then on."""

    async def call(owner: Any, first: Any, *arguments: Any, **options: Any) -> Any:
        _GATEWAY.set(region_of(owner, first))
        return await method(owner, first, *arguments, **options)

    return call


def longest_chain_share(keys: Mapping[str, object], folder: Path) -> float:
    """Run a scenario, and return the longest chain of its trading as a share of the CPU time of the whole run."""
    scenario = ga.Scenario.model_validate({**keys, "cluster": {"network": "simulated"}})
    cores = VirtualCores()
    started_s = time.process_time()
    with cores.in_use():
        ga.run(scenario, folder, listener=cores)
    return (cores.marks_s["bills_made"] - cores.marks_s["interval_opened"]) / (time.process_time() - started_s)
