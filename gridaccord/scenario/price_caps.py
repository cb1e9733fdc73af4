"""Costs beyond the market's usual price cap, such as those of the units that model load shedding in PyPSA.

A study widens its limits to fit them. Chains have fixed limits, so a run has to refuse such costs, or cap them.
"""

from __future__ import annotations

import math
from dataclasses import replace
from itertools import pairwise

import numpy as np

from coordinator.market.errors import OfferError
from coordinator.market.offers import MICRO, PRICE_LIMIT_MICRO_PER_MWH, MarketRules, Offer, Step
from topology.grid import Case, CostRow
from topology.plausibility import slope
from topology.varying import COSTS

HIGHEST_COST_PER_MWH = 1_000_000
"""The integers of the market can hold only slightly higher prices."""
_HIGHEST_LOST_LOAD_PER_MWH = 1_050_000
_LOST_LOAD_PER_CAP, _VIOLATION_PER_LOST_LOAD = 4, 10


def rules_for(case: Case) -> MarketRules:
    """Return the usual rules, or wider ones if a cost needs them. Raises OfferError if it is too high for any."""
    usual, cap = MarketRules(), math.ceil(_dearest_per_mwh(case)) * MICRO
    if cap <= usual.price_cap_micro_per_mwh:
        return usual
    lost = min(_LOST_LOAD_PER_CAP * cap, _HIGHEST_LOST_LOAD_PER_MWH * MICRO)
    return MarketRules(lost, cap, -cap, min(_VIOLATION_PER_LOST_LOAD * lost, PRICE_LIMIT_MICRO_PER_MWH - 1))


def _dearest_per_mwh(case: Case) -> float:
    """Return the highest marginal cost of any unit, without its sign."""
    units, dearest = {unit.id: unit for unit in case.grid.resources if unit.in_service}, 0.0
    costs = {cost.resource: cost for cost in case.costs}
    for name, unit in units.items():
        cost = costs.get(name, CostRow(name))
        pairs = zip(COSTS, (*cost.polynomial, 0.0, 0.0, 0.0), strict=False)
        _, linear, quadratic = (case.table.columns.get((series, name), usual) for series, usual in pairs)
        prices = [linear, *(slope(left, right) for left, right in pairwise(cost.points))]
        dearest = max(dearest, *(float(np.nanmax(np.abs(price))) for price in prices))
        if dearest > HIGHEST_COST_PER_MWH:
            remedy = f"give it a cost of at most {HIGHEST_COST_PER_MWH:,}"
            raise OfferError(f"unit {name}: {dearest:,.0f} per MWh is more than the market can hold; {remedy}")
        at_limit = float(np.nanmax(np.abs(linear) + 2 * quadratic * max(-unit.min_mw, unit.max_mw)))
        dearest = max(dearest, min(at_limit, HIGHEST_COST_PER_MWH))
    return dearest


def within_limits(offer: Offer, rules: MarketRules, *, may_cap: bool) -> Offer:
    """Return an offer with prices between floor and cap. Raises OfferError if that changes it, unless it `may_cap`."""
    floor, cap = rules.price_floor_micro_per_mwh, rules.price_cap_micro_per_mwh
    beyond = [price for _, price in offer.steps if not floor <= price <= cap]
    if not beyond:
        return offer
    if not may_cap:
        problem = f"it costs {beyond[0] / MICRO:,.0f} per MWh, outside {floor // MICRO:,} to {cap // MICRO:,}"
        remedy = "change its cost, or add `cap_offers: true` to the scenario"
        raise OfferError(f"offer {offer.id} at bus {offer.bus}: {problem}; {remedy}")
    return replace(offer, steps=tuple(Step(width_w, min(max(price, floor), cap)) for width_w, price in offer.steps))
