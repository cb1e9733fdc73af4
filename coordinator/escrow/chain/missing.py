"""Lists the events to relay between hub and region. Each is final on one chain but has not reached the other.

The list follows from the finalized states of both chains, so a relay stores nothing and can restart at any time. An
event disappears from the list once the receiving chain has finalized it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import Enum

from coordinator.escrow.chain.books import HubLedger, RegionLedger
from coordinator.escrow.protocol import guards
from coordinator.escrow.protocol.errors import RegionHalted
from coordinator.escrow.protocol.records import HubRecord, RegionRecord, RegionState
from coordinator.escrow.protocol.types import Outcome, SettlementId

BOUNDARIES_MAX = 16
"""Maximum number of epoch boundaries listed per chain at a time. Each proves the next epoch's validators."""
_Pair = tuple[HubRecord, RegionRecord | None]
"""A settlement's records on the hub and in the region."""


class Kind(Enum):
    """The kind of an item: the boundary of an epoch, or an event of the escrow protocol."""

    BOUNDARY = 0
    OPENED = 1
    DECIDED = 2
    CLOSED = 3
    VERDICT = 4
    APPLIED = 5


_CONTRADICTING = {
    Outcome.COMMIT: (RegionState.NO, RegionState.ABORTED),
    Outcome.ABORT: (RegionState.COMMITTED,),
}
"""For each decision of the hub, the states of a region's record that would contradict it."""


@dataclass(frozen=True, slots=True)
class Item:
    """An event that one of the two chains must still receive.

    For a BOUNDARY, `epoch` is the epoch that is ending. For CLOSED, `sid` is the watermark: the hub has closed all
    settlements up to this id. For all other kinds, `sid` identifies the settlement.
    """

    region: str
    to_hub: bool
    kind: Kind
    sid: SettlementId | None = None
    epoch: int | None = None

    @property
    def subject(self) -> str:
        """A label that determines which relay carries the item.

        Consecutive boundaries have the same label, so that one relay delivers them in order.
        """
        return str(self) if self.epoch is None else f"{self.region} {self.to_hub} {self.epoch // BOUNDARIES_MAX}"

    def __str__(self) -> str:
        way = f"{self.region} to hub" if self.to_hub else f"hub to {self.region}"
        return f"{way}: {self.kind.name.lower()} {self.epoch if self.sid is None else self.sid}"


def missing(hub: HubLedger, region: RegionLedger) -> tuple[Item, ...]:
    """Return all items for both chains. Boundaries come before the events whose proofs need them."""
    name = region.region
    to_region = _boundaries(region, hub, to_hub=False, name=name)
    entry = hub.region(name)
    if entry is None or entry.chain_id != region.context.block.chain_id:
        return tuple(to_region)
    unfinished = list(_unfinished(hub, region, hub.index.unclosed_of(name)))
    to_hub = () if entry.frozen else (*_boundaries(hub, region, to_hub=True, name=name), *_receipts(unfinished, name))
    return (*to_region, *_decisions(hub, region, unfinished), *to_hub)


def check_agreement(hub: HubLedger, region: RegionLedger) -> None:
    """Raise RegionHalted if the final states of the two chains contradict each other.

    It is no contradiction if one chain has not yet received the other's latest events.
    """
    for sid in hub.index.unclosed_of(region.region):
        settled, here = hub.record(sid), region.record(sid)
        if settled is None or here is None or settled.outcome is None:
            continue
        contradicting = _CONTRADICTING[settled.outcome]
        if here.state in contradicting and guards.same_opening(here.open_digest, settled.opening.digest):
            outcome, name = settled.outcome.name, region.region
            raise RegionHalted(f"{sid} is {here.state.name} in {name} and {outcome} on the hub: compare their proofs")


def _boundaries(
    target: HubLedger | RegionLedger, source: HubLedger | RegionLedger, to_hub: bool, name: str
) -> Iterator[Item]:
    """Yield a BOUNDARY for each epoch that has ended on `source`, unless `target` already knows of it."""
    chain_id = source.context.block.chain_id
    known, length = target.chains.epoch(chain_id), target.chains.epoch_length(chain_id)
    over = source.context.block.height // length
    for epoch in range(known, min(over, known + BOUNDARIES_MAX)):
        yield Item(name, to_hub, Kind.BOUNDARY, epoch=epoch)


def _unfinished(hub: HubLedger, region: RegionLedger, unclosed: Iterable[SettlementId]) -> Iterator[_Pair]:
    """Yield the settlements that the region has not confirmed as applied. Most others only wait for their deadline."""
    name = region.region
    for sid in unclosed:
        settled = hub.record(sid)
        assert settled is not None, f"{sid} is listed as unclosed and has no record"
        if settled.outcome is None or not settled.applied[settled.participants.index(name)]:
            yield settled, region.record(sid)


def _decisions(hub: HubLedger, region: RegionLedger, unfinished: Sequence[_Pair]) -> Iterator[Item]:
    """Yield the hub's events that the region lacks: opened settlements, decisions, and the watermark (see `Item`).

    A region that voted YES needs the decision even after the hub has closed the settlement. A restored one needs it
    even if the hub has its confirmation.
    """
    name = region.region
    for settled, here in unfinished:
        sid = settled.sid
        if settled.outcome is Outcome.COMMIT and guards.is_lost(here):
            continue
        if settled.outcome is not None and not guards.is_applied(here):
            yield Item(name, False, Kind.DECIDED, sid)
        elif guards.awaits_vote(settled, name) and not (guards.is_known(here) or guards.below(sid, region.watermark)):
            yield Item(name, False, Kind.OPENED, sid)
    listed = {settled.sid for settled, _ in unfinished}
    for sid in region.sids():
        here = None if sid in listed else region.record(sid)
        if here is not None and here.state is RegionState.YES:
            yield Item(name, False, Kind.DECIDED, sid)
    watermark = hub.watermark
    if watermark is not None and not guards.below(watermark, region.watermark):
        yield Item(name, False, Kind.CLOSED, watermark)


def _receipts(unfinished: Iterable[_Pair], name: str) -> Iterator[Item]:
    """Yield the region's votes on undecided settlements, and confirmations that the region applied a decision."""
    for settled, here in unfinished:
        if here is not None and guards.same_opening(here.open_digest, settled.opening.digest):
            yield from _receipts_of(settled, here, name)


def _receipts_of(settled: HubRecord, here: RegionRecord, name: str) -> Iterator[Item]:
    place = settled.participants.index(name)
    if settled.outcome is None and here.verdict is not None and settled.votes[place] is None:
        yield Item(name, True, Kind.VERDICT, settled.sid)
    if settled.outcome is not None and guards.is_applied(here) and not settled.applied[place]:
        yield Item(name, True, Kind.APPLIED, settled.sid)
