"""A mixed-integer program that grows row by row, and the calls of its solver, HiGHS.

The solver has one thread and no time limit. It stops at a gap or after a number of nodes, so a faster machine finds the
same result.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import NamedTuple

import highspy
import numpy as np

from coordinator.market.errors import InfeasibleError, SolverError
from coordinator.market.linear_program import run_solver
from topology.arrays import FloatArray, IntArray

Terms = list[tuple[int, float]]
"""A linear expression: pairs of a column and its coefficient."""

_INFEASIBLE = (highspy.HighsModelStatus.kInfeasible, highspy.HighsModelStatus.kUnboundedOrInfeasible)


class Solved(NamedTuple):
    """No solution costs less than `bound`."""

    values: FloatArray
    cost: float
    bound: float = -np.inf


def times(factor: float, terms: Iterable[tuple[int, float]]) -> Terms:
    return [(column, factor * value) for column, value in terms]


class Program:
    """Minimizes a linear cost. After a change of bounds or more rows, `relaxed` continues from its last solution."""

    def __init__(self) -> None:
        self._highs = _solver()
        self._column_count = self._row_count = 0
        self._columns: list[tuple[float, float, float]] = []
        self._sides: list[tuple[float, float]] = []
        self._starts: list[int] = []
        self._indices: list[int] = []
        self._values: list[float] = []

    def column(self, low: float, high: float, cost: float = 0.0) -> int:
        """Add a variable, and return its position."""
        self._columns.append((cost, low, high))
        self._column_count += 1
        return self._column_count - 1

    def add_cost(self, column: int, cost: float) -> None:
        """Raise the cost of a variable that the solver does not have yet."""
        place = column - self._column_count
        self._columns[place] = (self._columns[place][0] + cost, *self._columns[place][1:])

    def cost_of(self, columns: Sequence[int], solved: Solved) -> float:
        """Return the part of a solution's cost that these columns cause."""
        known = [column for column in columns if column < len(solved.values)]
        return float(np.array(self._highs.getLp().col_cost_)[known] @ solved.values[known])

    def row(self, terms: Terms, low: float = -np.inf, high: float = np.inf) -> int:
        """Add a constraint, and return its position. A column may appear several times."""
        summed = dict(terms)
        if len(summed) < len(terms):
            summed = dict.fromkeys(summed, 0.0)
            for column, value in terms:
                summed[column] += value
        self._sides.append((low, high))
        self._starts.append(len(self._indices))
        self._indices += summed
        self._values += summed.values()
        self._row_count += 1
        return self._row_count - 1

    def duals(self) -> FloatArray:
        """Return the shadow price of each row in the last optimum of `relaxed`. It is positive at a lower limit."""
        return np.array(self._highs.getSolution().row_dual)

    def bound(self, columns: IntArray, low: FloatArray, high: FloatArray) -> None:
        self._pass_on()
        self._highs.changeColsBounds(len(columns), columns.astype(np.int32), low, high)

    @contextmanager
    def fixed(self, columns: IntArray, values: FloatArray) -> Iterator[None]:
        """Fix some columns for a while."""
        self._pass_on()
        model = self._highs.getLp()
        low, high = np.array(model.col_lower_)[columns], np.array(model.col_upper_)[columns]
        self.bound(columns, values, values)
        try:
            yield
        finally:
            self.bound(columns, low, high)

    def relaxed(self) -> Solved:
        """Return the optimum without integrality. Raises InfeasibleError, SolverError."""
        self._pass_on()
        for _ in range(2):
            run_solver(self._highs)
            status = self._highs.getModelStatus()
            if status == highspy.HighsModelStatus.kOptimal:
                return _solved(self._highs, self._highs.getInfo().objective_function_value)
            self._highs.clearSolver()
        if status in _INFEASIBLE:
            raise InfeasibleError("no plan keeps the limits of all units and stores; check their state before the day")
        raise SolverError(f"the day-ahead program ended as {self._highs.modelStatusToString(status)}; check its costs")

    def search(self, whole: IntArray, start: FloatArray, gap: float, nodes: int) -> Solved:
        """Return the best solution found in which these columns are whole, beginning at `start`. Raises SolverError."""
        self._pass_on()
        highs, columns = _solver(), whole.astype(np.int32)
        highs.passModel(self._highs.getLp())
        highs.changeColsIntegrality(len(whole), columns, np.ones(len(whole), dtype=np.uint8))
        for option, value in (("mip_abs_gap", gap), ("mip_rel_gap", 0.0), ("mip_max_nodes", nodes), *_SEARCH):
            highs.setOptionValue(option, value)
        highs.setSolution(len(whole), columns, start)
        run_solver(highs)
        if highs.getInfo().primal_solution_status != highspy.SolutionStatus.kSolutionStatusFeasible.value:
            raise SolverError("the search found no commitment; check the minimum times and the state before the day")
        return _solved(highs, highs.getInfo().mip_dual_bound)

    def _pass_on(self) -> None:
        """Give the solver the columns and rows that it does not have yet."""
        none = np.zeros(0, dtype=np.int32)
        cost, low, high = np.array(self._columns, dtype=np.float64).reshape(-1, 3).T.copy()
        self._highs.addCols(len(cost), cost, low, high, 0, none, none, np.zeros(0))
        low, high = np.array(self._sides, dtype=np.float64).reshape(-1, 2).T.copy()
        starts, indices = (np.array(one, dtype=np.int32) for one in (self._starts, self._indices))
        status = self._highs.addRows(len(low), low, high, len(indices), starts, indices, np.array(self._values))
        if status == highspy.HighsStatus.kError:
            raise SolverError("HiGHS rejected the day-ahead program; check the data for very large numbers")
        self._columns, self._sides, self._starts, self._indices, self._values = [], [], [], [], []


_SEARCH = [
    ("mip_heuristic_run_feasibility_jump", False),
    ("mip_heuristic_run_rins", False),
    ("mip_heuristic_run_root_reduced_cost", False),
    ("mip_pscost_minreliable", 0),
    ("mip_allow_restart", False),
]
"""These parts of the search take more time than they gain, because it begins close to the optimum."""


def _solver() -> highspy.Highs:
    highs = highspy.Highs()
    highs.setOptionValue("output_flag", False)
    highs.setOptionValue("threads", 1)
    return highs


def _solved(highs: highspy.Highs, bound: float) -> Solved:
    solution = highs.getSolution()
    return Solved(np.array(solution.col_value), highs.getInfo().objective_function_value, bound)
