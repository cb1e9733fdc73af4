"""What a report needs of a study's case, which its folder does not hold: the places, lines, names and clock."""

from __future__ import annotations

from datetime import datetime
from itertools import groupby
from typing import Any

import numpy as np
import pandas as pd

from actors.fleet.roles import shown_names
from gridaccord.simulation.clearing import Dispatch
from gridaccord.simulation.result import line_columns
from gridaccord.simulation.setting import Setting
from topology.composites import BACK
from topology.grid import ELECTRICITY
from topology.terminals import without_terminals
from topology.units import UNLIMITED_W, W_PER_MW

VARYING_LIMITS = "varying_limits"
SERIES_OF_LIMITS = ("rating", "reverse_rating", "link_min", "link_max")


def clock_changes(setting: Setting) -> list[str]:
    """Return the case's time of the first interval, and of each that has another UTC offset than the one before."""
    times = (interval.time for interval in setting.market.intervals if interval.time)
    return [next(alike) for _, alike in groupby(times, lambda time: datetime.fromisoformat(time).utcoffset())]


def outline(setting: Setting) -> dict[str, Any]:
    """Return the electric grid as JSON values. A line has a limit for each direction, unless that varies."""
    market = setting.market
    grid = without_terminals(market.case.grid)
    network = market.network_of(grid)
    buses = {bus.id: bus for bus in grid.buses if bus.carrier == ELECTRICITY and bus.id not in grid.link_ends}
    varying = _with_varying_limits(setting)
    link_columns = line_columns(grid)[1]
    kinds = (
        (False, network.branch_ids, network.from_bus, network.to_bus, network.flow_max_w, -network.flow_min_w),
        (True, network.link_ids, network.link_from, network.link_to, network.link_max_w, -network.link_min_w),
    )
    lines = [
        {
            "branch": link_columns[name] if is_link else name,
            "from_bus": network.bus_ids[from_bus],
            "to_bus": grid.link_ends.get(network.bus_ids[to_bus], network.bus_ids[to_bus]),
            "is_link": is_link,
            "limits_mw": [None if name in varying or w >= UNLIMITED_W else int(w) / W_PER_MW for w in limits_w],
        }
        for is_link, *columns in kinds
        for name, from_bus, to_bus, *limits_w in zip(*columns, strict=True)
        if network.bus_ids[from_bus] in buses
    ]
    located = (bus for bus in buses.values() if bus.latitude_deg is not None and bus.longitude_deg is not None)
    return {
        "regions": {bus: market.region_of_site[bus] for bus in buses},
        "coordinates": {bus.id: (bus.latitude_deg, bus.longitude_deg) for bus in located},
        "places": market.places,
        "lines": lines,
        "feeders": [feeder.name for feeder in market.bidding_feeders],
        "names": shown_names(dict(zip(setting.resources, setting.identities, strict=True))),
    }


class VaryingLimits:
    """Records the limits that follow a series, in MW and in the direction of each interval's flow."""

    def __init__(self, setting: Setting) -> None:
        grid = setting.market.case.grid
        varying = _with_varying_limits(setting)
        branches, link_columns = line_columns(grid)
        self._branches = [name for name in branches if name in varying]
        self._links = {name: column for name, column in link_columns.items() if name in varying}
        self._rows_w: list[list[int]] = []

    def add(self, cleared: Dispatch) -> None:
        if not (self._branches or self._links):
            return
        network = cleared.network
        assert network is not None, "a simulation's dispatch has its network"
        row_w: list[int] = []
        for names, ids, flow_w, min_w, max_w in (
            (self._branches, network.branch_ids, cleared.flow_w, network.flow_min_w, network.flow_max_w),
            (self._links, network.link_ids, cleared.link_w, network.link_min_w, network.link_max_w),
        ):
            limits_w = dict(zip(ids, np.where(flow_w >= 0, max_w, -min_w).tolist(), strict=True))
            row_w += (limits_w.get(name, 0) for name in names)
        self._rows_w.append(row_w)

    def tables(self, intervals: pd.Index) -> dict[str, pd.DataFrame]:
        """Return the table by its name, or nothing if no limit varies."""
        if not self._rows_w:
            return {}
        limits_w = pd.DataFrame(self._rows_w, intervals, [*self._branches, *self._links.values()])
        return {VARYING_LIMITS: limits_w.where(limits_w < UNLIMITED_W) / W_PER_MW}


def _with_varying_limits(setting: Setting) -> set[str]:
    """Return the ids of lines and links. The series of a link with losses also limit its reverse direction."""
    owners = {owner for quantity, owner in setting.market.intervals[0].changes if quantity in SERIES_OF_LIMITS}
    return owners | {owner + BACK for owner in owners}
