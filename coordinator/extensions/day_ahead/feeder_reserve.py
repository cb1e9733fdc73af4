"""Takes the sums for reserve that a feeder with positions of its own states, and passes them on to the next parent.

A feeder states them at its gate, so they arrive with its curve. A street without positions tells its demand only after
its schedule, and the feeder then states its sums again.
"""

from __future__ import annotations

from dataclasses import replace

from coordinator.extensions.day_ahead.books import DUE_KEY, FEEDER_RESERVE_EVENT, FEEDER_RESERVE_KEY, DayAhead
from coordinator.extensions.day_ahead.settling import state_reserve
from coordinator.interval.chain.region import RegionIntervals
from coordinator.interval.chain.region.feeder_books import parent_of
from coordinator.interval.chain.region.gross_demand import DemandOfFeeder
from coordinator.interval.statements.pools import StatedReserve
from coordinator.ledger.machine.view import Context


def on_reserve_stated(context: Context, payload: bytes) -> None:
    """Keep a feeder's sums. The schedule counts on their amounts, so only the demand can change until the bill."""
    stated = StatedReserve.decode(payload)
    interval = stated.interval
    region = RegionIntervals(context)
    books = DayAhead(context.records)
    planned = books.plan_at(interval.start_s)
    if not (planned and planned.priced and planned.priced.book.is_sale_of_feeder(stated.resource)):
        return
    if interval not in planned.intervals_of(region.parameters.duration_s):
        return
    first = books.reserves_of_feeders(planned.day, interval).get(stated.resource)
    last = region.scheduled_topic
    is_scheduled = last is not None and interval <= last.interval
    if is_scheduled and (first is None or context.records.get(DUE_KEY + interval.encode()) is None):
        return
    if first is not None:
        later = {part.subject: part for part in stated.parts}
        parts = (replace(later.get(part.subject, part), amount_micro=part.amount_micro) for part in first.parts)
        stated = replace(first, parts=tuple(parts))
    if stated != first:
        key = FEEDER_RESERVE_KEY + planned.day.encode() + interval.encode() + stated.resource.encode()
        context.records.put(key, stated.encode())
        context.emit(FEEDER_RESERVE_EVENT, stated.encode())
        if is_scheduled:
            state_reserve(region, planned, interval)


def on_demand(context: Context, payload: bytes) -> None:
    stated = DemandOfFeeder.decode(payload)
    interval = stated.interval
    region = RegionIntervals(context)
    if stated.is_scheduled and parent_of(region) and context.records.get(DUE_KEY + interval.encode()) is not None:
        planned = DayAhead(context.records).plan_at(interval.start_s)
        if planned and planned.priced and not planned.priced.book.is_sale_of_feeder(stated.resource):
            state_reserve(region, planned, interval)
