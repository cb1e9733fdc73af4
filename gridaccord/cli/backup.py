"""The commands `gridaccord backup` and `gridaccord restore`."""

from __future__ import annotations

import signal
import sys
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated

import typer

from coordinator.node.services.successor import missing_certificate
from coordinator.node.setup.home import Home
from gridaccord.backup import codes
from gridaccord.backup.folder import LEDGER, BackupError, Manifest, read_manifest
from gridaccord.backup.invoice_folders import (
    has_invoices,
    ledger_note,
    restore_invoices,
    restore_own_ledger,
    save_invoices,
)
from gridaccord.backup.restoring import can_rejoin, restore_ledger, restore_node
from gridaccord.backup.saving import save
from gridaccord.retail.invoices.ledger import is_invoice_folder, ledger_path, place_of
from gridaccord.retail.invoices.validator import has_one_validator
from gridaccord.terminal import Quiet, echo, progress_printer, show_diagnostics
from gridaccord_base.diagnostics import Diagnostic, diagnostics_json
from gridaccord_base.json_text import json_text

_HomePath = Annotated[Path, typer.Argument(metavar="HOME", help="The folder of the node, or a folder of invoices.")]
_Json = Annotated[bool, typer.Option("--json", help="Print JSON.")]


@contextmanager
def _cleaning_up_on_sigterm() -> Iterator[None]:
    """Turn SIGTERM, as at a shutdown, into an exception, so that unfinished and plain copies are removed."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    stopped = threading.Event()

    def stop(*_: object) -> None:
        stopped.set()
        sys.exit(128 + signal.SIGTERM)

    earlier = signal.signal(signal.SIGTERM, stop)
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, earlier)
        if stopped.is_set():  # pyrage turns the exception into an error of its own.
            stop()


@_cleaning_up_on_sigterm()
def backup(
    home: _HomePath,
    output: Annotated[Path, typer.Option("--output", "-o", help="A new folder. It will hold private keys.")],
    as_json: _Json = False,
    quiet: Quiet = False,
    recipient: Annotated[list[str] | None, typer.Option(help="Encrypt to this public key of age. Repeatable.")] = None,
) -> None:
    """Back up a node's keys, settings and ledgers, or a folder of invoices. The node may keep running."""
    say = progress_printer(quiet)
    saving = save_invoices if is_invoice_folder(home) else save
    manifest = saving(home, output, lambda name: say(f"copying {name}"), recipient or ())
    diagnostics = [*_diagnostics(home, manifest, is_restored=False)]
    kind = "encrypted backup" if recipient else "backup"
    _show(manifest, f"{output}: {kind} of {manifest.node}, with its private keys", diagnostics, as_json)


@_cleaning_up_on_sigterm()
def restore(
    source: Annotated[Path, typer.Argument(metavar="BACKUP", help="A folder that `gridaccord backup` wrote.")],
    home: _HomePath,
    chain: Annotated[str | None, typer.Option(help="Replace only this chain's ledger, in a stopped node.")] = None,
    as_json: _Json = False,
    quiet: Quiet = False,
    identity: Annotated[Path | None, typer.Option(help="The file with the key of an encrypted backup.")] = None,
    mirror: Annotated[
        str | None, typer.Option(metavar="HOST:PORT", help="Make a mirror of the running node, with this address.")
    ] = None,
) -> None:
    """Restore a node or a folder of invoices. A node votes again only when it cannot contradict a forgotten vote."""
    say = progress_printer(quiet)
    manifest = read_manifest(source, identity)
    if mirror is not None and (chain is not None or has_invoices(manifest)):
        raise BackupError("--mirror: a mirror is a whole node; give the backup of a node, and leave out --chain")
    say(f"restoring the backup of {manifest.created}")
    if has_invoices(manifest) and chain is None:
        restore_invoices(source, home, identity)
        result = f"{home}: restored {manifest.node}; never issue invoices from another copy again"
    elif has_invoices(manifest) and chain is not None:
        replaced = restore_own_ledger(source, home, chain, identity)
        result = f"{home}: restored the ledger" + (f"; the replaced one is in {replaced}" if replaced else "")
    elif mirror is not None:
        restore_node(source, home, identity, mirror)
        result = f"{home}: a mirror of {manifest.node} at {Home(home).settings.mirror_of}; run `gridaccord serve` on it"
        if missing := missing_certificate(Home(home)):
            result += f"\nthe mirror cannot take over yet: {missing}"
    elif chain is None:
        restore_node(source, home, identity)
        result = f"{home}: restored {manifest.node}; never run another folder with the same keys again"
    else:
        replaced = restore_ledger(source, Home(home), chain, identity)
        result = f"{home}: restored one ledger; the replaced files are in {replaced}"
        manifest.heights = {chain: manifest.heights[chain]}
    diagnostics = [*_diagnostics(home, manifest, is_restored=True)] if mirror is None else []
    _show(manifest, result, diagnostics, as_json)


def _diagnostics(folder: Path, manifest: Manifest, *, is_restored: bool) -> Iterator[Diagnostic]:
    if has_invoices(manifest):
        if note := ledger_note(folder, is_restored=is_restored):
            yield note
        if not manifest.heights or has_one_validator(ledger_path(folder)):
            return
    home = Home(place_of(folder)[0] if has_invoices(manifest) else folder)
    for chain in home.settings.chains:
        if chain.name in manifest.heights and not can_rejoin(home.chain_folder(chain.name) / LEDGER):
            problem = "a restored node will never vote on it until all its validators run `gridaccord recover`"
            yield codes.RESTORE_NEEDS_RECOVERY(f"chain {chain.name} tolerates no fault, so {problem}", [chain.name])


def _show(manifest: Manifest, result: str, diagnostics: Sequence[Diagnostic], as_json: bool) -> None:
    show_diagnostics(diagnostics, in_full=True)
    summary = manifest.model_dump(exclude={"sha256"}) | diagnostics_json(diagnostics)
    heights = (f"  {chain}  height {height}" for chain, height in manifest.heights.items())
    echo(json_text(summary) if as_json else "\n".join((result, *heights)))
