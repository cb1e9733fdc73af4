"""The Ray actor with one or several nodes. With several, it also has gateways and devices of their regions.

It starts empty, so that it can do other work before and after trading. If it is killed, Ray restarts it and repeats
the call of `serve`. The nodes then continue from their folders, and regions raise `Forgot` until they are restored.

The driver imports this module too, but needs no node. So only the actor imports the nodes' code.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from actors.cluster.restarts import NodeFailed
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.garbage import import_without_collections

if TYPE_CHECKING:
    from actors.cluster.machines.processes import ProcessId
    from actors.regions.region_actor import RegionActor
    from actors.validators.shared_process import SharedProcess
    from actors.validators.validator_host import ValidatorHost

type Files = Mapping[ProcessId, tuple[Path, Path]]
"""The folder and the log of each node."""
_SOCKETS_PER_NODE = 6
"""A node's port, and both ends of the connections of a gateway. Each peer adds a stream, and may follow a chain."""


class ValidatorHosts:
    """The nodes of one process."""

    def __init__(self) -> None:
        import_without_collections("actors.validators.validator_host")
        from actors.validators.validator_host import end_with_parent

        end_with_parent()
        self._process: SharedProcess | None = None
        self._nodes: dict[ProcessId, ValidatorHost] = {}
        self._regions = defaultdict[str, "RegionActor"](_new_region)
        self._error: Exception | None = None
        self._begun = asyncio.Event()
        self._stopped = asyncio.Event()

    async def apply(self, function: Callable[..., Any], arguments: tuple[object, ...]) -> Any:
        """Return the result of a function."""
        return await asyncio.to_thread(function, *arguments)

    async def serve(self, name: str, files: Files, *, syncs_votes: bool, has_large_nodes: bool) -> None:
        """Run some nodes until `stop` is called. Measurements call a shared process by its `name`."""
        from actors.validators.shared_process import SharedProcess
        from actors.validators.validator_host import ValidatorHost

        # Ray also repeats a call after a broken connection.
        if not self._begun.is_set():
            try:
                if len(files) > 1:
                    _allow_files_of(name, files)
                    self._process = SharedProcess(name, len(files), has_large_nodes=has_large_nodes)
                for key, (home, log) in files.items():
                    self._nodes[key] = ValidatorHost(str(home), str(log), syncs_votes, self._process)
                for node in self._nodes.values():
                    node.wait_for_start()
            except Exception as error:
                self._error = error
            self._begun.set()
        await self._stopped.wait()

    async def start_error(self) -> Exception | None:
        """Wait until `serve` has created the nodes, or return the error that has prevented this."""
        await self._begun.wait()
        return self._error

    async def call(self, key: ProcessId | str, method: str, *arguments: Any) -> Any:
        """Call a method of a node's `ValidatorHost`, or of a region's `RegionActor`. Raises NodeFailed."""
        if error := await self.start_error():
            raise error
        if isinstance(key, str):
            assert self._process is not None, "only a shared process has regions"
            return await asyncio.wrap_future(self._process.submit(getattr(self._regions[key], method)(*arguments)))
        if self._nodes[key].has_ended():
            raise NodeFailed(f"the node of {key[0]} has failed; see its log")
        return getattr(self._nodes[key], method)(*arguments)

    async def stop(self) -> bool:
        """Stop the gateways and the nodes. Return whether all nodes have closed their files in time."""
        self._begun.set()
        await asyncio.gather(*(self.call(region, "call", "close") for region in self._regions), return_exceptions=True)
        await asyncio.gather(*(node.close() for node in self._nodes.values()))
        have_ended = all(node.has_ended() for node in self._nodes.values())
        if self._process is not None:
            self._process.cancel_work()
        self._regions.clear()
        self._nodes.clear()
        self._stopped.set()
        return have_ended


def _new_region() -> RegionActor:
    from actors.regions.region_actor import RegionActor  # A process with one node does without these imports.

    return RegionActor()


def _allow_files_of(name: str, files: Files) -> None:
    """Make room for the files and sockets of these nodes. Raises ConfigurationError."""
    from actors.validators.running_node import files_needed
    from coordinator.node.node import allow_files
    from coordinator.node.setup.home import Home

    nodes = [Home(home).settings for home, _ in files.values()]
    try:
        allow_files(files_needed(nodes) + sum(_SOCKETS_PER_NODE + 2 * len(node.peers) for node in nodes))
    except ConfigurationError as error:
        raise ConfigurationError(f"the actor {name} has {len(nodes)} nodes: {error} or cluster.actors") from None
