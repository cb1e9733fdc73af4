"""Backs up and restores a whole folder of invoices: its files, its pages and its ledger."""

from __future__ import annotations

import asyncio
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path

from coordinator.extensions.retail.books import SupplyBooks
from coordinator.ledger.storage.keys import load_ring
from coordinator.node.setup.home import Home
from gridaccord.audit.run_ledgers import open_view
from gridaccord.backup import codes
from gridaccord.backup.folder import (
    LEDGER,
    BackupError,
    Manifest,
    durable_checksum,
    is_occupied,
    new_folder,
    read_manifest,
)
from gridaccord.backup.restoring import copy_checked, prepare_node
from gridaccord.backup.saving import files_below, save_files
from gridaccord.retail.invoices.ledger import (
    CHAIN,
    ELSEWHERE,
    OWN_LEDGER,
    RESTORED,
    SUPPLIER,
    folder_lock,
    is_invoice_folder,
    is_served,
    ledger_path,
    place_of,
)
from gridaccord.retail.invoices.tariffs import TARIFFS
from gridaccord.retail.invoices.validator import forget_unfinished_blocks, has_one_validator
from gridaccord_base.diagnostics import Diagnostic

_REPLACED = f"{OWN_LEDGER}.replaced-"
_LEFT_OUT = ("drafts/", _REPLACED, f"{OWN_LEDGER}.unfinished")


def has_invoices(manifest: Manifest) -> bool:
    return TARIFFS in manifest.sha256


def save_invoices(
    folder: Path, backup: Path, on_database: Callable[[str], None], recipients: Sequence[str] = ()
) -> Manifest:
    """Write a backup to a new folder. Raises GridAccordError or OSError."""
    with asyncio.run(folder_lock(folder)):
        sources = [
            file for file in files_below(folder) if not file.relative_to(folder).as_posix().startswith(_LEFT_OUT)
        ]
        home = folder / OWN_LEDGER / SUPPLIER
        return save_files(folder, sources, home, folder.resolve().name, backup, on_database, recipients)


def restore_invoices(backup: Path, folder: Path, identity: Path | None = None) -> None:
    """Create a folder of invoices from a backup. Raises GridAccordError or OSError, and then leaves nothing behind."""
    if is_occupied(folder):
        raise BackupError(f"{folder}: exists already; give a new folder, or replace its ledger with --chain {CHAIN}")
    with new_folder(folder) as unfinished:
        _copy(backup, "", unfinished, identity)
        (unfinished / RESTORED).write_bytes(b"This folder is from a backup, so `gridaccord send` needs --since once.\n")
        _prepare(unfinished / OWN_LEDGER / SUPPLIER)


def restore_own_ledger(backup: Path, folder: Path, chain: str, identity: Path | None = None) -> Path | None:
    """Replace a folder's `ledger/`, and keep its other files. Return the new place of the old one, if it had one."""
    manifest = read_manifest(backup, identity)
    if chain != CHAIN or chain not in manifest.heights:
        raise BackupError(f"--chain {chain}: the backup lacks this ledger; that of a folder is named {CHAIN}")
    if not is_invoice_folder(folder) or (folder / ELSEWHERE).exists():
        raise BackupError(f"{folder}: is no folder of invoices with its own ledger; give one, or leave out --chain")
    genesis = ledger_path(folder).with_name("genesis.json")
    if genesis.exists() and durable_checksum(genesis) not in manifest.sha256.values():
        raise BackupError(f"{backup}: its ledger belongs to another folder; use another backup")
    with asyncio.run(folder_lock(folder)), new_folder(folder / OWN_LEDGER) as unfinished:
        if is_served(folder):
            raise BackupError(f"{place_of(folder)[0]}: this node runs; stop it first")
        _copy(backup, f"{OWN_LEDGER}/", unfinished, identity)
        _prepare(unfinished / SUPPLIER)
        old = (folder / OWN_LEDGER).resolve()
        return old.rename(tempfile.mkdtemp(prefix=_REPLACED, dir=old.parent)) if old.exists() else None


def ledger_note(folder: Path, *, is_restored: bool) -> Diagnostic | None:
    """Return what the user must know about the ledger in a backup, if anything."""
    if (folder / ELSEWHERE).exists():
        node = str(place_of(folder)[0])
        return codes.LEDGER_NOT_IN_BACKUP(f"the ledger is not in this backup, but in that of the node {node}", [node])
    if not is_restored or not ledger_path(folder).exists():
        return None
    with open_view(ledger_path(folder)) as view:
        last = SupplyBooks.of(view).last_number(SUPPLIER)
    remedy = codes.LAST_RESTORED_INVOICE.remedy
    return codes.LAST_RESTORED_INVOICE(f"the ledger ends with invoice number {last}", [str(last)], remedy)


def _copy(backup: Path, prefix: str, target: Path, identity: Path | None) -> None:
    manifest = read_manifest(backup, identity)
    for name in manifest.sha256:
        if name.startswith(prefix):
            copy_checked(backup, manifest, name, target / name.removeprefix(prefix), identity)


def _prepare(home_path: Path) -> None:
    """Make the validator ready to run. If it has peers, it rejoins them like any restored node."""
    if not home_path.exists():
        return
    prepare_node(home_path)
    home = Home(home_path)
    ledger = home.chain_folder(CHAIN) / LEDGER
    if not home.settings.peers and (not ledger.exists() or has_one_validator(ledger)):
        forget_unfinished_blocks(ledger.parent, home.genesis(CHAIN).chain_id, load_ring(home.validator_key).first_key)
