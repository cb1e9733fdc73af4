"""A mixed-integer program that grows row by row, and the calls of its solver, HiGHS.

The solver has one thread and no time limit. It stops at a gap or after a number of nodes, so a faster machine finds the
same result.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import NamedTuple

import highspy
import numpy as np
import scipy.sparse as sp

from coordinator.market.errors import InfeasibleError, SolverError
from coordinator.market.last_mw import Moves, Room, SolvedMarket, choose_prices
from coordinator.market.linear_program import bounds_in_solver, prove_optimum, run_solver, seen_from, set_bounds
from coordinator.scheduling.programs.formulation import Constraints, Entries, Formulation
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.units import W_PER_MW

_FEASIBLE = 1e-7
"""The tolerance of HiGHS for a row."""
_DEVEX = 1
_TRIED_BRANCHES = 8


class Solved(NamedTuple):
    """No solution costs less than `bound`. A search has used `nodes`."""

    values: FloatArray
    cost: float
    bound: float = -np.inf
    nodes: int = 0


class Program(Formulation):
    """A formulation in a solver. After a change of bounds or more rows, `relaxed` continues from its last solution.

    If the program `is_large`, the solver gets a lazy row only once a solution breaks it.
    """

    def __init__(self, is_large: bool = False) -> None:
        super().__init__()
        self.is_large = is_large
        self._highs = _solver()
        if is_large:
            # Steepest edges would need new weights for all rows whenever some are added.
            self._highs.setOptionValue("simplex_dual_edge_weight_strategy", _DEVEX)
        self._waiting: list[Constraints] = []
        self._passed_rows: list[int] = []
        self._passed_blocks = 0
        self._released: list[int] = []
        self._successors: dict[int, int | None] = {}
        self._later_entries: list[Entries] = []

    def columns_in(self, rows: Sequence[int], coefficient: float) -> range:
        """Add a variable that is fixed at 0 to each of these rows, which are not lazy. Return their positions."""
        self._pass_on()
        count = len(rows)
        zeros = np.zeros(count)
        starts = np.arange(count, dtype=np.int32)
        self._highs.addCols(count, zeros, zeros, zeros, count, starts, self._places(rows), zeros + coefficient)
        self._later_entries.append((np.array(rows, dtype=np.int64), self.columns(zeros, zeros), coefficient))
        return range(self.column_count - count, self.column_count)

    def add_columns(self, rows: IntArray, factors: FloatArray, costs: FloatArray) -> range:
        """Add variables from 0 upwards. Each has a line of `factors` in a line of `rows`, which are not lazy."""
        self._pass_on()
        count, length = rows.shape
        starts = np.arange(count, dtype=np.int32) * length
        places = self._places(rows.ravel().tolist())
        self._highs.addCols(
            count, costs, np.zeros(count), np.full(count, np.inf), rows.size, starts, places, factors.ravel()
        )
        self._later_entries.append((rows, self.columns(0, np.inf, costs)[:, None], factors))
        return range(self.column_count - count, self.column_count)

    def release(self, rows: Sequence[int]) -> None:
        """Take all force from some rows that are not lazy."""
        self._pass_on()
        endless = np.full(len(rows), np.inf)
        self._highs.changeRowsBounds(len(rows), self._places(rows), -endless, endless)
        self._released += rows

    def replace_rows(self, successors: Mapping[int, int | None]) -> None:
        """Drop some rows that are not lazy. A row's successor, if it has one, takes its place in the basis.

        Without that, the solver would choose anew among equal plans, which takes long and calls for further rows.
        """
        self._successors |= successors
        self._released += successors

    def _drop_replaced_rows(self) -> None:
        if not self._successors:
            return
        basis = self._highs.getBasis()
        states = dict(zip(self._passed_rows, basis.row_status, strict=False))
        places = np.sort(self._places([*self._successors]))
        self._highs.deleteRows(len(places), places)
        self._passed_rows = [row for row in self._passed_rows if row not in self._successors]
        if basis.valid:
            for row, successor in self._successors.items():
                if successor is not None:
                    states[successor] = states[row]
            basis.row_status = [states[row] for row in self._passed_rows]
            basis.alien = True
            self._highs.setBasis(basis)
        self._successors = {}

    def _places(self, rows: Sequence[int]) -> np.ndarray:
        """Return the positions of rows in the solver."""
        places = np.zeros(self.row_count, dtype=np.int32)
        places[self._passed_rows] = np.arange(len(self._passed_rows))
        return places[[*rows]]

    def all_rows(self) -> tuple[sp.csr_matrix, FloatArray]:
        matrix, sides = super().all_rows()
        sides[:, self._released] = [[-np.inf], [np.inf]]
        return matrix + self.matrix(self.row_count, self._later_entries) if self._later_entries else matrix, sides

    def set_costs(self, columns: IntArray, costs: FloatArray) -> None:
        self._pass_on()
        self._highs.changeColsCost(len(columns), columns.astype(np.int32), costs)

    def cost_of(self, columns: Sequence[int], solved: Solved) -> float:
        """Return the part of a solution's cost that these columns cause."""
        known = [column for column in columns if column < len(solved.values)]
        return float(np.array(self._highs.getLp().col_cost_)[known] @ solved.values[known])

    def duals(self) -> FloatArray:
        """Return the shadow price of each row in the last optimum of `relaxed`. It is positive at a lower limit."""
        duals = np.zeros(self.row_count)
        duals[self._passed_rows] = self._highs.getSolution().row_dual
        return duals

    def reduced_costs(self) -> FloatArray:
        """Return the least that each column adds to the last optimum of `relaxed` if it rises by 1."""
        return np.array(self._highs.getSolution().col_dual)

    def chosen_duals(self, market: SolvedMarket, values: FloatArray, intervals: int) -> FloatArray:
        """Return the duals that the price rule chooses for this optimum in MW. The program loses its bounds."""
        duals = self.duals()
        matrix, sides = self.all_rows()

        def solve(room: Room) -> Moves | None:
            nonlocal duals
            set_bounds(self._highs, Room(room.columns / W_PER_MW, room.rows[:, self._passed_rows] / W_PER_MW))
            self._waiting = [rows._replace(sides=room.rows.T[rows.positions] / W_PER_MW) for rows in self._waiting]
            try:
                moved = self.relaxed().values * W_PER_MW
            except InfeasibleError:
                return None
            duals = self.duals()
            return moved, matrix @ moved

        of_columns = seen_from(values, bounds_in_solver(self._highs).columns)
        choose_prices(
            market, Room(of_columns * W_PER_MW, seen_from(matrix @ values, sides) * W_PER_MW), solve, intervals
        )
        return duals

    def bound(self, columns: IntArray, low: FloatArray, high: FloatArray) -> None:
        self._pass_on()
        self._highs.changeColsBounds(len(columns), columns.astype(np.int32), low, high)

    @contextmanager
    def trial(self, columns: IntArray) -> Iterator[tuple[FloatArray, FloatArray, FloatArray]]:
        """Yield the costs and the two bounds of some columns, and restore them afterwards."""
        self._pass_on()
        model = self._highs.getLp()
        costs, low, high = (np.array(part)[columns] for part in (model.col_cost_, model.col_lower_, model.col_upper_))
        try:
            yield costs, low, high
        finally:
            self.bound(columns, low, high)
            self.set_costs(columns, costs)

    @contextmanager
    def fixed(self, columns: IntArray, values: FloatArray) -> Iterator[None]:
        """Fix some columns for a while."""
        with self.trial(columns):
            self.bound(columns, values, values)
            yield

    def relaxed(self) -> Solved:
        """Return the optimum without integrality. Raises InfeasibleError, SolverError."""
        self._pass_on()
        self._drop_replaced_rows()
        while self._add_broken(solved := self._optimum()):
            pass
        return solved

    def _add_broken(self, solved: Solved) -> bool:
        """Give the solver the lazy rows that a solution breaks, and return whether there are any."""
        count = len(self._passed_rows)
        for place, rows in enumerate(self._waiting):
            if (is_broken := _are_broken(rows, solved.values)).any():
                self._pass_rows(rows.only(is_broken))
                self._waiting[place] = rows.only(~is_broken)
        return len(self._passed_rows) > count

    def _optimum(self) -> Solved:
        try:
            prove_optimum(self._highs, doubts_infeasibility=True)
        except InfeasibleError:
            problem = "no plan keeps the limits of all units and stores"
            raise InfeasibleError(f"{problem}; check their state before the day") from None
        return _solved(self._highs, self._highs.getInfo().objective_function_value)

    def search(
        self,
        whole: IntArray,
        start: FloatArray | None,
        gap: float,
        nodes: int,
        *,
        only_branches: bool = False,
        saves_nodes: bool = False,
    ) -> Solved:
        """Return the best solution found in which these columns are whole, beginning at `start`. Raises SolverError.

        A search that `only_branches` does without the solver's own searches near the relaxation. One that `saves_nodes`
        tries its branches first, which takes more time for each node.
        """
        self._pass_on()
        self._drop_replaced_rows()
        highs, columns = _solver(), whole.astype(np.int32)
        highs.passModel(self._highs.getLp())
        for rows in self._waiting:
            _add_rows(highs, rows)
        highs.changeColsIntegrality(len(whole), columns, np.ones(len(whole), dtype=np.uint8))
        for option, value in (("mip_abs_gap", gap), ("mip_rel_gap", 0.0), ("mip_max_nodes", nodes), *_SEARCH):
            highs.setOptionValue(option, value)
        highs.setOptionValue("mip_pscost_minreliable", _TRIED_BRANCHES if saves_nodes else 0)
        for option in ("mip_heuristic_run_rens", "mip_find_analytic_centre"):
            highs.setOptionValue(option, not only_branches)
        if start is not None:
            highs.setSolution(len(whole), columns, start)
        run_solver(highs)
        if highs.getInfo().primal_solution_status != highspy.SolutionStatus.kSolutionStatusFeasible.value:
            raise SolverError("the search found no commitment; check the minimum times and the state before the day")
        return _solved(highs, highs.getInfo().mip_dual_bound)._replace(nodes=max(highs.getInfo().mip_node_count, 1))

    def _pass_on(self) -> None:
        """Give the solver the columns and rows that it does not have yet."""
        none = np.zeros(0, dtype=np.int32)
        cost, low, high = (part[self._highs.getNumCol() :].copy() for part in self.variables)
        self._highs.addCols(len(cost), cost, low, high, 0, none, none, np.zeros(0))
        for rows in self.blocks[self._passed_blocks :]:
            if self.is_large and rows.is_lazy.any():
                self._waiting.append(rows.only(rows.is_lazy))
            self._pass_rows(rows.only(~rows.is_lazy) if self.is_large else rows)
        self._passed_blocks = len(self.blocks)

    def _pass_rows(self, rows: Constraints) -> None:
        _add_rows(self._highs, rows)
        self._passed_rows += rows.positions.tolist()


def _are_broken(rows: Constraints, values: FloatArray) -> BoolArray:
    sums = rows.matrix @ values[: rows.matrix.shape[1]]
    return np.asarray(np.maximum(rows.sides[:, 0] - sums, sums - rows.sides[:, 1]) > _FEASIBLE)


def _add_rows(highs: highspy.Highs, rows: Constraints) -> None:
    matrix = rows.matrix
    low, high = rows.sides.T.copy()
    status = highs.addRows(len(low), low, high, matrix.nnz, matrix.indptr, matrix.indices, matrix.data)
    if status == highspy.HighsStatus.kError:
        raise SolverError("HiGHS rejected the day-ahead program; check the data for very large numbers")


_SEARCH = [
    ("mip_heuristic_run_feasibility_jump", False),
    ("mip_heuristic_run_rins", False),
    ("mip_heuristic_run_root_reduced_cost", False),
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
