"""Checks what bills say about stuck registers, by the rules in the documentation.

Like `bill_rules`, this module reuses none of the validators' arithmetic. The balance of a verdict may need the bills
of other regions, so it is not checked.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from fractions import Fraction
from math import floor

from coordinator.interval.statements.schedules import Stuck
from coordinator.interval.statements.topics import Interval
from gridaccord.results.region_history import Bill


def point_schedule_wh(power_w: int, interval: Interval, points: int, sign: int) -> int:
    """Return the energy that a register with this sign should count at one of a resource's points."""
    return max(0, sign * round(Fraction(power_w * interval.duration_s, 3600 * points)))


def missed_wh(bills: Iterable[Bill], resource: str, stuck: Stuck) -> dict[Interval, int]:
    """Return the scheduled energy of each interval whose last bill has a register stuck at the same value."""
    rows = {bill.interval: row for bill in bills for row in bill.rows if row.resource == resource}
    return {
        interval: abs(other.scheduled_wh)
        for interval, row in rows.items()
        for other in row.stuck
        if other.stands_still and (other.device, other.register_wh) == (stuck.device, stuck.register_wh)
    }


def has_caught_up(rise_wh: int, missed: Mapping[Interval, int], resumed: Mapping[Interval, int]) -> bool:
    """Return whether a rise makes up for more than half of the missed energy. Both tables have schedules in Wh."""
    return any(missed.values()) and rise_wh > sum(resumed.values()) + Fraction(sum(missed.values()), 2)


def is_partly_stuck(interval: Interval, shown_wh: int, due_wh: int, missed: Iterable[Interval]) -> bool:
    """Return whether an interval adjoins a standstill, and shows less than nine tenths of its schedule."""
    adjoins = any(abs(other.start_s - interval.start_s) == interval.duration_s for other in missed)
    return adjoins and shown_wh < Fraction(9, 10) * due_wh


def share_wh(interval: Interval, total_wh: int, weights_wh: Mapping[Interval, int]) -> int | None:
    """Return an interval's share of a register's energy, or None if it has no weight."""
    if interval not in weights_wh:
        return None
    ratio = Fraction(total_wh, sum(weights_wh.values()))
    earlier_wh = sum(weight_wh for other, weight_wh in weights_wh.items() if other < interval)
    return floor(ratio * (earlier_wh + weights_wh[interval])) - floor(ratio * earlier_wh)
