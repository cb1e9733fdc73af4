"""Carries proofs between the hub and a region, in both directions. It makes no decisions about settlements.

The relay carries two kinds of items: settlement events and epoch boundaries. An epoch boundary proves who the
validators of a chain's next epoch are.

The function `missing` compares the final states of both chains to find the items that have not arrived yet. `turns`
decides which node submits an item. `escrow_reader` creates the proof from the ledger of the chain that has the item. If
two nodes submit the same item, the second submission changes nothing.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import dataclass, field

from coordinator.escrow.chain.finalized import hub_books, member_module, region_books
from coordinator.escrow.chain.handlers import ESCROW_GROUP, ESCROW_HUB, GROUP_BOUNDARY
from coordinator.escrow.chain.missing import Item, Kind, check_agreement, missing
from coordinator.escrow.protocol.types import Kind as SettlementKind
from coordinator.ledger.errors import InvalidTransaction
from coordinator.ledger.machine.registry import CURRENT, committee, participant_of
from coordinator.ledger.machine.state import LedgerState, Module
from coordinator.node.cross_chain.escrow_reader import EscrowReader
from coordinator.node.cross_chain.own_transactions import Transactions
from coordinator.node.cross_chain.turns import Absent, Moment, Turns
from coordinator.node.hosting.final_chain import FinalChain
from coordinator.node.hosting.host import ChainHost
from coordinator.node.network.waiting import first_of
from coordinator.node.setup.errors import ServiceError
from coordinator.node.setup.log import Log
from coordinator.runtime import runtime

_UNDER_WAY_MAX = 32
_ROUND_S, _REST = 0.02, 4
"""After a search for missing events, the relay pauses `_REST` times as long as the search took.

The pause lasts at least `_ROUND_S` seconds.
"""
_PAUSE_BLOCKS = 64
"""A pause also ends after so many blocks of the hub. On a simulated network without delay, blocks take no time, so open
payments would pile up, and each new one is checked against all of them."""
_UNPROVABLE_S = 0.25
"""If the relay cannot yet prove an item to the target chain, it tries again after this many seconds."""
_PATIENCE_DELAYS, _PATIENCE_HEARTBEATS = 10, 3


@dataclass(slots=True)
class Side:
    """A chain that this node validates or follows. `under_way` holds the items now being submitted to the chain."""

    host: FinalChain
    reader: EscrowReader
    own: Transactions
    under_way: set[Item] = field(default_factory=set)

    @property
    def state_root(self) -> bytes:
        """The root of the chain's last stored state. Most empty blocks leave it as it is."""
        return self.host.durable_state.header.state_root

    async def is_mirrored(self) -> bool:
        """Wait briefly until the node's mirror has the chain's last block, if it must. Return whether it has."""
        return not isinstance(self.host, ChainHost) or await self.host.mirror_copy.keeps_up()


class Relay:
    """The relay between a hub and one of its members: a region, or a group of regions."""

    def __init__(self, hub: Side, region: Side, own_name: str, log: Log, absent: Absent = frozenset) -> None:
        self._absent = absent
        self._hub = hub
        self._region = region
        self._module = member_module(region.host.durable_state)
        self._own_name = own_name
        self._log = log.bind(relay=region.host.genesis.name)
        self._turns: Turns[Item] = Turns(own_name, max(map(_patience_s, (hub.host, region.host))))
        self._seen: tuple[LedgerState, LedgerState] | None = None
        self._missing: tuple[Item, ...] = ()
        self._searched_roots = (b"", b"")
        self._tasks: asyncio.TaskGroup

    @property
    def has_work(self) -> bool:
        """True if the last search has found an item that one of the chains lacks, or if they have changed since."""
        return bool(self._missing) or self._searched_roots != (self._hub.state_root, self._region.state_root)

    async def run(self) -> None:
        """Run until cancelled."""
        async with asyncio.TaskGroup() as self._tasks:
            while True:
                started_s = runtime().monotonic_s()
                blocks = [self._hub.host.new_block, self._region.host.new_block]
                await self._find_missing()
                self._submit_due()
                took_s = runtime().monotonic_s() - started_s
                at_s = self._turns.next_s(self._now())
                await first_of(blocks, None if at_s is None else max(0.0, at_s - runtime().monotonic_s()))
                await self._pause(max(_ROUND_S, _REST * took_s))

    async def _pause(self, seconds: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                for _ in range(_PAUSE_BLOCKS):
                    await first_of([self._hub.host.new_block], None)

    def _submit_due(self) -> None:
        """Start to submit each missing item if it is this node's turn."""
        now = self._now()
        for item in self._turns.due(now):
            target = self._hub if item.to_hub else self._region
            if item not in target.under_way and len(target.under_way) < _UNDER_WAY_MAX:
                target.under_way.add(item)
                self._turns.submitted(item, now)
                self._tasks.create_task(self._carry_and_forget(item, target))

    async def _find_missing(self) -> None:
        """Find the items that either chain still lacks, and work out when this node should submit each."""
        hub, region = self._hub.host.durable_state, self._region.host.durable_state
        seen, self._seen = self._seen, (hub, region)
        if seen is None or _has_changed(seen[0], hub, ESCROW_HUB) or _has_changed(seen[1], region, self._module):
            self._missing = await asyncio.wrap_future(self._region.reader.submit(_compare, hub, region))
        self._searched_roots = hub.header.state_root, region.header.state_root
        if not self._missing:
            self._turns.update((), (), self._now())
            return
        here, seated = {*committee(region.view, CURRENT).names}, {*committee(hub.view, CURRENT).names}
        is_known = participant_of(hub.view, self._own_name) is not None
        found = [item for item in self._missing if is_known or not item.to_hub]
        self._turns.update(found, sorted(here & seated), self._now(), sorted(here - seated))

    def _now(self) -> Moment:
        hub, region = self._hub.host, self._region.host
        heights = hub.durable_state.header.height, region.durable_state.header.height
        return Moment(runtime().monotonic_s(), *heights, self._absent(), hub.is_idle, region.is_idle)

    async def _carry_and_forget(self, item: Item, target: Side) -> None:
        try:
            await self.carry(item, target)
        finally:
            target.under_way.discard(item)

    async def carry(self, item: Item, target: Side) -> None:
        """Prove an item and submit it to its target."""
        is_held = self._votes_on_payment(item) and not await self._region.is_mirrored()
        content = None if is_held else await self._prove(item, target)
        if content is None:
            self._turns.postpone(item, runtime().monotonic_s() + _UNPROVABLE_S)
            return

        async def is_still_missing() -> None:
            if item not in self._turns:
                raise ServiceError("another relay has already submitted it")

        is_for_group = item.kind is Kind.BOUNDARY and not item.to_hub and self._module is ESCROW_GROUP
        try:
            outcome = await target.own.submit(
                GROUP_BOUNDARY if is_for_group else _KINDS[item.kind], content, is_still_missing
            )
        except (InvalidTransaction, ServiceError) as error:
            self._log.warning("not relayed", item=str(item), reason=str(error))
            return
        receipt = outcome.receipt
        self._log.info("relayed", item=str(item), height=outcome.height, code=receipt.code, detail=receipt.detail)

    def _votes_on_payment(self, item: Item) -> bool:
        """Return whether an item must wait for the mirror, because it lets the hub commit a payment.

        Trade needs the votes on nettings. A promoted mirror applies the nettings that it lacks again.
        """
        if item.kind is not Kind.VERDICT or item.sid is None:
            return False
        record = hub_books(self._hub.host.durable_state).record(item.sid)
        return record is not None and record.opening.open.kind is SettlementKind.PAYMENT

    async def _prove(self, item: Item, target: Side) -> bytes | None:
        """Return the proof of an item, or None if the source chain cannot yet prove it to the target chain."""
        source = self._region if item.to_hub else self._hub
        reader = source.reader
        if item.kind is Kind.BOUNDARY:
            return await asyncio.wrap_future(reader.submit(reader.boundary, item.epoch))
        books = (hub_books if item.to_hub else region_books)(target.host.durable_state)
        known_epoch = books.chains.epoch(source.host.genesis.chain_id)
        return await asyncio.wrap_future(reader.submit(reader.event, item.kind, item.sid, known_epoch))


_KINDS = {
    Kind.BOUNDARY: "escrow_boundary",
    Kind.OPENED: "escrow_event",
    Kind.DECIDED: "escrow_event",
    Kind.CLOSED: "escrow_event",
    Kind.VERDICT: "escrow_receipt",
    Kind.APPLIED: "escrow_receipt",
}


def _has_changed(before: LedgerState, after: LedgerState, escrow: Module) -> bool:
    """Return True if an epoch ended between the two states, or if a settlement may have changed."""
    length = after.epoch_length
    is_new_epoch = before.header.height // length != after.header.height // length
    return is_new_epoch or not after.tree.shares(before.tree, escrow.prefix)


def _compare(hub: LedgerState, region: LedgerState) -> tuple[Item, ...]:
    """Return the items that either chain lacks. Raises RegionHalted if the chains contradict each other."""
    books = hub_books(hub), region_books(region)
    check_agreement(*books)
    return missing(*books)


def _patience_s(host: FinalChain) -> float:
    """Return the minimum time that a node gets to submit an item before the next node steps in."""
    pace = host.pace
    each_ms = max(pace.heartbeat_ms, pace.minimum_interval_ms)
    return (_PATIENCE_DELAYS * pace.delay_ms + _PATIENCE_HEARTBEATS * each_ms) / 1000
