"""`gridaccord migrate`: writes the folders of nodes whose chains take over from chains of ledger format 2."""

from __future__ import annotations

import shutil
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Annotated

import typer

from coordinator.consensus.signing import Ed25519Scheme
from coordinator.escrow.chain.registration import region_section
from coordinator.ledger.proofs.audit import audit
from coordinator.ledger.storage.store import Store
from coordinator.migration.closing import MigrationError
from coordinator.migration.successor import Successor, successor_of
from coordinator.node.setup.certificates import AUTHORITY, HOLDERS, record_issued
from coordinator.node.setup.home import Home, make_private
from coordinator.node.setup.members import describe_member
from coordinator.node.setup.modules import MODULES
from gridaccord.audit.run_ledgers import CONSORTIUM, LEDGER, chain_file
from gridaccord.cli.consortium.serve import AsJson, Output
from gridaccord.terminal import Quiet, echo, progress_printer, show_diagnostics
from gridaccord_base.diagnostics import diagnostics_json, note_texts
from gridaccord_base.json_text import json_text

_GENESIS = "genesis.json"
_OF_THE_OLD_CHAINS = shutil.ignore_patterns("*.sqlite*", "consensus.journal*", "sign.guard*", _GENESIS)


def migrate(
    folder: Annotated[
        Path, typer.Argument(metavar="FOLDER", help="The folder of a stopped node, or the one that `init` created.")
    ],
    output: Output,
    peer: Annotated[
        list[Path] | None,
        typer.Option(metavar="DIR", help="A folder with chains/NAME/ledger.sqlite of a node that has more blocks."),
    ] = None,
    as_json: AsJson = False,
    quiet: Quiet = False,
) -> None:
    """Continue chains of ledger format 2 as new chains with the same balances, keys and debts.

    FOLDER stays as it is. Later ledgers need no migration.
    """
    folder = folder / CONSORTIUM if (folder / CONSORTIUM).is_dir() else folder
    if output.exists() or output.resolve().is_relative_to(folder.resolve()):
        raise MigrationError(f"{output}: give a folder that does not exist yet, outside {folder}")
    own = _ledgers(folder)
    copies = [*own, *(path for one in peer or () for path in _ledgers(one))]
    with ExitStack() as stack:
        chains = {}
        for name in sorted({path.parent.name for path in own}):
            progress_printer(quiet)(f"auditing chain {name}")
            chains[name] = _longest([path for path in copies if path.parent.name == name], stack)
        successors = _successors(chains)
    missing = _write(folder, output, successors)
    (_print_json if as_json else _show)(output, successors, missing)


def _in_chains(folder: Path, file: str) -> list[Path]:
    return sorted((*folder.glob(f"chains/*/{file}"), *folder.glob(f"*/chains/*/{file}")))


def _ledgers(folder: Path) -> list[Path]:
    found = _in_chains(folder, LEDGER)
    if not found:
        raise MigrationError(f"{folder}: found no chains/NAME/{LEDGER}; give the folder of a node that has run")
    for path in found:
        if not chain_file(path).is_format_2:
            remedy = "start its node with `gridaccord serve`; after the loss of several disks, use `gridaccord recover`"
            raise MigrationError(f"{path}: this ledger needs no migration; {remedy}")
    return found


def _longest(paths: Sequence[Path], stack: ExitStack) -> Store:
    """Return the longest copy of a chain, once it has passed its audit and includes all other copies."""
    copies = [stack.enter_context(Store.open(path, read_only=True)) for path in paths]
    longest = max(copies, key=lambda copy: copy.state.header.height)
    for copy in copies:
        if longest.header_by_digest(copy.state.header.digest) is None:
            raise MigrationError(f"{copy.path} and {longest.path} have different blocks; audit both")
    report = audit(longest.path, MODULES, Ed25519Scheme(), chain_id=copies[0].genesis.chain_id)
    if not report.valid:
        raise MigrationError(f"{longest.path}: {report.finding}; replace the file with the copy of another node")
    if chain_file(longest.path).height != longest.state.header.height:
        raise MigrationError(f"{longest.path}: the chain is still growing; stop all nodes first")
    return longest


def _successors(chains: Mapping[str, Store]) -> dict[str, Successor]:
    """Regions come last, because their genesis documents name the new hub."""
    sections = {name: region_section(chain.genesis) for name, chain in chains.items()}
    found = {name: successor_of(chain, None, MODULES) for name, chain in chains.items() if sections[name] is None}
    hubs = {one.old.genesis.chain_id: one for one in found.values()}
    for name, section in sections.items():
        if section is not None:
            if section.hub_chain_id not in hubs:
                raise MigrationError(f"{chains[name].path}: the ledger of its hub is missing; copy it from a peer")
            found[name] = successor_of(chains[name], hubs[section.hub_chain_id], MODULES)
    return found


def _write(folder: Path, output: Path, successors: Mapping[str, Successor]) -> list[Path]:
    """Write all of `output` or nothing. Return the genesis files that it lacks, because their ledgers are elsewhere."""
    missing = []
    output.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=output.parent) as scratch:
        copy = Path(scratch) / "new"
        shutil.copytree(folder, copy, ignore=_OF_THE_OLD_CHAINS)
        for path in (one.relative_to(folder) for one in _in_chains(folder, _GENESIS)):
            if path.parent.name in successors:
                (copy / path).write_bytes(successors[path.parent.name].genesis.encoded)
            else:
                missing.append(output / path)
        _add_later_files(copy)
        copy.rename(output)
    return missing


def _add_later_files(folder: Path) -> None:
    """Write the files that today's commands for members and certificates need."""
    homes = [Home(file.parent) for file in folder.rglob("node.yaml")]
    addresses = {peer.name: peer.address for home in homes for peer in home.settings.peers}
    for home in homes:
        make_private(home.path)
        if home.validator_key.is_file():
            describe_member(home, addresses.get(home.settings.name, home.settings.listen))
            if (folder / AUTHORITY).is_dir():
                certificates = b"".join(home.credentials(holder).certificate for holder in HOLDERS)
                record_issued(folder, home.settings.organization, certificates)


def _print_json(output: Path, successors: Mapping[str, Successor], missing: Sequence[Path]) -> None:
    chains = {
        name: {
            "chain_id": one.genesis.chain_id.hex(),
            "old_chain_id": one.old.genesis.chain_id.hex(),
            "old_height": one.old.state.header.height,
            "old_tip": one.old.state.header.digest.hex(),
            "notes": note_texts(one.notes),
        }
        for name, one in successors.items()
    }
    diagnostics = [note.at(f"chain {name}") for name, successor in successors.items() for note in successor.notes]
    summary = {"folder": str(output), "chains": chains, "missing": [*map(str, missing)]}
    echo(json_text(summary | diagnostics_json(diagnostics), indent=2))


def _show(output: Path, successors: Mapping[str, Successor], missing: Sequence[Path]) -> None:
    for name, one in successors.items():
        echo(f"chain {name}  {one.genesis.chain_id.hex()}  follows block {one.old.state.header.height}")
        show_diagnostics(one.notes, err=False, in_full=True)
    for path in missing:
        echo(f"{path} is missing; copy it from a validator of this region, once that has migrated")
    echo(f"All organizations must have these ids. Then serve from {output}, and never from the old folder again.")
