"""The master program of the Benders decomposition. It has a variable for each decision and each year:

    minimize  cost @ (sizes - existing sizes) + sum of weight * operating cost of the year
    cuts      operating cost of a year >= cost in a round + slopes @ (sizes - sizes in that round)
    limits    lowest <= weights @ sizes <= highest;  size <= largest size * switch

Its optimum is a lower bound of the total cost. To choose circuits, it also gets the outline of each year.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np
import scipy.sparse as sp
from scipy.optimize import nnls

from coordinator.market.errors import InfeasibleError, SolverError
from coordinator.market.linear_program import LinearProgram, ProgramArrays
from gridaccord.studies.sizing.decisions import View
from gridaccord.studies.sizing.outline import Block
from gridaccord.studies.sizing.variables import ROUNDING, Round, Variables
from gridaccord.studies.sizing.year import Cut
from gridaccord_base.errors import ConfigurationError
from topology.arrays import BoolArray, FloatArray

_MONEY_UNITS = 1000
"""The solver counts money so that the total cost is about this large."""
_NODES = 1_000_000
_OF_YEARS = 0.03
"""The weight of the years' costs in a distance. It is small, but `_shortest` needs one for each variable."""


class Optimum(NamedTuple):
    """No sizes cost less than the `bound`.

    `support` has the year and the dual of each cut that has one. The duals of a year add up to its weight.
    """

    variables: FloatArray
    bound: float
    support: Sequence[tuple[int, float, Cut]]


class Master:
    """The cuts of the years that have `weights`. Its programs count from a `centre`, which keeps the numbers small."""

    def __init__(self, variables: Variables, weights: Mapping[int, float], rounds: Sequence[Round]) -> None:
        self.variables = variables
        self.weights = weights
        self._weights = np.array([*weights.values()])
        self._places: list[int] = []
        self._cuts: list[Cut] = []
        self._cut_slopes: list[FloatArray] = []
        self._offsets: list[float] = []
        for tried in rounds:
            self.add(tried)

    def add(self, tried: Round) -> None:
        for place, year in enumerate(self.weights):
            if cut := tried.cuts.get(year):
                self._places.append(place)
                self._cuts.append(cut)
                self._cut_slopes.append(slopes := cut.slopes @ self.variables.views[year].matrix)
                self._offsets.append(cut.trial_cost - float(slopes @ tried.variables))

    def total_cost(self, tried: Round) -> float:
        investment = self.variables.cost @ (tried.variables - self.variables.existing)
        return float(investment + sum(weight * tried.cuts[year].cost for year, weight in self.weights.items()))

    def shed_mwh(self, tried: Round) -> float:
        return sum(weight * tried.cuts[year].shed_mwh for year, weight in self.weights.items())

    def cost_at(self, tried: Round, shed_price: float) -> float:
        """Return the total cost of a round if shed demand costs at most this price."""
        rebate = sum(
            weight * (tried.cuts[year].cost - tried.cuts[year].trial_cost) for year, weight in self.weights.items()
        )
        return self.total_cost(tried) - max(rebate - self.shed_mwh(tried) * (shed_price - tried.shed_price), 0.0)

    def scale(self, tried: Round) -> float:
        """Return the money of which a gap is a share. Savings on retired capacity may cancel the other costs."""
        moved = np.abs(self.variables.cost) @ np.abs(tried.variables - self.variables.existing)
        return max(abs(self.cost_at(tried, tried.shed_price)), 0.01 * float(moved), 1e-6)

    def optimum(self, centre: Round, *, whole: bool = False, is_held: BoolArray | None = None) -> Optimum:
        """Minimize, with the variables that `is_held` as in the centre. Raises ConfigurationError, SolverError."""
        variables = self.variables
        money = self.scale(centre) / _MONEY_UNITS
        origin = np.where(variables.is_whole & whole, variables.rounded(centre.variables), centre.variables)
        step = np.where(variables.is_whole & whole, variables.module, money / variables.money)
        matrix, sides, at_origin = self._rows(origin)
        matrix *= np.append(step * (variables.low < variables.high), money / self._weights)
        norms = np.abs(matrix).max(axis=1)
        norms[norms == 0] = money
        # A steep cut would otherwise lose the entry of its year.
        norms[: len(self._places)] = np.sqrt(norms[: len(self._places)] * money)
        low, high = (
            np.where(False if is_held is None else is_held, 0, (end - origin) / step)
            for end in (variables.low, variables.high)
        )
        free = np.full(len(self._weights), np.inf)
        arrays = ProgramArrays(
            np.append(variables.cost * step / money, np.ones(len(free))),
            sp.csc_matrix(matrix / norms[:, None]),
            np.full(len(sides), -np.inf),
            sides / norms,
            np.append(low, -free),
            np.append(high, free),
        )
        program = LinearProgram(*arrays)
        # The rows are scaled already. With cuts that shed demand, the solver's own scaling fails more often than none.
        program.expect_tiny_factors()
        try:
            solution = program.solve(doubts_infeasibility=True)
        except InfeasibleError:
            raise self._conflict() from None
        shares = (-solution.duals / norms * money)[: len(self._places)]
        years = [*self.weights]
        support = [(years[self._places[row]], shares[row], self._cuts[row]) for row in np.flatnonzero(shares > 0)]
        bound = solution.objective
        if whole:
            if (searched := program.search(np.flatnonzero(variables.is_whole), _NODES, 0.0)) is None:
                raise self._conflict()
            solution, bound = searched
        chosen = self._within_bounds(origin + step * solution.columns[: len(step)])
        chosen = variables.rounded(chosen) if whole else chosen
        return Optimum(chosen, float(at_origin + bound * money), support)

    def choice(self, blocks: Mapping[int, Block], gap: float, seconds: float) -> tuple[FloatArray, float] | None:
        """Return the best whole variables by the cuts and by the blocks of years, and a lower bound of the cost.

        Return None if the time is over before any are found, or if no choice of circuits keeps the blocks' limits.
        """
        variables = self.variables
        count = len(variables.cost)
        step = np.where(variables.is_whole, variables.module, 1.0)
        base = variables.base * variables.is_whole
        money = float(np.median((variables.money * step)[variables.is_whole]))
        # The columns are the variables, the cost of each year, the blocks, and a 1 that bears the constant cost.
        own = [_with_view(block.arrays, variables.views[year]) for year, block in blocks.items()]
        each_year = np.eye(len(self._weights))
        paid = sp.block_diag([sp.csr_matrix(arrays.cost[None, count:] / money) for arrays in own])
        tables: list[list[Any]] = [
            [variables.limits, None, None],
            [self._slopes / money, -each_year[self._places], None],
            [None, -each_year[[*map([*self.weights].index, blocks)]], paid],
            [
                sp.vstack([arrays.matrix[:, :count] for arrays in own]),
                None,
                sp.block_diag([arrays.matrix[:, count:] for arrays in own]),
            ],
        ]
        matrix = sp.csc_matrix(
            sp.bmat([[part if part is None else sp.coo_matrix(part) for part in row] for row in tables])
        )
        of_years = -np.array([*self._offsets, *(block.fixed_cost for block in blocks.values())]) / money
        row_high = np.concatenate([variables.sides, of_years, *(arrays.row_upper for arrays in own)])
        row_low = np.concatenate([np.full(len(variables.sides) + len(of_years), -np.inf), *(a.row_lower for a in own)])
        at_base = matrix[:, :count] @ base
        free = np.full(len(self._weights), np.inf)
        constant = variables.cost @ (base - variables.existing) / money
        program = LinearProgram(
            np.concatenate([variables.cost * step / money, self._weights, np.zeros(paid.shape[1]), [constant]]),
            sp.csc_matrix(
                sp.hstack([matrix[:, :count] @ sp.diags(step), matrix[:, count:], sp.csc_matrix((len(at_base), 1))])
            ),
            row_low - at_base,
            row_high - at_base,
            np.concatenate([(variables.low - base) / step, -free, *(a.column_lower[count:] for a in own), [1]]),
            np.concatenate([(variables.high - base) / step, free, *(a.column_upper[count:] for a in own), [1]]),
        )
        program.expect_search()
        program.limit_time(seconds)
        if (found := program.search(np.flatnonzero(variables.is_whole), _NODES, gap)) is None:
            return None
        return variables.rounded(self._within_bounds(base + step * found[0].columns[:count])), found[1] * money

    @property
    def _slopes(self) -> FloatArray:
        return np.array(self._cut_slopes)

    def nearest(self, origin: FloatArray, level: float, is_free: BoolArray) -> FloatArray | None:
        """Return the nearest variables whose cost by all cuts is at most `level`, or None if none are found."""
        variables = self.variables
        matrix, sides, at_origin = self._rows(origin)
        years = len(self._weights)
        each = np.eye(len(origin), len(origin) + years)[is_free]
        matrix = np.vstack([matrix, np.append(variables.cost, self._weights), each, -each])
        room = (variables.high - origin)[is_free], (origin - variables.low)[is_free]
        sides = np.concatenate([sides, [level - at_origin], *room])
        step = np.append(is_free / variables.money, 1 / (_OF_YEARS * self._weights))
        move = _shortest(matrix * step, sides, max(abs(level - at_origin), ROUNDING * abs(level), ROUNDING))
        return None if move is None else self._within_bounds(origin + (move * step)[: len(origin)])

    def _rows(self, origin: FloatArray) -> tuple[FloatArray, FloatArray, float]:
        """Return the rows matrix @ change <= sides for the variables and the years, and the cost without a change."""
        variables = self.variables
        slopes = self._slopes
        values = slopes @ origin + self._offsets
        of_years = np.full(len(self._weights), -np.inf)
        np.maximum.at(of_years, self._places, values)
        cuts = np.hstack([slopes, -np.eye(len(of_years))[self._places]])
        limits = np.hstack([variables.limits, np.zeros((len(variables.sides), len(of_years)))])
        sides = np.append(of_years[self._places] - values, variables.sides - variables.limits @ origin)
        at_origin = variables.cost @ (origin - variables.existing) + self._weights @ of_years
        return np.vstack([cuts, limits]), sides, float(at_origin)

    def _within_bounds(self, chosen: FloatArray) -> FloatArray:
        """Move a value onto its bound if only rounding keeps it away."""
        variables = self.variables
        noise = ROUNDING * (variables.money @ np.abs(chosen)) / variables.money
        chosen = np.where(chosen > variables.high - noise, variables.high, chosen)
        return np.where(chosen < variables.low + noise, variables.low, chosen)

    def _conflict(self) -> Exception:
        if names := ", ".join(self.variables.limit_names):
            problem = f"no sizes keep the limits on expansion ({names})"
            if self.variables.has_earlier_choices:
                return ConfigurationError(f"{problem} after what earlier periods have built; plan with `foresight`")
            return ConfigurationError(f"{problem}; widen one, or the bounds")
        return SolverError("the master program found no sizes; give the candidates narrower bounds")


def _with_view(arrays: ProgramArrays, view: View) -> ProgramArrays:
    """Return a block whose first columns are the variables, instead of the sizes and switches of its period."""
    cost, matrix, row_low, row_high, low, high = arrays
    own, count = view.matrix.shape
    fixed = matrix[:, :own] @ view.offset
    viewed = sp.csc_matrix(sp.hstack([matrix[:, :own] @ sp.csc_matrix(view.matrix), matrix[:, own:]]))
    cost, low, high = (np.append(np.zeros(count), values[own:]) for values in (cost, low, high))
    return ProgramArrays(cost, viewed, row_low - fixed, row_high - fixed, low, high)


def _shortest(matrix: FloatArray, sides: FloatArray, length: float) -> FloatArray | None:
    """Return the shortest x with matrix @ x <= sides, which should be of about this `length`, or None.

    This is the least distance programming of Lawson and Hanson (Solving Least Squares Problems, chapter 23).
    """
    table = -np.vstack([matrix.T, sides / length])[:, matrix.any(axis=1)]
    table /= np.linalg.norm(table, axis=0)
    wanted = np.eye(len(table))[-1]
    try:
        residual = table @ nnls(table, wanted, maxiter=50 * len(sides))[0] - wanted
    except RuntimeError:
        return None
    return -residual[:-1] / residual[-1] * length if residual[-1] < -1e-13 else None
