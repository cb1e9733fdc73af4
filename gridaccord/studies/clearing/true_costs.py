"""Values a dispatch at the linear costs of its case, of which offers keep only six decimals.

The difference matters if most power is nearly free: a cost of 0.0123456789 per MWh changes by 3e-5 of itself.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from coordinator.market.central import solve_central
from coordinator.market.clearing import Problem
from coordinator.market.offers import MICRO, MarketRules, Offer, OfferBook, tabulate
from gridaccord.scenario.cases import MarketInterval
from gridaccord.studies.clearing.coupled import IntervalResult
from topology.arrays import FloatArray
from topology.dc import DcNetwork
from topology.grid import Case
from topology.units import W_PER_MW


def lost_decimals(case: Case, interval: MarketInterval, offers: Sequence[Offer]) -> FloatArray:
    """Return each offer's true cost less its price, per MWh. This is zero unless the cost is linear."""
    linear = {cost.resource: cost.polynomial[1] for cost in case.costs if len(cost.polynomial) > 1}
    lost = np.zeros(len(offers))
    for place, offer in enumerate(offers):
        cost = interval.changes.get(("marginal_cost", offer.id), linear.get(offer.id, 0.0))
        if len(offer.steps) == 1 and round(cost * MICRO) == offer.steps[0].price_micro_per_mwh:
            lost[place] = cost - offer.steps[0].price_micro_per_mwh / MICRO
    return lost


def add_lost_decimals(result: IntervalResult, offers: Sequence[Offer], lost: FloatArray) -> None:
    """Add the lost decimals to the costs of a result."""
    power_mw = np.array([unit["dispatched_mw"] for unit in result.dispatch])
    lowest_mw = np.array([offer.fixed_w for offer in offers]) / W_PER_MW
    accepted_mw, produced_mw = ((power_mw - start_mw).clip(min=0) for start_mw in (lowest_mw, lowest_mw.clip(min=0)))
    result.objective += float(lost @ accepted_mw)
    result.production_cost += float(lost @ produced_mw)


def lost_centrally(network: DcNetwork, book: OfferBook, rules: MarketRules, lost: FloatArray) -> float:
    """Return what the lost decimals add to the central optimum, per hour. Raises SolverError."""
    table = tabulate(book, rules)
    shares = solve_central(Problem(network, table.steps, rules)).accepted_w / table.steps.width_w
    return float(lost[book.offer] @ (shares[table.step_of_row] * book.width_w)) / W_PER_MW
