"""The losses of an excluded region that its own market cannot see: on its ends of tie-lines, and of transit.

The region's kept exchange is net of all its losses, so it must go on buying these too. It takes the flows on its
tie-lines from the same source as the exchange: the day-ahead schedule, or its last coupled interval.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import numpy as np

from coordinator.interval.statements.schedules import ScheduledLosses
from coordinator.interval.statements.suspension import Suspension
from coordinator.market.coupling.rows.own_losses import first_losses
from coordinator.market.coupling.wire import integers
from coordinator.market.losses import LineEnds
from coordinator.scheduling.pricing.result import Border
from topology.arrays import FloatArray, IntArray, to_whole
from topology.dc import RESISTANCE_BITS, PowerTransferFactors
from topology.regions import Interconnection, RegionGrid

_MOST_MISMATCH = 0.05
"""A schedule states its flows only as exactly as its losses need them. Flows that miss more had another exchange."""


def kept_tie_flows_w(grid: RegionGrid, ties: Interconnection, source: Border | ScheduledLosses) -> IntArray:
    """Return the flow on each tie-line in service. The region's last losses have only those of its own tie-lines."""
    if isinstance(source, Border):
        planned_w = dict(source.tie_flows_w)
        return integers(planned_w.get(tie, 0) for tie in ties.tie_ids)
    lines = first_losses(grid, ties).ends.line
    flow_w = np.zeros(grid.network.branch_count + len(ties.tie_ids), dtype=np.int64)
    if len(source.near_w) == len(lines):
        flow_w[lines] = source.near_w
    return flow_w[grid.network.branch_count :]


def with_border_losses(
    terms: Suspension,
    grid: RegionGrid,
    ties: Interconnection,
    tie_flow_w: IntArray,
    own_flows_w: Callable[[Suspension], IntArray],
) -> Suspension:
    """Return the terms with the losses of these flows. `own_flows_w` gives the flows in the region's own market."""
    assert ties.tie_resistance is not None, "the market has losses"
    network = grid.network
    block = ties.boundary_of(grid.index)
    buses = np.append(ties.tie_from, ties.tie_to)
    count = len(ties.boundary_ids)
    export_w = np.bincount(buses, np.append(tie_flow_w, -tie_flow_w), count)[block]
    # The own market has only the fallback exchange. The rest of the flows on the tie-lines crosses the region.
    entering_w = [export.fallback_w for export in terms.exports] - export_w
    if not export_w.any() or abs(entering_w.sum()) > _MOST_MISMATCH * np.abs(export_w).sum():
        return terms
    on_ties_w = np.bincount(buses, np.tile(_half_loss_w(ties.tie_resistance, tie_flow_w), 2), count)[block].astype(
        float
    )
    is_tied = np.array([export.is_tied for export in terms.exports])
    if is_tied.sum() < 2 or not network.branch_count:
        return replace(terms, border_losses_w=tuple(to_whole(on_ties_w).tolist()))
    injection_w = np.zeros((network.bus_count, 1))
    injection_w[grid.boundary, 0] = entering_w
    transit_w = PowerTransferFactors(network).flows(injection_w)[:, 0]
    ends = LineEnds.of(network)
    parts = network.components[grid.boundary]

    def beside(own_w: IntArray) -> Suspension:
        """Add what transit loses beside these flows. The tied buses of each connected part share it equally."""
        added_w = _half_loss_w(ends.resistance, (own_w + transit_w)[ends.line])
        added_w -= _half_loss_w(ends.resistance, own_w[ends.line])
        of_parts_w = np.bincount(network.components[ends.bus], added_w, network.bus_count)
        losses_w = on_ties_w + is_tied * of_parts_w[parts] / np.bincount(parts, is_tied)[parts].clip(1)
        return replace(terms, border_losses_w=tuple(to_whole(losses_w).tolist()))

    # The own flows depend a little on these losses, so a first estimate leaves them out.
    return beside(own_flows_w(beside(np.zeros(network.branch_count, dtype=np.int64))))


def _half_loss_w(resistance: IntArray, flow_w: IntArray | FloatArray) -> FloatArray:
    """Return the losses at one end of each line: resistance * flow**2 / 2."""
    return np.asarray(np.ldexp(resistance * np.square(flow_w, dtype=np.float64), -RESISTANCE_BITS - 1))
