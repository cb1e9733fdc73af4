"""Stamps a format on stored files, and refuses the files of a later release.

A file without a stamp has format 1. Raise the number of a format whenever an earlier release would misread the file,
and go on reading the lower numbers.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol

from gridaccord_base.errors import GridAccordError

KEY = "format"


class FormatError(GridAccordError, ValueError):
    """A stored file is of another kind, is damaged, or was written by a later release."""


class Database(Protocol):
    """A connection to SQLite. The readers of grids use this module too, and must not import a database."""

    def execute(self, sql: str, /) -> Any: ...

    def close(self) -> None: ...


@dataclass(frozen=True, slots=True)
class Format:
    """One kind of stored file, and the number of the format that this release writes."""

    kind: str
    number: int = 1

    @property
    def stamp(self) -> str:
        """The name of the format, such as `gridaccord-run-1`."""
        return f"gridaccord-{self.kind}-{self.number}"

    def check(self, stamp: object, place: object) -> int:
        """Return the number in a file's stamp, or 1 for None. `place` names the file. Raises FormatError."""
        if stamp is None:
            return 1
        kind, _, number = str(stamp).rpartition("-")
        if kind != f"gridaccord-{self.kind}" or not number.isdecimal():
            raise FormatError(f"{place}: the format is {stamp!r}, but {self.stamp} is needed here; check the path")
        if int(number) > self.number:
            problem = f"a later release wrote this in the format {stamp}, and this one reads up to {self.stamp}"
            raise FormatError(f"{place}: {problem}; upgrade GridAccord")
        return int(number)

    def stamped(self, content: Mapping[str, Any]) -> dict[str, Any]:
        """Return the content of a JSON file with the stamp."""
        return {**content, KEY: self.stamp}

    def read_json(self, path: Path) -> dict[str, Any]:
        """Return the JSON object in a file, without its stamp. Raises FormatError, OSError."""
        try:
            content = json.loads(path.read_bytes())
        except ValueError as error:
            raise FormatError(f"{path}: not JSON ({error}); restore the file") from None
        if not isinstance(content, dict):
            raise FormatError(f"{path}: not a JSON object; restore the file")
        self.check(content.pop(KEY, None), path)
        return content

    def stamp_database(self, connection: Database, path: Path) -> None:
        """Check and set the `user_version` of a SQLite file. Call this before anything else changes the file.

        Raises FormatError, and closes the connection, if a later release wrote the file.
        """
        (found,) = connection.execute("PRAGMA user_version").fetchone()
        if found > self.number:
            connection.close()
            self.check(Format(self.kind, found).stamp, path)
        if found != self.number:
            connection.execute(f"PRAGMA user_version = {self.number}")
