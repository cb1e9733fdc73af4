"""Reads a stopped validator's standing from the files of one chain, and writes the steps of a recovery to them.

Each change is atomic, and the files are safe to start from after any of them.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from coordinator.consensus.disaster.decision import journal_after
from coordinator.consensus.disaster.reports import Ledger, Proof, Standing, standing_of
from coordinator.consensus.journal import (
    CertificateRecord,
    PledgeRecord,
    Record,
    VoteRecord,
    decode_record,
    encode_record,
)
from coordinator.consensus.signing import Ed25519Scheme, KeyRing, Signer
from coordinator.consensus.validators import ValidatorSet
from coordinator.ledger.machine.genesis import machine_of
from coordinator.ledger.machine.registry import CURRENT, NEXT, committee
from coordinator.ledger.storage.files import ClosableFile
from coordinator.ledger.storage.journal_file import JournalFile
from coordinator.ledger.storage.sign_guard import SignGuard
from coordinator.ledger.storage.store import Store
from coordinator.node.setup.home import Home
from coordinator.node.setup.modules import MODULES
from gridaccord.backup.folder import GUARD, JOURNAL, LEDGER, BackupError
from gridaccord.backup.restoring import demand_rejoin


class StoppedChain(ClosableFile):
    """The files of one chain. While they are open, the node cannot start."""

    def __init__(self, home: Home, name: str, signer: Signer) -> None:
        """Open the files, and note in the journal if one of them shows a loss. Raises GridAccordError or OSError."""
        genesis = home.genesis(name)
        folder = home.chain_folder(name)
        self.name = name
        self.chain_id = genesis.chain_id
        self._ring = KeyRing.of(signer)
        self._owner = genesis.chain_id, self._ring.first_key
        self._journal = folder / JOURNAL
        ledger = folder / LEDGER
        if not (ledger.exists() or (folder / GUARD).exists()):
            SignGuard.create(folder / GUARD, *self._owner).close()
        with ExitStack() as files:
            self._guard = files.enter_context(SignGuard(folder / GUARD, *self._owner))
            if not (ledger.exists() and self._journal.exists()):
                demand_rejoin(self._journal, *self._owner)
            if not ledger.exists():
                Store.create(ledger, genesis, machine_of(genesis, MODULES, Ed25519Scheme())).close()
            self._store = files.enter_context(Store.open(ledger, read_only=True))
            if self._store.genesis.chain_id != genesis.chain_id:
                raise BackupError(f"{ledger}: belongs to another chain; put back the right file")
            self._ledger = _ledger_of(self._store)
            self.signer = self._ring.among(self._ledger.epochs[0].validators.public_keys)
            """The key that signs this validator's reports and pledges."""
            if self._hides_loss():
                demand_rejoin(self._journal, *self._owner)
            self._files = files.pop_all()

    def close(self) -> None:
        self._files.close()

    def choose_key(self, validators: ValidatorSet) -> None:
        """Sign with the key that has a seat among the validators who recover. They may be ahead of this ledger."""
        own = self.standing()
        plan = None if own.report.pledge is None else own.report.pledge.plan
        # An open pledge counts only with the key of its own epoch.
        if plan is None or plan.round <= own.final_round or plan.epoch != self._ledger.epochs[0].epoch:
            self.signer = self._ring.among(validators.public_keys)

    def note_loss(self) -> None:
        """Note in the journal that records are lost, unless it says so already."""
        if self.standing().report.loss is None:
            demand_rejoin(self._journal, *self._owner)

    def standing(self) -> Standing:
        return standing_of(self.signer, self._ledger, self._records())

    @property
    def store(self) -> Store:
        """The ledger, for reading."""
        return self._store

    @contextmanager
    def writing(self) -> Iterator[Store]:
        """Yield the ledger for adding final blocks. Afterwards, `store` and `standing` have these blocks."""
        path = self._store.path
        self._store.close()
        try:
            with Store.open(path) as store:
                yield store
        finally:
            self._store = self._files.enter_context(Store.open(path, read_only=True))
            self._ledger = _ledger_of(self._store)

    def digest_at(self, height: int) -> bytes | None:
        """Return the digest of a block in the ledger, or None."""
        headers = self._store.headers(height, 1) if height <= self._ledger.last.header.height else ()
        return headers[0].digest if headers and headers[0].height == height else None

    def seats(self) -> dict[bytes, str]:
        """Return the names of the validators of the ledger's epoch and the next, by key."""
        view = self._store.state.view
        return {key: name for slot in (CURRENT, NEXT) for name, key in committee(view, slot).members}

    def write(self, record: PledgeRecord | CertificateRecord) -> None:
        """Make a step durable."""
        if isinstance(record, PledgeRecord) and record.own_loss is not None:
            # A guard that is ahead of the ledger would make the node rejoin at its next start.
            self._guard.clear()
        records = journal_after(self._records(), record)
        with JournalFile(self._journal, *self._owner) as journal:
            journal.rewrite([encode_record(one) for one in records])

    def _records(self) -> list[Record]:
        with JournalFile(self._journal, *self._owner) as journal:
            return [decode_record(data) for data in journal.found.records]

    def _hides_loss(self) -> bool:
        """Return whether the sign guard knows more than the other files, and the journal does not say so yet."""
        standing = self.standing()
        tip = self._ledger.last.certificate
        is_ahead = self._guard.floor > ((0, 0) if tip is None else (tip.epoch, tip.view))
        votes = (VoteRecord(one.kind, one.epoch, one.view, one.parent_view, one.digest) for one in self._guard.votes())
        return standing.report.loss is None and (is_ahead or not standing.explains(votes))


def _ledger_of(store: Store) -> Ledger:
    header = store.state.header
    changes = [one for one in store.boundaries() if one.header.validators_root != one.header.next_validators_root]
    return Ledger(
        Proof(header, store.certificate(header.height)),
        tuple(Proof(one.header, one.certificate) for one in changes),
        tuple(one.next_validators for one in changes),
        store.state.epoch_configs(),
        store.genesis.epoch_length,
    )
