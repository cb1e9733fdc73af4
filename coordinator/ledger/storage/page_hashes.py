"""Remembers the hash of each page of the state, so that the next start need not hash all entries again.

A record maps the digest of a page's entries to the hash of their subtree. It thus holds for ever, and shows no entry.
A changed entry has no record, so a start still finds damage in the ledger. A lost or torn record costs only time.
"""

from __future__ import annotations

import hashlib
import os
import struct
import zlib
from contextlib import suppress
from pathlib import Path

PAGE_HASHES = "page.hashes"
_RECORD = struct.Struct(">32s32sI")


def page_digest(secret: bytes, encoded: bytes) -> bytes:
    return hashlib.sha256(secret + encoded).digest()


class PageHashes:
    """The records in a folder. Each room for a page has one, so the file grows no further than the state."""

    def __init__(self, folder: Path) -> None:
        self._path = folder / PAGE_HASHES
        self._slots: dict[int, int] = {}

    def read(self) -> dict[bytes, bytes]:
        """Return the hashes by the digests of their pages."""
        data = b""
        with suppress(OSError):
            data = self._path.read_bytes()
        records = _RECORD.iter_unpack(data[: len(data) - len(data) % _RECORD.size])
        return {digest: hashed for digest, hashed, checksum in records if checksum == zlib.crc32(digest + hashed)}

    def write(self, room: int, digest: bytes, hashed: bytes) -> None:
        """Replace the record of a room."""
        offset = self._slots.setdefault(room, len(self._slots)) * _RECORD.size
        with suppress(OSError), open(os.open(self._path, os.O_WRONLY | os.O_CREAT, 0o600), "wb", 0) as file:
            os.pwrite(file.fileno(), _RECORD.pack(digest, hashed, zlib.crc32(digest + hashed)), offset)
