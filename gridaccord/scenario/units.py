"""The offers of a case's units.

A chain accepts only so many steps, and units offer before the optimum is known. A quadratic cost therefore gets equal
steps, which bound its error, and narrow steps around the dispatch that is expected without stores and strategies.

Some costs are beyond the usual price cap, such as those of the units that model load shedding in PyPSA. A study widens
its limits to fit them. Chains have fixed limits, so a run has to refuse such costs, or cap them.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from functools import lru_cache
from itertools import pairwise

import numpy as np

from coordinator.interval.statements.schedules import STEPS_MAX, Curve, check_curve
from coordinator.market.costs import DEFAULT_SEGMENTS
from coordinator.market.direct.refinement import StepError, focused, step_error
from coordinator.market.errors import OfferError
from coordinator.market.offers import MICRO, PRICE_LIMIT_MICRO_PER_MWH, MarketRules, Offer, Step, check_offer
from coordinator.market.quadratic import MOST_EXTRA_STEPS
from gridaccord.scenario import codes
from gridaccord.scenario.cases import OFFERS_KEPT, MarketInterval, interval_offers
from gridaccord_base.diagnostics import Diagnostic
from topology.grid import Case, CostRow
from topology.plausibility import slope
from topology.varying import COSTS

HIGHEST_COST_PER_MWH = 1_000_000
"""The integers of the market can hold only slightly higher prices."""
_HIGHEST_LOST_LOAD_PER_MWH = 1_050_000
_LOST_LOAD_PER_CAP, _VIOLATION_PER_LOST_LOAD = 4, 10
_NEGLIGIBLE_PRICE_SHARE = 1e-3
_NEGLIGIBLE_COST_SHARE = 1e-4
_SHARED_STEPS = 4096
"""The units of an interval share this many equal steps. More would slow the chains down."""


def rules_for(case: Case, also_per_mwh: float = 0.0) -> MarketRules:
    """Return the usual rules, or wider ones if a cost needs them. Raises OfferError if it is too high for any."""
    usual, cap = MarketRules(), math.ceil(max(dearest_per_mwh(case), also_per_mwh)) * MICRO
    if cap <= usual.price_cap_micro_per_mwh:
        return usual
    lost = min(_LOST_LOAD_PER_CAP * cap, _HIGHEST_LOST_LOAD_PER_MWH * MICRO)
    return MarketRules(lost, cap, -cap, min(_VIOLATION_PER_LOST_LOAD * lost, PRICE_LIMIT_MICRO_PER_MWH - 1))


def dearest_per_mwh(case: Case) -> float:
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
    return replace(offer, steps=tuple(Step(width_w, rules.capped(price)) for width_w, price in offer.steps))


def has_quadratic_costs(case: Case) -> bool:
    return any(any(cost.polynomial[2:]) for cost in case.costs) or bool(case.table.of_element(COSTS[2]))


def unit_offers(
    case: Case,
    interval: MarketInterval,
    rules: MarketRules,
    focus_w: Mapping[str, int] | None,
    *,
    may_cap: bool,
    relax_minimum: bool = True,
    segments: int | None = None,
    on_chains: bool = True,
) -> list[Offer]:
    """Return the offers of all units, under the names of their resources. Raises OfferError.

    `focus_w` has the expected dispatch by resource. With None, or with `segments`, a quadratic cost gets equal steps.
    In memory, an empty focus gives only a few steps, from which the clearing begins to refine.
    """
    cuts = segments or DEFAULT_SEGMENTS
    offers = interval_offers(case, interval, segments=cuts, relax_minimum=relax_minimum, asset="EUR")
    share = _SHARED_STEPS // max(1, sum(offer.true_cost is not None for offer in offers)) if on_chains or focus_w else 0
    equal_steps = min(max(share, DEFAULT_SEGMENTS), STEPS_MAX - MOST_EXTRA_STEPS)
    found = []
    for offer in offers:
        name = case.grid.resource_names[offer.id]
        stepped = offer if focus_w is None or segments else focused(offer, rules, focus_w.get(name), equal_steps)
        # Offers that differ only in `true_cost` are equal, so those that have one cannot be looked up.
        checked = _checked_once if stepped.true_cost is None else _checked
        found.append(checked(stepped, name, rules, may_cap=may_cap, on_chains=on_chains))
    return found


def _checked(offer: Offer, name: str, rules: MarketRules, *, may_cap: bool, on_chains: bool) -> Offer:
    capped = within_limits(offer, rules, may_cap=may_cap)
    if on_chains:
        check_curve(offer.id, offer.bus, Curve.of(capped), rules)
    else:
        check_offer(capped, rules)
    return replace(capped, id=name, true_cost=offer.true_cost if capped is offer else None)


_checked_once = lru_cache(OFFERS_KEPT)(_checked)


def error_warnings(offers: Iterable[Sequence[Offer]]) -> tuple[Diagnostic, ...]:
    """Return a warning with the bound of the error that steps cause, given the offers of each interval."""
    cost = price = 0.0
    stepped: set[str] = set()
    is_negligible = True
    for of_interval in offers:
        errors = [step_error(offer) for offer in of_interval]
        is_negligible = is_negligible and all(map(_is_negligible, of_interval, errors))
        stepped.update(offer.id for offer, error in zip(of_interval, errors, strict=True) if error.cost_per_h)
        cost = max(cost, sum(one.cost_per_h for one in errors))
        price = max([price, *(one.price_per_mwh for one in errors)])
    bound = f"the error is at most {cost:,.4g} per hour in total cost, and {price:,.4g} per MWh in a unit's offer"
    problem = f"quadratic costs are offered in a limited number of steps: {bound}"
    code = codes.FINE_COST_STEPS if is_negligible else codes.QUADRATIC_COST_STEPS
    return (code(problem, sorted(stepped)),) if cost else ()


def _is_negligible(offer: Offer, error: StepError) -> bool:
    """Compare the errors with the unit's mean marginal cost, and with the cost of its whole range of power."""
    cost = offer.true_cost
    if cost is None:
        return True
    mean_per_mwh = abs(cost.linear + cost.quadratic * (cost.low_mw + cost.high_mw))
    return (
        error.price_per_mwh <= _NEGLIGIBLE_PRICE_SHARE * mean_per_mwh
        and error.cost_per_h <= _NEGLIGIBLE_COST_SHARE * mean_per_mwh * (cost.high_mw - cost.low_mw)
    )
