"""Writes the files of one chain in separate threads, so that the event loop never waits for the disk.

A `Batch` holds writes that the consensus core has asked for, and the messages that may be sent afterwards. A batch is
written in this order:

1. Final blocks, if there are any, go to the ledger.
2. All records, including the votes, go to the journal together with the payloads.
3. Votes go to the sign guard, a file that keeps the node from signing conflicting votes. This write is not synced.

The guard checks the votes before the first write, and the messages are sent after the last. A batch without final
blocks needs only one sync.

A crash between these writes is harmless. After the first write, the node keeps the blocks but loses the batch's journal
records. It does not need them: they concern either views that are already over, or messages that were never sent. After
the second write, the next start copies the votes from the journal to the guard.

The guard must come last. A restarted node counts the guard's votes again, and those of a lone validator decide a block.
If that block were not on the disk, nobody would have it, and the chain could never go on.

The nodes of a run on its own Ray cluster sync only their ledgers. A short write to the journal then never waits for the
disk, and needs no thread.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from dataclasses import dataclass, field
from pathlib import Path

from coordinator.consensus.certificate import Certificate
from coordinator.consensus.host import DurabilityCheck
from coordinator.consensus.journal import (
    CertifiedRecord,
    FloorRecord,
    PledgeRecord,
    Record,
    VoteRecord,
    decode_record,
    encode_record,
)
from coordinator.ledger.machine.genesis import Genesis
from coordinator.ledger.machine.state import Machine
from coordinator.ledger.storage.journal_file import JournalFile
from coordinator.ledger.storage.sign_guard import SignGuard, Vote
from coordinator.ledger.storage.store import Finalized, Store
from coordinator.node.transactions.transaction_index import TransactionIndex
from coordinator.runtime import runtime

_SHORT_BYTES = 2**16


@dataclass(slots=True)
class Batch:
    """Data that is written to disk together. Afterwards, the callbacks in `releases` send the messages, in order."""

    check: DurabilityCheck = field(default_factory=DurabilityCheck)
    records: list[Record] = field(default_factory=list)
    payloads: dict[bytes, bytes] = field(default_factory=dict)
    finalized: list[Finalized] = field(default_factory=list)
    checkpoint: tuple[Record, ...] = ()
    final_round: tuple[int, int] | None = None
    drop_payloads: tuple[bytes, ...] = ()
    releases: list[Callable[[], None]] = field(default_factory=list)

    @property
    def has_writes(self) -> bool:
        """True if the batch writes anything."""
        return bool(self.records or self.payloads or self.finalized or self.checkpoint or self.drop_payloads)

    @property
    def is_short(self) -> bool:
        """True if the batch only adds a little to the journal and the guard."""
        return not (self.finalized or self.checkpoint) and sum(map(len, self.payloads.values())) <= _SHORT_BYTES


@dataclass(frozen=True, slots=True)
class Recovered:
    """The data that a node finds on disk when it starts.

    `is_new` is true if the node has never run this chain. `must_rejoin` is true if it may have lost some of its votes.
    """

    records: tuple[Record, ...]
    certificate: Certificate | None
    payloads: dict[bytes, bytes]
    is_new: bool
    must_rejoin: bool
    message: str


class Writer:
    """Owns the ledger file, the journal, the sign guard and the index of transactions.

    The disk thread accesses the ledger and the index, and the journal thread accesses everything else. There is one
    exception: the disk thread syncs the guard while the journal thread waits for a ledger write. The threads cannot
    deadlock, because the disk thread never waits for the journal thread.
    """

    def __init__(
        self, folder: Path, genesis: Genesis, machine: Machine, public_key: bytes, *, syncs_votes: bool = True
    ) -> None:
        """Without `syncs_votes`, votes survive a killed process, but not a power failure."""
        self.folder = folder
        self._syncs_votes = syncs_votes
        self._genesis = genesis
        self._machine = machine
        self._public_key = public_key
        self._disk = runtime().new_disk_thread(f"disk-{genesis.name}")
        self._journaling = runtime().new_disk_thread(f"journal-{genesis.name}")
        self.copying = runtime().new_thread(f"copy-{genesis.name}")
        """Makes snapshots for peers. It opens the ledger by itself."""

    store: Store
    guard: SignGuard
    journal: JournalFile
    index: TransactionIndex

    def submit[T](self, call: Callable[..., T], *arguments: object) -> Future[T]:
        """Run a call in the disk thread."""
        return self._disk.submit(call, *arguments)

    def open(self, force_rejoin: bool) -> Future[Recovered]:
        """Open or create everything. Raises StoreError."""
        return self._journaling.submit(self._open, force_rejoin)

    def write(self, batch: Batch) -> Future[float]:
        """Make a batch durable. Return how long that took, in seconds. Raises StoreError, SigningRefused.

        The previous write must have ended.
        """
        return self._journaling.submit(self._write, batch)

    def write_at_once(self, batch: Batch) -> float | None:
        """Do `write` in the caller's thread, if that never waits for the disk. Otherwise return None."""
        return self._write(batch) if batch.is_short and not self._syncs_votes else None

    def payload(self, digest: bytes) -> Future[bytes | None]:
        """Return a stored payload, whether or not its block is final."""
        return self._journaling.submit(self._payload, digest)

    @property
    def is_journal_long(self) -> bool:
        """True if the journal is so long that a checkpoint should replace it."""
        return self.journal.needs_rewrite

    def close(self) -> None:
        """Finish any writes in progress, and close the files."""
        self._journaling.submit(self._close).result()
        self._journaling.shutdown()
        self._disk.shutdown()
        self.copying.shutdown()

    # In the journal thread.

    def _open(self, force_rejoin: bool) -> Recovered:
        ledger, journal, guard = (self.folder / name for name in ("ledger.sqlite", "consensus.journal", "sign.guard"))
        is_new = not (ledger.exists() or journal.exists() or guard.exists())
        is_incomplete = not (ledger.exists() and journal.exists())
        owner = self._genesis.chain_id, self._public_key
        if not (ledger.exists() or guard.exists()):
            SignGuard.create(guard, *owner).close()
        self.guard = SignGuard(guard, *owner)
        had_journal = journal.exists()
        self.journal = (JournalFile if had_journal else JournalFile.create)(journal, *owner)
        self.journal.syncs_appends = self._syncs_votes
        self.submit(self._open_ledger, ledger).result()
        finding = self.journal.found.message if had_journal else "there was no journal"
        return self._recover(is_new, force_rejoin or (is_incomplete and not is_new), finding)

    def _recover(self, is_new: bool, must_rejoin: bool, finding: str) -> Recovered:
        tip = self.submit(self.store.certificate, self.store.state.header.height).result()
        final = (0, 0) if tip is None else (tip.epoch, tip.view)
        must_rejoin = must_rejoin or self.guard.floor > final
        records = tuple(decode_record(data) for data in self.journal.found.records)
        if must_rejoin:
            # Drop the journal's blocks and certificates: they may build on blocks that the ledger has lost.
            records = tuple(record for record in records if isinstance(record, VoteRecord | FloorRecord | PledgeRecord))
        known = [record for record in records if isinstance(record, VoteRecord)]
        guarded = tuple(VoteRecord(v.kind, v.epoch, v.view, v.parent_view, v.digest) for v in self.guard.votes())
        self.guard.remember([_guarded(one) for one in known if (one.epoch, one.view) > max(final, self.guard.floor)])
        self.guard.sync()
        forgotten = tuple(one for one in guarded if one not in known and (one.epoch, one.view) > final)
        payloads = self._payloads(records)
        return Recovered(
            tuple(one for one in records if _has_payload(one, payloads)) + forgotten,
            tip,
            payloads,
            is_new,
            must_rejoin,
            f"{finding}; {len(forgotten)} votes from the sign guard",
        )

    def _payloads(self, records: Sequence[Record]) -> dict[bytes, bytes]:
        """Return the payloads of blocks that this node has checked. Drop the rest: a restart makes them useless."""
        headers = [record.header for record in records if isinstance(record, CertifiedRecord)]
        found = {digest: self._payload(digest) for digest in {header.payload_digest for header in headers}}
        # The ledger has the final blocks. Their copies would otherwise outlast every rewrite of the journal.
        self.journal.retain({one.payload_digest for one in headers if one.height > self.store.state.header.height})
        return {digest: payload for digest, payload in found.items() if payload is not None}

    def _payload(self, digest: bytes) -> bytes | None:
        found = self.journal.payload(digest)
        return self.submit(self.store.payload, digest).result() if found is None else found

    def _write(self, batch: Batch) -> float:
        started = time.perf_counter()
        votes = [_guarded(record) for record in batch.records if isinstance(record, VoteRecord)]
        self.guard.check(votes)
        if batch.finalized:
            self.submit(self._write_ledger, batch.finalized).result()
        self.journal.drop(batch.drop_payloads)
        self.journal.append([encode_record(record) for record in batch.records], batch.payloads)
        if votes:
            self.guard.remember(votes)
        self.journal.drop([entry.block.header.payload_digest for entry in batch.finalized])
        if batch.final_round is not None:
            self.guard.raise_floor(*batch.final_round)
        if batch.checkpoint:
            self.journal.rewrite([encode_record(record) for record in batch.checkpoint])
        return time.perf_counter() - started

    def _close(self) -> None:
        self.submit(self._close_ledger).result()
        for name in ("guard", "journal"):
            _close(self, name)

    # In the disk thread.

    def _open_ledger(self, path: Path) -> None:
        if path.exists():
            self.store = Store.open(path, dated=self._machine.dated)
        else:
            self.store = Store.create(path, self._genesis, self._machine, dated=self._machine.dated)
        assert self.store.genesis.chain_id == self._genesis.chain_id, "the ledger belongs to another genesis"
        self.index = TransactionIndex(self.folder / "index.sqlite")
        self.index.catch_up(self.store)

    def _write_ledger(self, finalized: Sequence[Finalized]) -> None:
        # Write the index first. Otherwise, a client could see in the ledger that its sequence number is used, but fail
        # to look up the transaction.
        for entry in finalized:
            self.index.add(entry.block.header.height, entry.applied.receipts)
        self.store.commit(finalized)
        if self._syncs_votes:
            self.guard.sync()

    def _close_ledger(self) -> None:
        for name in ("store", "index"):
            _close(self, name)


def _guarded(record: VoteRecord) -> Vote:
    return Vote(record.kind, record.epoch, record.view, record.parent_view, record.digest)


def _has_payload(record: Record, payloads: Mapping[bytes, bytes]) -> bool:
    """Return False if the record says that this node approved a block, but the block's payload is missing."""
    return not (isinstance(record, CertifiedRecord) and record.ok) or record.header.payload_digest in payloads


def _close(writer: Writer, name: str) -> None:
    """Close a file of the writer, if it was opened."""
    part = getattr(writer, name, None)
    if part is not None:
        part.close()
