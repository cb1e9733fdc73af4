"""A node of a run: it measures itself, and commits the faults that the scenario demands."""

from __future__ import annotations

import asyncio
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path

from actors.cluster.measurements import SUFFIX
from actors.validators.equivocator import EquivocatingCore, FalseBilling
from actors.validators.measuring import ProcessMeter, Recorder
from coordinator.ledger.storage.keys import load_key
from coordinator.node.node import Node, logged_failure
from coordinator.node.setup.home import Home, NodeSettings
from coordinator.node.setup.log import Log
from coordinator.runtime import runtime

_WATCH_S = 10.0
"""The nodes of a run have no page of metrics, and nobody changes their files."""
_OTHER_FILES = 100
_OPEN_FILES = {"wal": (23, 8), "delete": (12, 3)}
"""The open files of a validated and of a followed chain, by SQLite's journal mode.

A validator keeps its journal open, and several connections to its ledger, its indexes and its readings.
"""


def files_needed(nodes: Iterable[NodeSettings]) -> int:
    """Return the number of files that a process with these nodes keeps open, without their sockets."""
    validated, followed = _OPEN_FILES[runtime().journal_mode]
    return _OTHER_FILES + sum(1 + validated * len(node.chains) + followed * len(node.follows) for node in nodes)


class RunningNode(ABC):
    """A running node. If it ends because of an error, `failed` gets the error."""

    def __init__(
        self,
        home: Path,
        log: Path,
        failed: Callable[[BaseException], None],
        *,
        meter: ProcessMeter | None = None,
        syncs_votes: bool = True,
    ) -> None:
        """Start the node. With a `meter`, it records the CPU time and memory of its process.

        Raises ConfigurationError if the node's folder is not usable.
        """
        self._meter = meter
        self._syncs_votes = syncs_votes
        self._home = Home(home)
        self._log = log
        self._failed = failed
        self._started = threading.Event()
        self._loop: asyncio.AbstractEventLoop
        self._node: Node
        self._stopping = asyncio.Event()
        self.has_ended = False
        """True once a node on the real network has stopped, or has failed for good."""
        self.start()

    @abstractmethod
    def start(self) -> None:
        """Let `serve` begin."""

    def wait_for_start(self) -> None:
        """Wait in another thread until the node exists or has failed."""
        self._started.wait()

    @abstractmethod
    async def close(self) -> None:
        """Stop the node, and wait until its files are closed."""

    @property
    def is_serving(self) -> bool:
        """True once the node has opened its ledgers and listens."""
        return self._node.is_serving

    @property
    def has_due_work(self) -> bool:
        return self._node.has_due_work

    def heights(self) -> dict[str, int]:
        """Return the height of the last stored block of each chain that the node validates, or follows at others."""
        if not self.is_serving:  # A node that was killed may still be opening its ledgers.
            return {chain.genesis.name: 0 for chain in self._node.own_copies}
        return {chain.genesis.name: chain.durable_state.header.height for chain in self._node.own_copies}

    def equivocate(self) -> None:
        """Make the node's validators break the protocol from now on, on every chain."""
        self._loop.call_soon_threadsafe(self._turn_byzantine)

    def _turn_byzantine(self) -> None:
        signer = load_key(self._home.validator_key)
        for chain_id, host in self._node.hosts.items():
            host.core = EquivocatingCore(host.core, signer, chain_id)  # type: ignore[assignment]

    def collude(self, region: str, factor: float, from_s: int = 0) -> None:
        """Make this node's validator for a region bill only the share `factor` of consumption from `from_s` on."""
        self._loop.call_soon_threadsafe(self._falsify, region, factor, from_s)

    def _falsify(self, region: str, factor: float, from_s: int) -> None:
        if seat := self._node.seats.get(region):
            seat.billing = FalseBilling(seat.billing, factor, from_s)  # type: ignore[assignment]

    def impair(self, delays_s: Mapping[str, float]) -> None:
        """Delay the node's messages to these organizations. An infinite delay cuts the link."""
        self._loop.call_soon_threadsafe(self._node.impair, delays_s)

    def hurry(self) -> None:
        """Let transactions wait no longer for the blocks of a further interval."""
        if not self.has_ended:
            self._loop.call_soon_threadsafe(self._node.hurry)

    async def serve(self) -> None:
        """Run the node in the current event loop, until it is stopped."""
        self._loop = asyncio.get_running_loop()
        with self._log.open("a", encoding="utf-8") as stream:
            with logged_failure(Log(stream)):
                self._node = Node(
                    self._home, Log(stream), watch_s=runtime().pause_s(_WATCH_S), syncs_votes=self._syncs_votes
                )
            self._started.set()
            with Recorder(self._node, self._log.with_suffix(SUFFIX), self._meter).recording():
                await self._node.run(stopping=self._stopping)
