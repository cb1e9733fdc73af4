"""Adds up the parts of a meter's energy: its day and night rates, or the channels of one connection."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import reduce
from typing import Any

import numpy as np

from gridaccord.inputs.meter_files.series import VALUE_FIELDS, MeterSeries
from gridaccord.inputs.meter_files.words import rate_in, without_rate
from gridaccord_base.grouping import grouped
from topology.arrays import BoolArray, IntArray
from topology.series import SECONDS_PER_HOUR

_ROUNDING_WH = {"register": 4000, "interval": 20}
"""How far a stated total may be from the sum of its parts. Registers may be rounded to whole kWh."""


def with_idle_rates(series: Sequence[MeterSeries]) -> tuple[MeterSeries, ...]:
    """Return the series, with a value of 0 for each rate in the intervals in which another rate applied."""
    parts = (one for one in series if one.part_of is not None and one.kind == "interval")
    rates = grouped(((one.meter, one.direction, one.part_of), one) for one in parts)
    filled = {one: _with_zeros(one, group) for group in rates.values() if len(group) > 1 for one in group}
    return tuple(filled.get(one, one) for one in series)


def _with_zeros(rate: MeterSeries, group: Sequence[MeterSeries]) -> MeterSeries:
    every = _joined(group)
    is_alone = np.append(np.diff(every.start_s) > 0, True)
    # If rates have values for the same intervals, a missing one may be a gap. But one rate applies at a time.
    is_sure = is_alone.all() | ((every.end_s - every.start_s <= SECONDS_PER_HOUR) & (every.energy_wh > 0))
    _, firsts = np.unique(every.start_s[is_sure], return_index=True)
    others = every.only(np.flatnonzero(is_sure)[firsts])
    idle = others.only(~_overlap(others, rate))
    return _joined([rate, replace(idle, energy_wh=np.zeros_like(idle.energy_wh))])


def with_sensors_as_rates(sensors: Sequence[MeterSeries]) -> list[MeterSeries]:
    """Mark the registers whose names differ only in a rate. A sensor has no rows while idle, so it keeps its value."""
    rated = (sensor for sensor in sensors if sensor.kind == "register" and rate_in(sensor.meter))
    meters = grouped((without_rate(sensor.meter), sensor) for sensor in rated)
    rates = {}
    for total, group in meters.items():
        times_s = np.unique(np.concatenate([sensor.end_s for sensor in group]))
        for sensor in group if len(group) > 1 else ():
            held_s = times_s[times_s >= sensor.end_s[0]]
            held = sensor.only(np.searchsorted(sensor.end_s, held_s, "right") - 1)
            rates[sensor] = replace(held, start_s=held_s, end_s=held_s, part_of=total, rate=rate_in(sensor.meter))
    return [rates.get(sensor, sensor) for sensor in sensors]


def total_of(parts: Sequence[MeterSeries]) -> MeterSeries:
    """Return the sum of the parts at the times for which all have values. Intervals of different lengths are joined."""
    times_s = reduce(np.intersect1d, (np.union1d(one.start_s, one.end_s) for one in parts))
    start_s, end_s = (times_s, times_s) if parts[0].kind == "register" else (times_s[:-1], times_s[1:])
    energy_wh, estimates, is_whole = np.zeros_like(end_s), np.zeros_like(end_s), np.ones(len(end_s), np.bool_)
    for one in parts:
        rows = np.searchsorted(one.start_s, start_s), np.searchsorted(one.end_s, end_s, "right")
        energy_wh += _sums(one.energy_wh, *rows)
        estimates += _sums(one.estimated, *rows)
        is_whole &= _sums(one.end_s - one.start_s, *rows) == end_s - start_s
    total = replace(parts[0], start_s=start_s, end_s=end_s, energy_wh=energy_wh, estimated=estimates > 0)
    return replace(total, channel=total.part_of or "", part_of=None, rate="").only(is_whole)


def completed(total: MeterSeries, sum_of_parts: MeterSeries) -> MeterSeries | None:
    """Return a stated total, with the sum of its parts where it has no value. Return None if the two disagree."""
    _, stated, added = np.intersect1d(total.end_s, sum_of_parts.end_s, return_indices=True)
    if not np.allclose(total.energy_wh[stated], sum_of_parts.energy_wh[added], 0, _ROUNDING_WH[total.kind]):
        return None
    is_known = _overlap(sum_of_parts, total) | np.isin(sum_of_parts.end_s, total.end_s)
    return _joined([total, sum_of_parts.only(~is_known)])


def _sums(values: IntArray | BoolArray, first: IntArray, end: IntArray) -> IntArray:
    running = np.append(0, values.cumsum())
    found: IntArray = running[end] - running[first]
    return found


def _overlap(some: MeterSeries, other: MeterSeries) -> BoolArray:
    """Return for each interval of a series whether it overlaps an interval of the other."""
    return np.searchsorted(other.end_s, some.start_s, "right") < np.searchsorted(other.start_s, some.end_s)


def _joined(series: Sequence[MeterSeries]) -> MeterSeries:
    """Return the values of all series in the order of time, under the name of the first."""
    columns: dict[str, Any] = {name: np.concatenate([getattr(part, name) for part in series]) for name in VALUE_FIELDS}
    every = replace(series[0], **columns)
    return every.only(np.argsort(every.start_s, kind="stable"))
