"""The files that a member needs for a new seat: `member admit -o` writes them, and `member join` takes them."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from itertools import product
from pathlib import Path

from coordinator.escrow.chain.handlers import NewRegion
from coordinator.escrow.chain.registration import region_section, registration_of
from coordinator.ledger.storage.files import create_private, replace_file
from coordinator.node.setup.authorities import REVOKED, TRUSTED, add_revocations
from coordinator.node.setup.bound_files import PRIVATE_DIGEST
from coordinator.node.setup.founding.outlines import OUTLINES, RegionOutline, encode_outlines, read_outlines
from coordinator.node.setup.home import (
    EQUIVALENTS,
    GRID,
    GROUPS,
    INTERCONNECTION,
    LATER_TERMS,
    SECRET,
    ChainSettings,
    Home,
    NodeSettings,
    PeerSettings,
)
from coordinator.node.setup.members import MEMBER, Member, certify_self, write_settings
from coordinator.runtime import runtime
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.settings import read_settings

_GENESIS = "genesis.json"
_ASK = "ask the members which file is the right one"
_GRID_FILES = (PRIVATE_DIGEST, INTERCONNECTION, f"{EQUIVALENTS}/*", GRID)
_SETUP_FILES = (_GENESIS, GROUPS, SECRET, *_GRID_FILES, *(f"{LATER_TERMS}/*/{name}" for name in _GRID_FILES))
"""Patterns for the files in a chain's folder that a node needs at its first start. They are the same on all nodes."""


def write_first_files(home: Home, member: Member, seats: Collection[str], output: Path) -> None:
    """Write the files that a new member needs besides its keys: settings, and copies of genesis files and grids.

    `seats` are the chains that the member will validate. The member also follows the public chains, such as the hub.
    The files cover only the chains that this node has. `merge_first_files` combines the files from several nodes.
    """
    settings, own = home.settings, read_settings(home.path / MEMBER, Member)
    known = (*settings.chains, *settings.follows)
    follows = tuple(chain for chain in known if chain.name not in seats and not _is_private(home, chain))
    chains = tuple(chain for chain in known if chain.name in seats)
    first = NodeSettings(
        name=member.name,
        organization=member.name,
        listen=member.listen or member.address,
        metrics=member.metrics,
        parties=member.parties,
        chains=chains,
        follows=follows,
        peers=(own.peer, *(peer for peer in settings.peers if peer.organization != member.name)),
    )
    (output / "tls").mkdir(parents=True, mode=0o700)
    write_settings(output / "node.yaml", first)
    for name in (TRUSTED, REVOKED):
        if (home.path / name).exists():
            shutil.copy(home.path / name, output / name)
    for chain in (*chains, *follows):
        folder = output / "chains" / chain.name
        folder.mkdir(parents=True, mode=0o700)
        for source in (file for pattern in _SETUP_FILES for file in home.chain_folder(chain.name).glob(pattern)):
            target = output / source.relative_to(home.path)
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(source, target)
        if outlines := [*_outlines_in(home, chain.name)]:
            (folder / OUTLINES).write_bytes(encode_outlines(outlines))


def merge_first_files(
    home: Path, folders: Sequence[Path], prepare: Callable[[Home], None] | None = None
) -> NodeSettings:
    """Merge `folders`, made by `write_first_files`, into a member's folder. Return the member's new settings.

    The member keeps its existing settings for chains and peers. If several folders describe the same new chain or peer,
    the first folder wins. A running node takes up the new chains as soon as `node.yaml` lists them, so `prepare` runs
    just before that. Raises ConfigurationError.
    """
    name = read_settings(home / MEMBER, Member).name
    sources = [home, *folders] if (home / "node.yaml").exists() else folders
    parts = [Home(folder).settings for folder in sources]
    for folder, part in zip(sources, parts, strict=True):
        if part.organization != name:
            raise ConfigurationError(f"{folder}: these files are for {part.organization}; ask for those of {name}")
    missing = _missing_files(home, folders)
    hubs = {path.parent.name for folder in (home, *folders) for path in folder.glob(f"chains/*/{OUTLINES}")}
    outlines = {hub: _merged_outlines(hub, (home, *folders)) for hub in sorted(hubs)}
    for target, source in missing.items():
        target.parent.mkdir(parents=True, mode=0o700, exist_ok=True)
        create_private(target, source.read_bytes())
    for hub, regions in outlines.items():
        if regions or (home / "chains" / hub / OUTLINES).exists():
            replace_file(home / "chains" / hub / OUTLINES, encode_outlines(regions))
    for revoked in filter(Path.exists, (folder / REVOKED for folder in folders)):
        add_revocations(home, revoked.read_bytes())
    certify_self(home, name, runtime().utc_now())
    # A node that follows a chain already takes its seat there by itself, when the time has come.
    followed = {one.name for one in parts[0].follows if (home / "chains" / one.name / "ledger.sqlite").exists()}
    chains = _first_by_name(chain for part in parts for chain in part.chains if chain.name not in followed)
    seats = {chain.name for chain in chains}
    follows = _first_by_name(chain for part in parts for chain in part.follows if chain.name not in seats)
    peers = _first_by_name(peer for part in parts for peer in part.peers)
    merged = parts[0].model_copy(update={"chains": chains, "follows": follows, "peers": peers})
    if prepare is not None:
        prepare(Home(home, merged))
    write_settings(home / "node.yaml", merged)
    return merged


def _missing_files(home: Path, folders: Sequence[Path]) -> dict[Path, Path]:
    """Return the source of each file that a member lacks. Raises ConfigurationError if two copies of a file differ."""
    in_chains = [f"chains/*/{name}" for name in _SETUP_FILES]
    sources: dict[Path, Path] = {}
    for folder, pattern in product(folders, (TRUSTED, *in_chains)):
        for file in filter(Path.is_file, folder.glob(pattern)):
            target = home / file.relative_to(folder)
            first = target if target.exists() else sources.setdefault(target, file)
            if first.read_bytes() != file.read_bytes():
                raise ConfigurationError(f"{file}: differs from {first}; {_ASK}")
    return sources


def _first_by_name[Named: (ChainSettings, PeerSettings)](items: Iterable[Named]) -> tuple[Named, ...]:
    found: dict[str, Named] = {}
    for item in items:
        found.setdefault(item.name, item)
    return tuple(found.values())


def _is_private(home: Home, chain: ChainSettings) -> bool:
    """Return whether a chain is a region, whose data is only for its validators."""
    return region_section(home.genesis(chain.name)) is not None


def _outlines_in(home: Home, hub: str) -> Iterator[RegionOutline]:
    """Yield the public facts about all regions of a hub that a node knows."""
    yield from read_outlines(home.chain_folder(hub))
    hub_chain_id = home.genesis(hub).chain_id
    for path in sorted(home.path.glob(f"chains/*/{_GENESIS}")):
        if registration := registration_of(home.genesis(path.parent.name), hub_chain_id):
            region = NewRegion.decode(registration.content)
            yield RegionOutline(
                region=region.name,
                chain_id=region.chain_id.hex(),
                epoch_length=region.epoch_length,
                validators=tuple(key.hex() for key in region.public_keys),
                limits=dict(region.limits),
                openers=region.openers,
            )


def _merged_outlines(hub: str, folders: Sequence[Path]) -> list[RegionOutline]:
    """Return one outline for each region whose genesis is in none of these folders. Raises ConfigurationError."""
    merged: dict[str, RegionOutline] = {}
    for folder in folders:
        for outline in read_outlines(folder / "chains" / hub):
            first = merged.setdefault(outline.region, outline)
            merged[outline.region] = first.model_copy(update={"chain_id": first.chain_id or outline.chain_id})
            if merged[outline.region] != outline.model_copy(update={"chain_id": outline.chain_id or first.chain_id}):
                problem = f"describes region {outline.region} differently from another folder"
                raise ConfigurationError(f"{folder / 'chains' / hub / OUTLINES}: {problem}; {_ASK}")
    known = {path.parent.name for folder in folders for path in folder.glob(f"chains/*/{_GENESIS}")}
    return [outline for name, outline in merged.items() if name not in known]
