"""Moves the reference of the parts of LMPs from the first bus of each AC island to its load."""

from __future__ import annotations

import numpy as np

from topology.arrays import FloatArray, IntArray


def seen_from_load(
    lmp: FloatArray, energy: FloatArray, added: FloatArray, island: IntArray, demand: FloatArray
) -> tuple[FloatArray, FloatArray]:
    """Return the part `energy` and the `added` parts of each bus, with the demand of its island as the reference.

    `added` has a row for losses and one for voltages. Weighted by demand, each part except `energy` then has the mean
    0. An island without demand keeps its parts.
    """
    total = np.bincount(island, demand)[island]
    share = demand / np.where(total > 0, total, 1)
    means = np.array([np.bincount(island, share * values)[island] for values in (lmp, *added)])
    return np.where(total > 0, means[0], energy), added - means[1:]
