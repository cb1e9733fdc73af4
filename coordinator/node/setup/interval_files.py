"""Reads the grid files in a node's folder, and checks them against the ledgers.

chains/<hub>/interconnection.json      tie-lines, links and boundary buses: public, the same for all
chains/<hub>/equivalents/<number>.bin  each region's boundary equivalent: public, as the regions publish it
chains/<hub>/groups.json               in a tree, each group's members, and all equivalents in place of those files
chains/<region>/grid.json              the region's own grid: only for its validators
chains/<region>/region.secret          disguises the region's buses and offers in messages: only for its validators
chains/<chain>/terms/<digest>/         the same grid files under later terms; the region's secret stays
chains/<hub>/terms/<digest>/private.bin  a hash over the regions' private parts, so that these change the digest too
"""

from __future__ import annotations

import hashlib
import stat
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, ClassVar
from weakref import WeakValueDictionary

from coordinator.interval.chain import hub_books, region
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.hub_ties import first_tie_rules
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.validator.hub_party import HubKnowledge
from coordinator.interval.validator.region_party import RegionKnowledge
from coordinator.ledger.machine.file_digests import bound_digests
from coordinator.ledger.machine.genesis import Genesis
from coordinator.ledger.machine.registry import parameter
from coordinator.ledger.machine.view import View
from coordinator.ledger.storage.files import is_private
from coordinator.market.coupling.interval_state import PublicationWindow
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.coupling.region import RegionAgent
from coordinator.market.errors import ProtocolError
from coordinator.market.offers import MarketRules
from coordinator.market.tree.public import PublicTree
from coordinator.node.setup.bound_files import PRIVATE_DIGEST, FileChanged, checked_files, stored_file
from coordinator.node.setup.home import EQUIVALENTS, GRID, GROUPS, INTERCONNECTION, LATER_TERMS, SECRET
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.json_text import json_text
from gridaccord_base.stamps import Format, FormatError
from topology.errors import GridError
from topology.region_files import check_same_cut, encode_interconnection, read_interconnection, read_region
from topology.regions import RegionGrid, cut_network

SECRET_BYTES = 32
FIRST_TERMS = "first_terms"
"""A parameter in the genesis of a region that joins later: the digest of the grid files with which it begins."""
_GROUPS_FORMAT = Format("groups", 2)
"""Format 2 also has the equivalents of the regions. A file for each would fill the folders of a large tree."""


def has_intervals(genesis: Genesis) -> bool:
    """Return whether a chain takes part in market intervals."""
    modules = genesis.content.get("modules")
    return isinstance(modules, dict) and (hub_books.NAME in modules or region.NAME in modules)


def read_public(hub: Path, topology: bytes) -> PublicNetwork:
    """Read the public part of the grid from the hub's folder. Raises ConfigurationError."""
    public = _public_in(hub)
    if public.topology_id != topology:
        expected = topology.hex()[:16]
        raise FileChanged(
            f"{hub}: the grid files in {EQUIVALENTS}/ have topology id {public.topology_id.hex()[:16]},"
            f" but the genesis file expects {expected}; copy the files again"
        )
    return public


def _public_in(folder: Path) -> PublicNetwork:
    try:
        interconnection = read_interconnection(folder / INTERCONNECTION)
        if (folder / GROUPS).exists() and not (folder / EQUIVALENTS).exists():
            with _groups_in(folder) as content:
                return PublicNetwork(interconnection, [*map(bytes.fromhex, content["regions"])])
        count = interconnection.region_count
        equivalents = [(folder / EQUIVALENTS / f"{number}.bin").read_bytes() for number in range(count)]
        return PublicNetwork(interconnection, equivalents)
    except (GridError, ProtocolError, OSError) as error:
        place = folder / EQUIVALENTS if isinstance(error, ProtocolError) else folder
        raise ConfigurationError(f"{place}: {error}; copy the consortium's topology files there") from None


def files_digest(public: PublicNetwork, private_digest: bytes = b"") -> bytes:
    """Return the digest by which terms name their grid files."""
    return hashlib.sha256(public.topology_id + encode_interconnection(public.interconnection) + private_digest).digest()


def terms_folder(chain: Path, files: bytes) -> Path:
    """Return the place of a chain's grid files under some terms. An empty digest stands for those of genesis."""
    return chain / LATER_TERMS / files.hex()[:16] if files else chain


def kept_parts(home: Path, files: bytes) -> Path:
    """Return the folder in which a member keeps the parts that gave some terms."""
    return home / "founding" / files.hex()[:16]


def missing_terms(files: bytes) -> str:
    """Return the remedy for a node that lacks the grid files of some terms."""
    return f"run `gridaccord amend` with their parts, which the other members keep in {kept_parts(Path(), files)}"


def read_terms(hub: Path, view: View, files: bytes) -> PublicNetwork:
    """Read the public grid of some terms, given the hub's folder and state. Raises ConfigurationError."""
    if not files:
        checked_files(hub, bound_digests(view))
        return read_public(hub, HubIntervals.of(view).parameters.topology)
    folder = terms_folder(hub, files)
    if not folder.is_dir():
        raise ConfigurationError(f"{folder}: the grid of the new terms is missing; {missing_terms(files)}")
    public = _public_in(folder)
    private = folder / PRIVATE_DIGEST
    if files_digest(public, private.read_bytes() if private.exists() else b"") != files:
        raise FileChanged(f"{folder}: these are not the files of the new terms; run `gridaccord amend` again")
    return public


def first_files(region: View) -> bytes:
    """Return the digest of the grid files with which a region began. It is empty for a founding region."""
    return bytes.fromhex(parameter(region, FIRST_TERMS) or "")


def files_of_region(hub: View, name: str, region: View, start_s: int) -> bytes:
    """Return the digest of the grid files with which a region computes in an interval, or last did before it."""
    own = [terms for terms in HubIntervals.of(hub).all_terms() if terms.from_s <= start_s and name in terms.members]
    return own[-1].files if own else first_files(region)


def grid_file(folder: Path, region: View, files: bytes) -> Path:
    """Return a region's grid file under some terms, given its folder and state."""
    return terms_folder(folder, b"" if files == first_files(region) else files) / GRID


def read_own_grid(folder: Path, region: View, files: bytes, public: PublicNetwork) -> RegionGrid:
    """Read a region's grid under the terms to which `public` belongs. Raises FileChanged and GridError."""
    checked_files(folder, bound_digests(region))
    file = grid_file(folder, region, files)
    grid = read_region(file)
    check_same_cut(grid, public.interconnection, str(file))
    return grid


def encode_groups(tree: PublicTree) -> bytes:
    """Return the file with the groups of a tree."""
    groups = [
        {"name": name, "members": [*members], "equivalent": tree.equivalents.get(name, b"").hex()}
        for name, members in tree.groups.items()
    ]
    regions = [equivalent.hex() for equivalent in tree.public.equivalents]
    return json_text(_GROUPS_FORMAT.stamped({"groups": groups, "regions": regions})).encode()


@contextmanager
def _groups_in(hub: Path) -> Iterator[dict[str, Any]]:
    """Read the file with the groups. Any error about its content becomes a ConfigurationError."""
    try:
        yield _GROUPS_FORMAT.read_json(hub / GROUPS)
    except FormatError as error:
        raise ConfigurationError(str(error)) from None
    except (OSError, LookupError, TypeError, ValueError) as error:
        raise ConfigurationError(
            f"{hub / GROUPS}: unusable ({type(error).__name__}: {error}); copy it from another member"
        ) from None


def _read_groups(hub: Path, public: PublicNetwork, asset: str) -> PublicTree:
    with _groups_in(hub) as content:
        groups = content["groups"]
        equivalents = {one["name"]: bytes.fromhex(one["equivalent"]) for one in groups if one["equivalent"]}
        return PublicTree(public, {one["name"]: one["members"] for one in groups}, asset, equivalents)


class PublicFiles:
    """Reads the public files of hubs. All hubs of a tree have the same, so a process derives each tree only once."""

    _trees: ClassVar = WeakValueDictionary[tuple[object, ...], PublicTree]()

    def read(self, hub: Path, view: View) -> tuple[PublicNetwork, PublicTree | None]:
        """Return the public grid and its groups, given a hub's folder and state. Raises ConfigurationError."""
        books = HubIntervals.of(view)
        parameters, place = books.parameters, books.tree
        if place is None:
            return read_terms(hub, view, b""), None
        checked_files(hub, bound_digests(view))
        key = parameters.topology, parameters.asset, stored_file(hub, INTERCONNECTION), stored_file(hub, GROUPS)
        tree = self._trees.get(key) or _read_groups(hub, read_public(hub, parameters.topology), parameters.asset)
        self._trees[key] = tree
        if group_name(tree, books) is None:
            raise ConfigurationError(f"{hub}: the groups differ from those of the genesis file; copy {GROUPS} again")
        return tree.public, tree


def group_name(tree: PublicTree, hub: HubIntervals) -> str | None:
    """Return the name of the group that has a hub's members and topology. The hub's folder may have any name."""
    members = hub.parameters.regions
    place = hub.tree
    names = (name for name, network in tree.networks.items() if place and network.public.topology_id == place.topology)
    return next((name for name in names if tuple(one.name for one in tree.networks[name].members) == members), None)


def hub_knowledge(view: View, public: PublicNetwork) -> HubKnowledge:
    """Return what a validator of the hub knows of the grid. Raises ConfigurationError."""
    books, rules, ties = HubIntervals.of(view), first_tie_rules(HubIntervals.of(view)), public.interconnection.tie_names
    parameters = books.parameters
    named = () if books.all_terms() else books.outages.ties()
    metered = ties if rules is None else tuple(line.name for line in rules.lines)
    if metered != ties or (named and set(named) != {*ties, *public.interconnection.joining_links}):
        raise ConfigurationError("the hub's genesis and the topology have different tie-lines; run init again")
    return HubKnowledge(public, MarketRules(), parameters.asset, parameters.collateral, rules is not None)


def region_knowledge(view: View, public: PublicNetwork, folder: Path, files: bytes = b"") -> RegionKnowledge:
    """Return what a validator of a region knows of the grid, from the region's folder. Raises ConfigurationError.

    `files` is the digest of later terms, to which `public` belongs.
    """
    parameters = RegionIntervals.of(view).parameters
    if not files and parameters.topology != public.topology_id:
        raise ConfigurationError(
            f"{folder}: the region and the hub have different topologies in their genesis files; copy both files again"
        )
    secret = _secret(folder / SECRET)
    try:
        grid = read_own_grid(folder, view, files, public)
    except GridError as error:
        raise ConfigurationError(str(error)) from None
    return RegionKnowledge(grid, public, MarketRules(), secret, parameters.asset, PublicationWindow())


def feeder_knowledge(view: View, folder: Path) -> RegionKnowledge:
    """Return what a validator of a bidding feeder knows of the grid. Raises ConfigurationError.

    The feeder's file has its tie-lines and its head too. So the feeder is a whole grid with one region.
    """
    asset = RegionIntervals.of(view).parameters.asset
    secret = _secret(folder / SECRET)
    checked_files(folder, bound_digests(view))
    try:
        grid = read_region(folder / GRID)
    except GridError as error:
        raise ConfigurationError(str(error)) from None
    cut = cut_network(grid.network, [grid.name] * grid.network.bus_count)
    equivalent = RegionAgent(grid, MarketRules(), secret, asset).boundary_equivalent()
    public = PublicNetwork(cut.interconnection, [equivalent])
    return RegionKnowledge(grid, public, MarketRules(), secret, asset, PublicationWindow())


def _secret(path: Path) -> bytes:
    try:
        status = path.stat()
        secret = path.read_bytes()
    except OSError as error:
        raise ConfigurationError(f"{path}: {error.strerror}; copy the region's secret there") from None
    if not is_private(status):
        mode = stat.S_IMODE(status.st_mode)
        raise ConfigurationError(f"{path}: mode {mode:04o} lets other users read the secret; chmod 600 it")
    if len(secret) != SECRET_BYTES:
        raise ConfigurationError(f"{path}: has {len(secret)} bytes instead of {SECRET_BYTES}; copy it again")
    return secret
