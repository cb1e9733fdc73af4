"""The clearing problem of one interval, and its outcome in integers."""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np

from coordinator.market.errors import RoundingError
from coordinator.market.fixed_point import multiply
from coordinator.market.losses import Losses
from coordinator.market.offers import MarketRules, StepTable
from coordinator.market.outages import NO_OUTAGE_LIMITS, OutageLimits
from coordinator.market.sites import injection_at_buses
from topology.arrays import FloatArray, IntArray
from topology.dc import DcNetwork


@dataclass(frozen=True)
class Problem:
    """The clearing problem of one interval: a network, the offer steps at its buses, and the market rules.

    If the network has resistances, `losses` may fix the rows for losses. Otherwise the solver finds its own.
    """

    network: DcNetwork
    steps: StepTable
    rules: MarketRules
    losses: Losses | None = None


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

    @property
    def loss_w(self) -> IntArray:
        """The losses that each bus withdraws."""
        return np.zeros_like(self.price) if self.losses is None else self.losses.bus_w

    def added_price(self) -> IntArray:
        """Return the shadow price that outages and losses put on the flow of each branch of a whole network."""
        count = len(self.shadow_price)
        return self.outages.line_price(count) + (0 if self.losses is None else self.losses.line_price(count))

    def flow_w(self, network: DcNetwork) -> IntArray:
        """Return the flow on each branch."""
        drop = self.angle[network.from_bus] - self.angle[network.to_bus]
        return multiply(network.susceptance_w_per_rad, drop).rounded() + network.shift_flow_w

    def injection_w(self, problem: Problem) -> IntArray:
        """Return the net injection per bus, including links, converters and losses."""
        injection = injection_at_buses(problem.network, problem.steps.injection_w(self.accepted_w))
        np.subtract.at(injection, problem.network.link_from, self.link_w)
        np.add.at(injection, problem.network.link_to, self.link_w)
        return injection if self.losses is None else injection - self.losses.bus_w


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
        room = high_w[members] - rounded[members] if missing > 0 else rounded[members] - low_w[members]
        inside = np.minimum(rounded[members] - low_w[members], high_w[members] - rounded[members])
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
