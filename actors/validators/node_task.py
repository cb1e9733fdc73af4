"""Runs a node as a simulated process, in the event loop of its caller."""

from __future__ import annotations

from actors.validators.running_node import RunningNode
from actors.virtual_time.processes import Process


class NodeTask(RunningNode):
    """A node on the simulated network."""

    def start(self) -> None:
        self._process = Process(self._home.settings.organization, self.serve)

    async def close(self) -> None:
        self._stopping.set()
        try:
            await self._process.main
        except Exception as error:
            self._failed(error)
