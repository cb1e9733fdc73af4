"""Says how much of some long work is done, and how much time is left at the pace so far."""

from __future__ import annotations

import time
from collections.abc import Callable

_PAUSE_S = 10.0


class Progress:
    """The progress of `total` pieces of work, such as days. `kept` of them were done before, and took no time now."""

    def __init__(
        self,
        total: float,
        unit: str,
        say: Callable[[str], None],
        kept: float = 0,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._total = total
        self._unit = unit
        self._say = say
        self._kept = kept
        self._clock = clock
        self._started_s = clock()
        self._said_s = self._started_s

    def show(self, done: float) -> None:
        """Say a line, unless the last one is recent. `done` includes the kept pieces."""
        now_s = self._clock()
        if self._kept < done < self._total and now_s - self._said_s >= _PAUSE_S:
            self._said_s = now_s
            left_s = (now_s - self._started_s) * (self._total - done) / (done - self._kept)
            self._say(f"{int(done):,} of {self._total:,.0f} {self._unit}, about {_duration(left_s)} left")


def _duration(seconds: float) -> str:
    hours, minutes = divmod(round(seconds / 60), 60)
    if hours:
        return f"{hours} h {minutes} min"
    return f"{minutes} min" if minutes > 1 else f"{max(seconds, 1):.0f} s"
