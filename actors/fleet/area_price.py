"""Computes the price of an area as a demand-weighted average LMP. All commands, tables and pages use this price.

Each LMP is weighted by the demand that is served at that price. A battery that charges does not count as demand. If an
area has no demand, its price is the unweighted mean of the LMPs at its units and loads. If the area has no units or
loads either, it has no price. The page docs/reference/output.md describes the same rule.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from statistics import fmean
from types import MappingProxyType
from typing import NamedTuple

from actors.fleet.plan import BATTERY, CONVERTER, TANK
from actors.fleet.production import per_mwh
from coordinator.interval.statements.schedules import Scheduled
from topology.units import W_PER_MW


class PricedDemand(NamedTuple):
    """An LMP per MWh, and the demand served at that price. Demand is in MW, or in MWh if intervals differ in length."""

    lmp: float | None
    demand: float


def weighted_lmp(parts: Iterable[PricedDemand]) -> float | None:
    """Return the demand-weighted average of LMPs. Each LMP can already be the average of an area or interval."""
    known = [(part.lmp, part.demand) for part in parts if part.lmp is not None]
    if not known:
        return None
    demand = sum(weight for _, weight in known)
    return sum(lmp * weight for lmp, weight in known) / demand if demand else fmean(lmp for lmp, _ in known)


def scheduled_lmp(
    rows: Iterable[Scheduled], electric_shares: Mapping[str, float] = MappingProxyType({})
) -> PricedDemand:
    """Return the price of electricity in an area, and the demand for electricity, from the resources' schedules.

    Converters are left out. So are resources of other carriers, which have the value 0 in `electric_shares` (see
    `coordinator.market.sites.electric_shares`).
    """
    electric = [
        row for row in rows if electric_shares.get(row.resource, 1.0) and not row.resource.startswith(CONVERTER)
    ]
    parts = [PricedDemand(per_mwh(row.price), _demand_mw(row)) for row in electric]
    return PricedDemand(weighted_lmp(parts), sum(part.demand for part in parts))


def _demand_mw(row: Scheduled) -> float:
    return 0.0 if row.resource.startswith((BATTERY, TANK)) else max(0, -row.power_w) / W_PER_MW
