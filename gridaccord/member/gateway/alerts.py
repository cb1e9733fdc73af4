"""The alerts of a gateway. Its node shows them in `status`, in its log and in its metrics."""

from __future__ import annotations

import time
from collections.abc import Collection
from datetime import UTC, datetime
from pathlib import Path

from coordinator.node.services.alerts import Alert, Kind
from coordinator.node.services.gateway_alerts import left_running, write_gateway_alerts
from coordinator.node.setup.log import Log
from gridaccord_base.text import some_of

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
        self._written: tuple[list[Alert], frozenset[str]] | None = None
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

    def take_over(self, folder: Path, devices: Collection[str]) -> None:
        """Alert if the last gateway has left devices running that are not among these."""
        if dropped := sorted({*left_running(folder)} - {*devices}):
            problem = f"the gateway no longer controls {some_of(dropped)}, which may still run at the last set point"
            self.report(Kind.UNIT, "dropped", problem, "set the safe state by hand, and then restart the gateway")

    def publish(self, folder: Path, pause_s: float, running: Collection[str] = ()) -> None:
        """Tell the node of changes, and that the gateway runs. Call it every `pause_s`. Raises OSError.

        `running` has the devices that may be outside their safe states.
        """
        now_s = time.time()
        news = self.current, frozenset(running)
        if news != self._written or abs(now_s - self._written_s) >= _HEARTBEAT_S:
            valid_s = _MISSED_HEARTBEATS * max(pause_s, _HEARTBEAT_S)
            write_gateway_alerts(folder, self.current, now_s, valid_s, running)
            self._written = news
            self._written_s = now_s

    def publish_stop(self, folder: Path, running: Collection[str] = (), due_back_s: float | None = None) -> None:
        """Tell the node that the gateway stops. In a planned restart, it is due back at a time. Raises OSError."""
        now_s = time.time()
        self._alerts.pop((Kind.GATEWAY, ""), None)  # The node's alert about the absent gateway takes its place.
        write_gateway_alerts(folder, self.current, now_s, None if due_back_s is None else due_back_s - now_s, running)
