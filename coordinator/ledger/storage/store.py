"""A node's ledger on disk: finalized blocks with certificates and receipts, the state, and meter readings.

Blocks that become final together are written in one SQL transaction: after a crash, the file has all of them or none.
The file also holds data that could be recomputed: receipts, the state, and the history (a Merkle tree of all headers).
A node therefore starts and builds proofs quickly. When a ledger is opened, only its last header, the state and the
history root are checked; `audit.py` checks everything.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass, field
from pathlib import Path

from coordinator.consensus.certificate import Certificate, decode_certificate
from coordinator.consensus.epochs import boundary_height
from coordinator.consensus.errors import DecodeError
from coordinator.consensus.header import Header, decode_header
from coordinator.ledger.errors import StoreCorrupt, StoreError
from coordinator.ledger.formats.block import Block
from coordinator.ledger.formats.history import Frontier, HistoryTree, peak_places
from coordinator.ledger.formats.meter_batch import MeterBatch
from coordinator.ledger.formats.receipt import Receipt
from coordinator.ledger.machine.boundary import Boundary, decode_boundary
from coordinator.ledger.machine.genesis import Format2Genesis, Genesis, decode_genesis, start
from coordinator.ledger.machine.registry import CURRENT, committee
from coordinator.ledger.machine.state import Applied, LedgerState, Machine
from coordinator.ledger.storage.database import (
    REMEDY,
    create_database,
    first_height,
    is_format_2,
    missing_history,
    open_database,
    snapshot_height,
    transaction,
    translate_errors,
)
from coordinator.ledger.storage.files import ClosableFile, sync_folder
from coordinator.ledger.storage.reading_store import StoredReadings
from coordinator.ledger.storage.state_pages import StatePages

_HEADERS_MAX = 1024
TOO_OLD = "or it is too old"
"""Marks the answer of a ledger that lacks old blocks. Clients look for these words."""


@dataclass(frozen=True, slots=True)
class Finalized:
    """A finalized block and its results. `certificate` is None if a later block's certificate made this block final.

    `batches` has the block's batches of meter readings, keyed by the index of their transaction in the block.
    """

    block: Block
    applied: Applied
    certificate: Certificate | None
    batches: Mapping[int, MeterBatch] = field(default_factory=dict)


class Store(ClosableFile):
    """An open ledger file. Only one process may write to it."""

    def __init__(self, path: Path, connection: sqlite3.Connection, genesis: Genesis, state: LedgerState) -> None:
        self.path = path
        self.genesis = genesis
        self.state = state
        self.readings = StoredReadings(connection)
        self._connection = connection
        self._pages = StatePages(path.parent, ())
        self.own_write: Callable[[], AbstractContextManager[None]] = nullcontext
        """Surrounds each change of the file. A node thus tells its own changes from those of other programs."""

    @classmethod
    def create(cls, path: Path, genesis: Genesis, machine: Machine, *, dated: Collection[bytes] = ()) -> Store:
        """Create a ledger that has only its genesis block. `dated` is as in `open`. Raises GenesisError, StoreError."""
        if path.exists():
            raise StoreError(f"{path}: there is a file already; open it, or choose another place")
        state, unfinished = start(genesis, machine), path.with_name(path.name + ".new")
        unfinished.unlink(missing_ok=True)
        with cls(unfinished, create_database(unfinished), genesis, state) as store, store._writing():
            store._connection.execute("INSERT INTO meta VALUES ('genesis', ?)", (genesis.encoded,))
            store._insert_block(Block(state.header, b""))
            store._insert_nodes(Frontier(), state.header)
            store._connection.executemany("INSERT INTO state VALUES (?, ?)", state.tree.items())
        unfinished.replace(path)
        sync_folder(path)
        store = cls(path, open_database(path), genesis, state)
        store._pages = StatePages(path.parent, dated)
        return store

    @classmethod
    def open(cls, path: Path, *, read_only: bool = False, dated: Collection[bytes] = ()) -> Store:
        """Open a ledger. Raises StoreError, or StoreCorrupt with the name of the table that is inconsistent.

        With `read_only`, the store reads a fixed snapshot, even if a node keeps writing to the file. Entries of the
        state whose keys begin with one of `dated` stay on disk until somebody reads them.
        """
        connection = open_database(path, read_only=read_only)
        try:
            with translate_errors(path):
                if read_only:
                    connection.execute("BEGIN")
                genesis, pages = read_genesis(connection), StatePages(path.parent, dated)
                store = cls(path, connection, genesis, _load_state(connection, genesis.secret, pages))
                store._pages = pages
                return store
        except DecodeError as error:
            connection.close()
            raise StoreCorrupt(f"{path}: table meta, genesis: {error}; {REMEDY}") from error
        except StoreError:
            connection.close()
            raise

    def close(self) -> None:
        """Close the file."""
        self._connection.close()

    @contextmanager
    def _writing(self) -> Iterator[None]:
        with self.own_write(), translate_errors(self.path), transaction(self._connection):
            yield

    def commit(self, finalized: Sequence[Finalized]) -> None:
        """Add finalized blocks in order, all or none. They are durable when this returns.

        The last of these blocks must have a certificate, which also finalizes the blocks before it. The last block of
        an epoch must have its own certificate too.
        """
        if not finalized:
            return
        assert finalized[-1].certificate is not None, "the last block of a commit has its own certificate"
        state = self.state
        with self._writing():
            for entry in finalized:
                self._insert(state, entry)
                state = entry.applied.state
            self._write_state(state, finalized)
        self.state = state

    def _insert(self, parent: LedgerState, entry: Finalized) -> None:
        header, execute = entry.block.header, self._connection.execute
        assert header.parent_digest == parent.header.digest, "blocks are committed in order"
        assert entry.applied.state.header == header, "the state is not the one after this block"
        self._insert_block(entry.block)
        rows = ((header.height, receipt.place, receipt.encode()) for receipt in entry.applied.receipts)
        self._connection.executemany("INSERT INTO receipts VALUES (?, ?, ?)", rows)
        self._insert_nodes(parent.history, header)
        certificate = entry.certificate
        if certificate is not None:
            assert certificate.digest == header.digest, "the certificate belongs to another block"
            execute("INSERT INTO certificates VALUES (?, ?)", (header.height, certificate.encode()))
        if header.height == boundary_height(header.epoch, self.genesis.epoch_length):
            assert certificate is not None, "the last block of an epoch has its own certificate"
            keys = committee(entry.applied.state.view, CURRENT).public_keys
            boundary = Boundary(header, certificate, keys)
            execute("INSERT INTO boundaries VALUES (?, ?)", (header.epoch, boundary.encode()))
        for place, batch in entry.batches.items():
            self.readings.add(header.height, place, batch)

    def _insert_block(self, block: Block) -> None:
        header = block.header
        row = (header.height, header.digest, header.payload_digest, header.encode(), block.payload)
        self._connection.execute("INSERT INTO blocks VALUES (?, ?, ?, ?, ?)", row)

    def _insert_nodes(self, history: Frontier, header: Header) -> None:
        _, nodes = history.grown(header.digest)
        self._connection.executemany("INSERT INTO history_nodes VALUES (?, ?, ?)", nodes)

    def _write_state(self, state: LedgerState, finalized: Sequence[Finalized]) -> None:
        touched = dict.fromkeys(key for entry in finalized for key in entry.applied.touched)
        after = [(key, state.tree.get(key)) for key in touched]
        self._connection.executemany(
            "INSERT INTO state VALUES (?, ?) ON CONFLICT (key) DO UPDATE SET value = excluded.value",
            ((key, value) for key, value in after if value is not None),
        )
        gone = ((key,) for key, value in after if value is None)
        self._connection.executemany("DELETE FROM state WHERE key = ?", gone)
        self._pages.written(state.tree, touched)

    @property
    def snapshot_height(self) -> int:
        """The height of the snapshot with which this ledger began, or 0 if it began with genesis."""
        with translate_errors(self.path):
            return snapshot_height(self._connection)

    @property
    def first_height(self) -> int:
        """The height of the oldest block after genesis. A snapshot lacks the blocks before it."""
        with translate_errors(self.path):
            return first_height(self._connection)

    @property
    def missing_history(self) -> str:
        """The answer to a question about blocks before `first_height`. It is empty if the ledger has all blocks."""
        with translate_errors(self.path):
            return missing_history(self._connection)

    def explain_absence(self, problem: str) -> str:
        """Return the message for something that was not found. It may be in a block that this ledger lacks."""
        return f"{problem}; {TOO_OLD}: {missing}" if (missing := self.missing_history) else problem

    @property
    def oldest_readings_height(self) -> int | None:
        """The height of the oldest block whose readings are stored, or None."""
        with translate_errors(self.path):
            oldest: int | None = self._connection.execute("SELECT min(height) FROM reading_batches").fetchone()[0]
        return oldest

    def payload(self, digest: bytes) -> bytes | None:
        """Return the payload with this digest from a finalized block, or None."""
        return self._one("SELECT payload FROM blocks WHERE payload_digest = ? LIMIT 1", digest)

    def block(self, height: int) -> Block | None:
        """Return the finalized block of a height, or None. Height 0 is genesis, whose payload is empty."""
        with translate_errors(self.path):
            row = self._connection.execute("SELECT header, payload FROM blocks WHERE height = ?", (height,)).fetchone()
        return None if row is None else Block(decode_header(row[0]), row[1])

    def headers(self, first: int, count: int) -> tuple[Header, ...]:
        """Return up to `count` finalized headers (at most 1,024), starting at height `first`. Reads no payloads."""
        query = "SELECT header FROM blocks WHERE height >= ? ORDER BY height LIMIT ?"
        with translate_errors(self.path):
            rows = self._connection.execute(query, (first, max(0, min(count, _HEADERS_MAX))))
            return tuple(decode_header(row) for (row,) in rows)

    def header_by_digest(self, digest: bytes) -> Header | None:
        """Return the finalized header with this digest, or None."""
        found = self._one("SELECT header FROM blocks WHERE digest = ?", digest)
        return None if found is None else decode_header(found)

    def certificate(self, height: int) -> Certificate | None:
        """Return a block's own certificate, or None if a later block's certificate made it final."""
        found = self._one("SELECT certificate FROM certificates WHERE height = ?", height)
        return None if found is None else decode_certificate(found)

    def certified_from(self, height: int) -> int | None:
        """Return the height of the next block with its own certificate, or None. The search starts at `height`."""
        with translate_errors(self.path):
            row = self._connection.execute("SELECT min(height) FROM certificates WHERE height >= ?", (height,))
            found: int | None = row.fetchone()[0]
        return found

    def boundaries(self) -> tuple[Boundary, ...]:
        """Return the last header of each past epoch, with its certificate and the keys of the next validators."""
        with translate_errors(self.path):
            rows = self._connection.execute("SELECT boundary FROM boundaries ORDER BY epoch")
            return tuple(decode_boundary(row) for (row,) in rows)

    def boundary(self, epoch: int) -> Boundary | None:
        """Return the entry of `boundaries` for an epoch, or None if the epoch is not over."""
        found = self._one("SELECT boundary FROM boundaries WHERE epoch = ?", epoch)
        return None if found is None else decode_boundary(found)

    def receipts(self, height: int) -> tuple[Receipt, ...]:
        """Return the receipts of a block, in order."""
        with translate_errors(self.path):
            rows = self._connection.execute("SELECT receipt FROM receipts WHERE height = ? ORDER BY place", (height,))
            return tuple(Receipt.decode(row) for (row,) in rows)

    def receipts_with(self, part: bytes) -> tuple[Receipt, ...]:
        """Return the receipts that contain these bytes, such as a transaction's digest. This reads all receipts."""
        query = "SELECT receipt FROM receipts WHERE instr(receipt, ?) ORDER BY height, place"
        with translate_errors(self.path):
            return tuple(Receipt.decode(row) for (row,) in self._connection.execute(query, (part,)))

    @property
    def history(self) -> HistoryTree:
        """The Merkle tree over all headers, for proofs."""
        return HistoryTree(self.state.history.size, node_reader(self._connection))

    def prune_readings(self, late_limit_s: int) -> int:
        """Delete the readings of blocks that are over `late_limit_s` seconds old, and return how many were deleted.

        Nobody can correct these readings any more.
        """
        end_ms = self.state.header.time_ms - late_limit_s * 1000
        with self._writing():
            oldest = self.oldest_readings_height
            if oldest is None:
                return 0
            # Blocks before the oldest batch have no readings. Skip them, because decoding headers is slow.
            query = "SELECT height, header FROM blocks WHERE height >= ? ORDER BY height"
            rows = self._connection.execute(query, (oldest,))
            first_kept = next((height for height, row in rows if decode_header(row).time_ms >= end_ms), 0)
            return self.readings.prune(first_kept)

    def _one(self, query: str, argument: bytes | int) -> bytes | None:
        with translate_errors(self.path):
            row = self._connection.execute(query, (argument,)).fetchone()
        return None if row is None else bytes(row[0])


def node_reader(connection: sqlite3.Connection) -> Callable[[int, int], bytes]:
    """Return a function that reads a hash of the history tree, given its level and its index in that level.

    The function raises StoreCorrupt if the hash is missing.
    """

    def node(level: int, place: int) -> bytes:
        row = connection.execute("SELECT hash FROM history_nodes WHERE level = ? AND place = ?", (level, place))
        found = row.fetchone()
        if found is None:
            raise StoreCorrupt(f"table history_nodes: the hash at level {level}, place {place} is missing; {REMEDY}")
        return bytes(found[0])

    return node


def read_genesis(connection: sqlite3.Connection) -> Genesis:
    """Return the genesis document of a ledger file. Raises StoreCorrupt or DecodeError."""
    row = connection.execute("SELECT value FROM meta WHERE name = 'genesis'").fetchone()
    if row is None:
        raise StoreCorrupt(f"table meta, genesis: missing; {REMEDY}")
    return Format2Genesis.decode(row[0]) if is_format_2(connection) else decode_genesis(row[0])


def _load_state(connection: sqlite3.Connection, secret: bytes, pages: StatePages) -> LedgerState:
    """Return the state after the last block, checked against the header of that block."""
    row = connection.execute("SELECT header FROM blocks ORDER BY height DESC LIMIT 1").fetchone()
    if row is None:
        raise StoreCorrupt(f"table blocks: there is no block, not even genesis; {REMEDY}")
    try:
        header = decode_header(row[0])
    except DecodeError as error:
        raise StoreCorrupt(f"table blocks: the header of the last block is damaged ({error}); {REMEDY}") from None
    tree = pages.read_tree(connection.execute("SELECT key, value FROM state ORDER BY key"), secret)
    if tree.root != header.state_root:
        raise StoreCorrupt(f"table state: it is not the state after the last block (height {header.height}); {REMEDY}")
    node = node_reader(connection)
    before = Frontier(header.height, tuple(node(*place) for place in peak_places(header.height)))
    if before.root != header.history_root:
        raise StoreCorrupt(f"table history_nodes: it does not match the last block (height {header.height}); {REMEDY}")
    return LedgerState(header, tree, before.append(header.digest))
