"""The integer certificate: it proves that a clearing is feasible, and bounds how far its welfare is from the optimum.

`verify` does not solve anything. It checks these conditions in integers, with the same result on every machine:

1. range       each offer step's accepted power is between 0 and the step's width, and each link is within its limits;
2. balance     accepted injections sum to zero exactly in each AC component, except for a few watts caused by
               rounding at converters (`sites.rounding_w`) and at links with a minimum flow (`leftovers`);
3. bus         at every bus the injection equals the outgoing flows within `tolerance_w`, and angles are within
               ANGLE_BOX_RAD;
4. limit       every flow is within its limit, allowing for `tolerance_w` and for any violation that the clearing
               declares;
5. price       every LMP equals the energy price plus the sum of shadow price * sensitivity, within `price_tolerance`;
6. gap         the welfare gap is within the tolerance of the market rules.

Each further kind of limit, such as losses and voltages, adds its own checks and terms (see `limits`). Two checks of
outages need the inverse of the network's matrix, and so use floating point: that the factors are true,
and that the clearing lists every limit that matters.

The gap is a sum of terms that are never negative, except for rounding (weak duality; Neumaier and Shcherbina, "Safe
bounds in linear and mixed-integer linear programming", Math. Program. 99, 2004). Below, lambda is an LMP and mu is a
shadow price. There are five kinds of terms:

* step       (c - lambda) p - min(0, c - lambda) w, for an offer step with price c, width w and accepted power p.
             This term is positive if an expensive step was accepted, or a cheap one was rejected.
* line       mu * (flow - limit), with the lower limit if mu > 0 and the upper limit otherwise.
             This term is positive if a line has a shadow price although its flow is not at that limit.
* link       The additional congestion rent that the link would earn at its most profitable flow.
* bus        An allowance for rounded angles and prices. It grows with the errors found in checks 3 and 5.
* converter  An allowance for rounded power and prices at each bus of a converter.

The pricing run counts a bound as reached within its own tolerance (see `near_bounds`). So each of the first three terms
leaves out the power within that tolerance, and the gap is that of the problem with the bounds moved so far.

At a converter, lambda is the value of the outputs minus the price of the input (see `coordinator.market.sites`).

If the gap is too large, the error names its largest term. If every term is zero, the clearing satisfies the optimality
conditions of the problem.

A region checks its own part with `certify_region`. The gap of the whole grid is the sum of the regions' gaps, plus
terms for tie-lines and links that anyone can compute (see `coordinator.market.coupling.public`). A network that is not
divided into regions counts as one region without tie-lines.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace

import numpy as np
import scipy.sparse as sp

from coordinator.market.clearing import Clearing, Problem, first_limits
from coordinator.market.component_balance import balance_of, column_bounds_w
from coordinator.market.errors import CertificateError, FixedPointRangeError
from coordinator.market.fixed_point import (
    ANGLE_BITS,
    PRICE_BITS,
    WideArray,
    dot,
    exact_sum,
    magnitude,
    multiply,
    widened,
)
from coordinator.market.leftovers import LEFTOVER_BITS, most_leftover_w
from coordinator.market.limits import Limits
from coordinator.market.losses import Losses
from coordinator.market.near_bounds import misplaced_w, priced_bound_w
from coordinator.market.offers import MICRO, Objective, StepKind
from coordinator.market.sites import price_at_sites
from topology.arrays import IntArray
from topology.units import UNLIMITED_W

ANGLE_BOX_RAD = 256
"""The largest angle that a clearing may have. The gap's allowance for rounded prices is proportional to it."""
_PRICE_TOLERANCE = 1 << (PRICE_BITS - 4)
_PRICE_TOLERANCE_SHIFT = 34
_ROUNDED_ROWS_SHIFT = 7
"""A published row is off by up to 2**-11 W per rad. This allows for 16 such rows at the largest price."""
_RESIDUAL_BITS = 10
_FLOW_BOX_W = 1 << 40
_SMALL_GAP_MICRO_PER_H = 100
_MICRO_SCALE = MICRO << PRICE_BITS


@dataclass(frozen=True)
class TieTerms:
    """The tie-line ends of one region, as its certificate needs them.

    `bus` is the bus in the region. `sign` is +1 where the tie-line starts and -1 where it ends. `flow_exact` is in
    2**-40 W. `price_slack` = LMP at the start - LMP at the end - shadow price, in fixed point. Flow and
    price slack follow from public integers, so the regions at both ends see the same values.
    """

    bus: IntArray
    sign: IntArray
    susceptance_w_per_rad: IntArray
    flow_exact: WideArray
    price_slack: IntArray

    @staticmethod
    def none() -> TieTerms:
        """Return the terms of a region without tie-lines."""
        empty = np.zeros(0, dtype=np.int64)
        return TieTerms(empty, empty, empty, WideArray(empty, empty), empty)


@dataclass(frozen=True)
class Certificate:
    """The result of the checks: the objective, and an upper bound on the welfare gap.

    `objective` and `gap_exact` are exact, so the values of several regions can be added.
    `residual_w` is the largest imbalance at a bus, and `overload_w` is the largest overload of a line.
    `shed_w` and `curtailed_w` list unserved demand and curtailed injections by bus id; `violation_w` lists violated
    limits by branch id.
    """

    objective: Objective
    gap_exact: int
    residual_w: int
    overload_w: int
    shed_w: dict[str, int] = field(default_factory=dict)
    curtailed_w: dict[str, int] = field(default_factory=dict)
    violation_w: dict[str, int] = field(default_factory=dict)

    @property
    def objective_micro_per_h(self) -> int:
        """The objective in whole micro-units per hour."""
        return self.objective.micro_per_h

    @property
    def gap_micro_per_h(self) -> int:
        """The bound on the welfare gap, rounded up."""
        return gap_micro_per_h(self.gap_exact)


def gap_micro_per_h(gap_exact: int) -> int:
    """Convert an exact gap (W * price in fixed point) to micro-units per hour, rounded up."""
    return -(-gap_exact // _MICRO_SCALE)


def verify(problem: Problem, clearing: Clearing) -> Certificate:
    """Check the clearing of a whole network and return its certificate. Raises CertificateError if a check fails."""
    _check_shapes(problem, clearing)
    _check_range(problem, clearing)
    _check_balance(problem, clearing)
    balances = int(problem.network.components.max()) + 1
    if not problem.steps.anchors.size:
        # No bound needs more tolerance than rounding explains.
        traded_w = exact_sum(clearing.accepted_w) + exact_sum(np.abs(clearing.link_w))
        rounding_w = misplaced_w(traded_w, problem.steps.count, balances, has_anchors=False)
        problem = replace(problem, rules=replace(problem.rules, most_miss_w=min(problem.rules.most_miss_w, rounding_w)))
    injection_w = clearing.injection_w(problem)
    certificate = certify_region(problem, clearing, TieTerms.none(), injection_w, clearing.added_price())
    more = _link_terms(problem, clearing).total() + _gap_of_limits(problem, clearing)
    bounds = clearing.outages, *clearing.others
    violation_w = sum(exact_sum(one.violation_w) for one in bounds)
    penalty = violation_w * problem.rules.line_violation_micro_per_mwh
    objective = Objective(certificate.objective.exact + penalty)
    certificate = replace(certificate, objective=objective, gap_exact=certificate.gap_exact + more)
    steps, announced = problem.steps, (clearing.price, clearing.shadow_price, *(one.shadow_price for one in bounds))
    dearest = highest_price_micro_per_mwh(steps.price_micro_per_mwh, steps.width_w, clearing.accepted_w, *announced)
    tolerance = problem.rules.gap_tolerance_micro_per_h(certificate.objective_micro_per_h, dearest, balances)
    if certificate.gap_micro_per_h > tolerance:
        _raise_largest_term(problem, clearing, certificate.gap_micro_per_h, tolerance)
    return certificate


def _gap_of_limits(problem: Problem, clearing: Clearing) -> int:
    network, stated = problem.network, {type(one): one for one in clearing.limits}
    limits, flow_w = [stated.get(type(one), one) for one in first_limits(network)], clearing.flow_w(network)
    operation = problem.operation(clearing.accepted_w, clearing.link_w)
    gap = 0
    verified: list[Limits] = []
    # Losses come last, because they rely on proven voltages.
    for kind in sorted(limits, key=lambda kind: isinstance(kind, Losses)):
        gap += kind.at(operation).beside(verified).verified_gap(network, flow_w, clearing.price, problem.rules)
        verified.append(kind)
    return gap


def certify_region(
    problem: Problem, clearing: Clearing, ties: TieTerms, injection_w: IntArray, added_price: IntArray | int = 0
) -> Certificate:
    """Check one region's part of a clearing and return its certificate.

    This function skips the component balances and the total gap, because anyone can check those with public data.
    `injection_w` is the net injection at each of the region's buses, including links. `added_price` is the shadow
    price that other limits put on each branch; the caller adds their terms to the gap. Raises CertificateError.
    """
    network, steps, rules = problem.network, problem.steps, problem.rules
    _check_range(problem, clearing)
    flow_exact = clearing.flow_exact(network)
    flow_w = flow_exact.rounded() + network.shift_flow_w
    residual = _bus_residual(problem, clearing, ties, injection_w, flow_exact)
    overload = _check_limits(problem, clearing, flow_w)
    price_residual = _price_residual(problem, replace(clearing, shadow_price=clearing.shadow_price + added_price), ties)
    bus_gap = dot(np.abs(clearing.price), residual) >> _RESIDUAL_BITS
    bus_gap += _price_gap(problem, price_residual)
    shed, curtailed = _unserved(problem, clearing)
    unserved_w = 0 if clearing.losses is None else exact_sum(clearing.losses.violation_w)
    return Certificate(
        objective=Objective(
            steps.objective_exact(clearing.accepted_w)
            + (exact_sum(clearing.violation_w) + unserved_w) * rules.line_violation_micro_per_mwh
        ),
        gap_exact=_step_terms(problem, clearing).total()
        + _line_terms(problem, clearing, flow_w).total()
        + bus_gap
        + _conversion_terms(problem, clearing),
        residual_w=int(residual.max(initial=0)) >> _RESIDUAL_BITS,
        overload_w=overload,
        shed_w=shed,
        curtailed_w=curtailed,
        violation_w={network.branch_ids[i]: int(clearing.violation_w[i]) for i in np.flatnonzero(clearing.violation_w)},
    )


def price_tolerance(*prices: IntArray) -> int:
    """Return how far an LMP may deviate from its formula: 1/16 micro-unit per MWh, plus 2**-34 of the largest price."""
    return _PRICE_TOLERANCE + (largest(*prices) >> _PRICE_TOLERANCE_SHIFT)


def highest_price_micro_per_mwh(
    price_micro_per_mwh: IntArray, width_w: IntArray, accepted_w: IntArray, *announced: IntArray
) -> int:
    """Return the highest price in a clearing, ignoring signs. The gap's tolerance depends on this price.

    All `announced` prices count, such as LMPs and shadow prices. An offer step's price counts in two cases. Either
    price > 0 and some of the step is accepted, or price < 0 and some of it is rejected. Both cases raise the total
    cost.

    An accepted offer step can cost more than every announced price, because power within the grain sets no price (see
    `last_mw`). Suppose that the market accepts only 5 W of an expensive step. A cheaper step then sets the announced
    price, although the expensive step adds to the cost.
    """
    in_use = np.where(price_micro_per_mwh > 0, accepted_w > 0, accepted_w < width_w)
    return max(-(-largest(*announced) >> PRICE_BITS), largest(price_micro_per_mwh[in_use]))


def largest(*arrays: IntArray) -> int:
    """Return the largest magnitude in these arrays."""
    return max(map(magnitude, arrays))


def _check_shapes(problem: Problem, clearing: Clearing) -> None:
    network = problem.network
    expected = {
        "accepted_w": problem.steps.count,
        "angle": network.bus_count,
        "price": network.bus_count,
        "shadow_price": network.branch_count,
        "violation_w": network.branch_count,
        "link_w": len(network.link_ids),
    }
    for name, size in expected.items():
        actual = len(getattr(clearing, name))
        if actual != size:
            raise CertificateError("shape", name, f"has {actual} entries, but the problem has {size}")
    lines = clearing.outages.terms.line
    if ((lines < 0) | (lines >= (0 if network.security is None else network.branch_count))).any():
        raise CertificateError("shape", "outages", "a limit names an outage that the problem does not have")
    first, stated = first_limits(network), [type(one) for one in clearing.limits]
    if len({*stated}) < len(stated) or not {type(one) for one in first if one} <= {*stated} <= {*map(type, first)}:
        raise CertificateError("shape", "limits", "its resistances or kinds of limits are not those of the problem")


def _check_range(problem: Problem, clearing: Clearing) -> None:
    width = problem.steps.width_w
    if exact_sum(np.abs(clearing.accepted_w)) + exact_sum(problem.steps.withdrawal_w) >= 1 << 62:
        raise FixedPointRangeError("accepted quantities and withdrawals add up to more than 2**62 W")
    bad = np.flatnonzero((clearing.accepted_w < 0) | (clearing.accepted_w > width))
    if bad.size:
        step = int(bad[0])
        accepted = int(clearing.accepted_w[step])
        raise CertificateError("range", step_label(problem, step), f"{accepted} W accepted of {int(width[step])} W")
    if (clearing.violation_w < 0).any():
        branch = int(np.flatnonzero(clearing.violation_w < 0)[0])
        raise CertificateError("range", problem.network.branch_labels[branch], "its published violation is negative")


def _check_balance(problem: Problem, clearing: Clearing) -> None:
    network = problem.network
    for link in np.flatnonzero((clearing.link_w < network.link_min_w) | (clearing.link_w > network.link_max_w)):
        raise CertificateError(
            "range", f"link {network.link_ids[link]}", f"carries {int(clearing.link_w[link])} W, beyond its limits"
        )
    net = np.zeros(int(network.components.max()) + 1, dtype=np.int64)
    np.add.at(net, network.components, clearing.injection_w(problem))
    balance = balance_of(problem)
    allowed_w = balance.rounding_w + most_leftover_w(problem.rules, balance, *column_bounds_w(problem))
    for component in np.flatnonzero(np.abs(net) > allowed_w):
        first = network.bus_ids[int(np.flatnonzero(network.components == component)[0])]
        raise CertificateError(
            "balance", f"component of bus {first}", f"injections sum to {int(net[component])} W, not 0"
        )


def _link_terms(problem: Problem, clearing: Clearing) -> WideArray:
    """Return how much more congestion rent each link would earn at these prices if it carried its best flow."""
    network = problem.network
    value = clearing.price[network.link_to] - clearing.price[network.link_from]
    best = priced_bound_w(-value, clearing.link_w, network.link_min_w, network.link_max_w, problem.rules.most_miss_w)
    return multiply(value, best - clearing.link_w)


def _bus_residual(
    problem: Problem, clearing: Clearing, ties: TieTerms, injection_w: IntArray, flow_exact: WideArray
) -> IntArray:
    """Return |injection - outgoing flows| per bus in 2**-10 W, rounded up.

    Raises CertificateError if a residual exceeds the tolerance, or if an angle is out of range.
    """
    network, size = problem.network, problem.network.bus_count
    shifted = injection_w.copy()
    np.subtract.at(shifted, network.from_bus, network.shift_flow_w)
    np.add.at(shifted, network.to_bus, network.shift_flow_w)
    residual = widened(shifted, ANGLE_BITS)
    residual = residual - flow_exact.scattered(network.from_bus, size) + flow_exact.scattered(network.to_bus, size)
    outgoing = ties.sign > 0
    for chosen, out in ((outgoing, True), (~outgoing, False)):
        part = WideArray(ties.flow_exact.high[chosen], ties.flow_exact.low[chosen]).scattered(ties.bus[chosen], size)
        residual = residual - part if out else residual + part
    magnitude = residual.absolute()
    in_range = magnitude.high < 1 << 40
    scaled = (np.where(in_range, magnitude.high, 1 << 40) << _RESIDUAL_BITS) + (
        magnitude.low >> (ANGLE_BITS - _RESIDUAL_BITS)
    )
    scaled += magnitude.low > 0
    excess = scaled - (problem.rules.tolerance_w << _RESIDUAL_BITS)
    if (excess > 0).any():
        # The leftover of a link of several GW can exceed the tolerance. It stays at the link's end, which has no lines.
        by_links_w = injection_w - problem.injection_w(clearing.accepted_w, np.zeros_like(clearing.link_w))
        by_links_w[np.concatenate([network.from_bus, network.to_bus, ties.bus])] = 0
        excess -= np.abs(by_links_w) >> LEFTOVER_BITS << _RESIDUAL_BITS
    worst = int(excess.argmax()) if size else 0
    if size and excess[worst] > 0:
        miss = residual.at(worst) / (1 << ANGLE_BITS)
        raise CertificateError(
            "bus", f"bus {network.bus_ids[worst]}", f"injection minus outgoing flow is {miss:.1f} W, not 0"
        )
    box = ANGLE_BOX_RAD << ANGLE_BITS
    far = np.flatnonzero(np.abs(clearing.angle) > box)
    if far.size:
        raise CertificateError("bus", f"bus {network.bus_ids[far[0]]}", f"angle is outside +-{ANGLE_BOX_RAD} rad")
    return scaled


def _check_limits(problem: Problem, clearing: Clearing, flow_w: IntArray) -> int:
    """Return the largest undeclared overload in W. Raises CertificateError if it exceeds the tolerance."""
    network = problem.network
    excess = np.maximum(flow_w - network.flow_max_w, network.flow_min_w - flow_w) - clearing.violation_w
    worst = int(excess.argmax()) if excess.size else 0
    if excess.size and excess[worst] > problem.rules.tolerance_w:
        low, high = int(network.flow_min_w[worst]), int(network.flow_max_w[worst])
        raise CertificateError(
            "limit",
            network.branch_labels[worst],
            f"carries {int(flow_w[worst])} W, but its limits are {low} W and {high} W"
            + (
                f" with a published violation of {clearing.violation_w[worst]} W" if clearing.violation_w[worst] else ""
            ),
        )
    return max(0, int(excess[worst])) if excess.size else 0


def _price_residual(problem: Problem, clearing: Clearing, ties: TieTerms) -> WideArray:
    """Return a residual for each bus, which is zero if the LMPs follow from the shadow prices.

    Each line has the term susceptance * (LMP at from-bus - LMP at to-bus - shadow price). This term is added to the
    residual of its from-bus, and subtracted from that of its to-bus. Raises CertificateError if a residual exceeds the
    tolerance.
    """
    network, size = problem.network, problem.network.bus_count
    slack = clearing.price[network.from_bus] - clearing.price[network.to_bus] - clearing.shadow_price
    pull = multiply(network.susceptance_w_per_rad, slack)
    residual = pull.scattered(network.from_bus, size) - pull.scattered(network.to_bus, size)
    tie_pull = multiply(ties.susceptance_w_per_rad, ties.sign * ties.price_slack)
    residual = residual + tie_pull.scattered(ties.bus, size)
    strength = np.zeros(size, dtype=np.int64)
    for index in (network.from_bus, network.to_bus):
        np.add.at(strength, index, np.abs(network.susceptance_w_per_rad))
    np.add.at(strength, ties.bus, np.abs(ties.susceptance_w_per_rad))
    tolerance = price_tolerance(clearing.price, clearing.shadow_price, ties.price_slack)
    allowed = multiply(strength, np.full(size, tolerance, dtype=np.int64))
    over = np.flatnonzero((residual.absolute() - allowed).high >= 0)
    # The error of a published row does not shrink with the susceptances. The gap counts the whole residual anyway.
    least_allowed = largest(clearing.price, clearing.shadow_price) >> _ROUNDED_ROWS_SHIFT
    over = over[[(residual.absolute().at(i) > max(allowed.at(i), least_allowed)) for i in over.tolist()]]
    if over.size:
        bus = int(over[0])
        miss = abs(residual.at(bus)) / max(1, int(strength[bus])) / _MICRO_SCALE
        raise CertificateError(
            "price",
            f"bus {network.bus_ids[bus]}",
            f"its LMP {_money(clearing.price[bus])} per MWh does not follow from the shadow prices around it "
            f"(off by {miss:.6g} per MWh)",
        )
    return residual


def _price_gap(problem: Problem, residual: WideArray) -> int:
    """Return a bound on the sum of price residual * change of angle, between this clearing and any other.

    A rounded price leaves large, opposite residuals at the ends of a strong line. But such a line keeps its two angles
    together, as long as flows are below 1 TW. So the residuals are summed along a forest of the strongest lines.
    """
    network, size = problem.network, problem.network.bus_count
    plain = 2 * ANGLE_BOX_RAD * residual.absolute().total()
    if gap_micro_per_h(plain) <= _SMALL_GAP_MICRO_PER_H:
        return plain
    # A further node joins all buses, by the susceptance at which the flow's bound equals that of an angle.
    strength = np.append(np.abs(network.susceptance_w_per_rad), np.full(size, _FLOW_BOX_W // ANGLE_BOX_RAD))
    ends = np.c_[np.sort([network.from_bus, network.to_bus], axis=0), [np.arange(size), np.full(size, size)]]
    strongest = np.argsort(-strength, kind="stable")
    rank = np.unique(ends[:, strongest], axis=1, return_index=True)[1]
    graph = sp.csr_matrix((rank + 1.0, tuple(ends[:, strongest[rank]])), (size + 1, size + 1))
    forest = sp.csgraph.minimum_spanning_tree(graph).tocoo()
    order, parent = sp.csgraph.breadth_first_order(forest, size, directed=False)
    to_parent = np.zeros(size, dtype=np.int64)
    child = np.where(parent[forest.row] == forest.col, forest.row, forest.col)
    to_parent[child] = strength[strongest[forest.data.astype(np.int64) - 1]]
    beyond, total = [*map(residual.at, range(size)), 0], 0
    for bus in order[:0:-1].tolist():
        total += -(-2 * _FLOW_BOX_W * abs(beyond[bus]) // int(to_parent[bus]))
        beyond[parent[bus]] += beyond[bus]
    return min(plain, total)


def _step_terms(problem: Problem, clearing: Clearing) -> WideArray:
    steps = problem.steps
    margin = steps.price - price_at_sites(problem.network, clearing.price)[steps.bus]
    due_w = priced_bound_w(margin, clearing.accepted_w, 0, steps.width_w, problem.rules.most_miss_w)
    return multiply(margin, np.where(margin == 0, 0, clearing.accepted_w - due_w))


def _conversion_terms(problem: Problem, clearing: Clearing) -> int:
    """Return the part of the gap that allows for rounding at converters.

    At each bus of a converter, the power may be off by half a watt, and the price by half a fixed-point unit.
    """
    conversions, steps = problem.network.conversions, problem.steps
    if not conversions.ids:
        return 0
    width_w = np.bincount(steps.bus, weights=steps.width_w, minlength=len(problem.network.site_ids)).astype(np.int64)
    width_w = width_w[problem.network.bus_count :][conversions.converter]
    return exact_sum((np.abs(clearing.price[conversions.bus]) + width_w + 1) >> 1)


def _line_terms(problem: Problem, clearing: Clearing, flow_w: IntArray) -> WideArray:
    """Return each line's part of the gap: shadow price * (flow - limit), plus the cost of its published violation."""
    network = problem.network
    mu = clearing.shadow_price
    limit = np.where(mu > 0, network.flow_min_w, network.flow_max_w)
    unlimited = np.flatnonzero((mu != 0) & (np.abs(limit) >= UNLIMITED_W))
    if unlimited.size:
        label = network.branch_labels[int(unlimited[0])]
        raise CertificateError(
            "gap", label, f"has a shadow price of {_money(mu[unlimited[0]])} but no limit in that direction"
        )
    price = problem.rules.line_violation_micro_per_mwh << PRICE_BITS
    excessive = np.flatnonzero(np.abs(mu) > price)
    if excessive.size:
        label = network.branch_labels[int(excessive[0])]
        raise CertificateError(
            "gap", label, f"shadow price {_money(mu[excessive[0]])} exceeds the line violation price"
        )
    limit = priced_bound_w(mu, flow_w, network.flow_min_w, network.flow_max_w, problem.rules.most_miss_w)
    terms = complementarity(mu, flow_w, limit, clearing.flow_exact(network))
    if clearing.violation_w.any():
        terms = terms + multiply(np.full_like(mu, price), clearing.violation_w)
    return terms


def complementarity(
    shadow_price: IntArray, flow_w: IntArray, limit_w: IntArray, flow_exact: WideArray | None = None
) -> WideArray:
    """Return an upper bound on shadow price * (flow - limit) for each line.

    `flow_exact` tells what rounding has taken from `flow_w`. Without it, each line adds |shadow price| * 0.5 W, which
    exceeds the allowed gap if hundreds of lines are full.
    """
    missing, size = multiply(shadow_price, np.where(shadow_price != 0, flow_w - limit_w, 0)), np.abs(shadow_price)
    if flow_exact is None:
        return missing + multiply((size + 1) >> 1, np.ones_like(size))
    rest = flow_exact.low - ((flow_exact.rounded() - flow_exact.high) << ANGLE_BITS)
    parts = -(-np.sign(shadow_price) * rest >> (ANGLE_BITS - _RESIDUAL_BITS))
    return missing + multiply((size >> _RESIDUAL_BITS) + (parts > 0), parts)


def _unserved(problem: Problem, clearing: Clearing) -> tuple[dict[str, int], dict[str, int]]:
    steps, ids = problem.steps, problem.network.site_ids
    shed: dict[str, int] = {}
    curtailed: dict[str, int] = {}
    for step in np.flatnonzero((steps.kind == StepKind.SHED) & (clearing.accepted_w > 0)):
        shed[ids[steps.bus[step]]] = int(clearing.accepted_w[step])
    for step in np.flatnonzero((steps.kind == StepKind.CURTAILABLE) & (clearing.accepted_w < steps.width_w)):
        curtailed[ids[steps.bus[step]]] = int(steps.width_w[step] - clearing.accepted_w[step])
    return shed, curtailed


def _raise_largest_term(problem: Problem, clearing: Clearing, gap: int, tolerance: int) -> None:
    """Raise the error for a gap that is too large. The message names the largest term."""
    network = problem.network
    flow_w = clearing.flow_exact(network).rounded() + network.shift_flow_w
    step_terms, line_terms = _step_terms(problem, clearing), _line_terms(problem, clearing, flow_w)
    worst_step = int(step_terms.high.argmax()) if problem.steps.count else -1
    worst_line = int(line_terms.high.argmax()) if network.branch_count else -1
    step_gap = step_terms.at(worst_step) if worst_step >= 0 else 0
    line_gap = line_terms.at(worst_line) if worst_line >= 0 else 0
    total = f"the gap is {gap} micro-units per hour, but only {tolerance} are allowed"
    if network.link_ids:
        link_terms = _link_terms(problem, clearing)
        link = int(link_terms.high.argmax())
        if link_terms.at(link) > max(step_gap, line_gap):
            carried = int(clearing.link_w[link])
            raise CertificateError(
                "gap",
                f"link {network.link_ids[link]}",
                f"carries {carried} W but could earn more at another flow; {total}",
            )
    if max(step_gap, line_gap) * 2 <= gap * _MICRO_SCALE // max(1, problem.steps.count + network.branch_count):
        raise CertificateError("gap", network.name, f"rounding residuals of prices and angles are too large; {total}")
    if step_gap >= line_gap:
        price = price_at_sites(network, clearing.price)[problem.steps.bus[worst_step]]
        raise CertificateError(
            "gap",
            step_label(problem, worst_step),
            f"{int(clearing.accepted_w[worst_step])} W accepted of {int(problem.steps.width_w[worst_step])} W at LMP "
            f"{_money(price)}; {total}",
        )
    low, high = int(network.flow_min_w[worst_line]), int(network.flow_max_w[worst_line])
    raise CertificateError(
        "gap",
        network.branch_labels[worst_line],
        f"has a shadow price of {_money(clearing.shadow_price[worst_line])} while carrying "
        f"{int(flow_w[worst_line])} W; its limits are {low} W and {high} W; {total}",
    )


def step_label(problem: Problem, step: int) -> str:
    """Return the name of an offer step for error messages."""
    kind = StepKind(int(problem.steps.kind[step]))
    bus = problem.network.site_ids[int(problem.steps.bus[step])]
    price = problem.steps.price_micro_per_mwh[step] / MICRO
    what = {StepKind.OFFER: "offer", StepKind.SHED: "demand", StepKind.CURTAILABLE: "fixed injection"}[kind]
    return f"{what} step at bus {bus}, price {price:g} per MWh"


def _money(price: np.int64) -> str:
    return f"{int(price) / _MICRO_SCALE:.6g}"
