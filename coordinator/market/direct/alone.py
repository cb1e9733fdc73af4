"""Clearing of a single region without the others. Its exchange with other regions is fixed, and is zero by default.

An excluded region clears this way. Studies also compare this clearing with the coupled one, to measure the benefit of
coupling.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

import numpy as np

from coordinator.market.central import solve_central
from coordinator.market.central_solution import CentralSolution, rounded_clearing
from coordinator.market.certificate import Certificate, verify
from coordinator.market.clearing import Clearing, Problem
from coordinator.market.direct.fair_shares import shared_in_network
from coordinator.market.errors import InfeasibleError
from coordinator.market.offers import MarketRules, StepTable
from topology.arrays import IntArray
from topology.regions import RegionGrid


@dataclass(frozen=True, slots=True)
class ClearedAlone:
    """The problem of a region that clears its own market, together with the outcome and the certificate.

    Anyone who may see the problem can check the outcome again with `certificate.verify`.
    """

    problem: Problem
    clearing: Clearing
    certificate: Certificate


def clear_alone(
    region: RegionGrid, steps: StepTable, rules: MarketRules, fixed_injection_w: IntArray | None = None
) -> ClearedAlone:
    """Return the certified optimum of a region that clears without the others.

    `fixed_injection_w` is the power that the region must deliver to the others at each of its boundary buses, at any
    cost. By default, the exchange is zero. Controllable links that end in the region carry nothing. Raises
    InfeasibleError if no dispatch can deliver this exchange, and CertificateError if the outcome fails its check.
    """
    delivering = _with_exchange(region, steps, fixed_injection_w)
    delivered_w = (delivering.withdrawal_w - steps.withdrawal_w)[: region.network.bus_count]
    problem = Problem(region.network, delivering, rules, delivered_w=delivered_w)
    clearing = rounded_clearing(problem, _solved(region, problem))
    return ClearedAlone(problem, clearing, verify(problem, clearing))


def _solved(region: RegionGrid, problem: Problem) -> CentralSolution:
    try:
        return solve_central(problem, choose=shared_in_network, prices_last_mw=True)
    except InfeasibleError as error:
        raise InfeasibleError(
            f"region {region.name} cannot clear alone ({error}): an island in it cannot deliver or absorb the fixed "
            "exchange at its boundary; use zero exchange instead"
        ) from error


def _with_exchange(region: RegionGrid, steps: StepTable, fixed_injection_w: IntArray | None) -> StepTable:
    if fixed_injection_w is None:
        return steps
    if len(fixed_injection_w) != len(region.boundary):
        raise ValueError(
            f"{len(fixed_injection_w)} fixed injections for the {len(region.boundary)} boundary buses of region "
            f"{region.name}; give one for each bus"
        )
    withdrawal_w = steps.withdrawal_w.copy()
    np.add.at(withdrawal_w, region.boundary, fixed_injection_w)
    return replace(steps, withdrawal_w=withdrawal_w)
