"""Audits blocks that a quorum has signed, but that cannot be executed again.

These are all blocks of a ledger of format 2, and the blocks up to the height of a snapshot.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from itertools import starmap

from coordinator.consensus.certificate import Certificate
from coordinator.consensus.header import Header
from coordinator.consensus.light_client import LightClient
from coordinator.consensus.signing import Scheme
from coordinator.ledger.formats.block import Block
from coordinator.ledger.formats.history import Frontier, peak_places
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.machine.boundary import decode_boundary, follow
from coordinator.ledger.machine.genesis import Genesis
from coordinator.ledger.machine.state import Applied, LedgerState
from coordinator.ledger.proofs.audit_file import AuditedFile
from coordinator.ledger.proofs.audit_readings import BatchAuditor, all_device_keys
from coordinator.ledger.proofs.audit_report import Failure, named
from coordinator.ledger.proofs.format_2_readings import Format2Readings
from coordinator.ledger.storage.database import (
    first_height,
)
from coordinator.ledger.storage.snapshot import window_start_ms
from coordinator.ledger.storage.store import node_reader

_CheckReadings = Callable[[Block, Sequence[Receipt]], tuple[int, int]]
FORMAT_2_SCOPE = (
    "ledger format 2: the audit checks that a quorum signed the blocks, their receipts and the last state, that the"
    " money in this state adds up, and that devices signed the readings; it does not execute the blocks again"
)
SNAPSHOT_SCOPE = (
    "the ledger begins with a snapshot: the audit checks that a quorum signed its state and its blocks from"
    " height {} on, and that devices signed their readings; it executes only the blocks after the snapshot"
)


class SignedBlocks:
    """Checks blocks by their hashes and certificates. All checks raise Failure."""

    def __init__(self, file: AuditedFile, scheme: Scheme) -> None:
        self._file = file
        self._scheme = scheme

    def snapshot(self, genesis: Genesis, batches: BatchAuditor, initial: LedgerState, height: int) -> LedgerState:
        """Return the state of a snapshot. Check it and its blocks by the validators that follow from genesis."""
        first, (tip,) = first_height(self._file.connection), next(self._file.rows("SELECT max(height) FROM blocks"))
        if not first <= height <= tip:
            raise Failure("meta", None, "snapshot", f"its height must be from {first} to {tip}")
        self._file.report = replace(self._file.report, base_height=height, scope=SNAPSHOT_SCOPE.format(first))
        header, epochs = self._file.block(height).header, height // genesis.epoch_length
        with named("boundaries", None, "boundary"):
            rows = self._file.rows("SELECT boundary FROM boundaries WHERE epoch < ? ORDER BY epoch", epochs)
            client = follow(genesis, (decode_boundary(row) for (row,) in rows), self._scheme)
        if client.epoch != epochs:
            raise Failure("boundaries", None, "epoch", f"the end of epoch {client.epoch} is missing")
        if self._verified_certificate(header, client) is None:
            raise Failure("certificates", height, "certificate", "no quorum has signed the snapshot")
        state = LedgerState(header, self._file.tree(genesis, "snapshot_state", header), Frontier())
        history = initial.history
        if first > 1:
            if self._file.block(first).header.time_ms >= window_start_ms(state):
                raise Failure("blocks", first - 1, "height", "it is missing, but its readings can still change bills")
            with named("history_nodes", first, "hash"):
                history = Frontier(first, tuple(starmap(node_reader(self._file.connection), peak_places(first))))
            self._file.nodes += len(history.peaks)
        keys = all_device_keys(state)

        def check_readings(block: Block, receipts: Sequence[Receipt]) -> tuple[int, int]:
            return batches.check(state, block, Applied(state, tuple(receipts), ()), keys)

        for number in range(first, height + 1):
            block, history = self._linked_block(genesis, number, history)
            self._signed_block(block, client, check_readings)
            if number % genesis.epoch_length == 0 and self._file.certificate(number) is None:
                raise Failure("certificates", number, "certificate", "the last block of an epoch must have one")
        return replace(state, history=history)

    def format_2(self, genesis: Genesis) -> None:
        """Check a whole ledger of format 2."""
        self._file.report = replace(self._file.report, scope=FORMAT_2_SCOPE)
        last, history = self._stored_state(genesis), Frontier()
        tip = last.header.height
        with named("boundaries", None, "boundary"):
            rows = self._file.rows("SELECT boundary FROM boundaries ORDER BY epoch")
            client = follow(genesis, (decode_boundary(row) for (row,) in rows), self._scheme)
        readings = Format2Readings(self._file.connection, last, self._scheme)
        for height in range(tip + 1):
            block, history = self._linked_block(genesis, height, history)
            if height:
                self._signed_block(block, client, readings.check)
        if self._file.certificate(tip) is None:
            raise Failure("certificates", tip, "certificate", "the last block has none; the ledger is cut short")
        self._file.check_extent(tip, genesis.epoch_length)
        if next(self._file.rows("SELECT count(*) FROM readings")) != (self._file.report.readings,):
            raise Failure("readings", None, "height", "there are readings that belong to no block")

    def _stored_state(self, genesis: Genesis) -> LedgerState:
        """Return the state in the file, which must be the one that the last header names."""
        heights = [height for (height,) in self._file.rows("SELECT height FROM blocks ORDER BY height")]
        missing = next((wanted for wanted, found in enumerate(heights or [None]) if wanted != found), None)
        if missing is not None:
            raise Failure("blocks", missing, "height", "the block is missing")
        header = self._file.block(heights[-1]).header
        if not header.height:
            raise Failure("blocks", 1, "height", "there is no signed block, so nothing vouches for the state")
        return LedgerState(header, self._file.tree(genesis, "state", header), Frontier())

    def _linked_block(self, genesis: Genesis, height: int, history: Frontier) -> tuple[Block, Frontier]:
        """Return a block whose header names this history, and the history with the block."""
        block = self._file.block(height)
        if (block.header.chain_id, block.header.history_root) != (genesis.chain_id, history.root):
            raise Failure("blocks", height, "history_root", "it does not follow from the earlier blocks")
        history, nodes = history.grown(block.header.digest)
        self._file.check_nodes(height, nodes)
        return block, history

    def _verified_certificate(self, header: Header, client: LightClient) -> Certificate | None:
        certificate = self._file.certificate(header.height)
        if certificate is not None:
            with named("certificates", header.height, "certificate"):
                client.verify(header, certificate)
        return certificate

    def _signed_block(self, block: Block, client: LightClient, check_readings: _CheckReadings) -> None:
        height = block.header.height
        certificate = self._verified_certificate(block.header, client)
        receipts = [Receipt.decode(row) for row in self._file.receipts(block.header)]
        with named("readings", height, "root"):
            self._file.count(receipts, *check_readings(block, receipts), certificate)
