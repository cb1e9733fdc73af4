"""The watts that rounding leaves over at a link with a minimum flow.

Demand can be shed and a fixed injection can be curtailed, but a link must keep its minimum. Loads are rounded to whole
watts, and an efficiency to 24 bits, so an island may be unable to take exactly that flow. The components at the ends of
such a link may then miss their balance by a leftover. Solvers allow one only if the market has no solution without it.
"""

from __future__ import annotations

import numpy as np

from coordinator.market.component_balance import ComponentBalance
from coordinator.market.errors import InfeasibleError
from coordinator.market.last_mw import MOST_GRAIN_W
from coordinator.market.linear_program import LinearProgram
from coordinator.market.offers import MarketRules
from topology.arrays import FloatArray, IntArray, sums_by
from topology.units import RATIO_BITS, W_PER_MW

_Watts = FloatArray | IntArray
LEFTOVER_BITS = RATIO_BITS - 2
"""An efficiency is off by up to 2**-25. A leftover of flow / 2**22 makes up for that at any efficiency from 1/8 on."""


def most_leftover_w(rules: MarketRules, balance: ComponentBalance, lower_w: _Watts, upper_w: _Watts) -> IntArray:
    """Return the largest leftover of each component, given the bounds of all steps and links."""
    if not rules.allows_leftovers:
        return np.zeros(balance.components, dtype=np.int64)
    # Only the bounds of a link can exclude zero.
    least_flow_w = np.maximum(0, np.maximum(lower_w, -upper_w)).astype(np.int64)
    forced_w = sums_by(balance.row, least_flow_w[balance.column], balance.components)
    return np.where(forced_w > 0, np.maximum(MOST_GRAIN_W, forced_w >> LEFTOVER_BITS), 0)


def least_leftover_w(
    rules: MarketRules, balance: ComponentBalance, base_w: _Watts, lower_w: _Watts, upper_w: _Watts
) -> FloatArray:
    """Return the least surplus in each component that lets all balance. It is zero if no allowed leftovers do.

    `base_w` is the fixed injection. Lines do not matter here, because a market may overload them.
    """
    most_w = np.tile(most_leftover_w(rules, balance, lower_w, upper_w), 2)
    if not most_w.any():
        return np.zeros(balance.components)
    program = LinearProgram(
        cost=np.append(np.zeros(balance.columns), np.ones(len(most_w))),
        matrix=balance.matrix_with_slacks(),
        row_lower=-base_w / W_PER_MW,
        row_upper=-base_w / W_PER_MW,
        column_lower=np.append(lower_w, np.zeros_like(most_w)).astype(np.float64) / W_PER_MW,
        column_upper=np.append(upper_w, most_w).astype(np.float64) / W_PER_MW,
    )
    try:
        added_mw, absorbed_mw = program.solve().columns[balance.columns :].reshape(2, -1)
    except InfeasibleError:
        return np.zeros(balance.components)
    return np.asarray((absorbed_mw - added_mw) * W_PER_MW)
