"""Chooses the moment of a planned restart, and the time by which the next gateway must run."""

from __future__ import annotations

from coordinator.interval.chain.region_records import Parameters
from gridaccord.audit.node_ledger import interval_at

_MARGIN_S = 60
_MARGINS_PER_INTERVAL = 5
"""A gate and a start have two margins each, so some time is left in every interval."""
_ABSENT_S = 120


def wait_before_restart_s(parameters: Parameters, now_s: float) -> float:
    """Return how long it takes until no gate and no start of an interval is near.

    A gateway that is away at a gate loses an interval's offers. At a start, it misses readings and new set points.
    """
    duration_s = parameters.duration_s
    margin_s = min(_MARGIN_S, duration_s / _MARGINS_PER_INTERVAL)
    start_s = interval_at(parameters, now_s).start_s
    leads_s = (0, parameters.gate_closure_s % duration_s)
    quiet_s = now_s
    for busy_s in sorted(start_s + count * duration_s - lead_s for count in range(3) for lead_s in leads_s):
        if abs(quiet_s - busy_s) < margin_s:
            quiet_s = busy_s + margin_s
    return quiet_s - now_s


def due_back_s(parameters: Parameters, now_s: float) -> float:
    """Return the time from which the node misses a gateway that leaves now. No set point outlives it unnoticed."""
    return min(interval_at(parameters, now_s).end_s, now_s + _ABSENT_S)
