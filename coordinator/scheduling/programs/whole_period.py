"""The program of a whole study, with cycles, committed units, and budgets such as a limit on CO2. A budget is one row:

    lowest <= sum of (use per MW * power of each unit) + sum of (use per MWh * energy that a store loses) <= highest

The dual of that row is the shadow price of the budget.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import cached_property, partial
from typing import NamedTuple

import numpy as np
import scipy.sparse as sp

from coordinator.market.central import MAXIMUM_ROUNDS
from coordinator.market.errors import SolverError
from coordinator.market.linear_program import ProgramArrays, Solution
from coordinator.market.offers import MICRO, USUAL_VIOLATION_PER_MWH, MarketRules, StepKind
from coordinator.scheduling.model import SECONDS_PER_HOUR, Effort, Unit, Worth
from coordinator.scheduling.programs.formulation import Entries, Variables, widened
from coordinator.scheduling.programs.look_ahead import LookAhead, Plan, SoftRows
from coordinator.scheduling.programs.period_reserves import PlacedReserves, add_reserves
from coordinator.scheduling.programs.periods import Period, PlacedStore, StoreLimits
from coordinator.scheduling.programs.reserve_rows import AwardTerms, awards_of_store, awards_of_unit, awards_within
from coordinator.scheduling.programs.store_rows import StoreColumns
from coordinator.scheduling.programs.unit_rows import UnitColumns, Weights
from coordinator.scheduling.reserves import Side
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.dc import DcNetwork
from topology.units import W_PER_MW

_PENALTY_PER_LOST_LOAD = 4
"""A plan sheds demand before it breaks a budget, and breaks a budget before it overloads a line."""
_SPARE_W = 0.5
"""A budget has room for this much more power. A limit that just suffices then lacks the price of lost load."""
_NO_PRICE_PER_MWH = 1e-5


class BudgetRow(NamedTuple):
    """`per_mw` has the use in each period, by the place of the unit. `per_stored_mwh` has an entry for each store."""

    per_mw: Mapping[int, FloatArray]
    per_stored_mwh: FloatArray
    lowest: float
    highest: float


class BudgetPeriod(NamedTuple):
    """A period, the place of the unit behind each step or else -1, and the power of each unit without any step."""

    period: Period
    unit_of_step: IntArray
    fixed_w: IntArray
    follows_gap: bool
    switching_weight: float = 1.0


class PlacedUnit(NamedTuple):
    """A committed unit in consecutive periods, with its place and site. `decided` fixes when it runs."""

    unit: Unit
    place: int
    site: int
    periods: range
    decided: Sequence[bool] | None = None


class BudgetPlan(NamedTuple):
    """An optimum. `power_w` and `is_on` are by period and unit. A positive price belongs to an upper limit.

    `reserve_cost` is the part of the `cost` that is due to offers of reserve and to missing reserve.
    """

    stores: Plan
    power_w: FloatArray
    prices: FloatArray
    cost: float
    closing_values_per_mwh: FloatArray
    is_on: BoolArray
    reserve_cost: float


class UnitSteps(NamedTuple):
    """The columns of a unit's steps, the period of each, and the unit's power in MW without any step, by period."""

    columns: IntArray
    periods: IntArray
    fixed_mw: FloatArray


class Margins(NamedTuple):
    """The cost of an optimum, and how it changes with each MW or MWh of the bound at which a column is.

    A positive entry of `reduced_costs` belongs to the lower bound. `penalty` is the cost of all broken limits.
    `injection_mw` and `lmp` are by period and bus. `shadow_prices` has an entry for each of the caller's limits.
    """

    cost: float
    reduced_costs: FloatArray
    values: FloatArray
    shed_mwh: float
    penalty: float
    injection_mw: FloatArray
    lmp: FloatArray
    shadow_prices: FloatArray


class Dispatching(NamedTuple):
    """A program without its grid, in MW and money. The injections by period and bus are feeds @ columns + fixed_mw.

    `hours` has the weight of each period, and `balances` the row of each period and store.
    """

    arrays: ProgramArrays
    fixed_cost: float
    feeds: sp.csr_matrix
    fixed_mw: FloatArray
    hours: FloatArray
    balances: IntArray
    is_by_period: BoolArray
    """False for each row that spans all periods, such as that of a budget."""


class BudgetProgram(LookAhead):
    """The program for one call of `within_budgets`, `cost_at` or `cycle`. All methods raise SolverError.

    Before that call, `set_bounds` and `margins` may take turns. The solver keeps its basis between them.
    """

    def __init__(
        self,
        periods: Sequence[BudgetPeriod],
        rows: Sequence[BudgetRow],
        sites: Sequence[PlacedStore],
        limits: StoreLimits,
        first_wh: FloatArray,
        is_cyclic: BoolArray,
        rules: MarketRules,
        units: Sequence[PlacedUnit],
        held: PlacedReserves,
    ) -> None:
        # With gaps, stores begin and end each stretch with their first energy.
        restarts = [number for number, at in enumerate(periods) if at.follows_gap]
        terminal = [Worth(0)] * len(sites)
        super().__init__(
            [at.period for at in periods],
            sites,
            limits,
            first_wh,
            terminal,
            rules,
            is_cautious=False,
            restarts=restarts,
        )
        self._unit_fixed_mw = np.array([at.fixed_w for at in periods]) / W_PER_MW
        self._on: IntArray = np.full(self._unit_fixed_mw.shape, -1)
        self._add_own_limits: Callable[[FloatArray], bool] | None = None
        self._own_limit_count = 0
        place = np.concatenate([at.unit_of_step for at in periods])
        steps = np.concatenate(self._steps)[place >= 0]
        entries: list[Entries] = [(self._offer_period[steps] * len(self._on[0]) + place[place >= 0], steps, 1.0)]
        first = self._program.column_count
        self._committed: dict[tuple[str, int], tuple[PlacedUnit, UnitColumns]] = {}
        entries += [self._add_unit(placed, periods) for placed in units]
        add_awards = partial(self._add_awards, held, periods)
        self._reserve_columns = add_reserves(self._program, held.reserves, add_awards, self._weight[:, 0], rules)
        self._unit_columns = slice(first, self._program.column_count)
        self._power = self._program.matrix(self._on.size, entries)
        self._budgets = self._budget_rows(rows)
        self._soft_rows.append(self._budgets)
        self.trade_initial_energy(*self.close_cycles(is_cyclic), np.zeros(len(sites)))
        for stop in (*restarts, len(periods)) if restarts else ():
            self._refill(np.ones_like(is_cyclic), stop - 1, is_exact=np.zeros_like(is_cyclic))

    def commit(self, effort: Effort) -> float:
        """Search for the best states of the units, and fix them. Return a cost that no commitment is below."""
        usual_unit_mw = self._unit_mw
        # Only in this unit is the state of a running unit 1.
        self._unit_mw = np.float64(1)
        on = self._on[self._on >= 0]
        whole = np.append(on, self._stores.add_directions())
        self._solve(is_estimate=True)
        for _ in range(MAXIMUM_ROUNDS):
            self._model.expect_search()
            if (found := self._model.search(whole, max(effort.nodes, 1), effort.gap or 0.0)) is None:
                raise SolverError("the search found no commitment for the whole period; raise `plan_nodes`")
            solution, bound = found
            if not self._add_missing_rows(solution, refines_losses=False):
                break
        cost = self._total_cost(solution, bound - solution.objective + self._penalty(solution))
        _, low, high = self._program.variables
        low[on] = high[on] = solution.columns[on].round()
        self._unit_mw = usual_unit_mw
        self._is_loaded = False
        return cost

    def within_budgets(self) -> BudgetPlan:
        """Return the optimum. Its cost has a penalty for any budget that no dispatch can keep."""
        plan = self.plan(prices_last_mw=True)
        solution = self._solution
        prices = self._budget_prices(solution)
        values = self._values(solution)
        power_w = (self._unit_fixed_mw + (self._power @ values).reshape(self._on.shape)) * W_PER_MW
        cost = self._total_cost(solution, self._penalty(solution))
        is_on = values[self._on] * (self._on >= 0) > 0.5
        of_reserves = self.variables.cost[self._reserve_columns] @ values[self._reserve_columns] * self._mean_weight_h
        return BudgetPlan(plan, power_w, prices, cost, self._closing_values(solution), is_on, float(of_reserves))

    def cost_at(self, prices: FloatArray) -> float:
        """Return the lowest cost if budgets can be bought and sold at these prices. No plan within them is cheaper."""
        budgets = self._soft_rows.pop(0)
        per_mw = prices * self._scale / self._mean_weight_h
        self._program.variables.cost[:] += budgets.matrix.T @ per_mw
        limit = np.select([prices > 0, prices < 0], [budgets.high, budgets.low])
        self.plan()
        return self._total_cost(self._solution, -float(per_mw @ limit))

    @property
    def variables(self) -> Variables:
        """The bounds of all columns, in MW and MWh. Change them with `set_bounds`."""
        return self._program.variables

    @property
    def stores(self) -> StoreColumns:
        return self._stores

    def steps_of_unit(self, place: int) -> UnitSteps:
        periods, columns = self._power[place :: self._on.shape[1]].nonzero()
        return UnitSteps(columns.astype(np.int64), periods.astype(np.int64), self._unit_fixed_mw[:, place])

    def columns_of_link(self, link: str) -> IntArray:
        """Return the column of a link's flow in each period in which it is in service."""
        in_service = (
            columns[period.network.link_ids.index(link)]
            for period, columns in zip(self._periods, self._links, strict=True)
            if link in period.network.link_ids
        )
        return np.fromiter(in_service, np.int64)

    def add_columns(self, count: int) -> IntArray:
        """Return new columns without a cost, for `set_bounds` and for the caller's rows. Call this before any solve."""
        return self._program.columns(0, np.zeros(count))

    def add_ramp(self, place: int, sign: float, most_mw: float, per_mw: float, size: int, before_mw: float) -> None:
        """Add the rows sign * (power - power before) <= most_mw + per_mw * column `size`, for the unit at a place.

        The first period has no row if `before_mw` is NaN.
        """
        count = len(self._periods)
        change = sign * (sp.identity(count) - sp.eye(count, k=-1))
        power = widened(self._power[place :: self._on.shape[1]], self._program.column_count)
        matrix = change @ power - self._program.matrix(count, [(np.arange(count), np.array(size), per_mw)])
        high = most_mw - sign * np.diff(self._unit_fixed_mw[:, place], prepend=before_mw)
        periods = np.flatnonzero(~np.isnan(high))
        self._soft_rows.append(self._upper_limits(sp.csr_matrix(matrix)[periods], high[periods], periods, is_firm=True))

    def hand_over_limits(self, add_limits: Callable[[FloatArray], bool]) -> list[DcNetwork]:
        """Leave all limits of flows to the caller, and return the network of each period.

        The function gets the injections of each solution. It calls `add_limits`, and returns whether it has done so.
        """
        self._add_own_limits = add_limits
        self._grid.kinds = [[] for _ in self._periods]
        return [period.network for period in self._periods]

    def add_limits(
        self,
        periods: IntArray,
        factors: FloatArray,
        columns: IntArray,
        entries: FloatArray,
        high_mw: FloatArray,
        is_firm: BoolArray,
    ) -> None:
        """Add the rows factors @ injections of the period + entries @ columns <= high_mw.

        A row that `is_firm` is no limit of a flow, so a low violation price does not apply to it.
        """
        row, bus = np.nonzero(np.abs(factors) > 1e-11)
        shape = len(periods), len(self._fixed_mw)
        by_injection = sp.csr_matrix((factors[row, bus], (row, periods[row] * self._buses + bus)), shape)
        row, place = np.nonzero(entries)
        own = self._program.matrix(len(periods), [(row, columns[place], entries[row, place])])
        matrix = sp.csr_matrix(by_injection @ self._feeds + own)
        left_mw = high_mw - by_injection @ self._fixed_mw
        self._add(by_injection, self._upper_limits(matrix, left_mw, periods, is_firm=is_firm))
        self._own_limit_count += len(periods)

    def forget_limits(self) -> None:
        """Remove the rows of `add_limits`. The solver loses its basis."""
        self._is_loaded = False
        self._own_limit_count = 0

    def dispatching(self) -> Dispatching:
        """Return the program as it is before any solve."""
        self._load()
        cost, matrix, *bounds = self._model.arrays
        own_count = self._program.row_count
        rows = np.r_[:own_count, self._firm_rows.shape[0] : matrix.shape[0]]
        row_low, row_high, low, high = (self._unit_mw * bound for bound in bounds)
        return Dispatching(
            ProgramArrays(cost * self._mean_weight_h, matrix[rows], row_low[rows], row_high[rows], low, high),
            self._fixed_cost,
            widened(self._feeds, len(cost)),
            self._fixed_mw.reshape(-1, self._buses),
            self.hours,
            self._stores.balances,
            np.concatenate([np.zeros(own_count), *(soft.period for soft in self._soft_rows)]) >= 0,
        )

    @property
    def hours(self) -> FloatArray:
        """The hours for which the money of each period counts."""
        return self._weight[:, 0] * self._mean_weight_h

    @property
    def most_transfer_mw(self) -> float:
        """The most power that all buses can inject in one period, within the present bounds."""
        feeds = abs(self._program.matrix(len(self._fixed_mw), self._injections))
        _, low, high = self._program.variables
        reach_mw = feeds @ np.maximum(-low, high) + np.abs(self._fixed_mw)
        return float(reach_mw.reshape(-1, self._buses).sum(axis=1).max() / 2)

    @property
    def low_violation_per_mwh(self) -> float | None:
        """The violation price, if it is below the usual one or below the value of lost load."""
        price_per_mwh = self._rules.line_violation_micro_per_mwh / MICRO
        return price_per_mwh if self._rules.overloads_first or price_per_mwh < USUAL_VIOLATION_PER_MWH else None

    def _upper_limits(
        self, matrix: sp.csr_matrix, high_mw: FloatArray, periods: IntArray, *, is_firm: BoolArray | bool
    ) -> SoftRows:
        rules = self._rules
        firm_micro = rules.firm_micro_per_mwh * (_PENALTY_PER_LOST_LOAD if self.low_violation_per_mwh else 1)
        penalty = np.where(is_firm, firm_micro, rules.line_violation_micro_per_mwh) / MICRO * self._weight[periods, 0]
        return SoftRows(matrix, np.full(len(periods), -np.inf), high_mw, penalty, periods)

    def _add_missing_rows(self, solution: Solution, *, refines_losses: bool) -> bool:
        return self._add_own_limits is None and super()._add_missing_rows(solution, refines_losses=refines_losses)

    def _injection_mw(self, solution: Solution) -> FloatArray:
        return self._injection_w(solution.columns[: self._feeds.shape[1]] * self._unit_mw * W_PER_MW) / W_PER_MW

    def set_bounds(self, columns: IntArray, low: FloatArray, high: FloatArray) -> None:
        self.variables.low[columns] = low
        self.variables.high[columns] = high
        self._update(columns)

    def set_shed_price(self, price_per_mwh: float) -> None:
        """Replace the value of lost load for shed demand. All other penalties stay."""
        shed, _ = self._penalized_steps
        self.variables.cost[shed] = price_per_mwh * self._weight[self._offer_period[shed], 0]
        self._update(shed)

    def margins(self) -> Margins:
        """Solve the linear program as it is. The solver chooses among optimal prices, and stores may waste energy."""
        solution = self._solve(is_estimate=True)
        while self._add_own_limits and self._add_own_limits(self._injection_mw(solution)):
            solution = self._model.solve()
        count = self._program.column_count
        cost, _, high = self._program.variables
        values = solution.columns * self._unit_mw
        shed, curtailable = self._penalized_steps
        missed = np.hstack([self._stores.missing, self._stores.overflow]).ravel()
        penalty = cost[missed] @ values[missed] + np.concatenate(self._later_costs) @ values[count:]
        penalty += cost[curtailable] @ (values[curtailable] - high[curtailable])
        return Margins(
            solution.objective * self._unit_mw * self._mean_weight_h + self._fixed_cost,
            self._model.reduced_costs()[:count] * self._mean_weight_h,
            values[:count],
            float(values[shed] @ self._weight[self._offer_period[shed], 0]) * self._mean_weight_h,
            float(penalty) * self._mean_weight_h,
            self._injection_mw(solution),
            self._lmp(solution),
            -solution.duals[len(solution.duals) - self._own_limit_count :],
        )

    def release_memory(self) -> None:
        """Let the solver keep only its basis until the next `margins`."""
        self._model.release_memory()

    @cached_property
    def _penalized_steps(self) -> tuple[IntArray, IntArray]:
        """The columns that shed demand, and those that inject a fixed power unless it is curtailed."""
        columns = np.concatenate(self._steps)
        return columns[self._step_kinds() == StepKind.SHED], columns[self._step_kinds() == StepKind.CURTAILABLE]

    @cached_property
    def _fixed_cost(self) -> float:
        """The cost that no column bears."""
        of_stores = self._stores.costs(np.zeros(self._program.column_count)).sum()
        of_stores += (self._limits.fixed_per_h * self._weight).sum()
        return self._offset_cost + float(of_stores) * self._mean_weight_h

    @cached_property
    def _offset_cost(self) -> float:
        return sum(period.steps.offset_micro_per_h / MICRO * period.weight_h for period in self._periods)

    def _budget_prices(self, solution: Solution) -> FloatArray:
        duals = solution.duals[self._firm_rows.shape[0] :][: len(self._scale)]
        return np.where(np.abs(duals) > _NO_PRICE_PER_MWH, -duals * self._mean_weight_h / self._scale, 0.0)

    def _add_unit(self, placed: PlacedUnit, periods: Sequence[BudgetPeriod]) -> Entries:
        """Add a committed unit, and return its entries in the matrix of powers."""
        numbers = placed.periods
        weights = Weights(
            self._weight[numbers, 0].tolist(), [periods[at].switching_weight / self._mean_weight_h for at in numbers]
        )
        duration_s = round(self._hours.item(0) * SECONDS_PER_HOUR)
        unit = UnitColumns(self._program, placed.unit, len(numbers), duration_s, placed.decided, 0.0, weights)
        self._committed |= {(placed.unit.name, number): (placed, unit) for number in numbers}
        self._on[numbers, placed.place] = unit.on
        terms = [(number, *term) for number, power in zip(numbers, unit.power, strict=True) for term in power]
        period, columns, factor = map(np.array, zip(*terms, strict=True))
        self._connect(period, np.full(len(period), placed.site), columns, factor)
        return period * self._on.shape[1] + placed.place, columns, factor

    def _add_awards(
        self, held: PlacedReserves, periods: Sequence[BudgetPeriod], holder: str, number: int, sides: tuple[Side, Side]
    ) -> AwardTerms:
        if (holder, number) in self._committed:
            placed, columns = self._committed[holder, number]
            return awards_of_unit(self._program, placed.unit, columns, number - placed.periods.start, sides)
        if (store := held.stores.get(holder)) is not None:
            least_wh = self._limits.least_wh[:, store]
            # As in a day, a call of reserve may take the energy that the store keeps only for the end.
            callable_wh = least_wh[-2:].min() if number == len(periods) - 1 else least_wh[number]
            return awards_of_store(self._program, self._stores, store, number, sides, float(callable_wh))
        is_own = periods[number].unit_of_step == held.units[holder]
        power = [(column, 1.0) for column in self._steps[number][is_own].tolist()]
        return awards_within(self._program, power, 0, int(periods[number].period.steps.width_w[is_own].sum()), sides)

    def _budget_rows(self, rows: Sequence[BudgetRow]) -> SoftRows:
        """Return the rows. Each is divided by its `_scale`, so that the largest use per MW is 1."""
        blocks = [sp.csr_matrix((0, self._program.column_count))]
        self._scale = np.ones(len(rows))
        bounds = np.zeros((2, len(rows)))
        for place, row in enumerate(rows):
            per_mw = np.zeros(self._on.shape)
            for unit, values in row.per_mw.items():
                per_mw[:, unit] = values
            largest = np.abs(per_mw).max(axis=1, initial=np.abs(row.per_stored_mwh).max(initial=0))
            scale = self._scale[place] = largest.max() or 1.0
            factors = self._power.T @ per_mw.ravel()
            factors[self._stores.level[-1]] = -row.per_stored_mwh
            blocks.append(sp.csr_matrix(factors[None] / scale))
            spare = _SPARE_W / W_PER_MW * largest.sum() * np.array([-1, 1])
            bounds[:, place] = (
                np.array([row.lowest, row.highest]) + spare - np.sum(per_mw * self._unit_fixed_mw)
            ) / scale
        lost_per_mwh = self._rules.value_of_lost_load_micro_per_mwh / MICRO * self._weight.max()
        penalty = np.full(len(rows), _PENALTY_PER_LOST_LOAD * lost_per_mwh)
        return SoftRows(sp.csr_matrix(sp.vstack(blocks)), bounds[0], bounds[1], penalty, np.full(len(rows), -1))

    def _penalty(self, solution: Solution) -> float:
        budgets = self._budgets
        used = budgets.matrix @ self._values(solution)
        return float(budgets.penalty @ np.abs(used - used.clip(budgets.low, budgets.high)))

    def _total_cost(self, solution: Solution, further: float) -> float:
        """Return the money of a solution with its fixed costs, and a `further` term of the objective."""
        of_units = self._program.variables.cost[self._unit_columns] @ self._values(solution)[self._unit_columns]
        paid = self._plan_of(solution).cost.sum()
        return float(paid + self._offset_cost + (of_units + further) * self._mean_weight_h)

    def _values(self, solution: Solution) -> FloatArray:
        return np.asarray(solution.columns[: self._power.shape[1]] * self._unit_mw)
