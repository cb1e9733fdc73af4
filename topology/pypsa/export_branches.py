"""The branches and interfaces of a case as elements of PyPSA. `topology.pypsa.auxiliary` explains the added ones."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import cache
from math import inf
from typing import NamedTuple

import numpy as np

from topology.arrays import FloatArray
from topology.dc import DcNetwork
from topology.dc_builder import build_dc_network
from topology.grid import ELECTRICITY, Branch, Bus, Case, Grid
from topology.pypsa.auxiliary import ANGLE, FLOW, INTERFACE, UNLIMITED_DEG, UNLIMITED_MW
from topology.pypsa.elements import AUXILIARY
from topology.pypsa.export_rows import ONE, Exported, Row, link_ends, power_limits
from topology.units import UNLIMITED_W, W_PER_MW
from topology.varying import QUANTITIES, varied_grid

_NEGLIGIBLE = 1e-5
"""An auxiliary branch changes the impedance by this share, in a power flow. The optimization is exact for any share."""


class Models(NamedTuple):
    """The linear model of each interval, or a single one if branches and links do not vary.

    The limits of flows include the angle limits, apart from those of the branches in `angles_apart`.
    """

    by_interval: list[DcNetwork]
    angles_apart: set[str]

    @staticmethod
    def of(case: Case) -> Models:
        own = {key: one for key, one in case.table.columns.items() if QUANTITIES[key[0]].owner in ("branch", "link")}
        apart = {branch.id for branch in case.grid.branches if _has_uneven_angles(branch, ("shift", branch.id) in own)}
        branches = tuple(
            replace(branch, angle_min_deg=None, angle_max_deg=None) if branch.id in apart else branch
            for branch in case.grid.branches
        )
        grid = replace(case.grid, branches=branches)

        @cache
        def model(values: tuple[float, ...]) -> DcNetwork:
            return build_dc_network(varied_grid(grid, dict(zip(own, values, strict=True))))

        return Models([*map(model, zip(*(one.tolist() for one in own.values()), strict=True))] or [model(())], apart)

    def in_mw(self, field: str) -> FloatArray:
        """Return a field in MW, with a row for each element and a column for each interval."""
        return np.array([getattr(model, field) for model in self.by_interval], dtype=np.float64).T / W_PER_MW


def bus_row(bus: Bus) -> Row:
    return {
        "carrier": "AC" if bus.carrier == ELECTRICITY else bus.carrier,
        "v_nom": bus.base_kv or 1.0,
        "x": bus.longitude_deg or 0.0,
        "y": bus.latitude_deg or 0.0,
        "area": bus.area,
    }


def sink_elements(name: str, carrier: str, low_mw: float | None, high_mw: float | None) -> Iterator[Exported]:
    """Yield an auxiliary bus, and a generator whose power is all that links deliver to this bus."""
    limits = power_limits(
        ONE * (-UNLIMITED_MW if low_mw is None else low_mw), ONE * (UNLIMITED_MW if high_mw is None else high_mw)
    )
    shared: Row = {"carrier": carrier, AUXILIARY: carrier}
    yield "Bus", name, shared
    yield "Generator", name, shared | limits | {"bus": name, "sign": -1.0}


def branch_elements(grid: Grid, models: Models) -> Iterator[Exported]:
    """Yield the interfaces, and the branches in service with the market's susceptances."""
    weights_of = defaultdict[str, list[tuple[str, FloatArray]]](list)
    for interface in grid.interfaces:
        yield from sink_elements(interface.id + INTERFACE, "interface", interface.min_mw, interface.max_mw)
        for name, weight in interface.weights:
            weights_of[name].append((interface.id + INTERFACE, ONE * weight))
    model = models.by_interval[0]
    branch_of = {branch.id: branch for branch in grid.branches}
    flows_mw = zip(*map(models.in_mw, ("shift_flow_w", "flow_min_w", "flow_max_w")), strict=True)
    for place, (shift_mw, low_mw, high_mw) in enumerate(flows_mw):
        branch = branch_of[model.branch_ids[place]]
        mw_per_rad = int(model.susceptance_w_per_rad[place]) * model.angle_scale(int(model.from_bus[place])) / W_PER_MW
        limit_mw = np.maximum(high_mw, -low_mw)
        kind, row = _branch_row(branch, grid, limit_mw, shift_mw, mw_per_rad)
        if branch.id in models.angles_apart:
            low_deg, high_deg = _angle_range_deg(branch)
            # PyPSA's own limit holds in both directions, and needs a positive reactance.
            if low_deg == -high_deg and mw_per_rad > 0:
                row["v_ang_max"] = high_deg
            else:
                yield "Transformer", branch.id + ANGLE, _angle_limit(branch, mw_per_rad)
        if branch.id in weights_of or (low_mw != -high_mw).any():
            row["bus1"] = branch.id + FLOW
            # The branch itself keeps the wider limit.
            limits = power_limits(
                np.where(-low_mw < limit_mw, low_mw, -UNLIMITED_MW), np.where(high_mw < limit_mw, high_mw, UNLIMITED_MW)
            )
            yield from _flow_link(branch, grid, limits, weights_of[branch.id], mw_per_rad)
        yield kind, branch.id, row


def _branch_row(
    branch: Branch, grid: Grid, limit_mw: FloatArray, shift_mw: FloatArray, mw_per_rad: float
) -> tuple[str, Row]:
    """Return a line, or a transformer for a phase shift. A transformer's impedance refers to its rating."""
    rating_mw = float(limit_mw.max()) or 1.0
    resistance = branch.resistance_pu / grid.base_mva
    row: Row = {"bus0": branch.from_bus, "bus1": branch.to_bus, "s_max_pu": limit_mw / rating_mw}
    if branch.shift_range_deg:
        row["phase_shift_min"], row["phase_shift_max"] = branch.shift_range_deg
    if branch.shift_range_deg or shift_mw.any():
        rating_mw = min(rating_mw, UNLIMITED_MW)
        row["phase_shift"] = np.degrees(-shift_mw / mw_per_rad)
        return "Transformer", row | {"r": resistance * rating_mw, "x": rating_mw / mw_per_rad, "s_nom": rating_mw}
    square_kv = (grid.buses[grid.bus_position[branch.from_bus]].base_kv or 1.0) ** 2
    row["s_nom"] = inf if rating_mw >= UNLIMITED_W / W_PER_MW else rating_mw
    return "Line", row | {"r": square_kv * resistance, "x": square_kv / mw_per_rad}


def _flow_link(
    branch: Branch, grid: Grid, limits: Row, weights: Sequence[tuple[str, FloatArray]], mw_per_rad: float
) -> Iterator[Exported]:
    name = branch.id + FLOW
    mark: Row = {AUXILIARY: "flow"}
    coupler: Row = {"s_nom": UNLIMITED_MW, "x": _NEGLIGIBLE * UNLIMITED_MW / abs(mw_per_rad), "v_ang_max": 0.0}
    yield "Bus", name, mark | bus_row(grid.buses[grid.bus_position[branch.to_bus]])
    yield "Transformer", name, mark | coupler | {"bus0": name, "bus1": branch.to_bus}
    yield "Link", name, mark | limits | link_ends(name, [(branch.to_bus, ONE), *weights])


def _angle_limit(branch: Branch, mw_per_rad: float) -> Row:
    low_deg, high_deg = _angle_range_deg(branch)
    return {
        AUXILIARY: "angle",
        "bus0": branch.from_bus,
        "bus1": branch.to_bus,
        "s_nom": 1.0,
        "s_max_pu": 0.0,
        "x": 1 / abs(_NEGLIGIBLE * mw_per_rad),
        "phase_shift": min(max(0.0, low_deg), high_deg),
        "phase_shift_min": max(low_deg, -UNLIMITED_DEG),
        "phase_shift_max": min(high_deg, UNLIMITED_DEG),
    }


def _angle_range_deg(branch: Branch) -> tuple[float, float]:
    low_deg = -inf if branch.angle_min_deg is None else branch.angle_min_deg
    return low_deg, inf if branch.angle_max_deg is None else branch.angle_max_deg


def _has_uneven_angles(branch: Branch, has_shift_series: bool) -> bool:
    """Return whether the angle limits may allow more flow in one direction than in the other."""
    low_deg, high_deg = _angle_range_deg(branch)
    shifts = bool(branch.shift_deg or branch.shift_range_deg or has_shift_series)
    return low_deg != -high_deg or (shifts and high_deg < inf)
