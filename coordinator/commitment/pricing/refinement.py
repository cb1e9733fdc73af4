"""Places the narrowest steps of quadratic costs at the positions, so that prices are those of the true costs.

As in the market of an interval, this is a central calculation before the offers are final. It is decided by then when
each unit runs. In a consortium, owners register their steps before the stage, so nothing is refined.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from coordinator.commitment.disclosure import RegionDay, disclosure_of
from coordinator.commitment.model import Output, Plan
from coordinator.commitment.pricing.step import Grid, positions_of
from coordinator.market.costs import DEFAULT_SEGMENTS
from coordinator.market.direct.refinement import MOST_PASSES, focused, has_settled
from coordinator.market.errors import SolverError
from coordinator.market.offers import MarketRules, Offer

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
    return _offering(day, _stepped(day, focus_w, rules, _FINAL_GROWTH)) if focus_w else day


def refine(requests: Sequence[Refinement], rules: MarketRules) -> list[Focus]:
    """Return for each region the focus at which its positions lie. Raises InfeasibleError, SolverError."""
    days, grids, plans = zip(*requests, strict=True)
    found: list[Focus] = [dict.fromkeys(day.curved, (None,) * day.assets.count) for day in days]
    for _ in range(MOST_PASSES):
        stepped = [_stepped(day, focus_w, rules, _GROWTH) for day, focus_w in zip(days, found, strict=True)]
        offering = [*map(_offering, days, stepped)]
        disclosures = [disclosure_of(day, *grid) for day, grid in zip(offering, grids, strict=True)]
        sold_w = positions_of(offering, disclosures, plans, rules)
        found = [*map(_running_w, stepped, sold_w)]
        if all(map(_is_settled, stepped, found)):
            return found
    raise SolverError(f"quadratic costs have not settled after {MOST_PASSES} passes; give them equal `segments`")


_Stepped = Mapping[str, Sequence[Offer | None]]


def _stepped(day: RegionDay, focus_w: Focus, rules: MarketRules, growth: int) -> _Stepped:
    return {
        name: [
            offer and focused(offer, rules, power_w, DEFAULT_SEGMENTS, growth)
            for offer, power_w in zip(offers, focus_w[name], strict=True)
        ]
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


def _running_w(stepped: _Stepped, sold_w: Mapping[str, Sequence[int]]) -> Focus:
    """Return the positions, or None where a unit is off."""
    return {
        name: [w if offer and w >= offer.fixed_w else None for offer, w in zip(offers, sold_w[name], strict=True)]
        for name, offers in stepped.items()
    }


def _is_settled(stepped: _Stepped, power_w: Focus) -> bool:
    pairs = (pair for name, offers in stepped.items() for pair in zip(offers, power_w[name], strict=True))
    return all(offer is None or w is None or has_settled(offer, w) for offer, w in pairs)
