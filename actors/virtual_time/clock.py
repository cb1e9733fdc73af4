"""Virtual time, which passes only when the event loop has nothing else to do."""

from __future__ import annotations

import asyncio

_NS_PER_S = 10**9
_TICK_NS = 1_000
"""Time moves in whole microseconds, because seconds since 1970 as a float could not show much less."""


class Clock:
    """The time of day, and the monotonic time."""

    def __init__(self, start_s: int) -> None:
        self._monotonic_ns = 0
        self._offset_ns = start_s * _NS_PER_S

    def monotonic_ns(self) -> int:
        return self._monotonic_ns

    def monotonic_s(self) -> float:
        return self._monotonic_ns / _NS_PER_S

    def now_ns(self) -> int:
        return self._monotonic_ns + self._offset_ns

    def now_s(self) -> float:
        return self.now_ns() / _NS_PER_S

    def tick_at(self, monotonic_s: float) -> float:
        """Return the tick at which a timer fires. Every wait lasts a tick, so that very short waits cannot spin."""
        return max(_whole_ticks_ns(monotonic_s), self._monotonic_ns + _TICK_NS) / _NS_PER_S

    def advance(self, seconds: float) -> None:
        self._monotonic_ns += _whole_ticks_ns(seconds)

    async def skip_to(self, time_s: int) -> None:
        """Go to a time. The time of day skips the whole seconds, as if all computers were suspended."""
        seconds, rest_ns = divmod(max(0, time_s * _NS_PER_S - self.now_ns()), _NS_PER_S)
        self._offset_ns += seconds * _NS_PER_S
        await asyncio.sleep(rest_ns / _NS_PER_S)


def _whole_ticks_ns(seconds: float) -> int:
    return round(seconds * _NS_PER_S / _TICK_NS) * _TICK_NS
