"""The source code of this package: Ray workers run a copy of it, and results record its hash."""

from __future__ import annotations

import hashlib
from functools import cache
from importlib.metadata import version
from io import BytesIO
from pathlib import Path
from platform import python_version_tuple
from zipfile import ZipFile, ZipInfo

_PACKAGES = ("actors", "coordinator", "gridaccord", "gridaccord_base", "protos", "topology")
_DIGITS = 12


@cache
def source_archive() -> bytes:
    """Return all modules as a zip archive. The same sources always give the same bytes."""
    root = Path(__file__).parents[2]
    stream = BytesIO()
    with ZipFile(stream, "w") as archive:
        for package in _PACKAGES:
            for path in sorted((root / package).rglob("*.py")):
                archive.writestr(ZipInfo(path.relative_to(root).as_posix()), path.read_bytes())
    return stream.getvalue()


@cache
def code_versions() -> dict[str, str]:
    """Return the versions of all code that results depend on. GridAccord's version ends with a hash of its sources."""
    sources = hashlib.sha256(source_archive()).hexdigest()[:_DIGITS]
    return {"gridaccord": f"{version('gridaccord')}+{sources}", **library_versions()}


def library_versions() -> dict[str, str]:
    """Return the versions of Python and of the installed libraries that results depend on."""
    return {name: version(name) for name in ("highspy", "numpy")} | {"python": ".".join(python_version_tuple()[:2])}
