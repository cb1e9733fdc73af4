"""Receives batches of readings from gateways, checks and stores them, and records their hashes on the chain.

The transaction that records a batch's hash (its Merkle root) is called a commitment. The node signs the commitment with
its validator key, as the participant `<organization>-validator`. A caller can send one batch at a time, and the total
size of all uploads in progress is limited. The node's own organization is exempt from the size limit, so that slow
uploads by others cannot block its readings.
"""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import AsyncIterable, Awaitable, Callable

from cachetools import TTLCache

from coordinator.ledger.errors import HELD, InvalidReadings
from coordinator.ledger.formats.meter_batch import BATCH_MAX
from coordinator.ledger.machine.handlers import READINGS
from coordinator.node.cross_chain.own_transactions import OwnTransactions
from coordinator.node.readings.batches import KEPT_BYTES_MAX, Batches
from coordinator.node.readings.exchange import Wanted
from coordinator.node.setup.errors import Busy
from coordinator.node.setup.identity import Identity
from coordinator.node.transactions.outcomes import Outcome
from coordinator.runtime import runtime
from protos.gridaccord.v1 import service_pb2 as pb

_COMING_BYTES_MAX = 2 * BATCH_MAX
_PART_S = 10.0
_HELD_METERS_MAX, _HELD_S = 100_000, 86_400
CheckCaller = Callable[[Identity, pb.ReadingsPart, bytes], Awaitable[None]]


class BatchIntake:
    """Receives the batches of one chain. `organization` is the organization that runs this node."""

    def __init__(
        self, organization: str, batches: Batches, own: OwnTransactions, check_caller: CheckCaller | None = None
    ) -> None:
        """`check_caller` raises InvalidReadings for a batch that its caller may not send."""
        self._check_caller = check_caller
        self._organization = organization
        self._batches = batches
        self._own = own
        self._coming: dict[str, int] = {}
        self._under_way: dict[bytes, tuple[Wanted, asyncio.Task[Outcome]]] = {}
        """The batches whose commitments are not final yet. The key is the hash of the encoded batch."""
        self._one = asyncio.Lock()
        self._held: TTLCache[str, tuple[int, str]] = TTLCache(_HELD_METERS_MAX, _HELD_S)

    @property
    def held(self) -> dict[str, tuple[int, str]]:
        """The meters whose readings were held back in the last day: the chain's height at that time, and the code."""
        with self._held.timer:  # No entry expires while the cache is copied.
            return dict(self._held)

    async def submit(self, caller: Identity, first: pb.ReadingsPart, rest: AsyncIterable[pb.ReadingsPart]) -> Outcome:
        """Receive a batch, and return the outcome of the transaction that records its hash.

        Raises DecodeError, InvalidReadings, InvalidTransaction, Busy, ServiceError.
        """
        self._admit(caller, first.size)
        try:
            encoded = await _collect(first, rest)
            if self._check_caller:
                await self._check_caller(caller, first, encoded)
            digest = hashlib.sha256(encoded).digest()
            async with self._one:
                if digest not in self._under_way:
                    roots = [wanted.root for wanted, _ in self._under_way.values()]
                    wanted = await self._batches.accept(encoded, roots)
                    self._begin(digest, wanted)
                _, committing = self._under_way[digest]
        except InvalidReadings as error:
            if error.refusal.code in HELD:
                self._held[error.refusal.device] = self._batches.height, error.refusal.code
            raise
        finally:
            del self._coming[caller.name]
        # The node submits the transaction even if the caller disconnects. A caller that retries gets the same outcome.
        return await asyncio.shield(committing)

    def _begin(self, digest: bytes, wanted: Wanted) -> None:
        committing = asyncio.get_running_loop().create_task(self._commit(wanted))
        self._under_way[digest] = wanted, committing

        def done(task: asyncio.Task[Outcome]) -> None:
            del self._under_way[digest]
            if not task.cancelled():
                task.exception()  # Callers that still wait get the error. If there are none, asyncio must not log it.

        committing.add_done_callback(done)

    def _admit(self, caller: Identity, size: int) -> None:
        """Reserve room for a batch. Raises InvalidReadings, Busy."""
        if not 0 < size <= BATCH_MAX:
            raise InvalidReadings(f"the first part declares {size} bytes; a batch must have 1 to {BATCH_MAX} bytes")
        if caller.name in self._coming:
            raise Busy(f"{caller.name} is already sending a batch; send one after another")
        waiting, coming = self._batches.kept_bytes, sum(self._coming.values())
        if waiting + size > KEPT_BYTES_MAX:
            raise Busy(f"{waiting} bytes of readings are already waiting for a block; try again later")
        if coming + size > _COMING_BYTES_MAX and caller.organization != self._organization:
            raise Busy(f"others are sending {coming} bytes of readings; try again later, or use your own node")
        self._coming[caller.name] = size

    async def _commit(self, wanted: Wanted) -> Outcome:
        async def still_holds() -> None:
            await self._batches.check_again(wanted)

        return await self._own.submit(READINGS, wanted.commitment.SerializeToString(), still_holds)


async def _collect(first: pb.ReadingsPart, rest: AsyncIterable[pb.ReadingsPart]) -> bytes:
    parts, size = [first.data], len(first.data)
    following = aiter(rest)
    while size < first.size:
        try:
            async with asyncio.timeout(runtime().timeout_s(_PART_S)):
                part = await anext(following)
        except TimeoutError:
            raise Busy(f"the next part of the batch did not arrive within {_PART_S:.0f} s; send it again") from None
        except StopAsyncIteration:
            raise InvalidReadings(f"the upload ended after {size} of {first.size} bytes") from None
        if not part.data:
            raise InvalidReadings("the upload contains an empty part")
        parts.append(part.data)
        size += len(part.data)
    if size > first.size:
        raise InvalidReadings(f"the batch is longer than its declared size of {first.size} bytes")
    return b"".join(parts)
