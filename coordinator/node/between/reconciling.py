"""Compares a region's meters, its books and the hub while the node runs, and mends what a recovery has left.

`differences` has the comparisons. A difference counts once it has lasted, because chains follow each other with a
delay. After `gridaccord recover --accept-loss`, each validator signals the changes that restore the region's books.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import TypeVar

from coordinator.escrow.ledger.finalized import region_books
from coordinator.escrow.ledger.handlers import REPLAY, REPLAYED_MAX, Replay
from coordinator.escrow.protocol.errors import InvalidSettlement
from coordinator.escrow.protocol.region_record import Moment, replay
from coordinator.escrow.protocol.types import Committed
from coordinator.ledger.errors import InvalidTransaction, Rejected
from coordinator.ledger.machine.state import SIGNAL, Change, LedgerState
from coordinator.ledger.machine.versions import Rule
from coordinator.node.between.differences import (
    Cause,
    Difference,
    Settlements,
    has_market,
    market_differences,
    unbilled,
)
from coordinator.node.between.escrow_history import CLOCKS_MS, EscrowHistory
from coordinator.node.between.escrow_reader import EscrowReader
from coordinator.node.between.interval_engine import RegionSeat
from coordinator.node.between.relay import Side
from coordinator.node.setup.errors import ServiceError
from coordinator.node.setup.log import Log

LASTING_S = 60
_LOOK_S = 10
_HURRY_S = 0.2
"""The pause between two steps while the comparison catches up, or mends the books."""
_SLEEP_S = 1.0
_T = TypeVar("_T")


class Reconciler:
    """Reconciles one region or group that the node validates. `accepted_ms` is the time of an accepted loss, or 0."""

    def __init__(self, hub: Side, region: Side, seat: RegionSeat | None, accepted_ms: int, log: Log) -> None:
        self._hub = hub
        self._region = region
        self._seat = seat
        self._accepted_ms = accepted_ms
        self._log = log.bind(chain=region.host.genesis.name)
        name = region_books(region.host.durable_state).region
        self._settlements = Settlements(name, partial(_read, hub.reader), partial(_read, region.reader))
        self._since_s: dict[tuple[Cause, str], float] = {}
        self._signalled: Change | None = None
        self.differences: list[Difference] = []
        """The differences that have lasted."""
        self.is_restoring = self._may_restore
        """True while the node may still have to apply settlements again."""

    @property
    def _may_restore(self) -> bool:
        return bool(self._accepted_ms) and Rule.REPLAY.applies(self._region.host.durable_state.view)

    @property
    def _is_hub_behind(self) -> bool:
        """True while the node's ledger of the hub is older than the accepted loss."""
        return self._hub.host.durable_state.header.time_ms < self._accepted_ms

    async def wait_for_hub(self) -> None:
        """Wait until a restored ledger of the hub has caught up. Its old states would make the region vote again."""
        while self._is_hub_behind:
            await self._hub.host.new_block.wait()

    async def run(self) -> None:
        """Run until cancelled."""
        while True:
            # A replay must name a watermark from before the comparison.
            region = self._region.host.durable_state
            is_hub_behind = self._is_hub_behind
            has_more = await self._settlements.step(self._hub.host.durable_state.header.time_ms)
            has_signalled = self._may_restore and not is_hub_behind and await self._restore(region, has_more)
            self._note(list(self._find()))
            if has_more or has_signalled or self.is_restoring:
                await asyncio.sleep(_HURRY_S)
                continue
            # The time of day also counts the time for which the machine was suspended.
            looked_s = time.time()
            while abs(time.time() - looked_s) < (_SLEEP_S if self._since_s else _LOOK_S):
                await asyncio.sleep(_SLEEP_S)

    def _find(self) -> Iterator[Difference]:
        hub = self._hub.host.durable_state
        region = self._region.host.durable_state
        yield from self._settlements.differences(region, self._accepted_ms)
        if self._seat is not None and has_market(hub, region):
            yield from market_differences(hub, region)
            if bill := self._seat.billing.last_due:
                yield unbilled(region, bill)

    def _note(self, found: Sequence[Difference]) -> None:
        now_s = time.time()
        self._since_s = {(one.cause, one.topic): self._since_s.get((one.cause, one.topic), now_s) for one in found}
        self.differences = [one for one in found if now_s - self._since_s[one.cause, one.topic] >= LASTING_S]

    async def _restore(self, region: LedgerState, is_comparing: bool) -> bool:
        """Signal the next change that restores the books. Return whether there was a new one."""
        change = self._next_replay(region)
        self.is_restoring &= is_comparing or change is not None
        if change is None or change == self._signalled:
            return False
        try:
            outcome = await self._region.own.submit(SIGNAL, change.encode())
        except (InvalidTransaction, ServiceError) as error:
            self._log.warning("books not restored", kind=change.kind, reason=str(error))
            await asyncio.sleep(_LOOK_S)
            return False
        self._signalled = change
        self._log.info("books restored", kind=change.kind, height=outcome.height, code=outcome.receipt.code)
        return True

    def _next_replay(self, state: LedgerState) -> Change | None:
        lost = [one.committed for one in self._settlements.unapplied if one.opened_ms <= self._accepted_ms + CLOCKS_MS]
        possible = _possible(state, lost)
        return Change(REPLAY, Replay(region_books(state).watermark, possible).encode()) if possible else None


def _possible(state: LedgerState, lost: Sequence[Committed]) -> tuple[Committed, ...]:
    """Return the first settlements that the accounts allow, if the chain applies them in this order."""
    books = region_books(state)
    possible: list[Committed] = []
    for settlement in lost:
        try:
            books.apply(replay(books, settlement, books.watermark, Moment(state.header.height, state.header.epoch)))
        except (InvalidSettlement, Rejected):
            continue
        possible.append(settlement)
        if len(possible) == REPLAYED_MAX:
            break
    return tuple(possible)


async def _read(reader: EscrowReader, read: Callable[[EscrowHistory], _T]) -> _T:
    return await asyncio.wrap_future(reader.submit(lambda: read(reader.history())))
