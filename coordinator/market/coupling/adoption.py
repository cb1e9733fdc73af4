"""Checks a round result announced by another hub node, so that this node can adopt it without solving the round.

The checks use integer arithmetic on the public problem of the round. Quantities must be within their bounds. The
announced imbalances must follow from the quantities exactly, except for rounding at converters and `leftovers`. The
announced line overloads must match the flows within a tolerance. Prices must follow the price rule (`price_rule`), and
the accepted quantities must be optimal at these prices, up to the permitted gap.

The checks also catch a node that invents a shortage or a surplus. For example, a result with a shortage must have an
extremely high price. Any supply is worth accepting at that price, so unused supply makes the optimality check fail.

One input is not exact: the constant flow that phase shifters cause on a flowgate. It comes from a matrix inverse in
floating point, so it differs slightly between machines. `Hub.tally` checks the flows again when it counts the votes.
A borderline result must not pass here and then fail in `Hub.tally` on another machine. This module's tolerances are
therefore smaller by `VERIFIER_MARGIN_FINE`.
"""

from __future__ import annotations

from dataclasses import replace

import numpy as np

from coordinator.market.certificate import gap_micro_per_h, highest_price_micro_per_mwh, largest
from coordinator.market.coupling.announcement import Announcement, check_canonical
from coordinator.market.coupling.price_rule import check_round_prices
from coordinator.market.coupling.round_problem import ExactProblem, RoundProblem
from coordinator.market.coupling.wire import read_prices
from coordinator.market.errors import CertificateError, FixedPointRangeError
from coordinator.market.fixed_point import FINE_BITS, PRICE_BITS, dot, exact_sum, multiply
from coordinator.market.leftovers import most_leftover_w
from coordinator.market.limits import refuse_first
from coordinator.market.near_bounds import misplaced_w, priced_bound_w
from coordinator.market.offers import MICRO, MarketRules
from coordinator.market.row_costs import cost_errors
from topology.arrays import IntArray

VERIFIER_MARGIN_FINE = 64
"""The unit is 2**-10 W, so the margin is 1/16 W. Even at 100 GW, floating-point errors are 1,000 times smaller."""


def check_announcement(problem: RoundProblem, announced: Announcement, rules: MarketRules) -> None:
    """Raise ProtocolError or CertificateError unless the result solves the problem. The error names the element."""
    try:
        _check_quantities(problem, announced, rules)
        check_canonical(problem, announced)
        check_round_prices(problem.exact, announced.message, VERIFIER_MARGIN_FINE)
        _check_row_costs(problem.exact, announced)
        _check_gap(problem.exact, announced, rules)
        check_dispatch_prices(problem.exact, announced, rules)
    except FixedPointRangeError as error:
        raise CertificateError("range", "the round's result", str(error)) from error


def check_dispatch_prices(exact: ExactProblem, announced: Announcement, rules: MarketRules) -> None:
    """Check that any dispatch prices are needed, and optimal for the exact bounds.

    Regions publish the offers that these prices call for, so false ones could reveal all offers.
    """
    if not announced.message.HasField("dispatch_prices"):
        return
    strict = replace(rules, most_miss_w=0)
    worth_of_rests = _gap(exact, announced, strict)[0] - _gap(exact, announced, rules)[0]
    if 4 * worth_of_rests <= rules.gap_floor_micro_per_h:
        raise CertificateError("price", "the dispatch prices", "no bound has a rest that is worth using")
    energy, shadow = read_prices(announced.message.dispatch_prices, len(exact.base_w), len(exact.gate_min_w))
    before = replace(announced, energy_price=energy, shadow_price=shadow)
    if not np.array_equal(shadow[exact.costs.gate], announced.shadow_price[exact.costs.gate]):
        raise CertificateError("price", "the dispatch prices", "they change the price of a row with a cost")
    _check_gap(exact, before, strict)


def _check_quantities(problem: RoundProblem, announced: Announcement, rules: MarketRules) -> None:
    exact = problem.exact
    quantity = np.concatenate([announced.accepted_w, announced.link_w])
    outside = np.flatnonzero((quantity < exact.lower_w) | (quantity > exact.upper_w))
    if outside.size:
        first = int(outside[0])
        link = first - problem.step_count
        element = f"controllable link {link}" if link >= 0 else f"published step {first}"
        limits = f"{exact.lower_w[first]} W and {exact.upper_w[first]} W"
        raise CertificateError("range", element, f"{quantity[first]} W is not between {limits}")
    missed = exact.base_w + exact.balance.exact_sums(quantity) - announced.imbalance_w
    leftover_w = most_leftover_w(rules, exact.balance, exact.lower_w, exact.upper_w)
    for row in np.flatnonzero(np.abs(missed) > exact.balance.rounding_w + leftover_w)[:1].tolist():
        reason = f"its imbalance is {announced.imbalance_w[row] + missed[row]} W, not {announced.imbalance_w[row]} W"
        raise CertificateError("balance", exact.row_names[row], reason)
    _check_violations(exact, announced, quantity, rules)


def _check_violations(exact: ExactProblem, announced: Announcement, quantity: IntArray, rules: MarketRules) -> None:
    """Check that each flowgate's announced overload matches its actual overload, within the tolerance."""
    if not len(exact.gate_min_w):
        return
    flow = _flow_fine(exact, quantity)
    low, high = exact.gate_min_w << FINE_BITS, exact.gate_max_w << FINE_BITS
    excess = np.maximum(0, np.maximum(flow - high, low - flow))
    miss = excess - (announced.violation_w << FINE_BITS)
    worst = int(np.abs(miss).argmax())
    if abs(int(miss[worst])) > (rules.tolerance_w << FINE_BITS) - VERIFIER_MARGIN_FINE:
        reason = (
            f"its flow exceeds its limit by {excess[worst] >> FINE_BITS} W, "
            f"not by the announced {announced.violation_w[worst]} W"
        )
        raise CertificateError("limit", f"flowgate {exact.row_names[len(exact.base_w) + worst]}", reason)


def _flow_fine(exact: ExactProblem, quantity: IntArray) -> IntArray:
    return exact.site_factors.exact_flows(quantity << FINE_BITS) + exact.loading_fine


def _check_row_costs(exact: ExactProblem, announced: Announcement) -> None:
    """Check that each row with a cost has minus its marginal cost as its shadow price.

    The costs are convex. So a dispatch that is optimal at these fixed prices is the optimum of the quadratic program.
    """
    costs = exact.costs
    shadow_price = announced.shadow_price[costs.gate]
    # Prices that only call for more offers need not count the rows.
    if not (shadow_price.any() or (announced.balanced and costs.gate.size)):
        return
    flow_w = _flow_fine(exact, np.append(announced.accepted_w, announced.link_w))[costs.gate] >> FINE_BITS
    errors = cost_errors(costs, flow_w, shadow_price, largest(announced.energy_price, announced.shadow_price))
    names = exact.row_names[len(exact.base_w) :]
    refuse_first("price", errors > 1, lambda row: names[costs.gate[row]], "its price is not its marginal cost")


def _check_gap(exact: ExactProblem, announced: Announcement, rules: MarketRules) -> None:
    """Check that the accepted quantities are optimal at the announced prices, within the gap tolerance."""
    gap, allowed, worst = _gap(exact, announced, rules)
    if gap > allowed:
        steps = len(announced.accepted_w)
        element = f"published step {worst}" if worst < steps else f"controllable link {worst - steps}"
        raise CertificateError("gap", element, f"the gap is {gap} micro-units per hour, but only {allowed} are allowed")


def _gap(exact: ExactProblem, announced: Announcement, rules: MarketRules) -> tuple[int, int, int]:
    """Return the gap and its tolerance in micro-units per hour, and the column with the largest term."""
    quantity, steps = np.concatenate([announced.accepted_w, announced.link_w]), len(announced.accepted_w)
    energy, mu = announced.energy_price, announced.shadow_price
    reduced = (exact.price_micro_per_mwh << PRICE_BITS) - exact.balance.worth(energy)
    reduced = reduced - exact.site_factors.exact_prices(mu)
    # Without anchors, no bound needs more tolerance than rounding explains.
    traded_w = exact_sum(np.abs(quantity)) + exact_sum(np.abs(exact.unpublished_supply_w))
    rounding_w = misplaced_w(traded_w, exact.committed_steps, len(energy), has_anchors=False)
    most_w = rules.most_miss_w if exact.anchors.size else min(rules.most_miss_w, rounding_w)
    away_w = quantity - priced_bound_w(reduced, quantity, exact.lower_w, exact.upper_w, most_w)
    # Skip offer steps that are rightly accepted in full or rightly rejected, since they add nothing to the gap.
    # Otherwise an extreme price at a converter could make `multiply` overflow.
    terms = multiply(np.where(away_w == 0, 0, reduced), away_w)
    flow_fine = _flow_fine(exact, quantity)
    limit = priced_bound_w(mu, flow_fine >> FINE_BITS, exact.gate_min_w, exact.gate_max_w, most_w) << FINE_BITS
    has_limit = mu != 0
    has_limit[exact.costs.gate] = False
    gates = dot(mu, np.where(has_limit, flow_fine - limit, 0)) >> FINE_BITS
    gates += (rules.line_violation_micro_per_mwh << PRICE_BITS) * exact_sum(announced.violation_w)
    cost = dot(np.abs(exact.price_micro_per_mwh), np.abs(quantity)) // MICRO
    offered, widths = exact.price_micro_per_mwh[:steps], exact.upper_w[:steps]
    dearest = highest_price_micro_per_mwh(offered, widths, announced.accepted_w, energy, mu)
    gap, allowed = gap_micro_per_h(terms.total() + gates), rules.gap_tolerance_micro_per_h(cost, dearest, len(energy))
    return gap, allowed, int(terms.high.argmax()) if len(quantity) else 0
