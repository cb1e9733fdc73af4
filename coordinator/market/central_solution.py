"""The result of a central clearing in floats, and its rounding to integers, which `certificate.verify` can check."""

from __future__ import annotations

from dataclasses import dataclass, field, replace

import numpy as np

from coordinator.market.clearing import Clearing, Problem, rounded_balanced
from coordinator.market.fixed_point import ANGLE_BITS, PRICE_BITS, from_fixed, to_fixed
from coordinator.market.limits import Limits
from coordinator.market.losses import Losses
from coordinator.market.outages import NO_OUTAGE_LIMITS, OutageLimits
from coordinator.market.sites import (
    component_at_sites,
    converted_steps,
    rounding_w,
)
from topology.arrays import BoolArray, FloatArray, IntArray, sums_by, to_whole


@dataclass(frozen=True)
class CentralSolution:
    """The result of a central solve in floats: power in W, prices in micro-units per MWh.

    `energy_price` is the price at the reference bus (the first) of each component. `seconds` is wall time.
    """

    accepted_w: FloatArray
    link_w: FloatArray
    energy_price: FloatArray
    shadow_price: FloatArray
    violation_w: FloatArray
    objective_micro_per_h: float
    seconds: float
    rounds: int = 1
    outages: OutageLimits = NO_OUTAGE_LIMITS
    losses: Losses | None = None
    others: tuple[Limits, ...] = ()
    has_curvature: BoolArray | bool = False
    """True for each line whose losses cost money. Equal offers must not move its flow."""
    leftover_w: FloatArray | float = 0.0
    """The surplus that each component keeps (see `leftovers`)."""
    flow_w: IntArray = field(default_factory=lambda: np.zeros(0, dtype=np.int64))
    """The flow on each line, if `solve_central` has found the solution."""


def rounded_clearing(problem: Problem, solution: CentralSolution) -> Clearing:
    """Round a central solution to integers: a dispatch that balances to the watt, its angles, and consistent prices.

    The converters' power is rounded first. Offer steps that are only partly accepted then absorb the rounding error. A
    component without such a step may keep an imbalance of a few watts.
    """
    network, steps = problem.network, problem.steps
    component, components = network.components, int(network.components.max()) + 1
    group = component_at_sites(component, components, network)[steps.bus]
    link_w = np.clip(np.rint(solution.link_w).astype(np.int64), network.link_min_w, network.link_max_w)
    drawn_w = np.where(group == components, np.rint(solution.accepted_w).astype(np.int64), 0)
    loss_w = 0 if solution.losses is None else solution.losses.bus_w
    target = sums_by(component, loss_w - problem.injection_w(drawn_w, link_w), components)
    target += np.rint(solution.leftover_w).astype(np.int64)
    slack = rounding_w(components, converted_steps(network, steps.bus, component))
    accepted = rounded_balanced(solution.accepted_w, np.zeros_like(steps.width_w), steps.width_w, group, target, slack)
    transfer = network.transfer
    shadow_price, violation_w = to_fixed(solution.shadow_price, PRICE_BITS), to_whole(solution.violation_w)
    operation = problem.operation(accepted, link_w)
    limits = solution.outages, solution.losses, tuple(one.at(operation).stated() for one in solution.others)
    partial = Clearing(accepted, target, target, shadow_price, link_w, violation_w, *limits)
    angles = transfer.angles_rad(partial.injection_w(problem).astype(np.float64))
    line_price = solution.shadow_price + from_fixed(partial.added_price(), PRICE_BITS)
    prices = transfer.congestion_prices(line_price) + solution.energy_price[component]
    return replace(partial, angle=to_fixed(angles, ANGLE_BITS), price=to_fixed(prices, PRICE_BITS))
