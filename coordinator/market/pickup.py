"""The flows after an outage that takes power from an island, by the rule of `topology.pickup`.

They are computed in two steps, of which only the second depends on the interval.

1. The **centre** replaces the lost power. It is the mean of the buses at which the island loses that power. After
   this, the line l carries R(f) = f[l] + sum(factor[l, m] * f[m]) over the failing branches m.
2. The responders send that power to the centre instead. Let D be the flows if each one sends its share there:

       flow after the outage = R(f) + lost(f) * R(D) / (S - lost(D))

   lost(f) is the power that leaves the parts which are cut off. So lost(D) is the sum of the shares in these parts.

D = G - S * H. G has the flows if the shares go to the island's reference bus, and H those if 1 W goes there from the
centre. So a region needs only G and S to know how the responders of other regions act.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple

import numpy as np

from coordinator.market.fixed_point import FACTOR_BITS
from coordinator.market.offers import MarketRules
from topology.arrays import BoolArray, FloatArray, IntArray
from topology.dc import DcNetwork
from topology.lost_infeed import LostInfeed
from topology.pickup import Responder, Shares

LEAST_SHARE_BITS = 20
"""If an outage leaves less than 2**-20 of an island's shares, nobody picks up, and the outage is left out."""
MOST_EASINGS = 8
_EASING = 4


def room_weight(rules: MarketRules, easings: int = 0) -> int:
    """Return the weight at which missing room costs as much as missing reserve, or less after some `easings`.

    weight * price of an overload = value of lost load / 4**(1 + easings)
    """
    price_micro = rules.value_of_lost_load_micro_per_mwh << FACTOR_BITS
    weight = price_micro // (rules.line_violation_micro_per_mwh * _EASING ** (1 + easings))
    return min(max(weight, 1), (1 << FACTOR_BITS) - 1)


def shares_of(responders: Sequence[Responder], rules: MarketRules, easings: int = 0) -> Shares:
    """Return the shares of an interval, as `DcNetwork.with_shares` takes them."""
    return Shares(tuple(responders), room_weight(rules, easings))


def share_at_buses(network: DcNetwork) -> FloatArray:
    share_of = {responder.terminal: responder.share for responder in network.shares.responders}
    if network.shares.from_head:
        share_of = {network.bus_ids[0]: 1}
    return np.array([share_of.get(bus, 0) for bus in network.bus_ids], dtype=np.float64)


def responding_lines(network: DcNetwork) -> BoolArray:
    """Return True for each branch that is the terminal of a responder."""
    terminals = {responder.terminal for responder in network.shares.responders}
    return np.array([branch in terminals for branch in network.branch_ids], dtype=np.bool_)


class ShareFlows(NamedTuple):
    """The shares of an interval as some lines feel them: G for each line, and S for each island."""

    of_line: FloatArray
    of_island: FloatArray
    is_responder: BoolArray
    """True for each line that is the terminal of a responder."""
    room_weight: int


class Replacement(NamedTuple):
    """The first step of an outage. `factors` has the shape (lines, failing), and is NaN for lines without supply.

    `centre_flow` is H on each line. `lost` and `island` have an entry for each failing branch: the power that an
    island loses for each W of its flow, and that island. `sent` turns the failing flows into the multiples of their
    injections (see `Pickup.injections`).
    """

    failing: IntArray
    sent: FloatArray
    factors: FloatArray
    centre_flow: FloatArray
    lost: IntArray
    island: IntArray

    def after(self, flows: FloatArray) -> FloatArray:
        """Return R of these flows."""
        return np.asarray(flows + self.factors @ flows[self.failing])

    def lost_in(self, island: int) -> IntArray:
        """Return the weights of the failing flows in the power that an island loses."""
        return np.asarray(self.lost * (self.island == island))


class Pickup:
    """The outages that take power from an island, as seen on some lines.

    `flows` takes columns of injections at buses, and returns the flows on all lines. The reference bus of each island
    takes what does not balance. `bus_of_line` has a bus for each line with which that line keeps or loses its supply.
    """

    def __init__(
        self, flows: Callable[[FloatArray], FloatArray], island_of_bus: IntArray, bus_of_line: IntArray
    ) -> None:
        self._flows = flows
        self.island_of_bus = island_of_bus
        self.island_of_line = island_of_bus[bus_of_line]
        self._bus_of_line = bus_of_line

    @staticmethod
    def of(network: DcNetwork) -> Pickup:
        """Return the view of a whole network."""
        return Pickup(network.transfer.flows, network.components, network.from_bus)

    def share_flows(self, at_buses: FloatArray, is_responder: BoolArray, room_weight: int) -> ShareFlows:
        """Return the flows of the shares at these buses."""
        of_island = np.bincount(self.island_of_bus, at_buses).astype(np.float64)
        return ShareFlows(self._flows(at_buses[:, None])[:, 0], of_island, is_responder, room_weight)

    def injections(self, outage: LostInfeed) -> tuple[FloatArray, FloatArray]:
        """Return the centres, and how the injections change for each W on each failing branch.

        Both have a column for each failing branch. Its centre is that of the island which loses its flow. The centre
        replaces the flow of a branch to a part that is cut off, and an opened branch sends its flow from end to end.
        """
        at_from, at_to = np.arange(len(self.island_of_bus))[:, None] == outage.ends[:, None, :]
        ends = np.where(outage.sign > 0, at_to, at_from).astype(np.float64)
        island = self.island_of_bus[outage.end_bus]
        is_in_centre = (island[:, None] == island) & (outage.sign != 0)[:, None]
        centres = ends @ (is_in_centre / is_in_centre.sum(axis=0).clip(1))
        return centres, np.where(outage.is_opened, 1.0 * at_from - at_to, (centres - ends) * outage.sign)

    def replacement(self, outage: LostInfeed) -> Replacement:
        """Return the first step of an outage."""
        failing = outage.failing
        island = self.island_of_bus[outage.end_bus]
        centres, changes = self.injections(outage)
        one_of_each_island = np.unique(island, return_index=True)[1]
        flows = self._flows(np.column_stack([centres[:, one_of_each_island].sum(axis=1), changes]))
        responses = flows[:, 1:]
        sent = np.linalg.inv(np.eye(len(failing)) - responses[failing])
        factors = responses @ sent
        factors[failing] = np.nan
        factors[np.isin(self._bus_of_line, outage.cut_off)] = np.nan
        return Replacement(failing, sent, factors, flows[:, 0], outage.lost_per_flow(self.island_of_bus), island)

    def factors(self, first: Replacement, shares: ShareFlows) -> FloatArray:
        """Return the factors of an outage after both steps. They are NaN in an island in which nobody picks up."""
        factors = first.factors.copy()
        for island in np.unique(first.island[first.lost != 0]).tolist():
            is_inside = self.island_of_line == island
            if remaining := remaining_share(first, shares, island):
                sent_flow = shares.of_line - shares.of_island[island] * first.centre_flow
                factors += np.outer(first.after(sent_flow) * is_inside / remaining, first.lost_in(island))
            else:
                factors[is_inside] = np.nan
        return factors


def remaining_share(first: Replacement, shares: ShareFlows, island: int) -> float:
    """Return S - lost(D), the sum of the shares that an outage leaves in an island. It is 0 if there are none."""
    total = shares.of_island.item(island)
    sent_flow = shares.of_line[first.failing] - total * first.centre_flow[first.failing]
    remaining = total - float(first.lost_in(island) @ sent_flow)
    return remaining if remaining >= total / (1 << LEAST_SHARE_BITS) else 0.0
