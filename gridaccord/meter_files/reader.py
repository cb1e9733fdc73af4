"""Recognizes the format of a meter file by its content, and reads it."""

from __future__ import annotations

import io
import zlib
from pathlib import Path
from zipfile import BadZipFile, ZipFile

from gridaccord.meter_files.columns import find_header
from gridaccord.meter_files.green_button import read_green_button
from gridaccord.meter_files.nem12 import is_nem, read_nem12
from gridaccord.meter_files.series import MeterFile, MeterFormat
from gridaccord.meter_files.tabular import read_tabular
from topology.errors import GridError
from topology.tables.table import parse_table
from topology.tables.text import encoding_of, read_bytes

LARGEST_BYTES = 500_000_000
_HEAD_BYTES = 4096


def read_meter_file(path: Path, form: MeterFormat | None = None) -> MeterFile:
    """Read a table, a NEM12 file or a Green Button file. It may be the only file in a ZIP archive.

    Raises GridError with the place and the remedy.
    """
    source, form = str(path), form or MeterFormat()
    if path.is_file():
        _check_size(path.stat().st_size, source)
    content = _unpacked(read_bytes(path), source)
    encoding, _ = encoding_of(content, source, form.notation)
    head = content[:_HEAD_BYTES].decode(encoding, errors="replace")
    if head.lstrip().startswith("<"):
        found = read_green_button(content.decode(encoding), source, form)
    elif is_nem(head):
        found = read_nem12(content.decode(encoding), source, form.column)
    else:
        found = read_tabular(parse_table(content, source, find_header, form.notation), form)
    if not found.series:
        problem = "; ".join(["has no values of energy", *found.warnings])
        raise GridError(source, "", problem, "give a table, a NEM12 file or a Green Button file with readings")
    return found


def _check_size(size_bytes: int, source: str) -> None:
    if size_bytes > LARGEST_BYTES:
        raise GridError(source, "", f"is larger than {LARGEST_BYTES // 10**6} MB", "split it by day or by meter")


def _unpacked(content: bytes, source: str) -> bytes:
    """Return the only file of a ZIP archive. Any other content stays as it is."""
    if not content.startswith(b"PK\x03\x04"):
        return content
    try:
        with ZipFile(io.BytesIO(content)) as archive:
            files = [one for one in archive.infolist() if not one.is_dir() and not one.filename.startswith("__MACOSX")]
            if len(files) != 1:
                return content
            _check_size(files[0].file_size, source)
            with archive.open(files[0]) as stream:
                return stream.read(LARGEST_BYTES)
    except (BadZipFile, RuntimeError, EOFError, OSError, zlib.error) as error:
        raise GridError(source, "", f"cannot be unpacked ({error})", "give the unpacked file") from None
