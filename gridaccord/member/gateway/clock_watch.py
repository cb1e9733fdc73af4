"""Notices that a gateway's clock is behind its chain. Such a clock would select set points that have expired."""

from __future__ import annotations

import math
from collections.abc import Callable
from contextlib import suppress

from coordinator.ledger.errors import StoreError
from coordinator.node.services.alerts import Kind
from gridaccord.member.gateway.alerts import Alerts, when

_LOOK_S = 10
_BEHIND_S = 60


class ClockWatch:
    """Compares the clock with the time of the last block. Either may be wrong, so that time cannot replace it."""

    def __init__(self, last_block_s: Callable[[], float], alerts: Alerts) -> None:
        self._last_block_s = last_block_s
        self._alerts = alerts
        self._looked_s = -math.inf
        self._block_s = 0.0
        self._is_behind = False

    def is_behind(self, now_s: float) -> bool:
        """Return whether the clock is behind, and begin or end the alert."""
        if abs(now_s - self._looked_s) >= _LOOK_S:
            self._looked_s = now_s
            with suppress(StoreError, OSError):  # Verified set points stay valid while a node repairs its ledger.
                self._block_s = self._last_block_s()
        # The clock must catch up fully. With one threshold, each block could switch the devices off and on.
        self._is_behind = self._block_s - now_s > (0 if self._is_behind else _BEHIND_S)
        if self._is_behind:
            problem = f"the gateway's clock is behind the block of {when(self._block_s)}"
            effect = "its devices go to their safe states"
            self._alerts.report(Kind.CLOCK, "gateway", f"{problem}, so {effect}", "synchronise it by NTP")
        else:
            self._alerts.clear(Kind.CLOCK, "gateway")
        return self._is_behind
