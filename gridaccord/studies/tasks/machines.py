"""Watches the CPUs of a cluster, for tasks and for actors. Both wait for a first CPU, as a cluster may grow."""

from __future__ import annotations

import warnings
from collections.abc import Iterable, Mapping
from typing import Any

from coordinator.scheduling.stage import Say, quiet

WATCH_S = 2.0
"""The time between two checks of the machines."""
_REMINDER_S = 60.0
"""The time between two notices that the work waits for a machine."""


class CpuWatch:
    """Gives `notice` a line each minute while the cluster has no CPU. A program without progress gets a warning."""

    def __init__(self, notice: Say) -> None:
        self._notice = notice
        self._remind_s = 0.0
        self.most_cpus = 0
        """The CPUs of the largest machine."""

    def update(self, nodes: Iterable[Mapping[str, Any]], now_s: float) -> None:
        self.most_cpus = int(max((node["Resources"].get("CPU", 0) for node in nodes), default=0))
        if self.most_cpus or now_s < self._remind_s:
            return
        self._remind_s = now_s + _REMINDER_S
        remedy = "unless the cluster grows by itself, add one with `ray start --address=...`"
        line = f"the tasks wait for a machine, because the Ray cluster has no CPU; {remedy}"
        if self._notice is quiet:
            warnings.warn(line, RuntimeWarning, stacklevel=1)
        self._notice(line)
