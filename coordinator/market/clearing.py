"""The clearing problem of one interval, and its outcome in integers."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

import numpy as np

from coordinator.market.errors import RoundingError
from coordinator.market.fixed_point import FINE_BITS, PRICE_BITS, WideArray, multiply
from coordinator.market.limits import FlowSums, LimitResult, Limits, Operation, limit_results
from coordinator.market.losses import Losses
from coordinator.market.offers import MICRO, MarketRules, StepTable
from coordinator.market.outages import NO_OUTAGE_LIMITS, OutageLimits
from coordinator.market.sites import injection_at_buses
from coordinator.market.voltages import Voltages
from topology.arrays import FloatArray, IntArray
from topology.dc import DcNetwork

KINDS: list[type[Limits]] = [OutageLimits, FlowSums, Losses, Voltages]
"""Every kind of limit, in the order in which a clearing looks for missing rows."""


def first_limits(network: DcNetwork) -> tuple[Limits, ...]:
    """Return the first rows of each kind of limit that a network has."""
    return tuple(found for kind in KINDS if (found := kind.first(network)) is not None)


def by_field(limits: Iterable[Limits]) -> tuple[OutageLimits, Losses | None, tuple[Limits, ...]]:
    """Return limits as the fields `outages`, `losses` and `others` of a `Clearing`."""
    outages, losses, others = NO_OUTAGE_LIMITS, None, []
    for one in limits:
        if isinstance(one, OutageLimits):
            outages = one
        elif isinstance(one, Losses):
            losses = one
        else:
            others.append(one)
    return outages, losses, tuple(others)


@dataclass(frozen=True)
class Problem:
    """The clearing problem of one interval: a network, the offer steps at its buses, and the market rules.

    If the network has resistances, `losses` may fix the rows for losses. Otherwise the solver finds its own.
    `given` does the same for the other kinds that follow the dispatch. `delivered_w` is the part of each bus's
    withdrawal that leaves the network over tie-lines.
    """

    network: DcNetwork
    steps: StepTable
    rules: MarketRules
    losses: Losses | None = None
    given: tuple[Limits, ...] = ()
    delivered_w: IntArray | None = None

    def injection_w(self, accepted_w: IntArray, link_w: IntArray) -> IntArray:
        """Return the net injection per bus, including links and converters."""
        injection = injection_at_buses(self.network, self.steps.injection_w(accepted_w))
        np.subtract.at(injection, self.network.link_from, link_w)
        np.add.at(injection, self.network.link_to, link_w)
        return injection

    def operation(self, accepted_w: IntArray, link_w: IntArray) -> Operation:
        """Return a dispatch as `Limits.at` takes it."""
        delivered_w = 0 if self.delivered_w is None else self.delivered_w
        return Operation(self.steps, accepted_w, self.injection_w(accepted_w, link_w) + delivered_w)


@dataclass(frozen=True)
class Clearing:
    """The outcome of an interval in integers, which the regions agree on and anyone can verify.

    * accepted_w     the accepted power per offer step
    * angle          per bus, in 2**-40 rad
    * price          LMP per bus, in 2**-20 micro-units per MWh (d cost / d demand; usually positive)
    * shadow_price   per branch, on the same scale (d cost / d limit): positive if the lower flow limit
                     binds, negative if the upper one does
    * link_w         per controllable link, positive from its from-end to its to-end
    * violation_w    per branch: how far the flow exceeds its limit (`MarketRules` says when this is allowed)
    * outages        the limits after outages that the clearing needed, with their shadow prices
    * losses         the rows for losses, and the losses of each zone
    * others         the rows of every further kind of limit

    LMP = energy price of the bus's AC component + sum over branches of shadow price * sensitivity. The sensitivity is
    the flow on the branch per W injected at the bus. The shadow price includes the branch's `added_price`.
    """

    accepted_w: IntArray
    angle: IntArray
    price: IntArray
    shadow_price: IntArray
    link_w: IntArray
    violation_w: IntArray
    outages: OutageLimits = NO_OUTAGE_LIMITS
    losses: Losses | None = None
    others: tuple[Limits, ...] = ()

    @property
    def limits(self) -> tuple[Limits, ...]:
        """The kinds of limits that have rows."""
        return tuple(one for one in (self.outages, *self.others, self.losses) if one)

    @property
    def voltages(self) -> Voltages | None:
        """The rows and the stated voltages of the feeders, if the market keeps their limits."""
        return next((one for one in self.others if isinstance(one, Voltages)), None)

    @property
    def loss_w(self) -> IntArray:
        """The losses that each bus withdraws."""
        return np.zeros_like(self.price) if self.losses is None else self.losses.bus_w

    def added_price(self) -> IntArray:
        """Return the shadow price that `limits` put on the flow of each branch of a whole network."""
        count = len(self.shadow_price)
        return sum((one.line_price(count) for one in self.limits), np.zeros(count, dtype=np.int64))

    def flow_w(self, network: DcNetwork) -> IntArray:
        """Return the flow on each branch."""
        return self.flow_exact(network).rounded() + network.shift_flow_w

    def flow_fine(self, network: DcNetwork) -> IntArray:
        """Return the flow on each branch in 2**-10 W."""
        return self.flow_exact(network).floor(FINE_BITS) + (network.shift_flow_w << FINE_BITS)

    def flow_exact(self, network: DcNetwork) -> WideArray:
        """Return the flows without phase shifts, in 2**-40 W."""
        return multiply(network.susceptance_w_per_rad, self.angle[network.from_bus] - self.angle[network.to_bus])

    def injection_w(self, problem: Problem) -> IntArray:
        """Return the net injection per bus, including links, converters and losses."""
        injection = problem.injection_w(self.accepted_w, self.link_w)
        return injection if self.losses is None else injection - self.losses.bus_w


def loss_and_voltage_prices(network: DcNetwork, limits: Iterable[Limits]) -> FloatArray:
    """Return two parts of each LMP per MWh: in row 0 that of losses, and in row 1 that of voltages.

    Both are 0 at the reference buses, whose LMP is the part of energy. The rest of an LMP is congestion.
    """
    found = np.zeros((2, network.bus_count))
    for one in limits:
        if isinstance(one, Losses | Voltages) and one.shadow_price.any():
            found[int(isinstance(one, Voltages))] = one.price_component(network, network.transfer)
    return found / (MICRO << PRICE_BITS)


def limits_of(network: DcNetwork, clearing: Clearing) -> tuple[LimitResult, ...]:
    """Return the limits of every kind that bind or are exceeded in the clearing of a whole network."""
    flow_w = clearing.flow_w(network)
    return results_of_limits(network, flow_w, clearing.shadow_price, clearing.violation_w, clearing.limits)


def results_of_limits(
    network: DcNetwork, flow_w: IntArray, shadow_price: IntArray, violation_w: IntArray, limits: Iterable[Limits]
) -> tuple[LimitResult, ...]:
    """Like `limits_of`, given the flow, the shadow price and the violation of each line. A line is named by its id."""
    ratings = network.flow_min_w, network.flow_max_w
    lines = limit_results(lambda line: ("line", network.branch_ids[line]), flow_w, ratings, shadow_price, violation_w)
    return (*lines, *(found for one in limits for found in one.results(network, flow_w)))


def rounded_balanced(
    quantity_w: FloatArray,
    low_w: IntArray,
    high_w: IntArray,
    group: IntArray,
    target_w: IntArray,
    slack_w: IntArray | None = None,
) -> IntArray:
    """Round quantities to whole watts within their bounds so that each group sums to its target exactly.

    Group g must sum to `target_w[g]`. The rounding remainder goes first to the quantities farthest from their bounds.
    At equal distance, the earlier quantity comes first. Quantities at a bound are changed only as a last resort. The
    exact sum has one exception. If only such quantities are left to change, group g may miss its target by up to
    `slack_w[g]` (default 0). Raises RoundingError if the bounds leave too little room.
    """
    rounded = np.clip(np.rint(quantity_w).astype(np.int64), low_w, high_w)
    slacks = np.zeros_like(target_w) if slack_w is None else slack_w
    for number, (target, slack) in enumerate(zip(target_w.tolist(), slacks.tolist(), strict=True)):
        members = np.flatnonzero(group == number)
        missing = target - int(rounded[members].sum())
        if missing == 0:
            continue
        above: IntArray = high_w[members] - rounded[members]
        below: IntArray = rounded[members] - low_w[members]
        room = above if missing > 0 else below
        inside = np.minimum(below, above)
        for place in np.lexsort((members, -inside)):
            if inside[place] <= 0 and abs(missing) <= slack:
                break
            move = min(int(room[place]), abs(missing))
            rounded[members[place]] += move if missing > 0 else -move
            missing += -move if missing > 0 else move
            if missing == 0:
                break
        if abs(missing) > slack:
            raise RoundingError(number, missing)
    return rounded
