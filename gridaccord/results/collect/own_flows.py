"""Computes the flows in one region without the grids of the others.

The agreed angles at the region's boundary and its own schedule fix all its flows. They also fix what it sends into its
tie-lines, so the schedule can be checked against the agreement.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

import numpy as np

from coordinator.interval.statements.topics import Interval
from coordinator.market.coupling.agreement import PublicOutcome
from coordinator.market.coupling.public import PublicNetwork
from coordinator.market.coupling.rows.own_losses import first_losses
from coordinator.market.fixed_point import ANGLE_BITS, PRICE_BITS, from_fixed
from coordinator.market.offers import MICRO
from coordinator.market.sites import injection_at_buses
from gridaccord.results.hub_history import HubHistory
from gridaccord.results.interval_outcome import losses_as_stated
from gridaccord.results.region_history import RegionHistory
from gridaccord.results.run_grid import RunLedgers
from topology.arrays import FloatArray, IntArray
from topology.grid import offering_site
from topology.kron import KronReduction
from topology.regions import RegionGrid


@dataclass(frozen=True, slots=True)
class RegionFlows:
    """A region in a coupled interval. Prices are per MWh."""

    interval: Interval
    region: RegionHistory
    grid: RegionGrid
    flow_w: FloatArray
    shadow_price: FloatArray
    mismatch_w: FloatArray
    """For each boundary bus: the power that arrives there, less the agreed flows into its tie-lines."""
    boundary_price: FloatArray


def region_flows(folder: RunLedgers, hub: HubHistory, regions: Sequence[RegionHistory]) -> Iterator[RegionFlows]:
    """Yield the flows of each region in each interval in which it was coupled."""
    for ended in hub.ended:
        if ended.agreement is None:
            continue
        public = ended.public(folder.public).without_ties(ended.ties_out)
        for first, region in zip(folder.grids, regions, strict=True):
            schedule = region.schedules.get(ended.interval)
            if schedule is not None and not schedule.is_alone:
                grid = folder.grid_in(first.index, ended.interval)
                yield _flows(ended.interval, region, grid, public, ended.agreement.outcome)


def _flows(
    interval: Interval, region: RegionHistory, grid: RegionGrid, public: PublicNetwork, agreed: PublicOutcome
) -> RegionFlows:
    network = grid.network
    ties = public.interconnection
    boundary = ties.boundary_of(grid.index)
    injection_w = _scheduled_w(interval, region, grid)
    for end in grid.link_ends:
        injection_w[end.bus] += end.sign * agreed.link_w[end.link]
    if network.resistance is not None:
        injection_w -= losses_as_stated(first_losses(grid, ties), region.schedules[interval], region.name).bus_w
    unshifted_w = injection_w - network.incidence.T @ network.shift_flow_w.astype(np.float64)
    angle_rad = KronReduction(grid).angles(unshifted_w, from_fixed(agreed.boundary_angle[boundary], ANGLE_BITS))
    flow_w = network.flow_w(angle_rad)

    tie_flow_w = public.tie_flow_w(agreed.boundary_angle)
    export_w = np.zeros(len(ties.boundary_ids), dtype=np.int64)
    np.add.at(export_w, ties.tie_from, tie_flow_w)
    np.subtract.at(export_w, ties.tie_to, tie_flow_w)
    mismatch_w = (injection_w - network.incidence.T @ flow_w)[grid.boundary] - export_w[boundary]

    shadow_price = np.zeros(network.branch_count)
    for gate, price in zip(agreed.flowgates, from_fixed(agreed.shadow_price, PRICE_BITS) / MICRO, strict=True):
        if gate.is_line and gate.owner == grid.index:
            shadow_price[network.branch_ids.index(gate.branch)] = abs(price)
    boundary_price = from_fixed(agreed.boundary_price[boundary], PRICE_BITS) / MICRO
    return RegionFlows(interval, region, grid, flow_w, shadow_price, mismatch_w, boundary_price)


def _scheduled_w(interval: Interval, region: RegionHistory, grid: RegionGrid) -> IntArray:
    position = {site: place for place, site in enumerate(grid.network.site_ids)}
    site_w = np.zeros(len(position), dtype=np.int64)
    for row in region.schedules[interval].schedule.rows:
        if row.power_w:
            site_w[position[offering_site(row.resource, region.resources[row.resource].bus, position)]] += row.power_w
    return injection_at_buses(grid.network, site_w)
