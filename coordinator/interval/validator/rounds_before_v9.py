"""Finds an interval that was in flight when its chains were lifted to protocol version 9. Its rounds do not go on.

A validator that restarts computes its region's earlier messages again, and today's rules would give other ones. So
the regions clear alone, and the hub ends the interval at its deadlines. Schedules that are already set stay.
"""

from __future__ import annotations

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.versions import Rule, is_too_old


def hub_abandons(books: HubIntervals) -> bool:
    """Return whether a lifted hub began the interval under way by older rules."""
    return books.rules.is_before_v9 and not is_too_old(books.context.view)


def region_abandons(on_hub: HubIntervals, here: RegionIntervals, gate: Interval) -> bool:
    """Return whether a lifted region closed this gate by older rules, or whether the hub began the interval by them."""
    running = on_hub.running
    is_old_on_hub = running is not None and running.interval == gate and on_hub.rules.is_before_v9
    is_old = is_old_on_hub or not here.applies(Rule.RENEWED_FACTORS, gate)
    return is_old and not is_too_old(here.context.view)
