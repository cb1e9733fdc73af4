"""Answers /healthz and /readyz, and notices a node that hangs.

The event loop publishes the node's state here. The threads of the metrics page and the watchdog only read that state
and the clock, so they go on while the loop or the disk hangs.

As in etcd, /healthz fails only if this process is stuck. A restart cannot bring back a quorum or an absent token, so
these fail only /readyz.
"""

from __future__ import annotations

import os
import tempfile
import threading
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

from coordinator.ledger.storage.tokens import SIGNING
from coordinator.node.services.alerts import Alert, AlertReporter, Kind
from coordinator.node.setup.log import Log
from coordinator.node.setup.metrics import NodeMetrics, Probes
from coordinator.runtime import runtime
from gridaccord_base.time_limit import Hangs, TimeLimit

HANG_S = 20.0
"""An event loop or a small write that takes longer counts as hung."""
_LOOK_S = 2.0


class Health:
    """The liveness, the readiness and the alerts of a node whose ledgers lie in these folders."""

    def __init__(self, metrics: NodeMetrics, log: Log, folders: Collection[Path]) -> None:
        self.reporter = AlertReporter(metrics, log)
        self._metrics = metrics
        self._folders = folders
        self._disk = TimeLimit(HANG_S)
        self._runtime = runtime()
        self._published_s: float | None = None
        self._alerts: Collection[Alert] = ()
        self._healthy: Mapping[str, bool] = {}
        self._obstacles: Collection[str] = ("the node opens its ledgers",)
        metrics.alerts.labels(Kind.HUNG).set_function(lambda: len(self._hangs()))

    @property
    def probes(self) -> Probes:
        """The checks of the metrics page, also under etcd's names. Other paths show the metrics, and never fail."""
        alive = dict.fromkeys(("/healthz", "/livez"), self._why_not_alive)
        return alive | dict.fromkeys(("/readyz", "/health"), lambda: [*self._why_not_alive(), *self._obstacles])

    def publish(self, alerts: Collection[Alert], healthy: Mapping[str, bool], obstacles: Collection[str]) -> None:
        """Take the alerts, the health of each chain, and the reasons why the node is not ready. Call it regularly."""
        for chain in healthy.keys() - self._healthy.keys():
            self._metrics.healthy.labels(chain).set_function(partial(self._is_healthy, chain))
        self._published_s = self._runtime.monotonic_s()
        self._alerts = [alert for alert in alerts if alert.kind is not Kind.HUNG]
        self._healthy = healthy
        self._obstacles = obstacles
        self.reporter.report(alerts)

    def disk_alerts(self) -> list[Alert]:
        """Return an alert if a write to the disk hangs."""
        problem = f"the disk has not finished a write for over {HANG_S:.0f} s"
        remedy = "check the disk and its mount; the node goes on by itself once the disk answers"
        return [Alert(Kind.HUNG, f"{problem}: {remedy}", "disk")] if self._disk.hangs else []

    @contextmanager
    def watched(self) -> Iterator[None]:
        """Run the watchdog within a `with` block. Nodes that share a process take turns, and have none."""
        ended = threading.Event()
        if not self._runtime.shares_process:
            threading.Thread(target=self._watch, args=(ended,), name="watchdog", daemon=True).start()
        try:
            yield
        finally:
            ended.set()

    def _watch(self, ended: threading.Event) -> None:
        while not ended.wait(_LOOK_S):
            with suppress(Hangs):
                self._disk.call(self._write_to_disks)
            if self._is_stuck():
                self.reporter.report([*self._hangs(), *self._alerts])

    def _write_to_disks(self) -> None:
        """Sync a nameless file on each disk. A ledger's own writes may be slow because they wait for other work."""
        with suppress(OSError):  # A disk that fails stops the node at its next write, with the reason.
            for folder in {folder.stat().st_dev: folder for folder in self._folders}.values():
                with tempfile.TemporaryFile(dir=folder, buffering=0) as file:
                    file.write(b"\0")
                    os.fsync(file.fileno())

    def _is_stuck(self) -> bool:
        """Return whether the event loop has stopped publishing. Opening the ledgers may take any time."""
        if self._published_s is None:
            return False
        return self._runtime.monotonic_s() - self._published_s > self._runtime.timeout_s(HANG_S)

    def _hangs(self) -> list[Alert]:
        text = f"the node has not moved for over {HANG_S:.0f} s: check its disk and its log's reader, or restart it"
        return self.disk_alerts() or ([Alert(Kind.HUNG, text)] if self._is_stuck() else [])

    def _why_not_alive(self) -> list[str]:
        token = ["a call to the PKCS#11 token has not returned"] if SIGNING.hangs else []
        return [*token, *(alert.text for alert in self._hangs())]

    def _is_healthy(self, chain: str) -> bool:
        return self._healthy.get(chain, False) and not self._hangs()
