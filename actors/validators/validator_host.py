"""Runs an organization's node in a Ray actor. After a restart, the node continues from its files."""

from __future__ import annotations

import asyncio
import os
import threading
import time
from collections.abc import Mapping
from pathlib import Path

import ray

from actors.validators.measuring import ProcessMeter
from actors.validators.node_thread import NodeThread
from actors.validators.running_node import RunningNode
from actors.validators.shared_process import SharedNode, SharedProcess

_FAILED, _ORPHANED = 70, 71
"""Exit codes. 70: the organization's node has failed, and its log says why. 71: the parent process is gone."""
_CHECK_S = 1.0


class ValidatorHost:
    """Runs an organization's validators of some or all chains."""

    def __init__(self, home: str, log: str, syncs_votes: bool = True, shared: SharedProcess | None = None) -> None:
        """Unless the process is `shared`, it ends if the node fails, so that Ray starts it again."""
        self._node: RunningNode
        if shared is None:
            self._node = NodeThread(
                Path(home), Path(log), lambda _: os._exit(_FAILED), meter=ProcessMeter(), syncs_votes=syncs_votes
            )
        else:
            self._node = SharedNode(Path(home), Path(log), shared, syncs_votes=syncs_votes)

    def wait_for_start(self) -> None:
        """Wait until the node exists or has failed."""
        self._node.wait_for_start()

    def has_ended(self) -> bool:
        return self._node.has_ended

    def place(self) -> str:
        """Return the id of the Ray node on which this process runs."""
        node_id: str = ray.get_runtime_context().get_node_id()
        return node_id

    def is_serving(self) -> bool:
        """Return whether the node has opened its ledgers and listens."""
        return self._node.is_serving

    def heights(self) -> dict[str, int]:
        """Return the height of the last stored block of each chain that the node validates, or follows at others."""
        return self._node.heights()

    def has_due_work(self) -> bool:
        """Return whether the node still has statements or proofs to send to a chain."""
        return self._node.has_due_work

    def equivocate(self) -> None:
        """Make the validators break the protocol from now on, on every chain."""
        self._node.equivocate()

    def collude(self, region: str, factor: float, from_s: int = 0) -> None:
        """Make this node's validator for a region bill only the share `factor` of consumption from `from_s` on."""
        self._node.collude(region, factor, from_s)

    def impair(self, delays_s: Mapping[str, float]) -> None:
        """Delay the node's messages to these organizations. An infinite delay cuts the link."""
        self._node.impair(delays_s)

    def hurry(self) -> None:
        """Let transactions wait no longer for the blocks of a further interval."""
        self._node.hurry()

    def stop(self) -> None:
        """Stop the node and close its ledgers."""
        asyncio.run(self.close())

    async def close(self) -> None:
        """Do `stop` without holding up the event loop."""
        await self._node.close()


def end_with_parent() -> None:
    """Exit when the parent process, the Ray node, is gone.

    Otherwise this process would keep its port occupied, and a resumed run could not listen on that port.
    """
    threading.Thread(target=_watch_parent, args=(os.getppid(),), daemon=True).start()


def _watch_parent(parent: int) -> None:
    while os.getppid() == parent:
        time.sleep(_CHECK_S)
    os._exit(_ORPHANED)
