"""The program of a day and its look-ahead. It commits the units, and then dispatches and prices them.

Its units, stores and offers come from the disclosures of all regions. Its balances and limits come from the true grid
if one process knows that, and otherwise from the disclosures too.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from contextlib import suppress

import numpy as np

from coordinator.market.errors import SolverError
from coordinator.market.link_directions import Directions, Links
from coordinator.market.offers import MarketRules
from coordinator.scheduling.costs import cost_micro_per_h
from coordinator.scheduling.disclosure import Disclosure, Running
from coordinator.scheduling.horizon import whole
from coordinator.scheduling.model import (
    DEFAULT_NODES,
    MILLION,
    SEARCHED_UP_TO,
    SECONDS_PER_HOUR,
    Output,
    Store,
    Worth,
    is_large,
)
from coordinator.scheduling.programs.disclosed_rows import DisclosedRows, has_tangents, ranges_mw
from coordinator.scheduling.programs.formulation import Terms, times
from coordinator.scheduling.programs.reserve_rows import AwardTerms, add_awards
from coordinator.scheduling.programs.soft_rows import MISSED_LIMIT, MISSED_RESERVE, SoftRows
from coordinator.scheduling.programs.solver import Program, Solved
from coordinator.scheduling.programs.store_rows import StoreColumns, recorded_stores
from coordinator.scheduling.programs.true_grid import TrueGrid, TrueRows
from coordinator.scheduling.programs.unit_rows import UnitColumns, Weights
from coordinator.scheduling.reserves import total_requirements
from coordinator.scheduling.storage import energies_wh, power_range_w
from topology.arrays import FloatArray, IntArray

_LEAST_ROOM_MW = 4e-6
_MOST_ROOM_MW = 0.001
_ROOM_SHARE = 1e-4
"""The plan stays this share of the demand from limits, so that rounding to watts cannot make power scarce."""
_SPARE_RAMP = 0.0001
_REMAINDER_SHARE = 10 * _SPARE_RAMP
_WEAR_PER_MWH = 1e-3
"""A tiny cost keeps a store from charging and discharging at once."""
_DIRECTIONS_GAP = 1e-7
_PRICED_LOSS_SHARE = 1e-7
"""With this share of the losses in doubt, marginal losses are right within a thousandth of their size."""


class DayProgram:
    """The units, stores and offers of all regions. `decided` fixes when the units of some regions run.

    A program that `is_exact` lacks the tiny margins for rounding, so its optimum is a true bound. A `grid` must have
    these disclosures, and its losses may be off by `loss_share`. `begins_anyhow` is as for units.

    `step_columns` has for each region and interval the column of each step. For each interval, `feed_terms` has the
    power of each disclosed site and link, and `site_rows` the row that sums the power of each site.
    """

    def __init__(
        self,
        disclosures: Sequence[Disclosure],
        decided: Mapping[str, Sequence[Running]],
        rules: MarketRules,
        is_exact: bool = False,
        *,
        begins_anyhow: bool = False,
        grid: TrueGrid | None = None,
        loss_share: float = _PRICED_LOSS_SHARE,
    ) -> None:
        self.program = program = Program(is_large(region.assets for region in disclosures))
        self._binding = disclosures[0].assets.count
        self.disclosures = disclosures = [*map(whole, disclosures)]
        count, duration_s = disclosures[0].assets.count, disclosures[0].assets.duration_s
        self._hours = duration_s / SECONDS_PER_HOUR
        weights = [period.weight for period in disclosures[0].periods]
        self.weight_h = [weight * self._hours for weight in weights]
        self.soft = SoftRows(program, self._binding, self.weight_h, rules, is_short=bool(grid and grid.is_short))
        rounding_mw = _rounding_mw(disclosures)
        # The market of an interval meets a plan only within the tolerance of its losses, and bands must allow for that.
        has_losses = grid.has_losses if grid else has_tangents(disclosures[0])
        is_banded_with_losses = has_losses and disclosures[0].reserves is None
        # Without losses, the pricing run covers all rounding, and a margin would only move the prices of ramps.
        is_rounded = has_losses and rounding_mw < _MOST_ROOM_MW
        self._room_mw = rounding_mw if not is_exact and (is_rounded or is_banded_with_losses) else 0.0
        # Stores end the day at the plan's levels. A margin would leave a line below its limit, and so without a price.
        fills_lines = any(one.assets.stores for one in disclosures)
        margin_mw = self._room_mw if is_rounded and not fills_lines else 0.0
        spare = _SPARE_RAMP if not is_exact and is_banded_with_losses else 0.0
        self.has_margins = bool(self._room_mw or spare)
        self.rows: TrueRows | DisclosedRows = (
            TrueRows(grid, self.soft, margin_mw, loss_share)
            if grid
            else DisclosedRows(disclosures, self.soft, margin_mw, rounding_mw)
        )
        # Starts count as often as their day.
        of_units = Weights(self.weight_h, [1.0] * self._binding + weights[self._binding :])
        self._penalties: list[int] = []
        self._stored_values: list[int] = []
        self._room_rows: list[int] = []
        self._reserve_rows: list[tuple[int, int]] = []
        self.requirement_rows: dict[tuple[str, int], int] = {}
        """The row of each reserve that is bought, by its name and the number of the interval."""
        self._true_costs: list[tuple[IntArray, FloatArray]] = []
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
        self.feed_terms: list[list[Terms]] = []
        self.site_rows: list[list[int]] = []
        self._links: list[Links] = []
        self._is_decided = all(region.region in decided for region in disclosures)
        for number in range(count):
            self._add_interval(number)
        self._directions = Directions.in_program(rules, self._links)
        variables = program.variables
        self._directed_mw = variables.low[self._directions.columns], variables.high[self._directions.columns]
        """The least and the most power in each direction of each link with losses."""
        self.awards: list[dict[int, list[AwardTerms]]] = []
        self._add_requirements()

    def relaxed(self) -> Solved:
        """Return the optimum without integrality, within all limits. Raises InfeasibleError, SolverError."""
        while True:
            solved = self.program.relaxed()
            if not self.rows.add_missing(solved.values, None if self.rows.is_linear else self.program.duals()):
                return solved

    def without_waste(self) -> Solved:
        """Return an optimum of `relaxed` in which no store and no link runs both ways at once."""
        solved = self.relaxed()
        if self.with_directions(solved, np.zeros(0, dtype=np.int64), _DIRECTIONS_GAP * abs(solved.cost), DEFAULT_NODES):
            solved = self.relaxed()
        while True:
            if (directions := self._directions.following(solved.values * MILLION)) is not None:
                self._directions = directions
                low_mw, high_mw = self._directed_mw
                self.program.bound(
                    directions.columns.ravel(), low_mw.ravel(), (high_mw * ~directions.is_closed).ravel()
                )
            elif (closed := self._wasting(solved)).size:
                self.program.bound(closed, np.zeros(len(closed)), np.zeros(len(closed)))
            else:
                return solved
            solved = self.relaxed()

    def with_directions(self, solved: Solved, on: IntArray, gap: float, nodes: int) -> Solved | None:
        """If a small day wastes energy, search for whole directions and these whole columns, and fix the directions."""
        choices = sum(len(region.sites) * region.assets.count for region in self.disclosures)
        wastes = self._wasting(solved).size or self._directions.following(solved.values * MILLION) is not None
        if not (nodes and choices <= SEARCHED_UP_TO and wastes):
            return None
        of_stores = [stores.add_directions() for stores in self.stores]
        if (directions := np.concatenate([*of_stores, self._add_link_directions()])).size:
            with suppress(SolverError):
                while self.add_limits(solved := self.program.search(np.append(on, directions), None, gap, nodes)):
                    pass
                self.program.bound(directions, *[solved.values[directions].round()] * 2)
                return solved
        return None

    def _add_link_directions(self) -> IntArray:
        """Return columns that give each link one direction if they are whole.

        forward <= forward limit * sends;  back <= back limit * (1 - sends)
        """
        forward, back = self._directions.columns.T
        forward_mw, back_mw = self._directed_mw[1].T
        rows = np.arange(len(forward))
        sends = self.program.columns(0, np.ones(len(rows)))
        if rows.size:
            self.program.rows([(rows, forward, 1.0), (rows, sends, -forward_mw)], -np.inf, np.zeros(len(rows)))
            self.program.rows([(rows, back, 1.0), (rows, sends, back_mw)], -np.inf, back_mw)
        return sends

    def _wasting(self, solved: Solved) -> IntArray:
        return np.concatenate([stores.wasting(solved.values) for stores in self.stores])

    def add_limits(self, solved: Solved) -> bool:
        """Add the limits that matter at a search's result. Return whether it exceeds one that the program lacked."""
        return self.rows.add_missing(solved.values, None)

    def drop_preferences(self) -> None:
        """Remove the tiny costs and the room that choose among equal plans, because these must set no price."""
        self.program.release(self._room_rows)
        for columns, costs in self._true_costs:
            self.program.set_costs(columns, costs)

    def buys_remainder(self, solved: Solved) -> bool:
        """Return whether a solution pays for an amount that is as small as the margins of some ramps."""
        is_tiny = (solved.values > _LEAST_ROOM_MW) & (solved.values < _REMAINDER_SHARE * solved.values.max(initial=0))
        return self.program.cost_of(np.flatnonzero(is_tiny).tolist(), solved) > 0

    def missing_mw(self, solved: Solved) -> float:
        """Return the most by which a solution misses a balance, a limit or the reserve in the day itself."""
        in_day = (miss.column for miss in self.soft.misses if miss.number < self._binding)
        return float(solved.values[[column for column in in_day if column < len(solved.values)]].max(initial=0))

    def missed_intervals(self, solved: Solved) -> list[int]:
        """Return the intervals of the day and its look-ahead in which a solution misses a row."""
        return sorted({miss.number for miss in self.soft.misses if solved.values[miss.column] > _LEAST_ROOM_MW})

    @property
    def penalties(self) -> list[int]:
        """The columns of all that a plan may miss."""
        return [*self._penalties, *self.soft.missing_rooms, *(miss.column for miss in self.soft.misses)]

    def production_cost(self, solved: Solved) -> float:
        """Return the cost of a solution, without what it misses and without the value of stored energy."""
        return solved.cost - self.program.cost_of([*self.penalties, *self._stored_values], solved)

    def _add_stores(self, region: Disclosure, rules: MarketRules, wear_per_mwh: float) -> StoreColumns:
        program = self.program
        weight_h = np.array(self.weight_h)
        stores = recorded_stores(program, region.assets, self._binding, weight_h)
        variables = program.variables
        # Among equal plans, stores make no needless cycles, and keep their inflow and their solar power.
        for columns, share in (
            (stores.charge, weight_h[:, None]),
            (stores.discharge, weight_h[:, None]),
            (stores.spill, 1 / 4),
            (stores.solar, -2 * self._hours),
        ):
            self._true_costs.append((columns.ravel(), variables.cost[columns.ravel()]))
            variables.cost[columns] += wear_per_mwh * share
        # The look-ahead binds nobody, so stores may miss their limits there.
        missed = np.append(stores.missing[self._binding :], stores.overflow[self._binding :])
        variables.high[missed] = np.inf
        variables.cost[missed] = MISSED_LIMIT * self.soft.lost / self._hours
        self._penalties += missed.tolist()
        # Levels count from the first energy, but holding that energy has a cost too.
        program.column(1, 1, float(np.sum(stores.holding_cost @ stores.initial_wh)) / MILLION)
        if region.worths:
            cap_per_mwh = np.full(len(region.worths), rules.price_cap_micro_per_mwh / MILLION)
            steps, shortfall = stores.add_terminal_values(region.worths, 1.0, cap_per_mwh)
            self._stored_values += steps.tolist()
            self._penalties += shortfall.tolist()
            # A plan pays only for the energy that it uses up.
            first_micro = sum(map(_first_value_micro, region.assets.stores, region.worths))
            self._stored_values.append(program.column(1, 1, first_micro / MILLION))
        return stores

    def _add_interval(self, number: int) -> None:
        program, periods = self.program, [one.periods[number] for one in self.disclosures]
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
        links = self.disclosures[0].networks[periods[0].network].links
        feeds = [program.column(-np.inf, np.inf) for _ in sites]
        self.site_rows.append(
            [program.row([*terms, (feed, -1)], 0, 0) for terms, feed in zip(sites, feeds, strict=True)]
        )
        feeds += (program.column(*ends) for ends in ranges_mw(links).T)
        self._links.append(([link.name for link in links], feeds[len(sites) :]))
        self.feed_terms.append([*sites, *([(link, 1.0)] for link in feeds[len(sites) :])])
        self.rows.add_interval(number, feeds)
        if isinstance(self.rows, TrueRows):
            self.rows.add_pickup(number, self.units)
        elif not self._is_decided or number >= self._binding:
            # A decided day keeps to its rehearsed limits, which its sale has too.
            self.rows.add_pickup(number, self.units, self.feed_terms[-1], is_search=not self._is_decided)
        self._add_reserve(number, offered)

    def _add_reserve(self, number: int, offered: Terms) -> None:
        """Require the reserve. Beyond it, units, reservoirs and offers keep some room for the market."""
        periods = [one.periods[number] for one in self.disclosures]
        reserve: Terms = [(unit.reserve[number], 1) for units in self.units for unit in units]
        if required_mw := sum(period.reserve_w for period in periods) / MILLION:
            self._require(number, reserve, required_mw)
        offered_mw = sum(step[1] for period in periods for step in period.steps) / MILLION
        for store, stores, place in self._reservoirs:
            offered = [*offered, *stores.power(number, place)]
            offered_mw += power_range_w(store, number)[1] / MILLION
        no_room = self.program.column(0, np.inf, self.soft.lost)
        least_mw = required_mw + self._room_mw - offered_mw
        self._room_rows.append(self.program.row([*reserve, *times(-1, offered), (no_room, 1)], least_mw))
        self._penalties.append(no_room)

    def _add_requirements(self) -> None:
        """Require the reserves that the day-ahead market buys."""
        held = defaultdict[tuple[str, int], Terms](list)
        for region in zip(self.disclosures, self.units, self.stores, self.step_columns, strict=True):
            self.awards.append(add_awards(self.program, *region))
            for holder, sides in region[0].reserves.sides().items() if region[0].reserves else ():
                for number, awards in enumerate(self.awards[-1][int(holder)]):
                    for side, award in zip(sides, awards, strict=True):
                        for name in side.counts_for:
                            held[name, number] += award
        for one in total_requirements(own.reserves for own in self.disclosures if own.reserves):
            for number, least_w in enumerate(one.required_w):
                if least_w:
                    row = self._require(number, held[one.name, number], least_w / MILLION)
                    self.requirement_rows[one.name, number] = row

    def _require(self, number: int, held: Terms, required_mw: float) -> int:
        row = self.soft.add(number, held, required_mw + self._room_mw, np.inf, MISSED_RESERVE)
        self._reserve_rows.append((number, row))
        return row

    def intervals_with_reserve_price(self) -> set[int]:
        """Return the intervals in which a required reserve has a shadow price in the last solution."""
        duals = self.program.duals()
        return {number for number, row in self._reserve_rows if duals[row] > _WEAR_PER_MWH * self.weight_h[number]}


def _rounding_mw(disclosures: Sequence[Disclosure]) -> float:
    demand_w = sum(max(abs(row_w) for period in region.periods for row_w in period.fixed_w) for region in disclosures)
    rounded_w = sum(len(region.sites) for region in disclosures)
    return min(max(max(demand_w * _ROOM_SHARE, rounded_w) / MILLION, _LEAST_ROOM_MW), _MOST_ROOM_MW)


def _first_value_micro(store: Store, worth: Worth) -> int:
    return cost_micro_per_h(Output(worth.least_wh, worth.steps), store.initial_wh)


def _always_has_energy(store: Store, duration_s: int) -> bool:
    """Return whether a store can offer all its unused power."""
    numbers = range(len(store.inflow_w))
    levels_wh = energies_wh(store, [power_range_w(store, number)[1] for number in numbers], duration_s)
    return store.burns_fuel or (store.has_fine_energy and min(levels_wh) > max(map(store.least_wh, numbers)))
