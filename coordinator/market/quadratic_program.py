"""A thin wrapper around the solver Clarabel, for linear programs in which some columns also have a quadratic cost.

An interior-point method ends near the bounds, but never on them. So its result serves only as a guide: the caller then
solves a linear program in a small box around it, which gives the exact dispatch and the prices.
"""

from __future__ import annotations

from contextlib import suppress
from typing import NamedTuple

import numpy as np
import scipy.sparse as sp

from coordinator.market.errors import InfeasibleError, SolverError
from coordinator.market.flowgate_program import POWER_UNIT_W
from coordinator.market.linear_program import LinearProgram, ProgramArrays, Solution
from topology.arrays import FloatArray, IntArray
from topology.units import UNLIMITED_W

BOXES_W = tuple(4.0 * 8**power for power in range(9))
"""The half-widths of the boxes to try, from the smallest. A larger box holds the optimum if the guide is poorer."""
LEAST_SIZE_W = 1000
_TOLERANCE = 1e-11
_CAUTIOUS_STEP_SHARE = 0.9
_LEAST_GAIN_PER_MWH = 2e-4
_BLUR_PER_MWH = 4e-6
"""An interior point misses the marginal cost of a column by up to this much, times the size over its range."""
_MOST_BLUR_PER_MWH = 0.05
"""Even the smallest store follows a larger difference in price."""
_RELATIVE_ERROR = 2.0**-21
_MOST_HASTY_STEPS = 50
_STALLED_TOLERANCE = 1e-8
"""A hasty attempt that stalls is good enough if its residuals and its gap are below this."""


class _Attempt(NamedTuple):
    step_share: float
    most_steps: int
    refines_steps: bool
    equilibrates: bool = True


def quadratic_optimum(
    arrays: ProgramArrays,
    hessian: sp.csc_matrix,
    size_w: float,
    unit_w: float = POWER_UNIT_W,
    *,
    is_hasty: bool = False,
    equilibrates: bool = True,
) -> tuple[FloatArray, FloatArray]:
    """Return the columns that minimize cost @ x + x @ hessian @ x / 2, and the duals of the rows. Raises SolverError.

    `hessian` has only the upper triangle. Columns are in `unit_w`. The solver works in the unit `size_w`, which
    is a typical power. So a feeder is as accurate as a continent.

    If it `is_hasty`, the solver first tries without refining each step, which takes half the time. It must reach the
    same tolerance. The last digits differ, so the hub does without.

    Unless it `equilibrates`, a hasty attempt does not scale the program. Scaling divides all costs by the largest
    penalty, and the solver's regularization then swamps a small curvature.
    """
    import clarabel  # It loads LAPACK, which only markets with losses need.

    size = size_w / unit_w
    rows, columns = arrays.matrix.shape
    entries = arrays.matrix.tocoo()
    # The bounds of columns become further rows.
    row = np.append(entries.row, rows + np.arange(columns))
    column = np.append(entries.col, np.arange(columns))
    value = np.append(entries.data, np.ones(columns))
    bounds = np.hstack([[arrays.row_lower, arrays.row_upper], [arrays.column_lower, arrays.column_upper]])
    lower, upper = np.where(np.abs(bounds) * unit_w < UNLIMITED_W / 2, bounds / size, np.copysign(np.inf, bounds))
    # Clarabel takes equations first, and then only upper bounds. A lower bound changes its sign.
    is_equal = lower == upper
    is_kept = np.concatenate([is_equal, ~is_equal & np.isfinite(upper), ~is_equal & np.isfinite(lower)])
    copies = np.concatenate([row, row + len(lower), row + 2 * len(lower)])
    has_entry = is_kept[copies]
    places = (np.cumsum(is_kept) - 1)[copies[has_entry]], np.tile(column, 3)[has_entry]
    matrix = sp.csc_matrix((np.concatenate([value, value, -value])[has_entry], places), (int(is_kept.sum()), columns))
    equations = int(is_equal.sum())
    cones = [clarabel.ZeroConeT(equations), clarabel.NonnegativeConeT(matrix.shape[0] - equations)]
    settings = clarabel.DefaultSettings()
    settings.verbose = False
    settings.direct_solve_method = "qdldl"
    settings.tol_gap_abs = settings.tol_gap_rel = settings.tol_feas = _TOLERANCE
    limits = np.concatenate([upper, upper, -lower])[is_kept]
    usual = _Attempt(settings.max_step_fraction, settings.max_iter, refines_steps=True)
    hasty = usual._replace(most_steps=min(usual.most_steps, _MOST_HASTY_STEPS), refines_steps=False)
    hasty = hasty._replace(equilibrates=equilibrates)
    # Its longest steps can make the solver circle near the bounds. Shorter ones then converge.
    for attempt in (*[hasty] * is_hasty, usual, usual._replace(step_share=_CAUTIOUS_STEP_SHARE)):
        settings.max_step_fraction, settings.max_iter, settings.iterative_refinement_enable = attempt[:3]
        settings.equilibrate_enable = attempt.equilibrates
        solution = clarabel.DefaultSolver(hessian * size, arrays.cost, matrix, limits, cones, settings).solve()
        optimum = np.array(solution.x) * size
        # An almost solved program is within 1e-4 of its optimum, which is enough for a guide.
        gap = abs(solution.obj_val - solution.obj_val_dual) / max(abs(solution.obj_val), 1)
        is_exact = not attempt.equilibrates and max(solution.r_prim, solution.r_dual, gap) < _STALLED_TOLERANCE
        is_near = solution.status == clarabel.SolverStatus.AlmostSolved and (attempt.refines_steps or is_exact)
        if (is_near or solution.status == clarabel.SolverStatus.Solved) and np.isfinite(optimum).all():
            break
    else:
        problem = f"Clarabel has found no optimum with losses or quadratic costs (status {solution.status})"
        raise SolverError(f"{problem}; check the resistances of the lines and the costs of the units")
    duals = np.zeros(len(is_kept))
    duals[is_kept] = solution.z
    of_equal, of_upper, of_lower = duals.reshape(3, -1)[:, :rows]
    return optimum, of_lower - of_upper - of_equal


def exact_optimum(
    program: LinearProgram,
    arrays: ProgramArrays,
    guide: FloatArray,
    columns: IntArray,
    unit_w: float = POWER_UNIT_W,
    size_w: float = 0.0,
) -> Solution:
    """Return an optimum of a linear program whose `columns` are near a guide. `arrays` are the program's.

    The costs must be the marginal ones at the guide. No column could then gain much outside its box.
    The program's costs lose these last gains, so that the result is exactly optimal for the price rule.

    A guide of the `size_w` of a country blurs the marginal cost of a house. So the narrower a column is against that
    size, the more it may lose per MWh, and its box grows only if it has to. Otherwise it would jump to a bound in each
    pass. Raises SolverError.
    """
    lower, upper = arrays.column_lower, arrays.column_upper
    boxed = columns[np.isfinite(lower[columns]) & np.isfinite(upper[columns])]
    centre = np.clip(guide, lower, upper)[boxed]
    blur_per_mwh = _BLUR_PER_MWH * size_w / ((upper - lower)[boxed] * unit_w).clip(LEAST_SIZE_W)
    blur_per_mwh = blur_per_mwh.clip(max=_MOST_BLUR_PER_MWH)
    is_narrow = blur_per_mwh > _LEAST_GAIN_PER_MWH
    half_width_w = np.zeros(len(boxed))
    grows = np.ones(len(boxed), dtype=np.bool_)
    try:
        for box_w in BOXES_W:
            half_width_w[grows] = box_w
            grows[:] = True
            least = np.maximum(lower[boxed], centre - half_width_w / unit_w)
            most = np.minimum(upper[boxed], centre + half_width_w / unit_w)
            program.set_column_bounds(boxed, least, most)
            with suppress(InfeasibleError):
                optimum = program.solve()
                reduced = (arrays.cost - optimum.duals @ arrays.matrix)[boxed]
                is_held = np.where(reduced > 0, least > lower[boxed], most < upper[boxed])
                allowed = _LEAST_GAIN_PER_MWH + _RELATIVE_ERROR * np.abs(optimum.duals).max(initial=0)
                is_cramped = is_held & (np.abs(reduced) > np.maximum(allowed, blur_per_mwh))
                if not is_cramped.any():
                    program.set_costs(boxed[is_held], arrays.cost[boxed[is_held]] - reduced[is_held])
                    return optimum
                grows = is_cramped | ~is_narrow
    finally:
        program.set_column_bounds(boxed, lower[boxed], upper[boxed])
    return program.solve()


def with_deviations(arrays: ProgramArrays, rows: sp.csr_matrix | sp.coo_matrix, centre: FloatArray) -> ProgramArrays:
    """Append a free column for each of these rows, which equals `rows @ x - centre`."""
    count = len(centre)
    height, width = arrays.matrix.shape
    old = arrays.matrix.tocoo()
    new = rows.tocoo()
    added = np.arange(count)
    row = np.concatenate([old.row, height + new.row, height + added])
    column = np.concatenate([old.col, new.col, width + added])
    value = np.concatenate([old.data, new.data, -np.ones(count)])
    return ProgramArrays(
        cost=np.append(arrays.cost, np.zeros(count)),
        matrix=sp.csc_matrix((value, (row, column)), (height + count, width + count)),
        row_lower=np.append(arrays.row_lower, centre),
        row_upper=np.append(arrays.row_upper, centre),
        column_lower=np.append(arrays.column_lower, np.full(count, -np.inf)),
        column_upper=np.append(arrays.column_upper, np.full(count, np.inf)),
    )
