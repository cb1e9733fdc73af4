"""Lets a suspended region's last resort flow over the tie-lines that belong to its feeders.

A feeder's head may be in another region. An import then lowers the feeder's voltages, unlike a unit at the boundary
bus. So the tie-line's offer gets a bus outside the feeder, and the rows for voltages can weigh the tie-line's flow.

    boundary bus --- joint --- outer bus, with the offer

The outer line has the tie-line's id. The joint keeps that line's AC losses out of the market, because the schedule of a
region alone states only the losses of its own lines.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

import numpy as np

from coordinator.market.clearing import Clearing
from coordinator.market.voltages import Voltages
from topology.arrays import IntArray
from topology.dc import DcNetwork, FlowSum

_LONE_SUSCEPTANCE_W_PER_RAD = 10**8
"""The added lines form no loop, so their susceptance changes no flow. This value serves a region without lines."""


def with_feeder_ties(network: DcNetwork, tied: Collection[str]) -> tuple[DcNetwork, dict[str, str]]:
    """Return the network with its feeders' tie-lines at the `tied` buses, and the outer bus of each such bus."""
    own_lines = {*network.branch_ids}
    outer_bus: dict[str, str] = {}
    for feeder in network.feeders:
        for line, (from_end, to_end) in zip(feeder.branch_ids, feeder.ends.T.tolist(), strict=True):
            bus = feeder.bus_ids[from_end or to_end]
            # Parallel tie-lines have the same weight in each row, so the first stands for all.
            if line not in own_lines and bus in tied and bus not in outer_bus:
                joint = f"\0joint {bus}"
                outer_bus[bus] = f"\0outer {bus}"
                network = _with_spur(network, bus, joint, joint, is_outward=True)
                network = _with_spur(network, joint, outer_bus[bus], line, is_outward=to_end == 0)
    return network, outer_bus


def _with_spur(network: DcNetwork, bus: str, new_bus: str, line: str, *, is_outward: bool) -> DcNetwork:
    """Return the network with a new bus, on a line that has no limit, no losses and no outage."""
    place = network.bus_ids.index(bus)
    susceptance_w_per_rad = int(np.abs(network.susceptance_w_per_rad).max(initial=0)) or _LONE_SUSCEPTANCE_W_PER_RAD
    start, end = (place, network.bus_count) if is_outward else (network.bus_count, place)
    return replace(
        network.with_free_branch(line, "the tie-line of a feeder", start, end, susceptance_w_per_rad),
        bus_ids=(*network.bus_ids, new_bus),
        carriers=(*network.carriers, network.carriers[place]),
        angle_scales=network.angle_scales + network.angle_scales[place : place + 1],
        sums=tuple(_without_line(limit, line) for limit in network.sums),
    )


def _without_line(limit: FlowSum, line: str) -> FlowSum:
    """Give a line no weight, because a region alone keeps interfaces only on its own lines."""
    pairs = zip(limit.branches, limit.weights, strict=True)
    return replace(limit, weights=tuple(0 if branch == line else weight for branch, weight in pairs))


def without_feeder_ties(clearing: Clearing, extended: DcNetwork, own: DcNetwork) -> Clearing:
    """Return a clearing on the region's own network, where the exchange is fixed at its result."""
    if extended is own:
        return clearing
    tie_flow_w = clearing.flow_w(extended)
    tie_flow_w[: own.branch_count] = 0
    losses = clearing.losses
    if losses is not None:
        losses = replace(losses.on_lines(np.arange(own.branch_count)), zone=losses.zone[: own.bus_count])
    return replace(
        clearing,
        angle=clearing.angle[: own.bus_count],
        price=clearing.price[: own.bus_count],
        shadow_price=clearing.shadow_price[: own.branch_count],
        violation_w=clearing.violation_w[: own.branch_count],
        losses=losses,
        others=tuple(
            _at_fixed_ties(kind, tie_flow_w, own.branch_count) if isinstance(kind, Voltages) else kind
            for kind in clearing.others
        ),
    )


def _at_fixed_ties(voltages: Voltages, tie_flow_w: IntArray, own_line_count: int) -> Voltages:
    """Move the tie-lines' part of each row into the row's limit."""
    of_ties_w = iter(voltages.values(tie_flow_w).tolist())
    feeders = (
        placed._replace(
            line=np.where(placed.line < own_line_count, placed.line, -1),
            rows=tuple(row._replace(limit_w=row.limit_w - next(of_ties_w)) for row in placed.rows),
        )
        for placed in voltages.feeders
    )
    return replace(voltages, feeders=tuple(feeders))
