"""Which intervals are open, and the closing of their gates."""

from __future__ import annotations

from coordinator.interval.chain.region.books import (
    GATE_KEY,
    OFFER_KEY,
    PERIOD_KEY,
    SCHEDULE_KEY,
    SEALED,
    SEALING_NAME,
    TARGET_KEY,
    Period,
    RegionIntervals,
)
from coordinator.interval.chain.region.taps import carry_taps
from coordinator.interval.statements.topics import (
    INTERVAL_BYTES,
    Interval,
)
from coordinator.ledger.errors import Rejected
from coordinator.ledger.machine.readings import reading_rules
from coordinator.ledger.machine.versions import Rule
from coordinator.ledger.machine.view import Context, View


def check_open(books: RegionIntervals, interval: Interval) -> None:
    """Raise Rejected unless the interval's gate is open and the interval is within the horizon.

    The horizon is the range of intervals that accept offers. It has a fixed length, and normally starts at the first
    open gate. But no gates close while the chain is stalled, so the whole range could end up in the past. To prevent
    this, the horizon also moves with the clock. If several gates are overdue, it starts at the latest of them.
    """
    parameters, earliest_s = books.parameters, books.first_open_s
    length = parameters.duration_s
    if interval != Interval(interval.start_s, length) or (interval.start_s - parameters.opens_s) % length:
        raise Rejected("no_such_interval", f"an interval starts every {length} s, beginning at {parameters.opens_s} s")
    if interval.start_s < earliest_s:
        raise Rejected("gate_closed", f"the gate of the interval at {interval.start_s} s is closed")
    if interval.start_s >= horizon_end_s(books):
        raise Rejected("too_early", f"only the next {parameters.horizon} intervals are open; submit again later")


def horizon_start_s(books: RegionIntervals) -> int:
    """Return the start of the interval whose gate closes next. The horizon starts there."""
    due = None if books.parameters.stepper else books.due(books.context.block.time_ms)
    return max(books.first_open_s, 0 if due is None else due.start_s)


def horizon_end_s(books: RegionIntervals) -> int:
    """Return the time at which the horizon ends, in seconds."""
    return horizon_start_s(books) + books.parameters.horizon * books.parameters.duration_s


def are_offers_final(view: View, interval: Interval) -> bool:
    """Return True if an interval has no sealed offers left to open."""
    return not any(view.items(SEALING_NAME.encode() + b"/" + SEALED + interval.encode()))


def on_target(context: Context, content: bytes) -> None:
    books, interval = RegionIntervals(context), Interval.decode(content)
    if not context.signer or context.signer != books.parameters.stepper:
        raise Rejected("not_stepper", f"{context.signer} may not close gates; only the region's `stepper` may")
    check_open(books, interval)
    books.records.put(TARGET_KEY, interval.encode())


def close_gate(books: RegionIntervals, interval: Interval) -> None:
    """Close the gate of an interval. Delete offers for earlier intervals that never got a schedule."""
    for key, _ in books.records.items(OFFER_KEY):
        if key[len(OFFER_KEY) :][:INTERVAL_BYTES] >= interval.encode():
            break
        books.records.delete(key)
    carry_taps(books, interval)
    books.records.put(GATE_KEY, interval.encode())
    _put_period(books, interval)
    books.note_versions(interval)


def _put_period(books: RegionIntervals, interval: Interval) -> None:
    view = books.context.view
    if not Rule.BILLS_COVER_GAPS.applies(view):
        return
    block = books.context.block
    from_s = _unbilled_from_s(books, interval)
    period = Period(from_s, reading_rules(view).late_limit_s, block.height, block.time_ms // 1000)
    books.records.put(PERIOD_KEY + interval.encode(), period.encode())


def close_missed_gate(books: RegionIntervals, interval: Interval) -> None:
    """Close the gate of an interval that the chain has missed. Its offers lapse, and sealed ones cost no penalty."""
    if not Rule.SUSPENSION.applies(books.context.view):
        return
    if interval != books.gate:
        check_open(books, interval)
        close_gate(books, interval)
    for key, _ in books.records.items(OFFER_KEY + interval.encode()):
        books.records.delete(key)
    for key, _ in books.context.view.items(SEALING_NAME.encode() + b"/" + SEALED + interval.encode()):
        books.context.view.delete(key)


def _unbilled_from_s(books: RegionIntervals, interval: Interval) -> int:
    """Return the time from which no schedule covers the energy. An empty schedule covers none."""
    last = books.scheduled_topic
    if last is None:
        return interval.start_s
    period, is_empty = books.period(last.interval), not any(books.records.items(SCHEDULE_KEY + last.interval.encode()))
    return period.from_s if period and is_empty else last.interval.end_s
