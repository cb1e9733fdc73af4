"""The strongest outages of each line, and a bound on all others.

Few outages move much power to a given line. The sieve computes each factor once, and keeps `KEPT_OUTAGES` for each
line, so its memory is linear in the lines. A search computes a line's other factors again only if their bound shows
that they could matter. The content of the sieve therefore affects the effort of a search, but not what it finds.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import NamedTuple

import numpy as np

from topology.arrays import BoolArray, FloatArray, IntArray
from topology.screening.wanted import ALLOWANCE_W, Wanted

KEPT_OUTAGES = 128
NO_EFFECT = 2.0**-30
_BLOCK_LINES = 48
_COLUMN_MASK = (1 << 24) - 1


class Lines(NamedTuple):
    """The arguments of `OutageFactors`. `response` gives the columns of a symmetric matrix, and thus its rows too."""

    response: Callable[[IntArray], FloatArray]
    susceptance: FloatArray
    can_fail: BoolArray
    is_tighter: BoolArray


class OutageSieve:
    """The factors between some lines. A factor is NaN unless the outage limits the line.

    An outage's strength on a line is its factor times a usual flow of the failing line. No outage that is not kept is
    stronger than the line's `_rest_w`.
    """

    def __init__(self, lines: Lines, flow_w: FloatArray, earlier: OutageSieve | None = None) -> None:
        """`flow_w` has any typical flows. `earlier` is the sieve of the first lines, which saves computing them."""
        count = len(flow_w)
        self._lines = lines
        self._usual_w: FloatArray = np.abs(flow_w) + np.abs(flow_w).sum() / max(count, 1) + 1
        self._divisor: FloatArray = np.full(count, np.nan)
        self._outage: IntArray = np.zeros((count, min(count, 2 * KEPT_OUTAGES + _BLOCK_LINES)), dtype=np.int64)
        self._factor: FloatArray = np.full(self._outage.shape, np.nan)
        self._rest_w: FloatArray = np.full(count, -1.0)
        self._filled: IntArray = np.zeros(count, dtype=np.int64)
        known = 0 if earlier is None else self._take_over(earlier)
        self._noise_w = np.where(lines.is_tighter, -1.0, NO_EFFECT * self._usual_w.min(initial=np.inf) / 2)
        # Outages of large flows come first. They raise each line's rest early, so that few others have to be sorted.
        largest_first = np.argsort(-self._usual_w, kind="stable")
        for block in blocks(np.arange(known, count) if known else largest_first[lines.can_fail[largest_first]]):
            response = lines.response(block)
            if known:
                # A region knows no factor between two lines of others, so most earlier outages need no place.
                earlier_factors = response[:known] / self._divisor[:known, None]
                outages = np.flatnonzero(~np.isnan(earlier_factors).all(axis=1))
                factors = self._limiting(block, np.ascontiguousarray(earlier_factors[outages].T))
                self._keep_strongest(block, np.tile(outages, (len(block), 1)), factors)
            diagonal = block, np.arange(len(block))
            divisor = np.where(lines.can_fail[block], lines.susceptance[block] - response[diagonal], np.nan)
            self._divisor[block] = divisor
            factors = response / divisor
            factors[diagonal] = np.nan
            self._collect(block, factors)
            self._thin_out(2 * KEPT_OUTAGES)
        self._thin_out(KEPT_OUTAGES)
        self._outage = self._outage[:, :KEPT_OUTAGES].copy()
        self._factor = self._factor[:, :KEPT_OUTAGES].copy()

    def __len__(self) -> int:
        return len(self._rest_w)

    def _take_over(self, earlier: OutageSieve) -> int:
        """Copy what is known of the first lines, and return their number."""
        known, kept = earlier._outage.shape
        self._usual_w[:known] = earlier._usual_w
        self._divisor[:known] = earlier._divisor
        self._rest_w[:known] = earlier._rest_w
        self._outage[:known, :kept] = earlier._outage
        self._factor[:known, :kept] = earlier._factor
        self._filled[:known] = earlier._filled
        return int(known)

    def _limiting(self, lines: IntArray, factors: FloatArray) -> FloatArray:
        return np.where((np.abs(factors) < NO_EFFECT) & ~self._lines.is_tighter[lines, None], np.nan, factors)

    def _collect(self, outages: IntArray, factors: FloatArray) -> None:
        """Append the outages that are stronger than a line's rest. `factors` has the shape (all lines, outages)."""
        strength_w = np.abs(factors)
        strength_w *= self._usual_w[outages]
        entries = np.flatnonzero(strength_w > np.maximum(self._rest_w, self._noise_w)[:, None])
        lines = entries // len(outages)
        counts = np.bincount(lines, minlength=len(self))
        first_place = np.arange(len(self)) * self._factor.shape[1] + self._filled
        places = (first_place + counts - np.cumsum(counts))[lines] + np.arange(len(lines))
        self._factor.put(places, self._limiting(lines, factors.take(entries)[:, None]))
        self._outage.put(places, outages[entries - lines * len(outages)])
        self._filled += counts

    def _thin_out(self, most: int) -> None:
        for block in blocks(np.flatnonzero(self._filled > most)):
            self._keep_strongest(block, self._outage[block], self._factor[block])

    def _keep_strongest(self, lines: IntArray, outages: IntArray, factors: FloatArray) -> None:
        """Replace the outages of these lines by the strongest of these. Both matrices have a row for each line."""
        width = factors.shape[1]
        if (dropped := width - KEPT_OUTAGES) > 0:
            strength_w = np.fmax(np.abs(factors) * self._usual_w[outages], -1.0)
            strongest, rest_w = _without_weakest(strength_w, dropped)
            self._rest_w[lines] = np.maximum(self._rest_w[lines], rest_w)
            places = strongest + width * np.arange(len(lines))[:, None]
            factors = factors.take(places)
            outages = outages.take(places)
        kept = factors.shape[1]
        self._filled[lines] = kept
        self._outage[lines, :kept] = outages
        self._factor[lines, :kept] = factors
        self._factor[lines, kept:] = np.nan

    def search(self, flow_w: FloatArray, wanted: Wanted) -> Iterator[tuple[IntArray, IntArray, FloatArray]]:
        """Yield lines, outages and the changes of flow. They include all that are needed, and only wanted ones."""
        moved_w = self._factor * flow_w[self._outage]
        growth = (np.abs(flow_w) / self._usual_w).max(initial=0.0, where=self._lines.can_fail)
        rest_w = np.where(self._rest_w < 0, np.nan, self._rest_w * growth + ALLOWANCE_W)
        is_near = (moved_w > wanted.rise_w[:, None]) | (moved_w < wanted.fall_w[:, None])
        near = np.flatnonzero(is_near.any(axis=1) | (rest_w > wanted.rise_w) | (-rest_w < wanted.fall_w))
        if not near.size:
            return
        excess_w = wanted.excess_w(near, moved_w[near])
        needed_w = wanted.needed_above_w(near, excess_w)
        most_excess_w = rest_w - np.minimum(wanted.most_w, -wanted.least_w)
        may_be_wanted = rest_w > np.minimum(wanted.rise_w, -wanted.fall_w)
        is_open = may_be_wanted[near] & (most_excess_w[near] > needed_w[:, 0])
        rows, columns = np.nonzero((excess_w > needed_w) & ~is_open[:, None])
        yield near[rows], self._outage[near[rows], columns], moved_w[near[rows], columns]
        for block in blocks(near[is_open]):
            moved_w = self._limiting(block, np.divide(self._lines.response(block).T, self._divisor, order="C")) * flow_w
            moved_w[np.arange(len(block)), block] = np.nan
            excess_w = wanted.excess_w(block, moved_w)
            rows, columns = np.divmod(np.flatnonzero(excess_w > wanted.needed_above_w(block, excess_w)), len(flow_w))
            yield block[rows], columns, moved_w[rows, columns]


def _without_weakest(strength_w: FloatArray, dropped: int) -> tuple[IntArray, FloatArray]:
    """Return the columns that stay in each row, and a bound on the dropped strengths. It is negative if all are.

    Positive floats sort like their bits. With the column in the last of these, a plain `partition` replaces
    `argpartition`, which takes several times as long.
    """
    keys = (strength_w.view(np.int64) & ~_COLUMN_MASK) | np.arange(strength_w.shape[1])
    keys.partition(dropped - 1, axis=1)
    return keys[:, dropped:] & _COLUMN_MASK, (keys[:, dropped - 1] | _COLUMN_MASK).view(np.float64)


def blocks(lines: IntArray) -> Iterator[IntArray]:
    """Yield a few lines at a time, so that their factors take little memory."""
    return (lines[first : first + _BLOCK_LINES] for first in range(0, len(lines), _BLOCK_LINES))
