"""An index of the escrow events of a chain, in a file beside the ledger. If the file is missing, it is built again."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from coordinator.escrow.chain.chains import ESCROW_EVENT
from coordinator.escrow.chain.missing import Kind
from coordinator.escrow.protocol.types import (
    Closed,
    Decided,
    Event,
    Opened,
    Receipt,
    SettlementId,
    Verdict,
    decode_event,
)
from coordinator.ledger.formats.receipt import Receipt as BlockReceipt
from coordinator.ledger.storage.index_file import open_index
from coordinator.ledger.storage.store import Store
from gridaccord_base.stamps import Format

_FORMAT = Format("escrow-index")
_TABLE = "events (kind INTEGER, sid BLOB, height INTEGER, place INTEGER, number INTEGER, PRIMARY KEY (kind, sid))"
_BLOCKS_PER_STEP = 1_000


@dataclass(frozen=True, slots=True)
class EventPlace:
    """The location of an event: the block's height, the receipt's index in the block, and the event's number."""

    height: int
    place: int
    number: int


class EscrowIndex:
    """Finds an event in the ledger, given its kind and its settlement id.

    Commits do not wait for the disk, because rows lost in a crash can be rebuilt from the ledger.
    """

    def __init__(self, path: Path) -> None:
        self._connection = open_index(path, _FORMAT, _TABLE)
        row = self._connection.execute("SELECT height FROM done").fetchone()
        self._done = 0 if row is None else row[0]
        self._first_height = 1

    def catch_up(self, store: Store) -> None:
        """Add the final blocks that are not in the index yet, and forget those that the ledger has dropped."""
        tip = store.state.header.height
        if self._first_height < store.first_height:
            self._first_height = store.first_height
            self._connection.execute("DELETE FROM events WHERE height < ?", (self._first_height,))
        self._done = max(self._done, self._first_height - 1)
        while self._done < tip:
            last = min(tip, self._done + _BLOCKS_PER_STEP)
            heights = range(self._done + 1, last + 1)
            rows = [row for height in heights for receipt in store.receipts(height) for row in _rows(receipt)]
            execute = self._connection.execute
            execute("BEGIN")
            self._connection.executemany("INSERT OR REPLACE INTO events VALUES (?, ?, ?, ?, ?)", rows)
            execute("INSERT OR REPLACE INTO done VALUES (1, ?)", (last,))
            execute("COMMIT")
            self._done = last

    def find(self, kind: Kind, sid: SettlementId) -> EventPlace | None:
        """Return the place of an event, or None."""
        query = "SELECT height, place, number FROM events WHERE kind = ? AND sid = ?"
        row: tuple[int, int, int] | None = self._connection.execute(query, (kind.value, sid.encode())).fetchone()
        return None if row is None else EventPlace(*row)

    def after(self, kind: Kind, sid: SettlementId | None, most: int) -> list[SettlementId]:
        """Return the next ids that have an event of this kind. None stands for the beginning."""
        query = "SELECT sid FROM events WHERE kind = ? AND sid > ? ORDER BY sid LIMIT ?"
        rows = self._connection.execute(query, (kind.value, b"" if sid is None else sid.encode(), most))
        return [SettlementId.decode(row) for (row,) in rows]

    def close(self) -> None:
        """Release the file."""
        self._connection.close()


def _rows(receipt: BlockReceipt) -> Iterator[tuple[int, bytes, int, int, int]]:
    for number, event in enumerate(receipt.events):
        if event.kind == ESCROW_EVENT:
            kind, sid = _key(decode_event(event.payload))
            yield kind.value, sid.encode(), receipt.height, receipt.place, number


def _key(event: Event) -> tuple[Kind, SettlementId]:
    match event:
        case Opened(sid):
            return Kind.OPENED, sid
        case Decided(sid):
            return Kind.DECIDED, sid
        case Closed(watermark):
            return Kind.CLOSED, watermark
        case Receipt(verdict=Verdict.APPLIED, sid=sid):
            return Kind.APPLIED, sid
        case Receipt(sid=sid):
            return Kind.VERDICT, sid
