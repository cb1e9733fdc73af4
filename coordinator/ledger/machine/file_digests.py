"""The digests by which a chain binds files in the folders of its nodes, such as a grid.

Each digest is a parameter of the chain. Genesis sets the first ones, and a quorum adds more with the change `file`.
No digest ever changes, because past results rest on its file.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from coordinator.ledger.errors import Rejected
from coordinator.ledger.formats.codec import Hash, Record
from coordinator.ledger.formats.records import PARAMETER, checked_name
from coordinator.ledger.machine.view import Context, View

FILE = "file"
FILE_PREFIX = "file:"
Digests = Mapping[str, str]
"""Digests in hexadecimal, by the paths of their files in the chain's folder."""


@dataclass(frozen=True, slots=True)
class BoundFile(Record):
    """The change `file`."""

    path: str
    digest: Hash

    @property
    def parameter(self) -> str:
        """The name of the parameter. A name cannot have a slash."""
        return FILE_PREFIX + self.path.replace("/", ":")


def bind_file(context: Context, content: bytes) -> None:
    """Store the digest of a file. Raises Rejected if the chain has another one."""
    file = BoundFile.decode(content)
    key = PARAMETER + checked_name(file.parameter).encode()
    digest = file.digest.hex().encode()
    if context.view.get(key) not in (None, digest):
        raise Rejected("bound", f"the chain has bound another {file.path}; copy that file from another validator")
    context.view.put(key, digest)


def digests_in(parameters: Mapping[str, str]) -> Digests:
    """Return the digests among the parameters of a chain."""
    of_files = (name for name in parameters if name.startswith(FILE_PREFIX))
    return {name.removeprefix(FILE_PREFIX).replace(":", "/"): parameters[name] for name in of_files}


def bound_digests(view: View) -> Digests:
    """Return the digests that a chain has now."""
    entries = view.items(PARAMETER + FILE_PREFIX.encode())
    return digests_in({key.removeprefix(PARAMETER).decode(): value.decode() for key, value in entries})
