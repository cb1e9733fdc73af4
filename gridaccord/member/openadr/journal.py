"""Stores the objects that OpenADR clients send, in a file of JSON lines.

The objects are reports, resources or VENs (virtual end nodes: OpenADR's name for the customers' controllers).
Other programs can read the file at any time.
"""

from __future__ import annotations

import json
import os
import shutil
from pathlib import Path

from coordinator.ledger.storage.files import sync_file
from coordinator.node.services.alerts import FREE_BYTES
from gridaccord.member.openadr.requests import Json, Problem
from gridaccord_base.errors import ConfigurationError
from gridaccord_base.json_text import json_text
from gridaccord_base.stamps import KEY, Format, FormatError

DELETED = "deleted"
_FORMAT = Format("openadr-journal")
"""Lines of format 1 have no stamp, so that other programs read plain OpenADR objects."""


class Journal:
    """The objects of each client. Each change adds a line, and the last line for each id is the current version.

    A line is on the disk before the client gets a reply. Only the latest `kept` objects of a client stay in memory.
    """

    def __init__(self, path: Path, kept: int) -> None:
        """Read the file, or create it. Raises ConfigurationError."""
        self._kept = kept
        self._objects: dict[str, dict[str, Json]] = {}
        self._file = os.fdopen(os.open(path, os.O_RDWR | os.O_CREAT | os.O_APPEND, 0o600), "r+b", buffering=0)
        self._size = 0
        with path.open("rb") as lines:
            for number, line in enumerate(lines, 1):
                if not line.endswith(b"\n"):
                    break  # The computer failed while this line was written, so its client got no reply.
                try:
                    change = json.loads(line)
                    _FORMAT.check(change.get(KEY), f"{path}: line {number}")
                    self._apply(change)
                except FormatError:
                    raise
                except ValueError, KeyError, TypeError, AttributeError:
                    problem = f"line {number} is damaged; correct or delete this line"
                    raise ConfigurationError(f"{path}: {problem}") from None
                self._size += len(line)
        self._file.truncate(self._size)

    def of(self, client: str) -> dict[str, Json]:
        """Return a client's objects by id."""
        return dict(self._objects.get(client, {}))

    def all(self) -> list[Json]:
        """Return the objects of all clients."""
        return [one for own in self._objects.values() for one in own.values()]

    def write(self, change: Json) -> None:
        """Store a new or changed object, or record its deletion. Raises Problem or OSError if the disk is full."""
        # A full disk would stop the node, so refuse to write when space is low.
        if shutil.disk_usage(self._file.fileno()).free < FREE_BYTES:
            raise Problem(507, "the server's disk is almost full; try again later")
        line = json_text(change, separators=(",", ":")).encode() + b"\n"
        try:
            if self._file.write(line) != len(line):
                raise OSError("the disk is full")
            sync_file(self._file.fileno())
        except OSError:
            self._file.truncate(self._size)
            raise
        self._size += len(line)
        self._apply(change)

    def _apply(self, change: Json) -> None:
        own = self._objects.setdefault(change["clientID"], {})
        if DELETED in change:
            own.pop(change["id"], None)
            return
        own[change["id"]] = change
        if len(own) > self._kept:
            del own[next(iter(own))]
