"""Measures waiting times by the heights and times of a chain's blocks."""

from __future__ import annotations

from dataclasses import dataclass

from coordinator.ledger.formats.codec import Height, Record

_BLOCK_MS = 1_000


@dataclass(frozen=True, slots=True)
class Moment(Record):
    """A block and its time."""

    height: Height = 0
    time_ms: Height = 0

    def waited_ms(self, since: Moment) -> int:
        """Return the time since an earlier block.

        Each block counts for at most one second, so that deadlines are extended if the chain is slow or has stopped.
        """
        return min(self.time_ms - since.time_ms, (self.height - since.height) * _BLOCK_MS)
