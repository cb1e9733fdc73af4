"""Notices that a gateway is cut off from its node.

A node in the same folder reads this alert from the gateway's file. A node on another machine finds the gateway silent.
"""

from __future__ import annotations

import time

from coordinator.interval.statements.topics import Interval
from coordinator.node.services.alerts import Kind
from coordinator.node.services.gateway_alerts import RECONNECT_S
from coordinator.node.setup.log import Log
from gridaccord.member.gateway.alerts import Alerts, when
from gridaccord.member.gateway.region_copy import RegionCopy

_REMEDY = (
    "if tls/gateway.pem in this node's folder has expired or is revoked, renew it with `gridaccord tls`;"
    " otherwise see the gateway's log, and restart it"
)


class Contact:
    """Watches the connection over which the gateway gets the region's state."""

    def __init__(self, chain: str, ledger: RegionCopy, alerts: Alerts) -> None:
        self._chain = chain
        self._ledger = ledger
        self._alerts = alerts
        self._lost_since_s: float | None = None
        self._has_other_node = False
        self.is_lost = False

    def note_reply(self, interval: Interval | None = None) -> None:
        """Note that some node has sent the gate or the schedule of an interval."""
        self._has_other_node = self._lost_since_s is not None

    async def watch(self, log: Log) -> None:
        """Alert if the node has been away for a while."""
        now_s = time.time()
        self._lost_since_s = None if self._ledger.is_connected else self._lost_since_s or now_s
        self.is_lost = self._lost_since_s is not None and now_s >= self._lost_since_s + RECONNECT_S
        if self._lost_since_s is None:
            self._has_other_node = False
            self._alerts.clear(Kind.GATEWAY, "")
        elif self.is_lost:
            problem = f"the gateway of chain {self._chain} has been cut off from this node since"
            effect = (
                "its offers rest on an old state" if self._has_other_node else "its devices go to their safe states"
            )
            self._alerts.report(Kind.GATEWAY, "", f"{problem} {when(self._lost_since_s)}, so {effect}", _REMEDY)
