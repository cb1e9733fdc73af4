"""A simulated disk with a journal, payloads, and a sign guard, which is a second copy of the votes.

The journal has a frame for each record and block: a length, a checksum, and the content. Some faults force the node to
rejoin. The node then follows the chain without voting, until it can no longer contradict its earlier votes.

These faults can happen, and a node must survive each of them:

    torn tail    some unsynchronised frames survive a crash, but the last one is incomplete. The node can safely drop
                 that frame, because it has not sent any message that depends on it.
    ledger ahead the newest final blocks survive a crash, but the unsynchronised journal records do not. This can happen
                 because a real node first writes final blocks to its ledger, and then synchronises the journal.
    full disk    nothing more can be synchronised. The node stops before its next message and restarts with free space.
    lost sync    the disk reported success but lost the newest frames. If the sign guard has a vote that the journal
                 lacks, the node must rejoin.
    bit flip     one bit of a durable frame changed. If a good frame follows the bad one, the journal is corrupt and
                 the node must rejoin. A bad last frame looks like a torn tail and is dropped. If it held a vote, the
                 sign guard reveals the loss, and the node must rejoin.
    lost disk    everything is gone, including blocks and the guard. The operator notices the loss and makes the node
                 rejoin from genesis.

After a lost sync, a bit flip or a lost disk, a node counts as damaged until it may vote again and has caught up.
The simulator ensures that fewer than a third of the validators are Byzantine or damaged. No protocol survives more.

The simulator never damages payloads. It also assumes that an operator who restores a backup makes the node
rejoin. A node cannot detect such a restore, because the journal and the guard then lack the same votes.
"""

from __future__ import annotations

import random
import zlib
from dataclasses import dataclass, field

from coordinator.consensus.certificate import Certificate, decode_certificate
from coordinator.consensus.core.rejoin import NEVER
from coordinator.consensus.errors import DecodeError
from coordinator.consensus.header import HEADER_BYTES, Header, decode_header
from coordinator.consensus.journal import FloorRecord, Record, VoteRecord, decode_record, encode_record
from gridaccord_base.errors import GridAccordError

_MAGIC = b"\xa5GAJ"
_HEAD_BYTES = 12
_RECORD, _BLOCK = b"R", b"B"


@dataclass(frozen=True, slots=True)
class StoredBlock:
    """A delivered block. `certificate` is None if the block became final through a later block's certificate."""

    header: Header
    certificate: Certificate | None


Entry = Record | StoredBlock


@dataclass(frozen=True, slots=True)
class Recovery:
    """The result of reading a disk after a restart. If the journal is damaged, `records` ends before the damage."""

    records: tuple[Record, ...]
    must_rejoin: bool
    finding: str


class DiskFull(GridAccordError):
    """Nothing more can be made durable."""


@dataclass(slots=True)
class Disk:
    """The disk of one node.

    `compact` moves blocks from the journal (`entries`) to `blocks`. A block in `blocks` can be lost only if the whole
    disk is lost.
    """

    entries: list[Entry] = field(default_factory=list)
    synced: int = 0
    image: bytes | None = None
    """The journal's bytes after damage; None while `entries` is accurate."""
    blocks: list[StoredBlock] = field(default_factory=list)
    payloads: dict[bytes, bytes] = field(default_factory=dict)
    guard: dict[tuple[int, int, int], VoteRecord] = field(default_factory=dict)
    """Signed votes by epoch, view and kind."""
    rejoining: bool = False
    """True while the node must rejoin. This is durable, so a crash during the rejoin does not clear it."""
    full: bool = False

    def append(self, entry: Entry) -> None:
        """Write an entry. It is durable only after `sync`."""
        self.entries.append(entry)

    def sync(self) -> list[Entry]:
        """Make all entries durable and return the new ones. The guard records votes before they are sent."""
        if self.full:
            raise DiskFull
        fresh = self.entries[self.synced :]
        for entry in fresh:
            if isinstance(entry, VoteRecord):
                self.guard[entry.epoch, entry.view, int(entry.kind)] = entry
            elif isinstance(entry, FloorRecord):
                self.rejoining = entry.view == NEVER
        self.synced = len(self.entries)
        return fresh

    def compact(self, checkpoint: tuple[Record, ...], final: tuple[int, int]) -> None:
        """Replace the journal with a shorter one, atomically. `final` is the latest finalized (epoch, view)."""
        self.blocks += [entry for entry in self.entries if isinstance(entry, StoredBlock)]
        self.entries = list(checkpoint)
        self.synced = len(self.entries)
        self.guard = {key: vote for key, vote in self.guard.items() if key[:2] > final}

    def all_blocks(self) -> list[StoredBlock]:
        """Return every delivered block, in order."""
        return self.blocks + [entry for entry in self.entries if isinstance(entry, StoredBlock)]

    # Crashes and damage.

    def crash(self, rng: random.Random, torn: bool, ledger_ahead: bool = False) -> None:
        """Lose all entries that are not synchronised.

        With `torn`, some of them survive, but the last is incomplete. With `ledger_ahead`, final blocks survive.
        """
        kept = rng.randint(self.synced, len(self.entries)) if torn else self.synced
        blocks = self._certified_blocks(self.entries[kept:]) if ledger_ahead else []
        self.image = None
        if torn and kept < len(self.entries):
            cut = frame(self.entries[kept])
            self.image = b"".join(map(frame, self.entries[:kept])) + cut[: rng.randrange(len(cut))]
        self.entries[kept:] = blocks
        self.synced = len(self.entries)
        self.full = False

    @staticmethod
    def _certified_blocks(entries: list[Entry]) -> list[StoredBlock]:
        """Return the blocks that a real ledger would have stored: all up to the last one with a certificate."""
        blocks = [entry for entry in entries if isinstance(entry, StoredBlock)]
        while blocks and blocks[-1].certificate is None:
            blocks.pop()
        return blocks

    def lose_syncs(self, rng: random.Random) -> None:
        """Lose some of the newest durable frames."""
        kept = max(0, len(self.entries) - rng.randint(1, 12))
        del self.entries[kept:]
        self.synced = kept
        self.image = None

    def flip_bit(self, rng: random.Random) -> None:
        """Flip one bit of the journal."""
        data = bytearray(b"".join(map(frame, self.entries)))
        if data:
            data[rng.randrange(len(data))] ^= 1 << rng.randrange(8)
            self.image = bytes(data)

    def lose_everything(self) -> None:
        """Replace the disk by a new, empty one."""
        self.entries, self.synced, self.image = [], 0, None
        self.blocks, self.payloads, self.guard = [], {}, {}
        self.rejoining = True

    # Recovery.

    def recover(self, epoch_length: int) -> Recovery:
        """Read the journal after a restart: drop a torn tail, and detect corruption and lost votes."""
        finding = "clean"
        if self.image is not None:
            self.entries, finding = parse(self.image)
            self.image = None
        self.synced = len(self.entries)
        if self._lacks_votes(epoch_length):
            finding = f"{finding}, votes lost"
        if finding not in ("clean", "torn"):
            self.rejoining = True
        records = tuple(entry for entry in self.entries if not isinstance(entry, StoredBlock))
        return Recovery(records, self.rejoining, finding)

    def _lacks_votes(self, epoch_length: int) -> bool:
        """Return whether the journal lacks a vote that the sign guard has.

        Views in which the node will never vote again are ignored. These are the final views, and the views that an
        earlier rejoin ruled out (FloorRecord).
        """
        final = newest_final(self.all_blocks(), epoch_length)
        floors = [(entry.epoch, entry.view) for entry in self.entries if isinstance(entry, FloorRecord)]
        above = max([final, *(floor for floor in floors if floor[1] != NEVER)])
        journal = [entry for entry in self.entries if isinstance(entry, VoteRecord)]
        return any(vote not in journal for key, vote in self.guard.items() if key[:2] > above)


def newest_final(blocks: list[StoredBlock], epoch_length: int) -> tuple[int, int]:
    """Return the latest final (epoch, view). If the last block ended epoch e, the result is (e + 1, 0)."""
    if blocks and blocks[-1].header.height % epoch_length == 0:
        return blocks[-1].header.epoch + 1, 0
    for block in reversed(blocks):
        if block.certificate is not None:
            return block.certificate.epoch, block.certificate.view
    return 0, 0


def frame(entry: Entry) -> bytes:
    """Encode an entry as a frame: magic, length, checksum, then the record or block."""
    if isinstance(entry, StoredBlock):
        certificate = b"" if entry.certificate is None else entry.certificate.encode()
        content = _BLOCK + entry.header.encode() + certificate
    else:
        content = _RECORD + encode_record(entry)
    return _MAGIC + len(content).to_bytes(4, "big") + zlib.crc32(content).to_bytes(4, "big") + content


def parse(data: bytes) -> tuple[list[Entry], str]:
    """Return the entries before the first bad frame, and the finding: `clean`, `torn` or `corrupt`.

    A bad frame is corrupt if a good frame follows anywhere after it; otherwise the bad frame is torn.
    """
    entries: list[Entry] = []
    offset = 0
    while offset < len(data):
        content = _frame_at(data, offset)
        if content is None:
            behind = data.find(_MAGIC, offset + 1)
            while behind >= 0:
                if _frame_at(data, behind) is not None:
                    return entries, "corrupt"
                behind = data.find(_MAGIC, behind + 1)
            return entries, "torn"
        try:
            entries.append(_decode(content))
        except DecodeError:
            return entries, "corrupt"
        offset += _HEAD_BYTES + len(content)
    return entries, "clean"


def _frame_at(data: bytes, offset: int) -> bytes | None:
    head = data[offset : offset + _HEAD_BYTES]
    if len(head) < _HEAD_BYTES or head[:4] != _MAGIC:
        return None
    content = data[offset + _HEAD_BYTES : offset + _HEAD_BYTES + int.from_bytes(head[4:8], "big")]
    whole = len(content) == int.from_bytes(head[4:8], "big")
    return content if whole and zlib.crc32(content) == int.from_bytes(head[8:12], "big") else None


def _decode(content: bytes) -> Entry:
    if content[:1] == _RECORD:
        return decode_record(content[1:])
    rest = content[1 + HEADER_BYTES :]
    return StoredBlock(decode_header(content[1 : 1 + HEADER_BYTES]), decode_certificate(rest) if rest else None)
