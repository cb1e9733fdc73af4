"""Finds the ledgers in the folder of a node or a run, and opens them briefly while a node writes to them.

A reader that kept a ledger open would let the node's write-ahead log grow without limit. Each request therefore opens
the file again, and only decoded data stays in memory. Only one thread may use these classes.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from sqlite3 import Connection

from coordinator.consensus.header import Header, decode_header
from coordinator.escrow.chain.handlers import ESCROW_GROUP
from coordinator.interval.chain import hub_books, region
from coordinator.ledger.errors import StoreCorrupt
from coordinator.ledger.formats.history import Frontier, peak_places
from coordinator.ledger.formats.state_tree import StateTree
from coordinator.ledger.machine.boundary import Boundary, decode_boundary
from coordinator.ledger.machine.state import LedgerState
from coordinator.ledger.storage.database import MIGRATE, REMEDY
from coordinator.ledger.storage.store import Store, node_reader
from coordinator.node.setup.home import Home
from gridaccord.audit.errors import RunError
from gridaccord.audit.run_ledgers import CONSORTIUM, LEDGER, chain_file, check_one_piece, reading, stored_view
from gridaccord.retail.invoices.ledger import ELSEWHERE, is_invoice_folder, ledger_path, supplier_of
from gridaccord.runs.run_folder import RunFolder

Json = dict[str, object]
_SEARCH_EVERY_S = 5.0


class OpenLedger(Store):
    """A ledger as of its last block. It reads entries of the state from the file, so it cannot prove them."""

    def __init__(self, chain: Chain, connection: Connection, changes: tuple[Boundary, ...], header: Header) -> None:
        node = node_reader(connection)
        history = Frontier(header.height + 1, tuple(node(*place) for place in peak_places(header.height + 1)))
        state = LedgerState(header, stored_view(connection).tree, history)
        super().__init__(chain.path, connection, chain.genesis, state)
        self.connection, self._changes = connection, changes

    def boundaries(self) -> tuple[Boundary, ...]:
        """Return only the ends of epochs at which the validators changed. Proofs need no others."""
        return self._changes


class Chain:
    """A chain, and the file from which it is read now."""

    def __init__(self, path: Path) -> None:
        file = chain_file(path)
        if file.is_format_2:
            raise RunError(f"{path}: {MIGRATE}")
        self.path, self.name, self.genesis = path, file.name, file.genesis
        self.is_hub, self.is_region = map(file.genesis.has_module, (hub_books.NAME, region.NAME))
        self.is_group = file.genesis.has_module(ESCROW_GROUP.name)
        self._changes: dict[int, Boundary] = {}
        self._epochs = 0
        self._rows: dict[bytes, bytes] = {}
        self._tree = StateTree(secret=file.genesis.secret)

    @contextmanager
    def opened(self) -> Iterator[OpenLedger]:
        """Open the ledger. This is fast even for a large one."""
        with reading(self.path) as connection:
            query = "SELECT epoch, boundary FROM boundaries WHERE epoch >= ? ORDER BY epoch"
            for epoch, row in connection.execute(query, (self._epochs,)):
                boundary, self._epochs = decode_boundary(row), epoch + 1
                if boundary.header.validators_root != boundary.header.next_validators_root:
                    self._changes[epoch] = boundary
            (last,) = connection.execute("SELECT header FROM blocks ORDER BY height DESC LIMIT 1").fetchone()
            yield OpenLedger(self, connection, tuple(self._changes.values()), decode_header(last))

    def provable_state(self, ledger: OpenLedger) -> LedgerState:
        """Return the last state with its Merkle tree. Only entries that changed since the last call are hashed."""
        header = ledger.state.header
        if self._tree.root != header.state_root:
            rows, tree = dict(ledger.connection.execute("SELECT key, value FROM state")), self._tree
            for key in self._rows.keys() - rows.keys():
                tree = tree.delete(key)
            for key, value in rows.items() - self._rows.items():
                tree = tree.set(key, value)
            if tree.root != header.state_root:
                raise StoreCorrupt(f"{self.path}: table state does not match the last block; {REMEDY}")
            self._rows, self._tree = rows, tree
        return LedgerState(header, self._tree, ledger.state.history)


class Folder:
    """The folder of a node, of a run, or of `gridaccord invoice`. The ledgers of a run may appear later."""

    def __init__(self, path: Path) -> None:
        """Raises RunError."""
        self._supplier: tuple[Path, bytes, str] | None = None
        if is_invoice_folder(path):
            if not (ledger := ledger_path(path)).exists():
                raise RunError(f"{path}: there are no invoices yet; run `gridaccord invoice` first")
            self._supplier, path = (path, chain_file(ledger).genesis.chain_id, supplier_of(path)), ledger.parents[2]
        check_one_piece(path)
        self.path, self.is_node = path, (path / "node.yaml").is_file() or (path / "chains").is_dir()
        self.run = RunFolder(path) if (path / "manifest.json").is_file() else None
        if not (self.is_node or self.run or (path / CONSORTIUM).is_dir()):
            raise RunError(
                f"{path}: there is no node.yaml, manifest.json or tariffs.yaml; give the folder of a node or a run, or"
                " that of your invoices"
            )
        self._chains: dict[bytes, Chain] = {}
        self._searched_s = 0.0
        self.chains()

    @property
    def needs_no_node(self) -> bool:
        """True if the commands of a folder of invoices run its only validator themselves."""
        is_own = self._supplier is not None and not (self._supplier[0] / ELSEWHERE).exists()
        return is_own and not Home(self.path).settings.peers

    def of_supplier(self, chain: Chain, supplier: str) -> Path | None:
        """Return the folder of invoices, if it is this supplier's. Another supplier may use the same customer ids."""
        is_own = self._supplier and self._supplier[1:] == (chain.genesis.chain_id, supplier)
        return self._supplier[0] if self._supplier and is_own else None

    def homes(self) -> list[Path]:
        """Return the folders of the nodes."""
        return [self.path] if self.is_node else sorted(one.parent for one in self.path.glob(f"{CONSORTIUM}/*/chains"))

    def chains(self) -> list[Chain]:
        """Return the chains. If several nodes of a run have a chain, the longest copy is read."""
        if not self._chains or time.monotonic() > self._searched_s + _SEARCH_EVERY_S:
            copies = [(*_extent(path), path) for home in self.homes() for path in home.glob(f"chains/*/{LEDGER}")]
            longest = {first: path for _, first, path in sorted(copies)}
            self._chains = {first: self._chains.get(first) or Chain(path) for first, path in longest.items()}
            for first, path in longest.items():
                self._chains[first].path = path
            self._searched_s = time.monotonic()
        return sorted(self._chains.values(), key=lambda chain: (not chain.is_hub, chain.is_group, chain.name))


def _extent(path: Path) -> tuple[int, bytes]:
    """Return a ledger's height, and the digest of its genesis block."""
    with reading(path) as connection:
        query = "SELECT (SELECT max(height) FROM blocks), digest FROM blocks WHERE height = 0"
        height, first = connection.execute(query).fetchone()
    return height, first
