"""Verifies a ledger file, trusting only its genesis. Reports the table, height and field of the first error.

The audit executes every block again, and compares the header, receipts, state and history with the file. It verifies
every certificate against the validators of its epoch, as determined by the earlier blocks.

Each batch of meter readings must match its hash on the chain, and the readings must be signed by their devices. The
registers and clocks of each device must not run backwards. All money on the chain must add up after every block.

The audit needs little memory besides the state, because it loads only one block and one batch of readings at a time.

The blocks of a ledger of format 2 cannot be executed again. `FORMAT_2_SCOPE` says what its audit covers.
Neither can the blocks up to the height of a snapshot, for which `SNAPSHOT_SCOPE` says the same.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from itertools import starmap
from pathlib import Path
from typing import Any

from coordinator.consensus.certificate import Certificate, decode_certificate, verify_certificate
from coordinator.consensus.epochs import boundary_height
from coordinator.consensus.errors import ConflictingFinalizations, DecodeError, InvalidCertificate
from coordinator.consensus.header import Header, decode_header, payload_digest
from coordinator.consensus.light_client import LightClient
from coordinator.consensus.signing import Scheme, VoteKind
from coordinator.ledger.errors import (
    BooksBroken,
    InvalidBlock,
    InvalidProof,
    InvalidReadings,
    StoreCorrupt,
    StoreError,
)
from coordinator.ledger.formats.block import Block
from coordinator.ledger.formats.history import Frontier, leaves_root, peak_places
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.formats.state_tree import KEY_MAX, VALUE_MAX, StateTree, tree_of
from coordinator.ledger.machine.boundary import Boundary, decode_boundary, follow
from coordinator.ledger.machine.genesis import Format2Genesis, Genesis, machine_of, start
from coordinator.ledger.machine.invariants import check_books
from coordinator.ledger.machine.meter_log import logs
from coordinator.ledger.machine.registry import CURRENT, committee
from coordinator.ledger.machine.state import Applied, LedgerState, Module
from coordinator.ledger.storage.database import (
    first_height,
    integrity_problems,
    open_database,
    snapshot_height,
    translate_errors,
)
from coordinator.ledger.storage.snapshot import window_start_ms
from coordinator.ledger.storage.store import node_reader, read_genesis
from coordinator.ledger.verification.audit_readings import BatchAuditor, all_device_keys, check_devices
from coordinator.ledger.verification.format_2_readings import Format2Readings

_PROGRESS_BLOCKS = 64
_CheckReadings = Callable[[Block, Sequence[Receipt]], tuple[int, int]]
FORMAT_2_SCOPE = (
    "ledger format 2: the audit checks that a quorum signed the blocks, their receipts and the last state, that the"
    " money in this state adds up, and that devices signed the readings; it does not execute the blocks again"
)
SNAPSHOT_SCOPE = (
    "the ledger begins with a snapshot: the audit checks that a quorum signed its state and its blocks from"
    " height {} on, and that devices signed their readings; it executes only the blocks after the snapshot"
)


@dataclass(frozen=True, slots=True)
class Finding:
    """The first error in a ledger. `height` is None if the error belongs to no block."""

    table: str
    height: int | None
    field: str
    reason: str

    def __str__(self) -> str:
        place = "" if self.height is None else f", height {self.height}"
        return f"table {self.table}{place}, {self.field}: {self.reason}"


@dataclass(frozen=True, slots=True)
class AuditReport:
    """The result of an audit. `finding` is None if the ledger is valid.

    The counts include only the blocks before the first error.
    """

    path: str
    chain_id: str = ""
    chain: str = ""
    height: int = 0
    blocks: int = 0
    transactions: int = 0
    certificates: int = 0
    readings: int = 0
    readings_pruned: int = 0
    finding: Finding | None = None
    scope: str = ""
    """What the audit checks, if that is less than everything."""
    base_height: int = 0
    """The height at which the audit began. It is 0, unless the ledger begins with a snapshot."""
    readings_disputed: int = 0
    """Readings for which a gateway has vouched, although their device did not sign them."""
    disputed: Sequence[str] = ()
    """The first 100 columns of such readings, a line each."""

    @property
    def valid(self) -> bool:
        """True if the audit found no error."""
        return self.finding is None


class _Failure(Exception):
    def __init__(self, table: str, height: int | None, field: str, reason: str) -> None:
        super().__init__(reason)
        self.finding = Finding(table, height, field, reason)


def audit(
    path: Path,
    modules: Sequence[Module],
    scheme: Scheme,
    *,
    chain_id: bytes | None = None,
    progress: Callable[[AuditReport], None] = lambda report: None,
    grows: Callable[[], bool] | None = None,
) -> AuditReport:
    """Verify a ledger file. Raises StoreError if there is no file. All other errors are in the report.

    `modules` lists all available ledger modules. The genesis document determines which of them the chain uses.
    `chain_id` is the expected chain. Without it, the audit accepts a ledger of any chain.
    `grows` is called after the last block. As long as it returns True, the audit looks for more blocks.
    Nobody may prune the ledger meanwhile.
    """
    if not path.is_file():
        raise StoreError(f"{path}: there is no ledger file; check the path. A node has its ledgers in chains/NAME")
    auditor = _Auditor(path, modules, scheme, chain_id, progress, grows)
    try:
        auditor.run()
    except _Failure as failure:
        return replace(auditor.report, finding=failure.finding)
    return auditor.report


class _Auditor:
    """One audit, with its report so far."""

    def __init__(
        self,
        path: Path,
        modules: Sequence[Module],
        scheme: Scheme,
        chain_id: bytes | None,
        progress: Callable[[AuditReport], None],
        grows: Callable[[], bool] | None,
    ) -> None:
        self.report = AuditReport(str(path))
        self._path = path
        self._modules = modules
        self._scheme = scheme
        self._expected = chain_id
        self._progress = progress
        self._grows = grows
        self._nodes = 0

    def run(self) -> None:
        with self._open() as connection:
            self._connection = connection
            self._integrity()
            with _named("database", None, "file"), translate_errors(self._path):
                genesis = self._genesis()
                if isinstance(genesis, Format2Genesis):
                    self._format_2(genesis)
                else:
                    self._batches, state = BatchAuditor(connection, self._scheme), self._start(genesis)
                    if height := snapshot_height(connection):
                        state = self._snapshot(genesis, state, height)
                    self._after(genesis, self._blocks(genesis, state))
        self._progress(self.report)

    @contextmanager
    def _open(self) -> Iterator[sqlite3.Connection]:
        with _named("database", None, "file"):
            connection = open_database(self._path, read_only=True)
        # In this SQL transaction, the audit sees the ledger as it was at the first read, even if a node keeps writing.
        connection.execute("BEGIN")
        try:
            yield connection
        finally:
            connection.close()

    def _integrity(self) -> None:
        problems = integrity_problems(self._connection)
        if problems:
            raise _Failure("database", None, "integrity check", problems[0])

    def _genesis(self) -> Genesis:
        names = [name for (name,) in self._rows("SELECT name FROM meta ORDER BY name")]
        if names != ["format", "genesis", *(["snapshot"] if snapshot_height(self._connection) else [])]:
            raise _Failure("meta", None, "name", f"the names are {names}; they must be format and genesis")
        with _named("meta", 0, "genesis"):
            genesis = read_genesis(self._connection)
            if self._expected not in (None, genesis.chain_id):
                raise _Failure(
                    "meta",
                    0,
                    "genesis",
                    f"the ledger belongs to chain {genesis.chain_id.hex()}, but another chain was expected",
                )
            self.report = replace(self.report, chain_id=genesis.chain_id.hex(), chain=genesis.name)
        return genesis

    def _start(self, genesis: Genesis) -> LedgerState:
        """Return the state after the genesis block, which must follow from the genesis document."""
        with _named("meta", 0, "genesis"):
            self._machine = machine_of(genesis, self._modules, self._scheme)
            state = start(genesis, self._machine)
        if next(self._rows("SELECT height FROM blocks WHERE height = 0"), None) is None:
            raise _Failure("blocks", 0, "height", "the genesis block is missing")
        block = self._block(0)
        for field, stored, expected in (("header", block.header, state.header), ("payload", block.payload, b"")):
            if stored != expected:
                raise _Failure("blocks", 0, field, "it does not follow from genesis")
        self._check_nodes(0, Frontier().grown(state.header.digest)[1])
        return state

    def _blocks(self, genesis: Genesis, state: LedgerState) -> LedgerState:
        batches = self._batches
        uncertified: int | None = None
        for height in self._heights(state.header.height):
            if height != state.header.height + 1:
                raise _Failure("blocks", state.header.height + 1, "height", "the block is missing")
            block = self._block(height)
            applied = self._execute(state, block)
            before, state = state, applied.state
            self._check_nodes(height, before.history.grown(block.header.digest)[1])
            certified = self._check_certificate(before, block.header)
            uncertified = None if certified else uncertified or height
            self._check_boundary(genesis, state, certified)
            with _named("readings", height, "root"):
                read, pruned = batches.check(before, block, applied)
            if batches.readings_disputed != self.report.readings_disputed:
                disputed = tuple(batches.disputed)
                self.report = replace(self.report, readings_disputed=batches.readings_disputed, disputed=disputed)
            self._count(applied.receipts, read, pruned, certified)
        if uncertified is not None:
            reason = "neither this block nor a later one is finalized; the ledger is cut short"
            raise _Failure("certificates", uncertified, "certificate", reason)
        with _named("readings", None, "height"):
            batches.finish(state)
        return state

    def _block(self, height: int) -> Block:
        query = "SELECT digest, payload_digest, header, payload FROM blocks WHERE height = ?"
        if (row := next(self._rows(query, height), None)) is None:
            raise _Failure("blocks", height, "height", "the block is missing")
        digest, of_payload, encoded, payload = row
        with _named("blocks", height, "header"):
            header = decode_header(encoded)
        if header.height != height:
            raise _Failure("blocks", height, "header", f"it has height {header.height}")
        for field, stored, derived in (
            ("digest", digest, header.digest),
            ("payload_digest", of_payload, header.payload_digest),
            ("payload", payload_digest(payload), header.payload_digest),
        ):
            if stored != derived:
                raise _Failure("blocks", height, field, f"{stored.hex()[:16]} instead of {derived.hex()[:16]}")
        return Block(header, payload)

    def _execute(self, state: LedgerState, block: Block) -> Applied:
        height = block.header.height
        try:
            applied = self._machine.apply(state, block)
            self._machine.check_modules(applied.state.tree, state.tree if height > 1 else None)
        except InvalidBlock as error:
            raise _Failure("blocks", height, error.field, error.reason) from None
        except BooksBroken as error:
            raise _Failure("blocks", height, "invariants", str(error)) from None
        rows = self._rows("SELECT place, receipt FROM receipts WHERE height = ? ORDER BY place", height)
        expected = [(receipt.place, receipt.encode()) for receipt in applied.receipts]
        if list(rows) != expected:
            raise _Failure("receipts", height, "receipt", "the receipts do not follow from the block")
        return applied

    def _heights(self, done: int) -> Iterator[int]:
        """Yield the heights after `done`, also those of new blocks while the ledger grows."""
        is_growing = self._grows is not None
        while True:
            for (height,) in self._rows("SELECT height FROM blocks WHERE height > ? ORDER BY height", done):
                yield (done := height)
            if not (is_growing and self._grows):
                return
            self._connection.execute("COMMIT")
            is_growing = self._grows()
            self._connection.execute("BEGIN")
            if not is_growing:
                self._integrity()

    def _check_certificate(self, before: LedgerState, header: Header) -> Certificate | None:
        certificate = self._certificate(header.height)
        if certificate is None:
            return None
        height = header.height
        if certificate.kind is not VoteKind.FINALIZE or certificate.digest != header.digest:
            raise _Failure("certificates", height, "certificate", "it does not finalize the block of this height")
        with _named("certificates", height, "certificate"):
            verify_certificate(certificate, before.epoch_configs()[0].validators, self._scheme)
        return certificate

    def _certificate(self, height: int) -> Certificate | None:
        row = next(self._rows("SELECT certificate FROM certificates WHERE height = ?", height), None)
        if row is None:
            return None
        with _named("certificates", height, "certificate"):
            return decode_certificate(row[0])

    def _check_boundary(self, genesis: Genesis, state: LedgerState, certificate: Certificate | None) -> None:
        header = state.header
        if header.height != boundary_height(header.epoch, genesis.epoch_length):
            return
        if certificate is None:
            raise _Failure("certificates", header.height, "certificate", "the last block of an epoch must have one")
        expected = Boundary(header, certificate, committee(state.view, CURRENT).public_keys)
        row = next(self._rows("SELECT boundary FROM boundaries WHERE epoch = ?", header.epoch), None)
        with _named("boundaries", header.height, "boundary"):
            if row is None or decode_boundary(row[0]) != expected:
                raise _Failure("boundaries", header.height, "boundary", "it is missing or wrong")

    def _check_nodes(self, height: int, nodes: tuple[tuple[int, int, bytes], ...]) -> None:
        for level, place, expected in nodes:
            row = next(self._rows("SELECT hash FROM history_nodes WHERE level = ? AND place = ?", level, place), None)
            if row is None or row[0] != expected:
                raise _Failure("history_nodes", height, "hash", f"level {level}, place {place} is missing or wrong")
        self._nodes += len(nodes)

    def _count(self, receipts: Sequence[Receipt], read: int, pruned: int, certificate: Certificate | None) -> None:
        report = self.report
        self.report = replace(
            report,
            height=receipts[-1].height,
            blocks=report.blocks + 1,
            transactions=report.transactions + len(receipts) - 1,
            certificates=report.certificates + (certificate is not None),
            readings=report.readings + read,
            readings_pruned=report.readings_pruned + pruned,
        )
        if report.blocks % _PROGRESS_BLOCKS == 0 or read:
            self._progress(self.report)

    def _after(self, genesis: Genesis, state: LedgerState) -> None:
        """Run the checks that span all blocks: the state, the number of rows in tables, and the order of readings."""
        height = state.header.height
        self._check_extent(height, genesis.epoch_length)
        self._compare_table("state", height, state.tree.items())
        with _named("state", height, "invariants"):
            check_books(state.tree)
        with _named("readings", None, "device"):
            is_pruned = self.report.readings_pruned > 0 or first_height(self._connection) > 1
            check_devices(self._connection, self._batches.oldest_s, is_pruned, logs(state.view))

    def _compare_table(self, table: str, height: int | None, expected: Iterator[tuple[bytes, bytes]]) -> None:
        for key, value in self._rows(f"SELECT key, value FROM {table} ORDER BY key"):
            if (key, value) != next(expected, None):
                raise _Failure(table, height, "value", f"entry {key[:60]!r} does not follow from the blocks")
        if next(expected, None) is not None:
            raise _Failure(table, height, "key", "an entry that follows from the blocks is missing")

    def _check_extent(self, tip: int, epoch_length: int) -> None:
        """Check that no table has surplus rows, such as a receipt of a block that does not exist."""
        first = first_height(self._connection)
        for table in ("certificates", "receipts"):
            low, high = next(self._rows(f"SELECT min(height), max(height) FROM {table}"))
            if low is not None and not first <= low <= high <= tip:
                raise _Failure(table, high if high > tip else low, "height", f"it must be from {first} to {tip}")
        (nodes,) = next(self._rows("SELECT count(*) FROM history_nodes"))
        if nodes != self._nodes:
            raise _Failure("history_nodes", tip, "hash", f"the table has {nodes} hashes instead of {self._nodes}")
        rows = self._rows("SELECT epoch, boundary FROM boundaries ORDER BY epoch")
        for number, (epoch, boundary) in enumerate(rows):
            header = decode_boundary(boundary).header
            if epoch != number or header.height != boundary_height(number, epoch_length) or header.height > tip:
                reason = (
                    f"unexpected row for epoch {epoch}; the next row, if any, must be for the end of epoch {number}"
                )
                raise _Failure("boundaries", header.height, "epoch", reason)

    # Blocks that a quorum has signed, but that cannot be executed again.

    def _snapshot(self, genesis: Genesis, initial: LedgerState, height: int) -> LedgerState:
        """Return the state of a snapshot. Check it and its blocks by the validators that follow from genesis."""
        first, (tip,) = first_height(self._connection), next(self._rows("SELECT max(height) FROM blocks"))
        if not first <= height <= tip:
            raise _Failure("meta", None, "snapshot", f"its height must be from {first} to {tip}")
        self.report = replace(self.report, base_height=height, scope=SNAPSHOT_SCOPE.format(first))
        header, epochs = self._block(height).header, height // genesis.epoch_length
        with _named("boundaries", None, "boundary"):
            rows = self._rows("SELECT boundary FROM boundaries WHERE epoch < ? ORDER BY epoch", epochs)
            client = follow(genesis, (decode_boundary(row) for (row,) in rows), self._scheme)
        if client.epoch != epochs:
            raise _Failure("boundaries", None, "epoch", f"the end of epoch {client.epoch} is missing")
        if self._verified_certificate(header, client) is None:
            raise _Failure("certificates", height, "certificate", "no quorum has signed the snapshot")
        state, history = LedgerState(header, self._tree(genesis, "snapshot_state", header), Frontier()), initial.history
        if first > 1:
            if self._block(first).header.time_ms >= window_start_ms(state):
                raise _Failure("blocks", first - 1, "height", "it is missing, but its readings can still change bills")
            with _named("history_nodes", first, "hash"):
                history = Frontier(first, tuple(starmap(node_reader(self._connection), peak_places(first))))
            self._nodes += len(history.peaks)
        keys = all_device_keys(state)

        def check_readings(block: Block, receipts: Sequence[Receipt]) -> tuple[int, int]:
            return self._batches.check(state, block, Applied(state, tuple(receipts), ()), keys)

        for number in range(first, height + 1):
            block, history = self._linked_block(genesis, number, history)
            self._signed_block(block, client, check_readings)
            if number % genesis.epoch_length == 0 and self._certificate(number) is None:
                raise _Failure("certificates", number, "certificate", "the last block of an epoch must have one")
        return replace(state, history=history)

    def _format_2(self, genesis: Genesis) -> None:
        self.report = replace(self.report, scope=FORMAT_2_SCOPE)
        last, history = self._stored_state(genesis), Frontier()
        tip = last.header.height
        with _named("boundaries", None, "boundary"):
            rows = self._rows("SELECT boundary FROM boundaries ORDER BY epoch")
            client = follow(genesis, (decode_boundary(row) for (row,) in rows), self._scheme)
        readings = Format2Readings(self._connection, last, self._scheme)
        for height in range(tip + 1):
            block, history = self._linked_block(genesis, height, history)
            if height:
                self._signed_block(block, client, readings.check)
        if self._certificate(tip) is None:
            raise _Failure("certificates", tip, "certificate", "the last block has none; the ledger is cut short")
        self._check_extent(tip, genesis.epoch_length)
        if next(self._rows("SELECT count(*) FROM readings")) != (self.report.readings,):
            raise _Failure("readings", None, "height", "there are readings that belong to no block")

    def _stored_state(self, genesis: Genesis) -> LedgerState:
        """Return the state in the file, which must be the one that the last header names."""
        heights = [height for (height,) in self._rows("SELECT height FROM blocks ORDER BY height")]
        missing = next((wanted for wanted, found in enumerate(heights or [None]) if wanted != found), None)
        if missing is not None:
            raise _Failure("blocks", missing, "height", "the block is missing")
        header = self._block(heights[-1]).header
        if not header.height:
            raise _Failure("blocks", 1, "height", "there is no signed block, so nothing vouches for the state")
        return LedgerState(header, self._tree(genesis, "state", header), Frontier())

    def _tree(self, genesis: Genesis, table: str, header: Header) -> StateTree:
        """Return the state in a table, which must be the one that the header names."""
        if any(self._rows(f"SELECT 1 FROM {table} WHERE length(key) > ? OR length(value) > ?", KEY_MAX, VALUE_MAX)):
            raise _Failure(table, header.height, "value", "an entry is too large")
        tree = tree_of(self._rows(f"SELECT key, value FROM {table}"), genesis.secret)
        if tree.root != header.state_root:
            raise _Failure(table, header.height, "value", "the entries do not match the header of this height")
        with _named(table, header.height, "invariants"):
            check_books(tree)
        return tree

    def _linked_block(self, genesis: Genesis, height: int, history: Frontier) -> tuple[Block, Frontier]:
        """Return a block whose header names this history, and the history with the block."""
        block = self._block(height)
        if (block.header.chain_id, block.header.history_root) != (genesis.chain_id, history.root):
            raise _Failure("blocks", height, "history_root", "it does not follow from the earlier blocks")
        history, nodes = history.grown(block.header.digest)
        self._check_nodes(height, nodes)
        return block, history

    def _verified_certificate(self, header: Header, client: LightClient) -> Certificate | None:
        certificate = self._certificate(header.height)
        if certificate is not None:
            with _named("certificates", header.height, "certificate"):
                client.verify(header, certificate)
        return certificate

    def _signed_block(self, block: Block, client: LightClient, check_readings: _CheckReadings) -> None:
        height = block.header.height
        certificate = self._verified_certificate(block.header, client)
        rows = dict(self._rows("SELECT place, receipt FROM receipts WHERE height = ? ORDER BY place", height))
        stored = [*rows.values()]
        if not stored or leaves_root(stored) != block.header.receipts_root or [*rows] != [*range(len(rows))]:
            raise _Failure("receipts", height, "receipt", "the receipts do not match the header")
        receipts = [Receipt.decode(row) for row in stored]
        with _named("readings", height, "root"):
            self._count(receipts, *check_readings(block, receipts), certificate)

    def _rows(self, query: str, *arguments: int) -> Iterator[tuple[Any, ...]]:
        return self._connection.execute(query, arguments)


@contextmanager
def _named(table: str, height: int | None, field: str) -> Iterator[None]:
    """Turn an error of another module into a failure with this table, height and field."""
    try:
        yield
    except (DecodeError, InvalidCertificate, InvalidProof, InvalidReadings, BooksBroken) as error:
        raise _Failure(table, height, field, str(error)) from None
    except (ConflictingFinalizations, StoreCorrupt, StoreError) as error:
        raise _Failure(table, height, field, str(error)) from None
