"""Array types of the numerical code, rounding, exact sums by group, and the connected parts of a graph."""

import numpy as np
import numpy.typing as npt

IntArray = npt.NDArray[np.int64]
FloatArray = npt.NDArray[np.float64]
BoolArray = npt.NDArray[np.bool_]
ComplexArray = npt.NDArray[np.complex128]
NO_INTEGERS = np.zeros(0, dtype=np.int64)


def integers(values: object) -> IntArray:
    return np.array(list(values), dtype=np.int64)  # type: ignore[call-overload]


def sums_by(group: IntArray, values: IntArray, size: int) -> IntArray:
    """Return the exact sum of the values in each of `size` groups. `np.bincount` would add them as floats."""
    total = np.zeros(size, dtype=np.int64)
    np.add.at(total, group, values)
    return total


def to_whole(values: FloatArray) -> IntArray:
    """Return the nearest integers, with halves rounded to even."""
    return np.rint(values).astype(np.int64)


def factorized(values: IntArray) -> tuple[IntArray, IntArray]:
    """Return the distinct values in the order in which they first occur, and each entry's place among them."""
    distinct, first, place = np.unique(values, return_index=True, return_inverse=True)
    order = np.argsort(first)
    return distinct[order], np.argsort(order)[place].astype(np.int64)


def component_labels(from_bus: IntArray, to_bus: IntArray, bus_count: int) -> IntArray:
    """Return the connected component of each node.

    Components are numbered in the order of their first nodes.
    """
    import scipy.sparse as sp  # Imported lazily: the commands of operators start without SciPy.

    edges = sp.csr_matrix((np.ones(len(from_bus)), (from_bus, to_bus)), shape=(bus_count, bus_count))
    _, labels = sp.csgraph.connected_components(edges, directed=False)
    return factorized(labels.astype(np.int64))[1]
