"""Clears one interval of all regions: coupled, or each region separately without any exchange over tie-lines."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Protocol

from coordinator.interval.statements.topics import Interval
from coordinator.market.alone import clear_alone
from coordinator.market.clearing import Clearing
from coordinator.market.offers import StepTable
from gridaccord.study.market import RegionalMarket
from topology.dc import DcNetwork


class ExchangeKind(StrEnum):
    """The trade between regions."""

    COUPLED = "coupled"
    """The regions are coupled, which gives the optimum of the whole grid."""
    NONE = "none"
    """No trade: each region clears its own market."""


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
