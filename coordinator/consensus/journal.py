"""The journal: records that let a validator resume after a restart, without contradicting its earlier votes.

To avoid contradictions, it would be enough to record the votes. The journal also holds certificates and the
application's verdicts on blocks. These extra records matter if all validators restart at once. Without them, nobody
would remember the blocks that a quorum has accepted (notarized) but that are not final yet.

Each record can be decoded on its own. The host's storage adds lengths and checksums, and removes an incomplete last
record. If a record in the middle is corrupt, votes are lost. Do not replay the records after the corrupt one. Instead,
use `Start(rejoin_nonce)`: the validator then rejoins without voting twice.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass

from coordinator.consensus.certificate import Certificate, decode_certificate
from coordinator.consensus.errors import DecodeError
from coordinator.consensus.header import HEADER_BYTES, Header, decode_header
from coordinator.consensus.signing import VoteKind
from coordinator.consensus.wire import ZERO_HASH, Reader

_VOTE = struct.Struct(">BQQQ32s")
_FLOOR = struct.Struct(">QQQ")
_PLAN = struct.Struct(">QQ")
_LOSS = struct.Struct(">Q")

ERA_VIEWS = 10**10
"""A recovery takes place in the next view that is a multiple of this number. No chain gets there view by view."""


@dataclass(frozen=True, slots=True)
class VoteRecord:
    """A vote that this node has signed. Signing is deterministic, so the signature is not stored."""

    kind: VoteKind
    epoch: int
    view: int
    parent_view: int
    digest: bytes


@dataclass(frozen=True, slots=True)
class CertificateRecord:
    """A certificate that this node has built or verified."""

    certificate: Certificate


@dataclass(frozen=True, slots=True)
class CertifiedRecord:
    """The application's verdict on a block: whether it is valid. The block's payload is safely on disk."""

    header: Header
    ok: bool


@dataclass(frozen=True, slots=True)
class FloorRecord:
    """A note that this node lost records. The node must not vote in `epoch` until a view after `view` is final.

    `nonce` is the `rejoin_nonce` with which the node began to rejoin. `next_epoch_too` is True if the node may also
    have lost votes of the next epoch.
    """

    epoch: int
    view: int
    nonce: int = 0
    next_epoch_too: bool = True


@dataclass(frozen=True, slots=True)
class Plan:
    """The block from which a chain goes on after a disaster. It is notarized or final in `parent_view` of `epoch`."""

    epoch: int
    parent_view: int
    header: Header

    @property
    def view(self) -> int:
        """The view in which the validators finalize the block."""
        return (self.parent_view // ERA_VIEWS + 1) * ERA_VIEWS

    @property
    def round(self) -> tuple[int, int]:
        return self.epoch, self.view


@dataclass(frozen=True, slots=True)
class PledgeRecord:
    """This node's vote to finalize a plan. The node casts no other vote until the plan's round or a later one is final.

    A loss of records is named by its `FloorRecord.nonce`. `seen_losses` are those that this node knew of when it
    pledged. `own_loss` is its own loss, if the pledge has replaced the floor.
    """

    plan: Plan
    seen_losses: tuple[int, ...] = ()
    own_loss: int | None = None


Record = VoteRecord | CertificateRecord | CertifiedRecord | FloorRecord | PledgeRecord


def encode_record(record: Record) -> bytes:
    """Return the only valid encoding of the record."""
    if isinstance(record, VoteRecord):
        packed = _VOTE.pack(record.kind, record.epoch, record.view, record.parent_view, record.digest)
        return b"\x01" + packed
    if isinstance(record, CertificateRecord):
        return b"\x02" + record.certificate.encode()
    if isinstance(record, CertifiedRecord):
        return b"\x03" + record.header.encode() + (b"\x01" if record.ok else b"\x00")
    if isinstance(record, PledgeRecord):
        plan = _PLAN.pack(record.plan.epoch, record.plan.parent_view) + record.plan.header.encode()
        own = b"\x00" if record.own_loss is None else b"\x01" + _LOSS.pack(record.own_loss)
        return b"".join((b"\x05", plan, own, *map(_LOSS.pack, record.seen_losses)))
    packed = _FLOOR.pack(record.epoch, record.view, record.nonce)
    return b"\x04" + packed + (b"\x01" if record.next_epoch_too else b"\x00")


def decode_record(data: bytes) -> Record:
    """Return the record that these bytes encode. Raise DecodeError unless they are exactly one record."""
    reader = Reader(data, "record")
    kind = reader.u8("kind")
    if kind == 1:
        record: Record = _decode_vote(reader)
    elif kind == 2:
        record = CertificateRecord(decode_certificate(reader.take(reader.remaining, "certificate")))
    elif kind == 3:
        record = CertifiedRecord(decode_header(reader.take(HEADER_BYTES, "header")), _decode_flag(reader))
    elif kind == 4:
        epoch, view, nonce = _FLOOR.unpack(reader.take(_FLOOR.size, "floor"))
        record = FloorRecord(epoch, view, nonce, _decode_flag(reader))
    elif kind == 5:
        record = _decode_pledge(reader)
    else:
        raise DecodeError(f"record: there is no kind {kind}")
    reader.end()
    return record


def _decode_vote(reader: Reader) -> VoteRecord:
    kind, epoch, view, parent_view, digest = _VOTE.unpack(reader.take(_VOTE.size, "vote"))
    if kind not in VoteKind._value2member_map_:
        raise DecodeError(f"record: unknown vote kind {kind}")
    if kind == VoteKind.NULLIFY and (parent_view != 0 or digest != ZERO_HASH):
        raise DecodeError("record: a nullify vote must not name a block")
    if view < 1 or parent_view >= view:
        raise DecodeError(f"record: view {view} must be at least 1 and above parent view {parent_view}")
    return VoteRecord(VoteKind(kind), epoch, view, parent_view, digest)


def _decode_pledge(reader: Reader) -> PledgeRecord:
    epoch, parent_view = _PLAN.unpack(reader.take(_PLAN.size, "plan"))
    plan = Plan(epoch, parent_view, decode_header(reader.take(HEADER_BYTES, "header")))
    if plan.view >= 1 << 63:
        raise DecodeError(f"record: no recovery can follow view {parent_view}")
    own_loss = reader.u64("loss") if _decode_flag(reader) else None
    seen_losses = tuple(reader.u64("loss") for _ in range(reader.remaining // _LOSS.size))
    return PledgeRecord(plan, seen_losses, own_loss)


def _decode_flag(reader: Reader) -> bool:
    flag = reader.u8("flag")
    if flag > 1:
        raise DecodeError(f"record: the flag is {flag}, it must be 0 or 1")
    return flag == 1
