"""The commands `gridaccord backup` and `gridaccord restore`."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Annotated

import typer

from coordinator.node.setup.home import Home
from gridaccord.backup.folder import LEDGER, Manifest, read_manifest
from gridaccord.backup.restoring import can_rejoin, restore_ledger, restore_node
from gridaccord.backup.saving import save
from gridaccord.terminal import echo

_HomePath = Annotated[Path, typer.Argument(metavar="HOME", help="The folder of the node.")]
_Json = Annotated[bool, typer.Option("--json", help="Print the result as JSON.")]
_Quiet = Annotated[bool, typer.Option("--quiet", help="Print no progress.")]


def backup(
    home: _HomePath,
    output: Annotated[Path, typer.Option("--output", "-o", help="A new folder. It will hold private keys.")],
    as_json: _Json = False,
    quiet: _Quiet = False,
) -> None:
    """Back up a node's keys, settings and ledgers. The node may keep running."""
    manifest = save(home, output, lambda name: _progress(f"copying {name}", quiet))
    _show(Home(home), manifest, f"{output}: backup of {manifest.node}, with its private keys", as_json)


def restore(
    source: Annotated[Path, typer.Argument(metavar="BACKUP", help="A folder that `gridaccord backup` wrote.")],
    home: _HomePath,
    chain: Annotated[str | None, typer.Option(help="Replace only this chain's ledger, in a stopped node.")] = None,
    as_json: _Json = False,
    quiet: _Quiet = False,
) -> None:
    """Restore a node from a backup. It votes again only when it cannot contradict a forgotten vote."""
    manifest = read_manifest(source)
    _progress(f"restoring the backup of {manifest.created}", quiet)
    if chain is None:
        restore_node(source, home)
        result = f"{home}: restored {manifest.node}; never run another folder with the same keys again"
    else:
        result = f"{home}: restored one ledger; the replaced files are in {restore_ledger(source, Home(home), chain)}"
        manifest.heights = {chain: manifest.heights[chain]}
    _show(Home(home), manifest, result, as_json)


def _progress(text: str, quiet: bool) -> None:
    if not quiet:
        echo(text, err=True)


def _show(home: Home, manifest: Manifest, result: str, as_json: bool) -> None:
    for chain in home.settings.chains:
        if chain.name in manifest.heights and not can_rejoin(home.chain_folder(chain.name) / LEDGER):
            problem = "a restored node can read it but never vote on it; give each chain 4 validators"
            echo(f"warning: chain {chain.name} tolerates no fault, so {problem}", err=True)
    heights = (f"  {chain}  height {height}" for chain, height in manifest.heights.items())
    echo(json.dumps(manifest.model_dump(exclude={"sha256"})) if as_json else "\n".join((result, *heights)))
