"""Keeps a gateway's readings, offers and instructions in a file. Methods write their changes to disk before returning.

Table         Content
readings      signed readings and their delivery status
offers        offers that the gateway has sealed and not opened, with their salt
sent_offers   offers whose hash was sent without a reply so far; they may have replaced the sealed ones
instructions  the verified set point of each resource in each interval
limits        the verified limits of each resource's connection in each interval
failures      the last failure of each resource that has had one
progress      height up to which the gateway has processed the chain's statements

The field `refusal` holds the status of a reading. It is '' while the reading waits for delivery, and NULL once the
reading is final. If the node refuses the reading, the field holds the reason.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from coordinator.interval.statements.connection_limits import LimitOrder
from coordinator.interval.statements.sealed import OpenedOffers
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Int64, Record
from coordinator.ledger.formats.column import Column, SignedColumn
from coordinator.ledger.storage.database import open_sqlite, transaction, translate_errors
from coordinator.scheduling.model import Output
from gridaccord_base.stamps import Format

_FORMAT = Format("gateway")
STORE_FILE = "gateway.sqlite"
_TABLES = (
    "readings (device TEXT, start_s INTEGER, column BLOB NOT NULL, signature BLOB NOT NULL, refusal TEXT,"
    " PRIMARY KEY (device, start_s)) WITHOUT ROWID",
    "offers (start_s INTEGER PRIMARY KEY, opened BLOB NOT NULL)",
    "sent_offers (start_s INTEGER, opened BLOB NOT NULL, UNIQUE (start_s, opened))",
    "instructions (start_s INTEGER, resource TEXT, power_w INTEGER NOT NULL, PRIMARY KEY (start_s, resource))",
    "limits (resource TEXT, start_s INTEGER, leaf BLOB NOT NULL, PRIMARY KEY (resource, start_s))",
    "failures (resource TEXT PRIMARY KEY, failure BLOB NOT NULL)",
    "progress (one INTEGER PRIMARY KEY CHECK (one = 1), height INTEGER NOT NULL)",
)
_WAITING = ""
_KEPT_S = 7 * 86_400
Place = tuple[str, int]
"""Identifies a reading by its device and the start of its interval."""


@dataclass(frozen=True, slots=True)
class Failure(Record):
    """The last interval for which a resource had failed, and its last registered costs with any power."""

    start_s: Int64
    sound: Output | None


def place(signed: SignedColumn) -> Place:
    """Return the `Place` of a signed reading. In the gateway, each `SignedColumn` holds just one reading."""
    return signed.column.device, signed.column.start_s


def refused_readings(path: Path) -> list[tuple[Column, str]]:
    """Return the readings that a gateway has set aside, each with the reason. The gateway may run meanwhile."""
    if not path.exists():
        return []
    with translate_errors(path), closing(open_sqlite(path, "mode=ro")) as connection:
        rows = connection.execute("SELECT column, refusal FROM readings WHERE refusal != ?", (_WAITING,))
        return [(Column.decode(column), reason) for column, reason in rows]


class Store:
    """The gateway's file. Any method may raise StoreError, or StoreFull if the disk is full."""

    def __init__(self, path: Path) -> None:
        """Open the file, or create it. Queue previously refused readings for another attempt."""
        self._path = path
        os.close(os.open(path, os.O_CREAT | os.O_RDWR, 0o600))
        with translate_errors(path):
            self._connection = open_sqlite(path)
            _FORMAT.stamp_database(self._connection, path)
            self._connection.execute("PRAGMA journal_mode = WAL")
            self._connection.execute("PRAGMA synchronous = FULL")
            self._connection.execute("PRAGMA fullfsync = ON")
            # Delivered readings must stay neither in free pages nor in the log, so the log is cut back often.
            for setting in ("secure_delete = ON", "wal_autocheckpoint = 32", "journal_size_limit = 0"):
                self._connection.execute(f"PRAGMA {setting}")
            for table in _TABLES:
                self._connection.execute(f"CREATE TABLE IF NOT EXISTS {table}")
        self._change("UPDATE readings SET refusal = ? WHERE refusal IS NOT NULL", [(_WAITING,)])

    def close(self) -> None:
        """Close the file."""
        self._connection.close()

    # Readings.

    def add_readings(self, columns: Sequence[SignedColumn]) -> None:
        """Store new readings. Each `SignedColumn` must hold exactly one."""
        rows = [(*place(signed), signed.column.encode(), signed.signature, _WAITING) for signed in columns]
        self._change("INSERT INTO readings VALUES (?, ?, ?, ?, ?)", rows)

    def waiting_readings(self, most: int) -> list[SignedColumn]:
        """Return the oldest readings that are still to be delivered."""
        query = "SELECT column, signature FROM readings WHERE refusal = ? ORDER BY start_s, device LIMIT ?"
        rows = self._rows(query, _WAITING, most)
        return [SignedColumn(Column.decode(column), signature) for column, signature in rows]

    def last_readings(self) -> dict[str, int]:
        """For each device, return the interval start of its latest reading."""
        return dict(self._rows("SELECT device, max(start_s) FROM readings GROUP BY device"))

    def set_final(self, readings: Iterable[Place]) -> None:
        """Mark readings as final. Delete these devices' older readings if they are final too."""
        places = sorted(readings)
        self._change("UPDATE readings SET refusal = NULL WHERE device = ? AND start_s = ?", places)
        self._change("DELETE FROM readings WHERE device = ? AND start_s < ? AND refusal IS NULL", places)

    def refuse(self, readings: Iterable[Place], reason: str) -> None:
        """Mark readings as refused. They stay in the file, and the gateway sends them again after a restart."""
        rows = [(reason, *reading) for reading in readings]
        self._change("UPDATE readings SET refusal = ? WHERE device = ? AND start_s = ?", rows)

    def queue_again(self, readings: Iterable[Place]) -> None:
        """Let refused readings wait for another attempt."""
        self.refuse(readings, _WAITING)

    def drop_readings_after(self, devices: Iterable[str], time_s: float) -> None:
        """Delete the readings of intervals that begin after a time, where a clock that was ahead has dated them.

        A device keeps them if one is final, or if it has no earlier reading. The given time may then be the wrong one.
        """
        query = "SELECT min(start_s) <= ? AND NOT max(start_s > ? AND refusal IS NULL) FROM readings WHERE device = ?"
        misdated = [(device, time_s) for device in devices if self._rows(query, time_s, time_s, device)[0][0]]
        self._change("DELETE FROM readings WHERE device = ? AND start_s > ?", misdated)

    # Offers.

    def add_offers(self, opened: OpenedOffers) -> None:
        """Store offers that the chain has sealed. They replace all others of their interval."""
        start_s = opened.offers.interval.start_s
        self._change("INSERT OR REPLACE INTO offers VALUES (?, ?)", [(start_s, opened.encode())])
        self._change("DELETE FROM sent_offers WHERE start_s = ?", [(start_s,)])

    def add_sent_offers(self, opened: OpenedOffers) -> None:
        """Store offers before their hash is sent."""
        self._change(
            "INSERT OR REPLACE INTO sent_offers VALUES (?, ?)", [(opened.offers.interval.start_s, opened.encode())]
        )

    def refuse_offers(self, opened: OpenedOffers) -> None:
        """Forget offers whose hash the chain has refused."""
        self._change("DELETE FROM sent_offers WHERE opened = ?", [(opened.encode(),)])

    def sent_offers(self, interval: Interval) -> list[OpenedOffers]:
        """Return the offers that were sent without a reply, the newest first."""
        rows = self._rows("SELECT opened FROM sent_offers WHERE start_s = ? ORDER BY rowid DESC", interval.start_s)
        return [OpenedOffers.decode(opened) for (opened,) in rows]

    def unopened_starts_s(self) -> list[int]:
        """Return the start of each interval for which the chain may hold a hash, in order."""
        rows = self._rows("SELECT start_s FROM offers UNION SELECT start_s FROM sent_offers ORDER BY 1")
        return [start_s for (start_s,) in rows]

    def forget_offers(self, until: Interval) -> None:
        """Delete the offers for an interval and for all earlier ones."""
        self._change("DELETE FROM offers WHERE start_s <= ?", [(until.start_s,)])
        self._change("DELETE FROM sent_offers WHERE start_s <= ?", [(until.start_s,)])

    def offers(self, interval: Interval) -> OpenedOffers | None:
        """Return the offers for an interval, or None."""
        rows = self._rows("SELECT opened FROM offers WHERE start_s = ?", interval.start_s)
        return OpenedOffers.decode(rows[0][0]) if rows else None

    def add_failures(self, failures: Mapping[str, Failure]) -> None:
        """Store failures, by resource. A day that was planned during a failure has no costs of that resource."""
        rows = [(resource, failure.encode()) for resource, failure in failures.items()]
        self._change("INSERT OR REPLACE INTO failures VALUES (?, ?)", rows)

    def failures(self) -> dict[str, Failure]:
        """Return the last failure of each resource."""
        rows = self._rows("SELECT resource, failure FROM failures")
        return {resource: Failure.decode(failure) for resource, failure in rows}

    # Instructions.

    def add_instructions(self, interval: Interval, power_w: Mapping[str, int]) -> None:
        """Store instructions. A second one for an interval replaces one from a block that the chain has dropped."""
        rows = [(interval.start_s, resource, power) for resource, power in power_w.items()]
        self._change("INSERT OR REPLACE INTO instructions VALUES (?, ?, ?)", rows)
        self._change("DELETE FROM instructions WHERE start_s < ?", [(interval.start_s - _KEPT_S,)])

    def instructions(self, interval: Interval) -> dict[str, int]:
        """Return the set points for an interval, by resource."""
        return dict(self._rows("SELECT resource, power_w FROM instructions WHERE start_s = ?", interval.start_s))

    def add_limits(self, interval: Interval, orders: Mapping[str, LimitOrder]) -> None:
        """Store the limits of an interval, by resource."""
        rows = [(resource, interval.start_s, order.encode()) for resource, order in orders.items()]
        self._change("INSERT OR REPLACE INTO limits VALUES (?, ?, ?)", rows)
        self._change("DELETE FROM limits WHERE start_s < ?", [(interval.start_s - _KEPT_S,)])

    def limits(self, resource: str, time_s: float) -> LimitOrder | None:
        """Return a resource's last limits that have begun by this time. They may have ended."""
        query = "SELECT leaf FROM limits WHERE resource = ? AND start_s <= ? ORDER BY start_s DESC LIMIT 1"
        return next((LimitOrder.decode(leaf) for (leaf,) in self._rows(query, resource, time_s)), None)

    @property
    def height(self) -> int | None:
        """The height up to which the gateway has processed the chain's statements, or None."""
        rows = self._rows("SELECT height FROM progress")
        return rows[0][0] if rows else None

    def set_height(self, height: int) -> None:
        """Store the height up to which the gateway has processed the chain's statements."""
        self._change("INSERT OR REPLACE INTO progress VALUES (1, ?)", [(height,)])

    def _change(self, statement: str, rows: Iterable[Sequence[object]]) -> None:
        with translate_errors(self._path), transaction(self._connection):
            self._connection.executemany(statement, rows)

    def _rows(self, query: str, *values: object) -> list[Any]:
        with translate_errors(self._path):
            return self._connection.execute(query, values).fetchall()
