"""Compares a region's meters, its books and the hub while the node runs, and mends what a recovery has left.

`differences` has the comparisons. A difference counts once it has lasted, because chains follow each other with a
delay. After `gridaccord recover --accept-loss`, each validator signals the changes that restore the region's books.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Sequence
from functools import partial

from coordinator.escrow.chain.finalized import region_books
from coordinator.escrow.chain.handlers import REPLAY, REPLAYED_MAX, Replay
from coordinator.escrow.protocol.errors import InvalidSettlement
from coordinator.escrow.protocol.region_record import Moment, replay
from coordinator.escrow.protocol.types import Committed
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.resuming import RESUME, resumed
from coordinator.interval.validator.resumption import next_resumption
from coordinator.ledger.errors import InvalidTransaction, Rejected
from coordinator.ledger.machine.approvals import NEEDS_APPROVAL
from coordinator.ledger.machine.state import SIGNAL, Change, LedgerState
from coordinator.node.cross_chain.differences import (
    Cause,
    Difference,
    Settlements,
    dropped_by_hub,
    has_market,
    market_differences,
    unbilled,
)
from coordinator.node.cross_chain.escrow_history import CLOCKS_MS, EscrowHistory
from coordinator.node.cross_chain.escrow_reader import EscrowReader
from coordinator.node.cross_chain.following import FollowedChain
from coordinator.node.cross_chain.region_seat import RegionSeat
from coordinator.node.cross_chain.relay import Side
from coordinator.node.setup.errors import ServiceError
from coordinator.node.setup.log import Log
from coordinator.runtime import runtime

LASTING_S = 60
_LOOK_S = 10
_HURRY_S = 0.2
"""The pause between two steps while the comparison catches up, or mends the books."""
_SLEEP_S = 1.0
_HELD_S = 120
"""A restored region trades again if its resumption has made no progress for this long, for example without a hub."""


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
        self._signalled: dict[str, Change] = {}
        self._unapproved: set[str] = set()
        """The kinds of changes that wait for the organization's approvers."""
        self.differences: list[Difference] = []
        """The differences that have lasted."""
        self.is_restoring = self._may_restore
        """True while the node may still have to apply settlements again."""
        self._progress_s = runtime().monotonic_s()
        self._hub_height = 0
        if seat is not None:
            seat.is_held = self._must_resume(region.host.durable_state)

    @property
    def _may_restore(self) -> bool:
        return bool(self._accepted_ms)

    @property
    def _is_hub_behind(self) -> bool:
        """True while the node's ledger of the hub is older than the accepted loss."""
        return self._hub.host.durable_state.header.time_ms < self._accepted_ms

    def _must_resume(self, region: LedgerState) -> bool:
        if self._seat is None or not self._may_restore:
            return False
        return resumed(RegionIntervals.of(region.view)).time_ms < self._accepted_ms

    def _update_hold(self) -> None:
        """Let a held region trade once it has resumed, or has waited in vain."""
        if self._seat is None or not self._seat.is_held:
            return
        hub_height = self._hub.host.durable_state.header.height
        if self._is_hub_behind and hub_height != self._hub_height:
            self._progress_s = runtime().monotonic_s()
        self._hub_height = hub_height
        is_patient = runtime().monotonic_s() - self._progress_s < _HELD_S
        self._seat.is_held = is_patient and self._must_resume(self._region.host.durable_state)

    @property
    def _is_held(self) -> bool:
        return self._seat is not None and self._seat.is_held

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
            self._update_hold()
            self._note(list(self._find()))
            if has_more or has_signalled or self.is_restoring:
                await asyncio.sleep(_HURRY_S)
                continue
            # The time of day also counts the time for which the machine was suspended.
            looked_s = runtime().time_s()
            while abs(runtime().time_s() - looked_s) < (_SLEEP_S if self._since_s else runtime().pause_s(_LOOK_S)):
                await asyncio.sleep(runtime().pause_s(_SLEEP_S))

    def _find(self) -> Iterator[Difference]:
        hub = self._hub.host.durable_state
        region = self._region.host.durable_state
        followed = self._hub.host
        if isinstance(followed, FollowedChain) and (followed.has_fork or followed.is_rewound):
            yield from dropped_by_hub(hub, region)
        yield from self._settlements.differences(region, self._accepted_ms)
        if self._seat is not None and has_market(hub, region):
            yield from market_differences(hub, region)
            if bill := self._seat.billing.last_due:
                yield unbilled(region, bill)

    def _note(self, found: Sequence[Difference]) -> None:
        now_s = runtime().time_s()
        self._since_s = {(one.cause, one.topic): self._since_s.get((one.cause, one.topic), now_s) for one in found}
        self.differences = [one for one in found if now_s - self._since_s[one.cause, one.topic] >= LASTING_S]

    async def _restore(self, region: LedgerState, is_comparing: bool) -> bool:
        """Signal the next changes that restore the books. Return whether there was a new one."""
        # A resumption needs all lost nettings, so it comes before their replay.
        resumption = None if is_comparing else self._next_resumption(region)
        replaying = None if self._is_held else self._next_replay(region)
        self.is_restoring &= is_comparing or self._is_held or replaying is not None
        new = [one for one in (resumption, replaying) if one is not None and one != self._signalled.get(one.kind)]
        for change in new:
            if change.kind == RESUME or RESUME not in self._unapproved or not self._must_resume(region):
                await self._signal(change)
        if is_comparing:
            self._progress_s = runtime().monotonic_s()
        return bool(new)

    async def _signal(self, change: Change) -> None:
        try:
            outcome = await self._region.own.submit(SIGNAL, change.encode())
        except (InvalidTransaction, ServiceError) as error:
            self._log.warning("restoring not signalled", kind=change.kind, reason=str(error))
            await asyncio.sleep(_LOOK_S)
            return
        if outcome.receipt.code == NEEDS_APPROVAL:
            self._unapproved.add(change.kind)
            self._log.warning("restoring waits for approvers", kind=change.kind, reason=outcome.receipt.detail)
            await asyncio.sleep(_LOOK_S)
            return
        self._unapproved.discard(change.kind)
        self._signalled[change.kind] = change
        self._progress_s = runtime().monotonic_s()
        self._log.info("restoring signalled", kind=change.kind, height=outcome.height, code=outcome.receipt.code)

    def _next_resumption(self, region: LedgerState) -> Change | None:
        hub = self._hub.host.durable_state
        if not (self._must_resume(region) and has_market(hub, region)):
            return None
        lost = (one.committed for one in self._settlements.unapplied)
        lost_micro = {one.nonce: sum(leg.amount for leg in one.legs) for one in lost}
        resumption = next_resumption(HubIntervals.of(hub.view), RegionIntervals.of(region.view), lost_micro)
        return None if resumption is None else Change(RESUME, resumption.encode())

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
        except InvalidSettlement, Rejected:
            continue
        possible.append(settlement)
        if len(possible) == REPLAYED_MAX:
            break
    return tuple(possible)


async def _read[T](reader: EscrowReader, read: Callable[[EscrowHistory], T]) -> T:
    return await asyncio.wrap_future(reader.submit(lambda: read(reader.history())))
