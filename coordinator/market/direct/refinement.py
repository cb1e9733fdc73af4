"""Places the offer steps of quadratic costs where the optimum lies, and bounds the error that remains.

`refined` solves the market, moves each unit's narrowest steps to its dispatch, and repeats this until every unit stays
among its narrowest steps. The previous dispatch always keeps its true cost, so no pass makes the result worse.

With losses, the market is a quadratic program anyway, so it takes the true costs, and needs no passes. With voltages,
each pass finds its own rows, and the passes can chase each other in a circle. The rows are then kept as they are, which
leaves an ordinary linear program.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cached_property, lru_cache
from itertools import accumulate, pairwise
from math import isnan
from typing import NamedTuple

import numpy as np

from coordinator.market.central import solve_central
from coordinator.market.central_flowgates import solve_central_flowgates
from coordinator.market.central_solution import CentralSolution, rounded_clearing
from coordinator.market.clearing import Problem
from coordinator.market.direct.clearing import DirectClearing
from coordinator.market.direct.step_grid import StepGrid
from coordinator.market.errors import SolverError
from coordinator.market.fixed_point import PRICE_BITS
from coordinator.market.limits import Limits
from coordinator.market.losses import Losses
from coordinator.market.near_bounds import MISS_SHARE
from coordinator.market.offers import MICRO, MarketRules, Offer, Step, StepKind, TabulatedBook, build_book, tabulate
from coordinator.market.quadratic import QuadraticCost
from coordinator.market.sites import price_at_sites
from topology.arrays import FloatArray, to_whole
from topology.dc import DcNetwork
from topology.units import W_PER_MW, watts

MOST_PASSES, _PASSES_WITH_NEW_LOSSES = 60, 24
_MANY_UNITS = 64
_PASSES_FOR_MANY = 6
"""With many units, new rows always move some unit off its narrowest steps. The rows then stay after so many passes."""
_EQUAL_STEPS = 4
_END_SHARE = 1 / 128
"""The price of a step with this share of a range is right within 0.4 % of the marginal cost's whole rise."""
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
    offer: Offer, rules: MarketRules, focus_w: int | None = None, equal_steps: int = _EQUAL_STEPS, growth: int = 2
) -> Offer:
    """Return an offer with narrow steps around `focus_w`. Without a quadratic cost, the offer stays as it is.

    The steps end where the marginal cost reaches the price cap.
    """
    if offer.true_cost is None:
        return offer
    floor, cap = rules.price_floor_micro_per_mwh, rules.price_cap_micro_per_mwh
    cost = offer.true_cost.within(floor / MICRO, cap / MICRO)
    lowest_w, steps = _steps(cost, focus_w, equal_steps, growth)
    fixed_cost = round(cost.cost_per_h(cost.low_mw) * MICRO)
    return replace(offer, fixed_w=lowest_w, steps=steps, fixed_cost_micro_per_h=fixed_cost, true_cost=cost)


@lru_cache(maxsize=2048)
def _steps(cost: QuadraticCost, focus_w: int | None, equal_steps: int, growth: int) -> tuple[int, tuple[Step, ...]]:
    """Return the lowest power and the steps. They repeat from interval to interval while a unit stays at a bound."""
    ends_w = sorted({*map(watts, cost.cuts_mw(None if focus_w is None else focus_w / W_PER_MW, equal_steps, growth))})
    return ends_w[0], tuple(
        Step(right - left, round(cost.price_per_mwh((left + right) / (2 * W_PER_MW)) * MICRO))
        for left, right in pairwise(ends_w)
    )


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
    return Refiner(network, rules).refined(offers, demand_w, focus_w)


class Refiner:
    """Refines the intervals of one network. Its program, basis and limits last through all passes and intervals."""

    def __init__(self, network: DcNetwork, rules: MarketRules) -> None:
        self.network = network
        self._rules = rules

    @cached_property
    def _direct(self) -> DirectClearing:
        return DirectClearing(self.network, self._rules)

    def refined(
        self, offers: Sequence[Offer], demand_w: Mapping[str, int], focus_w: Mapping[str, int] | None = None
    ) -> Refined:
        """Return the result of the function `refined`."""
        if all(offer.true_cost is None for offer in offers):
            return Refined(list(offers), {})
        market = _Market(self.network, offers, demand_w, self._rules)
        if self.network.resistance is not None and not self.network.feeders:
            power_w = market.true_powers_w()
            focus_w = market.by_unit(power_w)
            offers = market.offers_at(power_w)
            if any(step.width_w == 0 for offer in offers for step in offer.steps):
                offers = [_with_wide_end(offer, focus_w[offer.id]) if offer.true_cost else offer for offer in offers]
            return Refined(offers, focus_w)
        centre_w = np.array([(focus_w or {}).get(unit, np.nan) for unit in market.units], dtype=np.float64)
        earlier: list[bytes] = []
        kept = _Rows()
        has_many = len(market.units) > _MANY_UNITS and not self.network.feeders
        for _ in range(MOST_PASSES):
            power_w, rows = market.solve(self._direct, centre_w, kept)
            if market.grid.is_among_narrowest(power_w, _SETTLED_WIDTHS):
                return Refined(market.offers_at(centre_w), market.by_unit(power_w))
            if power_w.tobytes() in earlier or len(earlier) >= (
                _PASSES_FOR_MANY if has_many else _PASSES_WITH_NEW_LOSSES
            ):
                kept = rows
            earlier.append(power_w.tobytes())
            centre_w = power_w
        raise SolverError(f"quadratic costs have not settled after {MOST_PASSES} passes; give piecewise linear costs")


def _with_wide_end(offer: Offer, power_w: int) -> Offer:
    """Return the offer with one step at the end of its range, if the power is there.

    Beside anchors, a market with losses misses a plan by some watts. The pricing run ignores these only within a share
    of a step, so the narrowest steps would set the price instead of the anchor.
    """
    range_w = sum(step.width_w for step in offer.steps)
    above_w = offer.fixed_w + range_w - power_w
    if min(above_w, range_w - above_w) > range_w * _END_SHARE * MISS_SHARE:
        return offer
    order = -1 if 2 * above_w < range_w else 1
    steps = offer.steps[::order]
    count = sum(end_w <= range_w * _END_SHARE for end_w in accumulate(step.width_w for step in steps))
    if not (width_w := sum(step.width_w for step in steps[:count])):
        return offer
    merged = Step(width_w, sum(step_w * price for step_w, price in steps[:count]) // width_w)
    return replace(offer, steps=(merged, *steps[count:])[::order])


class _Rows(NamedTuple):
    """The rows that follow the dispatch, as a `Problem` takes them."""

    losses: Losses | None = None
    given: tuple[Limits, ...] = ()


class _Market:
    """The offers of an interval. Arrays of power have an entry for each of the `units` with a quadratic cost."""

    def __init__(
        self, network: DcNetwork, offers: Sequence[Offer], demand_w: Mapping[str, int], rules: MarketRules
    ) -> None:
        self._network = network
        self._demand_w = demand_w
        self._rules = rules
        self._offers = [focused(offer, rules) for offer in offers]
        self._is_unit = np.array([offer.true_cost is not None for offer in offers])
        self.units = [offer.id for offer in offers if offer.true_cost]
        self.grid = StepGrid([offer.true_cost for offer in self._offers if offer.true_cost], _EQUAL_STEPS)
        position = {site: place for place, site in enumerate(network.site_ids)}
        book = build_book(self._offers, demand_w, position, rules)
        stays = ~self._is_unit[book.offer]
        staying = {name: getattr(book, name)[stays] for name in ("offer", "bus", "width_w", "price_micro_per_mwh")}
        self._other_steps = tabulate(replace(book, **staying, loads=None), rules).steps
        site_of_unit = np.array([position[offer.bus] for offer in offers if offer.true_cost])
        self._site = np.append(site_of_unit[self.grid.owner], self._other_steps.bus)

    def by_unit(self, power_w: FloatArray) -> dict[str, int]:
        return {unit: int(power) for unit, power in zip(self.units, power_w.tolist(), strict=True) if not isnan(power)}

    def offers_at(self, centre_w: FloatArray) -> list[Offer]:
        focus_w = self.by_unit(centre_w)
        return [focused(offer, self._rules, focus_w.get(offer.id)) for offer in self._offers]

    def true_powers_w(self) -> FloatArray:
        """Return the optimal powers at the true costs."""
        width_w, price_per_mwh = self.grid.move_to(np.full(len(self.units), np.nan))
        used = np.flatnonzero(width_w)
        others = self._other_steps
        curvature = self.grid.curvature()[used]
        # A step has the price of its middle, but its curvature counts from its start.
        first_price = to_whole(price_per_mwh[used] * MICRO - curvature * width_w[used] / 2)
        steps = replace(
            others,
            bus=np.append(self._site[used], others.bus),
            width_w=np.append(to_whole(width_w[used]), others.width_w),
            price_micro_per_mwh=np.append(first_price, others.price_micro_per_mwh),
            kind=np.append(np.full(len(used), StepKind.OFFER), others.kind),
        )
        solution = solve_central(Problem(self._network, steps, self._rules), step_curvature=curvature)
        accepted_w = np.rint(solution.accepted_w[: len(used)]).clip(0, width_w[used])
        return np.asarray(self.grid.lowest_w + np.bincount(self.grid.owner[used], accepted_w, len(self.units)))

    def solve(self, direct: DirectClearing, centre_w: FloatArray, kept: _Rows) -> tuple[FloatArray, _Rows]:
        """Return the optimal powers if the narrowest steps are at `centre_w`, and the rows of that optimum."""
        width_w, price_per_mwh = self.grid.move_to(centre_w)
        others = self._other_steps
        is_curved = np.arange(len(self._site)) < len(width_w)
        solved = direct.dispatch(
            self._site,
            np.append(width_w, others.width_w),
            np.append(price_per_mwh, others.price_micro_per_mwh / MICRO),
            -others.withdrawal_w.astype(np.float64),
            is_curved,
            kept.losses,
        )
        if solved is None:
            return self._solve_centrally(centre_w, kept)
        optimum, losses = solved
        whole_w = np.rint(optimum.accepted_w[is_curved]).clip(0, width_w)
        return self.grid.lowest_w + np.bincount(self.grid.owner, whole_w), _Rows(losses)

    def _solve_centrally(self, centre_w: FloatArray, kept: _Rows) -> tuple[FloatArray, _Rows]:
        """Solve a market with feeders, whose rows need the owner of each step, or find out why there is no optimum."""
        table = _tabulated(self._network, self.offers_at(centre_w), self._demand_w, self._rules)
        solution = solve_central_flowgates(Problem(self._network, table.steps, self._rules, *kept))
        whole_w = np.rint(solution.accepted_w).astype(np.int64).clip(0, table.steps.width_w)
        accepted_w = np.bincount(table.book.offer, table.accepted_by_row(whole_w), len(self._offers))
        following = tuple(limits for limits in solution.others if limits.follows_dispatch)
        return self.grid.lowest_w + accepted_w[self._is_unit], _Rows(solution.losses, following)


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
