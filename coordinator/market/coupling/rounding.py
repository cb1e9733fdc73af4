"""Rounds a solver's quantities to whole watts that balance in every component. Links can absorb the remainder."""

from __future__ import annotations

import numpy as np
import scipy.sparse as sp

from coordinator.market.clearing import rounded_balanced
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.coupling.round_problem import RoundProblem
from coordinator.market.errors import RoundingError, SolverError
from coordinator.market.flowgate_program import Optimum
from coordinator.market.linear_program import LinearProgram
from coordinator.market.offers import MICRO
from topology.arrays import FloatArray, IntArray

_NEGLIGIBLE_MICRO_PER_H = 10.0
_MOVES_W = 16
"""`cost_preserved` adjusts quantities by at most this many watts in total, to keep the gap small in large markets."""
_MISS_W = 2.5
"""The error that `cost_preserved` may cause in a balance or a flow."""


def rounded_with_links(
    public: PublicNetwork,
    quantity_w: FloatArray,
    width_w: IntArray,
    component: IntArray,
    links: tuple[IntArray, IntArray, IntArray],
    total_w: IntArray,
    slack_w: IntArray,
) -> tuple[IntArray, IntArray]:
    """Round offer steps and links to whole watts so that they inject `total_w` into each component.

    Partly accepted offer steps absorb the rounding error first. Other steps change only if the remaining error exceeds
    `slack_w`. If the offer steps cannot absorb the rounding error, the flow on a link is adjusted instead. Raises
    SolverError if no link can absorb the error either.

    `links` has three arrays: the flows from the solver, their lower limits, and their upper limits.
    """
    link_w, moved = links[0].copy(), set[int]()
    nothing = np.zeros_like(width_w)
    supply = np.bincount(component, weights=width_w, minlength=public.component_count).astype(np.float64)
    for _ in range(public.component_count + 1):
        target = total_w.copy()
        for end in public.link_ends:
            target[end.component] -= end.sign * link_w[end.link]
        try:
            return rounded_balanced(quantity_w, nothing, width_w, component, target, slack_w), link_w
        except RoundingError as error:
            _move_link(public, supply, error, (link_w, *links[1:]), moved)
    raise SolverError(
        "published steps and links cannot be rounded to whole watts so that they balance; publish more steps"
    )


def _move_link(
    public: PublicNetwork,
    supply_w: FloatArray,
    error: RoundingError,
    links: tuple[IntArray, IntArray, IntArray],
    moved: set[int],
) -> None:
    """Change the flow of one link by the watts that the offer steps of a component cannot provide.

    Links in `moved` are skipped. The function prefers the link to the component with the most published supply.
    """
    link_w, link_min_w, link_max_w = links
    other = {(end.link, -end.sign): end.component for end in public.link_ends}
    ends = [end for end in public.link_ends if end.component == error.group and end.link not in moved]
    for end in sorted(ends, key=lambda end: -supply_w[other[end.link, end.sign]]):
        carried = int(link_w[end.link]) + end.sign * error.missing_w
        if link_min_w[end.link] <= carried <= link_max_w[end.link]:
            link_w[end.link] = carried
            moved.add(end.link)
            return
    raise SolverError(f"{error}; publish more steps") from error


def cost_preserved(problem: RoundProblem, optimum: Optimum, rounded_w: IntArray) -> IntArray:
    """Adjust partly accepted offer steps and link flows by a few watts to bring the cost closer to the optimum.

    Converters deliver fractions of a watt, so whole watts cannot exactly balance a component with converters. If each
    quantity is rounded separately, the costs of the rounding errors add up. A small integer program finds adjustments
    that make these costs cancel out. If no better schedule is found, the function returns `rounded_w` unchanged.

    The adjustments may leave a component with converters out of balance by up to `_MISS_W`. An imbalance that was
    already larger may remain, but cannot grow. All other components stay balanced.
    """
    program, error_w = problem.program, rounded_w - optimum.quantity_w
    balance, price = program.balance, program.price_micro_per_mwh / MICRO
    excess = price @ error_w + optimum.energy_price @ problem.rest_w / MICRO
    marginal = (program.lower_w < rounded_w) & (rounded_w < program.upper_w)
    free = np.flatnonzero(marginal | ((np.arange(balance.columns) >= problem.step_count) & (rounded_w != 0)))
    if abs(excess) <= _NEGLIGIBLE_MICRO_PER_H or not free.size:
        return rounded_w
    factors = problem.displaced.site_factors
    of_free = factors.part(np.arange(len(factors.line)), factors.site[free])
    rows = np.vstack([balance.matrix_with_slacks()[:, free].toarray(), of_free])
    missed_w = np.append(balance.sums(error_w), program.factors @ error_w)
    allowed_w = np.maximum(np.abs(missed_w), _MISS_W)
    # Validators round each converter output to whole watts, which adds up to 0.5 W of error per output.
    # The imbalance that they see is thus an integer, and they reject it if it reaches rounding_w + 1.
    # To stay below that, we require: true imbalance + 0.5 * outputs <= rounding_w + 0.9.
    outputs = np.bincount(balance.row, balance.coefficient % 1 != 0, balance.components)
    allowed_w[: balance.components] = np.minimum(
        allowed_w[: balance.components], balance.rounding_w + 0.9 - outputs / 2
    )
    # The columns are moves up, moves down, and a bound on the difference in cost. The last row adds up all moves.
    rows = np.vstack([rows, price[free], -price[free]])
    bound = np.append(np.zeros_like(missed_w), [1, 1])[:, None]
    effort = np.where(marginal[free], 1.0, _NEGLIGIBLE_MICRO_PER_H / 2)
    room_w = np.append((program.upper_w - rounded_w)[free], (rounded_w - program.lower_w)[free])
    moves = LinearProgram(
        cost=np.concatenate([effort, effort, [1.0]]),
        matrix=sp.csc_matrix(np.vstack([np.hstack([rows, -rows, bound]), np.append(np.ones_like(room_w), 0)])),
        row_lower=np.append(-allowed_w - missed_w, [-excess, excess, 0]),
        row_upper=np.append(allowed_w - missed_w, [np.inf, np.inf, _MOVES_W]),
        column_lower=np.append(np.zeros_like(room_w), _NEGLIGIBLE_MICRO_PER_H),
        column_upper=np.append(np.minimum(room_w, _MOVES_W), abs(excess)),
    ).search_whole(len(room_w))
    moved_w = rounded_w.copy()
    moved_w[free] += 0 if moves is None else moves[: free.size] - moves[free.size :]
    return moved_w
