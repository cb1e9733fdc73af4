"""Gives a view more time while a block is due that may take long to execute.

The timeouts of consensus allow for the network only. A block with thousands of schedules would outlast its view, and
each leader would build it again. A late timeout is always safe. The extra time follows this node's own measurements, so
a faulty leader gains only a multiple of the time that real blocks have taken.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from coordinator.consensus.effects import TimerKind
from coordinator.runtime import runtime

_REMEMBERED_BLOCKS = 16
_EXECUTIONS = {TimerKind.LEADER: 2, TimerKind.ADVANCE: 4}
"""The leader executes a block before it proposes, and the others afterwards. Each gets twice the expected time."""


class SlowBlocks:
    """The durations of this node's latest large blocks."""

    def __init__(self, clock_ns: Callable[[], int] | None = None) -> None:
        self._clock_ns = clock_ns or runtime().monotonic_ns
        self._durations_ns: deque[int] = deque(maxlen=_REMEMBERED_BLOCKS)
        self._starts_ns: list[int] = []

    @contextmanager
    def measuring(self) -> Iterator[None]:
        """Measure the execution of a block."""
        start_ns = self._clock_ns()
        self._starts_ns.append(start_ns)
        try:
            yield
        finally:
            self._starts_ns.remove(start_ns)
            self._durations_ns.append(self._clock_ns() - start_ns)

    def grace_ns(self, kind: TimerKind, is_large_block_due: Callable[[], bool]) -> int:
        """Return how much later a timer of the current view should fire."""
        if kind not in _EXECUTIONS or not (self._starts_ns or is_large_block_due()):
            return 0
        running_ns = [self._clock_ns() - start_ns for start_ns in self._starts_ns]
        return _EXECUTIONS[kind] * max([*self._durations_ns, *running_ns], default=0)
