"""Notices that a gateway is cut off from a node that runs.

The gateway reads its node's ledger from the disk, but gets instructions over the network. If only the ledger shows a
new gate, the connection is at fault. A node or a chain that has stopped closes no gate, and has alerts of its own.
"""

from __future__ import annotations

import math
import time

from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.topics import Interval
from coordinator.node.api.alerts import Kind
from coordinator.node.setup.log import Log
from gridaccord.ledgers.node_ledger import RegionLedger
from gridaccord.operation.gateway.alerts import Alerts, when

_LOOK_S = 10
_BEHIND_S = 30
"""A gateway needs less than this to connect again after a restart of its node."""
_REMEDY = (
    "if tls/gateway.pem in this node's folder has expired or is revoked, renew it with `gridaccord tls`;"
    " otherwise see the gateway's log, and restart it"
)


class Contact:
    """Compares the gates in the node's ledger with those that have reached the gateway."""

    def __init__(self, chain: str, ledger: RegionLedger, alerts: Alerts) -> None:
        self._chain = chain
        self._ledger = ledger
        self._alerts = alerts
        self._looked_s = -math.inf
        self._behind_since_s: float | None = None
        self._followed_start_s = self._gate_start_s()
        self.is_lost = False

    def _gate_start_s(self) -> int:
        with self._ledger.view() as view:
            gate = RegionIntervals.of(view).gate
        return 0 if gate is None else gate.start_s

    def note_reply(self, interval: Interval | None = None) -> None:
        """Note the gate or the schedule of an interval. None means that the gateway skips all gates so far."""
        start_s = self._gate_start_s() if interval is None else interval.start_s
        self._followed_start_s = max(self._followed_start_s, start_s)
        self._behind_since_s = None
        self.is_lost = False
        self._alerts.clear(Kind.GATEWAY, "")

    async def watch(self, log: Log) -> None:
        """Alert if a gate has not reached the gateway for a while. Raises StoreError."""
        now_s = time.time()
        if abs(now_s - self._looked_s) < _LOOK_S:
            return
        self._looked_s = now_s
        if self._gate_start_s() <= self._followed_start_s:
            return
        self._behind_since_s = self._behind_since_s or now_s
        if now_s >= self._behind_since_s + _BEHIND_S:
            self.is_lost = True
            problem = (
                f"the gateway of chain {self._chain} has been cut off from this node since"
                f" {when(self._behind_since_s)}, so its devices go to their safe states"
            )
            self._alerts.report(Kind.GATEWAY, "", problem, _REMEDY)
