"""The program of a whole study, with cycles, committed units, and budgets such as a limit on CO2. A budget is one row:

    lowest <= sum of (use per MW * power of each unit) + sum of (use per MWh * energy that a store loses) <= highest

The dual of that row is the shadow price of the budget.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import cached_property
from typing import NamedTuple

import numpy as np
import scipy.sparse as sp

from coordinator.commitment.model import SECONDS_PER_HOUR, Effort, Unit, UnitPlan, Worth
from coordinator.commitment.programs.formulation import Entries, Variables
from coordinator.commitment.programs.look_ahead import LookAhead, Plan, SoftRows
from coordinator.commitment.programs.periods import Period, PlacedStore, StoreLimits
from coordinator.commitment.programs.store_rows import StoreColumns
from coordinator.commitment.programs.unit_rows import UnitColumns, Weights
from coordinator.market.central import MAXIMUM_ROUNDS
from coordinator.market.errors import SolverError
from coordinator.market.linear_program import Solution
from coordinator.market.offers import MICRO, MarketRules, StepKind
from topology.arrays import BoolArray, FloatArray, IntArray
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
    """A committed unit in consecutive periods, with its place and site. A `plan` fixes its states and reserve."""

    unit: Unit
    place: int
    site: int
    periods: range
    plan: UnitPlan | None = None


class BudgetPlan(NamedTuple):
    """An optimum. `power_w` and `is_on` are by period and unit. A positive price belongs to an upper limit."""

    stores: Plan
    power_w: FloatArray
    prices: FloatArray
    cost: float
    closing_values_per_mwh: FloatArray
    is_on: BoolArray


class UnitSteps(NamedTuple):
    """The columns of a unit's steps, the period of each, and the unit's power in MW without any step, by period."""

    columns: IntArray
    periods: IntArray
    fixed_mw: FloatArray


class Margins(NamedTuple):
    """The cost of an optimum, and how it changes with each MW or MWh of the bound at which a column is.

    A positive entry of `reduced_costs` belongs to the lower bound. `penalty` is the cost of all broken limits.
    """

    cost: float
    reduced_costs: FloatArray
    values: FloatArray
    shed_mwh: float
    penalty: float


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
        units: Sequence[PlacedUnit] = (),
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
        place = np.concatenate([at.unit_of_step for at in periods])
        steps = np.concatenate(self._steps)[place >= 0]
        entries: list[Entries] = [(self._offer_period[steps] * len(self._on[0]) + place[place >= 0], steps, 1.0)]
        first = self._program.column_count
        entries += [self._add_unit(placed, periods) for placed in units]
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
        self._unit_mw = 1.0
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
        return BudgetPlan(
            plan, power_w, prices, cost, self._closing_values(solution), values[self._on] * (self._on >= 0) > 0.5
        )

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

    def add_bypass_columns(self, line: str) -> IntArray:
        """Return new columns that inject at a line's start and withdraw at its end. Add all before any flow columns.

        If they carry the line's whole flow, the rest of the grid works as if the line were missing.
        """
        network = self._periods[0].network
        branch = network.branch_ids.index(line)
        columns = self._program.columns(0, np.zeros(len(self._periods)))
        firsts = np.arange(len(self._periods)) * self._buses
        self._injections.append((firsts + network.from_bus[branch], columns, 1.0))
        self._injections.append((firsts + network.to_bus[branch], columns, -1.0))
        self._flows.append(columns)
        return columns

    def add_flow_columns(self, line: str, bypass: IntArray | None = None) -> IntArray:
        """Return a new column for a line's flow in each period, for `set_bounds`. Call this before any solve.

        flow = PTDF @ injections + flow without injections - bypass, or 0 while the line is out of service
        """
        factors = np.zeros((len(self._periods), self._buses))
        idle_mw = np.zeros(len(self._periods))
        for period, model in enumerate(self._grid.models):
            if line in model.network.branch_ids:
                branch = model.network.branch_ids.index(line)
                factors[period] = model.rows_of_lines(period, np.array([branch])).factors
                idle_mw[period] = model.idle_flow_w[branch] / W_PER_MW
        period_of, bus = np.nonzero(np.abs(factors) > 1e-11)
        entries = factors[period_of, bus], (period_of, period_of * self._buses + bus)
        by_injection = sp.csr_matrix(entries, (len(factors), factors.size))
        flows = self._program.columns(0, np.zeros(len(self._periods)))
        matrix = (by_injection @ self._program.matrix(factors.size, self._injections)).tocoo()
        side = -(by_injection @ self._fixed_mw) - idle_mw
        taken = [(np.arange(len(flows)), columns, -1.0) for columns in (flows, bypass) if columns is not None]
        self._program.rows([(matrix.row, matrix.col, matrix.data), *taken], side, side)
        self._flows.append(flows)
        return flows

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
        )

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
        unit = UnitColumns(
            self._program, placed.unit, len(numbers), duration_s, placed.plan.on if placed.plan else None, 0.0, weights
        )
        if placed.plan and any(placed.plan.reserve_w):
            self._program.variables.low[unit.reserve] = np.array(placed.plan.reserve_w) / W_PER_MW
        self._on[numbers, placed.place] = unit.on
        terms = [(number, *term) for number, power in zip(numbers, unit.power, strict=True) for term in power]
        period, columns, factor = map(np.array, zip(*terms, strict=True))
        self._connect(period, np.full(len(period), placed.site), columns, factor)
        return period * self._on.shape[1] + placed.place, columns, factor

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
