"""The registers of a region's meters as they were known at any block, read from its ledger."""

from __future__ import annotations

from array import array
from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Collection, Iterable
from operator import add

from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import INT64_MAX
from coordinator.ledger.storage.reading_store import StoredReadings
from gridaccord.audit.run_ledgers import ChainFile


class Registers:
    """The registers of all devices. If a reading was corrected, its latest version up to the given height is used."""

    def __init__(self, chain: ChainFile, intervals: Collection[Interval]) -> None:
        """Read the ledger, unless there are no intervals to check."""
        self._shown: defaultdict[str, list[array[int]]] = defaultdict(lambda: [array("q") for _ in range(3)])
        """The times, registers and heights of each device's readings, in the order of time and version."""
        with chain.reading() as connection:
            for device, history in StoredReadings(connection).histories() if intervals else ():
                starts_s, durations_s, _, _, registers_wh, heights = zip(*history, strict=True)
                self._shown[device] = [
                    array("q", one) for one in (map(add, starts_s, durations_s), registers_wh, heights)
                ]

    def increase_wh(self, device: str, interval: Interval, height: int = INT64_MAX) -> int | None:
        """Return the increase of a register in an interval, or None if it lacks a reading."""
        before, after = self._at(device, interval.start_s, height), self._at(device, interval.end_s, height)
        return None if before is None or after is None else after[0] - before[0]

    def last_height(self, devices: Iterable[str], interval: Interval) -> int:
        """Return the height of the last block with a reading that `increase_wh` needs, or 0 if there is none."""
        ends = (self._at(device, at_s, INT64_MAX) for device in devices for at_s in (interval.start_s, interval.end_s))
        return max((end[1] for end in ends if end), default=0)

    def around_wh(self, device: str, at_s: int, height: int) -> dict[int, int]:
        """Return the nearest registers on both sides of a time, keyed by their times."""
        times_s, _, heights = self._shown[device]
        sides = reversed(range(bisect_right(times_s, at_s))), range(bisect_left(times_s, at_s), len(times_s))
        nearest_s = (next((times_s[place] for place in side if heights[place] <= height), at_s) for side in sides)
        return {near_s: found[0] for near_s in nearest_s if (found := self._at(device, near_s, height))}

    def _at(self, device: str, at_s: int, height: int) -> tuple[int, int] | None:
        """Return the register at a time and the height of its block, or None."""
        times_s, registers_wh, heights = self._shown[device]
        for place in reversed(range(bisect_left(times_s, at_s), bisect_right(times_s, at_s))):
            if heights[place] <= height:
                return registers_wh[place], heights[place]
        return None
