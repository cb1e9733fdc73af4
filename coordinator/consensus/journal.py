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


Record = VoteRecord | CertificateRecord | CertifiedRecord | FloorRecord


def encode_record(record: Record) -> bytes:
    """Return the only valid encoding of the record."""
    if isinstance(record, VoteRecord):
        packed = _VOTE.pack(record.kind, record.epoch, record.view, record.parent_view, record.digest)
        return b"\x01" + packed
    if isinstance(record, CertificateRecord):
        return b"\x02" + record.certificate.encode()
    if isinstance(record, CertifiedRecord):
        return b"\x03" + record.header.encode() + (b"\x01" if record.ok else b"\x00")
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


def _decode_flag(reader: Reader) -> bool:
    flag = reader.u8("flag")
    if flag > 1:
        raise DecodeError(f"record: the flag is {flag}, it must be 0 or 1")
    return flag == 1
