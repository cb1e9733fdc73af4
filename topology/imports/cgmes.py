"""Reads a CGMES model through pypowsybl. Its profiles are XML files in a folder or an archive, each perhaps packed."""

from __future__ import annotations

import io
import zlib
from collections.abc import Iterator
from pathlib import Path
from xml.etree.ElementTree import ParseError
from zipfile import BadZipFile, ZipFile

from topology.account import NO_PROFILES, Account, Use
from topology.errors import GridError
from topology.grid import Case
from topology.imports.cim_objects import CimObjects
from topology.imports.draft import Draft
from topology.imports.powsybl import buses_of, case_of, load_network
from topology.tables.text import read_bytes

_LARGEST_BYTES = 2_000_000_000
_HEAD_BYTES = 20_000
_REMEDY = "give a ZIP file or a folder with the CGMES profiles EQ, SSH and TP, and the boundary files"


def cgmes_files(path: Path) -> tuple[Path, ...]:
    """Return the files of the model at `path`, or nothing if it cannot be one."""
    files = sorted(path.iterdir()) if path.is_dir() else [path]
    return tuple(file for file in files if file.suffix.lower() in (".xml", ".zip"))


def read_cgmes(path: Path) -> Case:
    """Read a model. Elements keep their mRID. Raises GridError."""
    packed, has_state = io.BytesIO(), False
    draft, objects = Draft(path), CimObjects()
    with ZipFile(packed, "w") as archive:
        for number, (name, content) in enumerate(_profiles(path, draft.account)):
            # A document type could make the parser open other files.
            if b"<!DOCTYPE" in content:
                raise GridError(str(path), name, "has a document type, which CGMES files never have", "remove it")
            has_state |= b"SteadyStateHypothesis" in content[:_HEAD_BYTES]
            try:
                objects.add_profile(content)
            except (ParseError, LookupError, ValueError) as error:
                raise GridError(str(path), name, f"cannot be read ({error})", _REMEDY) from None
            archive.writestr(f"grid{number}_{Path(name).stem}.xml", content)
    if not has_state:
        raise GridError(str(path), "", "has no CGMES profile SSH, which holds the demand", _REMEDY)
    network = load_network(packed.getvalue(), ".zip", path, _REMEDY)
    # A line to a boundary point names the injection there in one of its properties.
    others = {*network.get_aliases()["alias"], *network.get_elements_properties()["value"]}
    objects.enter(draft.account, {*network.get_identifiables().index, *others})
    return case_of(network, buses_of(network), draft)


def _profiles(path: Path, account: Account) -> Iterator[tuple[str, bytes]]:
    waiting, left_bytes = (
        [(file.name, read_bytes(file, _LARGEST_BYTES), 0) for file in cgmes_files(path)],
        _LARGEST_BYTES,
    )
    while waiting:
        name, content, depth = waiting.pop(0)
        if name.lower().endswith(".xml") and b"http://iec.ch/TC57/" in content[:_HEAD_BYTES]:
            yield name, content
        elif name.lower().endswith(".zip") and not name.startswith("__MACOSX") and depth < 3:
            try:
                with ZipFile(io.BytesIO(content)) as archive:
                    left_bytes -= sum(one.file_size for one in archive.infolist())
                    if left_bytes < 0:
                        raise GridError(
                            str(path), "", "unpacks to more than 2 GB", "keep only the profiles of one time"
                        )
                    waiting += [(one, archive.read(one), depth + 1) for one in sorted(archive.namelist())]
            except (BadZipFile, RuntimeError, EOFError, OSError, zlib.error) as error:
                raise GridError(str(path), "", f"{name} cannot be unpacked ({error})", _REMEDY) from None
        elif not name.startswith("__MACOSX") and content:
            account.add(Use.UNUSED, NO_PROFILES, "", [name])
