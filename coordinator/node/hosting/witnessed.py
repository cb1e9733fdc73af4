"""Knows up to which block a witness has noted a chain, and lets confirmations wait for that.

`api.witnesses` does the talking. Without it, as in a run, nothing here ever waits.
"""

from __future__ import annotations

from collections.abc import Callable

from coordinator.node.network.waiting import Notice, first_of
from coordinator.runtime import runtime

_LOOK_S = 0.25


class Witnessed:
    """The last block of one chain that a witness has noted on its disk."""

    def __init__(self) -> None:
        self.is_asking = False
        """True while a starting node asks its witnesses. It makes no block meanwhile."""
        self.patience_s: Callable[[], float] = float
        """Returns how long a confirmation may wait, which is 0 if no witness can be expected to answer."""
        self.wanted_height = -1
        self.wanted = Notice()
        """Set when a confirmation begins to wait. A new event then replaces this one."""
        self._height = -1
        self._noted = Notice()

    def acknowledge(self, height: int) -> None:
        """Record that a witness has the note of this block on its disk."""
        self._height = max(self._height, height)
        self._noted.set()
        self._noted = Notice()

    def has(self, height: int) -> bool:
        """Return whether a witness has noted a block, or none can be expected to."""
        return height <= self._height or not self.patience_s()

    async def wait(self, height: int) -> None:
        """Wait until a witness has noted a block. The wait is brief, because no peer may hold up a region."""
        if self.has(height):
            return
        began_s = runtime().monotonic_s()
        self.wanted_height = max(self.wanted_height, height)
        self.wanted.set()
        self.wanted = Notice()
        while height > self._height and runtime().monotonic_s() - began_s < self.patience_s():
            await first_of([self._noted], _LOOK_S)
