"""A primal active-set method for a small, dense and convex quadratic program whose optimum is nearly known.

An interior-point method needs a dozen factorizations of the whole program, however good the start is. This method
needs one for each column that reaches or leaves a bound, and only of the columns between their bounds.

It minimizes cost @ x + x @ hessian @ x / 2 + _LEAST_CURVATURE * |x|**2 / 2 + |matrix @ x|**2 / (2 * _SOFTNESS) within
the bounds. That is strictly convex, so ties and repeated rows need no rules, and the start may break the rows.
"""

from __future__ import annotations

import numpy as np
from scipy.linalg.lapack import dgesv

from coordinator.market.errors import SolverError
from topology.arrays import FloatArray

_LEAST_CURVATURE = 1e-8
"""Among equal optima, this chooses the one nearest to 0. It changes a price by so much for a move of 1."""
_SOFTNESS = 1e-14
"""A row misses its value by so much for a dual of 1."""
_AT_BOUND = 1e-13
_LEAST_GAIN = 1e-7
_RELATIVE_ERROR = 1e-13
_MOST_STEPS_PER_COLUMN = 20


def dense_optimum(
    cost: FloatArray, hessian: FloatArray, matrix: FloatArray, bounds: FloatArray, start: FloatArray
) -> tuple[FloatArray, FloatArray]:
    """Return the optimal columns with `matrix @ x = 0`, and the duals of the rows. Raises SolverError.

    `hessian` covers the first columns. `bounds` has the lower and the upper ones. A large move should be about 1.
    """
    rows, count = matrix.shape
    if not count:
        return start, np.zeros(rows)
    lower, upper = bounds
    # The optimality conditions, in the columns and minus the duals: system @ point + offset = 0.
    system = np.diag(np.repeat([_LEAST_CURVATURE, -_SOFTNESS], [count, rows]))
    system[: len(hessian), : len(hessian)] += hessian
    system[count:, :count] = matrix
    system[:count, count:] = matrix.T
    offset = np.append(cost, np.zeros(rows))
    point = np.append(start.clip(lower, upper), np.zeros(rows))
    columns = point[:count]
    minus_duals = point[count:]
    is_free = np.append(np.minimum(columns - lower, upper - columns) > _AT_BOUND, np.ones(rows, dtype=np.bool_))
    for _step in range(_MOST_STEPS_PER_COLUMN * count):
        unknown = is_free.nonzero()[0]
        free = unknown[: len(unknown) - rows]
        equations = system.take(unknown, axis=0)
        minus_duals[:] = 0
        *_, solved, is_singular = dgesv(equations.take(unknown, axis=1), -offset[unknown] - equations @ point)
        if is_singular:
            break
        move = solved[: len(free)]
        ahead = np.where(move > 0, upper[free], lower[free])
        room = ahead - columns[free]
        if (blocked := (np.abs(move) > np.abs(room)).nonzero()[0]).size:
            first = blocked[(room[blocked] / move[blocked]).argmin()]
            columns[free] += move * (room[first] / move[first])
            columns[free[first]] = ahead[first]
            is_free[free[first]] = False
            continue
        point[unknown] += solved
        margin = cost + system[:count] @ point
        gain = np.abs(margin) * (np.where(margin < 0, upper - columns, columns - lower) > _AT_BOUND)
        gain[free] = 0
        if gain.max(initial=0) <= _LEAST_GAIN + _RELATIVE_ERROR * np.abs(minus_duals).max(initial=0):
            return columns, -minus_duals
        is_free[gain.argmax()] = True
    raise SolverError("no optimum with losses was found; check the resistances of the lines and the costs of the units")
