"""Rounds a solver's quantities to whole watts that balance in every component. Links can absorb the remainder."""

from __future__ import annotations

import numpy as np

from coordinator.market.clearing import rounded_balanced
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.errors import RoundingError, SolverError
from topology.arrays import FloatArray, IntArray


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
