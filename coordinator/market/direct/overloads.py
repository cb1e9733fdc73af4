"""Finds the overloads of a given dispatch, in the intact grid and after each outage that the grid selects.

If a unit or a link fails, the other units of the same AC island replace its power, in proportion to their `max_mw`.
Their limits are not checked.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

import numpy as np

from coordinator.market.outages import OutageFactors
from topology.arrays import FloatArray, IntArray
from topology.composites import BACK
from topology.dc import (
    DcNetwork,
    PowerTransferFactors,
    build_dc_network,
    joint_outage,
    selected_outages,
    splitting_sets,
)
from topology.grid import Grid, NamedOutage
from topology.units import W_PER_MW

_TOLERANCE_W = 64


class Overload(NamedTuple):
    """A branch beyond its limit. `outage` is empty for the intact grid. `limit_mw` is negative for the lower limit."""

    outage: str
    branch: str
    flow_mw: float
    limit_mw: float

    @property
    def excess_mw(self) -> float:
        return abs(self.flow_mw - self.limit_mw)


class Overloads(NamedTuple):
    """The overloads, worst first, and the outages that split the grid or leave no unit to replace the lost power.

    A branch that an outage of branches does not affect is listed for it only if its emergency rating is the lower one.
    """

    found: tuple[Overload, ...]
    left_out: tuple[str, ...]


def overloads(
    grid: Grid,
    injection_w: FloatArray,
    unit_w: Mapping[str, float] | None = None,
    link_w: Mapping[str, float] | None = None,
) -> Overloads:
    """Return the overloads at these bus injections, which include links. Raises GridError.

    `unit_w` and `link_w` have the power of the units and links that can fail, by their ids.
    """
    network = build_dc_network(grid)
    transfer = PowerTransferFactors(network)
    flow_w = _flow_w(network, transfer, injection_w)
    found, left_out = [*_beyond("", network, flow_w, network.flow_min_w, network.flow_max_w)], list[str]()
    if (rated := network.security) is not None:
        factors, ids = OutageFactors.of(network), network.branch_ids
        names = (*ids, *(joint.name for joint in factors.joints))
        lines, outages, after_w = factors.overloaded(flow_w, _TOLERANCE_W)
        limit_w = np.where(after_w > rated.flow_max_w[lines], rated.flow_max_w[lines], rated.flow_min_w[lines])
        rows = zip(
            outages.tolist(), lines.tolist(), (after_w / W_PER_MW).tolist(), (limit_w / W_PER_MW).tolist(), strict=True
        )
        found += (Overload(names[outage], ids[line], *powers_mw) for outage, line, *powers_mw in rows)
        left_out += factors.left_out(network)
        for outage in (one for one in selected_outages(grid) if one.units or one.links):
            change_w = _replaced_w(grid, network, outage, unit_w or {}, link_w or {})
            joint = joint_outage(grid, outage)
            failing = np.zeros(0, dtype=np.int64) if joint is None else joint.places(ids)
            if change_w is None or splitting_sets(network.from_bus, network.to_bus, [failing])[0]:
                left_out.append(outage.id)
                continue
            after_w = factors.without(failing, _flow_w(network, transfer, injection_w + change_w))
            found += _beyond(outage.id, network, after_w, rated.flow_min_w, rated.flow_max_w)
    return Overloads(tuple(sorted(found, key=lambda one: -one.excess_mw)), tuple(left_out))


def _flow_w(network: DcNetwork, transfer: PowerTransferFactors, injection_w: FloatArray) -> FloatArray:
    drop_rad = network.incidence @ transfer.angles_rad(injection_w)
    return np.asarray(network.susceptance_w_per_rad * drop_rad + network.shift_flow_w)


def _beyond(
    outage: str, network: DcNetwork, flow_w: FloatArray, low_w: IntArray, high_w: IntArray
) -> Iterator[Overload]:
    for line in np.flatnonzero(np.maximum(flow_w - high_w, low_w - flow_w) > _TOLERANCE_W):
        limit_w = high_w[line] if flow_w[line] > high_w[line] else low_w[line]
        yield Overload(outage, network.branch_ids[line], float(flow_w[line]) / W_PER_MW, int(limit_w) / W_PER_MW)


def _replaced_w(
    grid: Grid, network: DcNetwork, outage: NamedOutage, unit_w: Mapping[str, float], link_w: Mapping[str, float]
) -> FloatArray | None:
    """Return how an outage changes each bus's injection, or None if an island has no unit to make up for it."""
    site_w, share, place = np.zeros(len(network.site_ids)), np.zeros(network.bus_count), grid.site_position
    for link in (one for one in grid.links if one.in_service and one.id.removesuffix(BACK) in outage.links):
        site_w[place[link.from_bus]] += link_w[link.id]
        # A link with losses delivers through a converter at its far end.
        site_w[place[f"{link.id}:losses" if link.to_bus in grid.link_ends else link.to_bus]] -= link_w[link.id]
        site_w[place[link.to_bus]] -= link_w[link.id] * (link.to_bus in grid.link_ends)
    for unit in (one for one in grid.resources if one.in_service):
        if unit.id in outage.units:
            site_w[place[unit.bus]] -= unit_w[unit.id]
        elif unit.bus in grid.bus_position:
            share[place[unit.bus]] += max(unit.max_mw, 0.0)
    island, buses = network.components, network.bus_count
    change_w = site_w[:buses] + network.conversions.matrix(buses) @ site_w[buses:]
    lost_w, total = np.bincount(island, change_w), np.bincount(island, share)
    if ((np.abs(lost_w) > _TOLERANCE_W) & (total == 0)).any():
        return None
    return np.asarray(change_w - share * (lost_w / np.where(total > 0, total, 1))[island])
