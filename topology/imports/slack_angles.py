"""The saved power of several slack units in one island. It follows from the angles that they hold."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Mapping
from dataclasses import replace

import numpy as np
import scipy.sparse as sp

from topology import codes
from topology.account import Account, Use
from topology.arrays import FloatArray
from topology.dc_builder import build_dc_network
from topology.factorization import factorized
from topology.grid import Case, Grid
from topology.units import W_PER_MW


def with_slack_angles(case: Case, angles_deg: Mapping[str, float]) -> Case:
    """Return the case in which the slack units have their power of a DC power flow. Raises GridError."""
    grid = case.grid
    slacks = [unit for unit in grid.resources if unit.slack]
    slacks_at = Counter(unit.bus for unit in slacks)
    shared = {bus for island in grid.islands if len(island & slacks_at.keys()) > 1 for bus in island}
    if not shared:
        return case
    slacks = [unit for unit in slacks if unit.bus in shared]
    network = build_dc_network(grid)
    angles_rad = np.zeros(network.bus_count)
    for unit in slacks:
        position = grid.bus_position[unit.bus]
        angles_rad[position] = math.radians(angles_deg[unit.id]) * network.angle_scale(position)
    injection_w = _injection_mw(grid) * W_PER_MW + network.shift_injection_w
    if free := sorted(grid.bus_position[bus] for bus in shared - slacks_at.keys()):
        solve = factorized(sp.csc_matrix(network.laplacian[free][:, free]), grid.name)
        angles_rad[free] = solve((injection_w - network.laplacian @ angles_rad)[free])
    supplied_mw = (network.laplacian @ angles_rad - injection_w) / W_PER_MW
    saved_mw = {
        unit.id: round(float(supplied_mw[grid.bus_position[unit.bus]]) / slacks_at[unit.bus], 6) for unit in slacks
    }
    units = tuple(replace(unit, saved_mw=saved_mw.get(unit.id, unit.saved_mw)) for unit in grid.resources)
    warning = codes.FORMAT_CONVENTION.counted(
        "[slack shares|slacks share] an island, where angles set the saved point but do not bind the market",
        [*saved_mw],
    )
    account = Account()
    account.add(Use.AC_ONLY, "fixed angles of several slacks", "", saved_mw)
    case = replace(case, grid=replace(grid, resources=units), warnings=(*case.warnings, warning))
    return case.with_account(account.entries)


def _injection_mw(grid: Grid) -> FloatArray:
    """Return the saved injection of each bus, without that of slack units."""
    power_mw = {bus.id: -bus.demand_mw - bus.shunt_mw for bus in grid.buses}
    ends = {converter.id: [(converter.from_bus, -1.0), *converter.outputs] for converter in grid.converters}
    for unit in grid.resources:
        for bus, share in () if unit.slack else ends.get(unit.bus, [(unit.bus, 1.0)]):
            power_mw[bus] += share * (unit.saved_mw or 0.0)
    for link in grid.links:
        power_mw[link.from_bus] -= link.saved_mw or 0.0
        power_mw[link.to_bus] += link.saved_mw or 0.0
    return np.array([*power_mw.values()])
