"""The limits on the room of responders, as each responder has sold them a day ahead. The hub settles room by them.

A responder has sold room only within its own sale, whoever is coupled later and however the grid splits:

    sold room = sold loss * sold share / (all shares of its island in the sale - shares that the outage takes away)

The hub knows at most one joint sale. Each other region has planned alone, or has sold nothing.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import compress
from typing import NamedTuple

import numpy as np

from coordinator.market.certificate import largest
from coordinator.market.coupling.public import TIE
from coordinator.market.coupling.rows.infeeds import SHARE_LIMIT_FINE, InfeedRow
from coordinator.market.coupling.rows.table import ActiveRows
from coordinator.market.coupling.wire import expect, integers
from coordinator.market.fixed_point import FACTOR_BITS, FINE_BITS
from protos.gridaccord.v1 import coupling_pb2 as pb
from topology.units import UNLIMITED_W

_WHOLE = 1 << FACTOR_BITS


class SoldCall(NamedTuple):
    """The outage in a region that asked the most of each share in an island of the sale."""

    region: int
    island: int
    lost_w: int
    left_shares: int


class JointSale(NamedTuple):
    """The numbers of the regions that have sold a day together.

    `shares` has a boundary bus in each connected part of these regions, and the sum of the sold shares in that part.
    """

    regions: frozenset[int] = frozenset()
    shares: tuple[tuple[int, int], ...] = ()
    calls: tuple[SoldCall, ...] = ()


NO_JOINT_SALE = JointSale()


class _Sale(NamedTuple):
    """The `stated` shares are the sum of the votes. `unstated` has the `JointSale.shares` of regions without any."""

    regions: Collection[int]
    stated: pb.Shares
    unstated: Sequence[tuple[int, int]]


def with_sold_room(
    rows: ActiveRows, votes: Sequence[pb.IntervalVote], joint: JointSale, excluded: Collection[int]
) -> ActiveRows:
    """Return the table whose limits on room have the factors and margins of each responder's sale.

    Raises ProtocolError.
    """
    for region, vote in enumerate(votes):
        if vote.HasField("sold_shares"):
            _check(rows, vote.sold_shares, region)
    islands = dict(_sold_islands(rows, votes))
    together = _sale(rows, joint, votes)
    sales = [
        together if region in joint.regions else _sale(rows, JointSale(frozenset({region})), votes)
        for region in range(len(votes))
    ]
    responders = {responder.flowgate for responder in rows.shares.responders}
    factors = np.c_[rows.outages.factor, rows.outages.more_factor]
    for infeed in rows.infeeds:
        if (gate := infeed.gates[0]) in responders:
            sale = sales[rows.gates[gate].owner]
            factors[infeed.row, : len(infeed.factors)] = _sold_factors(rows, infeed, sale, islands)
    kept_w = rows.outages.kept_w.copy()
    for row, gate, _ in rows.kept:
        if gate in responders:
            owner = rows.gates[gate].owner
            calls = [call for call in joint.calls if call.region in excluded and owner in joint.regions]
            kept_w[row] = _sold_margin_w(sales[owner].stated.flow_fine[gate], islands.get(gate), calls)
    return replace(rows, outages=replace(rows.outages, factor=factors[:, 0], more_factor=factors[:, 1:], kept_w=kept_w))


def _check(rows: ActiveRows, shares: pb.Shares, region: int) -> None:
    fits = (len(shares.flow_fine), len(shares.island_fine)) == (len(rows.gates), rows.public.component_count)
    is_valid = fits and largest(integers([*shares.flow_fine, *shares.island_fine], region)) < SHARE_LIMIT_FINE
    expect(is_valid, region, "its day-ahead shares need a number within range for each flowgate and each island")


def _sold_islands(rows: ActiveRows, votes: Sequence[pb.IntervalVote]) -> Iterator[tuple[int, pb.SoldIsland]]:
    for region, vote in enumerate(votes):
        for island in vote.sold_islands:
            is_own = island.flowgate < len(rows.gates) and rows.gates[island.flowgate].owner == region
            expect(is_own, region, "it states the day-ahead island of a flowgate that is not its own")
            yield island.flowgate, island


def _sale(rows: ActiveRows, joint: JointSale, votes: Sequence[pb.IntervalVote]) -> _Sale:
    stated = {region: votes[region].sold_shares for region in joint.regions if votes[region].HasField("sold_shares")}
    flows_fine = zip([0] * len(rows.gates), *(shares.flow_fine for shares in stated.values()), strict=True)
    sums_fine = zip([0] * rows.public.component_count, *(shares.island_fine for shares in stated.values()), strict=True)
    region_at = rows.public.interconnection.boundary_region
    unstated = [(bus, share) for bus, share in joint.shares if region_at.item(bus) not in stated]
    return _Sale(joint.regions, pb.Shares(flow_fine=map(sum, flows_fine), island_fine=map(sum, sums_fine)), unstated)


def _sold_factors(rows: ActiveRows, infeed: InfeedRow, sale: _Sale, islands: Mapping[int, pb.SoldIsland]) -> list[int]:
    failing = [rows.gates[gate] for gate in infeed.gates[1:]]
    left = 0
    present = 0
    for bus, share in sale.unstated:
        if rows.public.impedance.component.item(bus) == infeed.island:
            # An outage cuts off all of a part or nothing. Rounding makes that the same on every machine.
            flow = sum(lost * gate.row.item(bus) for lost, gate in zip(infeed.lost, failing, strict=True))
            left += share * (round(flow - infeed.centre_lost / _WHOLE) == 0)
            present += share
    left_fine = left << FINE_BITS
    if (island := islands.get(infeed.gates[0])) is not None:
        # The far end of a link takes no power from this island.
        losing = compress(infeed.gates[1:], infeed.lost)
        if any(islands.get(gate, island).number != island.number for gate in losing):
            return [0] * len(failing)
        # The shares that a split has parted from the responder have sold their part all the same.
        left_fine += ((island.shares - present) << FINE_BITS) - sale.stated.island_fine[infeed.island]
    # Nobody has sold room for a loss that nobody would have picked up, or for more than the whole loss.
    factors = infeed.renewed(sale.stated, left_fine) or [0] * len(failing)
    # The hub has the tie-lines' flows of the joint sale. A region that has planned alone has sold none.
    owners = {*sale.regions, TIE} if len(sale.regions) > 1 else sale.regions
    pairs = zip(factors, failing, strict=True)
    return [min(max(factor, -_WHOLE), _WHOLE) if gate.owner in owners else 0 for factor, gate in pairs]


def _sold_margin_w(share_fine: int, island: pb.SoldIsland | None, calls: Sequence[SoldCall]) -> int:
    """Return the room that a responder has sold for the worst outage of the excluded regions, given their `calls`."""
    own = (call for call in calls if island is not None and call.island == island.number)
    sold_w = max((call.lost_w * share_fine // (call.left_shares << FINE_BITS) for call in own), default=0)
    return min(max(sold_w, 0), UNLIMITED_W)
