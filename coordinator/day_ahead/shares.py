"""The shares that a plan awards in the pick-up of lost power. The region's validators learn them as a gate closes."""

from __future__ import annotations

from collections.abc import Iterable

from coordinator.commitment.pricing.sold_power import sold_ranges_w
from coordinator.day_ahead.books import SHARES_EVENT, DayAhead, DayPlan
from coordinator.day_ahead.reserve import declared_w
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.books import SHARES_KEY
from coordinator.interval.statements.responders import PlannedShare, PlannedShares
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import Rejected
from coordinator.ledger.machine.view import Context
from topology.grid import Terminal, terminal_site
from topology.pickup import LARGEST_SHARE, Responder, running_responders, shares_in_force


def check_shares(region: RegionIntervals, given: DayPlan) -> None:
    """Raise Rejected unless each share belongs to one resource of the region, and covers the day."""
    names = [name for name, _ in given.shares]
    if len({*names}) < len(names) or not all(map(region.resource, names)):
        raise Rejected("bad_plan", "give shares only to resources of this region, and name each once")
    for name, shares in given.shares:
        if len(shares) != given.assets.count or min(shares) < 0 or max(shares) > LARGEST_SHARE:
            raise Rejected("bad_plan", f"{name}: give a share from 0 to {LARGEST_SHARE} for each interval")


def planned_shares(planned: DayPlan, start_s: int, most_w: dict[str, int]) -> tuple[PlannedShare, ...]:
    """Return the shares at a time. `most_w` has the available power that owners have declared since the plan."""
    number = (start_s - planned.day.start_s) // planned.assets.duration_s
    outputs = {unit.name: unit.output(number) for unit in planned.assets.units}
    units = []
    for name, shares in planned.shares:
        available_w = None
        if output := outputs.get(name):
            highest_w = min(output.max_w, most_w.get(name, output.max_w))
            available_w = min(output.min_w, highest_w), highest_w
        units.append(PlannedShare(name, shares[number], available_w))
    return tuple(units)


def sold_responders(terminals: Iterable[Terminal], planned: DayPlan, number: int) -> tuple[Responder, ...]:
    """Return the responders with which the day-ahead market has cleared an interval: the running units, and bids."""
    awarded = {terminal_site(name): shares[number] for name, shares in planned.shares}
    ranges_w = sold_ranges_w(planned.assets, planned.plan, planned.models.bids, number)
    return running_responders(shares_in_force(terminals, awarded), ranges_w, {})


def note_shares(context: Context, planned: DayPlan, gate: Interval) -> None:
    """Store the shares of the interval whose gate has closed, and report them in an event."""
    if planned.shares:
        declared = declared_w(DayAhead(context.records), planned, gate.start_s)
        shares = PlannedShares(gate, planned_shares(planned, gate.start_s, declared)).encode()
        RegionIntervals(context).records.put(SHARES_KEY, shares)
        context.emit(SHARES_EVENT, shares)
