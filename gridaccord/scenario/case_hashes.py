"""The hashes that identify a case, whether it is in files or in memory. They are a part of a scenario's identity."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property, lru_cache
from pathlib import Path
from tempfile import TemporaryDirectory

from pydantic import (
    JsonValue,
)

from gridaccord_base.json_text import json_text
from topology.case_files import actual_files, case_files, commitment_files
from topology.csv_folder import write_csv_folder
from topology.grid import Case


@dataclass(eq=False)
class HeldCase:
    """A case in memory. With the `file_hashes` of the files from which it was read, it stands for these files."""

    case: Case
    file_hashes: dict[str, JsonValue] | None = None
    feeders: Mapping[Path, Case] = field(default_factory=dict)
    """The content of files under `feeders`, for a machine that lacks them."""

    @cached_property
    def hashes(self) -> dict[str, JsonValue]:
        if self.file_hashes is not None:
            return self.file_hashes
        with TemporaryDirectory() as folder:
            write_csv_folder(self.case, Path(folder))
            hashes = hashes_of_case(Path(folder), with_commitment=True)
        if self.case.budgets:  # No file has them.
            budgets = json_text(self.case.budgets)
            hashes["budgets"] = hashlib.sha256(budgets.encode()).hexdigest()
        return hashes


def hashes_of_case(case: Path, with_commitment: bool, with_actual: bool = False) -> dict[str, JsonValue]:
    return {name: file_hash(path) for name, path in files_of_case(case, with_commitment, with_actual).items()}


def files_of_case(case: Path, with_commitment: bool, with_actual: bool) -> dict[str, Path]:
    files = {path.name: path for path in case_files(case)} | (commitment_files(case) if with_commitment else {})
    return files | (actual_files(case) if with_actual else {})


def file_hash(path: Path) -> str | None:
    """Return the SHA-256 of a file, or None if it is missing. The code that reads the file reports the error."""
    if not path.is_file():
        return None
    state = path.stat()
    return _content_hash(path, state.st_mtime_ns, state.st_size)


@lru_cache
def _content_hash(path: Path, _modified_ns: int, _size: int) -> str:
    """Return the SHA-256 of a file.

    A sweep asks for the same files once for each combination, so results are cached until the file changes.
    """
    return hashlib.sha256(path.read_bytes()).hexdigest()
