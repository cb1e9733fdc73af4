"""Divides a community's exports among its members, in whole watt-hours.

In each step, the members buy exactly what other members sell. Nobody buys more than it imports, or sells more than it
exports. Each member's fractions of a Wh are carried into later steps, so that rounding does not add up over a month.
"""

from __future__ import annotations

import numpy as np

from coordinator.extensions.contracts.terms import PPM
from topology.arrays import IntArray


def share(imports_wh: IntArray, exports_wh: IntArray, shares_ppm: IntArray | None = None) -> tuple[IntArray, IntArray]:
    """Return what the members buy from and sell to their community. All arrays are indexed by step and member.

    Without `shares_ppm`, the exports cover the imports as far as they reach, in proportion on both sides.
    """
    bought_wh, sold_wh = np.zeros_like(imports_wh), np.zeros_like(exports_wh)
    buyers_due, sellers_due = np.zeros((2, imports_wh.shape[1]), np.int64)
    carried = 0
    for step in np.flatnonzero(imports_wh.any(axis=1) & exports_wh.any(axis=1)).tolist():
        taken_wh, given_wh = imports_wh[step], exports_wh[step]
        total, bought, sold = (
            _by_use(taken_wh, given_wh) if shares_ppm is None else _by_shares(taken_wh, given_wh, shares_ppm[step])
        )
        total_wh, carried = divmod(total + carried, PPM)
        bought_wh[step] = _rounded(bought, total_wh, taken_wh, buyers_due)
        sold_wh[step] = _rounded(sold, total_wh, given_wh, sellers_due)
    return bought_wh, sold_wh


def _by_use(taken_wh: IntArray, given_wh: IntArray) -> tuple[int, IntArray, IntArray]:
    """Return the shared energy of a step, and what each member buys and sells, all in millionths of a Wh."""
    all_taken_wh, all_given_wh = int(taken_wh.sum()), int(given_wh.sum())
    total = min(all_taken_wh, all_given_wh) * PPM
    return total, taken_wh * (total // all_taken_wh), given_wh * (total // all_given_wh)


def _by_shares(taken_wh: IntArray, given_wh: IntArray, shares_ppm: IntArray) -> tuple[int, IntArray, IntArray]:
    """Return the same as `_by_use`. Each member is offered its share of the other members' exports.

    What it does not use returns to the exporters, in proportion to their exports. Shares beyond 100 % are scaled down.
    """
    shares_ppm, all_given_wh = shares_ppm * PPM // max(PPM, int(shares_ppm.sum())), int(given_wh.sum())
    offered = shares_ppm * (all_given_wh - given_wh)
    bought = np.minimum(offered, taken_wh * PPM)
    total = int(bought.sum())
    unused_ppm = -((total - int(offered.sum())) // all_given_wh)
    sold_ppm = np.maximum(shares_ppm.sum() - shares_ppm - unused_ppm, 0)
    # An exporter with a large share of its own has offered less than returns to it. It sells nothing, and others less.
    scale_ppm = min(PPM, total * PPM // max(1, int((given_wh * sold_ppm).sum())))
    return total, bought, given_wh * (sold_ppm * scale_ppm // PPM)


def _rounded(exact: IntArray, total_wh: int, limits_wh: IntArray, due: IntArray) -> IntArray:
    """Round millionths of a Wh to whole Wh with this total. Those who are `due` the most are rounded up.

    `due` is what each member has lost by rounding so far. This function updates it.
    """
    whole_wh, fractions = np.divmod(exact, PPM)
    due += fractions
    while (left_wh := total_wh - int(whole_wh.sum())) > 0:
        has_room = whole_wh < limits_wh
        takers = has_room & (exact > 0)
        places = np.flatnonzero(takers if takers.any() else has_room)
        chosen = places[np.argsort(-due[places], kind="stable")[:left_wh]]
        whole_wh[chosen] += 1
        due[chosen] -= PPM
    found: IntArray = whole_wh
    return found
