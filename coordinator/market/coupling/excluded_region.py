"""Creates messages on behalf of an excluded region, using only public data.

A region is excluded if it is silent, or if it still objects after the last round.
To the hub, the excluded region looks like an ordinary region that has no offers. The region's exchange follows the
consortium's fallback rule: zero, or the boundary injection to which the region last agreed.

The region's lines and tie-lines stay in the network model and carry the flows that other regions cause. No certificate
covers the inside of the region, but its tie-lines are metered. At zero exchange the model ignores the region's phase
shifters, because only the region knows their effect. `rows/kept_outages` says what the others keep of its outages.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

import numpy as np

from coordinator.ledger.formats.merkle import MerkleTree
from coordinator.market.coupling.public import ActiveFlowgate, PublicNetwork
from coordinator.market.coupling.wire import HUB, expect, from_fine, only, parse, to_fine
from coordinator.market.fixed_point import divide_half_even, exact_sum
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.arrays import IntArray

_NOTHING = MerkleTree([])


@dataclass(frozen=True)
class ExcludedRegion:
    """Creates the messages of region `index`. All nodes create the same bytes.

    `fixed_injection_fine` is the region's fixed boundary injection, as in `IntervalInjection`. An empty array means
    zero exchange. An AC component (a connected part of the grid) may lie entirely within this region. No other region
    could balance an injection there, so the injections in that component are set to zero.
    """

    index: int
    public: PublicNetwork
    asset: str = "EUR"
    fixed_injection_fine: IntArray = field(default_factory=lambda: np.zeros(0, dtype=np.int64))

    def __post_init__(self) -> None:
        block = self.public.interconnection.boundary_of(self.index)
        size = block.stop - block.start
        fixed = self.fixed_injection_fine if len(self.fixed_injection_fine) else np.zeros(size, dtype=np.int64)
        expect(len(fixed) == size, self.index, f"{len(fixed)} fixed boundary injections for {size} buses")
        component = self.public.impedance.component
        others = np.delete(component, np.arange(block.start, block.stop))
        object.__setattr__(self, "fixed_injection_fine", np.where(np.isin(component[block], others), fixed, 0))

    @property
    def _scope(self) -> pb.Scope:
        topology = self.public.topology_id
        return pb.Scope(carrier="electricity", asset=self.asset, topology_id=topology, region=self.index)

    def commit(self, interval: pb.Interval) -> bytes:
        """Return the offer commitment of a region without offers: the root of an empty Merkle tree."""
        commitment = pb.IntervalCommitment(interval=interval, offers_root=_NOTHING.root, offers_size=_NOTHING.size)
        return pb.OfferCommitment(scope=self._scope, intervals=[commitment]).SerializeToString(deterministic=True)

    def first_vote(self, interval: pb.Interval) -> bytes:
        """Return the vote of round 0, without any constraint."""
        vote = pb.IntervalVote(interval=interval, accept=True)
        return pb.Vote(scope=self._scope, intervals=[vote]).SerializeToString(deterministic=True)

    def submit(self, interval: pb.Interval, round_number: int, gates: Sequence[ActiveFlowgate]) -> bytes:
        """Return the fixed exchange, and its flow on each active flowgate."""
        block = self.public.interconnection.boundary_of(self.index)
        nothing = [0] * self.public.component_count
        fixed_w = from_fine(self.fixed_injection_fine)
        message = pb.IntervalSubmission(
            interval=interval,
            round=round_number,
            base_w=self._base_w(),
            flowgate_loading_fine=[int(to_fine(gate.row[block] @ fixed_w)) for gate in gates],
            unpublished_more_w=nothing,
            unpublished_less_w=nothing,
        )
        return pb.Submission(scope=self._scope, intervals=[message]).SerializeToString(deterministic=True)

    def _base_w(self) -> list[int]:
        component = self.public.impedance.component[self.public.interconnection.boundary_of(self.index)]
        sums = (exact_sum(self.fixed_injection_fine[component == c]) for c in range(self.public.component_count))
        return [divide_half_even(total, 1 << 10) for total in sums]

    def inject(self, interval: pb.Interval) -> bytes:
        """Return the fixed boundary injection."""
        reply = pb.IntervalInjection(interval=interval, injection_fine=self.fixed_injection_fine.tolist())
        return pb.BoundaryInjection(scope=self._scope, intervals=[reply]).SerializeToString(deterministic=True)

    def vote(self, result: bytes) -> bytes:
        """Accept the result, with zero cost and zero gap.

        A vote must state the LMP at each link end in the region. Only the region itself could compute the congestion
        part of that LMP, so this vote states just the energy price. The missing part does not matter, because the links
        of an excluded region carry no power.
        """
        message = only(parse(pb.CouplingResult, result, HUB).intervals, HUB)
        expect(len(message.energy_price) == self.public.component_count, HUB, "the result lacks an energy price")
        vote = pb.IntervalVote(
            interval=message.interval,
            accept=True,
            objective_exact="0",
            gap_exact="0",
            link_end_price=[
                message.energy_price[end.component] for end in self.public.link_ends if end.region == self.index
            ],
        )
        return pb.Vote(scope=self._scope, intervals=[vote]).SerializeToString(deterministic=True)
