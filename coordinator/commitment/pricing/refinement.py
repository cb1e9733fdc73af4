"""Places the narrowest steps of quadratic costs at the positions, so that prices are those of the true costs.

As in the market of an interval, this is a central calculation before the offers are final. It is decided by then when
each unit runs. In a consortium, owners register their steps before the stage, so nothing is refined.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache
from itertools import zip_longest
from typing import NamedTuple

import numpy as np

from coordinator.commitment.disclosure import RegionDay, disclosed_order, disclosure_of, site_aliases
from coordinator.commitment.model import MILLION, Output, Plan
from coordinator.commitment.pricing.solving import Market
from coordinator.commitment.pricing.step import Grid, market_of
from coordinator.commitment.program import Program, Terms
from coordinator.market.costs import DEFAULT_SEGMENTS
from coordinator.market.direct.refinement import MOST_PASSES, focused, has_settled
from coordinator.market.errors import SolverError
from coordinator.market.offers import MarketRules, Offer, Step

_GROWTH, _FINAL_GROWTH = 2, 16
"""How fast steps widen with the distance from the focus. Once that is right, few steps are enough."""
Focus = Mapping[str, Sequence[int | None]]
"""The power at which a resource has its narrowest steps in each interval. With None, all its steps are equal."""


class Refinement(NamedTuple):
    """A region's request for the focus of its `curved` resources. `plan` is its part of the last turn."""

    day: RegionDay
    grid: Grid
    plan: Plan


def with_focus(day: RegionDay, focus_w: Focus | None, rules: MarketRules) -> RegionDay:
    """Return a day in which the `curved` resources with a focus have narrow steps there."""
    return _offering(day, _stepped(day, focus_w, rules)) if focus_w else day


def refine(requests: Sequence[Refinement], rules: MarketRules) -> list[Focus]:
    """Return for each region the focus at which its positions lie. Raises InfeasibleError, SolverError."""
    days = [_without_curved_costs(request.day, rules) for request in requests]
    disclosures = [disclosure_of(day, *request.grid) for day, request in zip(days, requests, strict=True)]
    market = market_of(disclosures, [request.plan for request in requests], rules)
    by_region = [dict(_curves(market, place, day, rules)) for place, day in enumerate(days)]
    curves = [curve for named in by_region for in_day in named.values() for curve in in_day if curve and curve.power]
    for curve in curves:
        below_mw = (curve.offer.fixed_w - curve.least_w) / MILLION
        curve.row = market.program.row(curve.power, below_mw, below_mw)
    unsettled = curves
    for _ in range(MOST_PASSES):
        _set_steps(market.program, unsettled)
        values = market.optimum().tolist()
        unsettled = [curve for curve in curves if curve.moves_focus(values, rules)]
        if not unsettled:
            return [
                {name: [curve.power_w if curve else None for curve in in_day] for name, in_day in named.items()}
                for named in by_region
            ]
    raise SolverError(f"quadratic costs have not settled after {MOST_PASSES} passes; give them equal `segments`")


@dataclass(slots=True)
class _Curve:
    """A resource in an interval. Its power is `least_w` plus `power`, and a `row` equates that with its `steps`."""

    offer: Offer
    least_w: int
    power: Terms
    power_w: int
    row: int = 0
    steps: list[int] = field(default_factory=list)

    def moves_focus(self, values: Sequence[float], rules: MarketRules) -> bool:
        """Take the power from a solution. Return whether the narrowest steps had to be moved there."""
        self.power_w = self.least_w + round(sum(values[column] for column, _ in self.power) * MILLION)
        if has_settled(self.offer, self.power_w):
            return False
        self.offer = focused(self.offer, rules, self.power_w, 1, _GROWTH)
        return True


def _without_curved_costs(day: RegionDay, rules: MarketRules) -> RegionDay:
    """Return a day in which each `curved` resource offers its whole range for nothing, apart from all others."""

    @cache
    def free(offer: Offer) -> Offer:
        offer = focused(offer, rules, None, 1)
        range_w = sum(step.width_w for step in offer.steps)
        return replace(offer, steps=(Step(range_w, 0),) if range_w else ())

    stepped = {name: [offer and free(offer) for offer in offers] for name, offers in day.curved.items()}
    return replace(_offering(day, stepped), apart=frozenset(stepped))


def _curves(
    market: Market, region: int, day: RegionDay, rules: MarketRules
) -> Iterator[tuple[str, list[_Curve | None]]]:
    """Yield each `curved` resource with its curve in each interval in which it runs. Units begin at their plan."""
    planned = disclosed_order(day)
    block_of = dict(zip([*planned, *(name for _, name in site_aliases(day))], market.placed[region], strict=True))
    first_steps = cache(lambda offer, power_w: focused(offer, rules, power_w, 1, _FINAL_GROWTH))
    for name, offers in day.curved.items():
        curves: list[_Curve | None] = [None] * len(offers)
        placed = block_of.get(name)
        for number, offer in enumerate(offers):
            if offer and placed:
                choice = placed.block.choices[number]
                stepped = first_steps(offer, placed.block.position.power_w[number])
                least_w = choice.fixed_w if name in day.site_of else stepped.fixed_w
                if least_w >= stepped.fixed_w:
                    curves[number] = _Curve(stepped, least_w, placed.expression(choice.power), least_w)
        yield name, curves


def _set_steps(program: Program, curves: Sequence[_Curve]) -> None:
    """Give the program the present steps of these curves. It keeps its basis and its limits."""
    lacking = [curve for curve in curves for _ in curve.offer.steps[len(curve.steps) :]]
    for curve, column in zip(lacking, program.columns_in([curve.row for curve in lacking], -1), strict=True):
        curve.steps.append(column)
    columns = np.array([column for curve in curves for column in curve.steps], dtype=np.int64)
    steps = [step for curve in curves for _, step in zip_longest(curve.steps, curve.offer.steps, fillvalue=(0, 0))]
    width_mw, prices = np.array(steps, dtype=np.float64).reshape(-1, 2).T.copy() / MILLION
    program.bound(columns, np.zeros(len(columns)), width_mw)
    program.set_costs(columns, prices)


_Stepped = Mapping[str, Sequence[Offer | None]]


def _stepped(day: RegionDay, focus_w: Focus, rules: MarketRules) -> _Stepped:
    with_steps = cache(lambda offer, power_w: focused(offer, rules, power_w, DEFAULT_SEGMENTS, _FINAL_GROWTH))
    return {
        name: [offer and with_steps(offer, power_w) for offer, power_w in zip(offers, focus_w[name], strict=True)]
        for name, offers in day.curved.items()
        if name in focus_w
    }


def _offering(day: RegionDay, stepped: _Stepped) -> RegionDay:
    units = tuple(
        replace(unit, outputs=tuple(Output.of(one) if one else None for one in stepped[unit.name]))
        if unit.name in stepped
        else unit
        for unit in day.assets.units
    )
    new = {(name, number): one for name, own in stepped.items() for number, one in enumerate(own) if one}
    offers = [[new.get((one.id, number), one) for one in given] for number, given in enumerate(day.offers)]
    return replace(day, assets=replace(day.assets, units=units), offers=offers, listed_as=day.listed)
