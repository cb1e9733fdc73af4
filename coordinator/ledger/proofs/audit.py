"""Verifies a ledger file, trusting only its genesis. Reports the table, height and field of the first error.

The audit executes every block again, and compares the header, receipts, state and history with the file. It verifies
every certificate against the validators of its epoch, as determined by the earlier blocks.

Each batch of meter readings must match its hash on the chain, and the readings must be signed by their devices. The
registers and clocks of each device must not run backwards. All money on the chain must add up after every block.

The audit needs little memory besides the state, because it loads only one block and one batch of readings at a time.

Blocks of format 2 and blocks up to a snapshot cannot be executed again. `audit_signed` checks those.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import ExitStack, closing
from dataclasses import replace
from itertools import zip_longest
from pathlib import Path

from coordinator.consensus.certificate import Certificate, verify_certificate
from coordinator.consensus.epochs import boundary_height
from coordinator.consensus.header import Header
from coordinator.consensus.signing import Scheme, VoteKind
from coordinator.ledger.errors import (
    BooksBroken,
    InvalidBlock,
    StoreError,
)
from coordinator.ledger.formats.block import Block
from coordinator.ledger.formats.history import Frontier
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.machine.boundary import Boundary, decode_boundary
from coordinator.ledger.machine.genesis import Format2Genesis, Genesis, machine_of, start
from coordinator.ledger.machine.invariants import check_books
from coordinator.ledger.machine.meter_log import logs
from coordinator.ledger.machine.registry import CURRENT, committee
from coordinator.ledger.machine.state import Applied, LedgerState, Module
from coordinator.ledger.proofs.audit_file import AuditedFile
from coordinator.ledger.proofs.audit_readings import BatchAuditor, check_devices
from coordinator.ledger.proofs.audit_report import AuditReport, Failure, Finding, named
from coordinator.ledger.proofs.audit_signed import SignedBlocks
from coordinator.ledger.storage.database import (
    first_height,
    open_database,
    snapshot_height,
    translate_errors,
)
from coordinator.ledger.storage.store import read_genesis

__all__ = ["AuditReport", "Finding", "audit", "audit_copies"]

_Executed = dict[tuple[Header, Block], Applied]
"""The result of the latest block, by the header before it and the block itself."""


def audit(
    path: Path,
    modules: Sequence[Module],
    scheme: Scheme,
    *,
    chain_id: bytes | None = None,
    progress: Callable[[AuditReport], None] = lambda report: None,
    grows: Callable[[], bool] | None = None,
    on_block: Callable[[Block, Applied], None] = lambda block, applied: None,
) -> AuditReport:
    """Verify a ledger file. Raises StoreError if there is no file. All other errors are in the report.

    `modules` lists all available ledger modules. The genesis document determines which of them the chain uses.
    `chain_id` is the expected chain. Without it, the audit accepts a ledger of any chain.
    `grows` is called after the last block. As long as it returns True, the audit looks for more blocks.
    Nobody may prune the ledger meanwhile. `on_block` gets each block that the audit has executed and checked.
    """
    return audit_copies([path], modules, scheme, chain_id=chain_id, progress=progress, grows=grows, on_block=on_block)[
        0
    ]


def audit_copies(
    paths: Sequence[Path],
    modules: Sequence[Module],
    scheme: Scheme,
    *,
    chain_id: bytes | None = None,
    progress: Callable[[AuditReport], None] = lambda report: None,
    grows: Callable[[], bool] | None = None,
    on_block: Callable[[Block, Applied], None] = lambda block, applied: None,
) -> list[AuditReport]:
    """Verify several files of one chain side by side, each as `audit` does. `on_block` gets the blocks of the first.

    Only the execution of equal blocks is shared. Receipts, certificates and the state are checked in each file.
    """
    reports: dict[Path, AuditReport] = {}
    executed: _Executed = {}

    def steps(path: Path) -> Generator[None]:
        if not path.is_file():
            raise StoreError(f"{path}: there is no ledger file; check the path. A node has its ledgers in chains/NAME")
        try:
            with named("database", None, "file"):
                connection = open_database(path, read_only=True)
        except Failure as failure:
            reports[path] = AuditReport(str(path), finding=failure.finding)
            return
        with closing(connection):
            # In this SQL transaction, the audit sees the ledger as it was at the first read, even if a node writes on.
            connection.execute("BEGIN")
            file = AuditedFile(path, connection, progress)
            listener = on_block if path == paths[0] else lambda block, applied: None
            reports[path] = yield from _Auditor(file, modules, scheme, chain_id, grows, listener, executed).run()
        if reports[path].valid:
            progress(reports[path])

    with ExitStack() as stack:
        for _ in zip_longest(*(stack.enter_context(closing(steps(path))) for path in paths)):
            executed.clear()
    return [reports[path] for path in paths]


class _Auditor:
    """Executes the blocks of a ledger again, and compares the results with the file. It yields after each block."""

    def __init__(
        self,
        file: AuditedFile,
        modules: Sequence[Module],
        scheme: Scheme,
        chain_id: bytes | None,
        grows: Callable[[], bool] | None,
        on_block: Callable[[Block, Applied], None],
        executed: _Executed,
    ) -> None:
        self._executed = executed
        self._file = file
        self._on_block = on_block
        self._modules = modules
        self._scheme = scheme
        self._expected = chain_id
        self._grows = grows

    def run(self) -> Generator[None, None, AuditReport]:
        try:
            self._file.integrity()
            with named("database", None, "file"), translate_errors(Path(self._file.report.path)):
                yield from self._check(self._genesis())
        except Failure as failure:
            return replace(self._file.report, finding=failure.finding)
        return self._file.report

    def _check(self, genesis: Genesis) -> Iterator[None]:
        signed = SignedBlocks(self._file, self._scheme)
        if isinstance(genesis, Format2Genesis):
            signed.format_2(genesis)
            return
        self._batches, state = BatchAuditor(self._file.connection, self._scheme), self._start(genesis)
        try:
            if height := snapshot_height(self._file.connection):
                state = signed.snapshot(genesis, self._batches, state, height)
            state = yield from self._blocks(genesis, state)
            self._after(genesis, state)
        finally:
            count, lines = self._batches.readings_disputed, tuple(self._batches.disputed)
            self._file.report = replace(self._file.report, readings_disputed=count, disputed=lines)

    def _genesis(self) -> Genesis:
        names = [name for (name,) in self._file.rows("SELECT name FROM meta ORDER BY name")]
        if names != ["format", "genesis", *(["snapshot"] if snapshot_height(self._file.connection) else [])]:
            raise Failure("meta", None, "name", f"the names are {names}; they must be format and genesis")
        with named("meta", 0, "genesis"):
            genesis = read_genesis(self._file.connection)
            if self._expected not in (None, genesis.chain_id):
                raise Failure(
                    "meta",
                    0,
                    "genesis",
                    f"the ledger belongs to chain {genesis.chain_id.hex()}, but another chain was expected",
                )
            self._file.report = replace(self._file.report, chain_id=genesis.chain_id.hex(), chain=genesis.name)
        return genesis

    def _start(self, genesis: Genesis) -> LedgerState:
        """Return the state after the genesis block, which must follow from the genesis document."""
        with named("meta", 0, "genesis"):
            self._machine = machine_of(genesis, self._modules, self._scheme)
            state = start(genesis, self._machine)
        if next(self._file.rows("SELECT height FROM blocks WHERE height = 0"), None) is None:
            raise Failure("blocks", 0, "height", "the genesis block is missing")
        block = self._file.block(0)
        for field, stored, expected in (("header", block.header, state.header), ("payload", block.payload, b"")):
            if stored != expected:
                raise Failure("blocks", 0, field, "it does not follow from genesis")
        self._file.check_nodes(0, Frontier().grown(state.header.digest)[1])
        return state

    def _blocks(self, genesis: Genesis, state: LedgerState) -> Generator[None, None, LedgerState]:
        uncertified: int | None = None
        for height in self._heights(state.header.height):
            if height != state.header.height + 1:
                raise Failure("blocks", state.header.height + 1, "height", "the block is missing")
            block = self._file.block(height)
            applied = self._execute(state, block)
            before, state = state, applied.state
            self._file.check_nodes(height, before.history.grown(block.header.digest)[1])
            certified = self._check_certificate(before, block.header)
            uncertified = None if certified else uncertified or height
            self._check_boundary(genesis, state, certified)
            with named("readings", height, "root"):
                read, pruned = self._batches.check(before, block, applied)
            self._file.count(applied.receipts, read, pruned, certified)
            self._on_block(block, applied)
            yield
        if uncertified is not None:
            reason = "neither this block nor a later one is finalized; the ledger is cut short"
            raise Failure("certificates", uncertified, "certificate", reason)
        with named("readings", None, "height"):
            self._batches.finish(state)
        return state

    def _execute(self, state: LedgerState, block: Block) -> Applied:
        height = block.header.height
        rows = list(self._file.rows("SELECT place, receipt FROM receipts WHERE height = ? ORDER BY place", height))
        try:
            # The header before a block commits to the chain and to its whole state.
            if (applied := self._executed.get((state.header, block))) is None:
                applied = self._machine.apply(state, block, _decoded_receipts(rows, height))
                self._machine.check_modules(applied.state.tree, state.tree if height > 1 else None)
                self._executed[state.header, block] = applied
        except InvalidBlock as error:
            raise Failure("blocks", height, error.field, error.reason) from None
        except BooksBroken as error:
            raise Failure("blocks", height, "invariants", str(error)) from None
        expected = [(receipt.place, receipt.encode()) for receipt in applied.receipts]
        if rows != expected:
            raise Failure("receipts", height, "receipt", "the receipts do not follow from the block")
        return applied

    def _heights(self, done: int) -> Iterator[int]:
        """Yield the heights after `done`, also those of new blocks while the ledger grows."""
        is_growing = self._grows is not None
        while True:
            for (height,) in self._file.rows("SELECT height FROM blocks WHERE height > ? ORDER BY height", done):
                yield (done := height)
            if not (is_growing and self._grows):
                return
            self._file.connection.execute("COMMIT")
            is_growing = self._grows()
            self._file.connection.execute("BEGIN")
            if not is_growing:
                self._file.integrity()

    def _check_certificate(self, before: LedgerState, header: Header) -> Certificate | None:
        certificate = self._file.certificate(header.height)
        if certificate is None:
            return None
        height = header.height
        if certificate.kind is not VoteKind.FINALIZE or certificate.digest != header.digest:
            raise Failure("certificates", height, "certificate", "it does not finalize the block of this height")
        with named("certificates", height, "certificate"):
            verify_certificate(certificate, before.epoch_configs()[0].validators, self._scheme)
        return certificate

    def _check_boundary(self, genesis: Genesis, state: LedgerState, certificate: Certificate | None) -> None:
        header = state.header
        if header.height != boundary_height(header.epoch, genesis.epoch_length):
            return
        if certificate is None:
            raise Failure("certificates", header.height, "certificate", "the last block of an epoch must have one")
        expected = Boundary(header, certificate, committee(state.view, CURRENT).public_keys)
        row = next(self._file.rows("SELECT boundary FROM boundaries WHERE epoch = ?", header.epoch), None)
        with named("boundaries", header.height, "boundary"):
            if row is None or decode_boundary(row[0]) != expected:
                raise Failure("boundaries", header.height, "boundary", "it is missing or wrong")

    def _after(self, genesis: Genesis, state: LedgerState) -> None:
        """Run the checks that span all blocks: the state, the number of rows in tables, and the order of readings."""
        height = state.header.height
        self._file.check_extent(height, genesis.epoch_length)
        self._file.compare_table("state", height, state.tree.items())
        with named("state", height, "invariants"):
            check_books(state.tree)
        with named("readings", None, "device"):
            is_pruned = self._file.report.readings_pruned > 0 or first_height(self._file.connection) > 1
            check_devices(self._file.connection, self._batches.oldest_s, is_pruned, logs(state.view))


def _decoded_receipts(rows: Sequence[tuple[int, bytes]], height: int) -> Iterator[Receipt]:
    """Yield the stored receipts of a block. Only an old block asks for them. Raises Failure."""
    with named("receipts", height, "receipt"):
        yield from [Receipt.decode(encoded) for _, encoded in rows]
