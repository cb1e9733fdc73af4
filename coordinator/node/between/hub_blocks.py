"""Hands the final blocks of a hub from the event loop to the thread that computes statements."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Iterator, Sequence

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.party.transcript import FinalBlock, Transcript
from coordinator.interval.statements.signed import Statement
from coordinator.ledger.machine.state import LedgerState
from coordinator.ledger.storage.store import Finalized
from coordinator.node.between.relay import Side


class HubBlocks:
    """A hub that this node validates or follows. `state` is the state after the last block in `transcript`."""

    def __init__(self, side: Side, transcript: Transcript) -> None:
        self.side, self.transcript, self.state = side, transcript, side.host.durable_state
        self.chain_id = side.host.genesis.chain_id
        self._waiting: deque[tuple[Sequence[FinalBlock], LedgerState]] = deque()
        side.host.followers.append(self._add)

    def _add(self, finalized: Sequence[Finalized]) -> None:
        blocks = [(final.block, final.applied.receipts) for final in finalized]
        self._waiting.append((blocks, finalized[-1].applied.state))

    async def read_earlier(self) -> None:
        """Catch up on the current interval: read the blocks that became final before this node started."""
        state, reader = self.state, self.side.reader
        heights = HubIntervals.of(state.view).recall_height, state.header.height
        earlier = await asyncio.wrap_future(reader.submit(reader.blocks, *heights))
        self._waiting.appendleft((earlier, state))

    def take(self) -> Iterator[list[Statement]]:
        """Add the waiting blocks to the transcript, some at a time. Yield the statements of each part."""
        while self._waiting:
            blocks, self.state = self._waiting.popleft()
            yield self.transcript.add(blocks)
