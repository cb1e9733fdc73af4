"""A hub and its regions as immutable values. Tests and the model checker run the escrow protocol on them.

Consensus, the network and light clients are left out. This module simply assumes what they guarantee: an event can be
proved if and only if its block is final.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Hashable, Iterator
from dataclasses import dataclass, replace

from coordinator.escrow.protocol.errors import InvalidSettlement
from coordinator.escrow.protocol.hub_record import accept_receipt, end_of_block
from coordinator.escrow.protocol.proofs import ProvenEvent
from coordinator.escrow.protocol.records import HubTransition, RegionTransition
from coordinator.escrow.protocol.region_record import Moment, on_hub_event
from gridaccord.fault_injection.payments.invariants import HubObservation, Observation, RegionObservation
from gridaccord.fault_injection.payments.memory import HubMemory, RegionMemory


def chain_id(name: str) -> bytes:
    """Return the id of a chain in a world."""
    return hashlib.sha256(b"genesis of " + name.encode()).digest()


@dataclass(frozen=True, slots=True)
class Published:
    """An event of a final block."""

    height: int
    event: bytes


@dataclass(frozen=True, slots=True)
class HubChain:
    """The hub.

    `pending` has the events of the block under construction. They cannot be proved yet.
    """

    observed: HubObservation
    pending: tuple[bytes, ...] = ()
    published: tuple[Published, ...] = ()

    @property
    def books(self) -> HubMemory:
        return self.observed.books

    @property
    def height(self) -> int:
        """Height of the block under construction."""
        return self.observed.height + 1

    def after(self, transition: HubTransition) -> HubChain:
        """Apply a transition to the block under construction, and return the resulting hub.

        Return the same object if the transition is empty.
        """
        if transition == HubTransition():
            return self
        events = tuple(event.encode() for event in transition.events)
        return replace(self, observed=self.observed.after(transition), pending=(*self.pending, *events))

    def with_final_block(self) -> HubChain:
        """Return the hub after its block became final and the next one began."""
        chain = self
        while (step := end_of_block(chain.books, chain.height)) is not None:
            chain = chain.after(step)
        published = tuple(Published(chain.height, event) for event in chain.pending)
        observed = replace(chain.observed, height=chain.height)
        return HubChain(observed, (), (*chain.published, *published))

    def received(self, proven: ProvenEvent) -> HubChain:
        """Return the hub after it included a receipt, or the same object if the hub refuses the receipt."""
        try:
            return self.after(accept_receipt(self.books, proven, self.height))
        except InvalidSettlement:
            return self

    def proofs(self) -> Iterator[ProvenEvent]:
        """Yield a proof of every final event."""
        for item in self.published:
            yield ProvenEvent(self.books.chain_id, 0, item.height, item.event)

    def snapshot(self) -> Hashable:
        """Return a value to compare and hash."""
        seen = self.observed
        return self.books.snapshot(), seen.height, seen.opened, seen.decided, seen.counted, self.pending, self.published


@dataclass(frozen=True, slots=True)
class RegionChain:
    """A region. Every change is one block, which is final at once.

    If the region's validators have also signed a fork, `strays` holds the events of that fork.
    """

    observed: RegionObservation
    height: int = 0
    epoch: int = 0
    published: tuple[Published, ...] = ()
    strays: tuple[Published, ...] = ()

    @property
    def books(self) -> RegionMemory:
        return self.observed.books

    @property
    def moment(self) -> Moment:
        """Height and epoch of the block under construction."""
        return Moment(self.height + 1, self.epoch)

    def after(self, transition: RegionTransition) -> RegionChain:
        """Return the region after a block with this transition, or the same object if the transition is empty."""
        if transition == RegionTransition():
            return self
        published = tuple(Published(self.height + 1, event.encode()) for event in transition.events)
        observed = self.observed.after(transition)
        return replace(self, observed=observed, height=self.height + 1, published=(*self.published, *published))

    def received(self, proven: ProvenEvent) -> RegionChain:
        """Return the region after it applied a hub event, or the same object if the region refuses the event."""
        try:
            return self.after(on_hub_event(self.books, proven, self.moment))
        except InvalidSettlement:
            return self

    def changed(self, change: Callable[[RegionMemory], RegionMemory]) -> RegionChain:
        """Return the region after a block that changes the books outside the escrow protocol."""
        observed = replace(self.observed, books=change(self.books))
        return replace(self, observed=observed, height=self.height + 1)

    def proofs(self) -> Iterator[ProvenEvent]:
        """Yield a proof of every final event. Even proofs of old events use the region's current epoch."""
        for item in (*self.published, *self.strays):
            yield ProvenEvent(chain_id(self.books.region), self.epoch, item.height, item.event)

    def snapshot(self) -> Hashable:
        """Return a value to compare and hash.

        The value omits the region's block heights and the order of its settlements, because no rule reads them.
        """
        records = {sid: replace(record, in_doubt_since=0) for sid, record in self.books.records.items()}
        entered = tuple(sorted(self.observed.entered, key=lambda entry: entry.sid))
        published = tuple(sorted(item.event for item in self.published))
        return replace(self.books, records=records).snapshot(), entered, self.epoch, published, self.strays


@dataclass(frozen=True, slots=True)
class World:
    """All chains of a scenario."""

    hub: HubChain
    regions: tuple[RegionChain, ...]

    def observation(self, supply: dict[str, int]) -> Observation:
        """Return the observation that the invariants check."""
        return Observation((self.hub.observed,), tuple(region.observed for region in self.regions), supply)

    def with_region(self, place: int, region: RegionChain) -> World:
        """Return the world with one region replaced."""
        return World(self.hub, (*self.regions[:place], region, *self.regions[place + 1 :]))

    def with_hub(self, hub: HubChain) -> World:
        """Return the world with the hub replaced."""
        return World(hub, self.regions)

    def to_hub(self, proven: ProvenEvent) -> World:
        """Return the world after a proof reached the hub."""
        return self.with_hub(self.hub.received(proven))

    def to_region(self, place: int, proven: ProvenEvent) -> World:
        """Return the world after a proof reached a region."""
        return self.with_region(place, self.regions[place].received(proven))

    def with_final_block(self) -> World:
        """Return the world after the hub's block became final."""
        return World(self.hub.with_final_block(), self.regions)

    def supply(self) -> dict[str, int]:
        """Return the total amount of each asset.

        The totals leave out money in escrow, so call this method before any settlement.
        """
        total: dict[str, int] = {}
        for region in self.regions:
            for (_, asset), amount in region.books.balances.items():
                total[asset] = total.get(asset, 0) + amount
        for (_, asset), amount in self.hub.books.accounts.items():
            total[asset] = total.get(asset, 0) + amount
        return total
