"""The trade between regions: over tie-lines with other ratings, or none at all."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from enum import StrEnum

from gridaccord.scenario.horizon import switches_between_regions
from topology.grid import Grid, Ratings
from topology.varying import varied_grid


class ExchangeKind(StrEnum):
    """The trade between regions."""

    COUPLED = "coupled"
    """The regions are coupled, which gives the optimum of the whole grid."""
    NONE = "none"
    """No trade: each region clears its own market."""


def scaled_ties(grid: Grid, region_of_site: Mapping[str, str], scale: float) -> Grid:
    """Return the grid with the ratings of tie-lines multiplied by `scale`. Unlimited ratings stay unlimited."""

    def scaled(ratings: Ratings) -> Ratings:
        return Ratings(*(None if rating is None else rating * scale for rating in ratings))

    branches = (
        replace(one, ratings=scaled(one.ratings), reverse=one.reverse and scaled(one.reverse))
        if region_of_site[one.from_bus] != region_of_site[one.to_bus]
        else one
        for one in grid.branches
    )
    return replace(grid, branches=tuple(branches))


def without_ties(grid: Grid, region_of_site: Mapping[str, str]) -> Grid:
    """Return the grid with all lines and links between regions out of service."""
    return varied_grid(grid, dict.fromkeys(switches_between_regions(grid, region_of_site), 0.0))
