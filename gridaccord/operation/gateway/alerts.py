"""The alerts of a gateway. Its node shows them in `status`, in its log and in its metrics."""

from __future__ import annotations

import time
from datetime import UTC, datetime
from pathlib import Path

from coordinator.node.api.alerts import Alert, Kind
from coordinator.node.api.gateway_alerts import write_gateway_alerts
from coordinator.node.setup.log import Log

_HEARTBEAT_S = 30
_MISSED_HEARTBEATS = 4


def when(time_s: float) -> str:
    """Return a time as alerts show it."""
    return datetime.fromtimestamp(int(time_s), UTC).isoformat()


class Alerts:
    """The conditions that last at present. Each has a kind and a subject, such as a resource."""

    def __init__(self, log: Log | None = None) -> None:
        self._log = log
        self._alerts: dict[tuple[Kind, str], Alert] = {}
        self._written: list[Alert] | None = None
        self._written_s = 0.0

    @property
    def current(self) -> list[Alert]:
        return list(self._alerts.values())

    def report(self, kind: Kind, subject: str, problem: str, remedy: str) -> None:
        """Begin an alert, or change its text. Only the beginning is logged."""
        # Readers take the first colon for the start of the remedy.
        alert = Alert(kind, f"{problem.replace(': ', ', ')}: {remedy}", subject)
        if self._log and (kind, subject) not in self._alerts:
            self._log.warning("alert", kind=kind, subject=subject, reason=alert.text)
        self._alerts[kind, subject] = alert

    def clear(self, kind: Kind, subject: str) -> None:
        """End an alert, if there is one."""
        if self._alerts.pop((kind, subject), None) and self._log:
            self._log.info("alert ended", kind=kind, subject=subject)

    def publish(self, folder: Path, pause_s: float) -> None:
        """Tell the node of changes, and that the gateway runs. Call it every `pause_s`. Raises OSError."""
        now_s = time.time()
        current = self.current
        if current != self._written or abs(now_s - self._written_s) >= _HEARTBEAT_S:
            write_gateway_alerts(folder, current, now_s, _MISSED_HEARTBEATS * max(pause_s, _HEARTBEAT_S))
            self._written = current
            self._written_s = now_s

    def publish_stop(self, folder: Path) -> None:
        """Tell the node that the gateway stops. Raises OSError."""
        write_gateway_alerts(folder, self.current, time.time(), None)
