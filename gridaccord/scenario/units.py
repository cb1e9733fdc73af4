"""The offers of a case's units.

A chain accepts only so many steps, and units offer before the optimum is known. A quadratic cost therefore gets equal
steps, which bound its error, and narrow steps around the dispatch that is expected without stores and strategies.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from coordinator.interval.statements.schedules import STEPS_MAX, Curve, check_curve
from coordinator.market.costs import DEFAULT_SEGMENTS
from coordinator.market.offers import MarketRules, Offer, check_offer
from coordinator.market.quadratic import MOST_EXTRA_STEPS
from coordinator.market.refinement import focused, step_error
from gridaccord.scenario.cases import MarketInterval, interval_offers
from gridaccord.scenario.price_caps import within_limits
from topology.grid import Case
from topology.varying import COSTS

_SHARED_STEPS = 4096
"""The units of an interval share this many equal steps. More would slow the chains down."""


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
    equal_steps, found = min(max(share, DEFAULT_SEGMENTS), STEPS_MAX - MOST_EXTRA_STEPS), []
    for offer in offers:
        name = case.grid.resource_names[offer.id]
        stepped = offer if focus_w is None or segments else focused(offer, rules, focus_w.get(name), equal_steps)
        capped = within_limits(stepped, rules, may_cap=may_cap)
        if on_chains:
            check_curve(offer.id, offer.bus, Curve.of(capped), rules)
        else:
            check_offer(capped, rules)
        found.append(replace(capped, id=name, true_cost=stepped.true_cost if capped is stepped else None))
    return found


def error_warnings(offers: Iterable[Sequence[Offer]]) -> tuple[str, ...]:
    """Return a warning with the bound of the error that steps cause, given the offers of each interval."""
    cost = price = 0.0
    for of_interval in offers:
        errors = [step_error(offer) for offer in of_interval]
        cost = max(cost, sum(one.cost_per_h for one in errors))
        price = max([price, *(one.price_per_mwh for one in errors)])
    bound = f"the error is at most {cost:,.4g} per hour in total cost, and {price:,.4g} per MWh in a unit's offer"
    return (f"quadratic costs are offered in a limited number of steps: {bound}",) if cost else ()
