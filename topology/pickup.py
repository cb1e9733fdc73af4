"""The rule by which units replace the power that an outage takes from their island.

Running units pick it up in proportion to their shares. A unit that reaches its limit stays there, and the others take
the rest. Load-flow programs call this a distributed slack. The market and the check of its dispatch both use this rule.
"""

from __future__ import annotations

from typing import NamedTuple

import numpy as np

from topology.arrays import BoolArray, FloatArray, IntArray
from topology.grid import Grid, Resource
from topology.units import W_PER_MW

RUNNING_W = 100
"""A unit runs from this power on, and may be this far below its minimum."""
HELD_W = 1_000
"""A unit without a minimum makes this power if the market keeps it running."""


def sharing_units(grid: Grid) -> dict[Resource, float]:
    """Return the share of each unit that may pick up. If no unit states a share, each producer has its `max_mw`."""
    if all(unit.pickup_share is None for unit in grid.resources):
        return {unit: unit.max_mw for unit in grid.producers}
    units = (unit for unit in grid.resources if unit.in_service and unit.bus in grid.bus_position)
    return {unit: unit.pickup_share for unit in units if unit.pickup_share}


class Responders(NamedTuple):
    """The units that may pick up, with the range in which each can run during one interval."""

    ids: tuple[str, ...]
    bus: IntArray
    share: FloatArray
    lowest_w: FloatArray
    highest_w: FloatArray

    @staticmethod
    def of(grid: Grid) -> Responders:
        """Return the units with their `min_mw` and `max_mw`."""
        shares = sharing_units(grid)
        return Responders(
            ids=tuple(unit.id for unit in shares),
            bus=np.array([grid.bus_position[unit.bus] for unit in shares], dtype=np.int64),
            share=np.array([*shares.values()], dtype=np.float64),
            lowest_w=np.rint([unit.min_mw * W_PER_MW for unit in shares]),
            highest_w=np.rint([unit.max_mw * W_PER_MW for unit in shares]),
        )

    def is_running(self, power_w: FloatArray) -> BoolArray:
        """Return True for each unit that makes power, and has reached its minimum.

        A unit that can also withdraw, such as a neighbouring grid, always runs.
        """
        return np.asarray((self.lowest_w < 0) | (power_w >= np.maximum(self.lowest_w - RUNNING_W, RUNNING_W)))

    def room_w(self, lost_w: float, power_w: FloatArray) -> FloatArray:
        """Return how far each unit could go up, or down if `lost_w` is negative."""
        return np.asarray(np.maximum(self.highest_w - power_w if lost_w >= 0 else power_w - self.lowest_w, 0))

    def picked_up_w(self, lost_w: float, power_w: FloatArray, remains: BoolArray) -> FloatArray:
        """Return the change of each unit's power. `remains` marks the units that are still in the island.

        If the units lack room, the changes add up to less than `lost_w`.
        """
        return np.asarray(self.each_picked_up_w(np.array([lost_w]), power_w, remains[None])[0])

    def each_picked_up_w(self, lost_w: FloatArray, power_w: FloatArray, remains: BoolArray) -> FloatArray:
        """Like `picked_up_w`, with a row for each of several outages."""
        change_w = np.zeros(remains.shape)
        for sign in (1, -1):
            if not (outages := np.flatnonzero(sign * lost_w > 0)).size:
                continue
            own_room_w = self.room_w(sign, power_w) * self.is_running(power_w)
            # Each unit gives min(share * level, room). Units fill up in the order of room / share.
            order = np.argsort(own_room_w / self.share, kind="stable")
            order = order[own_room_w[order] > 0]
            cells = np.ix_(outages, order)
            room_w = own_room_w[order] * remains[cells]
            share = self.share[order] * remains[cells]
            rest_w = sign * lost_w[outages, None] - (np.cumsum(room_w, axis=1) - room_w)
            share_of_others = np.cumsum(share[:, ::-1], axis=1)[:, ::-1]
            levels = np.divide(rest_w, share_of_others, out=np.zeros(share.shape), where=share > 0)
            change_w[cells] = sign * np.minimum(share * levels.max(axis=1, initial=0, keepdims=True), room_w)
        return change_w


def stays_supplied(island: IntArray, part: IntArray, demand_w: FloatArray, real_bus_count: int) -> BoolArray:
    """Return False for each bus that an outage cuts off. `island` and `part` label the buses before and after it.

    Each island goes on in the part with the most demand, or else in the part with the most real buses.
    """
    parts, first_bus = np.unique(part, return_index=True)
    part_demand_w = np.bincount(part, np.maximum(demand_w, 0))[parts]
    part_buses = np.bincount(part, np.arange(len(part)) < real_bus_count)[parts]
    order = np.lexsort((-part_buses, -part_demand_w))
    _, largest = np.unique(island[first_bus[order]], return_index=True)
    return np.isin(part, parts[order[largest]])
