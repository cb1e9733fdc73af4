"""The trade between regions: over tie-lines with other ratings, or none at all."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Protocol

from coordinator.interval.statements.topics import Interval
from coordinator.market.clearing import Clearing
from coordinator.market.direct.alone import clear_alone
from coordinator.market.offers import StepTable
from gridaccord.scenario.horizon import switches_between_regions
from gridaccord.simulation.market import RegionalMarket
from topology.dc import DcNetwork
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


@dataclass(frozen=True, slots=True)
class Cleared:
    """A cleared interval. `clearings` has one entry for each region, `shed_w` is the unserved demand of all regions."""

    clearings: tuple[Clearing, ...]
    objective_micro_per_h: int
    shed_w: int
    rounds: int = 0
    bytes_sent: int = 0
    disclosed_share: float = 0.0


class Exchange(Protocol):
    """Clears intervals in order of time."""

    networks: Sequence[DcNetwork]
    """The parts of the grid that clear independently of each other."""

    def clear(self, interval: Interval, steps: Sequence[StepTable]) -> Cleared:
        """Clear an interval. `steps` has one table of offer steps for each region."""


class Coupled:
    """Clears all regions together (`ExchangeKind.COUPLED`)."""

    def __init__(self, market: RegionalMarket) -> None:
        self._market = market
        self.networks: Sequence[DcNetwork] = [market.cut.network]

    def clear(self, interval: Interval, steps: Sequence[StepTable]) -> Cleared:
        """Couple the regions. Raises RoundLimitError, CertificateError, SolverError."""
        outcome = self._market.couple(interval, steps)
        return Cleared(
            outcome.clearings,
            outcome.agreement.objective_micro_per_h,
            sum(sum(certificate.shed_w.values()) for certificate in outcome.certificates),
            outcome.rounds,
            outcome.traffic.total,
            outcome.disclosed_share,
        )


class Alone:
    """Clears each region on its own (`ExchangeKind.NONE`)."""

    def __init__(self, market: RegionalMarket) -> None:
        self._market = market
        self.networks: Sequence[DcNetwork] = [region.network for region in market.cut.regions]

    def clear(self, interval: Interval, steps: Sequence[StepTable]) -> Cleared:
        """Clear each region separately. Raises CertificateError, SolverError."""
        pairs = zip(self._market.cut.regions, steps, strict=True)
        alone = [clear_alone(region, table, self._market.rules) for region, table in pairs]
        return Cleared(
            tuple(one.clearing for one in alone),
            sum(one.certificate.objective_micro_per_h for one in alone),
            sum(sum(one.certificate.shed_w.values()) for one in alone),
        )
