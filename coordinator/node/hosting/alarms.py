"""The timers of the consensus core. Only the earliest is scheduled on the event loop."""

from __future__ import annotations

import asyncio
import heapq
from collections.abc import Callable, Iterator

from coordinator.consensus.effects import Timer


class Alarms:
    """Sets `wake` when the earliest timer is due."""

    def __init__(
        self,
        wake: asyncio.Event,
        grace_ns: Callable[[Timer], int] = lambda _: 0,
        is_void: Callable[[Timer], bool] = lambda _: False,
    ) -> None:
        """`grace_ns` says how much later than its time a timer is due. It is asked again before the timer fires.

        `is_void` says that the core would ignore a timer, now and later. The node does not wake up for such a timer.
        """
        self._grace_ns = grace_ns
        self._is_void = is_void
        self._wake = wake
        self._timers: list[tuple[int, int, Timer, int]] = []
        self._number = 0
        self._alarm: asyncio.TimerHandle | None = None
        self._alarm_at_ns = 0

    def set(self, at_ns: int, timer: Timer) -> None:
        """Schedule a timer."""
        self._number += 1
        heapq.heappush(self._timers, (at_ns, self._number, timer, at_ns))
        if self._timers[0][1] == self._number:
            self._wake.set()

    def due(self, now_ns: int) -> Iterator[Timer]:
        """Yield the timers that are due, in order, and schedule the wake-up for the next one."""
        while self._timers and (self._timers[0][0] <= now_ns or self._is_void(self._timers[0][2])):
            _, number, timer, at_ns = heapq.heappop(self._timers)
            if self._is_void(timer):
                continue
            due_ns = at_ns + self._grace_ns(timer)
            if due_ns <= now_ns:
                yield timer
            else:
                heapq.heappush(self._timers, (due_ns, number, timer, at_ns))
        if self._timers and self._timers[0][0] != self._alarm_at_ns:
            self._schedule(self._timers[0][0], now_ns)

    def _schedule(self, at_ns: int, now_ns: int) -> None:
        self.stop()
        self._alarm_at_ns = at_ns
        self._alarm = asyncio.get_running_loop().call_later((at_ns - now_ns) / 1e9, self._ring)

    def _ring(self) -> None:
        self._alarm_at_ns = 0
        self._wake.set()

    def stop(self) -> None:
        """Cancel the pending wake-up."""
        if self._alarm is not None:
            self._alarm.cancel()
            self._alarm = None
