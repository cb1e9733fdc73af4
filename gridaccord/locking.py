"""Locks a results folder for one process, and formats the times in its manifest."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path

from coordinator.ledger.storage.files import lock_file
from gridaccord_base.errors import ConfigurationError


@contextmanager
def locked_folder(folder: Path, *, create: bool = False) -> Iterator[None]:
    """Lock a folder of results for this process. Raises ConfigurationError if another process has locked it.

    With `create`, a missing folder is created, and removed again if nothing was written to it.
    """
    is_new = create and not folder.exists()
    if is_new:
        folder.mkdir(parents=True, exist_ok=True)
    try:
        handle = os.open(folder, os.O_RDONLY)
    except OSError as error:
        raise ConfigurationError(f"{folder}: {error.strerror}; give an existing results folder") from None
    try:
        _lock(handle, folder)
        yield
    finally:
        if is_new:
            with suppress(OSError):
                folder.rmdir()
        os.close(handle)


def _lock(handle: int, folder: Path) -> None:
    try:
        lock_file(handle)
    except BlockingIOError:
        remedy = "stop that process or wait until it ends, and then resume"
        raise ConfigurationError(f"{folder}: another process is writing there; {remedy}") from None


def now_iso() -> str:
    """Return the current time in UTC as ISO 8601, to the second."""
    return datetime.now(UTC).isoformat(timespec="seconds")
