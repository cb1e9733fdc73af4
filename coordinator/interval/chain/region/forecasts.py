"""Forecasts the power of a resource without an offer from its meter, as operators forecast unscheduled power.

Key               entry
measured/<name>   the last Interval in which the resource had a reading, but no offer of its own
"""

from __future__ import annotations

from collections.abc import Mapping

from coordinator.escrow.protocol.netting import WATT_SECONDS_PER_WH
from coordinator.interval.chain.region.books import RegionIntervals
from coordinator.interval.chain.region_records import Position
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.versions import Rule

_MEASURED = b"measured/"
_HOUR_S = 3600
_DAY_S = 24 * _HOUR_S
_OLDEST_INJECTION_S = 2 * _DAY_S
"""Meters that are read once a day need two days. A dead meter's schedule is paid for, so its injection must end."""


def note_measured(books: RegionIntervals, interval: Interval, positions: Mapping[str, Position]) -> None:
    """Note the resources whose new bills can serve as forecasts."""
    if books.parameters.stepper or not books.applies(Rule.STANDING_OFFERS, interval):
        return
    for name, position in positions.items():
        key = _MEASURED + name.encode()
        if _shows_own_power(position) and (books.records.find(key, Interval) or interval) <= interval:
            books.records.put(key, interval.encode())


def forecast_w(books: RegionIntervals, gate: Interval, name: str) -> int | None:
    """Return the mean injection that a resource's meter lets the market expect, or None if it has no fitting reading.

    Up to an hour ahead, the best simple forecast is that the power persists. Further ahead, it is the power at the
    same time of the last measured day, because demand and sun follow the clock.
    """
    measured = books.records.find(_MEASURED + name.encode(), Interval)
    if measured is None:
        return None
    # The interval before a gate is still running, and the bill of the one before that may not be final yet.
    fresh_s = books.parameters.gate_closure_s + max(_HOUR_S, 2 * gate.duration_s)
    if gate.start_s - measured.end_s > fresh_s:
        days = -((measured.start_s - gate.start_s) // _DAY_S)
        measured = Interval(max(0, gate.start_s - days * _DAY_S), gate.duration_s)
    position = books.position(measured, name)
    period = books.period(measured)
    if position is None or period is None or not _shows_own_power(position):
        return None
    if position.metered_wh > 0 and gate.start_s - measured.start_s > _OLDEST_INJECTION_S:
        return None
    return position.metered_wh * WATT_SECONDS_PER_WH // (measured.end_s - period.from_s)


def _shows_own_power(position: Position) -> bool:
    """Return whether a bill has a reading of power that no instruction has set."""
    return bool(position.version) and not position.substituted and not position.is_promise
