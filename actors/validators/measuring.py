"""Writes what a node of a run does to a file, once a second, so that a killed node loses only its last second.

Each line is a `Period` as JSON. The tables `performance` and `messages` of a run add them up.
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

from actors.cluster.measurements import ChainWork, Period, Sent, Usage, append_period
from coordinator.ledger.storage.store import Finalized
from coordinator.node.network.traffic import Channel
from coordinator.node.node import Node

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
        self._start_s = time.time()
        self._cpu_s = time.process_time()
        self._messages = Counter[Channel]()
        self._size_bytes = Counter[Channel]()
        self._samples = Counter[bytes]()
        self._work = {chain_id: ChainWork(host.genesis.name) for chain_id, host in node.hosts.items()}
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
        work = self._work[chain_id]
        for entry in finalized:
            work.blocks += 1
            # The last receipt belongs to the block itself.
            work.transactions += len(entry.applied.receipts) - 1
            work.readings += sum(batch.size for batch in entry.batches.values())

    async def _keep_writing(self) -> None:
        while True:
            await asyncio.sleep(_PERIOD_S)
            self._write()

    def _write(self) -> None:
        start_s = self._start_s
        self._start_s = time.time()
        period = Period(start_s, self._start_s, list(self._new_work()), list(self._new_messages()), self._new_usage())
        append_period(self._file, period)

    def _new_work(self) -> Iterator[ChainWork]:
        for chain_id, host in self._node.hosts.items():
            work = self._work[chain_id]
            samples = host.metrics.finality_samples
            work.finality_s = [round(seconds, 5) for seconds in samples.since(self._samples[chain_id])]
            self._samples[chain_id] = samples.count
            self._work[chain_id] = ChainWork(work.chain)
            if work.blocks or work.finality_s:
                yield work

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
        # The processes of an organization have different chains. Each keeps its own after a restart.
        first_chain = min(work.chain for work in self._work.values())
        return Usage(first_chain, round(self._cpu_s - before_s, 4), peak_bytes)
