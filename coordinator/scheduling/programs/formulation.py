"""The variables and constraints of a program, in MW and MWh. A rule adds them one by one, or as arrays."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

import numpy as np
import scipy.sparse as sp

from topology.arrays import BoolArray, FloatArray, IntArray

Terms = list[tuple[int, float]]
"""A linear expression: pairs of a column and its coefficient."""
Entries = tuple[IntArray, IntArray, FloatArray | float]
"""Rows, columns and coefficients, which are broadcast to one shape."""


def times(factor: float, terms: Iterable[tuple[int, float]]) -> Terms:
    return [(column, factor * value) for column, value in terms]


def widened(matrix: sp.csr_matrix, columns: int) -> sp.csr_matrix:
    """Return a matrix with further columns of zeros."""
    return sp.csr_matrix((matrix.data, matrix.indices, matrix.indptr), (matrix.shape[0], columns))


class Variables(NamedTuple):
    cost: FloatArray
    low: FloatArray
    high: FloatArray


class Constraints(NamedTuple):
    """Rows with their positions in a program. `sides` has the lower and the upper limit of each."""

    positions: IntArray
    matrix: sp.csr_matrix
    sides: FloatArray
    is_lazy: BoolArray

    def only(self, chosen: BoolArray) -> Constraints:
        return Constraints(self.positions[chosen], self.matrix[chosen], self.sides[chosen], self.is_lazy[chosen])


class Formulation:
    """Minimizes a linear cost. A solver may leave out a lazy row until a solution breaks it."""

    def __init__(self) -> None:
        self.column_count = 0
        self.row_count = 0
        self._variables = np.zeros((3, 0))
        self._blocks: list[Constraints] = []
        self._new_columns: list[tuple[float, float, float]] = []
        self._new_rows: list[tuple[float, float, bool, int]] = []
        self._indices: list[int] = []
        self._values: list[float] = []

    def column(self, low: float, high: float, cost: float = 0.0) -> int:
        """Add a variable, and return its position."""
        self._new_columns.append((cost, low, high))
        self.column_count += 1
        return self.column_count - 1

    def columns(self, low: FloatArray | float, high: FloatArray | float, cost: FloatArray | float = 0.0) -> IntArray:
        """Add a variable for each entry, and return their positions in the same shape."""
        added = np.array(np.broadcast_arrays(cost, low, high), dtype=np.float64)
        self._variables = np.hstack([self.variables, added.reshape(3, -1)])
        self.column_count += added[0].size
        return np.arange(self.column_count - added[0].size, self.column_count).reshape(added[0].shape)

    def add_cost(self, column: int, cost: float) -> None:
        """Raise the cost of a variable that no solver has yet."""
        if (place := column - self._variables.shape[1]) < 0:
            self._variables[0, column] += cost
        else:
            self._new_columns[place] = (self._new_columns[place][0] + cost, *self._new_columns[place][1:])

    @property
    def variables(self) -> Variables:
        """The costs and bounds. They may be changed in place until a solver gets them."""
        if self._new_columns:
            self._variables = np.hstack([self._variables, np.array(self._new_columns).T.copy()])
            self._new_columns.clear()
        return Variables(*self._variables)

    def row(self, terms: Terms, low: float = -np.inf, high: float = np.inf, *, is_lazy: bool = False) -> int:
        """Add a constraint, and return its position. A column may appear several times."""
        self._new_rows.append((low, high, is_lazy, len(self._indices)))
        for column, value in terms:
            self._indices.append(column)
            self._values.append(value)
        self.row_count += 1
        return self.row_count - 1

    def rows(self, entries: Sequence[Entries], low: FloatArray | float, high: FloatArray | float) -> IntArray:
        """Add a constraint for each pair of limits, and return their positions in the same shape."""
        low, high = np.broadcast_arrays(low, high)
        positions = self.row_count + np.arange(low.size)
        sides = np.column_stack([low.ravel(), high.ravel()])
        self.blocks.append(Constraints(positions, self.matrix(low.size, entries), sides, np.zeros(low.size, np.bool_)))
        self.row_count += low.size
        return positions.reshape(low.shape)

    def matrix(self, rows: int, entries: Sequence[Entries]) -> sp.csr_matrix:
        """Return a matrix on all columns so far."""
        flat = ([part.ravel() for part in np.broadcast_arrays(*parts)] for parts in entries)
        row, column, value = map(np.concatenate, zip(*flat, strict=True))
        return sp.csr_matrix((value, (row, column)), (rows, self.column_count))

    @property
    def blocks(self) -> list[Constraints]:
        """All constraints, in the order of their positions."""
        if count := len(self._new_rows):
            table = np.array(self._new_rows, dtype=np.float64)
            starts = np.append(table[:, 3].astype(np.int64), len(self._indices))
            matrix = sp.csr_matrix((self._values, self._indices, starts), (count, self.column_count), dtype=np.float64)
            matrix.sum_duplicates()
            positions = np.arange(self.row_count - count, self.row_count)
            self._blocks.append(Constraints(positions, matrix, table[:, :2], table[:, 2] > 0))
            for pending in (self._new_rows, self._indices, self._values):
                pending.clear()
        return self._blocks

    def all_rows(self) -> tuple[sp.csr_matrix, FloatArray]:
        """Return the matrix of all constraints, and their lower and upper limits in two lines."""
        matrix = sp.vstack([widened(rows.matrix, self.column_count) for rows in self.blocks], format="csr")
        return sp.csr_matrix(matrix), np.vstack([rows.sides for rows in self.blocks]).T
