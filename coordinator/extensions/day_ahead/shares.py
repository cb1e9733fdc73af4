"""The shares that a plan awards in the pick-up of lost power. The region's validators learn them as a gate closes."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace

from coordinator.extensions.day_ahead.books import NEW_SHARES_KEY, SHARES_EVENT, DayAhead, DayPlan
from coordinator.extensions.day_ahead.registering import check_connection
from coordinator.extensions.day_ahead.reserve import declared_w
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.books import SHARES_KEY
from coordinator.interval.statements.responders import PlannedShare, PlannedShares
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.errors import Rejected
from coordinator.ledger.machine.view import Context
from coordinator.scheduling.pricing.sold_power import sold_ranges_w
from topology.grid import Terminal, terminal_site
from topology.pickup import LARGEST_SHARE, Responder, running_responders, shares_in_force


def _check_names(region: RegionIntervals, names: Sequence[str]) -> None:
    if len({*names}) < len(names) or not all(map(region.resource, names)):
        raise Rejected("bad_plan", "give shares only to resources of this region, and name each once")


def check_shares(region: RegionIntervals, given: DayPlan) -> None:
    """Raise Rejected unless each share belongs to one resource of the region, and covers the day."""
    _check_names(region, [name for name, _ in given.shares])
    for name, shares in given.shares:
        if len(shares) != given.assets.count or min(shares) < 0 or max(shares) > LARGEST_SHARE:
            raise Rejected("bad_plan", f"{name}: give a share from 0 to {LARGEST_SHARE} for each interval")


def keep_new_shares(context: Context, given: Sequence[PlannedShares]) -> None:
    """Store shares that replace those of a sold day, as after the failure of a responder. Raises Rejected."""
    region = RegionIntervals(context)
    planned = DayAhead(context.records).plan_at(given[0].interval.start_s)
    if planned is None or planned.priced is None:
        raise Rejected("not_planned", "give shares for a day that was sold ahead; any other day takes a new plan")
    intervals = {*planned.intervals_of(region.parameters.duration_s)}
    for shares in given:
        if shares.interval not in intervals:
            raise Rejected("no_such_interval", "give shares for single intervals of the market, all on one day")
        if shares.interval.start_s < region.first_open_s:
            raise Rejected("gate_closed", f"the gate is closed; give shares from {region.first_open_s} s on")
        _check_names(region, [unit.resource for unit in shares.units])
        for unit in shares.units:
            if not 0 <= unit.share <= LARGEST_SHARE:
                raise Rejected("bad_plan", f"{unit.resource}: give a share from 0 to {LARGEST_SHARE}")
            if unit.available_w:
                check_connection(region, unit.resource, *unit.available_w)
        context.records.put(_new_shares_key(planned, shares.interval), shares.encode())


def _new_shares_key(planned: DayPlan, interval: Interval) -> bytes:
    return NEW_SHARES_KEY + planned.day.encode() + interval.start_s.to_bytes(8)


def planned_shares(planned: DayPlan, start_s: int) -> tuple[PlannedShare, ...]:
    """Return the shares that a plan has at a time."""
    number = (start_s - planned.day.start_s) // planned.assets.duration_s
    outputs = {unit.name: unit.output(number) for unit in planned.assets.units}
    units = []
    for name, shares in planned.shares:
        output = outputs.get(name)
        units.append(PlannedShare(name, shares[number], (output.min_w, output.max_w) if output else None))
    return tuple(units)


def changed_shares(planned: DayPlan, of_all_regions: Iterable[PlannedShares]) -> list[PlannedShares]:
    """Return a region's part of new shares, for the intervals of its day in which that part differs from its plan."""
    names = {*planned.names, *(bid.name for bid in planned.models.bids)}
    changed = []
    for shares in of_all_regions:
        start_s = shares.interval.start_s
        if planned.day.start_s <= start_s < planned.day.end_s:
            units = tuple(unit for unit in shares.units if unit.resource in names)
            if {*units} != {unit for unit in planned_shares(planned, start_s) if unit.share}:
                changed.append(replace(shares, units=units))
    return changed


def _derated(unit: PlannedShare, most_w: int | None) -> PlannedShare:
    """Return a share with no more than the available power that the unit's owner has declared."""
    if unit.available_w is None or most_w is None:
        return unit
    lowest_w, highest_w = unit.available_w
    return replace(unit, available_w=(min(lowest_w, most_w), min(highest_w, most_w)))


def awarded_shares(planned: DayPlan, number: int) -> dict[str, int]:
    """Return the shares of a plan in one of its intervals, by terminal."""
    return {terminal_site(name): shares[number] for name, shares in planned.shares}


def sold_responders(terminals: Iterable[Terminal], planned: DayPlan, number: int) -> tuple[Responder, ...]:
    """Return the responders with which the day-ahead market has cleared an interval: the running units, and bids."""
    ranges_w = sold_ranges_w(planned.assets, planned.plan, planned.models.bids, number)
    return running_responders(shares_in_force(terminals, awarded_shares(planned, number)), ranges_w, {})


def note_shares(context: Context, planned: DayPlan, gate: Interval) -> None:
    """Store the shares of the interval whose gate has closed, and report them in an event."""
    new = context.records.find(_new_shares_key(planned, gate), PlannedShares)
    if new or planned.shares:
        units = new.units if new else planned_shares(planned, gate.start_s)
        declared = declared_w(DayAhead(context.records), planned, gate.start_s)
        shares = PlannedShares(gate, tuple(_derated(unit, declared.get(unit.resource)) for unit in units)).encode()
        RegionIntervals(context).records.put(SHARES_KEY, shares)
        context.emit(SHARES_EVENT, shares)
