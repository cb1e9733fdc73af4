"""The limits on the room of responders, as each responder has sold them a day ahead. The hub settles room by them.

A responder has sold room only within its own sale, whoever is coupled later:

    sold room = sold loss * sold share / (all shares of the sale - shares that the outage takes away)

The hub knows at most one joint sale. Each other region has planned alone, or has sold nothing.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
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


class JointSale(NamedTuple):
    """The numbers of the regions that have sold a day together.

    `shares` has a boundary bus in each connected part of these regions, and the sum of the sold shares in that part.
    """

    regions: frozenset[int] = frozenset()
    shares: tuple[tuple[int, int], ...] = ()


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
    together = _sale(rows, joint, votes)
    sales = [
        together if region in joint.regions else _sale(rows, JointSale(frozenset({region})), votes)
        for region in range(len(votes))
    ]
    responders = {responder.flowgate for responder in rows.shares.responders}
    factors = np.c_[rows.outages.factor, rows.outages.more_factor]
    for infeed in rows.infeeds:
        if (gate := infeed.gates[0]) in responders:
            factors[infeed.row, : len(infeed.factors)] = _sold_factors(rows, infeed, sales[rows.gates[gate].owner])
    kept_w = rows.outages.kept_w.copy()
    for row, gate, _ in rows.kept:
        if gate in responders:
            sale = sales[rows.gates[gate].owner]
            is_sold = any(region in sale.regions for region in excluded)
            kept_w[row] = _sold_margin_w(rows, gate, kept_w.item(row), sale) if is_sold else 0
    return replace(rows, outages=replace(rows.outages, factor=factors[:, 0], more_factor=factors[:, 1:], kept_w=kept_w))


def _check(rows: ActiveRows, shares: pb.Shares, region: int) -> None:
    fits = (len(shares.flow_fine), len(shares.island_fine)) == (len(rows.gates), rows.public.component_count)
    is_valid = fits and largest(integers([*shares.flow_fine, *shares.island_fine], region)) < SHARE_LIMIT_FINE
    expect(is_valid, region, "its day-ahead shares need a number within range for each flowgate and each island")


def _sale(rows: ActiveRows, joint: JointSale, votes: Sequence[pb.IntervalVote]) -> _Sale:
    stated = {region: votes[region].sold_shares for region in joint.regions if votes[region].HasField("sold_shares")}
    flows_fine = zip([0] * len(rows.gates), *(shares.flow_fine for shares in stated.values()), strict=True)
    sums_fine = zip([0] * rows.public.component_count, *(shares.island_fine for shares in stated.values()), strict=True)
    region_at = rows.public.interconnection.boundary_region
    unstated = [(bus, share) for bus, share in joint.shares if region_at.item(bus) not in stated]
    return _Sale(joint.regions, pb.Shares(flow_fine=map(sum, flows_fine), island_fine=map(sum, sums_fine)), unstated)


def _sold_factors(rows: ActiveRows, infeed: InfeedRow, sale: _Sale) -> list[int]:
    failing = [rows.gates[gate] for gate in infeed.gates[1:]]
    left = 0
    for bus, share in sale.unstated:
        if rows.public.impedance.component.item(bus) == infeed.island:
            # An outage cuts off all of a part or nothing. Rounding makes that the same on every machine.
            flow = sum(lost * gate.row.item(bus) for lost, gate in zip(infeed.lost, failing, strict=True))
            left += share * (round(flow - infeed.centre_lost / _WHOLE) == 0)
    # Nobody has sold room for a loss that nobody would have picked up, or for more than the whole loss.
    factors = infeed.renewed(sale.stated, left << FINE_BITS) or [0] * len(failing)
    # The hub has the tie-lines' flows of the joint sale. A region that has planned alone has sold none.
    owners = {*sale.regions, TIE} if len(sale.regions) > 1 else sale.regions
    pairs = zip(factors, failing, strict=True)
    return [min(max(factor, -_WHOLE), _WHOLE) if gate.owner in owners else 0 for factor, gate in pairs]


def _sold_margin_w(rows: ActiveRows, gate: int, margin_w: int, sale: _Sale) -> int:
    """Return the sold part of a responder's margin for the outages of an excluded region.

    Nobody knows which unit would fail there, so it counts as one without a share:

        sold margin = margin * (sold share / all shares of the sale) / (present share / all present shares)
    """
    component = rows.public.impedance.component
    island = component.item(rows.gates[gate].boundary_bus)
    unstated = sum(share for bus, share in sale.unstated if component.item(bus) == island)
    sold_total_fine = sale.stated.island_fine[island] + (unstated << FINE_BITS)
    divisor = sold_total_fine * rows.shares.flow_fine[gate]
    if divisor <= 0:
        return 0
    sold_w = margin_w * sale.stated.flow_fine[gate] * rows.shares.island_fine[island] // divisor
    return min(max(sold_w, 0), UNLIMITED_W)
