"""Array types of the numerical code, and exact sums by group."""

import numpy as np
import numpy.typing as npt

IntArray = npt.NDArray[np.int64]
FloatArray = npt.NDArray[np.float64]
BoolArray = npt.NDArray[np.bool_]
ComplexArray = npt.NDArray[np.complex128]


def sums_by(group: IntArray, values: IntArray, size: int) -> IntArray:
    """Return the exact sum of the values in each of `size` groups. `np.bincount` would add them as floats."""
    total = np.zeros(size, dtype=np.int64)
    np.add.at(total, group, values)
    return total


def to_whole(values: FloatArray) -> IntArray:
    """Return the nearest integers, with halves rounded to even."""
    return np.rint(values).astype(np.int64)
