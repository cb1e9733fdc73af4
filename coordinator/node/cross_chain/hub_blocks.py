"""Hands the final blocks of a hub from the event loop to the thread that computes statements, and checks them."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Iterator, Sequence
from pathlib import Path

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.statements.signed import Statement
from coordinator.interval.validator.transcript import FinalBlock, Transcript
from coordinator.interval.validator.verdicts import HubWatch
from coordinator.ledger.machine.state import LedgerState
from coordinator.ledger.storage.store import Finalized
from coordinator.node.cross_chain.relay import Side
from coordinator.node.setup.home import DISPUTE
from gridaccord_base.text import printable


class HubBlocks:
    """A hub that this node validates or follows. `state` is the state after the last block in `transcript`."""

    def __init__(
        self, side: Side, transcript: Transcript, watch: HubWatch | None = None, folder: Path = Path()
    ) -> None:
        """`watch` checks the hub's statements. A false one opens a dispute in the hub's `folder`."""
        self.watch = watch
        self.verdicts = None if watch is None else watch.verdicts
        self._dispute = folder / DISPUTE
        if watch is not None:
            watch.verdicts.is_disputed = self._dispute.exists()
        self.side, self.transcript, self.state = side, transcript, side.host.durable_state
        self.chain_id = side.host.genesis.chain_id
        self._waiting: deque[tuple[Sequence[FinalBlock], LedgerState]] = deque()
        side.host.followers.append(self._add)

    def _add(self, finalized: Sequence[Finalized]) -> None:
        # A node that catches up must see each state, or it would skip a false decision.
        self._waiting.extend([([(final.block, final.applied.receipts)], final.applied.state) for final in finalized])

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
            statements = self.transcript.add(blocks)
            if self.watch is not None:
                self._check(self.watch)
            yield statements

    def _check(self, watch: HubWatch) -> None:
        verdicts = watch.verdicts
        before = verdicts.refuted
        watch.follow(self.state.view)
        if verdicts.refuted is not before:
            with self._dispute.open("a", encoding="utf-8") as file:
                print(printable(str(verdicts.refuted)), file=file)
            verdicts.is_disputed = True
        elif verdicts.is_disputed:
            verdicts.is_disputed = self._dispute.exists()
