"""Reads the tables of a ledger file for an audit, and checks that their rows fit together."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from coordinator.consensus.certificate import Certificate, decode_certificate
from coordinator.consensus.epochs import boundary_height
from coordinator.consensus.header import Header, decode_header, payload_digest
from coordinator.ledger.formats.block import Block
from coordinator.ledger.formats.history import leaves_root
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.formats.state_tree import KEY_MAX, VALUE_MAX, StateTree, tree_of
from coordinator.ledger.machine.boundary import decode_boundary
from coordinator.ledger.machine.genesis import Genesis
from coordinator.ledger.machine.invariants import check_books
from coordinator.ledger.proofs.audit_report import AuditReport, Failure, named
from coordinator.ledger.storage.database import (
    first_height,
    integrity_problems,
)

_PROGRESS_BLOCKS = 64


class AuditedFile:
    """An open ledger file, with the report of its audit so far. All checks raise Failure."""

    def __init__(self, path: Path, connection: sqlite3.Connection, progress: Callable[[AuditReport], None]) -> None:
        self.connection = connection
        self.report = AuditReport(str(path))
        self.nodes = 0
        """The number of checked hashes of the history."""
        self._progress = progress

    def integrity(self) -> None:
        """Check the structure of the database."""
        problems = integrity_problems(self.connection)
        if problems:
            raise Failure("database", None, "integrity check", problems[0])

    def block(self, height: int) -> Block:
        """Return a block whose digests match its header and payload."""
        query = "SELECT digest, payload_digest, header, payload FROM blocks WHERE height = ?"
        if (row := next(self.rows(query, height), None)) is None:
            raise Failure("blocks", height, "height", "the block is missing")
        digest, of_payload, encoded, payload = row
        with named("blocks", height, "header"):
            header = decode_header(encoded)
        if header.height != height:
            raise Failure("blocks", height, "header", f"it has height {header.height}")
        for field, stored, derived in (
            ("digest", digest, header.digest),
            ("payload_digest", of_payload, header.payload_digest),
            ("payload", payload_digest(payload), header.payload_digest),
        ):
            if stored != derived:
                raise Failure("blocks", height, field, f"{stored.hex()[:16]} instead of {derived.hex()[:16]}")
        return Block(header, payload)

    def receipts(self, header: Header) -> list[bytes]:
        """Return the encoded receipts of a block, which must be those that its header names."""
        rows = dict(self.rows("SELECT place, receipt FROM receipts WHERE height = ? ORDER BY place", header.height))
        stored = [*rows.values()]
        if not stored or leaves_root(stored) != header.receipts_root or [*rows] != [*range(len(rows))]:
            raise Failure("receipts", header.height, "receipt", "the receipts do not match the header")
        return stored

    def certificate(self, height: int) -> Certificate | None:
        """Return the certificate of a height, if there is one. It is not verified."""
        row = next(self.rows("SELECT certificate FROM certificates WHERE height = ?", height), None)
        if row is None:
            return None
        with named("certificates", height, "certificate"):
            return decode_certificate(row[0])

    def tree(self, genesis: Genesis, table: str, header: Header) -> StateTree:
        """Return the state in a table, which must be the one that the header names."""
        if any(self.rows(f"SELECT 1 FROM {table} WHERE length(key) > ? OR length(value) > ?", KEY_MAX, VALUE_MAX)):
            raise Failure(table, header.height, "value", "an entry is too large")
        tree = tree_of(self.rows(f"SELECT key, value FROM {table}"), genesis.secret)
        if tree.root != header.state_root:
            raise Failure(table, header.height, "value", "the entries do not match the header of this height")
        with named(table, header.height, "invariants"):
            check_books(tree)
        return tree

    def check_nodes(self, height: int, nodes: tuple[tuple[int, int, bytes], ...]) -> None:
        """Check that the history's table has these hashes."""
        for level, place, expected in nodes:
            row = next(self.rows("SELECT hash FROM history_nodes WHERE level = ? AND place = ?", level, place), None)
            if row is None or row[0] != expected:
                raise Failure("history_nodes", height, "hash", f"level {level}, place {place} is missing or wrong")
        self.nodes += len(nodes)

    def compare_table(self, table: str, height: int | None, expected: Iterator[tuple[bytes, bytes]]) -> None:
        """Check that a table has exactly these entries."""
        for key, value in self.rows(f"SELECT key, value FROM {table} ORDER BY key"):
            if (key, value) != next(expected, None):
                raise Failure(table, height, "value", f"entry {key[:60]!r} does not follow from the blocks")
        if next(expected, None) is not None:
            raise Failure(table, height, "key", "an entry that follows from the blocks is missing")

    def check_extent(self, tip: int, epoch_length: int) -> None:
        """Check that no table has surplus rows, such as a receipt of a block that does not exist."""
        first = first_height(self.connection)
        for table in ("certificates", "receipts"):
            low, high = next(self.rows(f"SELECT min(height), max(height) FROM {table}"))
            if low is not None and not first <= low <= high <= tip:
                raise Failure(table, high if high > tip else low, "height", f"it must be from {first} to {tip}")
        (nodes,) = next(self.rows("SELECT count(*) FROM history_nodes"))
        if nodes != self.nodes:
            raise Failure("history_nodes", tip, "hash", f"the table has {nodes} hashes instead of {self.nodes}")
        rows = self.rows("SELECT epoch, boundary FROM boundaries ORDER BY epoch")
        for number, (epoch, boundary) in enumerate(rows):
            header = decode_boundary(boundary).header
            if epoch != number or header.height != boundary_height(number, epoch_length) or header.height > tip:
                reason = (
                    f"unexpected row for epoch {epoch}; the next row, if any, must be for the end of epoch {number}"
                )
                raise Failure("boundaries", header.height, "epoch", reason)

    def count(self, receipts: Sequence[Receipt], read: int, pruned: int, certificate: Certificate | None) -> None:
        """Add a checked block to the report."""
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

    def rows(self, query: str, *arguments: int) -> Iterator[tuple[Any, ...]]:
        """Return the rows of a query."""
        return self.connection.execute(query, arguments)
