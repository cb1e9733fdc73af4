"""A linear program with parabolas and integer columns, for references that share no code with the product.

A sum of columns is a list of terms `(column, factor)`.
"""

from dataclasses import dataclass
from math import inf

import clarabel
import numpy as np
from scipy import optimize, sparse

BASE_MW = 100
"""Parabolas count power in this unit, which keeps their cones well scaled."""
_TANGENTS_MW = range(-500, 501, 10)


def scaled(terms, factor):
    return [(column, factor * weight) for column, weight in terms]


@dataclass(frozen=True)
class Solution:
    cost: float
    values: np.ndarray
    duals: dict
    """For each equation, the cost of raising its right side by one."""

    def value_of(self, terms):
        return sum(factor * self.values[column] for column, factor in terms)


class ConvexProgram:
    def __init__(self):
        self.costs = []
        self.bounds = []
        self.is_integer = []
        self.rows = []
        self.parabolas = []

    def add_column(self, low=0, high=inf, cost=0, is_integer=False):
        self.costs.append(cost)
        self.bounds.append((low, high))
        self.is_integer.append(is_integer)
        return len(self.costs) - 1

    def add_row(self, terms, low=-inf, high=inf):
        self.rows.append((list(terms), low, high))
        return len(self.rows) - 1

    def add_square(self, power, cost=0):
        """Return a new column with: square >= (power / BASE_MW)^2."""
        square = self.add_column(cost=cost)
        self.parabolas.append((square, power))
        return square

    def add_cost(self, terms, price):
        for column, factor in terms:
            self.costs[column] += price * factor

    def add_to_row(self, row, column, factor):
        self.rows[row][0].append((column, factor))

    def solve(self):
        """Return the optimum with exact parabolas and without integrality, or None if there is no solution."""
        rows = self.rows + [([(column, 1)], low, high) for column, (low, high) in enumerate(self.bounds)]
        equations = [number for number, (_, low, high) in enumerate(rows) if low == high]
        # Clarabel demands that `side - terms` lies in a cone.
        sides = [(rows[number][0], rows[number][1]) for number in equations]
        sides += [(terms, high) for terms, low, high in rows if low < high < inf]
        sides += [(scaled(terms, -1), -low) for terms, low, high in rows if -inf < low < high]
        cones = [clarabel.ZeroConeT(len(equations)), clarabel.NonnegativeConeT(len(sides) - len(equations))]
        for square, power in self.parabolas:
            # y >= x^2 is the same as: y + 1 >= |(y - 1, 2 x)|
            sides += [([(square, -1)], 1), ([(square, -1)], -1), ([(power, -2 / BASE_MW)], 0)]
            cones.append(clarabel.SecondOrderConeT(3))
        settings = clarabel.DefaultSettings()
        settings.verbose = False
        settings.tol_gap_rel = 1e-9
        settings.tol_gap_abs = 1e-7
        size = len(self.costs)
        answer = clarabel.DefaultSolver(
            sparse.csc_matrix((size, size)),
            np.array(self.costs, float),
            self._matrix([terms for terms, _ in sides]),
            np.array([side for _, side in sides], float),
            cones,
            settings,
        ).solve()
        if str(answer.status) in ("PrimalInfeasible", "AlmostPrimalInfeasible"):
            return None
        assert str(answer.status) in ("Solved", "AlmostSolved"), f"the reference's solver ends as {answer.status}"
        duals = {row: -dual for row, dual in zip(equations, answer.z, strict=False)}
        return Solution(answer.obj_val, np.array(answer.x), duals)

    def search(self):
        """Return the columns of the mixed-integer optimum, or None. Tangents stand in for the parabolas."""
        rows = list(self.rows)
        for square, power in self.parabolas:
            low_mw, high_mw = self.bounds[power]
            for point in (point_mw / BASE_MW for point_mw in _TANGENTS_MW if low_mw <= point_mw <= high_mw):
                # y >= 2 x0 x - x0^2
                rows.append(([(square, 1), (power, -2 * point / BASE_MW)], -(point**2), inf))
        terms, lows, highs = zip(*rows, strict=True)
        answer = optimize.milp(
            self.costs,
            integrality=self.is_integer,
            bounds=optimize.Bounds(*zip(*self.bounds, strict=True)),
            constraints=optimize.LinearConstraint(self._matrix(terms), lows, highs),
            options={"mip_rel_gap": 1e-6},
        )
        is_infeasible = answer.status == 2
        assert answer.success or is_infeasible, f"the reference's search fails: {answer.message}"
        return answer.x

    def _matrix(self, sums):
        entries = [(row, column, factor) for row, terms in enumerate(sums) for column, factor in terms]
        rows, columns, factors = zip(*entries, strict=True)
        return sparse.csc_matrix((factors, (rows, columns)), shape=(len(sums), len(self.costs)), dtype=float)
