"""Recognizes the format of a meter file by its content, and reads it."""

from __future__ import annotations

import io
import zlib
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from zipfile import BadZipFile, ZipFile

from gridaccord.inputs.meter_files.blocks import has_blocks, joined_blocks
from gridaccord.inputs.meter_files.columns import find_header, net_columns, with_preamble, without_sums
from gridaccord.inputs.meter_files.green_button import read_green_button
from gridaccord.inputs.meter_files.nem12 import is_nem, read_nem12
from gridaccord.inputs.meter_files.series import MeterFile, MeterFormat
from gridaccord.inputs.meter_files.tabular import read_tabular
from topology.errors import GridError
from topology.tables.table import Header, Table, parse_table
from topology.tables.text import Decoded, decoded, keyword, read_bytes

LARGEST_BYTES = 500_000_000
_HEAD_CHARACTERS = 4096
_GREEN_BUTTON = "Green Button"
_UNNAMED_QUALITY = ";rechnerisch ermittelt"
"""Wiener Netze marks substitute values like this, in a column without a name."""


def read_meter_file(path: Path, form: MeterFormat | None = None) -> MeterFile:
    """Read a table, a NEM12, NEM13 or Green Button file. It may be the only file in a ZIP archive.

    Raises GridError with the place and the remedy.
    """
    form = form or MeterFormat()
    return OpenedFile(path, form).read(form)


class OpenedFile:
    """A decoded file. `header` is the same for files of one layout, whatever their encoding. Raises GridError."""

    def __init__(self, path: Path, form: MeterFormat) -> None:
        self._source, self.form = str(path), form
        if path.is_file():
            _check_size(path.stat().st_size, self._source)
        content = decoded(_unpacked(read_bytes(path), self._source), self._source, form.notation)
        head = content.text[:_HEAD_CHARACTERS]
        self._content: str | Table
        if head.lstrip().startswith("<") or is_nem(head):
            self._content = content.text
            self.header = _GREEN_BUTTON if head.lstrip().startswith("<") else "NEM"
        else:
            if has_blocks(head):
                content = content._replace(text=joined_blocks(content.text, self._source))
            self._content = with_preamble(without_sums(_table(content, self._source, form)))
            self.header = ", ".join(keyword(name.encode("ascii", "ignore").decode()) for name in self._content.names)

    @property
    def has_net_column(self) -> bool:
        return isinstance(self._content, Table) and bool(net_columns(self._content))

    def read(self, form: MeterFormat) -> MeterFile:
        if isinstance(self._content, Table):
            found = read_tabular(replace(self._content, notation=form.notation), form)
        elif self.header == _GREEN_BUTTON:
            found = read_green_button(self._content, self._source, form)
        else:
            found = read_nem12(self._content, self._source, form.column)
        if not found.series:
            problem = "; ".join(["has no values of energy", *found.warnings])
            raise GridError(self._source, "", problem, "give a table, a NEM file or a Green Button file with readings")
        return found


def _table(content: Decoded, source: str, form: MeterFormat) -> Table:
    def with_quality(rows: Sequence[Sequence[str]]) -> Header | None:
        header = find_header(rows)
        return header._replace(next_name="quality") if header else None

    try:
        return parse_table(content, source, find_header, form.notation)
    except GridError:
        if _UNNAMED_QUALITY not in content.text:
            raise
    return parse_table(content, source, with_quality, form.notation)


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
