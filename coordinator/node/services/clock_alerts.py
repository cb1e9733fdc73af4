"""The alert of a node whose clock contradicts its peers or its own ledgers. It replaces the alerts that it causes."""

from __future__ import annotations

import datetime
from collections.abc import Collection
from statistics import median_low

from coordinator.node.hosting.clock_check import TOLERANCE_S, ClockCheck
from coordinator.node.hosting.host import ChainHost
from coordinator.node.services.alerts import Alert, Kind
from gridaccord_base.text import some_of, utc_text

_CONSEQUENCES = (Kind.CLOCK, Kind.NO_SCHEDULE, Kind.GATEWAY, Kind.UNCOUPLED)
"""These alerts measure an age by the clock, or follow from a chain that waits for it."""


def with_clock_alert(
    others: list[Alert], check: ClockCheck, hosts: Collection[ChainHost], now: datetime.datetime
) -> list[Alert]:
    """Return the node's alerts, with a wrong time as the first."""
    sole = [host for host in hosts if host.is_sole_validator]
    disputes_s = check.disputes_s() if sole else {}
    early = [host for host in sole if host.durable_state.header.time_ms / 1000 > now.timestamp() + TOLERANCE_S]
    lead_s = max((check.lead_s(host.durable_state.header.time_ms / 1000) for host in sole), default=0.0)
    if disputes_s and check.is_outvoted:
        problem = f"{_offset(disputes_s)}, so this node makes no blocks on {_names(sole)}"
        text = f"{problem}: synchronise it by NTP; the node then goes on by itself"
    elif lead_s:
        problem = f"the clock has jumped {lead_s:,.0f} s ahead, and no peer confirms it"
        effect = f"the blocks of {_names(sole)} go on from the time before"
        text = f"{problem}, so {effect}: synchronise it by NTP; if it is right now, restart the node"
    elif early:
        last_ms = max(host.durable_state.header.time_ms for host in early)
        problem = f"the clock is behind the last block of {_names(early)}, which is dated {utc_text(last_ms / 1000)}"
        text = f"{problem}: synchronise it by NTP; if it is right now, it was ahead, and blocks resume at that time"
    elif disputes_s:
        # The peer may be the wrong one, and must not be able to hide other alerts.
        text = f"{_offset(disputes_s)}, and no peer confirms it: check NTP on each of these machines"
        return [Alert(Kind.CLOCK, text, "peers"), *(alert for alert in others if alert.kind is not Kind.CLOCK)]
    else:
        return others
    return [Alert(Kind.CLOCK, text, "blocks"), *(alert for alert in others if alert.kind not in _CONSEQUENCES)]


def _offset(disputes_s: dict[str, float]) -> str:
    ahead_s = median_low(disputes_s.values())
    direction = "ahead of" if ahead_s > 0 else "behind"
    return f"the clock is {abs(ahead_s):,.0f} s {direction} the time of {some_of(sorted(disputes_s))}"


def _names(hosts: Collection[ChainHost]) -> str:
    return some_of([host.genesis.name for host in hosts])
