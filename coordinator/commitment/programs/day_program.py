"""The program of a day and its look-ahead, built from the disclosures of all regions.

Balances, limits and the reserve may be missed at a high cost, so every day has a plan. A limit joins the program only
in the intervals in which a solution comes close to it, or, in a large day, exceeds it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass

import numpy as np

from coordinator.commitment.costs import cost_micro_per_h
from coordinator.commitment.disclosure import FACTOR_ONE, Bounds, Disclosure, Running
from coordinator.commitment.horizon import whole
from coordinator.commitment.model import (
    DEFAULT_NODES,
    MILLION,
    SEARCHED_UP_TO,
    SECONDS_PER_HOUR,
    Output,
    Store,
    Worth,
    is_large,
)
from coordinator.commitment.programs.formulation import Terms, times
from coordinator.commitment.programs.reserve_rows import add_awards
from coordinator.commitment.programs.room_rows import add_room
from coordinator.commitment.programs.solver import Program, Solved
from coordinator.commitment.programs.store_rows import StoreColumns, recorded_stores
from coordinator.commitment.programs.unit_rows import UnitColumns, Weights
from coordinator.commitment.reserves import total_requirements
from coordinator.commitment.storage import energies_wh, power_range_w
from coordinator.market.errors import SolverError
from coordinator.market.offers import MarketRules
from topology.arrays import BoolArray, FloatArray, IntArray

_LEAST_ROOM_MW = 4e-6
_MOST_ROOM_MW = 0.001
_ROOM_SHARE = 1e-4
"""The plan stays this share of the demand from limits, so that rounding to watts cannot make power scarce."""
_SPARE_RAMP, _SPARE_RAMP_IN_DOUBT = 0.0001, 0.02
_REMAINDER_SHARE = 10 * _SPARE_RAMP
_WEAR_PER_MWH = 1e-3
"""A tiny cost keeps a store from charging and discharging at once."""
_DIRECTIONS_GAP = 1e-7
LIMIT_DOUBT = 0.1
"""The share of the doubt about losses that may reach one limit."""
_CLOSE = 0.1
"""A limit is close if less than this share of its range is left."""
_ALIKE = 0.9
"""Two limits are alike if their factors have this correlation."""
_MISSED_RESERVE, _MISSED_BALANCE, _MISSED_LIMIT = 5, 10, 20
"""Costs, as multiples of the value of lost load."""
_MISSED_PICKUP = 0.5
"""Missing room for an outage costs this share of the value of lost load, at which the market gives it up too."""
_LATER_SHARE = 0.7
"""What the look-ahead misses costs only this share, so that stores serve the day first, despite their losses."""


@dataclass(frozen=True)
class _Limits:
    """The limits of an interval: `factors` times the columns `feeds` must lie from `low` to `high`."""

    feeds: IntArray
    factors: FloatArray
    low: FloatArray
    high: FloatArray
    added: BoolArray


class DayProgram:
    """The units, stores and offers of all regions. `decided` fixes when the units of some regions run.

    A program that `is_exact` lacks the tiny margins for rounding, so its optimum is a true bound. Those for losses
    stay. `step_columns` has for each region and interval the column of each step. `begins_anyhow` is as for units.
    """

    def __init__(
        self,
        disclosures: Sequence[Disclosure],
        decided: Mapping[str, Sequence[Running]],
        rules: MarketRules,
        is_exact: bool = False,
        *,
        begins_anyhow: bool = False,
    ) -> None:
        self.program = program = Program(is_large(region.assets for region in disclosures))
        self._binding = disclosures[0].assets.count
        self.disclosures = disclosures = [*map(whole, disclosures)]
        count, duration_s = disclosures[0].assets.count, disclosures[0].assets.duration_s
        self._hours = duration_s / SECONDS_PER_HOUR
        weights = [period.weight for period in disclosures[0].periods]
        self.weight_h = [weight * self._hours for weight in weights]
        self._lost = rules.value_of_lost_load_micro_per_mwh * max(self.weight_h) / MILLION
        self._rounding_mw = _rounding_mw(disclosures)
        self._room_mw = 0.0 if is_exact else self._rounding_mw
        self.has_needless_margins = rules.has_grain and self._room_mw == _MOST_ROOM_MW and not is_in_doubt(disclosures)
        """True if the market is so large that its grain covers all rounding."""
        # Stores end the day at the plan's levels. A margin would leave a line below its limit, and so without a price.
        fills_lines = rules.has_grain and any(one.assets.stores for one in disclosures)
        self._limit_room_mw = 0.0 if fills_lines else self._room_mw
        # With a grain, the watts that rounding misplaces set no price. So a plan can use whole ramps.
        spare = 0.0 if is_exact or rules.has_grain else _SPARE_RAMP
        spare = _SPARE_RAMP_IN_DOUBT if is_in_doubt(disclosures) else spare
        # Starts count as often as their day.
        of_units = Weights(self.weight_h, [1.0] * self._binding + weights[self._binding :])
        self._missed: list[int] = []
        self._not_produced: list[int] = []
        self.units: list[list[UnitColumns]] = []
        self.stores: list[StoreColumns] = []
        for one in disclosures:
            units = zip(one.assets.units, decided.get(one.region, [None] * len(one.assets.units)), strict=True)
            self.units.append(
                [
                    UnitColumns(program, unit, count, duration_s, on, spare, of_units, begins_anyhow=begins_anyhow)
                    for unit, on in units
                ]
            )
            self.stores.append(self._add_stores(one, rules, 0.0 if is_exact else _WEAR_PER_MWH))
        self._reservoirs = [
            (store, stores, place)
            for disclosure, stores in zip(disclosures, self.stores, strict=True)
            for place, store in enumerate(disclosure.assets.stores)
            if _always_has_energy(store, duration_s)
        ]
        self.step_columns: list[list[list[int]]] = [[] for _ in disclosures]
        self._factors = [_factors(disclosures, network) for network in range(len(disclosures[0].networks))]
        self._limits = [self._add_interval(number) for number in range(count)]
        self._add_requirements()

    def relaxed(self) -> Solved:
        """Return the optimum without integrality, within all limits. Raises InfeasibleError, SolverError."""
        while self.add_limits(solved := self.program.relaxed()):
            pass
        return solved

    def without_waste(self) -> Solved:
        """Return an optimum of `relaxed` in which no store charges and discharges at once."""
        solved = self.relaxed()
        if self.with_directions(solved, np.zeros(0, dtype=np.int64), _DIRECTIONS_GAP * abs(solved.cost), DEFAULT_NODES):
            solved = self.relaxed()
        while (closed := self._wasting(solved)).size:
            self.program.bound(closed, np.zeros(len(closed)), np.zeros(len(closed)))
            solved = self.relaxed()
        return solved

    def with_directions(self, solved: Solved, on: IntArray, gap: float, nodes: int) -> Solved | None:
        """If a small day wastes energy, search for whole directions and these whole columns, and fix the directions."""
        choices = sum(len(region.sites) * region.assets.count for region in self.disclosures)
        if not (nodes and choices <= SEARCHED_UP_TO and self._wasting(solved).size):
            return None
        if (directions := np.concatenate([stores.add_directions() for stores in self.stores])).size:
            with suppress(SolverError):
                while self.add_limits(solved := self.program.search(np.append(on, directions), None, gap, nodes)):
                    pass
                self.program.bound(directions, *[solved.values[directions].round()] * 2)
                return solved
        return None

    def _wasting(self, solved: Solved) -> IntArray:
        return np.concatenate([stores.wasting(solved.values) for stores in self.stores])

    def add_limits(self, solved: Solved) -> bool:
        """Add the limits that matter at a solution. Return whether it exceeds one that the program lacked."""
        is_exceeded = False
        for number, one in enumerate(self._limits):
            flow = one.factors @ solved.values[one.feeds]
            excess = np.where(one.added, -np.inf, np.maximum(one.low - flow, flow - one.high))
            is_exceeded |= excess.max(initial=0) > self._rounding_mw / 2
            span = np.minimum(one.high - one.low, 4 * np.minimum(abs(one.low), abs(one.high)))
            rows = np.flatnonzero(excess > -_CLOSE * span)
            for row in self._worst(one, excess) if self.program.is_large else rows:
                terms = list(zip(one.feeds.tolist(), one.factors[row].tolist(), strict=True))
                self._add_soft_row(number, terms, one.low[row], one.high[row], _MISSED_LIMIT)
                one.added[row] = True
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

    def buys_remainder(self, solved: Solved) -> bool:
        """Return whether a solution pays for an amount that is as small as the margins of some ramps."""
        is_tiny = (solved.values > _LEAST_ROOM_MW) & (solved.values < _REMAINDER_SHARE * solved.values.max(initial=0))
        return self.program.cost_of(np.flatnonzero(is_tiny).tolist(), solved) > 0

    def missing_mw(self, solved: Solved) -> float:
        """Return the most by which a solution misses a balance, a limit or the reserve in the day itself."""
        return float(solved.values[[one for one in self._missed if one < len(solved.values)]].max(initial=0))

    def production_cost(self, solved: Solved) -> float:
        """Return the cost of a solution, without what it misses and without the value of stored energy."""
        return solved.cost - self.program.cost_of(self._not_produced, solved)

    def _add_stores(self, region: Disclosure, rules: MarketRules, wear_per_mwh: float) -> StoreColumns:
        program = self.program
        stores = recorded_stores(program, region.assets, self._binding, np.array(self.weight_h), wear_per_mwh)
        variables = program.variables
        # Among equal plans, stores keep their inflow and their solar power.
        variables.cost[stores.spill] += wear_per_mwh / 4
        variables.cost[stores.solar] -= 2 * wear_per_mwh * self._hours
        # The look-ahead binds nobody, so stores may miss their limits there.
        missed = np.append(stores.missing[self._binding :], stores.overflow[self._binding :])
        variables.high[missed] = np.inf
        variables.cost[missed] = _MISSED_LIMIT * self._lost / self._hours
        self._not_produced += missed.tolist()
        # Levels count from the first energy, but holding that energy has a cost too.
        program.column(1, 1, float(np.sum(stores.holding_cost @ stores.initial_wh)) / MILLION)
        if region.worths:
            cap_per_mwh = np.full(len(region.worths), rules.price_cap_micro_per_mwh / MILLION)
            self._not_produced += np.append(*stores.add_terminal_values(region.worths, 1.0, cap_per_mwh)).tolist()
            # A plan pays only for the energy that it uses up.
            first_micro = sum(map(_first_value_micro, region.assets.stores, region.worths))
            self._not_produced.append(program.column(1, 1, first_micro / MILLION))
        return stores

    def _add_interval(self, number: int) -> _Limits:
        program, periods = self.program, [one.periods[number] for one in self.disclosures]
        network, factors = self.disclosures[0].networks[periods[0].network], self._factors[periods[0].network]
        sites: list[Terms] = []
        offered: Terms = []
        regions = zip(self.disclosures, periods, self.units, self.stores, self.step_columns, strict=True)
        for one, period, units, stores, steps in regions:
            own: list[Terms] = [[] for _ in range(one.site_count)]
            for place, site in enumerate(one.sites):
                own[site] += (
                    units[place].power[number] if place < len(units) else stores.power(number, place - len(units))
                )
            steps.append(
                [
                    program.column(0, w / MILLION, price * self.weight_h[number] / MILLION)
                    for _, w, price in period.steps
                ]
            )
            for (site, _, _), column in zip(period.steps, steps[-1], strict=True):
                offered.append((column, 1))
                own[site].append(offered[-1])
            sites += own
        feeds = [*map(self._sum, sites), *(program.column(*ends) for ends in _ranges_mw(network.links).T)]
        low, high = _ranges_mw(network.rows) - np.sum([period.fixed_w for period in periods], axis=0) / MILLION
        for row in range(network.balances):
            terms = list(zip(feeds, factors[row].tolist(), strict=True))
            self._add_soft_row(number, terms, low[row], high[row], _MISSED_BALANCE)
        doubt_mw = sum(period.doubt_w for period in periods) / MILLION
        self._add_reserve(number, offered, doubt_mw)
        if self.disclosures[0].infeeds:
            cost_per_mw = _MISSED_PICKUP * self._lost
            self._not_produced += add_room(program, self.disclosures, self.units, feeds, number, cost_per_mw)
        limits = slice(network.balances, None)
        margin = np.minimum(self._limit_room_mw + LIMIT_DOUBT * doubt_mw, (high - low)[limits] / 200)
        added = np.zeros(len(margin), dtype=np.bool_)
        return _Limits(
            np.array(feeds, dtype=np.int64), factors[limits], low[limits] + margin, high[limits] - margin, added
        )

    def _add_reserve(self, number: int, offered: Terms, doubt_mw: float) -> None:
        """Require the reserve. Beyond it, units, reservoirs and offers keep some room for the market."""
        periods = [one.periods[number] for one in self.disclosures]
        reserve: Terms = [(unit.reserve[number], 1) for units in self.units for unit in units]
        if required_mw := sum(period.reserve_w for period in periods) / MILLION:
            self._add_soft_row(number, reserve, required_mw + self._room_mw, np.inf, _MISSED_RESERVE)
        offered_mw = sum(step[1] for period in periods for step in period.steps) / MILLION
        for store, stores, place in self._reservoirs:
            offered = [*offered, *stores.power(number, place)]
            offered_mw += power_range_w(store, number)[1] / MILLION
        no_room = self.program.column(0, np.inf, self._lost)
        least_mw = required_mw + doubt_mw + self._room_mw - offered_mw
        self.program.row([*reserve, *times(-1, offered), (no_room, 1)], least_mw)
        self._not_produced.append(no_room)

    def _add_requirements(self) -> None:
        """Require the reserves that the day-ahead market buys."""
        held = defaultdict[tuple[str, int], Terms](list)
        for region in zip(self.disclosures, self.units, self.stores, self.step_columns, strict=True):
            for name, number, award in add_awards(self.program, *region):
                held[name, number] += award
        for one in total_requirements(own.reserves for own in self.disclosures if own.reserves):
            for number, least_w in enumerate(one.required_w):
                if least_w:
                    least_mw = least_w / MILLION + self._room_mw
                    self._add_soft_row(number, held[one.name, number], least_mw, np.inf, _MISSED_RESERVE)

    def _sum(self, terms: Terms) -> int:
        """Return a column that equals an expression."""
        if len(terms) == 1 and terms[0][1] == 1:
            return terms[0][0]
        column = self.program.column(-np.inf, np.inf)
        self.program.row([*terms, (column, -1)], 0, 0)
        return column

    def _add_soft_row(self, number: int, terms: Terms, low: float, high: float, weight: int) -> None:
        cost = weight * self._lost * (1 if number < self._binding else _LATER_SHARE)
        under, over = (self.program.column(0, np.inf, cost) for _ in range(2))
        self.program.row([*terms, (under, 1), (over, -1)], low, high)
        self._not_produced += (under, over)
        self._missed += (under, over) if number < self._binding else ()


def _rounding_mw(disclosures: Sequence[Disclosure]) -> float:
    demand_w = sum(max(abs(row_w) for period in region.periods for row_w in period.fixed_w) for region in disclosures)
    rounded_w = sum(len(region.sites) for region in disclosures)
    return min(max(max(demand_w * _ROOM_SHARE, rounded_w) / MILLION, _LEAST_ROOM_MW), _MOST_ROOM_MW)


def _first_value_micro(store: Store, worth: Worth) -> int:
    return cost_micro_per_h(Output(worth.least_wh, worth.steps), store.initial_wh)


def _always_has_energy(store: Store, duration_s: int) -> bool:
    """Return whether a store can offer all its unused power. Those of earlier versions were fixed to their plan."""
    numbers = range(len(store.inflow_w))
    levels_wh = energies_wh(store, [power_range_w(store, number)[1] for number in numbers], duration_s)
    return store.burns_fuel or (store.has_fine_energy and min(levels_wh) > max(map(store.least_wh, numbers)))


def is_in_doubt(disclosures: Sequence[Disclosure]) -> bool:
    """Return whether the market's losses may differ from the expected ones."""
    return any(period.doubt_w for one in disclosures for period in one.periods)


def _ranges_mw(bounds: Sequence[Bounds]) -> FloatArray:
    return np.array([(one.min_w, one.max_w) for one in bounds], dtype=np.float64).reshape(-1, 2).T / MILLION


def _factors(disclosures: Sequence[Disclosure], network: int) -> FloatArray:
    """Return the factors of all rows: for the sites of each region, and then for the links."""
    own = [(np.array(one.networks[network].factors) / FACTOR_ONE, one.site_count) for one in disclosures]
    links = np.sum([factors[:, sites:] for factors, sites in own], axis=0)
    return np.hstack([*(factors[:, :sites] for factors, sites in own), links])
