"""Finds the awards of reserve that their holders could not deliver in real time. Studies and chains share this.

Reserve is paid as far as the holder's available power covers it. The range of the real-time offer shows that power.
A slow unit offers only what its ramps reach, so its owner declares a derate.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from coordinator.ledger.formats.codec import Int64, Record
from coordinator.scheduling.bands import Band
from coordinator.scheduling.model import Assets, Output, Unit
from coordinator.scheduling.pricing.awards import Award, awards_in
from coordinator.scheduling.pricing.blocks import TOLERANCE_W
from coordinator.scheduling.pricing.result import Position, Priced

ROUNDING_W = 2 * TOLERANCE_W
"""A position and its award may exceed a limit by this much."""


@dataclass(frozen=True, slots=True)
class Derate(Record):
    """The most power that a planned unit has in the real-time interval at `start_s`, without regard to its ramps."""

    resource: str
    start_s: Int64
    available_w: Int64


def derated_w(needed_w: int, output: Output | None, reach_w: int, offered_w: int) -> int | None:
    """Return the available power to declare for a unit, or None if it has the `needed_w` on which its plan counts.

    The unit can really have `output`, and its ramps let it offer `reach_w`. If a strategy offers less, the market
    cannot call the rest.
    """
    available_w = offered_w if output is None or offered_w < reach_w - ROUNDING_W else output.max_w
    return available_w if available_w < needed_w - ROUNDING_W else None


def missing_reserve_w(
    assets: Assets,
    priced: Priced,
    start_s: int,
    duration_s: int,
    highest_w: Callable[[str], int],
    last_w: Callable[[str], int],
    lowest_w: Callable[[str], int],
    declared_w: Mapping[str, int],
) -> dict[str, tuple[int, int]]:
    """Return the upward and the downward power that each holder lacks in a real-time interval.

    The interval begins `start_s` after the day. A resource offers from `lowest_w` to `highest_w` in it, and `last_w` is
    its schedule in the interval before. `declared_w` has the derates.
    """
    missing = {}
    for holder in _holders(assets, priced, start_s, duration_s, highest_w, last_w, declared_w):
        award = holder.award
        low_w = award.position_w - award.down_w if holder.is_slow else lowest_w(holder.name)
        lacking_w = _lacking_w(award, Band(low_w, holder.high_w))
        if sum(lacking_w) > ROUNDING_W:
            missing[holder.name] = lacking_w
    return missing


def missing_reserve_in_v5_w(
    assets: Assets,
    priced: Priced,
    start_s: int,
    duration_s: int,
    highest_w: Callable[[str], int],
    last_w: Callable[[str], int],
) -> dict[str, tuple[int, int]]:
    """Return what holders lack on a day that was planned under protocol version 5. Only their highest power counts."""
    return {
        name: _lacking_w(award._replace(expected_lowest_w=None), Band(award.position_w - award.down_w, high_w))
        for name, award, high_w, _ in _holders(assets, priced, start_s, duration_s, highest_w, last_w, {})
        if award.position_w + award.up_w - high_w > ROUNDING_W
    }


class _Holder(NamedTuple):
    """A holder of reserve in a real-time interval, and the highest power that it has available."""

    name: str
    award: Award
    high_w: int
    is_slow: bool


def _holders(
    assets: Assets,
    priced: Priced,
    start_s: int,
    duration_s: int,
    highest_w: Callable[[str], int],
    last_w: Callable[[str], int],
    declared_w: Mapping[str, int],
) -> Iterator[_Holder]:
    period = start_s // priced.duration_s
    parts = priced.duration_s // duration_s
    awards = awards_in(priced, period)
    for place, position in enumerate(priced.positions):
        name = position.name
        if (award := awards.get(name)) is None:
            continue
        top_w = award.position_w + award.up_w
        high_w = highest_w(name)
        is_slow = place < len(assets.units) and _is_slow(assets.units[place], period, parts)
        may_be_sound = is_slow and 0 < high_w < top_w
        if may_be_sound and _ramps_explain(assets.units[place], position, period, parts, high_w, last_w(name)):
            high_w = max(high_w, declared_w.get(name, top_w))
        yield _Holder(name, award, high_w, is_slow)


def _lacking_w(award: Award, available: Band) -> tuple[int, int]:
    up_w, down_w = award.covered_w(available)
    return award.up_w - up_w, award.down_w - down_w


def _is_slow(unit: Unit, period: int, parts: int) -> bool:
    output = unit.output(period)
    return output is not None and min(unit.ramp_up_w, unit.ramp_down_w) // parts < output.max_w - output.min_w


def _ramps_explain(unit: Unit, position: Position, period: int, parts: int, offered_w: int, last_w: int) -> bool:
    """Return whether a sound unit might offer so little.

    A slow unit offers only what it reaches in one interval, and may stay near its positions for the sake of later ones.
    """
    nearby_w = [power_w for power_w in position.power_w[max(0, period - 1) : period + 2] if power_w]
    return offered_w + ROUNDING_W >= min([last_w + unit.ramp_up_w // parts, *nearby_w])
