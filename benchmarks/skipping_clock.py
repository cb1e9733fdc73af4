"""A clock that runs like the real one, but can skip ahead. Several processes share it through a file.

`python -m benchmarks.skipping_clock FILE ARGUMENTS` runs `gridaccord ARGUMENTS` with this clock. Timeouts of
connections keep the real time.
"""

from __future__ import annotations

import mmap
import sys
from contextlib import ExitStack
from pathlib import Path
from time import sleep, time_ns
from types import SimpleNamespace
from unittest.mock import patch

from gridaccord import cli


class SkippingClock:
    """The real time plus the skipped time."""

    def __init__(self, path: Path) -> None:
        with path.open("a+b") as stream:
            stream.truncate(8)
            self._skipped_ns = memoryview(mmap.mmap(stream.fileno(), 8)).cast("q")

    def now_ns(self) -> int:
        return time_ns() + self._skipped_ns[0]

    def now_s(self) -> float:
        return self.now_ns() / 10**9

    def skip_to(self, time_s: int) -> None:
        """Skip to a time, unless it has passed."""
        self._skipped_ns[0] += max(0, time_s * 10**9 - self.now_ns())


def main() -> None:
    """Run a command with the clock."""
    clock = SkippingClock(Path(sys.argv.pop(1)))
    with ExitStack() as stack:
        stack.enter_context(patch.multiple("time", time=clock.now_s, time_ns=clock.now_ns))
        # To a node, the skipped time has really passed. Its blocks would ignore a mere jump of the time of day.
        stack.enter_context(patch("coordinator.runtime.Runtime.uptime_s", staticmethod(clock.now_s)))
        if sys.argv[1] == "gateway":
            skipping = SimpleNamespace(monotonic=clock.now_s, sleep=sleep)
            for module in (
                "gridaccord.member.gateway.adapters.mqtt",
                "gridaccord.member.gateway.adapters.mqtt_broker",
            ):
                stack.enter_context(patch(f"{module}.time", skipping))
        cli.main()


if __name__ == "__main__":
    main()
