"""A region's view of the outages that take power from an island, while the units of all regions replace that power.

The region knows how the others respond from one vector: their shares at the boundary buses. So it checks its own
outages exactly, on every line that it sees. Shared outages are public, and everybody checks them.

For the private lines of others, a bound serves. Seen from outside, an outage **calls** some power from all shares of
its island, and takes the same power from a weighted mean of its region's boundary buses. Each region publishes the
largest call in either direction. A line that bears this call towards any of these buses is safe, and stays private.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from coordinator.market.coupling.public import ActiveFlowgate, PublicNetwork
from coordinator.market.coupling.wire import integers
from coordinator.market.outages import OutageFactors
from coordinator.market.pickup import Pickup, remaining_share
from topology.arrays import FloatArray, IntArray
from topology.kron import KronReduction
from topology.lost_infeed import LostInfeed
from topology.regions import RegionGrid


class OwnInfeeds:
    """The view in one topology. Its buses are the region's own, and then all boundary buses.

    `factor` has the flow of each own line for an injection at any boundary bus.
    """

    def __init__(self, region: RegionGrid, reduction: KronReduction, public: PublicNetwork, factor: FloatArray) -> None:
        network = region.network
        self._reduction = reduction
        self._factor = factor
        self._buses = network.bus_count
        self._block = public.interconnection.boundary_of(region.index)
        self._island_of_boundary = public.impedance.component
        self._owner = public.interconnection.boundary_region
        self._is_foreign = self._owner != region.index
        own_islands = public.component_of(region.index, network.components[region.boundary])[network.components]
        self._island_of_bus = np.append(own_islands, self._island_of_boundary)
        self.island_of_line: IntArray = own_islands[network.from_bus]
        self._region = region
        self.bus_of_boundary: IntArray = self._buses + public.part_of_boundary
        """The bus that stands for each boundary bus in the graph of the grid. A part of another region is one bus."""
        self.bus_of_boundary[self._block] = region.boundary
        self._at_boundary: dict[int, tuple[FloatArray, FloatArray]] = {}

    def pickup(self, others: Sequence[ActiveFlowgate]) -> Pickup:
        """Return the view of the region's own lines, followed by these flowgates."""
        rows = np.array([gate.row for gate in others]).reshape(len(others), len(self._owner))

        def flows(injection: FloatArray) -> FloatArray:
            own = injection[: self._buses]
            at_boundary = injection[self._buses :].copy()
            at_boundary[self._block] += self._reduction.boundary_injection(own)
            return np.vstack([self._factor @ at_boundary + self._reduction.interior_flows(own), rows @ at_boundary])

        of_others = self.bus_of_boundary[integers(gate.boundary_bus for gate in others)]
        return Pickup(flows, self._island_of_bus, np.append(self._region.network.from_bus, of_others))

    def shared(self, outage: LostInfeed, failing: IntArray) -> LostInfeed:
        """Return a shared outage with the buses of this view, given the places of its lines."""
        part = np.append(self._region.network.components, self._buses + np.arange(len(self._owner)))
        cut_off = np.flatnonzero(np.isin(part, part[self.bus_of_boundary[outage.cut_off]]))
        return outage._replace(failing=failing, ends=self._buses + outage.ends, cut_off=cut_off)

    def shares_at_buses(self, own: FloatArray, at_boundary: FloatArray) -> FloatArray:
        """Return the shares at the buses of this view, given the region's own and those in all commitments."""
        return np.append(own, at_boundary * self._is_foreign)

    def reach_w(self, factors: OutageFactors, joint: int, flow_w: FloatArray) -> tuple[FloatArray, FloatArray]:
        """Return what others feel of one of the region's outages: further boundary injections, and two calls.

        The first call raises the power of the responders, and the second lowers it.
        """
        shares = factors.shares
        assert shares is not None, "the interval has begun"
        first = factors.replacement(joint)
        centres, moved = self._boundary_injections(factors, joint)
        failing_w = flow_w[first.failing]
        injection_w = np.zeros(len(centres))
        calls_w = np.zeros(2)
        for island in np.unique(first.island[first.lost != 0]).tolist():
            remaining = remaining_share(first, shares, island)
            if not (remaining and self._is_foreign[self._island_of_boundary == island].any()):
                continue
            total = shares.of_island.item(island)
            level = float(first.lost_in(island) @ flow_w[first.failing]) / remaining
            sent = shares.of_line[first.failing] - total * first.centre_flow[first.failing]
            failing_w = failing_w + level * sent * (first.island == island)
            calls_w = np.maximum(calls_w, [level * total, -level * total])
            # Behind a negative reactance, the centre is no mean of boundary buses. The rest counts as an injection.
            centre = centres[:, np.argmax(first.island == island)]
            injection_w += level * total * (centre.clip(0) / centre.clip(0).sum() - centre)
        injection_w += moved @ first.sent @ failing_w
        # A line is checked against each bound alone, and a + b <= max(2 a, 2 b).
        times = 2 if calls_w.any() and np.abs(injection_w).max() > 1 else 1
        return times * np.abs(injection_w), times * calls_w

    def _boundary_injections(self, factors: OutageFactors, joint: int) -> tuple[FloatArray, FloatArray]:
        """Return the centres and the responses of an outage as injections at the region's boundary buses."""
        if joint not in self._at_boundary:
            outage = factors.joints[joint].infeed
            assert outage is not None, "the outage takes power from an island"
            assert factors.pickup is not None, "such outages need a pick-up"
            centres, changes = factors.pickup.injections(outage)
            moved = self._reduction.boundary_injection(changes[: self._buses])
            self._at_boundary[joint] = self._reduction.boundary_injection(centres[: self._buses]), moved
        return self._at_boundary[joint]

    def threat_w(self, factors: OutageFactors, calls_w: IntArray) -> FloatArray:
        """Return how far the calls of other regions can lower and raise the flow of each own line, in two rows.

        `calls_w` has both calls of each region.
        """
        shares = factors.shares
        assert shares is not None, "the interval has begun"
        total = shares.of_island[self.island_of_line]
        of_shares = np.divide(shares.of_line[: len(total)], total, out=np.zeros(len(total)), where=total > 0)
        counts = (self.island_of_line[:, None] == self._island_of_boundary) & self._is_foreign & (total > 0)[:, None]
        per_w = (of_shares[:, None] - self._factor) * counts
        upward_w, downward_w = calls_w[self._owner].T
        moved_w = np.hstack([per_w * upward_w, -per_w * downward_w])
        return np.array([-moved_w.min(axis=1, initial=0.0), moved_w.max(axis=1, initial=0.0)])
