"""The entries that only the hubs of a tree have. `steps` writes them; validators read them.

Key                          entry
watched/<interval><member>   Watched: the flowgates with which the next interval begins. `OWN` stands for the hub itself
objected/<member>            how often the member has objected in this interval
share/<member>               Share: the last agreement in which a group took part
"""

from __future__ import annotations

from dataclasses import dataclass

from coordinator.escrow.chain.books import RegionLedger
from coordinator.escrow.chain.handlers import ESCROW_GROUP
from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.statements.groups import Watched
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Int64, Record

OWN = 2**32 - 1
_WATCHED, _OBJECTED, _SHARE = b"watched/", b"objected/", b"share/"


@dataclass(frozen=True, slots=True)
class Share(Record):
    """A group receives this amount for an agreed interval, in micro-units.

    A group takes part in no later interval before it has passed this on. So it finds the entry even after an outage.
    """

    interval: Interval
    amount: Int64


@dataclass(frozen=True, slots=True)
class TreeBooks:
    """The further entries of a hub in a tree."""

    hub: HubIntervals

    @property
    def as_member(self) -> RegionLedger:
        """The books that a group keeps as a member of the hub above it."""
        context = self.hub.context
        return RegionLedger(context.of_module(ESCROW_GROUP.prefix))

    def watched(self, member: int) -> Watched:
        """Return the first flowgates of a member in the current interval. They are final after the COMMIT step."""
        last = self.hub.last
        found = None if last is None else self.hub.records.find(_key(_WATCHED + last.encode(), member), Watched)
        return found or Watched()

    def share(self, member: int) -> Share | None:
        """Return the last agreement in which a group took part."""
        return self.hub.records.find(_key(_SHARE, member), Share)

    # Writing.

    def put_watched(self, interval: Interval, member: int, watched: Watched) -> None:
        """Store the first flowgates for the interval after this one."""
        self.hub.records.put(_key(_WATCHED + interval.encode(), member), watched.encode())

    def put_share(self, member: int, share: Share) -> None:
        """Store what a group receives."""
        self.hub.records.put(_key(_SHARE, member), share.encode())

    def count_objection(self, member: int) -> int:
        """Add an objection of a member, and return how many it has made in this interval."""
        key = _key(_OBJECTED, member)
        count = int.from_bytes(self.hub.records.get(key) or b"", "big") + 1
        self.hub.records.put(key, count.to_bytes(8, "big"))
        return count

    def forget_earlier(self) -> None:
        """Delete the entries of earlier intervals. The flowgates of the last one stay while its session lasts."""
        records, last = self.hub.records, self.hub.last
        kept = () if last is None or self.hub.session is None else (_WATCHED + last.encode(),)
        for key, _ in (*records.items(_WATCHED), *records.items(_OBJECTED)):
            if not key.startswith(kept):
                records.delete(key)


def _key(prefix: bytes, member: int) -> bytes:
    return prefix + member.to_bytes(4, "big")
