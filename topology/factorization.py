"""Factorizes a sparse susceptance matrix, as a solver that can be sent to another process."""

from __future__ import annotations

from collections.abc import Callable

import numpy as np
import scipy.sparse as sp
import scipy.sparse.linalg as spl

from topology.arrays import FloatArray
from topology.errors import GridError


class _Factorized:
    """A solver that can be sent to another process, which factorizes the matrix again."""

    def __init__(self, matrix: sp.csc_matrix, name: str, factors: spl.SuperLU[np.float64] | None) -> None:
        self._arguments = matrix, name
        self._factors = factors

    def __call__(self, right_hand_side: FloatArray) -> FloatArray:
        if self._factors is None:
            return np.zeros_like(right_hand_side)
        return np.asarray(self._factors.solve(right_hand_side))

    def __reduce__(self) -> tuple[object, ...]:
        return factorized, self._arguments

    def __deepcopy__(self, memo: object) -> _Factorized:
        return self


def factorized(matrix: sp.csc_matrix, name: str) -> Callable[[FloatArray], FloatArray]:
    """Return a solver for a symmetric sparse matrix. Raise GridError naming the network if the matrix is singular."""
    if matrix.shape[0] == 0:
        return _Factorized(matrix, name, None)
    try:
        factors = spl.splu(matrix, permc_spec="MMD_AT_PLUS_A", options={"SymmetricMode": True}, diag_pivot_thresh=0.01)
    except RuntimeError as error:
        raise GridError(
            name,
            "",
            "the susceptance matrix is singular (negative reactances cancel positive ones)",
            "correct the reactances of the parallel branches",
        ) from error
    return _Factorized(matrix, name, factors)
