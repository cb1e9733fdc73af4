"""Forecasts the power of a resource without an offer from its meter, as operators forecast unscheduled power.

Key                entry
unoffered/<name>   Unoffered; kept until the resource has an offer of its owner
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace

from coordinator.escrow.protocol.netting import WATT_SECONDS_PER_WH
from coordinator.interval.chain.region.books import RegionIntervals
from coordinator.interval.chain.region_records import Position
from coordinator.interval.conduct.meter_names import parse_register_name
from coordinator.interval.statements.topics import Interval
from coordinator.ledger.formats.codec import Record
from coordinator.ledger.formats.records import DEVICE, Device
from coordinator.ledger.machine.meter_log import log_of
from coordinator.ledger.machine.versions import Rule

_UNOFFERED = b"unoffered/"
_HOUR_S = 3600
_DAY_S = 24 * _HOUR_S
_OLDEST_INJECTION_S = 2 * _DAY_S
"""Meters that are read once a day need two days. A dead meter's schedule is paid for, so its injection must end."""


@dataclass(frozen=True, slots=True)
class Unoffered(Record):
    """The first interval since the owner's last offer, and the last one of these that has a reading."""

    first: Interval
    measured: Interval | None = None


def makes_forecasts(books: RegionIntervals, interval: Interval) -> bool:
    """Return False if a stepper decides that the offers are complete, or if the chain has an earlier version."""
    return not books.parameters.stepper and books.applies(Rule.STANDING_OFFERS, interval)


def note_unoffered(books: RegionIntervals, gate: Interval) -> None:
    """Update the entries. Call this just before the gate's schedule is stored."""
    if not makes_forecasts(books, gate):
        return
    due = {_UNOFFERED + name.encode() for name in (*books.unoffered(gate), *books.standing_offers(gate))}
    stored = {key for key, _ in books.records.items(_UNOFFERED)}
    for key in sorted(stored - due):
        books.records.delete(key)
    for key in sorted(due - stored):
        books.records.put(key, Unoffered(gate).encode())


def note_measured(books: RegionIntervals, interval: Interval, positions: Mapping[str, Position]) -> None:
    """Note the resources whose new bills can serve as forecasts."""
    if not makes_forecasts(books, interval):
        return
    for name, position in positions.items():
        key = _UNOFFERED + name.encode()
        entry = books.records.find(key, Unoffered)
        if entry is not None and not position.substituted and (entry.measured or entry.first) <= interval:
            books.records.put(key, replace(entry, measured=interval).encode())


def forecast_w(books: RegionIntervals, gate: Interval, name: str) -> int | None:
    """Return the mean injection that a resource's meter lets the market expect, or None if it has no fitting reading.

    Up to an hour ahead, the best simple forecast is that the power persists. Further ahead, it is the power at the
    same time of the last measured day, because demand and sun follow the clock.
    """
    entry = books.records.find(_UNOFFERED + name.encode(), Unoffered)
    if entry is None or (measured := entry.measured) is None:
        return None
    # The interval before a gate is still running, and the bill of the one before that may not be final yet.
    fresh_s = books.parameters.gate_closure_s + max(_HOUR_S, 2 * gate.duration_s)
    if gate.start_s - measured.end_s > fresh_s:
        days = -((measured.start_s - gate.start_s) // _DAY_S)
        measured = Interval(max(0, gate.start_s - days * _DAY_S), gate.duration_s)
    position = books.position(measured, name)
    period = books.period(measured)
    if position is None or period is None or measured < entry.first or not position.version or position.substituted:
        return None
    if position.metered_wh > 0 and gate.start_s - measured.start_s > _OLDEST_INJECTION_S:
        return None
    return position.metered_wh * WATT_SECONDS_PER_WH // (measured.end_s - period.from_s)


def has_lost_meters(books: RegionIntervals, gate: Interval, name: str) -> bool:
    """Return whether all meters of a resource are removed, or belong to a former owner.

    Its schedule would then be its bill, and no reading could correct a forecast.
    """
    resource = books.resource(name)
    assert resource is not None, "only registered resources lack an offer"
    view = books.context.view
    has_any = False
    for key, value in view.items(DEVICE + f"{name}.".encode()):
        device = key[len(DEVICE) :].decode()
        if (register := parse_register_name(device)) and register[0] == name:
            has_any = True
            counts = Device.owner_in(value) in (resource.owner, books.parameters.operator)
            if counts and log_of(view, device).life.serves(gate.start_s):
                return False
    return has_any
