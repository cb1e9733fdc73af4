"""The pick-up of lost power in a consortium's plan, whichever units run. The rows are those of `pickup_rows`.

Room depends only on the shares and on sums of disclosed powers. So these stand in for the flows of private lines: each
responder has a line that carries its power, and each loss one that carries the lost power.

A rehearsed limit of a line after a loss serves for any responders too. Its factors at the sites that remain are those
of the grid after the outage. Only the factor of the lost sites depends on shares: it is the mean of the responders that
ran in the rehearsal. If each responder j picks up d[j] instead, then

    flow after the loss = rehearsed row + sum of d[j] * (factor[j] - factor of the lost sites)
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np

from coordinator.scheduling.disclosure import FACTOR_ONE, Disclosure
from coordinator.scheduling.model import MILLION
from coordinator.scheduling.programs.formulation import Terms
from coordinator.scheduling.programs.lost_power import LostTotals
from coordinator.scheduling.programs.pickup_rows import Flows, Ranges, StatedRows
from coordinator.scheduling.programs.soft_rows import SoftRows
from coordinator.scheduling.programs.unit_rows import UnitColumns
from gridaccord_base.grouping import grouped
from topology.arrays import FloatArray, IntArray

_NO_EFFECT = 16 / FACTOR_ONE
"""Disclosed factors that differ by less are equal but for their rounding."""


class LimitRows(NamedTuple):
    """The rehearsed limits of an interval: `factors` times the columns `feeds` must lie from `low_mw` to `high_mw`."""

    feeds: IntArray
    factors: FloatArray
    low_mw: FloatArray
    high_mw: FloatArray


@dataclass(eq=False)
class _DisclosedLosses(LostTotals):
    """Each limited line is one rehearsed limit, which holds only after its `loss`.

    `rehearsed` has the line that carries its row. `moved` is its flow for each MW that each responder picks up.
    """

    loss: IntArray
    rehearsed: IntArray
    moved: FloatArray

    def _after_mw(self, flow_mw: FloatArray, levels: FloatArray, shares: FloatArray) -> FloatArray:
        after_mw = flow_mw[self.rehearsed] + levels[self.loss] * (self.moved @ shares)
        is_own = np.arange(len(levels))[:, None] == self.loss
        return np.asarray(np.where(is_own, after_mw, np.nan), dtype=np.float64)

    def weights_of_line(self, loss: int, line: int) -> tuple[list[tuple[int, float]], FloatArray]:
        return [(self.rehearsed.item(line), 1.0)], self.moved[line]


def stated_rows(
    disclosures: Sequence[Disclosure],
    soft: SoftRows,
    number: int,
    units: Sequence[Sequence[UnitColumns]],
    limits: LimitRows,
    feed_terms: Sequence[Terms],
    spare: float,
) -> tuple[Callable[[FloatArray], bool], IntArray]:
    """Return a function that adds the rows which a solution lacks in an interval, and tells whether there are any.

    Also return the places of the `limits` of lines that these rows replace. `feed_terms` has what each site and link
    sums. Losses grow by the share `spare`.
    """
    first_site = np.cumsum([0, *(region.site_count for region in disclosures)]).tolist()
    pickups = [(place, region.pickups[number]) for place, region in enumerate(disclosures) if region.pickups]
    responders = [(first_site[at] + site, *rest) for at, pickup in pickups for site, *rest in pickup.responders]
    site, island, shares = np.array(responders, dtype=np.int64).reshape(-1, 3).T
    parts = [(at, loss) for at, pickup in pickups for loss in pickup.losses]
    losses = grouped(((loss.outage or place, loss.island), (at, loss)) for place, (at, loss) in enumerate(parts))
    # The last column is the fixed power.
    factors = np.zeros((len(site) + len(losses), len(limits.feeds) + 1))
    factors[np.arange(len(site)), site] = 1
    for line, own in enumerate(losses.values(), len(site)):
        for at, loss in own:
            count = disclosures[at].site_count
            factors[line, -1] += loss.fixed_w / MILLION
            for place, factor in loss.factors:
                feed = first_site[at] + place if place < count else first_site[-1] + place - count
                factors[line, feed] += factor / FACTOR_ONE
    failing = np.arange(len(site), len(factors))
    is_in_island = np.array([own_island for _, own_island in losses])[:, None] == island
    remains = is_in_island & (factors[failing][:, site] == 0)

    balances = disclosures[0].networks[disclosures[0].periods[number].network].balances
    lost_factors = {
        (place, row - balances): factor / FACTOR_ONE
        for place, own in enumerate(losses.values())
        for _, loss in own
        for row, factor in loss.limits
    }
    of_loss, limit = np.array([*lost_factors], dtype=np.int64).reshape(-1, 2).T
    moved = (limits.factors[limit][:, site] - np.array([*lost_factors.values()])[:, None]) * remains[of_loss]
    # A limit that no responder moves stays as it was rehearsed. So does one in the other island of a failing link.
    is_moved = (np.abs(moved) > _NO_EFFECT).any(axis=1)
    limit = limit[is_moved]
    rehearsed = len(factors) + np.arange(len(limit))
    factors = np.vstack([factors, np.pad(limits.factors[limit], ((0, 0), (0, 1)))])

    columns = np.append(limits.feeds, soft.one)
    feed_mw = np.array([*(_range_mw(soft, terms) for terms in feed_terms), (1, 1)]).T
    low_mw, high_mw = np.sort(factors[: len(site) + len(losses)] * feed_mw[:, None], axis=0).sum(axis=2).round(7)

    ranges = Ranges.of_offers(low_mw[: len(site)].copy(), high_mw[: len(site)].copy(), np.zeros(len(site)))
    for region, first, own_units in zip(disclosures, first_site, units, strict=False):
        for unit, own_site, unit_columns in zip(region.assets.units, region.sites, own_units, strict=False):
            for place in np.flatnonzero(site == first + own_site).tolist():
                ranges.commit(place, unit.output(number), unit_columns, number)

    def terms(line: int) -> Terms:
        counts = factors[line] != 0
        return [*zip(columns[counts].tolist(), factors[line, counts].tolist(), strict=True)]

    lost = _DisclosedLosses(
        stated_shares=shares.astype(np.float64),
        line=np.arange(len(site)),
        failing=failing[:, None],
        lost=np.full((len(losses), 1), 1 + spare),
        remains=remains,
        low_mw=limits.low_mw[limit],
        high_mw=limits.high_mw[limit],
        loss=of_loss[is_moved],
        rehearsed=rehearsed,
        moved=moved[is_moved],
    )
    rows = StatedRows(soft, number, lost, ranges, Flows(terms, lambda line: (low_mw.item(line), high_mw.item(line))))
    return (lambda values: rows.add_missing(values, factors @ values[columns])), limit


def _range_mw(soft: SoftRows, terms: Terms) -> tuple[float, float]:
    """Return the lowest and the highest value that the bounds of its columns leave an expression."""
    variables = soft.program.variables
    ends = [sorted((factor * variables.low[column], factor * variables.high[column])) for column, factor in terms]
    return sum(low for low, _ in ends), sum(high for _, high in ends)
