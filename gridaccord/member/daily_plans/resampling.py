"""Gives the series of a forecast other steps. A plan needs this if the forecast's steps do not fit its day."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from itertools import pairwise

from gridaccord.scenario.cases import MarketInterval
from topology.varying import QUANTITIES


def resampled(rows: Sequence[MarketInterval], starts_s: range) -> Iterator[MarketInterval]:
    """Yield an interval for each start, if the rows cover all of it.

    Each value is the mean over the interval. A switch has the state that lasts longest in one row.
    """
    for start_s in starts_s:
        end_s = start_s + starts_s.step
        first = bisect_right(rows, start_s, key=lambda row: row.end_s)
        parts = rows[first : bisect_left(rows, end_s, key=lambda row: row.start_s)]
        has_gap = any(earlier.end_s != later.start_s for earlier, later in pairwise(parts))
        if parts and parts[0].start_s <= start_s and end_s <= parts[-1].end_s and not has_gap:
            yield _mean_interval(parts, start_s, end_s)


def _mean_interval(parts: Sequence[MarketInterval], start_s: int, end_s: int) -> MarketInterval:
    lengths_s = [min(part.end_s, end_s) - max(part.start_s, start_s) for part in parts]
    longest = parts[lengths_s.index(max(lengths_s))]
    switches = {key: value for key, value in longest.changes.items() if QUANTITIES[key[0]].is_switch}
    return MarketInterval(
        datetime.fromtimestamp(start_s, datetime.fromisoformat(parts[0].time).tzinfo).isoformat(),
        start_s,
        end_s - start_s,
        _means([part.demand_mw for part in parts], lengths_s),
        _means([part.available_mw for part in parts], lengths_s),
        _means([part.must_take_mw for part in parts], lengths_s),
        {**_means([part.changes for part in parts], lengths_s), **switches},
        day_ahead=_means([part.day_ahead for part in parts], lengths_s),
    )


def _means[Name](parts: Sequence[Mapping[Name, float]], lengths_s: Sequence[int]) -> Mapping[Name, float]:
    """Return the mean of each value. One that stays the same is not rounded, so that it is no change of the grid."""
    if len(parts) == 1:
        return parts[0]
    means = dict(parts[0])
    for name, first in parts[0].items():
        if any(part[name] != first for part in parts):
            total = sum(part[name] * length_s for part, length_s in zip(parts, lengths_s, strict=True))
            means[name] = total / sum(lengths_s)
    return means
