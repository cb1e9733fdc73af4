"""Makes data durable before sending the messages that depend on it.

One write to the disk can hold the data from several steps of the consensus core.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from typing import Any

from coordinator.consensus.effects import Broadcast, Deliver, Persist, Send, SendPayload
from coordinator.consensus.journal import Record
from coordinator.ledger.storage.store import Finalized
from coordinator.node.hosting.writer import Batch, Writer
from coordinator.node.setup.metrics import ChainMetrics

_UNWRITTEN_BLOCKS_MAX = 256


class Commits:
    """Collects writes and messages in a `Batch` while the previous batch is being written.

    `post(peer, data)` sends a message.
    """

    def __init__(
        self,
        writer: Writer,
        metrics: ChainMetrics,
        post: Callable[[bytes, bytes], None],
        finalized: Callable[[Sequence[Finalized]], None],
        spawn: Callable[[Coroutine[Any, Any, None]], None],
    ) -> None:
        self._writer = writer
        self._metrics = metrics
        self._post = post
        self._finalized = finalized
        self._spawn = spawn
        self._batch = Batch()
        self._held: list[Finalized] = []
        self._is_committing = False
        self.is_expecting = False
        """True while final blocks wait for their readings. During that time, the journal must not be compacted."""
        self._checkpoint: Callable[[], tuple[Record, ...]] = tuple

    @property
    def is_behind(self) -> bool:
        """True if so many final blocks wait for the running write that consensus must pause."""
        return self._is_committing and len(self._batch.finalized) >= _UNWRITTEN_BLOCKS_MAX

    def start(self, checkpoint: Callable[[], tuple[Record, ...]]) -> None:
        """Set the function that returns a checkpoint: the few records that replace a long journal."""
        self._checkpoint = checkpoint

    def persist(self, effect: Persist) -> None:
        """Add a journal record to the batch."""
        self._batch.check.before(effect)
        self._batch.records.append(effect.record)

    def store(self, digest: bytes, payload: bytes) -> None:
        """Add a payload to the batch."""
        self._batch.payloads[digest] = payload

    def payload(self, digest: bytes) -> bytes | None:
        """Return a payload that waits here for the next write, or None."""
        return self._batch.payloads.get(digest)

    def drop(self, digests: Sequence[bytes]) -> None:
        """Delete the payloads that consensus no longer uses. A later `store` of a payload cancels its deletion."""
        for digest in digests:
            self._batch.payloads.pop(digest, None)
        self._batch.drop_payloads += tuple(digests)

    def deliver(self, effect: Deliver, entry: Finalized) -> None:
        """Add a final block to the batch.

        Some blocks have no certificate of their own: the certificate of a descendant makes them final. Such a block
        waits in memory until that descendant is delivered, because the ledger stores them together. A crash meanwhile
        loses nothing: the payload is already durable, and consensus delivers the block again.
        """
        self._held.append(entry)
        if effect.certificate is not None:
            self._batch.check.before(effect)
            self._batch.finalized += self._held
            self._held = []
            self._batch.final_round = (effect.certificate.epoch, effect.certificate.view)

    def send(self, effect: Broadcast | Send | SendPayload, recipients: Sequence[bytes], data: bytes) -> None:
        """Send a message once all earlier writes are durable."""
        # If `release` referred to its batch, the two would form a cycle, and the batch would outlive its write.
        check = self._batch.check

        def release() -> None:
            check.before(effect)
            for peer in recipients:
                self._post(peer, data)

        self._batch.releases.append(release)

    def flush(self) -> None:
        """Write the batch, unless a write is still running. If there is nothing to write, send the messages at once."""
        batch = self._batch
        if self._is_committing or not (batch.has_writes or batch.releases):
            return
        self._batch = Batch()
        if not batch.has_writes:
            self._release(batch)
            return
        if self._writer.is_journal_long and not self._held and not self.is_expecting:
            batch.checkpoint = self._checkpoint()
        # A failed write never ends, so no later message can leave without the records before it.
        self._is_committing = True
        if (seconds := self._writer.write_at_once(batch)) is None:
            self._spawn(self._commit(batch))
        else:
            self._written(batch, seconds)

    async def _commit(self, batch: Batch) -> None:
        seconds = await asyncio.wrap_future(self._writer.write(batch))
        self._written(batch, seconds)
        self.flush()

    def _written(self, batch: Batch, seconds: float) -> None:
        self._metrics.synced(seconds)
        batch.check.synced()
        self._is_committing = False
        self._release(batch)

    def _release(self, batch: Batch) -> None:
        for release in batch.releases:
            release()
        batch.check.end_of_step()
        if batch.finalized:
            self._finalized(batch.finalized)
