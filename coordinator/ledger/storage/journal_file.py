"""A validator's journal on disk: its votes and other consensus records, and the payloads of blocks not yet final.

A record must be on the disk before the node sends a message that depends on it. Every vote therefore waits for the
journal, so an append must be fast: it is one write at the end of the file, and one fsync. Each append writes one frame:
a group of records with a checksum. If a crash leaves the last frame incomplete, the whole frame is dropped. This is
safe, because the node had not sent the messages that depend on that frame.

Any other damage raises JournalCorrupt. The journal's votes are then lost, and the node must rejoin: it stops voting
until the chain has passed every view in which it may have voted. The sign guard (`sign_guard.py`) keeps a second record
of the votes, and refuses to sign any vote that conflicts with them. When the journal is long, the node rewrites it with
only the records that it still needs.
"""

from __future__ import annotations

import errno
import os
import struct
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from types import MappingProxyType
from typing import Self

from coordinator.ledger.errors import JournalCorrupt, StoreError, StoreFull
from coordinator.ledger.storage.files import (
    CHECKSUM_SIZE,
    SECTOR_SIZE,
    ClosableFile,
    checksum,
    create_private,
    install_replacement,
    read_all,
    sync_file,
    write_all,
    write_replacement,
)

_MAGIC = b"gridaccord-journal-1\n"
_HEAD = struct.Struct(">21s32s32sQ")
_FRAME = struct.Struct(">QI")
_ENTRY = struct.Struct(">cI")
_HEAD_SIZE = _HEAD.size + CHECKSUM_SIZE
_FRAME_HEAD_SIZE = _FRAME.size + CHECKSUM_SIZE
_RECORD, _PAYLOAD = b"R", b"P"
_DIGEST_SIZE = 32
_LONG_RECORDS = 1024
_LONG_BYTES = 64 * 2**20


@dataclass(frozen=True, slots=True)
class JournalContent:
    """The records that a journal held when it was opened.

    If the last frame was incomplete, `dropped_bytes` is its size.
    """

    records: tuple[bytes, ...]
    dropped_bytes: int

    @property
    def message(self) -> str:
        """A description for the log."""
        if not self.dropped_bytes:
            return "the journal is complete"
        return f"dropped an incomplete write of {self.dropped_bytes} bytes at the journal's end; nothing depends on it"


class JournalFile(ClosableFile):
    """An open journal of one key on one chain.

    It needs no file lock of its own, because the sign guard's lock already keeps other processes out.
    """

    def __init__(self, path: Path, chain_id: bytes, public_key: bytes) -> None:
        """Open a journal and read its records into `found`. Raises JournalCorrupt."""
        self.syncs_appends = True
        """If False, appended records survive a killed process, but not a power failure."""
        self._path = path
        self._owner = chain_id, public_key
        self._payloads: dict[bytes, tuple[int, int]] = {}
        self._records = 0
        self._long_records, self._long_bytes = _LONG_RECORDS, _LONG_BYTES
        self._failed = False
        try:
            self._file = os.open(path, os.O_RDWR)
        except FileNotFoundError:
            raise JournalCorrupt(f"{path}: there is no journal; start the node with --rejoin") from None
        try:
            self.found = self._load()
        except BaseException:
            os.close(self._file)
            raise

    @classmethod
    def create(cls, path: Path, chain_id: bytes, public_key: bytes) -> Self:
        """Create an empty journal. Raises JournalCorrupt if the file exists."""
        try:
            create_private(path, _head(chain_id, public_key, 1))
        except FileExistsError:
            raise JournalCorrupt(f"{path}: there is a journal already; open it") from None
        return cls(path, chain_id, public_key)

    @property
    def needs_rewrite(self) -> bool:
        """True if the journal has become so long that the node should rewrite it."""
        return self._records > self._long_records or self._size > self._long_bytes

    def demand_rewrite(self) -> None:
        """Set `needs_rewrite`, so that dropped payloads leave the file. Any thread may call this."""
        self._long_bytes = 0

    def append(self, records: Sequence[bytes], payloads: Mapping[bytes, bytes] = MappingProxyType({})) -> None:
        """Write consensus records and payloads (keyed by digest) atomically. They are durable when this returns.

        Raises StoreFull or StoreError. After such an error, nobody knows how much of the data is on the disk. All later
        appends therefore fail until the journal is opened again.
        """
        if not (records or payloads):
            return
        if self._failed:
            raise StoreError(f"{self._path}: an earlier write failed; make room on the disk and start again")
        frame, places = _frame(self._sequence, records, payloads)
        self._failed = True
        with _translated(self._path):
            write_all(self._file, frame)
            if self.syncs_appends:
                sync_file(self._file)
        self._failed = False
        self._take(places, len(records), len(frame))

    def payload(self, digest: bytes) -> bytes | None:
        """Return a payload that was written and not dropped, or None."""
        place = self._payloads.get(digest)
        return None if place is None else os.pread(self._file, place[1], place[0])

    def drop(self, digests: Sequence[bytes]) -> None:
        """Forget payloads that are no longer needed. The next rewrite removes them from the file."""
        for digest in digests:
            self._payloads.pop(digest, None)

    def retain(self, digests: Collection[bytes]) -> None:
        """Drop all payloads except these."""
        self.drop([digest for digest in self._payloads if digest not in digests])

    def rewrite(self, records: Sequence[bytes]) -> None:
        """Atomically replace all records with these, keeping the payloads. Raises StoreFull or StoreError."""
        payloads = {digest: os.pread(self._file, size, place) for digest, (place, size) in self._payloads.items()}
        frame, places = _frame(self._sequence, records, payloads)
        with _translated(self._path):
            handle = write_replacement(self._path, _head(*self._owner, self._sequence) + frame)
            install_replacement(self._path)
        os.close(self._file)
        self._file, self._size, self._records = handle, _HEAD_SIZE, 0
        self._take(places, len(records), len(frame))
        # Let the journal double before the next rewrite. Otherwise a large journal would be rewritten at every append.
        self._long_records = max(_LONG_RECORDS, 2 * self._records)
        self._long_bytes = max(_LONG_BYTES, 2 * self._size)

    def close(self) -> None:
        """Close the file."""
        os.close(self._file)

    def _take(self, places: Mapping[bytes, tuple[int, int]], records: int, size: int) -> None:
        for digest, (place, length) in places.items():
            self._payloads[digest] = self._size + place, length
        self._records += records
        self._size += size
        self._sequence += 1

    # Opening.

    def _load(self) -> JournalContent:
        data = read_all(self._file)
        head = data[: _HEAD.size]
        if len(data) < _HEAD_SIZE or data[_HEAD.size : _HEAD_SIZE] != checksum(head):
            raise JournalCorrupt(f"{self._path}: the beginning is damaged; {_REMEDY}")
        magic, chain_id, public_key, self._sequence = _HEAD.unpack(head)
        if (magic, chain_id, public_key) != (_MAGIC, *self._owner):
            raise JournalCorrupt(f"{self._path}: the journal belongs to another chain or key; {_REMEDY}")
        self._size = _HEAD_SIZE
        found: list[bytes] = []
        while self._size < len(data):
            body = _body_at(data, self._size, self._sequence)
            if body is None:
                return JournalContent(tuple(found), self._cut(data))
            records, places = _entries(body)
            found += records
            shifted = {digest: (place + _FRAME_HEAD_SIZE, size) for digest, (place, size) in places.items()}
            self._take(shifted, len(records), _FRAME_HEAD_SIZE + len(body) + CHECKSUM_SIZE)
        os.lseek(self._file, 0, os.SEEK_END)
        return JournalContent(tuple(found), 0)

    def _cut(self, data: bytes) -> int:
        """Drop an incomplete last frame and return its size in bytes. Raises JournalCorrupt for other damage."""
        if not _is_torn(data, self._size, self._sequence):
            raise JournalCorrupt(f"{self._path}: damaged at byte {self._size} of {len(data)}; {_REMEDY}")
        os.ftruncate(self._file, self._size)
        sync_file(self._file)
        os.lseek(self._file, 0, os.SEEK_END)
        return len(data) - self._size


_REMEDY = "move the file away and start the node: it rejoins safely, because the sign guard remembers its votes"


def _head(chain_id: bytes, public_key: bytes, sequence: int) -> bytes:
    head = _HEAD.pack(_MAGIC, chain_id, public_key, sequence)
    return head + checksum(head)


def _frame(
    sequence: int, records: Sequence[bytes], payloads: Mapping[bytes, bytes]
) -> tuple[bytes, dict[bytes, tuple[int, int]]]:
    """Return an encoded frame, and each payload's position in it. Payloads precede the records that need them."""
    parts: list[bytes] = []
    places: dict[bytes, tuple[int, int]] = {}
    size = _FRAME_HEAD_SIZE
    for digest, payload in payloads.items():
        parts += (_ENTRY.pack(_PAYLOAD, _DIGEST_SIZE + len(payload)), digest, payload)
        size += _ENTRY.size + _DIGEST_SIZE
        places[digest] = size, len(payload)
        size += len(payload)
    for record in records:
        parts += (_ENTRY.pack(_RECORD, len(record)), record)
    body = b"".join(parts)
    head = _FRAME.pack(sequence, len(body))
    return b"".join((head, checksum(head), body, checksum(head, body))), places


def _frame_length(data: bytes, place: int, sequence: int) -> int | None:
    """Return the body length of the frame at `place`, or None if no frame with this number begins there."""
    head = data[place : place + _FRAME.size]
    if data[place + _FRAME.size : place + _FRAME_HEAD_SIZE] != checksum(head):
        return None
    number, length = _FRAME.unpack(head)
    return int(length) if number == sequence else None


def _body_at(data: bytes, place: int, sequence: int) -> bytes | None:
    length = _frame_length(data, place, sequence)
    if length is None:
        return None
    start, end = place + _FRAME_HEAD_SIZE, place + _FRAME_HEAD_SIZE + length
    body = data[start:end]
    is_whole = data[end : end + CHECKSUM_SIZE] == checksum(data[place : place + _FRAME.size], body)
    return body if is_whole else None


def _is_torn(data: bytes, place: int, sequence: int) -> bool:
    """Return whether an incomplete last frame begins at `place`.

    Such a frame is cut short, or some of its sectors were never written and contain only zeros.
    """
    length = _frame_length(data, place, sequence)
    if length is None:
        return len(data[place:].rstrip(b"\0")) < _FRAME_HEAD_SIZE
    end = place + _FRAME_HEAD_SIZE + length + CHECKSUM_SIZE
    if end != len(data):
        return end > len(data)
    edges = [place, *range(place - place % SECTOR_SIZE + SECTOR_SIZE, end, SECTOR_SIZE), end]
    pieces = [data[start:stop] for start, stop in pairwise(edges)]
    return not all(map(any, (*pieces, data[end - CHECKSUM_SIZE :])))


def _entries(body: bytes) -> tuple[list[bytes], dict[bytes, tuple[int, int]]]:
    """Return the records of a frame's body, and each payload's position in it."""
    records: list[bytes] = []
    places: dict[bytes, tuple[int, int]] = {}
    at = 0
    while at < len(body):
        kind, size = _ENTRY.unpack_from(body, at)
        at += _ENTRY.size
        if kind == _RECORD:
            records.append(body[at : at + size])
        else:
            places[body[at : at + _DIGEST_SIZE]] = at + _DIGEST_SIZE, size - _DIGEST_SIZE
        at += size
    return records, places


@contextmanager
def _translated(path: Path) -> Iterator[None]:
    """Turn errors of the operating system into StoreFull or StoreError."""
    try:
        yield
    except OSError as error:
        if error.errno in (errno.ENOSPC, errno.EDQUOT, errno.EFBIG):
            raise StoreFull(f"{path}: the disk or its quota is full, so the data is not stored; make room") from error
        raise StoreError(f"{path}: {error}") from error
