"""Finds and reads the ledgers in the folder of a run or of a node.

A run must have a copy of every chain, from genesis on. Among several copies, one with the latest state is read.
The folder of a node may lack some regions, and the hubs of a tree that are not their own.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import AbstractContextManager, closing, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from sqlite3 import Connection
from typing import Any

from coordinator.consensus.errors import DecodeError
from coordinator.consensus.header import decode_header
from coordinator.escrow.chain.handlers import ESCROW_GROUP
from coordinator.interval.chain import hub_books, region
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region.feeder_books import PARENT
from coordinator.interval.statements.grids import FOREVER_S
from coordinator.ledger.errors import StoreError
from coordinator.ledger.formats.state_tree import StateTree, tree_of
from coordinator.ledger.machine.genesis import Format2Genesis, Genesis
from coordinator.ledger.machine.view import View
from coordinator.ledger.storage.database import (
    first_height,
    is_format_2,
    missing_history,
    open_database,
    snapshot,
    translate_errors,
)
from coordinator.ledger.storage.store import read_genesis
from coordinator.migration.state import TranslatedState
from coordinator.node.cross_chain.paying import hub_of
from coordinator.node.setup.home import GRID, LATER_TERMS, Home
from gridaccord.audit.errors import RunError
from gridaccord_base.grouping import grouped

CONSORTIUM, LEDGER = "consortium", "ledger.sqlite"
PARTS = "part-runs"
"""A run with `part_days` has no ledgers itself. This subfolder has an ordinary run for each part, under its number."""


@contextmanager
def reading(ledger: Path) -> Iterator[Connection]:
    """Open a ledger and read it as it is now, even if a node writes to it meanwhile."""
    with closing(open_database(ledger, read_only=True)) as connection, translate_errors(ledger), snapshot(connection):
        yield connection


@dataclass(frozen=True, slots=True)
class ChainFile:
    """A chain's ledger file. `height` is the height of its last block."""

    name: str
    path: Path
    genesis: Genesis
    height: int
    is_whole: bool = True
    """False if the file lacked old blocks when it was opened."""

    @property
    def is_format_2(self) -> bool:
        """True for a chain of the first release. Its blocks can be read, but not executed."""
        return isinstance(self.genesis, Format2Genesis)

    @property
    def parent(self) -> str:
        """The region in which this chain's region bids, or an empty string."""
        modules: Any = self.genesis.content["modules"] if has_module(self, region.NAME) else {}
        return str(modules.get(region.NAME, {}).get(PARENT, {}).get("name", ""))

    def reading(self) -> AbstractContextManager[Connection]:
        """Open the file and read it as it is now, even if a node writes to it meanwhile."""
        return reading(self.path)

    @property
    def organization(self) -> str:
        """The name of the node's folder in which this copy lies."""
        return self.path.absolute().parents[2].resolve().name

    def state_root(self) -> bytes:
        """Return the root of the last state. Any transaction changes it."""
        with self.reading() as connection:
            row = connection.execute("SELECT header FROM blocks WHERE height = ?", (self.height,)).fetchone()
        with suppress(DecodeError):  # The audit reports a damaged header.
            return decode_header(row[0]).state_root
        return b""

    def check_whole(self) -> None:
        """Raise RunError if the ledger lacks old blocks. A sum over its blocks would be partial."""
        with self.reading() as connection:
            if missing := missing_history(connection):
                raise RunError(f"{self.path}: this command needs all blocks, but {missing}")

    def kept_from_ms(self) -> int:
        """Return the time of the oldest block if the ledger lacks earlier ones, or else 0."""
        with self.reading() as connection:
            if (first := first_height(connection)) == 1:
                return 0
            (header,) = connection.execute("SELECT header FROM blocks WHERE height = ?", (first,)).fetchone()
        return decode_header(header).time_ms

    def view(self) -> View:
        """Return the state after the last block, without verification."""
        return read_ledger(self.path)


def read_ledger(path: Path) -> View:
    """Return the unverified state after a ledger's last block. A node may write to the ledger meanwhile."""
    with reading(path) as connection:
        return read_view(connection)


class _StoredState(StateTree):
    """The state in a ledger file. It reads an entry only when somebody asks for it."""

    __slots__ = ("_connection",)

    def __init__(self, connection: Connection) -> None:
        super().__init__()
        self._connection = connection

    def get(self, key: bytes) -> bytes | None:
        row = self._connection.execute("SELECT value FROM state WHERE key = ?", (key,)).fetchone()
        return None if row is None else bytes(row[0])

    def items(self, prefix: bytes = b"", after: bytes | None = None) -> Iterator[tuple[bytes, bytes]]:
        """Yield the entries whose key starts with a prefix, sorted by key. Start after the key `after`, if given."""
        first = prefix if after is None else after + b"\0"
        for key, value in self._connection.execute(
            "SELECT key, value FROM state WHERE key >= ? ORDER BY key", (first,)
        ):
            if not key.startswith(prefix):
                return
            yield key, value


@contextmanager
def open_view(path: Path) -> Iterator[View]:
    """Open a ledger's latest state to read a few entries. This is fast even for a large ledger."""
    with reading(path) as connection:
        yield stored_view(connection)


def stored_view(connection: Connection) -> View:
    """Return a view that reads the entries of an open ledger as they are needed."""
    return _view(_StoredState(connection), connection)


def _view(stored: StateTree, connection: Connection) -> View:
    return View(TranslatedState(stored) if is_format_2(connection) else stored)


def is_region(path: Path) -> bool:
    """Return whether a ledger file belongs to a region."""
    with open_view(path) as view:
        return any(view.items(region.INTERVAL_REGION.prefix))


def region_ledgers(home: Home) -> list[Path]:
    """Return the ledger files of the regions that a node validates."""
    files = [home.chain_folder(chain.name) / LEDGER for chain in home.settings.chains]
    return [file for file in files if file.exists() and is_region(file)]


def node_views(home: Path) -> dict[str, View]:
    """Return the latest state of each chain that has a ledger in a node's folder."""
    return {path.parent.name: read_ledger(path) for path in sorted(home.glob(f"chains/*/{LEDGER}"))}


def latest_grid_file(home: Home, name: str) -> Path:
    """Return the grid file of one of a node's regions, under the latest terms to which a quorum has agreed."""
    # This module loads SciPy, which most commands of operators do not need.
    from coordinator.node.setup.interval_files import files_of_region, grid_file

    folder = home.chain_folder(name)
    if not (folder / LATER_TERMS).exists():
        return folder / GRID
    with open_view(home.chain_folder(hub_of(home).name) / LEDGER) as hub, open_view(folder / LEDGER) as own:
        return grid_file(folder, own, files_of_region(hub, name, own, FOREVER_S))


def scores_of(home: Home, owner: str) -> dict[str, int]:
    """Return an owner's score in each region of this node. Regions that never billed the owner are left out."""
    found = {}
    for file in region_ledgers(home):
        with open_view(file) as view:
            scores = region.RegionIntervals.of(view).scores
            if scores.knows(owner):
                found[file.parent.name] = scores.score(owner)
    return found


def read_view(connection: Connection) -> View:
    """Return the state after the last block. The caller must have opened a database transaction."""
    return _view(tree_of(connection.execute("SELECT key, value FROM state")), connection)


def organizations(run: Path) -> tuple[str, ...]:
    """Return the names of the organizations with ledgers in a run. Raises RunError if there are none."""
    if is_home(run):
        return (run.resolve().name,)
    check_one_piece(run)
    found = {home.parents[2].name for home in (run / CONSORTIUM).glob(f"*/chains/*/{LEDGER}")}
    if not found:
        wanted = f"{CONSORTIUM}/<organization>/chains/<chain>/{LEDGER}"
        raise RunError(f"{run}: found no {wanted}; give the folder of a run or of a node")
    return tuple(sorted(found))


def check_one_piece(run: Path) -> None:
    """Raise RunError for the folder of a run in parts."""
    if any((run / PARTS).glob(f"*/{CONSORTIUM}")):
        problem = "this run has `part_days`, so each part has its own ledgers"
        remedy = f"give a part, such as {run / PARTS / '0'}; `gridaccord report` verifies all parts and their seams"
        raise RunError(f"{run}: {problem}; {remedy}")


def is_home(run: Path) -> bool:
    """Return True for the folder of a node, and False for that of a run."""
    return (run / "chains").is_dir()


def chains_folder(run: Path, organization: str) -> Path:
    """Return the folder with an organization's chains."""
    return run / "chains" if is_home(run) else run / CONSORTIUM / organization / "chains"


def chain_files(run: Path, organization: str) -> dict[str, ChainFile]:
    """Return an organization's chains by name. Raises RunError if a ledger cannot be read."""
    paths = sorted(chains_folder(run, organization).glob(f"*/{LEDGER}"))
    return {chain.name: chain for chain in map(chain_file, paths)}


def chain_file(path: Path) -> ChainFile:
    """Return a ledger file. Raises RunError if it cannot be read."""
    try:
        with closing(open_database(path, read_only=True)) as connection:
            genesis = read_genesis(connection)
            (height,) = connection.execute("SELECT max(height) FROM blocks").fetchone()
            is_whole = first_height(connection) == 1
    except (StoreError, DecodeError) as error:
        raise RunError(f"{path}: {error}") from None
    return ChainFile(path.parent.name, path, genesis, height, is_whole)


@dataclass(frozen=True, slots=True)
class CompleteChains:
    """One copy of each chain. `organization` has that of the hub. Regions are in the order in which hubs list them.

    In the folder of a node, `hub` is the highest hub that the node has, and may be a group.
    """

    organization: str
    hub: ChainFile
    regions: tuple[ChainFile, ...]
    groups: tuple[ChainFile, ...] = ()
    """The chains of the groups, if the regions form a tree."""
    feeders: tuple[ChainFile, ...] = ()
    """The regions that bid in a parent, each after that parent."""

    @property
    def height(self) -> int:
        """The number of blocks of all chains together."""
        return sum(chain.height for chain in (self.hub, *self.groups, *self.regions, *self.feeders))

    def outcome(self) -> list[bytes]:
        """Return the root of each chain's last state. Any transaction changes it."""
        return [chain.state_root() for chain in (self.hub, *self.groups, *self.regions, *self.feeders)]


def copies_of_chains(run: Path) -> dict[str, list[ChainFile]]:
    """Return the readable copies of each chain. Raises RunError if one has none.

    The copies of the organizations with the most chains come first.
    """
    copies: dict[str, list[ChainFile]] = {}
    errors: dict[str, RunError] = {}
    ledgers = ([*chains_folder(run, organization).glob(f"*/{LEDGER}")] for organization in organizations(run))
    for paths in sorted(ledgers, key=len, reverse=True):
        for path in paths:
            try:
                copy = chain_file(path)
            except RunError as error:
                errors.setdefault(path.parent.name, error)
            else:
                copies.setdefault(copy.name, []).append(copy)
    if unreadable := errors.keys() - copies.keys():
        raise errors[min(unreadable)]
    return dict(sorted(copies.items()))


def complete_chains(run: Path) -> CompleteChains:
    """Return the first copy of each chain that has reached the same state as the copy with the most blocks.

    Raises RunError if a chain is missing. The folder of a node needs only one region and its hub.
    """
    chains = {name: _latest(copies) for name, copies in copies_of_chains(run).items()}
    try:
        return _complete(chains, may_lack_chains=is_home(run))
    except RunError as error:
        if not is_home(run):
            raise RunError(f"{run}: {error}; add the missing ledgers") from None
        raise RunError(
            f"{run}: this command needs a node with a region and its hub ({error});"
            " on other nodes, use `gridaccord bills`, `gridaccord trace` and `gridaccord audit`"
        ) from None


def _latest(copies: list[ChainFile]) -> ChainFile:
    longest = max(copies, key=lambda copy: copy.height)
    return next(copy for copy in copies if copy is longest or copy.state_root() == longest.state_root())


def _complete(chains: dict[str, ChainFile], *, may_lack_chains: bool) -> CompleteChains:
    hubs = [chain for chain in chains.values() if has_module(chain, hub_books.NAME)]
    members = dict(pair for hub in hubs for pair in _members(HubIntervals.of(hub.view())))
    highest = [hub for hub in hubs if not has_module(hub, ESCROW_GROUP.name)]
    highest += (hub for hub in hubs if may_lack_chains and hub.name not in members)
    if not highest:
        raise RunError("it has no ledger of the hub")
    regions = {name: chains[name] for name in members if name in chains and has_module(chains[name], region.NAME)}
    for name, is_group in () if may_lack_chains and regions else members.items():
        if is_group and name not in chains:
            raise RunError(f"it has no ledger of the group {name}")
        if not is_group and name not in regions:
            raise RunError(f"it has no ledger of region {name}, which only the region's validators get")
    groups = tuple(hub for hub in hubs if hub is not highest[0])
    return CompleteChains(highest[0].organization, highest[0], tuple(regions.values()), groups, feeders_among(chains))


def feeders_among(chains: dict[str, ChainFile]) -> tuple[ChainFile, ...]:
    """Return the chains of the regions that bid in a parent, each after that parent."""
    below = grouped((chain.parent, chain) for chain in chains.values() if chain.parent)
    names = {chain.name for feeders in below.values() for chain in feeders}
    feeders = [chain for parent, own in below.items() if parent not in names for chain in own]
    for feeder in feeders:
        feeders += below.get(feeder.name, ())
    return tuple(feeders)


def _members(hub: HubIntervals) -> list[tuple[str, bool]]:
    """Return the name of each member of a hub, and whether it is a group."""
    return [(name, hub.member(number).levels > 0) for number, name in enumerate(hub.parameters.regions)]


def region_files(run: Path) -> tuple[ChainFile, ...]:
    """Return the regions of a run, or those that a node validates. Raises RunError."""
    if not is_home(run):
        chains = complete_chains(run)
        return *chains.regions, *chains.feeders
    return tuple(chain for chain in chain_files(run, "").values() if has_module(chain, region.NAME))


def has_module(chain: ChainFile, module: str) -> bool:
    """Return whether a chain has a ledger module."""
    modules = chain.genesis.content.get("modules")
    return isinstance(modules, dict) and module in modules
