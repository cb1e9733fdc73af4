"""The alerts about meters whose energy does not reach the chain. Their bills are estimated meanwhile.

Meters with the same kind of problem share one alert. Held readings have none here, because the node raises theirs.
"""

from __future__ import annotations

import time
from collections.abc import Mapping

from coordinator.ledger.errors import HELD, Flaw, InvalidReadings
from coordinator.node.services.alerts import Kind
from gridaccord.member.gateway.alerts import Alerts, when
from gridaccord_base.text import some_of

_UNDELIVERED_S = 60
"""A delivery may fail for this long without an alert, as while a node restarts."""
_UNREAD = "unread"
_REFUSED = "refused"
_UNDELIVERED = "undelivered"
_CLOCK_REMEDY = "set the clocks of the meter and the gateway by NTP"
_KEY_REMEDY = "register the meter's key, or start the gateway once with --new-keys"
_REMEDIES: Mapping[str, str] = {
    Flaw.BAD_REGISTER: "repair the meter, or correct its connection in the gateway's file",
    Flaw.BAD_INTERVAL: "let only one program send the readings of a meter",
    Flaw.BAD_CLOCK: _CLOCK_REMEDY,
    Flaw.TOO_EARLY: _CLOCK_REMEDY,
    Flaw.TOO_LATE: _CLOCK_REMEDY,
    Flaw.BAD_SIGNATURE: _KEY_REMEDY,
    Flaw.UNKNOWN_DEVICE: _KEY_REMEDY,
}


class MeterAlerts:
    """Learns what becomes of each meter's readings. `show` then begins and ends the alerts."""

    def __init__(self, alerts: Alerts) -> None:
        self._alerts = alerts
        self._unread: dict[str, str] = {}
        self._refused: dict[str, InvalidReadings] = {}
        self._undelivered_since_s: float | None = None

    def note_unread(self, device: str, end_s: int, reason: str) -> None:
        """Note that a meter has no reading for the interval with this end."""
        self._unread[device] = f"at {when(end_s)}, {reason}"

    def note_read(self, device: str) -> None:
        self._unread.pop(device, None)

    def note_verdict(self, device: str, flaw: InvalidReadings | None) -> None:
        """Note the flaw of a meter's newest reading, or None if it has none."""
        if flaw is None or flaw.refusal.code in HELD:
            self._refused.pop(device, None)
        else:
            self._refused[device] = flaw

    def show(self) -> None:
        """Update the alerts about unread and refused meters."""
        if self._unread:
            problem = f"no reading came from {some_of(sorted(self._unread))} ({self._unread[min(self._unread)]})"
            remedy = "check the meter, its connection and the gateway's load. Bills are estimated until it is read"
            self._alerts.report(Kind.METER, _UNREAD, problem, remedy)
        else:
            self._alerts.clear(Kind.METER, _UNREAD)
        if self._refused:
            flaw = self._refused[min(self._refused)]
            problem = f"the chain refuses the readings of {some_of(sorted(self._refused))} ({flaw})"
            remedy = _REMEDIES.get(flaw.refusal.code, "see `gridaccord readings show`")
            self._alerts.report(Kind.METER, _REFUSED, problem, remedy)
        else:
            self._alerts.clear(Kind.METER, _REFUSED)

    def show_delivery(self, error: Exception | None) -> None:
        """Alert if deliveries keep failing. None means that no reading waits any longer."""
        if error is None:
            self._undelivered_since_s = None
            self._alerts.clear(Kind.METER, _UNDELIVERED)
        elif self._undelivered_since_s is None:
            self._undelivered_since_s = time.time()
        elif time.time() >= self._undelivered_since_s + _UNDELIVERED_S:
            problem = f"the gateway has delivered no readings since {when(self._undelivered_since_s)} ({error})"
            self._alerts.report(Kind.METER, _UNDELIVERED, problem, "check the node. The gateway keeps the readings")
