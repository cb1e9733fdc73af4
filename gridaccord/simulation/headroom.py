"""Warns if units lack the room for their stated `pickup_share`. Others would then step in, and flows would differ."""

from __future__ import annotations

import numpy as np
import scipy.sparse as sp

from gridaccord.simulation import codes
from gridaccord.simulation.book import Book
from gridaccord.simulation.clearing import Dispatch
from gridaccord.simulation.setting import Setting
from gridaccord_base.diagnostics import Diagnostic
from topology.dc import DcNetwork
from topology.terminals import Pickup
from topology.units import watts

_TOLERANCE_W = 1_000


class Headroom:
    """Checks the intervals of one network that has terminals. Units at one bus can stand in for each other."""

    def __init__(self, setting: Setting, network: DcNetwork) -> None:
        grid = setting.market.case.grid
        self._setting = setting
        self._network = network
        units = {grid.resource_names[unit.id]: unit for unit in grid.resources}
        planned = setting.committed_units
        self._planned_max_w = np.array(
            [watts(units[one].max_mw) if one in planned else 0 for one in setting.tables.names]
        )
        self._min_w = np.array([watts(units[name].min_mw) if name in units else 0 for name in setting.tables.names])
        self._holders = [
            (grid.bus_position[unit.bus], unit.id) for unit in grid.producers if (unit.pickup_share or 0) > 0
        ]
        buses = [bus for bus, _ in self._holders]
        pickup = Pickup(network)
        lines = sp.csr_matrix(sp.identity(network.branch_count))
        blocks = [sp.csr_matrix((len(buses), network.branch_count))]
        for joint in network.joint_outages:
            failing = joint.places(network.branch_ids)
            if (shares := pickup.shares(failing)) is not None:
                blocks.append(sp.csr_matrix(shares[buses]) @ lines[failing[pickup.is_terminal[failing]]])
        self._outages = len(blocks)
        self._picked_up = sp.csr_matrix(sp.vstack(blocks))

    @staticmethod
    def of(setting: Setting, network: DcNetwork) -> Headroom | None:
        """Return None unless units or links can fail, and shares are stated."""
        is_needed = network.terminals and any(unit.pickup_share for unit in setting.market.case.grid.resources)
        return Headroom(setting, network) if is_needed else None

    def lacking(self, book: Book, cleared: Dispatch) -> list[str]:
        """Return the units that could not raise their power by their share of some outage."""
        # A plan narrows the offer of a running unit, which can still go up to its maximum.
        highest_w = np.maximum(book.fixed_w + book.offered_w, self._planned_max_w * (cleared.power_w > 0))
        # With relaxed minimums, a stopped unit offers all its power, but could not start in time.
        is_stopped = (self._min_w > 0) & (cleared.power_w < self._min_w.clip(max=_TOLERANCE_W))
        own_w = (highest_w - cleared.power_w).clip(min=0) * (self._setting.is_unit & ~is_stopped)
        room_w = np.bincount(self._setting.site, own_w, self._network.bus_count)
        needed_w = np.asarray(self._picked_up @ cleared.flow_w).reshape(self._outages, -1).max(axis=0)
        pairs = zip(self._holders, needed_w.tolist(), strict=True)
        return [unit for (bus, unit), power_w in pairs if power_w > room_w[bus] + _TOLERANCE_W]


def headroom_warnings(units: frozenset[str]) -> list[Diagnostic]:
    problem = "units without room for their pickup_share, so an outage may overload lines"
    return [codes.PICKUP_WITHOUT_HEADROOM.counted(problem, sorted(units))] if units else []
