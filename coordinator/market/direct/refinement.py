"""Places the offer steps of quadratic costs where the optimum lies, and bounds the error that remains.

`refined` solves the market, moves each unit's narrowest steps to its dispatch, and repeats this until every unit stays
among its narrowest steps. The previous dispatch always keeps its true cost, so no pass makes the result worse.

With losses or voltages, each pass finds its own rows, and the passes can chase each other in a circle. The rows are
then kept as they are, which leaves an ordinary linear program.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import accumulate, pairwise
from typing import NamedTuple

import numpy as np

from coordinator.market.central import CentralSolution, rounded_clearing, solve_central, solve_central_flowgates
from coordinator.market.clearing import Problem
from coordinator.market.errors import SolverError
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.limits import Limits
from coordinator.market.losses import Losses
from coordinator.market.offers import MICRO, MarketRules, Offer, Step, TabulatedBook, build_book, tabulate
from coordinator.market.sites import price_at_sites
from topology.dc import DcNetwork
from topology.units import W_PER_MW, watts

MOST_PASSES, _PASSES_WITH_NEW_LOSSES = 60, 24
_SETTLED_WIDTHS = 5
"""A unit has settled if the steps at its dispatch are at most this many times as wide as its narrowest."""


class Refined(NamedTuple):
    """The offers with refined steps, and the optimal power of each offer that has a quadratic cost."""

    offers: list[Offer]
    focus_w: dict[str, int]


class StepError(NamedTuple):
    """The most by which an offer's steps exceed its true cost, and differ from its true marginal cost."""

    cost_per_h: float
    price_per_mwh: float


def focused(
    offer: Offer, rules: MarketRules, focus_w: int | None = None, equal_steps: int = 4, growth: int = 2
) -> Offer:
    """Return an offer with narrow steps around `focus_w`. Without a quadratic cost, the offer stays as it is.

    The steps end where the marginal cost reaches the price cap.
    """
    if offer.true_cost is None:
        return offer
    floor, cap = rules.price_floor_micro_per_mwh, rules.price_cap_micro_per_mwh
    cost = offer.true_cost.within(floor / MICRO, cap / MICRO)
    ends_w = sorted({*map(watts, cost.cuts_mw(None if focus_w is None else focus_w / W_PER_MW, equal_steps, growth))})
    steps = tuple(
        Step(right - left, round(cost.price_per_mwh((left + right) / (2 * W_PER_MW)) * MICRO))
        for left, right in pairwise(ends_w)
    )
    fixed_cost = round(cost.cost_per_h(cost.low_mw) * MICRO)
    return replace(offer, fixed_w=ends_w[0], steps=steps, fixed_cost_micro_per_h=fixed_cost, true_cost=cost)


def refined(
    network: DcNetwork,
    offers: Sequence[Offer],
    demand_w: Mapping[str, int],
    rules: MarketRules,
    focus_w: Mapping[str, int] | None = None,
) -> Refined:
    """Return offers that clear at the optimum of the true costs. `focus_w` is a first guess of that optimum.

    Raises OfferError, SolverError.
    """
    if all(offer.true_cost is None for offer in offers):
        return Refined(list(offers), {})
    focus, earlier, losses, given = dict(focus_w or {}), list[dict[str, int]](), None, tuple[Limits, ...]()
    for _ in range(MOST_PASSES):
        stepped = [focused(offer, rules, focus.get(offer.id)) for offer in offers]
        table = _tabulated(network, stepped, demand_w, rules)
        solution = solve_central_flowgates(Problem(network, table.steps, rules, losses, given))
        power_w = np.array([offer.fixed_w for offer in stepped], dtype=np.int64)
        whole_w = np.rint(solution.accepted_w).astype(np.int64).clip(0, table.steps.width_w)
        np.add.at(power_w, table.book.offer, table.accepted_by_row(whole_w))
        focus = {one.id: power for one, power in zip(stepped, power_w.tolist(), strict=True) if one.true_cost}
        if all(has_settled(offer, focus[offer.id]) for offer in stepped if offer.true_cost):
            return Refined(stepped, focus)
        if focus in earlier or len(earlier) >= _PASSES_WITH_NEW_LOSSES:
            losses, given = solution.losses, tuple(one for one in solution.others if one.follows_dispatch)
        earlier.append(focus)
    raise SolverError(f"quadratic costs have not settled after {MOST_PASSES} passes; give piecewise linear costs")


def true_optimum(
    network: DcNetwork,
    offers: Sequence[Offer],
    demand_w: Mapping[str, int],
    rules: MarketRules,
    losses: Losses | None = None,
    given: tuple[Limits, ...] = (),
) -> CentralSolution:
    """Solve centrally. The objective is a lower bound for the true costs, and is tight if the offers are `refined`.

    At the solution's prices, a unit can earn more along its true curve than along its steps. By weak duality, the
    true optimum is below that of the steps by at most the sum of these gains.
    """
    problem = Problem(network, _tabulated(network, offers, demand_w, rules).steps, rules, losses, given)
    solution = solve_central(problem)
    if all(offer.true_cost is None for offer in offers):
        return solution
    prices = price_at_sites(network, rounded_clearing(problem, solution).price) / (MICRO << PRICE_BITS)
    price_at, gain_per_h = dict(zip(network.site_ids, prices.tolist(), strict=True)), 0.0
    for offer in offers:
        if offer.true_cost is not None:
            price = price_at[offer.bus]
            margins = sum(width_w * max(price - asked / MICRO, 0.0) for width_w, asked in offer.steps)
            stepped_per_h = (price * offer.fixed_w + margins) / W_PER_MW - offer.fixed_cost_micro_per_h / MICRO
            gain_per_h += offer.true_cost.best_profit_per_h(price) - stepped_per_h
    return replace(solution, objective_micro_per_h=solution.objective_micro_per_h - gain_per_h * MICRO)


def step_error(offer: Offer) -> StepError:
    """Return the largest errors of an offer at any dispatch."""
    cost = offer.true_cost
    if cost is None:
        return StepError(0.0, 0.0)
    widest_mw = max((cost.curved_mw(*ends) for ends in _ends_mw(offer)), default=0.0)
    return StepError(cost.quadratic * widest_mw**2 / 4, cost.quadratic * widest_mw)


def _tabulated(
    network: DcNetwork, offers: Sequence[Offer], demand_w: Mapping[str, int], rules: MarketRules
) -> TabulatedBook:
    position = {site: place for place, site in enumerate(network.site_ids)}
    return tabulate(build_book(offers, demand_w, position, rules), rules)


def _ends_mw(offer: Offer) -> Iterator[tuple[float, float]]:
    ends_w = accumulate((step.width_w for step in offer.steps), initial=offer.fixed_w)
    return pairwise(end_w / W_PER_MW for end_w in ends_w)


def has_settled(offer: Offer, power_w: int) -> bool:
    """Return whether a power lies among the narrowest steps of an offer."""
    cost = offer.true_cost
    return cost is None or all(
        cost.curved_mw(left, right) <= _SETTLED_WIDTHS * cost.finest_mw
        for left, right in _ends_mw(offer)
        if left <= power_w / W_PER_MW <= right
    )
