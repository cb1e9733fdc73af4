"""Reads the settlements of a ledger's whole history, a few at a time, so that two ledgers can be compared."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from coordinator.escrow.chain.finalized import region_books
from coordinator.escrow.chain.missing import Kind
from coordinator.escrow.protocol import guards
from coordinator.escrow.protocol.types import (
    HUB,
    Committed,
    Decided,
    Event,
    Opened,
    Outcome,
    Receipt,
    SettlementId,
    decode_event,
)
from coordinator.ledger.formats.block import decode_payload
from coordinator.ledger.formats.receipt import Receipt as BlockReceipt
from coordinator.ledger.proofs.proofs import decode_event_proof
from coordinator.ledger.storage.store import Store
from coordinator.node.cross_chain.escrow_index import EscrowIndex, EventPlace

CLOCKS_MS = 20_000
"""The times of two chains' blocks may be this far apart, although they were made at the same moment."""


@dataclass(frozen=True, slots=True)
class Settled:
    """A region's part of a committed settlement, the other parties, and the times of the chain that has it."""

    committed: Committed
    parties: tuple[str, ...]
    opened_ms: int
    decided_ms: int


@dataclass(frozen=True, slots=True)
class EscrowHistory:
    """A ledger with the index of its events."""

    store: Store
    index: EscrowIndex

    def find(self, kind: Kind, sid: SettlementId) -> Event | None:
        place = self._place(kind, sid)
        return None if place is None else self._event(place)

    # The ledger of a hub.

    def committed(
        self, region: str, after: SettlementId | None, most: int
    ) -> tuple[list[Settled], SettlementId | None]:
        """Examine the next settlements, up to an undecided one. Return the region's, and the last id examined."""
        found = []
        for sid in self.index.after(Kind.OPENED, after, most):
            place = self._place(Kind.DECIDED, sid)
            if place is None:
                break
            after = sid
            decided = self._event(place)
            if isinstance(decided, Decided) and decided.outcome is Outcome.COMMIT and region in decided.participants:
                opened = self.find(Kind.OPENED, sid)
                assert isinstance(opened, Opened), "the index has listed this OPEN"
                found.append(self._settled(opened, region, sid.height, place.height))
        return found, after

    def uncommitted(self, receipts: Iterable[Receipt]) -> list[SettlementId]:
        """Return the ids of the receipts whose settlements the hub has not committed."""
        found = []
        for receipt in receipts:
            decided = self.find(Kind.DECIDED, receipt.sid)
            outcome = (decided.open_digest, decided.outcome) if isinstance(decided, Decided) else None
            if outcome != (receipt.open_digest, Outcome.COMMIT) and receipt.sid.height >= self.store.first_height:
                found.append(receipt.sid)
        return found

    # The ledger of a region.

    def unapplied(self, settlements: Iterable[Settled]) -> list[Settled]:
        """Return the settlements that the region has neither applied, nor awaits in escrow.

        A ledger cannot tell this for those before its oldest block, and leaves them out.
        """
        books = region_books(self.store.state)
        first_height = self.store.first_height
        from_ms = self._time_ms(first_height) + CLOCKS_MS if first_height > 1 else 0
        return [
            settled
            for settled in settlements
            if settled.decided_ms >= from_ms
            and guards.is_lost(books.record(settled.committed.sid))
            and not self._has_applied(settled.committed)
        ]

    def applied(self, after: SettlementId | None, most: int, until_ms: int) -> list[Receipt]:
        """Return the next confirmations of applied decisions, up to the first that is later than `until_ms`."""
        found = []
        for sid in self.index.after(Kind.APPLIED, after, most):
            place = self._place(Kind.APPLIED, sid)
            if place is None or self._time_ms(place.height) > until_ms:
                break
            receipt = self._event(place)
            assert isinstance(receipt, Receipt), "the index has this event as a receipt"
            found.append(receipt)
        return found

    def paid(self, sids: Iterable[SettlementId]) -> list[Settled]:
        """Return those of some applied settlements for which the region has got a COMMIT."""
        region = region_books(self.store.state).region
        found = []
        for sid in sids:
            voted, applied = self._place(Kind.VERDICT, sid), self._place(Kind.APPLIED, sid)
            if voted is None or applied is None:
                continue
            opened, decided = self._relayed(voted), self._relayed(applied)
            if isinstance(opened, Opened) and isinstance(decided, Decided) and decided.outcome is Outcome.COMMIT:
                found.append(self._settled(opened, region, voted.height, applied.height))
        return found

    def _has_applied(self, committed: Committed) -> bool:
        receipt = self.find(Kind.APPLIED, committed.sid)
        return isinstance(receipt, Receipt) and receipt.open_digest == committed.open_digest

    def _relayed(self, place: EventPlace) -> Event | None:
        """Return the hub's event that has caused an event of the region, or None if it had another cause."""
        block = self.store.block(place.height)
        assert block is not None, "the index has only blocks of the ledger"
        transaction = decode_payload(block.payload)[place.place].transaction
        if transaction.kind != "escrow_event":
            return None
        proof = decode_event_proof(transaction.content)
        return decode_event(BlockReceipt.decode(proof.receipt).events[proof.event].payload)

    def _place(self, kind: Kind, sid: SettlementId) -> EventPlace | None:
        place = self.index.find(kind, sid)
        return None if place is None or place.height > self.store.state.header.height else place

    def _event(self, place: EventPlace) -> Event:
        return decode_event(self.store.receipts(place.height)[place.place].events[place.number].payload)

    def _time_ms(self, height: int) -> int:
        return self.store.headers(height, 1)[0].time_ms

    def _settled(self, opened: Opened, region: str, opened_height: int, decided_height: int) -> Settled:
        others = tuple(name for name in opened.opening.open.participants if name != region)
        committed = Committed.of(opened.sid, opened.opening, region)
        return Settled(committed, others or (HUB,), self._time_ms(opened_height), self._time_ms(decided_height))
