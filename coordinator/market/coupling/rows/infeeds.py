"""The limits after outages that take power from an island, as everybody derives them from the shares of an interval.

A region states only the part of such a limit that no share changes. So the limit stays active from one interval to the
next, and the hub renews its factors in integers. `coordinator.market.pickup` has the formula and its symbols.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from coordinator.market.certificate import largest
from coordinator.market.coupling.public import ActiveFlowgate, PublicNetwork
from coordinator.market.coupling.wire import expect, from_fine, integers
from coordinator.market.fixed_point import FACTOR_BITS, FINE_BITS, exact_sum, to_fixed
from coordinator.market.pickup import LEAST_SHARE_BITS, Pickup, Replacement
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.arrays import IntArray
from topology.lost_infeed import LostInfeed
from topology.units import UNLIMITED_W

SHARE_LIMIT_FINE = 1 << 54
_LEAST_MISS_FINE = 1 << FINE_BITS
_MISS_BITS = 26
"""The flows of a region's shares may miss those of its boundary injection by this part of its shares."""


class InfeedRow(NamedTuple):
    """The lasting part of the limit at `row`. `gates` has its line, and then the failing ones.

    `factors` are those of R, and `lost` the weights of lost(). `centre_flow` is R(H), and `centre_lost` is lost(H).
    """

    row: int
    gates: tuple[int, ...]
    island: int
    factors: tuple[int, ...]
    lost: tuple[int, ...]
    centre_flow: int
    centre_lost: int

    def renewed(self, shares: pb.Shares, more_fine: int = 0) -> list[int] | None:
        """Return the factors for these shares, or None if nobody picks up the lost power.

        `more_fine` is the sum of further shares that the outage leaves, and whose pick-up does not pass the line.
        """
        if not any(self.lost):
            return [*self.factors]
        if not shares.island_fine:
            return None
        total = shares.island_fine[self.island]
        on_line, *on_failing = (shares.flow_fine[gate] for gate in self.gates)
        # R(D) = R(G) - S * R(H), and S - lost(D) = S - lost(G) + S * lost(H).
        sent = (on_line << FACTOR_BITS) + _dot(self.factors, on_failing) - total * self.centre_flow
        remaining = ((total - _dot(self.lost, on_failing)) << FACTOR_BITS) + total * self.centre_lost
        remaining += more_fine << FACTOR_BITS
        if total <= 0 or remaining << LEAST_SHARE_BITS < total << FACTOR_BITS:
            return None
        picked_up = ((sent << FACTOR_BITS + 1) + remaining) // (2 * remaining)
        return [factor + lost * picked_up for factor, lost in zip(self.factors, self.lost, strict=True)]


def _dot(weights: Sequence[int], values: Sequence[int]) -> int:
    return sum(weight * value for weight, value in zip(weights, values, strict=True))


def lasting_part(first: Replacement, line: int, island: int) -> tuple[list[int], pb.LostInfeed]:
    """Return the factors of R on a line of this island, and the rest of what its limit keeps."""
    lost = first.lost_in(island)
    centre = np.array([first.after(first.centre_flow)[line], lost @ first.centre_flow[first.failing]])
    centre_flow, centre_lost = to_fixed(centre * lost.any(), FACTOR_BITS).tolist()
    message = pb.LostInfeed(lost=lost.tolist(), centre_flow=centre_flow, centre_lost=centre_lost)
    return to_fixed(first.factors[line], FACTOR_BITS).tolist(), message


def lasting_part_of_shared(
    public: PublicNetwork, outage: LostInfeed, gates: Sequence[ActiveFlowgate]
) -> tuple[list[int], pb.LostInfeed] | None:
    """Return the `lasting_part` for the first flowgate, or None if it loses its supply. The others fail."""
    rows = np.array([gate.row for gate in gates])
    pickup = Pickup(rows.__matmul__, public.impedance.component, integers(gate.boundary_bus for gate in gates))
    first = pickup.replacement(outage._replace(failing=np.arange(1, len(gates))))
    return None if np.isnan(first.factors[0, 0]) else lasting_part(first, 0, pickup.island_of_line.item(0))


def share_injection_fine(public: PublicNetwork, region: int, commitment: pb.IntervalCommitment) -> IntArray:
    """Return the shares of a region at its boundary buses. Raises ProtocolError."""
    block = public.interconnection.boundary_of(region)
    size = block.stop - block.start
    injection_fine = integers(commitment.share_injection_fine or [0] * size, region)
    is_valid = len(injection_fine) == size and largest(injection_fine) < SHARE_LIMIT_FINE // size
    expect(is_valid, region, "its shares need a number within range for each of its boundary buses")
    return injection_fine


def joined_shares(
    public: PublicNetwork,
    gates: Sequence[ActiveFlowgate],
    injections_fine: Sequence[IntArray],
    stated: Sequence[pb.Shares],
    room_weight: int,
    cut_w: Sequence[int],
) -> pb.Shares:
    """Return the shares of all regions, given those of their commitments and submissions. Raises ProtocolError.

    `cut_w` has an entry for each kept limit. These need the weight of room even if nobody has a share.
    """
    joined = pb.Shares(cut_w=cut_w, room_weight=room_weight if cut_w else 0)
    flows_fine = [0] * len(gates)
    for region, (injection_fine, own) in enumerate(zip(injections_fine, stated, strict=True)):
        if injection_fine.any() or own.ByteSize():
            _check_shares(public, gates, region, injection_fine, own)
            flows_fine = [total + flow for total, flow in zip(flows_fine, own.flow_fine, strict=True)]
            joined.responders.extend(own.responders)
            joined.room_weight = room_weight
    if joined.room_weight:
        joined.flow_fine.extend(flows_fine)
        everywhere = np.concatenate(injections_fine)
        islands = range(public.component_count)
        joined.island_fine.extend(exact_sum(everywhere[public.impedance.component == island]) for island in islands)
    return joined


def _check_shares(
    public: PublicNetwork, gates: Sequence[ActiveFlowgate], region: int, injection_fine: IntArray, stated: pb.Shares
) -> None:
    flow_fine = integers(stated.flow_fine, region)
    is_whole = len(flow_fine) == len(gates) and largest(flow_fine) < SHARE_LIMIT_FINE
    expect(is_whole, region, "its shares need a flow within range on each flowgate")
    for responder in stated.responders:
        is_own = responder.flowgate < len(gates) and gates[responder.flowgate].owner == region
        has_range = abs(responder.highest_w) < UNLIMITED_W
        expect(is_own and has_range, region, "a responder needs a flowgate of this region, and a range of power")
    block = public.interconnection.boundary_of(region)
    allowed = from_fine(np.array(_LEAST_MISS_FINE + (exact_sum(np.abs(injection_fine)) >> _MISS_BITS)))
    for gate, flow in zip(gates, from_fine(flow_fine).tolist(), strict=True):
        if gate.is_line and gate.owner != region:
            miss = abs(float(gate.row[block] @ from_fine(injection_fine)) - flow)
            expect(bool(miss <= allowed), region, f"the flow of its shares on {gate.name} differs from its commitment")
