"""The room of responders in a consortium's plan, whichever units run. The rows are those of `pickup_rows`.

Room depends only on the shares and on sums of disclosed powers. So these stand in for the flows of private lines: each
responder has a line that carries its power, and each loss one that carries the lost power.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

import numpy as np

from coordinator.commitment.disclosure import FACTOR_ONE, Disclosure
from coordinator.commitment.model import MILLION
from coordinator.commitment.programs.formulation import Terms
from coordinator.commitment.programs.lost_power import LostTotals
from coordinator.commitment.programs.pickup_rows import Flows, Ranges, StatedRows
from coordinator.commitment.programs.soft_rows import SoftRows
from coordinator.commitment.programs.unit_rows import UnitColumns
from gridaccord_base.grouping import grouped
from topology.arrays import FloatArray, IntArray


def room_rows(
    disclosures: Sequence[Disclosure],
    soft: SoftRows,
    number: int,
    units: Sequence[Sequence[UnitColumns]],
    feeds: IntArray,
    feed_terms: Sequence[Terms],
    spare: float,
) -> Callable[[FloatArray], bool]:
    """Return a function that adds the rows which a solution lacks in an interval, and tells whether there are any.

    `feeds` has the column of each site and link, and `feed_terms` what it sums. Losses grow by the share `spare`.
    """
    first_site = np.cumsum([0, *(region.site_count for region in disclosures)]).tolist()
    pickups = [(place, region.pickups[number]) for place, region in enumerate(disclosures) if region.pickups]
    responders = [(first_site[at] + site, *rest) for at, pickup in pickups for site, *rest in pickup.responders]
    site, island, shares = np.array(responders, dtype=np.int64).reshape(-1, 3).T
    parts = [(at, loss) for at, pickup in pickups for loss in pickup.losses]
    losses = grouped(((loss.outage or place, loss.island), (at, loss)) for place, (at, loss) in enumerate(parts))
    # The last column is the fixed power.
    factors = np.zeros((len(site) + len(losses), len(feeds) + 1))
    factors[np.arange(len(site)), site] = 1
    for line, own in enumerate(losses.values(), len(site)):
        for at, loss in own:
            count = disclosures[at].site_count
            factors[line, -1] += loss.fixed_w / MILLION
            for place, factor in loss.factors:
                feed = first_site[at] + place if place < count else first_site[-1] + place - count
                factors[line, feed] += factor / FACTOR_ONE
    columns = np.append(feeds, soft.one)
    feed_mw = np.array([*(_range_mw(soft, terms) for terms in feed_terms), (1, 1)]).T
    low_mw, high_mw = np.sort(factors * feed_mw[:, None], axis=0).sum(axis=2).round(7)

    ranges = Ranges.of_offers(low_mw[: len(site)].copy(), high_mw[: len(site)].copy(), np.zeros(len(site)))
    for region, first, own_units in zip(disclosures, first_site, units, strict=False):
        for unit, own_site, unit_columns in zip(region.assets.units, region.sites, own_units, strict=False):
            for place in np.flatnonzero(site == first + own_site).tolist():
                ranges.commit(place, unit.output(number), unit_columns, number)

    def terms(line: int) -> Terms:
        counts = factors[line] != 0
        return [*zip(columns[counts].tolist(), factors[line, counts].tolist(), strict=True)]

    failing = np.arange(len(site), len(factors))
    is_in_island = np.array([own_island for _, own_island in losses])[:, None] == island
    remains = is_in_island & (factors[failing][:, site] == 0)
    weights = np.full((len(losses), 1), 1 + spare)
    lost = LostTotals(shares.astype(np.float64), np.arange(len(site)), failing[:, None], weights, remains)
    rows = StatedRows(soft, number, lost, ranges, Flows(terms, lambda line: (low_mw.item(line), high_mw.item(line))))
    return lambda values: rows.add_missing(values, factors @ values[columns])


def _range_mw(soft: SoftRows, terms: Terms) -> tuple[float, float]:
    """Return the lowest and the highest value that the bounds of its columns leave an expression."""
    variables = soft.program.variables
    ends = [sorted((factor * variables.low[column], factor * variables.high[column])) for column, factor in terms]
    return sum(low for low, _ in ends), sum(high for _, high in ends)
