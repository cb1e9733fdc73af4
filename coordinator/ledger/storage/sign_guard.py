"""The sign guard: a small file that lists a key's votes, so that the key never signs conflicting ones (equivocation).

The node also logs its votes in another file, the journal. Even if the journal is lost, wrong or restored from a backup,
the guard refuses every vote that conflicts with an earlier one. There are three kinds of votes: notarize (accept a
block), finalize (make it final), and nullify (skip the view). Within one view, the guard refuses:

- two votes of the same kind for different blocks
- a finalize vote and a nullify vote, in either order
- a notarize vote after a nullify vote (the reverse order is allowed)

The guard also refuses all votes up to and including a certain view, called the floor. The floor rises with each final
block, and the guard forgets the votes at or below the floor.

Each vote is written to the guard and to the journal before it is sent. At that moment only the journal is forced to the
disk (fsync). The guard's file is synced later, with the next final block (`sync`). When a node starts, it copies any
missing votes from the journal to the guard. A killed process therefore loses no vote. A power failure can erase the
guard's latest votes, but the journal still has them. They are gone only if the journal is lost too.

The file begins with the chain's id, the public key and the floor. The votes follow, each with a checksum.
Incomplete votes at the end are dropped. Any other damage, or a missing file, raises GuardCorrupt, and the node does
not start. docs/guides/operate.md explains how to get the node voting again.
"""

from __future__ import annotations

import os
import struct
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from coordinator.consensus.signing import VoteKind
from coordinator.ledger.errors import GuardCorrupt, SigningRefused
from coordinator.ledger.storage.files import (
    CHECKSUM_SIZE,
    SECTOR_SIZE,
    ClosableFile,
    checksum,
    create_private,
    install_replacement,
    lock_file,
    read_all,
    sync_file,
    write_all,
    write_replacement,
)

_MAGIC = b"gridaccord-guard-1\n"
_HEAD = struct.Struct(">19s32s32sQQ")
_RECORD = struct.Struct(">BQQQ32s")
_HEAD_SIZE = _HEAD.size + CHECKSUM_SIZE
_RECORD_SIZE = _RECORD.size + CHECKSUM_SIZE
_COMPACT_RECORDS = 4096

Round = tuple[int, int]
"""An (epoch, view) pair. These pairs sort in the order of time."""


@dataclass(frozen=True, slots=True)
class Vote:
    """A vote that a validator signs. A nullify vote has parent view 0 and a zero digest."""

    kind: VoteKind
    epoch: int
    view: int
    parent_view: int
    digest: bytes

    @property
    def round(self) -> Round:
        """Epoch and view."""
        return self.epoch, self.view


class SignGuard(ClosableFile):
    """Remembers the votes of one key on one chain, and refuses conflicting ones. Only one process can open its file."""

    def __init__(self, path: Path, chain_id: bytes, public_key: bytes) -> None:
        """Open a guard. Raises GuardCorrupt."""
        self._path = path
        self._chain_id = chain_id
        self._public_key = public_key
        self._votes: dict[Round, list[Vote]] = {}
        self._floor: Round = (0, 0)
        self._failed = False
        try:
            self._file = os.open(path, os.O_RDWR)
        except FileNotFoundError:
            raise GuardCorrupt(
                f"{path}: there is no sign guard; move the ledger away, and start the node once with --rejoin"
            ) from None
        try:
            self._lock()
            self._load()
        except BaseException:
            os.close(self._file)
            raise

    @classmethod
    def create(cls, path: Path, chain_id: bytes, public_key: bytes, floor: Round = (0, 0)) -> Self:
        """Create a guard that accepts only votes above the floor. Raises GuardCorrupt if the file exists."""
        try:
            create_private(path, _head(chain_id, public_key, floor))
        except FileExistsError:
            raise GuardCorrupt(f"{path}: there is a sign guard already; open it") from None
        return cls(path, chain_id, public_key)

    @property
    def floor(self) -> Round:
        """The guard refuses all votes up to and including this (epoch, view) pair."""
        return self._floor

    def votes(self) -> tuple[Vote, ...]:
        """Return every vote above the floor."""
        return tuple(vote for votes in self._votes.values() for vote in votes)

    def check(self, votes: Sequence[Vote]) -> list[Vote]:
        """Return the votes that are not recorded yet, and record nothing. Raises SigningRefused for a conflict.

        The guard accepts a repeat of a recorded vote, because signing it again gives the same bytes.
        """
        new: list[Vote] = []
        by_round = {vote.round: list(self._votes.get(vote.round, ())) for vote in votes}
        for vote in votes:
            known = by_round[vote.round]
            _check(vote, known, self._floor)
            if vote not in known:
                known.append(vote)
                new.append(vote)
        return new

    def remember(self, votes: Sequence[Vote]) -> None:
        """Record votes before their signatures are sent. If this raises SigningRefused, no signature may be sent."""
        new = self.check(votes)
        if new:
            self._append(b"".join(_record(vote) for vote in new))
        for vote in new:
            self._votes.setdefault(vote.round, []).append(vote)

    def raise_floor(self, epoch: int, view: int) -> None:
        """Refuse all further votes for this view and earlier ones.

        Call this when the view has a final block. The floor never moves back.
        """
        floor = (epoch, view)
        if floor <= self._floor:
            return
        self._floor = floor
        self._votes = {place: votes for place, votes in self._votes.items() if place > floor}
        size = os.lseek(self._file, 0, os.SEEK_END)
        if size >= _HEAD_SIZE + _COMPACT_RECORDS * _RECORD_SIZE:
            self.compact()

    def clear(self) -> None:
        """Forget the floor and all votes. Only a recovery may do this, while the journal keeps the key from voting."""
        self._floor = (0, 0)
        self._votes = {}
        self.compact()

    def sync(self) -> None:
        """Make all recorded votes durable."""
        sync_file(self._file)

    def compact(self) -> None:
        """Rewrite the file with the floor and the votes above it."""
        kept = b"".join(map(_record, self.votes()))
        handle = write_replacement(self._path, _head(self._chain_id, self._public_key, self._floor) + kept)
        lock_file(handle)
        install_replacement(self._path)
        os.close(self._file)
        self._file = handle

    def close(self) -> None:
        """Close the file, so that another process can open it."""
        os.close(self._file)

    def _append(self, data: bytes) -> None:
        """Append records.

        After a failure, the content on disk is unknown. The guard then refuses all votes until it is opened again.
        """
        if self._failed:
            raise GuardCorrupt(f"{self._path}: an earlier write failed; make room on the disk and start again")
        self._failed = True
        write_all(self._file, data)
        self._failed = False

    def _lock(self) -> None:
        try:
            lock_file(self._file)
        except BlockingIOError:
            raise GuardCorrupt(f"{self._path}: another process signs with this key; stop it first") from None
        if not os.path.samestat(os.fstat(self._file), self._path.stat()):
            # Another process replaced the file after we opened it and before we locked it.
            raise GuardCorrupt(f"{self._path}: another process signs with this key; stop it first")

    def _load(self) -> None:
        data = read_all(self._file)
        head = data[: _HEAD.size]
        if len(data) < _HEAD_SIZE or data[_HEAD.size : _HEAD_SIZE] != checksum(head):
            raise GuardCorrupt(f"{self._path}: the beginning is damaged; {_REMEDY}")
        magic, chain_id, public_key, epoch, view = _HEAD.unpack(head)
        if (magic, chain_id, public_key) != (_MAGIC, self._chain_id, self._public_key):
            raise GuardCorrupt(f"{self._path}: the guard belongs to another chain or key; put back the right file")
        self._floor = (epoch, view)
        for place in range(_HEAD_SIZE, len(data), _RECORD_SIZE):
            record = data[place : place + _RECORD_SIZE]
            body = record[: _RECORD.size]
            if len(record) == _RECORD_SIZE and record[_RECORD.size :] == checksum(body) and body[0] in _KINDS:
                self._load_record(body)
            elif any(data[place + _RECORD_SIZE :]) or not _is_torn(record, place):
                raise GuardCorrupt(f"{self._path}: the record at byte {place} is damaged; {_REMEDY}")
            else:
                os.ftruncate(self._file, place)
                sync_file(self._file)
                break
        os.lseek(self._file, 0, os.SEEK_END)

    def _load_record(self, body: bytes) -> None:
        kind, epoch, view, parent_view, digest = _RECORD.unpack(body)
        vote = Vote(VoteKind(kind), epoch, view, parent_view, digest)
        if vote.round > self._floor:
            self._votes.setdefault(vote.round, []).append(vote)


_KINDS = tuple(int(kind) for kind in VoteKind)
_REMEDY = "move this file and the ledger away, and start the node once with --rejoin"


def _check(vote: Vote, known: Sequence[Vote], floor: Round) -> None:
    where = f"{vote.kind.name.lower()} in epoch {vote.epoch}, view {vote.view}"
    if vote.round <= floor:
        raise SigningRefused(
            f"{where}: the vote is too old; this key may vote only after epoch {floor[0]}, view {floor[1]} (its floor)"
        )
    for other in known:
        if other.kind == vote.kind and other != vote:
            raise SigningRefused(
                f"{where}: this key already voted for another block; a second vote would be equivocation"
            )
        if {other.kind, vote.kind} == {VoteKind.NULLIFY, VoteKind.FINALIZE}:
            raise SigningRefused(
                f"{where}: this key already signed a {other.kind.name.lower()} vote; the two votes conflict"
            )
        if other.kind is VoteKind.NULLIFY and vote.kind is VoteKind.NOTARIZE and vote not in known:
            raise SigningRefused(f"{where}: this key already signed a nullify vote, so it may no longer notarize")


def _is_torn(record: bytes, place: int) -> bool:
    """Return whether a record is incomplete: it is cut short, or its end was never written and contains only zeros.

    A record ends with its checksum, so a checksum of all zeros counts as never written. A checksum can also span two
    disk sectors, and a crash may lose just the second. It is then enough that the second part is all zeros.
    """
    sector = SECTOR_SIZE - place % SECTOR_SIZE
    end = record[max(_RECORD.size, sector) :] or record[_RECORD.size :]
    return len(record) < _RECORD_SIZE or not any(end)


def _head(chain_id: bytes, public_key: bytes, floor: Round) -> bytes:
    head = _HEAD.pack(_MAGIC, chain_id, public_key, *floor)
    return head + checksum(head)


def _record(vote: Vote) -> bytes:
    body = _RECORD.pack(vote.kind, vote.epoch, vote.view, vote.parent_view, vote.digest)
    return body + checksum(body)
