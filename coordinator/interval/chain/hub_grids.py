"""The hub's records of regions whose grids have changed. With `hub_outages`, they determine each interval's topology.

Key                   entry
grid/<region><start>  Stated: the region's summary for the intervals from this start on
grids/<region>        the number of the region's last accepted summary
"""

from __future__ import annotations

from dataclasses import dataclass

from coordinator.interval.statements.grids import AS_AT_GENESIS, Summaries
from coordinator.ledger.formats.codec import Height, Record, Rest, Uint32
from coordinator.ledger.machine.view import Records

_STATED, _LAST_STATEMENT = b"grid/", b"grids/"


@dataclass(frozen=True, slots=True)
class Stated(Record):
    """A region's encoded `GridSummary`. `restarts` counts its summaries that came when the interval had begun."""

    region: Uint32
    from_s: Height
    restarts: Uint32
    summary: Rest

    @property
    def key(self) -> bytes:
        return _STATED + self.region.to_bytes(4, "big") + self.from_s.to_bytes(8, "big")


@dataclass(frozen=True, slots=True)
class HubGrids:
    """Entries of the module `interval_hub`. Anyone may read them; only that module's handlers write them."""

    records: Records

    def _stated(self) -> list[Stated]:
        return [Stated.decode(value) for _, value in self.records.items(_STATED)]

    def summaries(self, start_s: int, since_s: int = 0) -> Summaries:
        """Return the summaries for the interval that starts at this time. The oldest known one has just ended.

        Summaries for intervals before `since_s` do not count.
        """
        latest = {one.region: one.summary for one in self._stated() if since_s <= one.from_s <= start_s}
        return tuple((region, summary) for region, summary in latest.items() if summary != AS_AT_GENESIS)

    def restarts(self, start_s: int) -> dict[int, int]:
        """Return how often each region has restarted the interval at this time with a summary."""
        return {one.region: one.restarts for one in self._stated() if one.from_s == start_s}

    def last_statement(self, region: int) -> int:
        """Return the number of a region's last accepted summary, or 0."""
        return int.from_bytes(self.records.get(_LAST_STATEMENT + region.to_bytes(4, "big")) or b"", "big")

    # Writing.

    def drop(self, from_s: int) -> None:
        """Delete the summaries for the intervals from this time on."""
        for one in self._stated():
            if one.from_s >= from_s:
                self.records.delete(one.key)

    def add(self, new: Stated, open_s: int, known_from_s: int) -> None:
        """Store a region's next summary, in place of those for `open_s` or later.

        The region's history before `known_from_s` is dropped, so a region has only a few entries.
        """
        own = [one for one in self._stated() if one.region == new.region]
        outdated = [one for one in own if one.from_s <= known_from_s][:-1]
        for one in (*outdated, *(one for one in own if one.from_s >= open_s)):
            self.records.delete(one.key)
        self.records.put(new.key, new.encode())
        number = self.last_statement(new.region) + 1
        self.records.put(_LAST_STATEMENT + new.region.to_bytes(4, "big"), number.to_bytes(4, "big"))
