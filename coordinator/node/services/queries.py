"""Answers the queries of clients about a chain. Separate database connections keep queries from delaying consensus."""

from __future__ import annotations

from collections.abc import Sequence

from coordinator.consensus.certificate import Certificate
from coordinator.consensus.header import Header
from coordinator.consensus.signing import Signer
from coordinator.interval.metering.sieve import columns_of
from coordinator.ledger.formats.block import Block
from coordinator.ledger.formats.codec import INT64_MAX
from coordinator.ledger.formats.column import Reading
from coordinator.ledger.formats.history import prove_leaf
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.formats.records import Account
from coordinator.ledger.machine.registry import participant_of
from coordinator.ledger.machine.state import refusals_in
from coordinator.ledger.machine.versions import OLDEST_TRADING_VERSION, Rule
from coordinator.ledger.proofs.checkpoint import checkpoint_of, sign_note
from coordinator.ledger.proofs.proofs import prove_finality
from coordinator.ledger.storage.store import Finalized, Store
from coordinator.node.hosting.store_thread import StoreThread
from coordinator.node.hosting.writer import Writer
from coordinator.node.transactions.transaction_index import TransactionIndex
from gridaccord_base.errors import GridAccordError
from protos.gridaccord.v1 import service_pb2 as pb

_PAGE_BYTES = 2**18
"""A page of entries ends with the entry that reaches this size."""
_LATEST_BLOCKS = 8
"""A gateway looks back about one interval."""
_SHORT_BYTES = 2**14


class NotFound(GridAccordError, LookupError):
    """The requested object does not exist, or not yet."""


class Queries(StoreThread[TransactionIndex]):
    """Answers from the durable ledger. All methods except `submit`, `close` and `keep_latest` run in the thread."""

    def __init__(self, writer: Writer, name: str, signer: Signer) -> None:
        super().__init__(writer, "read", lambda _: TransactionIndex(writer.folder / "index.sqlite", is_checked=True))
        self._name = name
        self._signer = signer
        self._latest: dict[int, pb.BlockReply] = {}

    def keep_latest(self, finalized: Sequence[Finalized]) -> None:
        """Keep the latest short blocks, so that streams at the tip need not read the disk."""
        for final in finalized:
            height = final.block.header.height
            self._latest.pop(height - _LATEST_BLOCKS, None)
            if len(final.block.payload) <= _SHORT_BYTES:
                self._latest[height] = block_reply(final.block, final.certificate, final.applied.receipts)

    def streamed_block(self, height: int) -> pb.BlockReply:
        """Return a final block. Raises NotFound."""
        return self._latest.get(height) or self.block(height, b"")

    def block(self, height: int, digest: bytes) -> pb.BlockReply:
        return stored_block(self._now(), height, digest)

    def batch(self, height: int, place: int) -> bytes:
        """Return the encoded readings of a final transaction. Raises NotFound."""
        store = self._now()
        batch = store.readings.batch_arrays(height, place) if height <= store.state.header.height else None
        if batch is None:
            raise NotFound(f"transaction {place} of block {height} has no stored readings")
        return batch.encode()

    def read_until_s(self, devices: Sequence[str]) -> list[int]:
        """Return the end of each device's last final reading, or 0."""
        readings = self._now().readings
        return [last.end_s if (last := readings.before(device, INT64_MAX)) else 0 for device in devices]

    def readings_around(self, request: pb.ReadingsRequest) -> pb.ReadingsReply:
        """Return the final readings that a `Sieve` needs to check new ones."""
        stored = self._now().readings
        around: dict[str, set[Reading]] = {}
        searched: set[Reading] = set()
        for device, start_s, register_wh in zip(request.devices, request.starts_s, request.registers_wh, strict=True):
            last = stored.before(device, start_s)
            known = around.setdefault(device, set())
            known.update(filter(None, (last, stored.after(device, start_s))))
            # A register that has stood still may catch up at once, so the sieve looks for the start of a standstill.
            if last is not None and register_wh > last.register_wh and last not in searched:
                searched.add(last)
                earlier = stored.before(device, last.start_s)
                while earlier is not None and earlier.register_wh == last.register_wh:
                    known.add(earlier)
                    earlier = stored.before(device, earlier.start_s)
        by_device = (sorted(known, key=lambda reading: reading.start_s) for known in around.values())
        return pb.ReadingsReply(columns=[column.encode() for readings in by_device for column in columns_of(readings)])

    def transaction(self, digest: bytes) -> pb.ReceiptProof:
        """Return the receipt of a final transaction with its proof. Raises NotFound."""
        store, found = self._now(), self._index.find(digest)
        if found is None or not store.first_height <= found[0] <= store.state.header.height:
            raise NotFound(store.explain_absence(f"transaction {digest.hex()} is not final"))
        height, place = found
        receipts = [receipt.encode() for receipt in store.receipts(height)]
        block = store.block(height)
        assert block is not None, "an indexed block is stored"
        return pb.ReceiptProof(
            finality=self._finality(store, block.header),
            receipt=receipts[place],
            inclusion=prove_leaf(receipts, place),
            receipts=len(receipts),
        )

    def participant(self, name: str) -> pb.ParticipantReply:
        """Return a participant's key and next sequence number. Raises NotFound."""
        store = self._now()
        found = participant_of(store.state.view, name)
        if found is None:
            raise NotFound(f"{name!r} is not registered")
        return pb.ParticipantReply(
            public_key=found.public_key,
            next_sequence=found.next_sequence,
            height=store.state.header.height,
            first_height=store.first_height,
            missing_history=store.missing_history,
            knows_keys=Rule.ORDER_KEYS.applies(store.state.view),
        )

    def extent(self) -> pb.ChainStatus:
        """Return the part of the status that describes the ledger's file."""
        store = self._now()
        status = pb.ChainStatus(first_height=store.first_height)
        status.first_time_ms = next((header.time_ms for header in store.headers(status.first_height, 1)), 0)
        query = "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size"
        (status.ledger_bytes,) = self._connection.execute(query).fetchone()
        return status

    def account(self, owner: str, asset: str) -> pb.StateEntryProof:
        """Return an account in the latest final state with its proof, or a proof that it does not exist."""
        store = self._now()
        state, key = store.state, Account.key(owner, asset)
        value = state.tree.get(key)
        return pb.StateEntryProof(
            finality=self._finality(store, state.header),
            key=key,
            value=value or b"",
            present=value is not None,
            proof=state.tree.prove(key).encode(),
        )

    def entries(self, prefix: bytes, after: bytes) -> pb.EntriesReply:
        """Return a page of the latest final state: the entries with a prefix that follow the key `after`."""
        page, size = pb.EntriesReply(), 0
        for key, value in self._now().state.tree.items(prefix, after or None):
            if size >= _PAGE_BYTES:
                page.has_more = True
                break
            page.keys.append(key)
            page.values.append(value)
            size += len(key) + len(value)
        return page

    def history(self, size: int, height: int, inclusion: bool) -> pb.HistoryReply:
        """Return a proof that the chain's first `size` block headers have not changed.

        With `inclusion`, prove instead that the history contains the block at `height`. Raises NotFound.
        """
        store = self._now()
        tree = store.history
        _check_kept(store, height if inclusion else size - 1)
        if inclusion and height < tree.size:
            proof = tree.prove_inclusion(height, tree.size)
        elif not inclusion and 0 < size <= tree.size:
            proof = tree.prove_consistency(size, tree.size)
        else:
            raise NotFound(f"the history has {tree.size} headers, including genesis; the request is out of range")
        return pb.HistoryReply(size=tree.size, root=tree.root, proof=proof)

    def checkpoint(self) -> pb.CheckpointReply:
        """Return a checkpoint of the history, signed by this validator."""
        return pb.CheckpointReply(note=sign_note(checkpoint_of(self._now()).text, self._name, self._signer))

    def _finality(self, store: Store, header: Header) -> pb.FinalityProof:
        if header.height == 0:
            raise NotFound("the chain has no final block yet; its initial state is in the genesis file")
        certificate, certified, history = prove_finality(store, header.height)
        return pb.FinalityProof(
            boundaries=[one.encode() for one in store.boundaries() if one.header.epoch < certified.epoch],
            certificate=certificate.encode(),
            certified=certified.encode(),
            history=history,
            header=header.encode(),
        )


def stored_block(store: Store, height: int, digest: bytes) -> pb.BlockReply:
    """Return a final block by digest or, if `digest` is empty, by height. Raises NotFound."""
    if digest:
        header = store.header_by_digest(digest)
        if header is None:
            raise NotFound(store.explain_absence(f"no final block {digest.hex()}"))
        height = header.height
    block = store.block(height) if height <= store.state.header.height else None
    if block is None:
        _check_kept(store, height)
        raise NotFound(f"no final block at height {height}; the chain is at height {store.state.header.height}")
    receipts = store.receipts(height) if block.header.version < OLDEST_TRADING_VERSION else ()
    return block_reply(block, store.certificate(height), receipts)


def block_reply(block: Block, certificate: Certificate | None, receipts: Sequence[Receipt]) -> pb.BlockReply:
    """Return a final block with the refusals among its receipts that its execution needs."""
    return pb.BlockReply(
        block=block.encode(),
        certificate=b"" if certificate is None else certificate.encode(),
        refusals=[receipt.encode() for receipt in refusals_in(block.header, receipts)],
    )


def _check_kept(store: Store, height: int) -> None:
    """Raise NotFound if a block is older than this node's oldest."""
    if (first := store.first_height) > 1 and 0 <= height < first:
        raise NotFound(store.missing_history)
