"""The program of a day, built from the disclosures of all regions.

Balances, limits and the reserve may be missed at a high cost, so every day has a plan. A limit joins the program only
in the intervals in which a solution comes close to it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import numpy as np

from coordinator.commitment.disclosure import FACTOR_ONE, Bounds, Disclosure, Running
from coordinator.commitment.model import MILLION, SECONDS_PER_HOUR
from coordinator.commitment.program import Program, Solved, Terms, times
from coordinator.commitment.unit_rows import UnitColumns, add_store
from coordinator.market.offers import MarketRules
from topology.arrays import BoolArray, FloatArray, IntArray

_LEAST_ROOM_MW = 0.001
"""The plan stays this far from limits, so that rounding to watts cannot make power scarce."""
_SPARE_RAMP, _SPARE_RAMP_IN_DOUBT = 0.0001, 0.02
LIMIT_DOUBT = 0.1
"""The share of the doubt about losses that may reach one limit."""
_CLOSE = 0.1
"""A limit is close if less than this share of its range is left."""
_MISSED_RESERVE, _MISSED_BALANCE, _MISSED_LIMIT = 5, 10, 20
"""Costs, as multiples of the value of lost load."""


@dataclass(frozen=True)
class _Limits:
    """The limits of an interval: `factors` times the columns `feeds` must lie from `low` to `high`."""

    feeds: IntArray
    factors: FloatArray
    low: FloatArray
    high: FloatArray
    added: BoolArray


class DayProgram:
    """The units, stores and offers of all regions. `decided` fixes when the units of some regions run."""

    def __init__(
        self, disclosures: Sequence[Disclosure], decided: Mapping[str, Sequence[Running]], rules: MarketRules
    ) -> None:
        self.program = program = Program()
        self._disclosures = disclosures
        count, duration_s = disclosures[0].assets.count, disclosures[0].assets.duration_s
        self._hours = duration_s / SECONDS_PER_HOUR
        self._lost = rules.value_of_lost_load_micro_per_mwh * self._hours / MILLION
        in_doubt = any(period.doubt_w for one in disclosures for period in one.periods)
        spare = _SPARE_RAMP_IN_DOUBT if in_doubt else _SPARE_RAMP
        self.units: list[list[UnitColumns]] = []
        for one in disclosures:
            units = zip(one.assets.units, decided.get(one.region, [None] * len(one.assets.units)), strict=True)
            self.units.append([UnitColumns(program, unit, count, duration_s, on, spare) for unit, on in units])
        self.stores = [[add_store(program, store, duration_s) for store in one.assets.stores] for one in disclosures]
        self._missed: list[int] = []
        self._factors = [_factors(disclosures, network) for network in range(len(disclosures[0].networks))]
        self._limits = [self._add_interval(number) for number in range(count)]

    def relaxed(self) -> Solved:
        """Return the optimum without integrality, within all limits. Raises InfeasibleError, SolverError."""
        while self.add_limits(solved := self.program.relaxed()):
            pass
        return solved

    def add_limits(self, solved: Solved) -> bool:
        """Add all limits that a solution is close to. Return whether it exceeds one that the program lacked."""
        is_exceeded = False
        for one in self._limits:
            flow = one.factors @ solved.values[one.feeds]
            excess = np.where(one.added, -np.inf, np.maximum(one.low - flow, flow - one.high))
            is_exceeded |= excess.max(initial=0) > _LEAST_ROOM_MW / 2
            span = np.minimum(one.high - one.low, 4 * np.minimum(abs(one.low), abs(one.high)))
            for row in np.flatnonzero(excess > -_CLOSE * span):
                terms = list(zip(one.feeds.tolist(), one.factors[row].tolist(), strict=True))
                self._add_soft_row(terms, one.low[row], one.high[row], _MISSED_LIMIT)
                one.added[row] = True
        return bool(is_exceeded)

    def missing_mw(self, solved: Solved) -> float:
        """Return the most by which a solution misses a balance, a limit or the reserve."""
        return float(solved.values[[one for one in self._missed if one < len(solved.values)]].max(initial=0))

    def _add_interval(self, number: int) -> _Limits:
        program, periods = self.program, [one.periods[number] for one in self._disclosures]
        network, factors = self._disclosures[0].networks[periods[0].network], self._factors[periods[0].network]
        sites: list[Terms] = []
        offered: Terms = []
        for one, period, units, stores in zip(self._disclosures, periods, self.units, self.stores, strict=True):
            own: list[Terms] = [[] for _ in range(one.site_count)]
            for site, power in zip(one.sites, [*(unit.power for unit in units), *stores], strict=True):
                own[site] += power[number]
            for site, width_w, price in period.steps:
                offered.append((program.column(0, width_w / MILLION, price * self._hours / MILLION), 1))
                own[site].append(offered[-1])
            sites += own
        feeds = [*map(self._sum, sites), *(program.column(*ends) for ends in _ranges_mw(network.links).T)]
        low, high = _ranges_mw(network.rows) - np.sum([period.fixed_w for period in periods], axis=0) / MILLION
        for row in range(network.balances):
            self._add_soft_row(
                list(zip(feeds, factors[row].tolist(), strict=True)), low[row], high[row], _MISSED_BALANCE
            )
        doubt_mw = sum(period.doubt_w for period in periods) / MILLION
        self._add_reserve(number, offered, doubt_mw)
        limits = slice(network.balances, None)
        margin = np.minimum(_LEAST_ROOM_MW + LIMIT_DOUBT * doubt_mw, (high - low)[limits] / 200)
        added = np.zeros(len(margin), dtype=np.bool_)
        return _Limits(
            np.array(feeds, dtype=np.int64), factors[limits], low[limits] + margin, high[limits] - margin, added
        )

    def _add_reserve(self, number: int, offered: Terms, doubt_mw: float) -> None:
        """Require the reserve. Beyond it, units and offers keep some room for the market."""
        periods = [one.periods[number] for one in self._disclosures]
        reserve: Terms = [(unit.reserve[number], 1) for units in self.units for unit in units]
        if required_mw := sum(period.reserve_w for period in periods) / MILLION:
            self._add_soft_row(reserve, required_mw + _LEAST_ROOM_MW, np.inf, _MISSED_RESERVE)
        offered_mw = sum(step[1] for period in periods for step in period.steps) / MILLION
        no_room = self.program.column(0, np.inf, self._lost)
        least_mw = required_mw + doubt_mw + _LEAST_ROOM_MW - offered_mw
        self.program.row([*reserve, *times(-1, offered), (no_room, 1)], least_mw)

    def _sum(self, terms: Terms) -> int:
        """Return a column that equals an expression."""
        if len(terms) == 1 and terms[0][1] == 1:
            return terms[0][0]
        column = self.program.column(-np.inf, np.inf)
        self.program.row([*terms, (column, -1)], 0, 0)
        return column

    def _add_soft_row(self, terms: Terms, low: float, high: float, weight: int) -> None:
        under, over = (self.program.column(0, np.inf, weight * self._lost) for _ in range(2))
        self.program.row([*terms, (under, 1), (over, -1)], low, high)
        self._missed += (under, over)


def _ranges_mw(bounds: Sequence[Bounds]) -> FloatArray:
    return np.array([(one.min_w, one.max_w) for one in bounds], dtype=np.float64).reshape(-1, 2).T / MILLION


def _factors(disclosures: Sequence[Disclosure], network: int) -> FloatArray:
    """Return the factors of all rows: for the sites of each region, and then for the links."""
    own = [(np.array(one.networks[network].factors) / FACTOR_ONE, one.site_count) for one in disclosures]
    links = np.sum([factors[:, sites:] for factors, sites in own], axis=0)
    return np.hstack([*(factors[:, :sites] for factors, sites in own), links])
