"""An index of the hub's settlements by height. It shows which ones to abort or close at the end of each block.

Key                          meaning
due/<height><sid>            the settlement is aborted at the end of block <height>, unless it is decided first
close/<height><sid>          the settlement is decided, and is closed at the end of block <height>
when/<sid>                   points to the settlement's current `due` or `close` key
member/<region> 0x00 <sid>   the region takes part in this unclosed settlement

<sid> is the settlement's id.

A frozen region is one whose chain has contradicted itself. An undecided settlement with a frozen participant is filed
under height 0. This makes it overdue at once, so the settlement is aborted at the end of the current block. Before the
hub closes a committed settlement, it normally waits for the participants to apply the decision. It does not wait for
frozen participants.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from coordinator.escrow.protocol.records import HubRecord
from coordinator.escrow.protocol.types import HEIGHT_MAX, SID_SIZE, Outcome, SettlementId
from coordinator.ledger.machine.view import Records

_DUE, _CLOSE, _WHEN, _MEMBER = b"due/", b"close/", b"when/", b"member/"
_HEIGHT_SIZE = 8


@dataclass(frozen=True, slots=True)
class HubIndex:
    """The index, stored in `records`.

    The hub keeps a committed settlement until its participants have applied the decision, but for at most
    `grace_blocks` after the deadline.
    """

    records: Records
    grace_blocks: int

    def put(self, record: HubRecord, frozen: tuple[str, ...]) -> None:
        """Add a settlement, or update its entries. `frozen` lists its frozen participants."""
        sid = record.sid.encode()
        self._remove_time(sid)
        key = _key(record, frozen, self.grace_blocks)
        self.records.put(key, b"")
        self.records.put(_WHEN + sid, key)
        for name in record.participants:
            self.records.put(_member(name) + sid, b"")

    def remove(self, record: HubRecord) -> None:
        """Remove a settlement that is closed."""
        sid = record.sid.encode()
        self._remove_time(sid)
        self.records.delete(_WHEN + sid)
        for name in record.participants:
            self.records.delete(_member(name) + sid)

    def due(self, height: int) -> Iterator[SettlementId]:
        """Yield the undecided settlements to abort at the end of this block."""
        return self._until(_DUE, height)

    def closing(self, height: int) -> Iterator[SettlementId]:
        """Yield the settlements to close at the end of this block."""
        return self._until(_CLOSE, height)

    def unclosed_of(self, region: str) -> tuple[SettlementId, ...]:
        """Return the ids of a region's settlements that are not closed."""
        return tuple(_sid(key) for key, _ in self.records.items(_member(region)))

    def _until(self, prefix: bytes, height: int) -> Iterator[SettlementId]:
        for key, _ in self.records.items(prefix):
            if int.from_bytes(key[len(prefix) : len(prefix) + _HEIGHT_SIZE], "big") > height:
                return
            yield _sid(key)

    def _remove_time(self, sid: bytes) -> None:
        key = self.records.get(_WHEN + sid)
        if key is not None:
            self.records.delete(key)


def _key(record: HubRecord, frozen: tuple[str, ...], grace_blocks: int) -> bytes:
    after = record.deadline_height + 1
    if record.outcome is None:
        prefix, height = _DUE, 0 if frozen else after
    else:
        pairs = zip(record.participants, record.applied, strict=True)
        waits = record.outcome is Outcome.COMMIT and not all(done or name in frozen for name, done in pairs)
        prefix, height = _CLOSE, after + grace_blocks if waits else after
    return prefix + min(height, HEIGHT_MAX).to_bytes(_HEIGHT_SIZE, "big") + record.sid.encode()


def _member(region: str) -> bytes:
    return _MEMBER + region.encode() + b"\0"


def _sid(key: bytes) -> SettlementId:
    return SettlementId.decode(key[-SID_SIZE:])
