"""Finds the intervals in which a region was away: those before it joined or after it left, and those that it missed."""

from __future__ import annotations

from dataclasses import replace

from coordinator.interval.chain.hub_books import HubIntervals
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.books import OFFER_KEY
from coordinator.interval.chain.region.silence import silent_power
from coordinator.interval.statements.suspension import NOBODY_SILENT
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.readings import reading_rules


def prices_every_interval(on_hub: HubIntervals, here: RegionIntervals) -> bool:
    """Return whether a region needs prices even before its first offer, because it trades by the clock."""
    has_neighbours = on_hub.tree is None and bool(here.ties.owners())
    return not here.parameters.stepper and has_neighbours


def can_price_without_offers(on_hub: HubIntervals, here: RegionIntervals) -> bool:
    """Return whether an interval without offers gets the suspension price."""
    return here.has_prices() or prices_every_interval(on_hub, here)


def last_as_member(on_hub: HubIntervals, number: int, interval: Interval | None) -> Interval | None:
    """Return the latest interval up to this one in which a region trades, or None if it has not joined by then."""
    while interval is not None and number not in on_hub.members(interval.start_s):
        terms = on_hub.terms(interval.start_s)
        if terms is None or terms.from_s < interval.duration_s:
            return None
        interval = replace(interval, start_s=terms.from_s - interval.duration_s)
    return interval


def next_missed(on_hub: HubIntervals, here: RegionIntervals, target: Interval | None) -> Interval | None:
    """Return the next interval that is too late for a dispatch. `target` is the one whose gate should be closed now."""
    gate = here.gate
    if gate is None or target is None or target.start_s <= gate.end_s or not can_price_without_offers(on_hub, here):
        return None
    last = here.scheduled_topic
    if last is None or last.interval != gate:
        return None if here.parameters.stepper else gate
    billable = max(1, reading_rules(here.context.view).late_limit_s // gate.duration_s)
    return replace(gate, start_s=max(gate.end_s, target.start_s - billable * gate.duration_s))


def sits_out(on_hub: HubIntervals, here: RegionIntervals, gate: Interval) -> bool:
    """Return whether all of a region's resources that used to make offers have fallen silent.

    Its gateways are then off, or not back yet. Coupled, it would look as if its units and loads were gone.
    """
    if _has_offers(here, gate):
        return False
    return can_price_without_offers(on_hub, here) and silent_power(here, gate) != NOBODY_SILENT


def waits_for_offers(on_hub: HubIntervals, here: RegionIntervals, gate: Interval) -> bool:
    """Return whether a region without offers leaves it to another region to begin the coupling.

    A coupling without any offer would find no price, but would still settle day-ahead sales.
    """
    if on_hub.running is not None or _has_offers(here, gate) or not prices_every_interval(on_hub, here):
        return False
    return all(ready.interval != gate for ready in on_hub.ready().values())


def _has_offers(here: RegionIntervals, gate: Interval) -> bool:
    return any(here.records.items(OFFER_KEY + gate.encode()))
