"""Makes a backup of a node's folder. The node, its gateways and its OpenADR server may keep running."""

from __future__ import annotations

import io
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, suppress
from fnmatch import fnmatchcase
from pathlib import Path
from typing import BinaryIO

from coordinator.ledger.errors import StoreError, StoreFull
from coordinator.ledger.storage.database import copy_database, database_bytes
from coordinator.ledger.storage.files import create_private, folder_for_copy, replace_file
from coordinator.ledger.storage.page_hashes import PAGE_HASHES
from coordinator.node.hosting.ledger_watch import LOST_MARK, checked_header
from coordinator.node.services.gateway_alerts import ALERTS_FILE
from coordinator.node.services.note_keeper import WITNESSED
from coordinator.node.setup.home import LAST_BACKUP, Home
from gridaccord.backup.folder import (
    FORMAT,
    GUARD,
    INDICES,
    JOURNAL,
    LEDGER,
    MANIFEST,
    SAVED_SETTINGS,
    SETTINGS,
    BackupError,
    Manifest,
    copy_private,
    durable_checksum,
    encrypt,
    is_occupied,
    new_folder,
)
from gridaccord.locking import now_iso
from gridaccord_base.json_text import json_text

_LEFT_OUT = (
    f"{JOURNAL}*",
    f"{GUARD}*",
    f"{LOST_MARK}*",
    *INDICES,
    "batches.sqlite",
    f"{PAGE_HASHES}*",
    "*.sqlite[-.]*",
    f"*{ALERTS_FILE}*",
    f"{LAST_BACKUP}*",
    WITNESSED,
    "lost+found",
)


def save(
    home: Path, backup: Path, on_database: Callable[[str], None] = lambda name: None, recipients: Sequence[str] = ()
) -> Manifest:
    """Write a backup to a new folder. `on_database` reports progress. Raises GridAccordError or OSError."""
    node = Home(home).settings.name
    _check_no_ledger_is_lost(home)
    manifest = save_files(home, list(files_below(home)), home, node, backup, on_database, recipients)
    # A read-only or full disk must not fail a complete backup. The metric then shows an older one, which is safe.
    with suppress(OSError):
        replace_file(home / LAST_BACKUP, f"{manifest.created}\n".encode())
    return manifest


def _check_no_ledger_is_lost(home: Path) -> None:
    """Raise BackupError if a backup would lack a chain's blocks. It might otherwise replace the last good one."""
    remedy = "keep your earlier backups, and see `gridaccord status`"
    for mark in home.glob(f"chains/*/{LOST_MARK}"):
        raise BackupError(f"{mark.read_text()} while the node ran; {remedy}")
    # A node creates the sign guard together with the ledger. A node that has never run has neither.
    for ledger in (guard.with_name(LEDGER) for guard in home.glob(f"chains/*/{GUARD}")):
        if not ledger.exists():
            raise BackupError(f"{ledger}: is missing, so the backup would lack this chain; {remedy}")


def save_files(
    root: Path,
    sources: Sequence[Path],
    home: Path,
    node: str,
    backup: Path,
    on_database: Callable[[str], None],
    recipients: Sequence[str] = (),
) -> Manifest:
    """Back up files below `root`. `home` is the folder of the node among them.

    With `recipients`, nothing plain is written outside `root`, and no key is copied in plain.
    """
    if is_occupied(backup):
        raise BackupError(f"{backup}: exists already; give a new folder, for example with the date in its name")
    if backup.resolve().is_relative_to(root.resolve()):
        raise BackupError(f"{backup}: is inside the folder to back up; choose another place, best on another disk")
    manifest = Manifest(node=node, created=now_iso(), heights={}, sha256={})
    with new_folder(backup) as folder:
        for source in sources:
            name = (home / SAVED_SETTINGS if source == home / SETTINGS else source).relative_to(root).as_posix()
            copy = folder / name
            copy.parent.mkdir(parents=True, exist_ok=True)
            if source.suffix == ".sqlite":
                on_database(name)
                with ExitStack() as stack:
                    if recipients:
                        plain, stream = _plain_copy(source, stack)
                    else:
                        copy_database(source, plain := copy)
                    if source == home / "chains" / source.parent.name / LEDGER:
                        manifest.heights[source.parent.name] = _checked_height(source, plain)
                    checksum = encrypt(stream, copy, recipients) if recipients else durable_checksum(copy)
            elif recipients:
                checksum = encrypt(io.BytesIO(source.read_bytes()), copy, recipients)
            else:
                copy_private(source, copy)
                checksum = durable_checksum(copy)
            manifest.sha256[name] = checksum
        content = json_text(FORMAT.stamped(manifest.model_dump()), indent=1).encode()
        if recipients:
            encrypt(io.BytesIO(content), folder / MANIFEST, recipients)
        else:
            create_private(folder / MANIFEST, content)
    return manifest


def _plain_copy(source: Path, stack: ExitStack) -> tuple[Path, BinaryIO]:
    """Copy a database to encrypt it. Return a file to check, and the content. `stack` removes the copy.

    The copy lies beside the database. If that disk is full or read-only, it is in memory, and the original is checked.
    """
    with suppress(OSError, StoreFull), ExitStack() as attempt:
        plain = attempt.enter_context(folder_for_copy(source.parent)) / source.name
        copy_database(source, plain)
        stream = attempt.enter_context(plain.open("rb"))
        stack.enter_context(attempt.pop_all())
        return plain, stream
    return source, io.BytesIO(database_bytes(source))


def files_below(folder: Path) -> Iterator[Path]:
    """Yield the files to back up. Links are followed, because ledgers or keys may be on another disk."""
    for path in sorted(folder.iterdir()):
        if any(fnmatchcase(path.name, pattern) for pattern in _LEFT_OUT):
            continue
        if path.is_dir():
            yield from files_below(path)
        elif path.is_file() or path.is_symlink():  # A broken link must fail the backup.
            yield path


def _checked_height(source: Path, copy: Path) -> int:
    """Return the height of a copied ledger, if its state, blocks and receipts match their hashes."""
    try:
        return checked_header(copy).height
    except StoreError as error:
        raise BackupError(f"{source}: {str(error).removeprefix(f'{copy}: ')}") from None
