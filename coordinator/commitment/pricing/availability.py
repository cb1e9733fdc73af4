"""Finds the awards of reserve that their holders could not deliver in real time. Studies and chains share this.

Reserve is paid as far as the holder's available power covers it. The range of the real-time offer shows that power.
A slow unit offers only what its ramps reach, so its owner declares a derate.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from types import MappingProxyType

from coordinator.commitment.bands import Band
from coordinator.commitment.model import Assets, Output, Unit
from coordinator.commitment.pricing.awards import Award, awards_in
from coordinator.commitment.pricing.blocks import TOLERANCE_W
from coordinator.commitment.pricing.result import Position, Priced
from coordinator.ledger.formats.codec import Int64, Record

ROUNDING_W = 2 * TOLERANCE_W
"""A position and its award may exceed a limit by this much."""


@dataclass(frozen=True, slots=True)
class Derate(Record):
    """The most power that a planned unit has in the real-time interval at `start_s`, without regard to its ramps."""

    resource: str
    start_s: Int64
    available_w: Int64


def derated_w(award: Award, output: Output | None, reach_w: int, offered_w: int) -> int | None:
    """Return the available power to declare for a unit, or None if that covers its award.

    The unit can really have `output`, and its ramps let it offer `reach_w`. If a strategy offers less, the market
    cannot call the rest.
    """
    available_w = offered_w if output is None or offered_w < reach_w - ROUNDING_W else output.max_w
    return available_w if available_w < award.position_w + award.up_w - ROUNDING_W else None


def missing_reserve_w(
    assets: Assets,
    priced: Priced,
    start_s: int,
    duration_s: int,
    highest_w: Callable[[str], int],
    last_w: Callable[[str], int],
    lowest_w: Callable[[str], int] | None = None,
    declared_w: Mapping[str, int] = MappingProxyType({}),
) -> dict[str, tuple[int, int]]:
    """Return the upward and the downward power that each holder lacks in a real-time interval.

    The interval begins `start_s` after the day. A resource offers from `lowest_w` to `highest_w` in it, and `last_w` is
    its schedule in the interval before. `declared_w` has the derates. Protocol version 5 knows only the highest power.
    """
    period = start_s // priced.duration_s
    parts = priced.duration_s // duration_s
    awards = awards_in(priced, period)
    missing = {}
    for place, position in enumerate(priced.positions):
        name = position.name
        if (award := awards.get(name)) is None:
            continue
        unit = assets.units[place] if place < len(assets.units) else None
        bottom_w = award.position_w - award.down_w
        top_w = award.position_w + award.up_w
        low_w = lowest_w(name) if lowest_w else bottom_w
        high_w = highest_w(name)
        if unit and _is_slow(unit, period, parts):
            low_w = bottom_w
            if 0 < high_w < top_w and _ramps_explain(unit, position, period, parts, high_w, last_w(name)):
                high_w = max(high_w, declared_w.get(name, top_w))
        if lowest_w is None:
            award = award._replace(expected_lowest_w=None)
        up_w, down_w = award.covered_w(Band(low_w, high_w))
        lacking_w = award.up_w - up_w, award.down_w - down_w
        short_w = sum(lacking_w) if lowest_w else top_w - high_w
        if short_w > ROUNDING_W:
            missing[name] = lacking_w
    return missing


def _is_slow(unit: Unit, period: int, parts: int) -> bool:
    output = unit.output(period)
    return output is not None and min(unit.ramp_up_w, unit.ramp_down_w) // parts < output.max_w - output.min_w


def _ramps_explain(unit: Unit, position: Position, period: int, parts: int, offered_w: int, last_w: int) -> bool:
    """Return whether a sound unit might offer so little.

    A slow unit offers only what it reaches in one interval, and may stay near its positions for the sake of later ones.
    """
    nearby_w = [power_w for power_w in position.power_w[max(0, period - 1) : period + 2] if power_w]
    return offered_w + ROUNDING_W >= min([last_w + unit.ramp_up_w // parts, *nearby_w])
