"""Reads a chain's durable ledger in a separate thread: proofs for other chains, blocks, meter values, settlements."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence

from coordinator.consensus.epochs import boundary_height
from coordinator.escrow.chain.finalized import hub_books
from coordinator.escrow.chain.missing import Kind
from coordinator.escrow.protocol.types import Decided, SettlementId
from coordinator.interval.validator.transcript import FinalBlock
from coordinator.ledger.formats.codec import INT64_MAX
from coordinator.ledger.proofs.proofs import prove_event
from coordinator.ledger.storage.store import Store
from coordinator.node.cross_chain.escrow_history import EscrowHistory
from coordinator.node.cross_chain.escrow_index import EscrowIndex
from coordinator.node.cross_chain.settlements import add_settlements, closed_reply, settlement_reply
from coordinator.node.hosting.final_chain import Ledger
from coordinator.node.hosting.store_thread import StoreThread
from protos.gridaccord.v1 import service_pb2 as pb


class EscrowReader(StoreThread[EscrowIndex]):
    """Reads the ledger of one chain. All methods except `submit`, `fill_status` and `close` run in its thread."""

    def __init__(self, ledger: Ledger) -> None:
        super().__init__(ledger, "prove", lambda store: EscrowIndex(store.path.with_name("escrow.sqlite")))
        self._settlements: tuple[bytes, pb.ChainStatus] | None = None
        """A cache for `add_settlements`: the root of a state, and the result for that state."""

    def _now(self) -> Store:
        store = super()._now()
        self._index.catch_up(store)
        return store

    def history(self) -> EscrowHistory:
        """Return the settlements up to the last durable block. Only this reader's thread may use them."""
        return EscrowHistory(self._now(), self._index)

    def boundary(self, epoch: int) -> bytes | None:
        """Return a proof that shows which validators take over after `epoch`, or None if that epoch is not over."""
        found = self._now().boundary(epoch)
        return None if found is None else found.encode()

    def event(self, kind: Kind, sid: SettlementId, known_epoch: int) -> bytes | None:
        """Return a proof of an event that another chain can verify.

        The other chain knows this chain's validators only for `known_epoch` and the epoch before it. The proof must
        therefore use a certificate from one of these two epochs. Return None if there is no such certificate yet, or if
        the event does not exist.
        """
        store, found = self._now(), self._index.find(kind, sid)
        if found is None or found.height > store.state.header.height:
            return None
        length = store.genesis.epoch_length
        first = boundary_height(known_epoch - 2, length) + 1 if known_epoch > 1 else 0
        certified = store.certified_from(max(found.height, first))
        if certified is None or certified > boundary_height(known_epoch, length):
            return None
        return prove_event(store, found.height, found.place, found.number, first).encode()

    def blocks(self, first: int, last: int) -> list[FinalBlock]:
        """Return the final blocks from `first` to `last` with their receipts. Skip blocks that the ledger lacks."""
        store = self._now()
        found = ((store.block(height), store.receipts(height)) for height in range(first, last + 1))
        return [(block, receipts) for block, receipts in found if block is not None]

    def registers_wh(self, devices: Sequence[str], at_s: int, height: int = INT64_MAX) -> Mapping[str, int]:
        """Return the register value of each device at a time. Devices without a reading at that time are left out."""
        return self._now().readings.registers_wh(devices, at_s, height)

    def around_wh(self, devices: Sequence[str], at_s: int, height: int) -> Mapping[str, Mapping[int, int]]:
        """Return each device's nearest registers on both sides of a time, from the blocks up to `height`."""
        return self._now().readings.around_wh(devices, at_s, height)

    def settlement(self, height: int, index: int) -> pb.SettlementReply | None:
        """Return the state of a settlement on the hub, even if it is closed. Return None if it does not exist."""
        store, sid = self._now(), SettlementId(height, index)
        record = hub_books(store.state).record(sid)
        if record is not None:
            return settlement_reply(record)
        decided = EscrowHistory(store, self._index).find(Kind.DECIDED, sid)
        assert isinstance(decided, Decided | None), "the index has this event as a decision"
        return None if decided is None else closed_reply(decided.outcome)

    async def fill_status(self, status: pb.ChainStatus, tip: bytes) -> None:
        """Call `add_settlements` from the event loop. `tip` is the root of the chain's last durable state.

        A node can have a hundred idle chains, so this wakes the thread only after a change.
        """
        known = self._settlements
        if known is not None and known[0] == tip:
            status.MergeFrom(known[1])
        else:
            await asyncio.wrap_future(self.submit(self.add_settlements, status))

    def add_settlements(self, status: pb.ChainStatus) -> None:
        """Add the settlements of the chain to `status`. The result is computed only once per state."""
        store = self._now()
        if self._settlements is None or self._settlements[0] != store.state.header.state_root:
            found = pb.ChainStatus()
            add_settlements(found, store)
            self._settlements = (store.state.header.state_root, found)
        status.MergeFrom(self._settlements[1])
