"""Computes the energy of one meter from its readings and its log, by the rules in the documentation.

Like `bill_rules`, this module reuses none of the validators' arithmetic.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from fractions import Fraction
from itertools import pairwise
from math import floor, inf

from coordinator.interval.statements.topics import Interval
from coordinator.ledger.machine.meter_log import Happened, MeterEvent, MeterLog

CeilingsW = Sequence[tuple[int, int]]
"""The ceilings of a meter, oldest first: the time from which each applies, and the power."""


def events_in_force(log: MeterLog, height: int) -> list[MeterEvent]:
    """Return the events that were recorded, and not replaced or cancelled, up to a block."""
    kept: dict[tuple[int, bool], MeterEvent] = {}
    for event in (entry.event for entry in log.entries if entry.height <= height):
        if event.kind is Happened.CANCELLED:
            kept = {key: other for key, other in kept.items() if other.at_s != event.at_s}
        else:
            kept[event.at_s, event.kind is Happened.ROLLED_OVER] = event
    return [kept[key] for key in sorted(kept)]


def service_times(events: Sequence[MeterEvent]) -> list[tuple[float, float]]:
    """Return the beginning and the end of each stretch in which a meter is in service."""
    switches = [event for event in events if event.kind in (Happened.INSTALLED, Happened.REMOVED)]
    always = [] if switches and switches[0].kind is Happened.INSTALLED else [-inf]
    times = [*always, *(event.at_s for event in switches), inf]
    return list(zip(times[::2], times[1::2], strict=False))


def is_possible(energy_wh: int, from_s: int, until_s: int, ceilings: CeilingsW) -> bool:
    """Return whether a register can rise this much. The highest ceiling since `from_s` counts."""
    ended = sum(begins_s <= from_s for begins_s, _ in ceilings[1:])
    most_w = max((power_w for _, power_w in ceilings[ended:]), default=inf)
    return energy_wh >= 0 and (energy_wh - 1000) * 3600 <= most_w * (until_s - from_s + 60)


def counted_wh(
    readings_wh: Mapping[int, int],
    events: Sequence[MeterEvent],
    ceilings: CeilingsW,
    interval: Interval,
    from_s: int,
    reach_s: int,
) -> int | None:
    """Return a meter's energy from `from_s` to the end of an interval, or None if it must be estimated."""
    service = service_times(events)
    ending: dict[int, int | None] = {
        at_s: register_wh
        for at_s, register_wh in readings_wh.items()
        if at_s >= interval.start_s - reach_s and any(begins <= at_s < ends for begins, ends in service)
    }
    beginning, rollovers = dict(ending), [event for event in events if event.kind is Happened.ROLLED_OVER]
    for event in events:
        if event.kind is not Happened.ROLLED_OVER:
            ending[event.at_s], beginning[event.at_s] = event.before_wh, event.after_wh
    from_s = max(from_s, min([*ending, interval.start_s]))
    missing_s = sum(max(0, min(ends, interval.end_s) - max(begins, from_s)) for begins, ends in service)
    total_wh = 0
    for left_s, right_s in pairwise(sorted(ending)):
        first_s, last_s = max(left_s, from_s), min(right_s, interval.end_s)
        left_wh, right_wh = beginning[left_s], ending[right_s]
        if first_s >= last_s or left_wh is None or right_wh is None:
            continue
        energy_wh = right_wh - left_wh + sum(one.before_wh or 0 for one in rollovers if left_s < one.at_s <= right_s)
        is_near = right_s - left_s <= max(reach_s, last_s - first_s)
        if is_near and is_possible(energy_wh, left_s, right_s, ceilings):
            wh_per_s = Fraction(energy_wh, right_s - left_s)
            total_wh += floor(wh_per_s * (last_s - left_s)) - floor(wh_per_s * (first_s - left_s))
            missing_s -= last_s - first_s
    return None if missing_s else total_wh
