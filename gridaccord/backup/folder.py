"""The folder of a backup: copies of a node's files, and `backup.json` with their checksums.

A backup has no record of votes, because that record would be out of date at once. The node's settings have another name
there, so that nobody can start a node on a backup or on a plain copy of it.
"""

from __future__ import annotations

import hashlib
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from pydantic import BaseModel, ValidationError

from coordinator.ledger.storage.files import sync_file, sync_folder
from gridaccord_base.errors import GridAccordError
from gridaccord_base.stamps import Format

FORMAT = Format("backup")
MANIFEST, SETTINGS, SAVED_SETTINGS = "backup.json", "node.yaml", "node.yaml.needs-restore"
LEDGER, JOURNAL, GUARD = "ledger.sqlite", "consensus.journal", "sign.guard"
INDICES = ("index.sqlite", "escrow.sqlite")
"""Files that a node rebuilds from its ledger."""


class BackupError(GridAccordError):
    """A backup cannot be made or restored."""


class Manifest(BaseModel):
    """The content of `backup.json`."""

    node: str
    created: str
    heights: dict[str, int]
    """The last block in each chain's ledger."""
    sha256: dict[str, str]
    """The checksum of each file, by its path in the backup."""


def read_manifest(backup: Path) -> Manifest:
    """Read the description of a backup. Raises BackupError or FormatError."""
    if not (backup / MANIFEST).is_file():
        raise BackupError(f"{backup}: has no {MANIFEST}; give a folder that `gridaccord backup` wrote")
    damaged = BackupError(f"{backup / MANIFEST}: is damaged; use another backup")
    try:
        manifest = Manifest.model_validate(FORMAT.read_json(backup / MANIFEST))
    except ValidationError:
        raise damaged from None
    if any(path.is_absolute() or ".." in path.parts for path in map(Path, manifest.sha256)):
        raise damaged
    return manifest


def copy_private(source: Path, target: Path) -> None:
    """Copy a file to a new one that only its owner can read."""
    target.touch(0o600, exist_ok=False)
    shutil.copyfile(source, target)


def durable_checksum(path: Path) -> str:
    """Force a file to the disk, and return its SHA-256."""
    with path.open("rb") as stream:
        sync_file(stream.fileno())
        return hashlib.file_digest(stream, "sha256").hexdigest()


@contextmanager
def new_folder(target: Path) -> Iterator[Path]:
    """Yield a private folder to fill. It gets the name `target` only when it is complete."""
    target = target.resolve()
    target.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix=f"{target.name}.unfinished-", dir=target.parent) as name:
        unfinished = Path(name)
        yield unfinished
        for one_of_its_files in {path.parent: path for path in unfinished.rglob("*")}.values():
            sync_folder(one_of_its_files)
        unfinished.rename(target)
        sync_folder(target)


def is_occupied(path: Path) -> bool:
    """Return whether there is a file, or a folder that is not empty."""
    return path.exists() and (not path.is_dir() or any(path.iterdir()))
