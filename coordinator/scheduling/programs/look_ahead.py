"""The linear program of the look-ahead. It accepts the cheapest offers of consecutive periods, subject to:

    balance   the injections of each island add up to zero
    limits    low <= PTDF @ injections <= high, or the excess costs the line violation price
    stores    the rules of `store_rows`

Energy is missing only if the grid cannot deliver what a store needs. So the program always has a solution.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from itertools import groupby
from typing import NamedTuple

import numpy as np
import scipy.sparse as sp

from coordinator.market.central import MAXIMUM_ROUNDS
from coordinator.market.curved_losses import LOSS_TOLERANCE
from coordinator.market.last_mw import SolvedMarket, Supply
from coordinator.market.limits import Limits, Operation
from coordinator.market.linear_program import LinearProgram, ProgramArrays, Solution
from coordinator.market.link_directions import Directions
from coordinator.market.offers import MICRO, MarketRules, StepKind
from coordinator.market.quadratic_program import exact_optimum
from coordinator.market.sites import injection_at_buses
from coordinator.market.voltages import Voltages
from coordinator.scheduling.model import Worth
from coordinator.scheduling.programs.clearings import LimitPrices, PeriodOptimum, PlannedClearing, planned_clearing
from coordinator.scheduling.programs.formulation import Entries, Formulation, widened
from coordinator.scheduling.programs.grid_rows import GridRows, Rows
from coordinator.scheduling.programs.periods import Period, PlacedStore, Spreads, StoreLimits
from coordinator.scheduling.programs.store_rows import StoreColumns
from topology.arrays import BoolArray, FloatArray, IntArray, to_whole
from topology.units import W_PER_MW

OUTAGE_DOUBT = 0.5
"""An outage may end at any time. So demand is not shed today to save a little more of it tomorrow."""
_WEAR_PER_MWH = 2e-6
_HOLDING_PER_MWH = 1e-6
_LEAVING_PER_MWH = 1e-5
"""These tiny costs choose among equal plans: no needless cycles, stores full early, and the preferred powers."""
_NUDGE_PER_MWH = 1e-3
"""This price for the first energy finds the lowest of equally good levels, and its negative the highest."""
_SPARE_W = 0.1
"""Levels may fall this far below their limits. Energy that just suffices then lacks the price of lost load."""
_OVERDRAWN_W = 6
_MOST_TOLERANCE = 0.01
"""A store allows for at most this share of its power, so that a house does not hedge the losses of a country."""
RESERVED_MARGIN = 0.1
"""Reserved levels lie this share of the way to the plan, so that the grid does not have to be full to the watt."""
_OFFERS_IN_RESERVING = 1e-4
_OVERFLOW_PER_LOST_LOAD = 8
_FILLED_EARLY_UP_TO = 500
"""With more periods, the wish for full stores is as small as the solver's tolerance, and only doubles its work."""
_MANY_PERIODS = 500
_BLOCK_PERIODS = 56
"""Each step of the solver takes longer in a longer program. So one with many periods begins with optimal blocks."""
_LEAST_PRICED_WEIGHT = 0.01
"""The solver's tolerance blurs the prices of a period that counts less than this share of the mean."""
_SPAN = 1000
"""The unit of power makes the highest demand about this large, so that a house is as exact as a country."""


class Plan(NamedTuple):
    """An optimum. `power_w`, `level_wh`, the LMP and the water value are by period and store.

    `accepted_w` has the steps of each period, and `cost` the money of each, with all penalties. The `objective`
    is the minimized money of all periods, less the value of the last energy. A market finds losses and voltages only
    to a tolerance, so it may miss the power of each store by `tolerance_w`. A store `meets_feeder_rows` if a
    limit of its feeder has a row. If that row binds, the market may miss the store's LMP by `tolerance_per_mwh`.
    """

    power_w: FloatArray
    level_wh: FloatArray
    price_per_mwh: FloatArray
    value_per_mwh: FloatArray
    accepted_w: Sequence[FloatArray]
    initial_wh: FloatArray
    cost: FloatArray
    spilled_wh: FloatArray
    objective: float
    tolerance_w: IntArray
    meets_feeder_rows: BoolArray
    tolerance_per_mwh: FloatArray


class SoftRows(NamedTuple):
    """Constraints in MW that may be missed at a penalty. A `period` of -1 is none."""

    matrix: sp.csr_matrix
    low: FloatArray
    high: FloatArray
    penalty: FloatArray
    period: IntArray
    names: Sequence[str] = ()


class _Elastic(NamedTuple):
    """The position of a row in the solver, and of the two columns that let it miss its limits."""

    row: int
    below: int
    above: int


_NEW_ROW = _Elastic(-1, -1, -1)


class LookAhead:
    """The program of some periods."""

    def __init__(
        self,
        periods: Sequence[Period],
        sites: Sequence[PlacedStore],
        limits: StoreLimits,
        initial_wh: FloatArray,
        terminal: Sequence[Worth],
        rules: MarketRules,
        repetitions: float | None = None,
        *,
        is_cautious: bool = True,
        doubt: float = 0.0,
        restarts: Sequence[int] = (),
    ) -> None:
        """Stored energy counts `repetitions` times in the cost. By default, it counts as often as the periods.

        If the forecast is in `doubt`, shedding at its end costs this share less than now.
        """
        self._periods = periods
        self._limits = limits
        self._initial_wh = initial_wh
        self._rules = rules
        self._grid = GridRows([period.network for period in periods], rules)
        self._hours = np.array([period.hours for period in periods])[:, None]
        weight_h = np.array([period.weight_h for period in periods])[:, None]
        # Costs count in units of the mean weight, which keeps them near the prices for any length of the periods.
        self._mean_weight_h = float(weight_h.mean()) or 1.0
        self._weight = np.maximum(weight_h / self._mean_weight_h, 1e-6)
        self._energy_weight = (repetitions or float(weight_h.sum() / self._hours.sum()) or 1.0) / self._mean_weight_h
        self._buses = periods[0].network.bus_count
        position = {bus: place for place, bus in enumerate(periods[0].network.bus_ids)}
        self._store_bus = np.array([position[site.bus] for site in sites], dtype=np.int64)
        self._is_sealed = limits.is_sealed[0] > 0
        fixed_w = np.concatenate([injection_at_buses(period.network, -period.steps.withdrawal_w) for period in periods])
        self._fixed_mw = fixed_w / W_PER_MW
        self._unit_mw = 2.0 ** np.clip(np.ceil(np.log2(1 + np.abs(fixed_w).max() / _SPAN)), 10, 24) / W_PER_MW
        self._program = Formulation()
        self._injections: list[Entries] = []
        self._add_offers(doubt)
        kinks = [site.kinks for site in sites]
        self._stores = StoreColumns(
            self._program, limits, initial_wh, kinks, self._hours, self._weight, _WEAR_PER_MWH, restarts
        )
        cap_per_mwh = rules.price_cap_micro_per_mwh / MICRO * (1 - doubt) * limits.discharge_efficiency[-1]
        self._terminal_steps, self._shortfall = self._stores.add_terminal_values(
            terminal, self._energy_weight, cap_per_mwh
        )
        self._most_tolerance_w = is_cautious * _MOST_TOLERANCE * np.maximum(limits.charge_w, limits.discharge_w)
        self._connect_stores()
        self._soft_rows: list[SoftRows] = []
        self._preferred_w = np.zeros(limits.kept.shape)
        self._unheld: list[int] = []
        self._anchors = self._stores.charge[:, self._are_lone_reservoirs()].ravel()
        self._is_long = len(periods) > _MANY_PERIODS
        self._is_loaded = False

    def _are_lone_reservoirs(self) -> BoolArray:
        """Mark the stores that cannot charge, and feed only converters. Their buses get the water value as a price."""
        components = self._periods[0].network.components
        is_lone = (np.bincount(components)[components] == 1) & ~self._fixed_mw.reshape(-1, self._buses).any(axis=0)
        is_lone &= ~np.isin(np.arange(self._buses), np.concatenate([period.steps.bus for period in self._periods]))
        return np.asarray(is_lone[self._store_bus] & ~self._limits.charge_w.any(axis=0))

    def prefer(self, power_w: FloatArray) -> None:
        """Among equal plans, choose the nearest to these powers of the stores in the first periods."""
        self._preferred_w[: len(power_w)] = power_w
        rows = np.arange(power_w.size).reshape(power_w.shape)
        entries = [(rows, columns[: len(rows)], sign[0]) for columns, sign in self._stores.power_terms]
        period = np.indices(rows.shape)[0].ravel()
        penalty = _LEAVING_PER_MWH * self._weight[period, 0]
        power_mw = power_w.ravel() / W_PER_MW
        self._soft_rows.append(SoftRows(self._program.matrix(rows.size, entries), power_mw, power_mw, penalty, period))

    def keep_awards(
        self, award_w: FloatArray, price_per_mwh: FloatArray, least_wh: FloatArray, *, is_down: bool
    ) -> None:
        """Let the stores keep room for their reserve in the first periods, as far as its price is worth it."""
        for period, store in np.argwhere(award_w).tolist():
            penalty = (price_per_mwh[period, store] + _LEAVING_PER_MWH) * self._weight.item(period)
            for terms, most_mw in self._stores.room_for_reserve(
                period, store, least_wh[period, store], is_down=is_down
            ):
                self._unheld.append(self._program.column(0, np.inf, penalty))
                self._program.row([*terms, (self._unheld[-1], -1)], high=most_mw - award_w[period, store] / W_PER_MW)

    def settle_with(self, spreads: Spreads) -> None:
        """Let the stores plan for prices that differ from the LMPs."""
        for columns, sign in self._stores.power_terms:
            self._program.variables.cost[columns] += np.where(sign > 0, -spreads.selling, spreads.buying) * self._weight

    def trade_initial_energy(self, least_wh: FloatArray, most_wh: FloatArray, price_per_mwh: FloatArray) -> None:
        """Let the stores begin at any level in a range, and pay a price for the difference, unless it is NaN."""
        self._stores.trade_initial_energy(least_wh, most_wh, price_per_mwh * self._energy_weight)
        self._update(self._stores.initial)

    def remember_values(self, value_per_mwh: FloatArray) -> None:
        """Among optimal prices, choose those that keep the earlier value of the stores' first energy.

        An empty store has paid for nothing, and the value of a past shortage must not raise later prices.
        """
        has_energy = self._initial_wh > self._limits.least_wh[0] + _OVERDRAWN_W * self._hours.max()
        remembers = has_energy & ~(np.isnan(value_per_mwh) | self._is_scarce(value_per_mwh))
        self.trade_initial_energy(self._initial_wh, self._initial_wh, np.where(remembers, value_per_mwh, np.nan))
        self._anchors = np.append(self._anchors, self._stores.initial[remembers])

    def plan(self, *, prices_last_mw: bool = False) -> Plan:
        """Return the optimum. If energy is scarce only through rounding, stores overdraw. Raises SolverError.

        Without `prices_last_mw`, the solver chooses among optimal prices.
        """
        solution = self._solve(is_estimate=False)
        if self._leave_room_for_needs(self._plan_of(solution)):
            solution = self._solve(is_estimate=False)
        if scarce := self._count_scarce(solution):
            self._lower_limits(_OVERDRAWN_W)
            if self._count_scarce(solution := self._solve(is_estimate=False)) >= scarce:
                self._lower_limits(-_OVERDRAWN_W)
                solution = self._solve(is_estimate=False)
        self._solution = replace(solution, duals=self._chosen_duals(solution)) if prices_last_mw else solution
        return self._plan_of(self._solution)

    def _leave_room_for_needs(self, plan: Plan) -> bool:
        """Add demand beside stores that must charge, so that a narrower limit sheds nothing. Return whether any do."""
        has_needs = (self._limits.used_wh > 0).any(axis=0) | (self._limits.least_wh > self._initial_wh).any(axis=0)
        is_charging = has_needs & (plan.power_w < -1)
        # They share half of their tolerance, and a marginal store takes it up in the market.
        room_w = is_charging * plan.tolerance_w / 2 / is_charging.sum(axis=1, keepdims=True).clip(1)
        np.subtract.at(self._fixed_mw.reshape(-1, self._buses).T, self._store_bus, room_w.T / W_PER_MW)
        self._is_loaded = not room_w.any()
        return not self._is_loaded

    def clearings(self) -> list[PlannedClearing | None]:
        """Return the clearing of each period in the last `plan`, which must have `prices_last_mw`."""
        solution = self._solution
        values_w = solution.columns[: self._feeds.shape[1]] * self._unit_mw * W_PER_MW
        injection_w = self._injection_w(values_w)
        lmp = self._lmp(solution)
        prices: list[list[LimitPrices]] = [[] for _ in self._periods]
        for first, rows in self._limit_rows:
            per_mwh = solution.duals[first : first + len(rows.places)] / self._weight.item(rows.period)
            prices[rows.period].append(LimitPrices(rows.kind, rows.places, per_mwh))
        clearings = []
        for number, period in enumerate(self._periods):
            optimum = PeriodOptimum(
                values_w[self._steps[number]],
                lmp[number],
                self._grid.models[number].flow_w(injection_w[number]),
                values_w[self._links[number]],
                self._grid.kinds[number],
                prices[number],
            )
            is_priced = self._weight.item(number) >= _LEAST_PRICED_WEIGHT
            clearings.append(planned_clearing(period, optimum, self._rules) if is_priced else None)
        return clearings

    def _lmp(self, solution: Solution) -> FloatArray:
        lmp = (sp.vstack(self._factors).T @ solution.duals).reshape(-1, self._buses) / self._weight
        return np.asarray(lmp if self._grid.passes is None else lmp + self._grid.passes.toll_per_mwh)

    def _injection_w(self, values_w: FloatArray) -> FloatArray:
        return np.asarray(self._feeds @ values_w + self._fixed_mw * W_PER_MW).reshape(-1, self._buses)

    def _loss_w(self, values_w: FloatArray) -> FloatArray:
        of_zones_w = values_w[self._program.column_count : self._feeds.shape[1]]
        return np.asarray(self._loss_shares @ of_zones_w).reshape(-1, self._buses)

    def _count_scarce(self, solution: Solution) -> int:
        return int(np.count_nonzero(self._is_scarce(self._water_values(solution))))

    def _is_scarce(self, value_per_mwh: FloatArray) -> BoolArray:
        return value_per_mwh > self._rules.price_cap_micro_per_mwh / MICRO / 4

    def _lower_limits(self, power_w: float) -> None:
        energy_mwh = power_w * self._hours.min() / W_PER_MW
        self._program.variables.low[self._stores.level] -= energy_mwh
        self._final_spare_mwh += energy_mwh
        self._update(self._stores.level.ravel())
        self._model.set_row_bounds(*self._own_rows()[1] / self._unit_mw)

    def _chosen_duals(self, solution: Solution) -> FloatArray:
        """Return the duals of the price rule. Demand can follow an offer in another period through a store."""
        stores = self._stores
        balances = np.arange(self._program.row_count, self._firm_rows.shape[0])
        carries_power = np.zeros(self._firm_rows.shape[0])
        carries_power[np.concatenate([stores.balances.ravel(), stores.terminals, balances])] = 1
        is_offer = np.arange(len(solution.columns)) < self._program.column_count
        is_offer[np.concatenate(self._steps)] = self._step_kinds() == StepKind.OFFER
        is_offer[np.vstack([stores.missing, stores.overflow, self._shortfall])] = False
        accepted_w = solution.columns * self._unit_mw * W_PER_MW
        # A store's energy is given, so its power does not fall with the demand.
        accepted_w[np.vstack([stores.charge, stores.discharge])] = 0
        market = SolvedMarket(
            balances=balances,
            limits=np.flatnonzero(np.concatenate(self._is_limit)),
            # Anchors carry these prices into the market, so equal lines must rank as they do there.
            name_of_limit=lambda row: self._row_names.get(row, ""),
            supply=Supply.of(sp.csr_matrix(sp.diags(carries_power) @ self._firm_rows)),
            is_offer=is_offer,
            accepted_w=accepted_w,
            most_grain_w=self._rules.most_grain_w,
            anchors=self._anchors,
            most_miss_w=self._rules.most_miss_w,
            step_count=max(period.steps.count for period in self._periods),
        )
        return self._model.chosen_duals(market, self._unit_mw * W_PER_MW, len(self._periods), solution)

    def _plan_of(self, solution: Solution) -> Plan:
        stores = self._stores
        values = solution.columns * self._unit_mw
        values_w = values * W_PER_MW
        period = np.full(self._program.column_count, -1)
        period[: len(self._offer_period)] = self._offer_period
        money = values * np.concatenate([self._program.variables.cost, *self._later_costs])
        paid = np.bincount(np.concatenate([period, *self._later_periods]) + 1, money, len(self._periods) + 1)[1:]
        fixed = (self._limits.fixed_per_h * self._weight).sum(axis=1)
        return Plan(
            np.sum([values_w[columns] * sign for columns, sign in stores.power_terms], axis=0),
            values_w[stores.level] + self._initial_wh,
            self._lmp(solution)[:, self._store_bus],
            self._water_values(solution),
            [values_w[columns] for columns in self._steps],
            values_w[stores.initial] + self._initial_wh,
            (paid + stores.costs(values) + fixed) * self._mean_weight_h,
            values_w[stores.spill],
            float(money.sum()) * self._mean_weight_h,
            self._tolerance_w(values_w),
            self._feeder_tolerance_w()[self._store_bus] > 0,
            self._price_tolerance_per_mwh(solution)[:, self._store_bus],
        )

    def _price_tolerance_per_mwh(self, solution: Solution) -> FloatArray:
        tolerance = np.zeros((len(self._periods), self._buses))
        for first, rows in self._limit_rows:
            for kind in self._grid.kinds[rows.period]:
                if isinstance(kind, Voltages) and rows.kind is Voltages:
                    tolerance[rows.period] = kind.price_tolerance(solution.duals[first:][: len(kind)], self._buses)
        return tolerance / self._weight

    def _feeder_tolerance_w(self) -> FloatArray:
        voltages = (kind for kinds in self._grid.kinds for kind in kinds if isinstance(kind, Voltages))
        return np.asarray(np.max([np.zeros(self._buses), *(kind.tolerance_w(self._buses) for kind in voltages)], 0))

    def _tolerance_w(self, values_w: FloatArray) -> IntArray:
        at_bus_w = self._feeder_tolerance_w()
        # A store elsewhere makes up for what the feeders miss, each at the bus that moves its limit most.
        network = self._periods[0].network
        position = {bus: place for place, bus in enumerate(network.bus_ids)}
        by_feeder_w = (at_bus_w[[position[bus] for bus in feeder.bus_ids[1:]]] for feeder in network.feeders)
        at_bus_w[at_bus_w == 0] = sum(own_w[own_w > 0].min() for own_w in by_feeder_w if own_w.any())
        at_bus_w += LOSS_TOLERANCE * np.abs(self._loss_w(values_w)).sum(axis=1).max()
        at_bus_w[at_bus_w > 0] += self._rules.tolerance_w // 2
        return to_whole(np.minimum(at_bus_w[self._store_bus], self._most_tolerance_w.max(axis=0)))

    def initial_values(self, initial_wh: FloatArray) -> FloatArray:
        """Return the value per MWh of the stores' first energy, if they begin at these levels. Raises SolverError."""
        self.trade_initial_energy(initial_wh, initial_wh, np.zeros_like(initial_wh))
        return np.asarray(self._water_values(self._solve(is_estimate=True))[0] * self._limits.kept[0])

    def cycle(self, is_cyclic: BoolArray) -> tuple[FloatArray, FloatArray]:
        """Return the best first levels in Wh and the last water values, if the marked stores end as they begin.

        Often a range of levels is equally good. Its middle leaves room to a plan with more detail.
        Call this instead of `plan`. Raises SolverError.
        """
        least_wh, most_wh = self.close_cycles(is_cyclic)
        solutions = []
        for price_per_mwh in (0.0, _NUDGE_PER_MWH, -_NUDGE_PER_MWH):
            self.trade_initial_energy(least_wh, most_wh, np.full(len(most_wh), price_per_mwh))
            # Losses part prices that are equal without them, so they decide how far a store should swing.
            solutions.append(self._solve(is_estimate=self._grid.passes is None))
        middle = np.mean([solution.columns[self._stores.initial] for solution in solutions[-2:]], axis=0)
        middle_wh = middle * self._unit_mw * W_PER_MW + self._initial_wh
        return middle_wh.clip(least_wh, most_wh), self._closing_values(solutions[0])

    def _closing_values(self, solution: Solution) -> FloatArray:
        """Return the value per MWh of the last energy, once its holding in the last period is paid for."""
        return np.asarray(self._water_values(solution)[-1] + self._stores.holding_cost[-1] / self._energy_weight)

    def close_cycles(self, is_cyclic: BoolArray) -> tuple[FloatArray, FloatArray]:
        """Let the marked stores end as they begin. Return the lowest and the highest first level of all stores."""
        limits = self._limits
        room_wh = np.where(self._is_sealed, limits.most_wh[-1], np.minimum(limits.most_wh[0], limits.most_wh[-1]))
        most_wh = np.where(is_cyclic, room_wh, self._initial_wh)
        self._refill(is_cyclic, -1, is_exact=self._is_sealed)
        return np.where(is_cyclic, np.minimum(limits.least_wh[-1], most_wh), self._initial_wh), most_wh

    def _refill(self, is_refilled: BoolArray, period: int, *, is_exact: BoolArray) -> None:
        """Add a row for each marked store: level after the period - first level >= 0, or = 0 if it `is_exact`."""
        stores = self._stores
        rows = np.arange(np.count_nonzero(is_refilled))
        matrix = self._program.matrix(
            len(rows), [(rows, stores.level[period, is_refilled], 1.0), (rows, stores.initial[is_refilled], -1.0)]
        )
        bounds = np.zeros(len(rows)), np.where(is_exact[is_refilled], 0.0, np.inf)
        penalty = self._program.variables.cost[stores.missing[period, is_refilled]]
        self._soft_rows.append(SoftRows(matrix, *bounds, penalty, np.full(len(rows), -1)))

    def _water_values(self, solution: Solution) -> FloatArray:
        return np.asarray(-solution.duals[self._stores.balances] / self._energy_weight)

    def reserved_wh(self, plan: Plan) -> FloatArray:
        """Return the lowest levels from which all stores together still serve what the plan serves, at any cost.

        This changes the program, so call it last. Raises SolverError.
        """
        stores = self._stores
        cost, low, high = self._program.variables
        offers = np.concatenate(self._steps)[self._step_kinds() != StepKind.SHED]
        cost[offers] = np.maximum(cost[offers], 0) * _OFFERS_IN_RESERVING
        cost[stores.charge] *= _OFFERS_IN_RESERVING
        cost[stores.discharge] -= self._limits.discharge_per_mwh * self._weight * (1 - _OFFERS_IN_RESERVING)
        for free in (stores.spill, stores.excess, self._terminal_steps, self._unheld):
            cost[free] = 0
        cost[stores.level] = self._energy_weight
        high[stores.level] = np.maximum(stores.as_level(plan.level_wh), low[stores.level])
        high[stores.spill] = np.inf
        self._load()
        lowest_wh = self._solve(is_estimate=True).columns[stores.level] * self._unit_mw * W_PER_MW + self._initial_wh
        is_reserved = lowest_wh > self._limits.least_wh + 1
        return np.asarray(lowest_wh + RESERVED_MARGIN * (plan.level_wh - lowest_wh) * is_reserved)

    # The columns.

    def _add_offers(self, doubt: float) -> None:
        """Add the steps and the links of each period, as the first columns."""
        parts = []
        for number, (network, steps, _, _) in enumerate(self._periods):
            links = len(network.link_ids)
            feed = np.append(steps.bus, len(network.site_ids) + np.arange(links))
            low_w = np.append(np.zeros(steps.count), network.link_min_w)
            discount = (steps.kind == StepKind.SHED) * doubt * number / len(self._periods)
            cost = np.append(steps.price_micro_per_mwh * (1 - discount) / MICRO * self._weight[number], np.zeros(links))
            parts.append((feed, np.full(len(feed), number), low_w, np.append(steps.width_w, network.link_max_w), cost))
        feed, self._offer_period, low_w, high_w, cost = map(np.concatenate, zip(*parts, strict=True))
        columns = self._program.columns(np.asarray(low_w / W_PER_MW), high_w / W_PER_MW, cost)
        link_counts = [len(period.network.link_ids) for period in self._periods]
        is_link = feed >= np.array([len(period.network.site_ids) for period in self._periods])[self._offer_period]
        firsts = np.searchsorted(self._offer_period, np.arange(len(self._periods)))
        self._steps = [
            columns[first:][: period.steps.count] for first, period in zip(firsts, self._periods, strict=True)
        ]
        self._links = np.split(columns[is_link], np.cumsum(link_counts)[:-1])
        link_ids = (period.network.link_ids for period in self._periods)
        self._directions = Directions.in_program(self._rules, zip(link_ids, self._links, strict=True))
        self._most_directed_mw = self._program.variables.high[self._directions.columns]
        self._connect(self._offer_period, feed, columns, np.ones(len(columns)))

    def _step_kinds(self) -> IntArray:
        return np.concatenate([period.steps.kind for period in self._periods])

    def _connect(self, period: IntArray, feed: IntArray, columns: IntArray, factor: FloatArray) -> None:
        """Let columns inject at the sites or links `feed`. They are in the order of their periods."""
        for model, group in groupby(range(len(self._periods)), self._grid.models.__getitem__):
            numbers = list(group)
            first, stop = np.searchsorted(period, [numbers[0], numbers[-1] + 1])
            entries = model.feeds[:, feed[first:stop]].tocoo()
            place = first + entries.col
            self._injections.append(
                (period[place] * self._buses + entries.row, columns[place], entries.data * factor[place])
            )

    def _connect_stores(self) -> None:
        """Let the stores inject, and miss their limits if the grid cannot deliver or take their energy."""
        stores = self._stores
        period = np.arange(len(self._periods))[:, None]
        rows = period * self._buses + self._store_bus
        self._injections += ((rows, columns, sign) for columns, sign in stores.power_terms)
        cost, low, high = self._program.variables
        lost_per_mwh = self._rules.value_of_lost_load_micro_per_mwh / MICRO * (self._weight / self._hours).max()
        cost[stores.missing] = 2 * lost_per_mwh / np.minimum(self._limits.charge_efficiency, 1)
        cost[stores.overflow] = _OVERFLOW_PER_LOST_LOAD * lost_per_mwh
        high[np.hstack([stores.missing, stores.overflow[:, self._is_sealed]])] = np.inf
        self._final_spare_mwh = _SPARE_W * self._hours.min() / W_PER_MW
        low[stores.level] -= self._final_spare_mwh * (period + 1) / len(period)
        if len(period) <= _FILLED_EARLY_UP_TO:
            cost[stores.level] -= _HOLDING_PER_MWH * self._energy_weight / len(period)

    # The rows.

    def _own_rows(self) -> tuple[sp.csr_matrix, FloatArray]:
        matrix, sides = self._program.all_rows()
        sides[0, self._stores.terminals] -= self._final_spare_mwh
        return matrix, sides.copy()

    def _grid_rows(self, blocks: Sequence[Rows]) -> tuple[sp.csr_matrix, SoftRows]:
        """Return the factors of these rows on the injections of all periods, and the same rows on the columns."""
        sizes = [len(block.low_w) for block in blocks]
        period = np.repeat([block.period for block in blocks], sizes)
        dense = np.vstack([block.factors for block in blocks])
        row, bus = np.nonzero(np.abs(dense) > 1e-11)
        shape = len(dense), len(self._fixed_mw)
        factors = sp.csr_matrix((dense[row, bus], (row, period[row] * self._buses + bus)), shape)
        matrix = factors @ self._feeds
        if (losses := np.flatnonzero(np.repeat([block.are_losses for block in blocks], sizes))).size:
            loss_columns = self._program.column_count + np.arange(len(losses))
            matrix -= sp.csr_matrix((np.ones(len(losses)), (losses, loss_columns)), matrix.shape)
        base = factors @ self._fixed_mw
        low = np.concatenate([block.low_w for block in blocks]) / W_PER_MW - base
        high = np.concatenate([block.high_w for block in blocks]) / W_PER_MW - base
        penalty = self._rules.line_violation_micro_per_mwh / MICRO * self._weight[period, 0]
        names = [name for block in blocks for name in block.names]
        return factors, SoftRows(sp.csr_matrix(matrix), low, high, penalty, period, names)

    # Solving.

    def _solve(self, *, is_estimate: bool) -> Solution:
        """Solve until no row is missing. Losses and voltages may never settle, and the last plan then serves.

        A solution that `is_estimate` keeps the rows for losses as they are, and may waste energy.
        """
        if not self._is_loaded:
            self._load()
        self._model.perturb_costs(True)
        for _ in range(MAXIMUM_ROUNDS):
            solution = self._model.solve()
            if self._is_long:
                self._model.expect_long_chains()
                self._model.perturb_costs(False)
            if not is_estimate:
                solution = self._with_curvature(solution)
            if self._add_missing_rows(solution, refines_losses=not is_estimate):
                continue
            if is_estimate or not self._stop_waste(solution.columns * self._unit_mw):
                return solution
        return self._model.solve()

    def _stop_waste(self, values_mw: FloatArray) -> bool:
        """Give one direction to the links, or else the stores, that use both. Return False if nothing changes."""
        if (directions := self._directions.following(values_mw * W_PER_MW)) is not None:
            self._directions = directions
            changed = directions.columns.ravel()
            self._program.variables.high[directions.columns] = self._most_directed_mw * ~directions.is_closed
        elif (changed := self._stores.wasting(values_mw, self._preferred_w)).size:
            self._program.variables.high[changed] = 0
        else:
            return False
        self._update(changed)
        return True

    def _with_curvature(self, linear: Solution) -> Solution:
        """Return the optimum with the curvature of losses, if the passes need it."""
        passes = self._grid.passes
        if passes is None or not passes.has_curvature.any():
            return linear
        unit_w = self._unit_mw * W_PER_MW
        if not passes.is_jumping(
            self._grid.flows_w(self._injection_w(linear.columns[: self._feeds.shape[1]] * unit_w))
        ):
            return linear
        passes.without_curvature()
        self._charge_tolls()
        fixed_w = self._fixed_mw * W_PER_MW
        guide = passes.guide(self._model.arrays, linear, self._feeds, fixed_w, self._weight[:, 0], unit_w)
        self._charge_tolls()
        # Elsewhere, the tiny costs of the linear program choose among equal plans.
        is_curved = np.repeat(passes.has_curvature, self._buses)
        columns = np.unique(self._feeds[np.flatnonzero(is_curved)].indices).astype(np.int64)
        return exact_optimum(self._model, self._model.arrays, guide, columns, unit_w, np.abs(fixed_w).max())

    def _charge_tolls(self) -> None:
        """Give the solver the costs of all columns that inject, less what the tolls of losses add to their LMPs."""
        if (passes := self._grid.passes) is not None:
            cost = np.append(self._program.variables.cost, self._later_costs[0])
            cost -= (passes.toll_per_mwh * self._weight).ravel() @ self._feeds
            self._model.set_costs(np.arange(len(cost)), cost)

    def _add_missing_rows(self, solution: Solution, *, refines_losses: bool) -> bool:
        """Add the limits of the grid that a solution exceeds, and return whether there are any."""
        values_w = solution.columns[: self._feeds.shape[1]] * self._unit_mw * W_PER_MW
        injection_w = self._injection_w(values_w)
        loss_w = self._loss_w(values_w)
        operations = {
            number: Operation(period.steps, to_whole(values_w[columns]), to_whole(injection_w[number] + loss_w[number]))
            for number, (period, columns) in enumerate(zip(self._periods, self._steps, strict=True))
            if period.network.feeders
        }
        added, changed = self._grid.extend(injection_w, operations)
        has_changed = bool(changed)
        # New limits change the flows, so they come before the losses. The rows of feeders settle along with the losses.
        if refines_losses and not added and (passes := self._grid.passes):
            for number, operation in operations.items():
                # A feeder has its AC losses, as in the market.
                kinds = self._grid.kinds[number]
                passes.losses[number] = passes.losses[number].beside(kind.at(operation) for kind in kinds)
            has_changed |= self._grid.refine_losses(injection_w, loss_w, self._lmp(solution))
        if has_changed:
            self._replace_limits()
        elif added:
            self._add_limits(added)
        return has_changed or bool(added)

    def _update(self, columns: IntArray) -> None:
        """Give the solver the new costs and bounds of some columns."""
        if self._is_loaded:
            cost, low, high = (part[columns] for part in self._program.variables)
            self._model.set_costs(columns, cost)
            self._model.set_column_bounds(columns, low / self._unit_mw, high / self._unit_mw)
            self._charge_tolls()

    def _replace_limits(self) -> None:
        """Give the solver the present rows of all limits. Each takes the place of its predecessor in the basis.

        Without the basis, the solver would choose anew among equal plans, and all periods would need new rows again.
        """
        basis = self._model.basis
        earlier = self._elastic
        if self._grid.passes is None:
            self._model.drop_elastic_rows(len(earlier))
            self._forget_limits()
            self._add_all_limits()
        else:
            # The losses move to other buses, which changes the columns too.
            self._load(has_basis=True)
        places = [earlier.get(limit, _NEW_ROW) for limit in self._elastic]
        slacks = [*(place.below for place in places), *(place.above for place in places)]
        self._model.start_near(basis, slacks, [place.row for place in places])

    def _load(self, *, has_basis: bool = False) -> None:
        """Give the solver a new program with the rows so far. The losses of each zone get a further column."""
        variables = self._program.variables
        losses = [withdrawal for kinds in self._grid.kinds for kind in kinds if (withdrawal := kind.withdrawal)]
        range_mw = np.concatenate([np.zeros(0), *(withdrawal.range_w for withdrawal in losses)]) / W_PER_MW
        shares = [withdrawal.shares for withdrawal in losses] or [np.zeros((len(self._fixed_mw), 0))]
        self._loss_shares = sp.block_diag([*map(sp.coo_matrix, shares)], format="csr")
        injections = self._program.matrix(len(self._fixed_mw), self._injections)
        self._feeds = sp.hstack([injections, -self._loss_shares], format="csr")
        own, sides = self._own_rows()
        factors, balances = self._grid_rows(self._grid.balances())
        low, high = np.hstack([sides, [balances.low, balances.high]]) / self._unit_mw
        self._firm_rows = sp.vstack([widened(own, self._feeds.shape[1]), balances.matrix])
        self._factors = [self._no_factors(own.shape[0]), factors]
        self._is_limit = [low < high]
        self._row_names: dict[int, str] = {}
        self._later_costs = [np.zeros(len(range_mw))]
        self._later_periods = [np.full(len(range_mw), -1)]
        arrays = ProgramArrays(
            np.concatenate([variables.cost, *self._later_costs]),
            sp.csc_matrix(self._firm_rows),
            low,
            high,
            np.append(variables.low, -range_mw) / self._unit_mw,
            np.append(variables.high, range_mw) / self._unit_mw,
        )
        self._model = LinearProgram(*arrays, presolve=False)
        if self._is_long and not has_basis:
            self._start_in_blocks(arrays)
        self._is_loaded = True
        self._charge_tolls()
        for rows in self._soft_rows:
            self._add(self._no_factors(len(rows.period)), rows)
        self._lasting_counts = len(self._factors), len(self._is_limit), len(self._later_costs)
        self._forget_limits()
        self._add_all_limits()

    def _forget_limits(self) -> None:
        """Keep only the notes on the rows and columns that come before the limits of the grid."""
        factors, rows, columns = self._lasting_counts
        del self._factors[factors:], self._is_limit[rows:], self._later_costs[columns:], self._later_periods[columns:]
        first = sum(map(len, self._is_limit))
        self._row_names = {row: name for row, name in self._row_names.items() if row < first}
        self._limit_rows: list[tuple[int, Rows]] = []
        self._elastic: dict[tuple[int, type[Limits] | None, int], _Elastic] = {}
        """The limits in the order of their rows, by period, kind and place."""

    def _add_all_limits(self) -> None:
        if limits := [rows for period in range(len(self._periods)) for rows in self._grid.limits_in(period)]:
            self._add_limits(limits)

    def _add_limits(self, blocks: Sequence[Rows]) -> None:
        first = sum(map(len, self._is_limit))
        limits = [(rows.period, rows.kind, place) for rows in blocks for place in rows.places]
        column = self._model.column_count
        for number, limit in enumerate(limits):
            self._elastic[limit] = _Elastic(first + number, column + number, column + len(limits) + number)
        for rows in blocks:
            # The factors would take much memory.
            self._limit_rows.append((first, rows._replace(factors=np.zeros(0))))
            first += len(rows.places)
        self._add(*self._grid_rows(blocks))

    def _start_in_blocks(self, arrays: ProgramArrays) -> None:
        """Begin with the optima of short blocks, between which all stores are half full."""
        stores = self._stores
        block = np.full(len(arrays.cost), -1)
        block[: len(self._offer_period)] = self._offer_period // _BLOCK_PERIODS
        block[stores.by_period] = np.arange(len(self._periods))[:, None] // _BLOCK_PERIODS
        seams = np.vstack([stores.initial, stores.level[_BLOCK_PERIODS - 1 :: _BLOCK_PERIODS], stores.level[-1]])
        block[seams] = -1
        values = np.zeros(len(block))
        values[seams] = (arrays.column_lower[seams] + arrays.column_upper[seams]) / 2
        self._model.start_in_blocks(arrays, block, values)

    def _add(self, factors: sp.csr_matrix, rows: SoftRows) -> None:
        if not rows.period.size:
            return
        self._model.add_elastic_rows(rows.matrix, rows.low / self._unit_mw, rows.high / self._unit_mw, rows.penalty)
        self._factors.append(factors)
        self._row_names.update(enumerate(rows.names, sum(map(len, self._is_limit))))
        self._is_limit.append(rows.low < rows.high)
        self._later_costs += (rows.penalty, rows.penalty)
        self._later_periods += (rows.period, rows.period)

    def _no_factors(self, rows: int) -> sp.csr_matrix:
        return sp.csr_matrix((rows, len(self._fixed_mw)))
