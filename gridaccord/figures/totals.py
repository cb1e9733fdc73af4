"""Combines the figures of intervals, regions or the parts of a study."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from math import isnan, nan

import numpy as np

from gridaccord.figures.definitions import FIGURES
from topology.arrays import FloatArray


def totals_of(values: Mapping[str, FloatArray]) -> dict[str, float]:
    """Return the total of each figure over all its values. A sum is NaN if one of them is unknown."""
    totals = {}
    for name, cells in values.items():
        weight = FIGURES[name].weight if name in FIGURES else None
        # Adding zero turns -0.0 into 0.0.
        totals[name] = (_mean(cells, values[weight]) if weight else float(cells.sum())) + 0.0
    return totals


def _mean(values: FloatArray, weights: FloatArray) -> float:
    is_known = ~np.isnan(values + weights)
    if not is_known.any():
        return nan
    return float(np.average(values[is_known], weights=weights[is_known] if weights[is_known].any() else None))


def joined_totals(parts: Iterable[Mapping[str, float]]) -> dict[str, float]:
    """Return the totals of several periods together. A mean without any value is left out."""
    listed = list(parts)
    names = dict.fromkeys(name for totals in listed for name in totals)
    joined = totals_of({name: np.array([totals.get(name, nan) for totals in listed]) for name in names})
    return {name: total for name, total in joined.items() if not isnan(total)}
