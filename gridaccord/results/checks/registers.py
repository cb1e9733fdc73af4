"""The registers of a region's meters at the ends of intervals, read from its ledger."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from coordinator.interval.statements.topics import Interval
from gridaccord.results.run_ledgers import ChainFile

_READINGS = "SELECT device, start_s + duration_s, register_wh, height FROM readings ORDER BY device, start_s, version"


class Registers:
    """The registers of all devices. If a reading was corrected, its latest version is used."""

    def __init__(self, chain: ChainFile, intervals: Collection[Interval]) -> None:
        self._shown: dict[tuple[str, int], tuple[int, int]] = {}
        """Maps (device, time in seconds) to (reading in Wh, height of its block)."""
        ends_s = {at_s for interval in intervals for at_s in (interval.start_s, interval.end_s)}
        with chain.reading() as connection:
            for device, end_s, register_wh, height in connection.execute(_READINGS):
                if end_s in ends_s:
                    self._shown[device, end_s] = register_wh, height

    def increase_wh(self, device: str, interval: Interval) -> int | None:
        """Return the increase of a register in an interval, or None if it lacks a reading."""
        before, after = (self._shown.get((device, at_s)) for at_s in (interval.start_s, interval.end_s))
        return None if before is None or after is None else after[0] - before[0]

    def last_height(self, devices: Iterable[str], interval: Interval) -> int:
        """Return the height of the last block with a reading that `increase_wh` needs, or 0 if there is none."""
        ends = ((device, at_s) for device in devices for at_s in (interval.start_s, interval.end_s))
        return max((self._shown[end][1] for end in ends if end in self._shown), default=0)
