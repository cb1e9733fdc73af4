"""Writes what a node of a run does to a file, once a second, so that a killed node loses only its last second.

Each line is a `Period` as JSON. The tables `performance` and `messages` of a run add them up. A period also ends
whenever blocks become final, so its end is the exact time of its blocks.
"""

from __future__ import annotations

import asyncio
import resource
import sys
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from actors.cluster.measurements import ChainWork, FinalBlock, Period, Sent, Usage, append_periods
from coordinator.ledger.storage.store import Finalized
from coordinator.node.network.traffic import Channel
from coordinator.node.node import Node
from coordinator.runtime import runtime

_PERIOD_S = 1.0
_MAXRSS_BYTES = 1 if sys.platform == "darwin" else 1024
_SIGNATURE = "signature"
"""The signatures of statements have one channel for all chains."""


class Recorder:
    """Measures a node. CPU and memory are those of its process, so they count only if it `has_process` for itself."""

    def __init__(self, node: Node, file: Path, *, has_process: bool) -> None:
        self._node = node
        self._file = file
        self._has_process = has_process
        self._start_s = runtime().time_s()
        self._cpu_s = time.process_time()
        self._messages = Counter[Channel]()
        self._size_bytes = Counter[Channel]()
        self._samples = Counter[bytes]()
        self._unwritten: list[Period] = []
        # The processes of an organization have different chains. Each keeps its own after a restart.
        self._process = min((host.genesis.name for host in node.hosts.values()), default="")
        for chain_id, host in node.hosts.items():
            host.followers.append(partial(self._count, chain_id))

    @contextmanager
    def recording(self) -> Iterator[None]:
        """Record within a `with` block, in the node's event loop."""
        task = asyncio.get_running_loop().create_task(self._keep_writing())
        try:
            yield
        finally:
            task.cancel()
        self._write()

    def _count(self, chain_id: bytes, finalized: Sequence[Finalized]) -> None:
        host = self._node.hosts[chain_id]
        samples = host.metrics.finality_samples
        finality_s = [round(seconds, 5) for seconds in samples.since(self._samples[chain_id])]
        self._samples[chain_id] = samples.count
        self._end_period([ChainWork(host.genesis.name, [*map(_contents, finalized)], finality_s)])
        if runtime().is_simulated:
            self._flush()  # A virtual second can cover a whole run.

    async def _keep_writing(self) -> None:
        while True:
            await asyncio.sleep(_PERIOD_S)
            self._write()

    def _write(self) -> None:
        self._end_period([])
        self._flush()

    def _flush(self) -> None:
        append_periods(self._file, self._unwritten)
        self._unwritten.clear()

    def _end_period(self, work: list[ChainWork]) -> None:
        start_s = self._start_s
        self._start_s = runtime().time_s()
        self._unwritten.append(Period(start_s, self._start_s, work, list(self._new_messages()), self._new_usage()))

    def _new_messages(self) -> Iterator[Sent]:
        traffic = self._node.traffic
        messages = traffic.messages - self._messages
        size_bytes = traffic.size_bytes - self._size_bytes
        self._messages += messages
        self._size_bytes += size_bytes
        for (chain_id, kind), count in messages.items():
            host = self._node.hosts.get(chain_id)
            chain = host.genesis.name if host else None
            yield Sent(chain, kind if host else _SIGNATURE, count, size_bytes[chain_id, kind])

    def _new_usage(self) -> Usage | None:
        if not self._has_process:
            return None
        before_s = self._cpu_s
        self._cpu_s = time.process_time()
        peak_bytes = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * _MAXRSS_BYTES
        return Usage(self._process, round(self._cpu_s - before_s, 4), peak_bytes)


def _contents(entry: Finalized) -> FinalBlock:
    # The last receipt belongs to the block itself.
    transactions = len(entry.applied.receipts) - 1
    return FinalBlock(entry.block.header.height, transactions, sum(batch.size for batch in entry.batches.values()))
