"""Decodes users' files, and keeps text from becoming a formula in a spreadsheet."""

from __future__ import annotations

import csv
import logging
import re
import unicodedata
from collections.abc import Iterable
from pathlib import Path
from typing import Literal, NamedTuple, TextIO

from gridaccord_base.diagnostics import Diagnostic
from topology import codes
from topology.errors import GridError

DecimalMark = Literal[".", ","]
DateOrder = Literal["dmy", "mdy"]

LARGEST_TEXT_BYTES = 500_000_000
LARGEST_BYTES = 2_000_000_000
"""The limit for the tables and archives of a case."""
_WORKBOOKS_AND_ARCHIVES = (b"PK\x03\x04", b"\xd0\xcf\x11\xe0", b"\x1f\x8b")
_FORMULA = re.compile(r"(?![-+]\d+(\.\d+)?$)'*(\s*[-+=@]|[\t\r])")


class Notation(NamedTuple):
    """The user's answers to questions that a file may leave open. None means that the file must show it."""

    decimal: DecimalMark | None = None
    date_order: DateOrder | None = None
    time_zone: str | None = None
    encoding: str | None = None
    how_to_set: str = ""
    """Tells the user where to answer, such as `give --{flag} {value}`. `{key}` is the flag with underscores."""

    def setting(self, key: str, value: str) -> str:
        """Return the instruction to set an option."""
        return self.how_to_set.format(key=key, flag=key.replace("_", "-"), value=value)

    def remedy(self, in_file: str, key: str, value: str) -> str:
        """Return the remedy for an ambiguous file: an option if there is one, or a change in the file."""
        return f"{self.setting(key, value)}, or {in_file}" if self.how_to_set else in_file


def read_bytes(path: Path, largest_bytes: int = LARGEST_TEXT_BYTES) -> bytes:
    """Return the content of a file. Raises GridError."""
    try:
        if path.stat().st_size > largest_bytes:
            problem = f"is larger than {largest_bytes // 10**6:,} MB"
            raise GridError(str(path), "", problem, "check that it is the right file, or save a part of it")
        return path.read_bytes()
    except OSError as error:
        raise GridError(str(path), "", f"cannot be read ({error.strerror})", "give a readable file") from None


class Decoded(NamedTuple):
    """The text of a file, and a warning if its encoding had to be assumed. `mark` is its byte order mark, if any."""

    text: str
    encoding: str = "utf-8"
    mark: bytes = b""
    warnings: tuple[Diagnostic, ...] = ()


def decoded(content: bytes, source: str, notation: Notation) -> Decoded:
    """Return the text in the encoding that its mark shows, in UTF-8, or in the user's code page. Raises GridError."""
    if content.startswith(_WORKBOOKS_AND_ARCHIVES):
        raise GridError(source, "", "is a workbook or an archive", "save the table as CSV, or unpack it")
    if b"\0\0" in (content[0:4:2], content[1:4:2]):
        raise GridError(source, "", "seems to be UTF-16 without a byte order mark", "save it in UTF-8")
    if content.isascii():
        return Decoded(content.decode())
    # This import takes a tenth of the time of `clear`, and most files need none.
    from bs4 import UnicodeDammit

    logging.getLogger("bs4.dammit").setLevel(logging.ERROR)  # It takes an empty text for a damaged one.
    candidates = ["utf-8", notation.encoding or "cp1252"]
    # Latin-1 decodes any bytes. So the library never comes to its guesses, which depend on other installed libraries.
    read = UnicodeDammit(content, user_encodings=[*candidates, "latin-1"])
    accepted = [marked] if (marked := read.detector.sniffed_encoding) else candidates
    remedy = notation.remedy("save it as CSV in UTF-8", "encoding", "cp1250 (for example)")
    if not read.original_encoding or read.original_encoding not in map(read.find_codec, accepted):
        raise GridError(source, "", f"is not text in {' or '.join(accepted)}", remedy)
    text = Decoded(read.unicode_markup or "", read.original_encoding, content[: len(content) - len(read.markup)])
    if text.encoding != "cp1252" or notation.encoding:
        return text
    file = Path(source).name
    problem = f"{file} is not UTF-8 and was read as cp1252"
    return text._replace(warnings=(codes.ENCODING_ASSUMED(problem, [file], f"if names look wrong, {remedy}"),))


def as_text(cell: str) -> str:
    """Return a cell for CSV output. Text that a spreadsheet would run as a formula gets a leading apostrophe."""
    return f"'{cell}" if _FORMULA.match(cell) else cell


def write_rows(stream: TextIO, rows: Iterable[Iterable[object]]) -> None:
    """Write rows of a CSV file, in which no text is a formula. Give numbers as numbers."""
    guarded = ([as_text(cell) if isinstance(cell, str) else cell for cell in row] for row in rows)
    csv.writer(stream, lineterminator="\n").writerows(guarded)


def cleaned(cell: str) -> str:
    """Return a cell without padding and without the apostrophe of `as_text`, with one spelling of each accent."""
    cell = cell.strip("\0\ufeff\u200b").strip()
    if cell.startswith("'") and _FORMULA.match(cell, 1):
        cell = cell[1:]
    return cell if cell.isascii() else unicodedata.normalize("NFC", cell)


def keyword(text: str) -> str:
    """Return the form in which column names and keywords are compared: `Demand (MW)` becomes `demand_mw`."""
    return "_".join(re.findall(r"[^\W_]+|%", unicodedata.normalize("NFKC", text).casefold()))
