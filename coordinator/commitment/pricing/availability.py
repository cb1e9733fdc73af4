"""Finds the awards of reserve that their holders could not deliver in real time. Studies and chains share this.

An award is a band of power: above the position if it is upward, and below it otherwise. A holder can deliver the part
of a band that does not exceed the highest power of its real-time offer.
"""

from __future__ import annotations

from collections.abc import Callable

from coordinator.commitment.model import Assets, Unit
from coordinator.commitment.pricing.blocks import TOLERANCE_W
from coordinator.commitment.pricing.result import Position, Priced

ROUNDING_W = 2 * TOLERANCE_W
"""A position and its award may exceed a limit by this much."""


def missing_reserve_w(
    assets: Assets,
    priced: Priced,
    start_s: int,
    duration_s: int,
    highest_w: Callable[[str], int],
    last_w: Callable[[str], int],
) -> dict[str, tuple[int, int]]:
    """Return the upward and the downward power that each holder lacks in a real-time interval.

    The interval begins `start_s` after the day. `highest_w` gives the highest power that a resource offers in it, and
    `last_w` its schedule in the interval before.
    """
    period = start_s // priced.duration_s
    parts = priced.duration_s // duration_s
    missing = {}
    for place, position in enumerate(priced.positions):
        up_w = position.up_w[period]
        down_w = position.down_w[period]
        if not (position.name and (up_w or down_w)):
            continue
        offered_w = highest_w(position.name)
        short_w = position.power_w[period] + up_w - offered_w
        if short_w <= ROUNDING_W:
            continue
        unit = assets.units[place] if place < len(assets.units) else None
        if unit and offered_w > 0 and _ramps_explain(unit, position, period, parts, offered_w, last_w(unit.name)):
            continue
        if any(lacking_w := (min(up_w, short_w), min(down_w, max(0, short_w - up_w)))):
            missing[position.name] = lacking_w
    return missing


def _ramps_explain(unit: Unit, position: Position, period: int, parts: int, offered_w: int, last_w: int) -> bool:
    """Return whether a sound unit might offer so little.

    A slow unit offers only what it reaches in one interval, and may stay near its positions for the sake of later ones.
    """
    output = unit.output(period)
    if output is None or min(unit.ramp_up_w, unit.ramp_down_w) // parts >= output.max_w - output.min_w:
        return False
    nearby_w = [power_w for power_w in position.power_w[max(0, period - 1) : period + 2] if power_w]
    return offered_w + ROUNDING_W >= min([last_w + unit.ramp_up_w // parts, *nearby_w])
