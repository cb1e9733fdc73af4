"""The number of this release and the hash of its source, as `--version` and every manifest give them."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from functools import cache
from pathlib import Path

VERSION = "0.11.0"
"""The metadata of an editable install keeps the number of the day of installation, so the source has its own."""
PACKAGES = ("actors", "coordinator", "gridaccord", "gridaccord_base", "protos", "topology")
ROOT = Path(__file__).parents[1]
"""The folder that holds the packages."""
_DIGITS = 12


def sources() -> Iterator[tuple[str, bytes]]:
    """Yield the path and the content of each module. A checkout and its wheel give the same, on any system."""
    names = (path.relative_to(ROOT).as_posix() for package in PACKAGES for path in (ROOT / package).rglob("*.py"))
    for name in sorted(names):
        # Only a wheel has the examples in a package. Editors leave copies with names that Python cannot import.
        if not name.startswith("gridaccord/examples/") and name[:-3].replace("/", "_").isidentifier():
            yield name, (ROOT / name).read_bytes().replace(b"\r\n", b"\n")


@cache
def release() -> str:
    """Return the version and the hash of the source, such as `0.4.0+3f9a1c0b77de`."""
    digest = hashlib.sha256()
    for name, content in sources():
        digest.update(f"{name} {len(content)}\n".encode() + content)
    return f"{VERSION}+{digest.hexdigest()[:_DIGITS]}"
