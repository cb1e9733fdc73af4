"""The source code of this package: Ray workers run a copy of it, and results record its hash."""

from __future__ import annotations

from functools import cache
from importlib.metadata import version
from io import BytesIO
from platform import python_version_tuple
from zipfile import ZipFile, ZipInfo

from gridaccord_base.release import ROOT, release, sources


@cache
def source_archive() -> bytes:
    """Return all modules and the files of a report's page as a zip archive. The same sources give the same bytes."""
    stream = BytesIO()
    with ZipFile(stream, "w") as archive:
        for name, content in sources():
            archive.writestr(ZipInfo(name), content)
        for file in sorted(file for kind in ("css", "html", "js") for file in ROOT.glob(f"gridaccord/report/*.{kind}")):
            archive.writestr(ZipInfo(file.relative_to(ROOT).as_posix()), file.read_bytes())
    return stream.getvalue()


@cache
def code_versions() -> dict[str, str]:
    """Return the versions of all code that results depend on. GridAccord's version ends with a hash of its sources."""
    return {"gridaccord": release(), **library_versions()}


def library_versions() -> dict[str, str]:
    """Return the versions of Python and of the installed libraries that results depend on."""
    return {name: version(name) for name in ("highspy", "numpy")} | {"python": ".".join(python_version_tuple()[:2])}
