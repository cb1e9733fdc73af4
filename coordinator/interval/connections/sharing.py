"""Shares the room of linear bounds. Each bound divides its room among those who would use it, by their weights.

Whoever needs less than its part leaves the rest to the others. Everyone gets the least of what the bounds allow it.
For a single bound, this is proportional fairness (Kelly, "Charging and rate control for elastic traffic", 1997).

Slopes, rooms and powers are whole numbers in floats. Sums are taken in a fixed order, so all machines agree.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

import numpy as np

from topology.arrays import FloatArray

_ROUNDS = 3
"""How often the room is offered again that somebody could not use, because another bound held it back."""
_FULL = 2**-10
"""A bound is full if only this share of its room is left. The rest comes from rounding."""


class Claim(NamedTuple):
    """Each user wants to reach `wanted_w`. Weights are positive."""

    wanted_w: FloatArray
    weight: FloatArray


def shared(slope: FloatArray, room: FloatArray, first_w: FloatArray, claims: Iterable[Claim]) -> FloatArray:
    """Serve the claims one after another, and return the power of each user.

    Each has `first_w` in any case. Beyond that, 1 W of user j takes `slope[i, j] >= 0` of the `room` of bound i.
    """
    given_w, left = first_w, room
    for claim in claims:
        for _ in range(_ROUNDS):
            is_stopped = (slope[left <= _FULL * room] > 0).any(axis=0)
            more_w = _parts(slope, left, np.maximum(claim.wanted_w - given_w, 0) * ~is_stopped, claim.weight)
            if not more_w.any():
                break
            given_w, left = given_w + more_w, left - (slope * more_w).cumsum(axis=1)[:, -1]
    return given_w


def _parts(slope: FloatArray, room: FloatArray, wanted_w: FloatArray, weight: FloatArray) -> FloatArray:
    is_short = (slope * wanted_w).cumsum(axis=1)[:, -1] > np.maximum(room, 0)
    slope, room = slope[is_short], room[is_short]
    order = np.argsort(slope * wanted_w / weight, axis=1, kind="stable")
    needed = np.take_along_axis(slope * wanted_w, order, axis=1)
    # If the first k users get all that they need, the others share the rest. The best k gives the highest level.
    served = np.pad(needed.cumsum(axis=1)[:, :-1], ((0, 0), (1, 0)))
    level = ((room[:, None] - served) / weight[order][:, ::-1].cumsum(axis=1)[:, ::-1]).max(axis=1)
    allowed_w = np.divide(level[:, None] * weight, slope, out=np.full(slope.shape, np.inf), where=slope > 0)
    return np.asarray(np.minimum(wanted_w, np.floor(allowed_w.min(axis=0, initial=np.inf))))
