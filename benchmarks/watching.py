"""Watches the CPU time and the memory of all processes of a run from outside, on Linux.

`time` would miss Ray's workers, because nobody waits for them. These samples lose only the last moments of a process.
"""

from __future__ import annotations

import json
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path

import numpy as np

from benchmarks.process_clocks import process_cpu_s, processes, proportional_mb

_SAMPLE_S = 0.25
_SAMPLES_PER_MEMORY = 8


@dataclass(slots=True)
class Usage:
    """The use of a process and its descendants. `peak_mb` sums their proportional set sizes (PSS)."""

    root: int
    started_s: float = field(default_factory=time.time)
    cpu_s: dict[int, float] = field(default_factory=dict)
    """The CPU seconds of each process."""
    totals_s: list[tuple[float, float]] = field(default_factory=list)
    """The time of each sample, and the CPU seconds of all processes until then."""
    peak_mb: float = 0.0

    def sample(self) -> None:
        """Read the clocks of all processes, and now and then their memory."""
        members = processes(self.root)
        self.cpu_s |= {member: max(process_cpu_s(member), self.cpu_s.get(member, 0.0)) for member in members}
        if len(self.totals_s) % _SAMPLES_PER_MEMORY == 0:
            self.peak_mb = max(self.peak_mb, sum(map(proportional_mb, members)))
        self.totals_s.append((time.time(), sum(self.cpu_s.values())))

    def interval_cpu_s(self, run: Path) -> float:
        """Return the mean CPU seconds of an interval. The first is unlike the others, and counts only if it must."""
        times_s = event_times_s(run, "interval_opened")
        times_s = times_s[1:] if len(times_s) > 2 else times_s
        first_s, last_s = (self.cpu_until_s(at_s) for at_s in (times_s[0], times_s[-1]))
        return (last_s - first_s) / max(1, len(times_s) - 1)

    def cpu_until_s(self, at_s: float) -> float:
        """Return the CPU seconds of all processes until a time. On a busy machine, samples can be far apart."""
        times_s, totals_s = zip(*self.totals_s, strict=True)
        return float(np.interp(at_s, times_s, totals_s))


@contextmanager
def watched(root: int) -> Iterator[Usage]:
    """Take samples of a process and its descendants while the block lasts."""
    usage, ended = Usage(root), threading.Event()

    def watch() -> None:
        usage.sample()
        while not ended.wait(_SAMPLE_S):
            usage.sample()

    thread = threading.Thread(target=watch)
    thread.start()
    try:
        yield usage
    finally:
        ended.set()
        thread.join()


def event_times_s(run: Path, kind: str) -> list[float]:
    """Return the times of a run's events of one kind, in seconds since 1970."""
    events = map(json.loads, (run / "events.jsonl").read_text(encoding="utf-8").splitlines())
    return [datetime.fromisoformat(event["at"]).timestamp() for event in events if event["kind"] == kind]
