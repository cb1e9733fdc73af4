"""Rounds a solver's quantities to whole watts that balance in every component. Links can absorb the remainder."""

from __future__ import annotations

import numpy as np

from coordinator.market.clearing import rounded_balanced
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.coupling.round_problem import RoundProblem
from coordinator.market.errors import RoundingError, SolverError
from coordinator.market.flowgate_program import Optimum
from topology.arrays import FloatArray, IntArray

_NEGLIGIBLE = 10**7
"""The cost of 1 W at 10 per MWh, in W * micro-units per MWh."""
_MOVABLE_MAX = 24
_SLACKS_W = (1, 1, 2, 2)
"""The imbalance that each pass of `cost_preserved` may cause."""


def rounded_with_links(
    public: PublicNetwork,
    quantity_w: FloatArray,
    width_w: IntArray,
    component: IntArray,
    links: tuple[IntArray, IntArray, IntArray],
    total_w: IntArray,
    slack_w: IntArray,
) -> tuple[IntArray, IntArray]:
    """Round steps and links to whole watts so that they inject `total_w` into each component.

    A fully accepted or rejected step is changed only if the sum would otherwise miss `total_w` by more than `slack_w`.
    `links` has the flows from the solver, then their lower and upper limits. If steps have no room for the watts that
    are left after rounding, a link takes them. Raises SolverError if no link can.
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
    """Change the flow of one link by the watts that the steps of a component cannot provide.

    Links in `moved` are skipped. The link whose other end has the most published supply is tried first.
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


def cost_preserved(whole: RoundProblem, optimum: Optimum, rounded_w: IntArray) -> IntArray:
    """Round some steps and links the other way, so that the schedule costs as much as the optimum.

    Converters deliver fractions of a watt, so whole watts cannot balance their components exactly. Independent rounding
    lets the costs of these errors add up. Here they cancel. A component with a converter can miss its balance by 2 W
    for this, but never by more than its `rounding_w`. All others stay balanced.
    """
    problem, rest_value = whole.displaced, optimum.energy_price @ whole.rest_w
    balance, price, quantity_w = problem.balance, problem.price_micro_per_mwh.astype(np.float64), rounded_w
    near = np.unique(balance.column[balance.rounding_w[balance.row] > 0])
    for slack_w in _SLACKS_W:
        excess = price @ (quantity_w - optimum.quantity_w) + rest_value
        movable = near[((problem.lower_w < quantity_w) & (quantity_w < problem.upper_w))[near]][:_MOVABLE_MAX]
        if abs(excess) <= _NEGLIGIBLE or not movable.size:
            break
        up = (movable[:, None] == np.arange(balance.columns)).astype(np.int64)
        moves = np.vstack([np.zeros_like(quantity_w), up, -up])
        missed_w = problem.base_w + np.array([balance.exact_sums(quantity_w + move) for move in moves])
        allowed_w = np.maximum(np.abs(missed_w[0]), np.minimum(balance.rounding_w, slack_w))
        # Try each pair of moves. The first move does nothing, and the effects of different columns add up.
        fits = (np.abs(missed_w[:, None] + missed_w - missed_w[0]) <= allowed_w).all(axis=2) & (moves @ moves.T == 0)
        cost = moves @ price
        left = np.where(fits, np.maximum(np.abs(excess + (cost[:, None] + cost)), _NEGLIGIBLE), np.inf)
        first, second = divmod(int(left.argmin()), len(moves))
        quantity_w = quantity_w + moves[first] + moves[second]
    return quantity_w
