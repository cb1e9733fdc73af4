"""The file operations with which a run copies folders between machines. Each is safe to repeat."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

from coordinator.ledger.storage.files import sync_folder

PART_BYTES = 8 * 2**20


def create_folder(folder: Path) -> Path:
    """Create a folder that only this user can open, and return its absolute path. Relative paths start from `~`."""
    folder = Path.home() / folder.expanduser()
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    return folder


def file_sizes(folder: Path) -> dict[Path, int]:
    """Return the size in bytes of each file under a folder, by relative path. Links to folders are followed."""
    paths = (Path(parent, name) for parent, _, names in os.walk(folder, followlinks=True) for name in names)
    return {path.relative_to(folder): path.stat().st_size for path in paths if path.is_file()}


def read_part(file: Path, offset: int) -> tuple[bytes, int]:
    """Return a part of a file, and the file's permissions."""
    with file.open("rb") as stream:
        stream.seek(offset)
        return stream.read(PART_BYTES), file.stat().st_mode & 0o777


def write_part(file: Path, offset: int, data: bytes, mode: int) -> None:
    """Write a part of a file durably."""
    file.parent.mkdir(parents=True, exist_ok=True)
    with os.fdopen(os.open(file, os.O_CREAT | os.O_WRONLY, mode), "wb") as stream:
        stream.seek(offset)
        stream.write(data)
        stream.flush()
        os.fsync(stream.fileno())
    sync_folder(file)


def remove_folder(folder: Path) -> None:
    """Remove a folder with its files, if it exists."""
    if folder.exists():
        shutil.rmtree(folder)


def move_over(source: Path, target: Path) -> None:
    """Make `target` hold exactly the files of `source`."""
    names = file_sizes(source).keys()
    # An old write-ahead log must never lie beside a newer database, so removals come first.
    for name in file_sizes(target).keys() - names:
        (target / name).unlink()
    for name in names:
        (target / name).parent.mkdir(parents=True, exist_ok=True)
        (source / name).replace(target / name)
        sync_folder(target / name)
