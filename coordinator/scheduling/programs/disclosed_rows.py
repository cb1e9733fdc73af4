"""The rows of a day's program in a consortium, where each region has disclosed only its part in them.

A limit joins the program only in the intervals in which a solution comes close to it, or, in a large day, exceeds it.
The tangents of losses are limits too: a zone withdraws at least what each of them says.

A rehearsal's limits after a loss of power hold only for the units that run in it. A search and a look-ahead therefore
have the rows of `disclosed_pickup` instead.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

import numpy as np

from coordinator.market.flowgate_program import LOSS_ROW
from coordinator.scheduling.disclosure import FACTOR_ONE, Bounds, Disclosure
from coordinator.scheduling.model import MILLION
from coordinator.scheduling.programs.disclosed_pickup import LimitRows, stated_rows
from coordinator.scheduling.programs.formulation import Terms
from coordinator.scheduling.programs.lost_power import SPARE_ROOM
from coordinator.scheduling.programs.soft_rows import MISSED_BALANCE, MISSED_LIMIT, Balance, SoftRows
from coordinator.scheduling.programs.unit_rows import UnitColumns
from gridaccord_base.grouping import grouped
from topology.arrays import BoolArray, FloatArray, IntArray

_CLOSE = 0.1
"""A limit is close if less than this share of its range is left."""
_ALIKE = 0.9
"""Two limits are alike if their factors have this correlation."""


@dataclass(frozen=True)
class _Limits:
    """The limits of an interval: `factors` times the columns `feeds` must lie from `low` to `high`."""

    feeds: IntArray
    factors: FloatArray
    low: FloatArray
    high: FloatArray
    added: BoolArray
    is_room: BoolArray
    tangents: list[list[int]]
    """The places of each loss zone's rows, the latest first, while its losses may exceed them."""


class DisclosedRows:
    """The rows of these disclosures in one program. `balances` has the balances of each interval."""

    is_linear = True
    is_settled = True
    keeps_centres = True

    def __init__(self, disclosures: Sequence[Disclosure], soft: SoftRows, margin_mw: float, rounding_mw: float) -> None:
        self._disclosures = disclosures
        self._soft = soft
        self._margin_mw = margin_mw
        self._rounding_mw = rounding_mw
        self._factors = [_factors(disclosures, network) for network in range(len(disclosures[0].networks))]
        self._limits: list[_Limits] = []
        is_before_v10 = any(region.is_before_v10 for region in disclosures)
        self._has_pickup = any(region.pickups for region in disclosures) and not is_before_v10
        self._pickups: list[Callable[[FloatArray], bool]] = []
        self.balances: list[list[Balance]] = []

    def begin(self) -> None:
        """Begin a new dispatch."""

    def add_interval(self, number: int, feeds: Sequence[int]) -> None:
        periods = [region.periods[number] for region in self._disclosures]
        network = self._disclosures[0].networks[periods[0].network]
        factors = self._factors[periods[0].network]
        low, high = ranges_mw(network.rows) - np.sum([period.fixed_w for period in periods], axis=0) / MILLION
        self.balances.append([])
        for row in range(network.balances):
            terms = list(zip(feeds, factors[row].tolist(), strict=True))
            added_row = self._soft.add(number, terms, low[row], high[row], MISSED_BALANCE)
            self.balances[-1].append(Balance(added_row, factors[row]))
        limits = slice(network.balances, None)
        margin = np.minimum(self._margin_mw, (high - low)[limits] / 200)
        added = np.zeros(len(margin), dtype=np.bool_)
        columns = np.array(feeds, dtype=np.int64)
        names = enumerate(row.name for row in network.rows[limits])
        zones = grouped((name, place) for place, name in names if name.startswith(LOSS_ROW))
        of_losses = [place for places in zones.values() for place in places]
        margin[of_losses] = 0
        is_room = np.array([row.is_room for row in network.rows[limits]], dtype=np.bool_)
        margin[is_room] = 0
        sides_mw = low[limits] + margin, high[limits] - margin
        known = _Limits(columns, factors[limits], *sides_mw, added, is_room, [*zones.values()])
        self._limits.append(known)
        for row in of_losses:
            self._add(number, row, known.low[row])

    def add_pickup(
        self, number: int, units: Sequence[Sequence[UnitColumns]], feed_terms: Sequence[Terms], *, is_search: bool
    ) -> None:
        """Let the pick-up of an interval follow the commitment, in place of its rehearsed limits."""
        if not self._has_pickup:
            return
        limits = self._limits[number]
        spare = SPARE_ROOM if is_search and has_tangents(self._disclosures[0]) else 0.0
        rehearsed = LimitRows(limits.feeds, limits.factors, limits.low, limits.high)
        add_missing, of_lines = stated_rows(self._disclosures, self._soft, number, units, rehearsed, feed_terms, spare)
        self._pickups.append(add_missing)
        replaced = np.append(np.flatnonzero(limits.is_room), of_lines)
        limits.low[replaced] = -np.inf
        limits.high[replaced] = np.inf

    def _add(self, number: int, row: int, low_mw: float) -> None:
        limits = self._limits[number]
        terms = list(zip(limits.feeds.tolist(), limits.factors[row].tolist(), strict=True))
        if limits.is_room[row]:
            self._soft.add_room(number, terms, low_mw, limits.high[row])
        else:
            self._soft.add(number, terms, low_mw, limits.high[row], MISSED_LIMIT)
        limits.added[row] = True

    def add_missing(self, values: FloatArray, _duals: FloatArray | None) -> bool:
        """Add the limits that matter at a solution. Return whether it exceeds one that the program lacked."""
        is_exceeded = False
        for number, one in enumerate(self._limits):
            flow = one.factors @ values[one.feeds]
            excess = np.where(one.added, -np.inf, np.maximum(one.low - flow, flow - one.high))
            is_exceeded |= excess.max(initial=0) > self._rounding_mw / 2
            span = np.minimum(one.high - one.low, 4 * np.minimum(abs(one.low), abs(one.high)))
            rows = np.flatnonzero(excess > -_CLOSE * span)
            for row in self._worst(one, excess) if self._soft.program.is_large else rows.tolist():
                self._add(number, row, one.low[row])
            # Where losses earn money, the program would burn power. Such a zone keeps to its latest tangent.
            for zone in [zone for zone in one.tangents if (one.high - flow)[zone].min() > self._rounding_mw]:
                self._add(number, zone[0], one.high[zone[0]])
                one.tangents.remove(zone)
                is_exceeded = True
        for add_missing in self._pickups:
            is_exceeded |= add_missing(values)
        return bool(is_exceeded)

    def _worst(self, limits: _Limits, excess_mw: FloatArray) -> list[int]:
        """Return exceeded limits, but only the worst of those that are alike, such as one line's after many outages.

        Their number doubles each time, because all are needed if the line cannot be relieved.
        """
        rows = np.flatnonzero(excess_mw > self._rounding_mw / 2)
        rows = rows[np.argsort(-excess_mw[rows], kind="stable")]
        if not len(rows):
            return []
        directions = limits.factors - limits.factors.mean(axis=1, keepdims=True)
        directions /= np.maximum(np.linalg.norm(directions, axis=1, keepdims=True), 1 / FACTOR_ONE)
        is_alike = abs(directions[rows] @ directions.T) > _ALIKE
        worse_count = np.tril(is_alike[:, rows], -1).sum(axis=1)
        return [*rows[worse_count <= is_alike[:, limits.added].sum(axis=1)]]


def has_tangents(disclosure: Disclosure) -> bool:
    return any(link.name.startswith(LOSS_ROW) for rows in disclosure.networks for link in rows.links)


def ranges_mw(bounds: Sequence[Bounds]) -> FloatArray:
    return np.array([(one.min_w, one.max_w) for one in bounds], dtype=np.float64).reshape(-1, 2).T / MILLION


def _factors(disclosures: Sequence[Disclosure], network: int) -> FloatArray:
    """Return the factors of all rows: for the sites of each region, and then for the links."""
    own = [(np.array(one.networks[network].factors) / FACTOR_ONE, one.site_count) for one in disclosures]
    links = np.sum([factors[:, sites:] for factors, sites in own], axis=0)
    return np.hstack([*(factors[:, :sites] for factors, sites in own), links])
